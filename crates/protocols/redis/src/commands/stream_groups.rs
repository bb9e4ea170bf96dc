//! Consumer groups, and reading streams with or without one.

use super::block;
use super::prelude::*;
use super::stream::{self, Counters, ENTRIES, Id, id_in, keyed, parse_bound, parse_id};
use crate::numbers::parse_int;
use crate::stored::put_bytes;
use bytes::Buf;

/// A group's position, and the prefixes of its keys.
pub(super) struct Group {
    pub name: Bytes,
    pub last: Id,
    /// How many entries precede its position, if that is known.
    pub read: Option<u64>,
}

/// An entry that was delivered but not acknowledged.
pub(super) struct Pending {
    pub delivered_ms: u64,
    pub deliveries: u64,
    pub consumer: Bytes,
}

impl Pending {
    pub(super) fn decode(mut value: Bytes) -> Result<Self> {
        ensure(value.len() >= 16, DAMAGED)?;
        Ok(Pending { delivered_ms: value.get_u64(), deliveries: value.get_u64(), consumer: value })
    }
}

/// When a consumer last asked for entries, and last got some (0: never).
pub(super) fn consumer_times(mut value: &[u8]) -> (u64, u64) {
    (value.try_get_u64().unwrap_or(0), value.try_get_u64().unwrap_or(0))
}

impl Group {
    pub(super) fn decode(name: Bytes, mut value: Bytes) -> Result<Self> {
        ensure(value.len() == 24, DAMAGED)?;
        Ok(Group { name, last: value.get_u128(), read: value.get_u64().checked_sub(1) })
    }

    pub(super) fn find(stream: &Tree, name: &Bytes) -> Result<Option<Self>> {
        stream.get(&[b"g", &name[..]].concat())?.map(|value| Group::decode(name.clone(), value)).transpose()
    }

    /// The group that a command's first two arguments name.
    pub(super) fn require(stream: &Tree, key: &Bytes, name: &Bytes, suffix: &str) -> Result<Self> {
        let missing = || format!("NOGROUP No such key '{}' or consumer group '{}'{suffix}", shown(key), shown(name));
        Group::find(stream, name)?.ok_or_else(|| missing().into())
    }

    pub(super) fn write(&self, stream: &mut Tree) -> Result<()> {
        let value = [&self.last.to_be_bytes()[..], &self.read.map_or(0, |read| read + 1).to_be_bytes()].concat();
        stream.put([b"g", &self.name[..]].concat(), value).map(drop)
    }

    /// The prefix of its consumers (`c`), its pending entries (`p`), or the index of those by consumer (`q`).
    pub(super) fn prefix(&self, kind: u8) -> Vec<u8> {
        let mut prefix = vec![kind];
        put_bytes(&mut prefix, &self.name);
        prefix
    }

    /// The prefix of one consumer's pending ids.
    pub(super) fn owned_by(&self, consumer: &[u8]) -> Vec<u8> {
        let mut prefix = self.prefix(b'q');
        put_bytes(&mut prefix, consumer);
        prefix
    }

    fn consumer_key(&self, consumer: &[u8]) -> Vec<u8> {
        [&self.prefix(b'c'), consumer].concat()
    }

    /// Creates a consumer if necessary, and notes the time.
    pub(super) fn touch(&self, cx: &Context, stream: &mut Tree, consumer: &[u8], is_active: bool) -> Result<()> {
        cx.note_time_read();
        let key = self.consumer_key(consumer);
        let active_ms = if is_active { cx.now_ms } else { stream.get(&key)?.map_or(0, |old| consumer_times(&old).1) };
        if stream.put(key, [cx.now_ms.to_be_bytes(), active_ms.to_be_bytes()].concat())?.is_none() {
            cx.note(|| Change::Further(b't', "xgroup-createconsumer"));
        }
        Ok(())
    }

    pub(super) fn pending(&self, stream: &Tree, id: Id) -> Result<Option<Pending>> {
        stream.get(&keyed(&self.prefix(b'p'), id))?.map(Pending::decode).transpose()
    }

    /// Removes an entry from the pending ones, and returns whether it was one.
    pub(super) fn acknowledge(&self, stream: &mut Tree, id: Id) -> Result<bool> {
        let Some(old) = stream.remove(&keyed(&self.prefix(b'p'), id))? else { return Ok(false) };
        stream.remove(&keyed(&self.owned_by(&Pending::decode(old)?.consumer), id))?;
        Ok(true)
    }

    pub(super) fn assign(&self, stream: &mut Tree, id: Id, pending: &Pending) -> Result<()> {
        let value = [&pending.delivered_ms.to_be_bytes(), &pending.deliveries.to_be_bytes(), &pending.consumer[..]];
        if let Some(old) = stream.put(keyed(&self.prefix(b'p'), id), value.concat())? {
            stream.remove(&keyed(&self.owned_by(&Pending::decode(old)?.consumer), id))?;
        }
        stream.put(keyed(&self.owned_by(&pending.consumer), id), Bytes::new()).map(drop)
    }
}

/// What is needed to count the entries before an id without reading them.
pub(super) struct Extent {
    pub counters: Counters,
    pub first: Id,
    pub length: u64,
}

impl Extent {
    pub(super) fn of(stream: &Tree) -> Result<Self> {
        let first = stream::edge(stream, false)?.map_or(0, |first| id_in(&first.0));
        Ok(Extent { counters: Counters::read(stream)?, first, length: stream.length()? })
    }

    pub(super) fn has_gaps_from(&self, id: Id) -> bool {
        let deleted = self.counters.max_deleted;
        self.length > 0 && deleted != 0 && self.first <= deleted && id <= deleted
    }

    /// How many entries were ever added up to an id, if deletions have not made that unknown.
    pub(super) fn added_until(&self, id: Id) -> Option<u64> {
        let Counters { last, max_deleted, added } = self.counters;
        if added == 0 || id == last || (self.length == 0 && id < last) {
            return Some(added);
        }
        let is_known = id <= self.first && id < last && (max_deleted == 0 || max_deleted < self.first);
        is_known.then(|| added.saturating_sub(self.length) + u64::from(id == self.first))
    }
}

pub(super) fn no_group(key: &[u8], group: &[u8]) -> Fail {
    format!("NOGROUP No such consumer group '{}' for key name '{}'", shown(group), shown(key)).into()
}

const XGROUP: &[&str] = &[
    "CREATE key group id|$ [MKSTREAM] [ENTRIESREAD count]",
    "SETID key group id|$ [ENTRIESREAD count]",
    "DESTROY key group",
    "CREATECONSUMER key group consumer",
    "DELCONSUMER key group consumer",
];

pub(crate) fn xgroup(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let subcommand = word(&args[1]);
    let fits = match subcommand.as_str() {
        "create" | "setid" => args.len() >= 5,
        "destroy" => args.len() == 4,
        "createconsumer" | "delconsumer" => args.len() == 5,
        "help" => return super::help(args, XGROUP),
        _ => return Err(unknown_subcommand(args)),
    };
    ensure(fits, wrong_arity(&format!("xgroup|{subcommand}")))?;
    let (mut creates_stream, mut read, mut options) = (false, None, Options(args.get(5..).unwrap_or_default()));
    while let Some(option) = options.keyword() {
        match option.as_str() {
            "mkstream" if subcommand == "create" => creates_stream = true,
            "entriesread" if !options.0.is_empty() => {
                let count = int(options.value()?)?;
                ensure(count >= -1, fail("ERR value for ENTRIESREAD must be positive or -1"))?;
                read = u64::try_from(count).ok();
            }
            _ => return Err(wrong_subcommand(args)),
        }
    }
    const NO_STREAM: &str = "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to \
                             use the MKSTREAM option to create an empty stream automatically.";
    let mut stream = cx.open(&args[2], Kind::Stream)?;
    ensure(stream.exists || creates_stream, fail(NO_STREAM))?;
    let (counters, name) = (Counters::read(&stream)?, args[3].clone());
    let reply = match (subcommand.as_str(), Group::find(&stream, &name)?) {
        ("create", found) => {
            let last = if args[4] == "$" { counters.last } else { parse_id(&args[4], 0)? };
            ensure(found.is_none(), fail("BUSYGROUP Consumer Group name already exists"))?;
            counters.write(&mut stream)?;
            Group { name, last, read }.write(&mut stream).map(|()| OK)?
        }
        ("destroy", None) => Reply::Int(0),
        (_, None) => return Err(no_group(&args[2], &name)),
        ("setid", _) => {
            let last = if args[4] == "$" { counters.last } else { parse_bound(&args[4], 0)? };
            Group { name, last, read }.write(&mut stream).map(|()| OK)?
        }
        ("destroy", Some(group)) => {
            for kind in *b"cpq" {
                stream.remove_ranks(stream.ranks_of(&group.prefix(kind))?)?;
            }
            stream.remove(&[b"g", &name[..]].concat())?.is_some().into()
        }
        ("createconsumer", Some(group)) if stream.get(&group.consumer_key(&args[4]))?.is_some() => Reply::Int(0),
        ("createconsumer", Some(group)) => group.touch(cx, &mut stream, &args[4], false).map(|()| Reply::Int(1))?,
        (_, Some(group)) => {
            let owned = stream.items(stream.ranks_of(&group.owned_by(&args[4]))?, false)?;
            owned.iter().try_for_each(|item| group.acknowledge(&mut stream, id_in(&item.0)).map(drop))?;
            if stream.remove(&group.consumer_key(&args[4]))?.is_some() {
                cx.note(|| Change::Further(b't', "xgroup-delconsumer"));
            }
            owned.len().into()
        }
    };
    stream.save(&args[2]).map(|()| reply)
}

/// The keys of `XREAD` and `XREADGROUP`.
pub(crate) fn streams_of(args: &[Bytes]) -> &[Bytes] {
    let mut at = 1;
    while let Some(option) = args.get(at) {
        at += match word(option).as_str() {
            "streams" => return &args[at + 1..][..(args.len() - at - 1) / 2],
            "group" => 3,
            "count" | "block" => 2,
            _ => 1,
        };
    }
    &[]
}

/// The options of `XREAD` and `XREADGROUP`.
struct Read<'a> {
    count: u64,
    timeout_ms: Option<u64>,
    /// The group and the consumer.
    member: Option<(&'a Bytes, &'a Bytes)>,
    acknowledges: bool,
}

impl<'a> Read<'a> {
    /// Stops after the keyword that precedes the stream keys.
    fn parse(options: &mut Options<'a>, name: &str) -> Result<Self> {
        let mut read = Read { count: u64::MAX, timeout_ms: None, member: None, acknowledges: false };
        let only_for_groups = |option: &str| {
            let text = format!("ERR The {option} option is only supported by XREADGROUP. You called XREAD instead.");
            ensure(name != "xread", text.into())
        };
        loop {
            match (options.keyword().ok_or(SYNTAX)?.as_str(), options.0.len()) {
                ("block", 1..) => {
                    let ms =
                        parse_int(options.value()?).ok_or(fail("ERR timeout is not an integer or out of range"))?;
                    read.timeout_ms = Some(ms.try_into().map_err(|_| fail("ERR timeout is negative"))?);
                }
                ("count", 1..) => {
                    read.count = Some(int(options.value()?)?).filter(|n| *n > 0).unwrap_or(i64::MAX) as u64
                }
                ("group", 2..) => {
                    read.member = only_for_groups("GROUP").and(Ok(Some((options.value()?, options.value()?))))?
                }
                ("noack", _) => read.acknowledges = only_for_groups("NOACK").map(|()| true)?,
                ("streams", 1..) => break,
                _ => return Err(SYNTAX),
            }
        }
        let special = if name == "xread" { '$' } else { '>' };
        let unbalanced = format!(
            "ERR Unbalanced '{name}' list of streams: for each stream key an ID or '{special}' must be specified."
        );
        ensure(options.0.len().is_multiple_of(2), unbalanced.into())?;
        ensure(name == "xread" || read.member.is_some(), fail("ERR Missing GROUP option for XREADGROUP"))?;
        Ok(read)
    }

    /// The id after which to read; `None` for a group's new entries.
    fn position(&self, stream: &Tree, key: &Bytes, id: &[u8]) -> Result<Option<Id>> {
        const LAST: &str = "ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history of \
                            this consumer by specifying a proper ID, or use the > ID to get new messages. The $ ID \
                            would just return an empty result set.";
        const NEW: &str =
            "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.";
        if let Some((group, _)) = self.member {
            Group::require(stream, key, group, " in XREADGROUP with GROUP option")?;
        }
        match id {
            b"$" => ensure(self.member.is_none(), fail(LAST)).and(Ok(Some(Counters::read(stream)?.last))),
            b">" => ensure(self.member.is_some(), fail(NEW)).and(Ok(None)),
            _ => parse_id(id, 0).map(Some),
        }
    }

    fn after(&self, stream: &Tree, prefix: &[u8], id: Id) -> Result<Vec<crate::stored::Item>> {
        let Some(start) = id.checked_add(1) else { return Ok(Vec::new()) };
        stream.items(stream::ranks(stream, prefix, start, Id::MAX, self.count)?, false)
    }

    /// The entries of one stream; `None` if the stream is left out of the reply.
    fn serve(&self, cx: &Context, key: &Bytes, position: Option<Id>) -> Result<Option<Reply>> {
        let mut stream = cx.open(key, Kind::Stream)?;
        let Some((group, consumer)) = self.member else {
            let items = self.after(&stream, ENTRIES, position.unwrap_or(0))?;
            return Ok((!items.is_empty()).then(|| stream::entries_reply(items)));
        };
        let mut group = Group::require(&stream, key, group, "")?;
        let delivery = |deliveries| Pending { delivered_ms: cx.now_ms, deliveries, consumer: consumer.clone() };
        if let Some(position) = position {
            let mut history = Vec::new();
            for id in self.after(&stream, &group.owned_by(consumer), position)?.iter().map(|item| id_in(&item.0)) {
                let fields = stream.get(&keyed(ENTRIES, id))?;
                if let Some(old) = group.pending(&stream, id)?.filter(|_| fields.is_some()) {
                    group.assign(&mut stream, id, &delivery(old.deliveries + 1))?;
                }
                history.push(stream::entry_reply(id, fields));
            }
            group.touch(cx, &mut stream, consumer, false)?;
            return stream.save(key).map(|()| Some(Reply::Array(history)));
        }
        let (items, extent) = (self.after(&stream, ENTRIES, group.last)?, Extent::of(&stream)?);
        for id in items.iter().map(|item| id_in(&item.0)) {
            let counted = group.read.filter(|_| !extent.has_gaps_from(id)).map(|read| read + 1);
            (group.last, group.read) = (id, counted.or_else(|| extent.added_until(id)));
            if !self.acknowledges {
                group.assign(&mut stream, id, &delivery(1))?;
            }
        }
        // An empty poll seldom writes, or blocked consumers would keep waking each other.
        let seen_ms = stream.get(&group.consumer_key(consumer))?.map(|times| consumer_times(&times).0);
        if !items.is_empty() || seen_ms.is_none_or(|seen_ms| seen_ms + 1000 < cx.now_ms) {
            group.touch(cx, &mut stream, consumer, !items.is_empty())?;
            group.write(&mut stream)?;
        }
        stream.save(key).map(|()| (!items.is_empty()).then(|| stream::entries_reply(items)))
    }
}

pub(crate) fn xread(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let mut options = Options(&args[1..]);
    let read = Read::parse(&mut options, &word(&args[0]))?;
    let (keys, ids) = options.0.split_at(options.0.len() / 2);
    let position = |(key, id): (&Bytes, &Bytes)| read.position(&cx.open(key, Kind::Stream)?, key, id);
    let positions = keys.iter().zip(ids).map(position).collect::<Result<Vec<_>>>()?;
    let mut found = Vec::new();
    for (key, position) in keys.iter().zip(&positions) {
        found.extend(read.serve(cx, key, *position)?.map(|entries| [Reply::Bulk(key.clone()), entries]));
    }
    match (found.is_empty(), read.timeout_ms) {
        (true, None) => Ok(Reply::NilArray),
        (true, Some(timeout_ms)) => {
            // `$` must keep the meaning that it has now.
            let mut retry = args[..args.len() - ids.len()].to_vec();
            retry.extend(positions.into_iter().map(|position| position.map_or(">".into(), stream::id_text)));
            block(cx, timeout_ms, &retry)
        }
        _ if cx.resp3.get() => Ok(Reply::Map(found.into_iter().flatten().collect())),
        _ => Ok(Reply::Array(found.into_iter().map(|pair| Reply::Array(pair.into())).collect())),
    }
}
