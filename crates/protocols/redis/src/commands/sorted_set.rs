//! Sorted sets: adding, scores, ranks and pops.
//!
//! The tree holds each member twice: as in a hash, with its score as the value, and after all of those under the key
//! 1, score, member. So the member of rank `r` is the item of rank `length + r`.

use super::members::key_of;
use super::prelude::*;
use super::{MultiPop, block, letter};
use std::ops::Range;

/// A member and its score.
pub(super) type Scored = (Bytes, f64);

/// Eight bytes in the order of the scores. Negative zero becomes zero.
fn score_bytes(score: f64) -> [u8; 8] {
    let bits = (score + 0.0).to_bits();
    (if bits >> 63 == 1 { !bits } else { bits | 1 << 63 }).to_be_bytes()
}

pub(super) fn score_of(bytes: &[u8]) -> f64 {
    let bits = bytes.first_chunk().map_or(1 << 63, |bytes| u64::from_be_bytes(*bytes));
    f64::from_bits(if bits >> 63 == 1 { bits & !(1 << 63) } else { !bits })
}

pub(super) fn order_key(score: f64, member: &[u8]) -> Vec<u8> {
    [&[1][..], &score_bytes(score), member].concat()
}

pub(super) fn score(set: &Tree, member: &[u8]) -> Result<Option<f64>> {
    Ok(set.get(&key_of(member))?.map(|bytes| score_of(&bytes)))
}

pub(super) fn insert(set: &mut Tree, member: &[u8], score: f64) -> Result<()> {
    if let Some(old) = set.put(key_of(member), score_bytes(score).to_vec())? {
        set.remove(&order_key(score_of(&old), member))?;
    }
    set.put(order_key(score, member), Bytes::new()).map(drop)
}

/// The members of these ranks.
pub(super) fn range(set: &Tree, ranks: Range<u64>, reverse: bool) -> Result<Vec<Scored>> {
    let length = set.length()?;
    let items = set.items(length + ranks.start..length + ranks.end, reverse)?;
    let scored = |key: Bytes| if key.len() < 9 { Err(DAMAGED) } else { Ok((key.slice(9..), score_of(&key[1..]))) };
    items.into_iter().map(|item| scored(item.0)).collect()
}

/// Removes the members of these ranks.
pub(super) fn remove_range(set: &mut Tree, ranks: Range<u64>) -> Result<()> {
    let length = set.length()?;
    if ranks == (0..length) {
        return set.remove_ranks(0..set.count());
    }
    let removed = range(set, ranks.clone(), false)?;
    set.remove_ranks(length + ranks.start..length + ranks.end)?;
    removed.iter().try_for_each(|(member, _)| set.remove(&key_of(member)).map(drop))
}

/// Replaces a key with these members, and replies their number.
pub(super) fn store(cx: &Context, key: &Bytes, members: Vec<Scored>) -> Result<Reply> {
    let mut set = Tree::new(cx, Kind::SortedSet);
    members.iter().try_for_each(|(member, score)| insert(&mut set, member, *score))?;
    let length = set.length()?;
    set.replace(key)?;
    Ok(length.into())
}

fn flat(members: Vec<Scored>) -> Vec<Reply> {
    members.into_iter().flat_map(|(member, score)| [Reply::Bulk(member), Reply::Double(score)]).collect()
}

pub(super) fn listing(members: Vec<Scored>, with_scores: bool) -> Reply {
    if with_scores { Reply::Pairs(flat(members)) } else { Reply::bulks(members.into_iter().map(|each| each.0)) }
}

/// `ZADD` and `ZINCRBY`.
pub(crate) fn zadd(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    const FLAGS: [&str; 6] = ["nx", "xx", "gt", "lt", "ch", "incr"];
    let flags = args[2..].iter().take_while(|arg| FLAGS.iter().any(|flag| is(arg, flag))).count();
    let (flags, pairs) = args[2..].split_at(flags);
    let [nx, xx, gt, lt, counts_changes, increments] = FLAGS.map(|flag| flags.iter().any(|arg| is(arg, flag)));
    let increments = increments || letter(args, 1) == b'i';
    ensure(!pairs.is_empty() && pairs.len().is_multiple_of(2), SYNTAX)?;
    ensure(!(nx && xx), fail("ERR XX and NX options at the same time are not compatible"))?;
    let is_compatible = [nx, gt, lt].into_iter().filter(|flag| *flag).count() < 2;
    ensure(is_compatible, fail("ERR GT, LT, and/or NX options at the same time are not compatible"))?;
    ensure(!increments || pairs.len() == 2, fail("ERR INCR option supports a single increment-element pair"))?;
    let scores = pairs.iter().step_by(2).map(|score| float(score)).collect::<Result<Vec<_>>>()?;
    let (mut set, mut counted, mut last) = (cx.open(&args[1], Kind::SortedSet)?, 0, Reply::Nil);
    for (pair, mut new) in pairs.as_chunks::<2>().0.iter().zip(scores) {
        let old = score(&set, &pair[1])?;
        match old {
            None if xx => continue,
            Some(_) if nx => continue,
            Some(old) if increments => new += old,
            _ => {}
        }
        ensure(!new.is_nan(), fail("ERR resulting score is not a number (NaN)"))?;
        if old.is_some_and(|old| (gt && new <= old) || (lt && new >= old)) {
            continue;
        }
        last = Reply::Double(new);
        if old != Some(new) {
            insert(&mut set, &pair[1], new)?;
            counted += u64::from(old.is_none() || counts_changes);
        }
    }
    set.save(&args[1])?;
    Ok(if increments { last } else { counted.into() })
}

pub(crate) fn zscore(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    Ok(score(&cx.open(&args[1], Kind::SortedSet)?, &args[2])?.map_or(Reply::Nil, Reply::Double))
}

pub(crate) fn zmscore(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let set = cx.open(&args[1], Kind::SortedSet)?;
    let read = |member: &Bytes| Ok(score(&set, member)?.map_or(Reply::Nil, Reply::Double));
    args[2..].iter().map(read).collect::<Result<_>>().map(Reply::Array)
}

pub(crate) fn zrank(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    ensure(args.len() <= 4, wrong_arity(&word(&args[0])))?;
    ensure(args.get(3).is_none_or(|option| is(option, "withscore")), SYNTAX)?;
    let (set, with_score) = (cx.open(&args[1], Kind::SortedSet)?, args.len() == 4);
    let Some(score) = score(&set, &args[2])? else { return Ok(if with_score { Reply::NilArray } else { Reply::Nil }) };
    let (length, at) = (set.length()?, set.rank(&order_key(score, &args[2]))?);
    let rank = if letter(args, 2) == b'e' { (2 * length).checked_sub(at + 1) } else { at.checked_sub(length) };
    let rank = rank.ok_or(DAMAGED)?.into();
    Ok(if with_score { Reply::Array(vec![rank, Reply::Double(score)]) } else { rank })
}

fn pop(cx: &Context, key: &Bytes, highest: bool, count: u64) -> Result<Vec<Scored>> {
    let mut set = cx.open(key, Kind::SortedSet)?;
    let length = set.length()?;
    let ranks = if highest { length.saturating_sub(count)..length } else { 0..count.min(length) };
    let popped = range(&set, ranks.clone(), highest)?;
    remove_range(&mut set, ranks)?;
    set.save(key)?;
    Ok(popped)
}

pub(crate) fn zpop(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    ensure(args.len() <= 3, SYNTAX)?;
    let count = args.get(2).map(|count| at_least(count, 0, NOT_POSITIVE)).transpose()?;
    let popped = flat(pop(cx, &args[1], letter(args, 5) == b'a', count.unwrap_or(1))?);
    Ok(if count.is_some() { Reply::Pairs(popped) } else { Reply::Array(popped) })
}

pub(crate) fn bzpop(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let timeout_ms = timeout_ms(&args[args.len() - 1])?;
    for key in &args[1..args.len() - 1] {
        if let Some((member, score)) = pop(cx, key, letter(args, 6) == b'a', 1)?.pop() {
            return Ok(Reply::Array(vec![Reply::Bulk(key.clone()), Reply::Bulk(member), Reply::Double(score)]));
        }
    }
    block(cx, timeout_ms, args)
}

pub(crate) fn zmpop(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let parsed = MultiPop::parse(args, ["min", "max"])?;
    for key in parsed.keys {
        let popped = pop(cx, key, parsed.from_end, parsed.count)?;
        if !popped.is_empty() {
            let pairs = popped.into_iter().map(|each| Reply::Array(flat(vec![each]))).collect();
            return Ok(Reply::Array(vec![Reply::Bulk(key.clone()), Reply::Array(pairs)]));
        }
    }
    parsed.found_nothing(cx, args)
}
