//! What a unit's commands need to know about their connection and the server's settings.

use crate::notifications::Classes;
use bytes::{Buf, BufMut, Bytes};
use std::num::NonZeroU16;

/// The default is a plain connection to database 0, on a server with the default settings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Origin {
    pub(crate) database: u8,
    /// The keyspace notifications that are on.
    pub(crate) notifications: Classes,
    /// Whether the client caches what it reads.
    pub(crate) is_tracking: bool,
    /// `stream-node-max-entries`, unless it has its default.
    pub(crate) trim_block: Option<NonZeroU16>,
}

impl Origin {
    pub(crate) fn encode(self, out: &mut Vec<u8>) {
        out.put_u8(self.database);
        out.put_u16(self.notifications.0);
        out.put_u8(self.is_tracking.into());
        out.put_u16(self.trim_block.map_or(0, NonZeroU16::get));
    }

    pub(crate) fn decode(input: &mut Bytes) -> Option<Origin> {
        Some(Origin {
            database: input.try_get_u8().ok()?,
            notifications: Classes(input.try_get_u16().ok()?),
            is_tracking: input.try_get_u8().ok()? != 0,
            trim_block: NonZeroU16::new(input.try_get_u16().ok()?),
        })
    }
}
