//! A reader's checkpoint. It is persisted as a version byte and MessagePack without field names.

use super::catalog::Definition;
use super::fatal;
use super::visibility::Segment;
use bytes::Bytes;
use keystead_connectors::change::{Capture, Cell};
use keystead_stream::Result;
use serde::{Deserialize, Serialize};

const VERSION: u8 = 1;
/// The most text of rows in a checkpoint, and so in one row of a snapshot.
pub(super) const PAGE_BYTES: usize = 900 << 10;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Position {
    pub(super) slot: String,
    pub(super) publication: String,
    pub(super) owns_publication: bool,
    pub(super) setup: Setup,
    /// All transactions that commit before it have been read.
    pub(super) lsn: u64,
    /// How much of the next transaction has been read.
    pub(super) within: Within,
    /// A snapshot must see all transactions below this id as ended.
    pub(super) barrier: u64,
    pub(super) tables: Vec<Table>,
    /// Rows of a snapshot that are still to be returned, as `COPY` writes them, and their table.
    pub(super) page: (Bytes, usize),
    /// The values that the next change lacks. `Missing` stands for one that is too large. Empty if the row is gone.
    pub(super) fetched: Option<Vec<Cell>>,
    /// How many numbers of items must still be passed over.
    pub(super) padding: u32,
    /// The items since the last commit, and its time in milliseconds.
    pub(super) uncommitted: u32,
    pub(super) committed_at: i64,
}

/// How far the slot has been created. Each step is committed before the next.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Setup {
    /// The job's former slot is to be dropped.
    Replacing,
    /// A slot of this name is another job's.
    #[default]
    Named,
    /// The publication exists, and a slot of this name is this job's.
    Creating,
    /// With the identifiers of the server's cluster and of the publication.
    Ready { system: i64, publication: u32 },
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Within {
    /// The transaction's commit LSN, or 0 between transactions.
    pub(super) commit: u64,
    /// Its messages that change rows.
    pub(super) messages: u64,
    /// The changes that the next of them has given.
    pub(super) changes: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Table {
    pub(super) capture: Capture,
    pub(super) definition: Definition,
    pub(super) phase: Phase,
    /// The parts of its snapshot in the order of their keys, until the log has passed them all.
    pub(super) segments: Vec<Segment>,
    pub(super) copied_rows: u64,
    /// The log has named a partition that the definition lacks. A replay may notice that at another point, so it
    /// does not affect the changes.
    pub(super) has_unknown_partition: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Phase {
    /// Its rows must be taken back before it is copied again.
    Truncating,
    Copying,
    Following,
    /// Its changes no longer fit the definition, and are skipped until it is copied again.
    Stale,
}

impl Table {
    pub(super) fn new(capture: Capture, phase: Phase) -> Table {
        let (definition, segments) = Default::default();
        Table { capture, definition, phase, segments, copied_rows: 0, has_unknown_partition: false }
    }

    pub(super) fn copy_again(&mut self) {
        tracing::warn!(table = self.capture.name(), "change capture reads a table again");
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
            fatal("the checkpoint was not written by this version of postgres-cdc", "run the version that wrote it")
        })
    }

    /// Moves to a place between transactions.
    pub(super) fn advance(&mut self, lsn: u64) {
        self.lsn = self.lsn.max(lsn);
        self.forget_segments(lsn);
    }

    /// No snapshot has seen a transaction that commits after its horizon.
    pub(super) fn forget_segments(&mut self, lsn: u64) {
        for table in &mut self.tables {
            if table.segments.last().is_some_and(|segment| segment.horizon <= lsn) {
                table.segments.clear();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::catalog::Attribute;
    use super::*;
    use keystead_connectors::change::{Column, Identity, Notation};

    #[test]
    fn a_checkpoint_has_golden_bytes() {
        const GOLDEN: &[u8] = b"\x01\x9d\xa1s\xa1p\xc3\x81\xa5Ready\x92\x01\x12\x02\x93\x03\x04\x05\x06\x91\x96\
            \x95\xa1a\xa1b\xc0\x81\xa3Key\x91\xa1k\xa1x\
            \x99\x07\x91\x94\x93\xa1k\xa6Number\xc2\x01\x17\xa3int\x91\x00\xc2\xc3\x81\x07\x92\x08\xa0\xa1c\xa1v\x09\
            \xa7Copying\x91\x94\x0c\x91\x0b\x0d\x91\xa11\x0e\xc2\
            \x92\xc4\x021\n\x00\x93\xa4Null\xa7Missing\x81\xa4Text\xc4\x01t\x0f\x10\x11";
        let column = Column { name: "k".into(), notation: Notation::Number, is_array: false };
        let definition = Definition {
            id: 7,
            attributes: vec![Attribute { column, number: 1, type_id: 23, cast: "int".into() }],
            key: vec![0],
            is_partitioned: false,
            is_full: true,
            files: [(7, (8, String::new()))].into(),
            column_versions: "c".into(),
            publication_version: "v".into(),
            estimated_rows: 9,
        };
        let identity = Identity::Key(vec!["k".into()]);
        let capture = Capture { schema: "a".into(), table: "b".into(), columns: None, identity, signature: "x".into() };
        let mut segment = Segment::parse("10:12:11", 13).unwrap();
        segment.last_key = vec!["1".into()];
        let table =
            Table { definition, segments: vec![segment], copied_rows: 14, ..Table::new(capture, Phase::Copying) };
        let position = Position {
            slot: "s".into(),
            publication: "p".into(),
            owns_publication: true,
            setup: Setup::Ready { system: 1, publication: 18 },
            lsn: 2,
            within: Within { commit: 3, messages: 4, changes: 5 },
            barrier: 6,
            tables: vec![table],
            page: ("1\n".into(), 0),
            fetched: Some(vec![Cell::Null, Cell::Missing, Cell::Text("t".into())]),
            padding: 15,
            uncommitted: 16,
            committed_at: 17,
        };
        let mut bytes = Vec::new();
        position.encode(&mut bytes).unwrap();
        assert_eq!((&bytes[..], Position::decode(GOLDEN)), (GOLDEN, Ok(position)));
        assert!((0..GOLDEN.len()).all(|length| Position::decode(&GOLDEN[..length]).is_err()));
    }
}
