//! The fields of a hash, which may expire.
//!
//! The items of the members come first in the tree, and only they count in its header. These follow:
//!
//! | Key | Value |
//! |---|---|
//! | 1, a member's key | Its expiry |
//! | 2, the expiry, the member's key | Nothing |
//! | 3 | The expiry that commands have given the whole key, and the one that its entry has got |
//!
//! If all fields expire, the entry expires with the last, like any key. Before that, reads skip expired fields, and
//! each write removes some.

use super::members;
use super::prelude::*;
use crate::context::Entry;
use crate::hub::tracking::UNCACHEABLE;
use crate::stored::Item;
use crate::unit::Effect;
use bytes::Buf;
use std::ops::Range;

const BY_FIELD: &[u8] = &[1];
const BY_TIME: &[u8] = &[2];
const OF_KEY: &[u8] = &[3];
/// The most expired fields that one write removes.
const PURGED: u64 = 64;

fn by_time(at_ms: u64, field: &[u8]) -> Vec<u8> {
    [BY_TIME, &at_ms.to_be_bytes(), field].concat()
}

fn number(mut bytes: &[u8]) -> Result<u64> {
    bytes.try_get_u64().map_err(|_| DAMAGED)
}

/// An open hash. A field is named by its [`members::key_of`].
pub(super) struct Fields<'a> {
    cx: &'a Context<'a>,
    pub tree: Tree<'a>,
}

impl<'a> Fields<'a> {
    pub(super) fn open(cx: &'a Context<'a>, key: &Bytes) -> Result<Self> {
        let tree = cx.open(key, Kind::Hash)?;
        // No write marks the moment at which a field expires.
        if tree.further > 0 && cx.origin.is_tracking {
            cx.effects.borrow_mut().push(Effect::Publish(vec![UNCACHEABLE.into(), key.clone()]));
        }
        Ok(Fields { cx, tree })
    }

    /// The hash in an entry, if it has fields that expire.
    pub(super) fn expiring(cx: &'a Context<'a>, entry: &Entry) -> Result<Option<Self>> {
        let hash = entry.header().filter(|header| header.kind == Kind::Hash).map(|_| Tree::of(cx, entry));
        Ok(hash.transpose()?.filter(|tree| tree.further > 0).map(|tree| Fields { cx, tree }))
    }

    /// 0 if the field has none.
    pub(super) fn expiry(&self, field: &[u8]) -> Result<u64> {
        if self.tree.further == 0 {
            return Ok(0);
        }
        self.tree.get(&[BY_FIELD, field].concat())?.map_or(Ok(0), |value| number(&value))
    }

    pub(super) fn is_expired(&self, field: &[u8]) -> Result<bool> {
        Ok((1..=self.cx.now_ms).contains(&self.expiry(field)?))
    }

    pub(super) fn get(&self, field: &[u8]) -> Result<Option<Bytes>> {
        if self.is_expired(field)? { Ok(None) } else { self.tree.get(field) }
    }

    /// The ranks of the expired fields in the order of time.
    fn due(&self) -> Result<Range<u64>> {
        if self.tree.further == 0 {
            return Ok(0..0);
        }
        Ok(self.tree.rank(BY_TIME)?..self.tree.rank_after(&by_time(self.cx.now_ms, &[]))?)
    }

    pub(super) fn length(&self) -> Result<u64> {
        Ok(self.tree.length()?.saturating_sub(self.due()?.count() as u64))
    }

    /// The names and values.
    pub(super) fn all(&self) -> Result<Vec<Item>> {
        let due = self.tree.items(self.due()?, false)?;
        let due = std::collections::BTreeSet::from_iter(due.iter().filter_map(|item| item.0.get(9..)));
        let mut items = self.tree.items(0..self.tree.length()?, false)?;
        items.retain(|item| !due.contains(&item.0[..]));
        Ok(members::listed(items))
    }

    /// With 0, the field no longer expires.
    pub(super) fn set_expiry(&mut self, field: &[u8], at_ms: u64) -> Result<()> {
        let old_ms = self.expiry(field)?;
        if old_ms > 0 {
            self.tree.remove(&by_time(old_ms, field))?;
            self.tree.remove(&[BY_FIELD, field].concat())?;
            self.tree.further = self.tree.further.saturating_sub(2);
        }
        if at_ms > 0 {
            self.tree.put(by_time(at_ms, field), Bytes::new())?;
            self.tree.put([BY_FIELD, field].concat(), at_ms.to_be_bytes().to_vec())?;
            self.tree.further += 2;
        }
        Ok(())
    }

    /// Returns whether the field is new.
    pub(super) fn put(&mut self, field: Vec<u8>, value: impl Into<Bytes>, keeps_expiry: bool) -> Result<bool> {
        let was_expired = self.is_expired(&field)?;
        if was_expired || !keeps_expiry {
            self.set_expiry(&field, 0)?;
        }
        Ok(self.tree.put(field, value)?.is_none() || was_expired)
    }

    /// Returns whether the field existed.
    pub(super) fn remove(&mut self, field: &[u8]) -> Result<bool> {
        if self.is_expired(field)? {
            return Ok(false);
        }
        self.set_expiry(field, 0)?;
        Ok(self.tree.remove(field)?.is_some())
    }

    /// Removes expired fields, the oldest first, and returns whether there were any.
    pub(super) fn purge(&mut self, most: u64) -> Result<bool> {
        let due = self.due()?;
        for (key, _) in self.tree.items(due.start..due.end.min(due.start.saturating_add(most)), false)? {
            let field = key.get(9..).ok_or(DAMAGED)?;
            self.set_expiry(field, 0)?;
            self.tree.remove(field)?;
        }
        Ok(!due.is_empty())
    }

    /// The expiry of the whole key, as `TTL` knows it. Another protocol may have changed that of the entry.
    pub(super) fn key_expiry(&self) -> Result<u64> {
        match self.tree.get(OF_KEY)?.as_ref().and_then(|value| value.split_at_checked(8)) {
            Some((own, given)) if number(given)? == self.tree.expires_ms => number(own),
            _ => Ok(self.tree.expires_ms),
        }
    }

    /// Writes the changes, if there are any.
    pub(super) fn save(self, key: &Bytes) -> Result<()> {
        if self.tree.further == 0 || !self.tree.is_changed {
            return self.tree.save(key);
        }
        let expires_ms = self.key_expiry()?;
        self.save_with_expiry(key, expires_ms)
    }

    pub(super) fn save_with_expiry(mut self, key: &Bytes, own_ms: u64) -> Result<()> {
        if self.purge(PURGED)? {
            self.cx.note(|| Change::Further(b'h', "hexpired"));
        }
        let (expiring, tree) = (self.tree.further / 2, &mut self.tree);
        tree.expires_ms = own_ms;
        if expiring == 0 {
            tree.remove(OF_KEY)?;
            tree.further = 0;
            return self.tree.replace(key);
        }
        if expiring == tree.length()? {
            let last_ms = number(&tree.at(tree.rank(OF_KEY)? - 1)?.0[1..])?;
            tree.expires_ms = if own_ms == 0 { last_ms } else { own_ms.min(last_ms) };
        }
        tree.put(OF_KEY, [own_ms.to_be_bytes(), tree.expires_ms.to_be_bytes()].concat())?;
        tree.further = 2 * expiring + 1;
        self.tree.replace(key)
    }
}

/// The expiry of a key of any type, without that of its fields.
pub(super) fn key_expiry(cx: &Context, entry: &Entry) -> Result<u64> {
    Fields::expiring(cx, entry)?.map_or(Ok(entry.expires_ms), |hash| hash.key_expiry())
}

pub(super) fn set_key_expiry(cx: &Context, key: &Bytes, entry: Entry, expires_ms: u64) -> Result<()> {
    match Fields::expiring(cx, &entry)? {
        Some(hash) => hash.save_with_expiry(key, expires_ms)?,
        None => cx.put(key, Entry { expires_ms, ..entry }),
    }
    Ok(())
}
