//! The values behind `DISTINCT` of an input without retractions. They need no order, so the cache is a hash table.

use super::sorted::check_key;
use super::{Key, Stored, damaged, take_count};
use crate::operators::calls::Tally;
use foldhash::fast::RandomState;
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use keystead_stream::Result;
use keystead_stream::engine::rows::compare;
use keystead_stream::engine::{Context, varint};
use std::hash::BuildHasher;

/// A set whose rows are [`Tally`]s.
pub(crate) struct Seen {
    prefix: Key,
    /// Each key with a bit for each member that has taken it.
    known: HashTable<(Key, u64)>,
    hasher: RandomState,
    key_bytes: usize,
    has_all: bool,
    /// The keys and bits that this step writes.
    pending: Vec<u8>,
}

impl Seen {
    pub(super) fn new(prefix: Key, is_empty: bool) -> Self {
        Seen {
            prefix,
            known: HashTable::new(),
            hasher: RandomState::default(),
            key_bytes: 0,
            has_all: is_empty,
            pending: Vec::new(),
        }
    }

    /// Has these members take a key. Returns those to which it is new.
    #[inline]
    pub(crate) fn add(&mut self, cx: &Context<'_>, key: &[u8], takers: u64) -> Result<u64> {
        let (hash, is_same) =
            (|key: &[u8]| self.hasher.hash_one(key), |other: &(Key, u64)| compare(&other.0, key).is_eq());
        let (_, present) = match self.known.entry(hash(key), is_same, |(other, _)| hash(other)) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(place) => {
                let stored = if self.has_all { None } else { cx.stored(&[&self.prefix, key].concat())? };
                let present = stored.map(Tally::decode).transpose()?.map_or(0, |tally| tally.present());
                self.key_bytes += key.len();
                place.insert((Key::from(key), present)).into_mut()
            }
        };
        let fresh = takers & !*present;
        if fresh != 0 {
            *present |= fresh;
            self.pending.reserve(64);
            varint::put_bytes(&mut self.pending, key);
            varint::put(&mut self.pending, *present);
        }
        Ok(fresh)
    }

    pub(crate) fn flush(&mut self, cx: &mut Context<'_>, members: usize, scratch: &mut Vec<u8>) -> Result<()> {
        let (pending, start) = (std::mem::take(&mut self.pending), scratch.len());
        let rest = &mut &pending[..];
        while !rest.is_empty() {
            let (key, present) = (varint::take_bytes(rest).ok_or_else(damaged)?, take_count(rest)?);
            check_key(key)?;
            scratch.extend_from_slice(&self.prefix);
            scratch.extend_from_slice(key);
            Tally { counts: (0..members).map(|bit| present >> bit & 1).collect(), ..Tally::default() }.encode(scratch);
            let (row, value) = scratch[start..].split_at(self.prefix.len() + key.len());
            cx.store(row, Some(value))?;
            scratch.truncate(start);
        }
        Ok(())
    }

    pub(crate) fn bytes(&self) -> usize {
        size_of::<Self>() + self.known.allocation_size() + self.key_bytes
    }
}
