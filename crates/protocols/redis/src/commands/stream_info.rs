//! `XINFO`.

use super::prelude::*;
use super::stream::{self, ENTRIES, Id, entry_reply, id_in, id_reply};
use super::stream_groups::{Extent, Group, Pending, consumer_times, no_group};
use super::stream_pending::consumers;

/// The items in each list of `XINFO STREAM FULL` without `COUNT`.
const FULL_COUNT: u64 = 10;

type Fields = Vec<(&'static str, Reply)>;

pub(crate) fn xinfo(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let subcommand = word(&args[1]);
    let fits = match subcommand.as_str() {
        "stream" => args.len() >= 3,
        "groups" => args.len() == 3,
        "consumers" => args.len() == 4,
        "help" => return super::help(args, &["STREAM key [FULL [COUNT count]]", "GROUPS key", "CONSUMERS key group"]),
        _ => return Err(unknown_subcommand(args)),
    };
    ensure(fits, wrong_arity(&format!("xinfo|{subcommand}")))?;
    let stream = cx.open(&args[2], Kind::Stream)?;
    ensure(stream.exists, NO_KEY)?;
    let extent = Extent::of(&stream)?;
    let listed = match subcommand.as_str() {
        "stream" => {
            let rest = match &args[3..] {
                [] => edges(&stream)?,
                [full] if is(full, "full") => contents(&stream, &extent, FULL_COUNT)?,
                [full, option, count] if is(full, "full") && is(option, "count") => {
                    let count = u64::try_from(int(count)?).unwrap_or(FULL_COUNT);
                    contents(&stream, &extent, if count == 0 { u64::MAX } else { count })?
                }
                _ => return Err(wrong_subcommand(args)),
            };
            return Ok(Reply::fields(counters(&extent).into_iter().chain(rest)));
        }
        "groups" => groups(&stream)?.iter().map(|group| of_group(&stream, &extent, group)).collect(),
        _ => of_consumers(cx, &stream, &Group::find(&stream, &args[3])?.ok_or_else(|| no_group(&args[2], &args[3]))?),
    };
    listed.map(Reply::Array)
}

fn groups(stream: &Tree) -> Result<Vec<Group>> {
    let items = stream.items(stream.ranks_of(b"g")?, false)?;
    items.into_iter().map(|(key, value)| Group::decode(key.slice(1..), value)).collect()
}

fn counters(extent: &Extent) -> Fields {
    // There is no radix tree, but clients read these two as the number of blocks that `~` trims by.
    let blocks = extent.length.div_ceil(super::stream::TRIM_BLOCK);
    vec![
        ("length", extent.length.into()),
        ("radix-tree-keys", blocks.into()),
        ("radix-tree-nodes", (blocks + 1).into()),
        ("last-generated-id", id_reply(extent.counters.last)),
        ("max-deleted-entry-id", id_reply(extent.counters.max_deleted)),
        ("entries-added", extent.counters.added.into()),
        ("recorded-first-entry-id", id_reply(extent.first)),
    ]
}

fn edges(stream: &Tree) -> Result<Fields> {
    let edge = |last| -> Result<Reply> {
        Ok(stream::edge(stream, last)?.map_or(Reply::Nil, |(key, fields)| entry_reply(id_in(&key), Some(fields))))
    };
    let groups = stream.ranks_of(b"g")?.count().into();
    Ok(vec![("groups", groups), ("first-entry", edge(false)?), ("last-entry", edge(true)?)])
}

/// The entries, groups and consumers, with up to `count` items in each list of entries.
fn contents(stream: &Tree, extent: &Extent, count: u64) -> Result<Fields> {
    let first = |prefix: &[u8]| stream.items(stream::ranks(stream, prefix, 0, Id::MAX, count)?, false);
    let pending = |group: &Group, prefix: &[u8], names_consumer: bool| -> Result<Fields> {
        let mut listed = Vec::new();
        for id in first(prefix)?.iter().map(|item| id_in(&item.0)) {
            let Pending { delivered_ms, deliveries, consumer } = group.pending(stream, id)?.ok_or(DAMAGED)?;
            let start = [id_reply(id)].into_iter().chain(names_consumer.then_some(Reply::Bulk(consumer)));
            listed.push(Reply::Array(start.chain([delivered_ms.into(), deliveries.into()]).collect()));
        }
        Ok(vec![("pel-count", stream.ranks_of(prefix)?.count().into()), ("pending", Reply::Array(listed))])
    };
    let mut described = Vec::new();
    for group in groups(stream)? {
        let mut members = Vec::new();
        for (name, times) in consumers(stream, &group)? {
            let ((seen_ms, active_ms), owned) =
                (consumer_times(&times), pending(&group, &group.owned_by(&name), false)?);
            let active = if active_ms == 0 { Reply::Int(-1) } else { active_ms.into() };
            let own = [("name", Reply::Bulk(name)), ("seen-time", seen_ms.into()), ("active-time", active)];
            members.push(Reply::fields(own.into_iter().chain(owned)));
        }
        let mut fields = vec![("name", Reply::Bulk(group.name.clone()))];
        fields.extend(position(extent, &group).into_iter().chain(pending(&group, &group.prefix(b'p'), true)?));
        fields.push(("consumers", Reply::Array(members)));
        described.push(Reply::fields(fields));
    }
    Ok(vec![("entries", stream::entries_reply(first(ENTRIES)?)), ("groups", Reply::Array(described))])
}

fn position(extent: &Extent, group: &Group) -> Fields {
    let added = extent.counters.added;
    let read = group.read.filter(|_| added > 0 && !extent.has_gaps_from(group.last)).or(extent.added_until(group.last));
    vec![
        ("last-delivered-id", id_reply(group.last)),
        ("entries-read", group.read.map_or(Reply::Nil, Reply::from)),
        ("lag", read.map_or(Reply::Nil, |read| added.wrapping_sub(read).into())),
    ]
}

fn of_group(stream: &Tree, extent: &Extent, group: &Group) -> Result<Reply> {
    let sizes = [
        ("name", Reply::Bulk(group.name.clone())),
        ("consumers", stream.ranks_of(&group.prefix(b'c'))?.count().into()),
        ("pending", stream.ranks_of(&group.prefix(b'p'))?.count().into()),
    ];
    Ok(Reply::fields(sizes.into_iter().chain(position(extent, group))))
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
