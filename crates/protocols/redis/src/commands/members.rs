//! What hashes, sets and sorted sets share. Their members are ordered by a hash, which gives `HSCAN` and its kin a
//! numeric cursor that stays valid through any change.
//!
//! A member's key is 0, four bytes of its hash, and the member. Its value is a field's value, nothing, or a score.

use super::fields::Fields;
use super::prelude::*;
use super::{letter, sorted_set};
use crate::glob;
use crate::limits::MAX_UNIT_BYTES;
use crate::numbers::{format_double, parse_int};
use crate::stored::Item;
use std::collections::BTreeSet;
use xxhash_rust::xxh3::xxh3_64;

const PREFIX: usize = 5;
/// Up to this size, a collection is listed in order and scanned in one step.
const SMALL: u64 = 128;

pub(crate) fn key_of(member: &[u8]) -> Vec<u8> {
    [&[0][..], &(xxh3_64(member) as u32).to_be_bytes(), member].concat()
}

pub(super) fn member_of(key: &Bytes) -> Bytes {
    key.slice(PREFIX.min(key.len())..)
}

fn hash_of(key: &[u8]) -> u64 {
    key.iter().take(PREFIX).fold(0, |sum, byte| sum << 8 | u64::from(*byte))
}

/// The kind that a command is for.
fn kind_of(args: &[Bytes]) -> Kind {
    match letter(args, 0) {
        b'h' => Kind::Hash,
        b's' => Kind::Set,
        b'z' => Kind::SortedSet,
        b'l' => Kind::List,
        _ => Kind::Stream,
    }
}

/// Strips the keys of their prefix. Few members are sorted, integers by value, as people expect of small collections.
pub(super) fn listed(mut items: Vec<Item>) -> Vec<Item> {
    items.iter_mut().for_each(|item| item.0 = member_of(&item.0));
    if items.len() as u64 <= SMALL {
        items.sort_by_cached_key(|item| (parse_int(&item.0), item.0.clone()));
    }
    items
}

/// All members with their values.
pub(super) fn all(tree: &Tree) -> Result<Vec<Item>> {
    Ok(listed(tree.items(0..tree.length()?, false)?))
}

pub(crate) fn length(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    Ok(cx.open(&args[1], kind_of(args))?.length()?.into())
}

pub(crate) fn contains(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    Ok(cx.open(&args[1], kind_of(args))?.get(&key_of(&args[2]))?.is_some().into())
}

pub(crate) fn remove(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let (mut tree, mut removed) = (cx.open(&args[1], kind_of(args))?, 0_u64);
    for member in &args[2..] {
        let Some(value) = tree.remove(&key_of(member))? else { continue };
        if tree.kind == Kind::SortedSet {
            tree.remove(&sorted_set::order_key(sorted_set::score_of(&value), member))?;
        }
        removed += 1;
    }
    tree.save(&args[1])?;
    Ok(removed.into())
}

/// The options of `SCAN` and its kin.
pub(crate) struct ScanOptions<'a> {
    pub pattern: Option<&'a Bytes>,
    pub count: usize,
    pub type_name: Option<String>,
}

impl<'a> ScanOptions<'a> {
    pub(crate) fn cursor(arg: &[u8]) -> Result<u64> {
        shown(arg).parse().map_err(|_| fail("ERR invalid cursor"))
    }

    pub(crate) fn parse(args: &'a [Bytes], allows_type: bool) -> Result<Self> {
        let (mut parsed, mut options) = (ScanOptions { pattern: None, count: 10, type_name: None }, Options(args));
        while let Some(option) = options.keyword() {
            match option.as_str() {
                "match" => parsed.pattern = Some(options.value()?),
                "count" => {
                    parsed.count = usize::try_from(int(options.value()?)?).ok().filter(|n| *n > 0).ok_or(SYNTAX)?
                }
                "type" if allows_type => parsed.type_name = Some(word(options.value()?)),
                _ => return Err(SYNTAX),
            }
        }
        Ok(parsed)
    }

    pub(crate) fn matches(&self, name: &[u8], matcher: &mut glob::Matcher) -> Result<bool> {
        self.pattern.map_or(Ok(true), |pattern| matcher.matches(pattern, name))
    }
}

pub(crate) fn scan(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let cursor = ScanOptions::cursor(&args[2])?;
    let hash = (kind_of(args) == Kind::Hash).then(|| Fields::open(cx, &args[1])).transpose()?;
    let tree = if let Some(hash) = &hash { &hash.tree } else { &cx.open(&args[1], kind_of(args))? };
    let options = ScanOptions::parse(if tree.exists { &args[3..] } else { &[] }, false)?;
    let (length, mut next, mut items) = (tree.length()?, 0, Vec::<Item>::new());
    if length <= SMALL && tree.bytes <= 1 << 20 && cursor == 0 {
        items = all(tree)?;
        if tree.kind == Kind::SortedSet {
            items.sort_by_key(|(member, score)| (score.clone(), member.clone()));
        }
    } else {
        let (from, mut bytes) = (tree.rank(&cursor.min(1 << 32).to_be_bytes()[8 - PREFIX..])?, 0);
        tree.walk(from..length, false, |item| {
            // Members with the same hash stay together.
            let is_full = items.len() >= options.count || bytes > 1 << 20;
            if is_full && items.last().is_some_and(|last| hash_of(&last.0) != hash_of(&item.0)) {
                next = hash_of(&item.0);
                return false;
            }
            bytes += item.0.len() + item.1.len();
            items.push(item.clone());
            true
        })?;
        items = listed(items);
    }
    let (mut found, mut matcher) = (Vec::new(), glob::Matcher::new(items.iter().map(|item| &item.0)));
    for (member, value) in items {
        cx.charge(options.pattern.map_or(0, |pattern| pattern.len().saturating_mul(member.len()) / 8))?;
        let is_expired = hash.as_ref().map_or(Ok(false), |hash| hash.is_expired(&key_of(&member)))?;
        if !is_expired && options.matches(&member, &mut matcher)? {
            found.push(member);
            match tree.kind {
                Kind::Hash => found.push(value),
                Kind::SortedSet => found.push(format_double(sorted_set::score_of(&value)).into()),
                _ => {}
            }
        }
    }
    Ok(Reply::Array(vec![Reply::bulk(next.to_string()), Reply::bulks(found)]))
}

/// `count` distinct ranks below `length`, in order (Floyd's sampling).
pub(super) fn distinct_ranks(cx: &Context, length: u64, count: u64) -> Result<Vec<u64>> {
    let mut ranks = BTreeSet::new();
    for most in length.saturating_sub(count)..length {
        cx.charge(64)?;
        if !ranks.insert(cx.random() % (most + 1)) {
            ranks.insert(most);
        }
    }
    Ok(Vec::from_iter(ranks))
}

pub(crate) fn random(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let kind = kind_of(args);
    ensure(kind != Kind::Set || args.len() <= 3, SYNTAX)?;
    let count = args.get(2).map(|count| negatable(count)).transpose()?;
    let with_values = args.len() > 3;
    let keyword = if kind == Kind::Hash { "withvalues" } else { "withscores" };
    ensure(!with_values || (args.len() == 4 && is(&args[3], keyword)), SYNTAX)?;
    ensure(!with_values || count.is_none_or(|n| n.abs() <= i64::MAX / 2), fail("ERR value is out of range"))?;
    let tree = match kind {
        // Only in memory: the tree is not saved.
        Kind::Hash => Fields::open(cx, &args[1]).and_then(|mut hash| hash.purge(u64::MAX).map(|_| hash.tree))?,
        _ => cx.open(&args[1], kind)?,
    };
    let length = tree.length()?;
    let items = match count {
        None if length == 0 => return Ok(Reply::Nil),
        None => return Ok(Reply::Bulk(member_of(&tree.at(cx.random() % length)?.0))),
        Some(count) if length == 0 || count >= length as i64 => tree.items(0..length, false)?,
        Some(count @ 0..) => {
            distinct_ranks(cx, length, count as u64)?.into_iter().map(|rank| tree.at(rank)).collect::<Result<_>>()?
        }
        Some(count) => {
            ensure(count.unsigned_abs() <= MAX_UNIT_BYTES as u64 / 8, REPLY_TOO_LARGE)?;
            let pick = |_| {
                let item = tree.at(cx.random() % length)?;
                cx.charge(64 + 8 * (item.0.len() + item.1.len())).map(|()| item)
            };
            (count..0).map(pick).collect::<Result<_>>()?
        }
    };
    if !with_values {
        return Ok(Reply::bulks(items.iter().map(|item| member_of(&item.0))));
    }
    let shown = |value: Bytes| match kind {
        Kind::Hash => Reply::Bulk(value),
        _ => Reply::Double(sorted_set::score_of(&value)),
    };
    Ok(Reply::Pairs(items.into_iter().flat_map(|(key, value)| [Reply::Bulk(member_of(&key)), shown(value)]).collect()))
}
