//! The scan with which a source begins to follow a map, after a launch and after a restore.

use super::emitted::Entry;
use crate::errors::unavailable;
use crate::host::ShardHost;
use bytes::Bytes;
use keystead_base::error::{Code, Error};
use keystead_base::types::{MapId, Slot};
use keystead_partition::journal::Follower;
use keystead_partition::rows::{map_prefix, map_row};
use keystead_stream::engine::Follow;
use keystead_stream::engine::rows::{self, Table};
use keystead_stream::{Progress, Result};

const VERSION: u8 = 1;

/// Each phase has the last row that it has passed. Stored as: version | phase (1) | row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Scan {
    /// Looks for entries that were emitted before a savepoint, and are gone.
    Removed(Bytes),
    Entries(Bytes),
    Done,
}

fn slot_of(row: &[u8]) -> u16 {
    row.first_chunk().map_or(0, |slot| u16::from_be_bytes(*slot))
}

/// The shard's first row after `last` that has its slot's prefix.
fn row_after<P: AsRef<[u8]>>(host: &ShardHost, last: &[u8], prefix: impl Fn(u16) -> P) -> Option<Bytes> {
    let (after, mut slot) = ([last, &[0]].concat(), slot_of(last).max(*host.slots.start()));
    while host.slots.contains(&slot) {
        let prefix = prefix(slot);
        let row = host.rows.first_from(prefix.as_ref().max(&after[..]))?;
        if row.starts_with(prefix.as_ref()) {
            return Some(row);
        }
        slot = slot_of(&row).max(slot + 1);
    }
    None
}

impl Scan {
    pub fn decode(stored: Option<Bytes>, spec: &Follow) -> keystead_base::error::Result<Self> {
        let Some(stored) = stored else {
            return Ok(if spec.shards.is_some() || spec.is_bounded {
                Scan::Entries(Bytes::new())
            } else {
                Scan::Removed(Bytes::new())
            });
        };
        match stored[..] {
            [VERSION, 0, ..] => Ok(Scan::Removed(stored.slice(2..))),
            [VERSION, 1, ..] => Ok(Scan::Entries(stored.slice(2..))),
            [VERSION, 2] => Ok(Scan::Done),
            _ => Err(Error::new(Code::CorruptRow, "the cursor of a map's scan cannot be decoded")),
        }
    }

    pub fn encode(&self) -> Bytes {
        let (phase, row): (u8, &[u8]) = match self {
            Scan::Removed(row) => (0, row),
            Scan::Entries(row) => (1, row),
            Scan::Done => (2, &[]),
        };
        [&[VERSION, phase], row].concat().into()
    }

    /// Refuses to continue in another map of the same name.
    pub fn check_map(&self, map: MapId, name: &str) -> keystead_base::error::Result<()> {
        match self {
            Scan::Entries(last)
                if !last.is_empty() && !last.starts_with(&map_prefix(Slot(slot_of(last)), map, &[])) =>
            {
                let error = Error::new(Code::NoSuchMap, format!("map {name:?} was replaced while it was being read"));
                Err(error.remedy(super::RELAUNCH))
            }
            _ => Ok(()),
        }
    }

    /// In slots.
    pub fn progress(&self, host: &ShardHost) -> Option<Progress> {
        let done = match self {
            Scan::Removed(_) => 0,
            Scan::Entries(row) => slot_of(row).saturating_sub(*host.slots.start()).into(),
            Scan::Done => return None,
        };
        Some(Progress { done, total: host.slots.len() as u64 })
    }

    /// Passes one row, and returns its entry unless that is the journal's or another phase's concern.
    pub fn next(&mut self, host: &ShardHost, follower: &Follower, state: u32) -> Result<Option<Entry>> {
        match self {
            Scan::Removed(last) => {
                let row = row_after(host, last, |slot| rows::prefix(slot, Table::State, state));
                let scope = row.as_deref().and_then(rows::split).map(|(scope, _)| scope);
                let entry = scope.map(|scope| map_row(Slot(scope.slot), follower.map, scope.key));
                *self = row.map_or(Scan::Entries(Bytes::new()), Scan::Removed);
                let removed = entry.filter(|row| host.rows.row_len(row).is_none());
                host.rows.replica.check().map_err(unavailable)?;
                removed.map(|row| Entry::of(&row, None)).transpose()
            }
            Scan::Entries(last) => {
                let row = row_after(host, last, |slot| map_prefix(Slot(slot), follower.map, &[]));
                *self = row.clone().map_or(Scan::Done, Scan::Entries);
                let Some(row) = row else { return Ok(None) };
                let value = host.rows.get(&row).map_err(unavailable)?;
                let entry = value.map(|value| Entry::of(&row, Some(&value))).transpose()?;
                Ok(entry.filter(|entry| entry.revision <= follower.since))
            }
            Scan::Done => Ok(None),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cursor_keeps_its_bytes() {
        let phases = [Scan::Removed("a".into()), Scan::Entries("b".into()), Scan::Done];
        for (scan, bytes) in phases.into_iter().zip(["\x01\0a", "\x01\x01b", "\x01\x02"]) {
            assert_eq!(scan.encode(), bytes);
            assert_eq!(Scan::decode(Some(bytes.into()), &Follow::default()).unwrap(), scan);
        }
    }
}
