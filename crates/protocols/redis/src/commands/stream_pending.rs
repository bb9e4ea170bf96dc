//! A consumer group's pending entries: acknowledging, listing and claiming them.

use super::prelude::*;
use super::stream::{self, ENTRIES, Id, entry_reply, id_in, id_reply, keyed, parse_end, parse_id, parse_start};
use super::stream_groups::{Group, Pending};
use crate::numbers::parse_int;

pub(crate) fn xack(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let (mut stream, mut count) = (cx.open(&args[1], Kind::Stream)?, 0);
    if let Some(group) = Group::find(&stream, &args[2])? {
        for id in &args[3..] {
            count += u64::from(group.acknowledge(&mut stream, parse_id(id, 0)?)?);
        }
    }
    stream.save(&args[1]).map(|()| count.into())
}

/// The names of a group's consumers, with the values of their items.
pub(super) fn consumers(stream: &Tree, group: &Group) -> Result<Vec<(Bytes, Bytes)>> {
    let prefix = group.prefix(b'c');
    let items = stream.items(stream.ranks_of(&prefix)?, false)?;
    Ok(items.into_iter().map(|(key, times)| (key.slice(prefix.len()..), times)).collect())
}

fn summary(stream: &Tree, group: &Group) -> Result<Reply> {
    let ranks = stream.ranks_of(&group.prefix(b'p'))?;
    if ranks.is_empty() {
        return Ok(Reply::Array(vec![Reply::Int(0), Reply::Nil, Reply::Nil, Reply::NilArray]));
    }
    let mut owners = Vec::new();
    for (name, _) in consumers(stream, group)? {
        let count = stream.ranks_of(&group.owned_by(&name))?.count();
        owners.extend((count > 0).then(|| Reply::bulks([name, count.to_string().into()])));
    }
    let id = |rank| stream.at(rank).map(|item| id_reply(id_in(&item.0)));
    Ok(Reply::Array(vec![(ranks.end - ranks.start).into(), id(ranks.start)?, id(ranks.end - 1)?, Reply::Array(owners)]))
}

pub(crate) fn xpending(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    ensure(matches!(args.len(), 3 | 6..=9), SYNTAX)?;
    let mut options = Options(&args[3..]);
    let least_idle = if options.take("idle") { int(options.value()?)? } else { 0 };
    let filter = match options.0 {
        [] => None,
        [start, end, count, consumer @ ..] => {
            Some((int(count)?.max(0) as usize, parse_start(start)?, parse_end(end)?, consumer.first()))
        }
        _ => return Err(SYNTAX),
    };
    let stream = cx.open(&args[1], Kind::Stream)?;
    let group = Group::require(&stream, &args[1], &args[2], "")?;
    let Some((count, start, end, consumer)) = filter else { return summary(&stream, &group) };
    let prefix = consumer.map_or_else(|| group.prefix(b'p'), |consumer| group.owned_by(consumer));
    let mut listed = Vec::new();
    for rank in stream::ranks(&stream, &prefix, start, end, u64::MAX)? {
        if listed.len() == count {
            break;
        }
        let id = id_in(&stream.at(rank)?.0);
        let pending = group.pending(&stream, id)?.ok_or(DAMAGED)?;
        let idle = cx.now_ms.saturating_sub(pending.delivered_ms);
        if idle as i64 >= least_idle {
            let details = vec![id_reply(id), Reply::Bulk(pending.consumer), idle.into(), pending.deliveries.into()];
            listed.push(Reply::Array(details));
        }
    }
    Ok(Reply::Array(listed))
}

/// How entries are handed to a consumer.
struct Claim<'a> {
    consumer: &'a Bytes,
    least_idle: i64,
    delivered_ms: u64,
    deliveries: Option<u64>,
    forces: bool,
    only_ids: bool,
}

enum Claimed {
    Yes(Reply),
    No,
    /// The entry was deleted, and is now no longer pending.
    Deleted,
}

impl<'a> Claim<'a> {
    fn new(cx: &Context, args: &'a [Bytes], command: &str) -> Result<Self> {
        let least_idle =
            parse_int(&args[4]).ok_or_else(|| format!("ERR Invalid min-idle-time argument for {command}"))?;
        Ok(Claim {
            consumer: &args[3],
            least_idle,
            delivered_ms: cx.now_ms,
            deliveries: None,
            forces: false,
            only_ids: false,
        })
    }

    fn claim(&self, cx: &Context, stream: &mut Tree, group: &Group, id: Id) -> Result<Claimed> {
        let Some(fields) = stream.get(&keyed(ENTRIES, id))? else {
            return group.acknowledge(stream, id).map(|_| Claimed::Deleted);
        };
        let earlier = match group.pending(stream, id)? {
            Some(old) if cx.now_ms.saturating_sub(old.delivered_ms) as i64 >= self.least_idle => old.deliveries,
            None if self.forces => 1,
            _ => return Ok(Claimed::No),
        };
        let deliveries = self.deliveries.unwrap_or(earlier + u64::from(!self.only_ids));
        let pending = Pending { delivered_ms: self.delivered_ms, deliveries, consumer: self.consumer.clone() };
        group.assign(stream, id, &pending)?;
        Ok(Claimed::Yes(if self.only_ids { id_reply(id) } else { entry_reply(id, Some(fields)) }))
    }
}

pub(crate) fn xclaim(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let mut stream = cx.open(&args[1], Kind::Stream)?;
    let mut group = Group::require(&stream, &args[1], &args[2], "")?;
    let mut claim = Claim::new(cx, args, "XCLAIM")?;
    let ids: Vec<Id> = args[5..].iter().map_while(|id| parse_id(id, 0).ok()).collect();
    let mut options = Options(&args[5 + ids.len()..]);
    while let Ok(option) = options.value() {
        let name = word(option);
        match (name.as_str(), options.0.len()) {
            ("force", _) => claim.forces = true,
            ("justid", _) => claim.only_ids = true,
            ("lastid", 1..) => group.last = group.last.max(parse_id(options.value()?, 0)?),
            ("idle" | "time" | "retrycount", 1..) => {
                let invalid = || format!("ERR Invalid {} option argument for XCLAIM", name.to_uppercase());
                let number = u64::try_from(parse_int(options.value()?).ok_or_else(invalid)?).ok();
                let past = number.filter(|number| *number <= cx.now_ms);
                match name.as_str() {
                    "idle" => claim.delivered_ms = cx.now_ms - past.unwrap_or(0),
                    "time" => claim.delivered_ms = past.unwrap_or(cx.now_ms),
                    _ => claim.deliveries = number,
                }
            }
            _ => return Err(format!("ERR Unrecognized XCLAIM option '{}'", shown(option)).into()),
        }
    }
    let mut claimed = Vec::new();
    for id in ids {
        if let Claimed::Yes(reply) = claim.claim(cx, &mut stream, &group, id)? {
            claimed.push(reply);
        }
    }
    group.touch(cx, &mut stream, claim.consumer, !claimed.is_empty())?;
    group.write(&mut stream)?;
    stream.save(&args[1]).map(|()| Reply::Array(claimed))
}

pub(crate) fn xautoclaim(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    const BAD_COUNT: Fail = fail("ERR COUNT must be > 0");
    let (mut claim, start) = (Claim::new(cx, args, "XAUTOCLAIM")?, parse_start(&args[5])?);
    let (mut count, mut options) = (100, Options(&args[6..]));
    while let Some(option) = options.keyword() {
        match option.as_str() {
            "count" => {
                count = Some(at_least(options.value()?, 1, BAD_COUNT)?).filter(|n| *n < 1 << 59).ok_or(BAD_COUNT)?
            }
            "justid" => claim.only_ids = true,
            _ => return Err(SYNTAX),
        }
    }
    let mut stream = cx.open(&args[1], Kind::Stream)?;
    let group = Group::require(&stream, &args[1], &args[2], "")?;
    // Redis examines ten entries for each one that it may return. One more gives the cursor.
    let examined = stream.items(stream::ranks(&stream, &group.prefix(b'p'), start, Id::MAX, count * 10 + 1)?, false)?;
    let (mut claimed, mut deleted, mut next) = (Vec::new(), Vec::new(), 0);
    for (seen, id) in examined.iter().map(|item| id_in(&item.0)).enumerate() {
        if seen as u64 == count * 10 || (claimed.len() + deleted.len()) as u64 == count {
            next = id;
            break;
        }
        match claim.claim(cx, &mut stream, &group, id)? {
            Claimed::Yes(reply) => claimed.push(reply),
            Claimed::Deleted => deleted.push(id_reply(id)),
            Claimed::No => {}
        }
    }
    group.touch(cx, &mut stream, claim.consumer, !claimed.is_empty())?;
    stream.save(&args[1]).map(|()| Reply::Array(vec![id_reply(next), Reply::Array(claimed), Reply::Array(deleted)]))
}
