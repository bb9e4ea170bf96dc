//! What a unit's commands need to know about their connection.
//!
//! [`Work`] is released and cannot grow. So this travels as two arguments before a command, or as the first command of
//! a transaction. It belongs to the grid's format version 3, and units that need none of it go without.

use crate::notifications::Classes;
use crate::unit::Work;
use bytes::{Buf, BufMut, Bytes};
use std::num::NonZeroU16;

/// No client can send this, because it is not in the table of commands.
const MARKER: &[u8] = b"\0origin";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Origin {
    pub database: u8,
    /// The keyspace notifications that are on.
    pub notifications: Classes,
    /// Whether the client caches what it reads.
    pub is_tracking: bool,
    /// `stream-node-max-entries`, unless it has its default.
    pub trim_block: Option<NonZeroU16>,
}

impl Origin {
    pub(crate) fn attach(self, work: &mut Work) {
        let mut encoded = vec![self.database];
        encoded.put_u16(self.notifications.0);
        encoded.put_u8(self.is_tracking.into());
        encoded.put_u16(self.trim_block.map_or(0, NonZeroU16::get));
        let prefix = [MARKER.into(), encoded.into()];
        match work {
            Work::Command(args) => drop(args.splice(..0, prefix)),
            Work::Transaction(_, commands) => commands.insert(0, prefix.into()),
            Work::Revisions(_) => {}
        }
    }

    /// The origin at the start of the arguments, and the others.
    pub(crate) fn split(args: &[Bytes]) -> (Option<Origin>, &[Bytes]) {
        let decode = |mut input: &[u8]| {
            let (database, notifications) = (input.try_get_u8().ok()?, Classes(input.try_get_u16().ok()?));
            let (is_tracking, trim_block) = (input.try_get_u8().ok()? != 0, NonZeroU16::new(input.try_get_u16().ok()?));
            Some(Origin { database, notifications, is_tracking, trim_block })
        };
        match args {
            [marker, encoded, rest @ ..] if marker == MARKER => (decode(encoded), rest),
            _ => (None, args),
        }
    }
}
