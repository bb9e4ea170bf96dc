//! Commands on keys of any type, and expiry.

use super::fields::{key_expiry, set_key_expiry};
use super::letter;
use super::prelude::*;
use crate::numbers::parse_int;
use crate::slot_of;

pub(crate) fn del(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    args[1..].iter().map(|key| cx.delete(key).map(u64::from)).sum::<Result<u64>>().map(Reply::from)
}

pub(crate) fn exists(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    args[1..].iter().map(|key| Ok(u64::from(cx.entry(key)?.is_some()))).sum::<Result<u64>>().map(Reply::from)
}

pub(crate) fn type_of(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    Ok(Reply::status(cx.entry(&args[1])?.map_or("none", |entry| entry.type_name())))
}

pub(crate) fn expire(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    const CONDITIONS: [&str; 4] = ["nx", "xx", "gt", "lt"];
    if let Some(other) = args[3..].iter().find(|arg| !CONDITIONS.iter().any(|known| is(arg, known))) {
        return Err(format!("ERR Unsupported option {}", shown(other)).into());
    }
    let [nx, xx, gt, lt] = CONDITIONS.map(|condition| args[3..].iter().any(|arg| is(arg, condition)));
    ensure(!(nx && (xx || gt || lt)), fail("ERR NX and XX, GT or LT options at the same time are not compatible"))?;
    ensure(!(gt && lt), fail("ERR GT and LT options at the same time are not compatible"))?;
    let name = word(&args[0]);
    let scale = if name.starts_with('p') { 1 } else { 1000 };
    let base = if name.ends_with("at") { 0 } else { cx.now_ms as i64 };
    let at = int(&args[2])?.checked_mul(scale).and_then(|ms| ms.checked_add(base));
    let at = at.ok_or_else(|| format!("ERR invalid expire time in '{name}' command"))?;
    let Some(entry) = cx.entry(&args[1])? else { return Ok(Reply::Int(0)) };
    let refused = match key_expiry(cx, &entry)? as i64 {
        0 => xx || gt,
        current => nx || (gt && at <= current) || (lt && at >= current),
    };
    if !refused {
        set_key_expiry(cx, &args[1], entry, at.max(1) as u64)?;
    }
    Ok((!refused).into())
}

pub(crate) fn ttl(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    Ok(match cx.entry(&args[1])?.map(|entry| key_expiry(cx, &entry)).transpose()? {
        None => Reply::Int(-2),
        Some(0) => Reply::Int(-1),
        Some(at) => {
            cx.note_time_read();
            let ms = if word(&args[0]).ends_with("ttl") { at.saturating_sub(cx.now_ms) } else { at };
            if letter(args, 0) == b'p' { ms } else { (ms + 500) / 1000 }.into()
        }
    })
}

pub(crate) fn persist(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    match cx.entry(&args[1])? {
        Some(entry) if key_expiry(cx, &entry)? != 0 => set_key_expiry(cx, &args[1], entry, 0).map(|()| Reply::Int(1)),
        _ => Ok(Reply::Int(0)),
    }
}

/// Pages belong to a collection's id and not to its key, so within a slot only the entry moves.
pub(crate) fn rename(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let (entry, overwrites) = (cx.entry(&args[1])?.ok_or(NO_KEY)?, is(&args[0], "rename"));
    let moves = args[1] != args[2] && (overwrites || cx.entry(&args[2])?.is_none());
    if moves {
        match entry.header().is_some_and(|header| header.id != 0) && slot_of(&args[1]) != slot_of(&args[2]) {
            true => Tree::of(cx, &entry)?.copy()?.replace(&args[2])?,
            false => cx.put(&args[2], entry),
        }
        cx.delete(&args[1])?;
    }
    Ok(if overwrites { OK } else { moves.into() })
}

pub(crate) fn copy(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let (mut replaces, mut options) = (false, Options(&args[3..]));
    while let Some(option) = options.keyword() {
        match option.as_str() {
            "replace" => replaces = true,
            "db" if database(options.value()?)? == cx.database() => {}
            "db" => return Err(refuse("ERR Copying to another database is not supported; use DUMP and RESTORE")),
            _ => return Err(SYNTAX),
        }
    }
    ensure(args[1] != args[2], fail("ERR source and destination objects are the same"))?;
    let Some(entry) = cx.entry(&args[1])? else { return Ok(Reply::Int(0)) };
    if !replaces && cx.entry(&args[2])?.is_some() {
        return Ok(Reply::Int(0));
    }
    match entry.is_collection {
        true => Tree::of(cx, &entry)?.copy()?.replace(&args[2])?,
        false => cx.put(&args[2], entry),
    }
    Ok(Reply::Int(1))
}

/// `OBJECT ENCODING` names the nearest of Redis's encodings.
pub(crate) fn object(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let subcommand = word(&args[1]);
    ensure(matches!(subcommand.as_str(), "encoding" | "refcount" | "idletime"), unknown_subcommand(args))?;
    ensure(args.len() == 3, wrong_arity(&format!("object|{subcommand}")))?;
    let Some(entry) = cx.entry(&args[2])? else { return Ok(Reply::Nil) };
    if subcommand != "encoding" {
        return Ok((subcommand == "refcount").into());
    }
    Ok(Reply::bulk(match entry.header().map(|header| (header.kind, header.id)) {
        None if parse_int(&entry.data).is_some() => "int",
        None if entry.data.len() <= 44 => "embstr",
        None => "raw",
        Some((Kind::Stream, _)) => "stream",
        Some((_, 0)) => "listpack",
        Some((Kind::List, _)) => "quicklist",
        Some((Kind::SortedSet, _)) => "skiplist",
        Some(_) => "hashtable",
    }))
}

pub(crate) fn memory(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    ensure(is(&args[1], "usage"), unknown_subcommand(args))?;
    let key = args.get(2).ok_or_else(|| wrong_arity("memory|usage"))?;
    let Some(entry) = cx.entry(key)? else { return Ok(Reply::Nil) };
    let pages = entry.header().filter(|header| header.id != 0).map_or(0, |header| header.bytes);
    Ok(((key.len() + entry.data.len()) as u64 + pages).into())
}
