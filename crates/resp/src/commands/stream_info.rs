//! `XINFO`.

use super::prelude::*;
use super::stream::{self, entry_reply, id_in, id_reply};
use super::stream_groups::{Extent, Group, consumer_times, no_group};
use super::stream_pending::consumers;

pub(crate) fn xinfo(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let subcommand = word(&args[1]);
    let fits = match subcommand.as_str() {
        "stream" => args.len() >= 3,
        "groups" => args.len() == 3,
        "consumers" => args.len() == 4,
        _ => return Err(unknown_subcommand(args)),
    };
    ensure(fits, wrong_arity(&format!("xinfo|{subcommand}")))?;
    let stream = cx.open(&args[2], Kind::Stream)?;
    ensure(stream.exists, NO_KEY)?;
    let extent = Extent::of(&stream)?;
    let listed = match subcommand.as_str() {
        "stream" if args.len() > 3 => {
            ensure(!is(&args[3], "full"), fail("ERR XINFO STREAM FULL is not supported"))?;
            return Err(wrong_subcommand(args));
        }
        "stream" => return of_stream(&stream, &extent),
        "groups" => {
            let groups = stream.items(stream.ranks_of(b"g")?, false)?.into_iter();
            groups.map(|(key, value)| of_group(&stream, &extent, Group::decode(key.slice(1..), value)?)).collect()
        }
        _ => of_consumers(cx, &stream, &Group::find(&stream, &args[3])?.ok_or_else(|| no_group(&args[2], &args[3]))?),
    };
    listed.map(Reply::Array)
}

fn of_stream(stream: &Tree, extent: &Extent) -> Result<Reply> {
    let edge = |last| -> Result<Reply> {
        Ok(stream::edge(stream, last)?.map_or(Reply::Nil, |(key, fields)| entry_reply(id_in(&key), Some(fields))))
    };
    Ok(Reply::fields([
        ("length", extent.length.into()),
        // There is no radix tree, but clients expect these two.
        ("radix-tree-keys", Reply::Int(0)),
        ("radix-tree-nodes", Reply::Int(0)),
        ("last-generated-id", id_reply(extent.counters.last)),
        ("max-deleted-entry-id", id_reply(extent.counters.max_deleted)),
        ("entries-added", extent.counters.added.into()),
        ("recorded-first-entry-id", id_reply(extent.first)),
        ("groups", stream.ranks_of(b"g")?.count().into()),
        ("first-entry", edge(false)?),
        ("last-entry", edge(true)?),
    ]))
}

fn of_group(stream: &Tree, extent: &Extent, group: Group) -> Result<Reply> {
    let added = extent.counters.added;
    let read = group.read.filter(|_| added > 0 && !extent.has_gaps_from(group.last)).or(extent.added_until(group.last));
    Ok(Reply::fields([
        ("name", Reply::Bulk(group.name.clone())),
        ("consumers", stream.ranks_of(&group.prefix(b'c'))?.count().into()),
        ("pending", stream.ranks_of(&group.prefix(b'p'))?.count().into()),
        ("last-delivered-id", id_reply(group.last)),
        ("entries-read", group.read.map_or(Reply::Nil, Reply::from)),
        ("lag", read.map_or(Reply::Nil, |read| added.wrapping_sub(read).into())),
    ]))
}

fn of_consumers(cx: &Context, stream: &Tree, group: &Group) -> Result<Vec<Reply>> {
    let describe = |(name, times): (Bytes, Bytes)| {
        let (seen_ms, active_ms) = consumer_times(&times);
        Ok(Reply::fields([
            ("name", Reply::Bulk(name.clone())),
            ("pending", stream.ranks_of(&group.owned_by(&name))?.count().into()),
            ("idle", cx.now_ms.saturating_sub(seen_ms).into()),
            ("inactive", if active_ms == 0 { Reply::Int(-1) } else { cx.now_ms.saturating_sub(active_ms).into() }),
        ]))
    };
    consumers(stream, group)?.into_iter().map(describe).collect()
}
