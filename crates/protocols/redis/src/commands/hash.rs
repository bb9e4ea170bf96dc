//! Hashes.

use super::fields::Fields;
use super::letter;
use super::members::key_of;
use super::prelude::*;
use super::string::{NOT_FINITE, OVERFLOW};
use crate::numbers::{add_decimals, parse_double, parse_int};

pub(crate) fn hset(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    if !args.len().is_multiple_of(2) {
        return Err(wrong_arity(&word(&args[0])));
    }
    let (mut hash, mut added) = (Fields::open(cx, &args[1])?, 0);
    for pair in args[2..].as_chunks::<2>().0 {
        added += u64::from(hash.put(key_of(&pair[0]), pair[1].clone(), false)?);
    }
    hash.save(&args[1])?;
    Ok(if letter(args, 1) == b'm' { OK } else { added.into() })
}

fn field(cx: &Context, args: &[Bytes]) -> Result<Option<Bytes>> {
    Fields::open(cx, &args[1])?.get(&key_of(&args[2]))
}

pub(crate) fn hsetnx(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    if field(cx, args)?.is_some() { Ok(Reply::Int(0)) } else { hset(cx, args) }
}

pub(crate) fn hget(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    Ok(field(cx, args)?.into())
}

pub(crate) fn hexists(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    Ok(field(cx, args)?.is_some().into())
}

pub(crate) fn hlen(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    Ok(Fields::open(cx, &args[1])?.length()?.into())
}

pub(crate) fn hdel(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let mut hash = Fields::open(cx, &args[1])?;
    let removed = args[2..].iter().map(|name| hash.remove(&key_of(name)).map(u64::from)).sum::<Result<u64>>()?;
    hash.save(&args[1]).map(|()| removed.into())
}

pub(crate) fn hstrlen(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    Ok(field(cx, args)?.unwrap_or_default().len().into())
}

pub(crate) fn hmget(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let hash = Fields::open(cx, &args[1])?;
    let read = |field: &Bytes| {
        let value = hash.get(&key_of(field))?;
        cx.charge(value.as_ref().map_or(0, Bytes::len)).map(|()| value.into())
    };
    args[2..].iter().map(read).collect::<Result<_>>().map(Reply::Array)
}

pub(crate) fn hgetall(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let items = Fields::open(cx, &args[1])?.all()?.into_iter();
    Ok(match letter(args, 1) {
        b'k' => Reply::bulks(items.map(|(field, _)| field)),
        b'v' => Reply::bulks(items.map(|(_, value)| value)),
        _ => Reply::Map(items.flat_map(|(field, value)| [Reply::Bulk(field), Reply::Bulk(value)]).collect()),
    })
}

pub(crate) fn hincrby(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let (delta, key) = (int(&args[3])?, key_of(&args[2]));
    let mut hash = Fields::open(cx, &args[1])?;
    let old = hash.get(&key)?.map_or(Some(0), |old| parse_int(&old)).ok_or(fail("ERR hash value is not an integer"))?;
    let sum = old.checked_add(delta).ok_or(OVERFLOW)?;
    hash.put(key, sum.to_string(), true)?;
    hash.save(&args[1])?;
    Ok(Reply::Int(sum))
}

pub(crate) fn hincrbyfloat(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let (delta, key) = (float(&args[3])?, key_of(&args[2]));
    ensure(delta.is_finite(), fail("ERR value is NaN or Infinity"))?;
    let mut hash = Fields::open(cx, &args[1])?;
    let old = hash.get(&key)?.map_or(Some(0.0), |old| parse_double(&old));
    let sum = Bytes::from(add_decimals(old.ok_or(fail("ERR hash value is not a float"))?, delta).ok_or(NOT_FINITE)?);
    hash.put(key, sum.clone(), true)?;
    hash.save(&args[1])?;
    Ok(Reply::Bulk(sum))
}
