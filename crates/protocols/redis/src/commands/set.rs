//! Sets.

use super::letter;
use super::members::{self, key_of, member_of};
use super::prelude::*;
use crate::stored::Item;
use std::collections::BTreeMap;

pub(crate) fn sadd(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let (mut set, mut added) = (cx.open(&args[1], Kind::Set)?, 0);
    for member in &args[2..] {
        added += u64::from(set.put(key_of(member), Bytes::new())?.is_none());
    }
    if added > 0 {
        set.save(&args[1])?;
    }
    Ok(added.into())
}

pub(crate) fn smismember(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let set = cx.open(&args[1], Kind::Set)?;
    args[2..]
        .iter()
        .map(|member| Ok(set.get(&key_of(member))?.is_some().into()))
        .collect::<Result<_>>()
        .map(Reply::Array)
}

pub(crate) fn smove(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    if cx.entry(&args[1])?.is_none() {
        return Ok(Reply::Int(0));
    }
    let (mut source, mut target) = (cx.open(&args[1], Kind::Set)?, cx.open(&args[2], Kind::Set)?);
    let found = source.remove(&key_of(&args[3]))?.is_some();
    if found && args[1] != args[2] {
        let is_new = target.put(key_of(&args[3]), Bytes::new())?.is_none();
        source.save(&args[1])?;
        if is_new {
            target.save(&args[2])?;
        }
    }
    Ok(found.into())
}

pub(crate) fn spop(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    ensure(args.len() <= 3, SYNTAX)?;
    let count = args.get(2).map(|count| at_least(count, 0, NOT_POSITIVE)).transpose()?;
    let (mut set, mut popped) = (cx.open(&args[1], Kind::Set)?, Vec::new());
    for rank in members::distinct_ranks(cx, set.count(), count.unwrap_or(1))?.into_iter().rev() {
        popped.push(Reply::Bulk(member_of(&set.at(rank)?.0)));
        set.remove_ranks(rank..rank + 1)?;
    }
    set.save(&args[1])?;
    Ok(if count.is_some() { Reply::Set(popped) } else { popped.pop().unwrap_or(Reply::Nil) })
}

/// The intersection, difference or union of sets, for the operation's first letter.
fn combined(cx: &Context, operation: u8, keys: &[Bytes]) -> Result<Vec<Item>> {
    let mut sets = keys.iter().map(|key| cx.open(key, Kind::Set)).collect::<Result<Vec<_>>>()?;
    if operation == b'u' {
        let mut union = BTreeMap::new();
        for set in &sets {
            union.extend(set.all()?);
        }
        return Ok(Vec::from_iter(union));
    }
    if operation == b'i' {
        sets.sort_by_key(Tree::count);
    }
    let mut kept = Vec::new();
    'members: for item in sets[0].all()? {
        for other in &sets[1..] {
            cx.charge(16)?;
            if other.get(&item.0)?.is_some() != (operation == b'i') {
                continue 'members;
            }
        }
        kept.push(item);
    }
    Ok(kept)
}

pub(crate) fn combine(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let items = members::listed(combined(cx, letter(args, 1), &args[1..])?);
    Ok(Reply::Set(items.into_iter().map(|item| Reply::Bulk(item.0)).collect()))
}

pub(crate) fn store(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let mut set = Tree::new(cx, Kind::Set);
    for (key, value) in combined(cx, letter(args, 1), &args[2..])? {
        set.put(key, value)?;
    }
    let count = set.count();
    set.replace(&args[1])?;
    Ok(count.into())
}

pub(super) const NEGATIVE_LIMIT: Fail = fail("ERR LIMIT can't be negative");

pub(crate) fn sintercard(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let count = at_least(&args[1], 1, fail("ERR numkeys should be greater than 0"))?;
    let split = args[2..].split_at_checked(count as usize);
    let (keys, rest) = split.ok_or(fail("ERR Number of keys can't be greater than number of args"))?;
    let (mut limit, mut options) = (0, Options(rest));
    while options.take("limit") {
        limit = at_least(options.value()?, 0, NEGATIVE_LIMIT)?;
    }
    ensure(options.0.is_empty(), SYNTAX)?;
    let found = combined(cx, b'i', keys)?.len() as u64;
    Ok(if limit > 0 { found.min(limit) } else { found }.into())
}
