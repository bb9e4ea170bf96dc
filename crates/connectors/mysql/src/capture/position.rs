//! A reader's checkpoint. It is persisted as a version byte and MessagePack without field names.

use super::definition::{Definition, Key};
use crate::binlog::Place;
use crate::errors::fatal;
use bytes::Bytes;
use keystead_connectors::change::Capture;
use keystead_stream::Result;
use serde::{Deserialize, Serialize};

const VERSION: u8 = 1;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Position {
    pub(super) server: String,
    pub(super) base: String,
    /// All transactions before it have been read.
    pub(super) place: Place,
    /// The second at which its file was created. A reset or another server gives the same name to another file.
    pub(super) file_created: u32,
    pub(super) within: Within,
    pub(super) tables: Vec<Table>,
    /// The prepared XA transactions that change none of the tables.
    pub(super) unrelated: Vec<Bytes>,
    /// Rows of a snapshot that are still to be returned, and their table.
    pub(super) page: (Bytes, usize),
    /// How many numbers of items must still be passed over.
    pub(super) padding: u32,
    /// The items since the last commit.
    pub(super) uncommitted: u32,
}

/// How much of the next transaction has been read: whole entries, the tables that are done with the next entry, and
/// the changes that it has given the next table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Within {
    pub(super) entries: u64,
    pub(super) tables: usize,
    pub(super) changes: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Table {
    pub(super) capture: Capture,
    pub(super) definition: Definition,
    pub(super) phase: Phase,
    /// The parts of its snapshot in the order of their keys and places, until the log has passed them all.
    pub(super) segments: Vec<Segment>,
    /// Whether its columns may have other places than in the definition.
    pub(super) has_moved_columns: bool,
    pub(super) copied_rows: u64,
    pub(super) estimated_rows: u64,
}

/// A range of keys whose rows were copied as they were at one place in the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Segment {
    pub(super) place: Place,
    /// The last segment of a finished snapshot has no end.
    pub(super) last_key: Key,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Phase {
    /// Its rows must be taken back before it is copied again.
    Truncating,
    Copying,
    Following,
}

impl Table {
    pub(super) fn new(capture: Capture, phase: Phase) -> Table {
        let (definition, segments) = Default::default();
        Table { capture, definition, phase, segments, has_moved_columns: false, copied_rows: 0, estimated_rows: 0 }
    }

    pub(super) fn copy_again(&mut self, cause: &str) {
        tracing::warn!(table = self.capture.name(), cause, "change capture reads a table again");
        *self = Table::new(self.capture.clone(), Phase::Truncating);
    }
}

impl Position {
    pub(super) fn encode(&self, out: &mut Vec<u8>) -> Result<()> {
        out.push(VERSION);
        Ok(rmp_serde::encode::write(out, self)?)
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Position> {
        bytes.strip_prefix(&[VERSION]).and_then(|rest| rmp_serde::from_slice(rest).ok()).ok_or_else(|| {
            fatal("the checkpoint was not written by this version of mysql-cdc", "run the version that wrote it")
        })
    }

    pub(super) fn advance(&mut self, place: Place) {
        if place > self.place {
            (self.place, self.within) = (place, Within::default());
        }
        for table in self.tables.iter_mut().filter(|it| it.segments.last().is_some_and(|last| last.place <= place)) {
            table.segments.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::{Attribute, Kind};
    use keystead_connectors::change::{Cell, Identity};

    #[test]
    fn a_checkpoint_has_golden_bytes() {
        const GOLDEN: &[u8] =
            b"\x01\x9a\xa1s\xa1b\x92\x01\x02\x03\x93\x04\x05\x06\x91\x97\x95\xa1d\xa1t\xc0\xa3Row\xa1x\
            \x94\x91\x97\xa1k\x07\x81\xa4Enum\x91\xa1e\xa1c\xa1o\xc3\xc2\x91\x00\xc2\xc3\xa7Copying\
            \x91\x92\x92\x01\x02\x91\xc4\x01e\
            \xc2\x08\x09\x91\xc4\x01u\x92\xc4\x06\x00\x01\x01e\x02\x03\x00\x0a\x0b";
        let (kind, place) = (Kind::Enum(vec!["e".into()]), Place { file: 1, offset: 2 });
        let column = Attribute {
            name: "k".into(),
            place: 7,
            kind,
            charset: "c".into(),
            collation: "o".into(),
            is_logged: true,
            is_generated: false,
        };
        let capture = Capture {
            schema: "d".into(),
            table: "t".into(),
            columns: None,
            identity: Identity::Row,
            signature: "x".into(),
        };
        let table = Table {
            definition: Definition { attributes: vec![column], key: vec![0], is_ordered: false, has_cascades: true },
            segments: vec![Segment { place, last_key: vec!["e".into()] }],
            copied_rows: 8,
            estimated_rows: 9,
            ..Table::new(capture, Phase::Copying)
        };
        let (mut page, mut bytes) = (Vec::new(), Vec::new());
        super::super::page::put_row(&mut page, &[Cell::Null, Cell::Text("e".into()), Cell::Missing], &[]);
        let position = Position {
            server: "s".into(),
            base: "b".into(),
            place,
            file_created: 3,
            within: Within { entries: 4, tables: 5, changes: 6 },
            tables: vec![table],
            unrelated: vec!["u".into()],
            page: (page.into(), 0),
            padding: 10,
            uncommitted: 11,
        };
        position.encode(&mut bytes).unwrap();
        assert_eq!((&bytes[..], Position::decode(GOLDEN)), (GOLDEN, Ok(position)));
        assert!((0..GOLDEN.len()).all(|length| Position::decode(&GOLDEN[..length]).is_err()));
    }
}
