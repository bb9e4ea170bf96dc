//! Lists. The tree's keys are empty, and only ranks are used.

use super::prelude::*;
use super::{MultiPop, block, letter};
use std::ops::Range;

pub(super) fn values(list: &Tree, ranks: Range<u64>, reverse: bool) -> Result<Vec<Bytes>> {
    Ok(list.items(ranks, reverse)?.into_iter().map(|item| item.1).collect())
}

fn add(list: &mut Tree, at_end: bool, value: &Bytes) -> Result<()> {
    list.insert_at(if at_end { list.count() } else { 0 }, value)
}

fn take(list: &mut Tree, from_end: bool, count: u64) -> Result<Vec<Bytes>> {
    let length = list.count();
    let ranks = if from_end { length.saturating_sub(count)..length } else { 0..count.min(length) };
    let taken = values(list, ranks.clone(), from_end)?;
    list.remove_ranks(ranks)?;
    Ok(taken)
}

/// Pops from a key; `None` if it does not exist.
fn pop_key(cx: &Context, key: &Bytes, from_end: bool, count: u64) -> Result<Option<Vec<Bytes>>> {
    let mut list = cx.open(key, Kind::List)?;
    let taken = take(&mut list, from_end, count)?;
    let taken = list.exists.then_some(taken);
    list.save(key)?;
    Ok(taken)
}

pub(crate) fn push(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let mut list = cx.open(&args[1], Kind::List)?;
    if list.exists || args[0].len() == "lpush".len() {
        args[2..].iter().try_for_each(|value| add(&mut list, letter(args, 0) == b'r', value))?;
    }
    let length = list.count();
    list.save(&args[1])?;
    Ok(length.into())
}

pub(crate) fn pop(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    if args.len() > 3 {
        return Err(wrong_arity(&word(&args[0])));
    }
    let count = args.get(2).map(|count| at_least(count, 0, NOT_POSITIVE)).transpose()?;
    let popped = pop_key(cx, &args[1], letter(args, 0) == b'r', count.unwrap_or(1))?;
    Ok(match count {
        Some(_) => popped.map_or(Reply::NilArray, Reply::bulks),
        None => popped.and_then(|mut popped| popped.pop()).into(),
    })
}

pub(crate) fn blocking_pop(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let timeout_ms = timeout_ms(&args[args.len() - 1])?;
    for key in &args[1..args.len() - 1] {
        if let Some(popped) = pop_key(cx, key, letter(args, 1) == b'r', 1)? {
            return Ok(Reply::bulks([key.clone()].into_iter().chain(popped)));
        }
    }
    block(cx, timeout_ms, args)
}

pub(crate) fn lmpop(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let parsed = MultiPop::parse(args, ["left", "right"])?;
    for key in parsed.keys {
        if let Some(popped) = pop_key(cx, key, parsed.from_end, parsed.count)? {
            return Ok(Reply::Array(vec![Reply::Bulk(key.clone()), Reply::bulks(popped)]));
        }
    }
    parsed.found_nothing(cx, args)
}

/// `LMOVE`, `RPOPLPUSH` and their blocking forms.
pub(crate) fn lmove(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let is_right = |arg: &Bytes| ensure(is(arg, "left") || is(arg, "right"), SYNTAX).map(|()| is(arg, "right"));
    let (from_end, to_end) = if args.len() > 4 { (is_right(&args[3])?, is_right(&args[4])?) } else { (true, false) };
    let timeout_ms = (letter(args, 0) == b'b').then(|| timeout_ms(&args[args.len() - 1])).transpose()?;
    let mut source = cx.open(&args[1], Kind::List)?;
    let Some(value) = take(&mut source, from_end, 1)?.pop() else {
        timeout_ms.map(|timeout_ms| block(cx, timeout_ms, args)).transpose()?;
        return Ok(Reply::Nil);
    };
    if args[1] == args[2] {
        add(&mut source, to_end, &value)?;
    } else {
        let mut target = cx.open(&args[2], Kind::List)?;
        add(&mut target, to_end, &value)?;
        target.save(&args[2])?;
    }
    source.save(&args[1])?;
    Ok(Reply::Bulk(value))
}

fn rank_of(list: &Tree, index: &[u8]) -> Result<Option<u64>> {
    let index = int(index)?;
    Ok(index_range(index, index, list.count()).next())
}

pub(crate) fn lindex(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let list = cx.open(&args[1], Kind::List)?;
    let rank = if list.exists { rank_of(&list, &args[2])? } else { None };
    Ok(rank.map(|rank| list.at(rank)).transpose()?.map(|item| item.1).into())
}

pub(crate) fn lset(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let mut list = cx.open(&args[1], Kind::List)?;
    ensure(list.exists, NO_KEY)?;
    let rank = rank_of(&list, &args[2])?.ok_or(fail("ERR index out of range"))?;
    list.remove_ranks(rank..rank + 1)?;
    list.insert_at(rank, &args[3])?;
    list.save(&args[1]).map(|()| OK)
}

pub(crate) fn lrange(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let (start, end) = (int(&args[2])?, int(&args[3])?);
    let list = cx.open(&args[1], Kind::List)?;
    values(&list, index_range(start, end, list.count()), false).map(Reply::bulks)
}

pub(crate) fn ltrim(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let (start, end) = (int(&args[2])?, int(&args[3])?);
    let mut list = cx.open(&args[1], Kind::List)?;
    let kept = index_range(start, end, list.count());
    list.remove_ranks(kept.end..list.count())?;
    list.remove_ranks(0..kept.start)?;
    list.save(&args[1]).map(|()| OK)
}

/// The ranks of up to `wanted` elements that equal `value`, among the first or last `examined`.
fn find(list: &Tree, value: &Bytes, reverse: bool, examined: u64, wanted: u64) -> Result<Vec<u64>> {
    let (length, mut seen, mut found) = (list.count(), 0, Vec::new());
    list.walk(0..length, reverse, |item| {
        if item.1 == value {
            found.push(if reverse { length - 1 - seen } else { seen });
        }
        seen += 1;
        seen < examined && (found.len() as u64) < wanted
    })?;
    Ok(found)
}

fn all_if_zero(count: u64) -> u64 {
    if count == 0 { u64::MAX } else { count }
}

pub(crate) fn linsert(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    ensure(is(&args[2], "before") || is(&args[2], "after"), SYNTAX)?;
    let mut list = cx.open(&args[1], Kind::List)?;
    let Some(pivot) = find(&list, &args[3], false, u64::MAX, 1)?.pop() else {
        return Ok(Reply::Int(-i64::from(list.exists)));
    };
    list.insert_at(pivot + u64::from(is(&args[2], "after")), &args[4])?;
    let length = list.count();
    list.save(&args[1])?;
    Ok(length.into())
}

pub(crate) fn lrem(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let count = int(&args[2])?;
    let mut list = cx.open(&args[1], Kind::List)?;
    let mut ranks = find(&list, &args[3], count < 0, u64::MAX, all_if_zero(count.unsigned_abs()))?;
    ranks.sort_unstable();
    ranks.iter().rev().try_for_each(|rank| list.remove_ranks(*rank..rank + 1))?;
    list.save(&args[1])?;
    Ok(ranks.len().into())
}

pub(crate) fn lpos(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    const ZERO_RANK: &str = "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use \
                             negative to start from the end of the list";
    let (mut rank, mut count, mut examined, mut options) = (1, None, 0, Options(&args[3..]));
    while let Some(option) = options.keyword() {
        match option.as_str() {
            "rank" => rank = Some(negatable(options.value()?)?).filter(|rank| *rank != 0).ok_or(fail(ZERO_RANK))?,
            "count" => count = Some(at_least(options.value()?, 0, fail("ERR COUNT can't be negative"))?),
            "maxlen" => examined = at_least(options.value()?, 0, fail("ERR MAXLEN can't be negative"))?,
            _ => return Err(SYNTAX),
        }
    }
    let (list, skipped) = (cx.open(&args[1], Kind::List)?, rank.unsigned_abs() - 1);
    let wanted = count.map_or(1, all_if_zero).saturating_add(skipped);
    let found = find(&list, &args[2], rank < 0, all_if_zero(examined), wanted)?;
    let mut found = found.into_iter().skip(skipped as usize).map(Reply::from);
    Ok(if count.is_some() { Reply::Array(found.collect()) } else { found.next().unwrap_or(Reply::Nil) })
}
