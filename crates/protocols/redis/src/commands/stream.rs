//! Streams: entries, trimming and ranges.
//!
//! One tree holds the whole stream. The first byte of a key says what it is: `e` an entry, `m` the stream's counters,
//! and `g`, `c`, `p` and `q` the state of consumer groups. Numbers in keys and values are big-endian.

use super::prelude::*;
use crate::stored::{Item, put_list, take_list};
use bytes::Buf;
use std::ops::Range;

pub(crate) const ENTRIES: &[u8] = b"e";
const COUNTERS: &[u8] = b"m";
/// Approximate trimming removes entries in blocks of this many, as Redis does by default.
pub(super) const TRIM_BLOCK: u64 = 100;

/// An entry's id: milliseconds in the upper half, and a sequence number in the lower.
pub(super) type Id = u128;

const INVALID_ID: Fail = fail("ERR Invalid stream ID specified as stream command argument");

fn id_of(ms: u64, sequence: u64) -> Id {
    Id::from(ms) << 64 | Id::from(sequence)
}

/// An id such as `5-1`; `5` alone gets this sequence number.
pub(super) fn parse_id(arg: &[u8], sequence: u64) -> Result<Id> {
    let text = shown(arg);
    let (ms, sequence) = text.split_once('-').map_or((&*text, Ok(sequence)), |(ms, given)| (ms, given.parse()));
    Ok(id_of(ms.parse().map_err(|_| INVALID_ID)?, sequence.map_err(|_| INVALID_ID)?))
}

/// An id, or `-` or `+`.
pub(super) fn parse_bound(arg: &[u8], sequence: u64) -> Result<Id> {
    match arg {
        b"-" => Ok(0),
        b"+" => Ok(Id::MAX),
        _ => parse_id(arg, sequence),
    }
}

pub(super) fn parse_start(arg: &[u8]) -> Result<Id> {
    let Some(excluded) = arg.strip_prefix(b"(") else { return parse_bound(arg, 0) };
    parse_id(excluded, 0)?.checked_add(1).ok_or(fail("ERR invalid start ID for the interval"))
}

pub(super) fn parse_end(arg: &[u8]) -> Result<Id> {
    let Some(excluded) = arg.strip_prefix(b"(") else { return parse_bound(arg, u64::MAX) };
    parse_id(excluded, u64::MAX)?.checked_sub(1).ok_or(fail("ERR invalid end ID for the interval"))
}

pub(super) fn id_text(id: Id) -> Bytes {
    format!("{}-{}", id >> 64, id as u64).into()
}

pub(super) fn id_reply(id: Id) -> Reply {
    Reply::Bulk(id_text(id))
}

pub(super) fn keyed(prefix: &[u8], id: Id) -> Vec<u8> {
    [prefix, &id.to_be_bytes()].concat()
}

/// The id at the end of a key.
pub(crate) fn id_in(key: &[u8]) -> Id {
    key.last_chunk().map_or(0, |id| Id::from_be_bytes(*id))
}

/// The ranks of up to `count` keys with this prefix and an id from `start` to `end`.
pub(crate) fn ranks(stream: &Tree, prefix: &[u8], start: Id, end: Id, count: u64) -> Result<Range<u64>> {
    let first = stream.rank(&keyed(prefix, start))?;
    Ok(first..stream.rank_after(&keyed(prefix, end))?.clamp(first, first.saturating_add(count)))
}

pub(super) fn entry_reply(id: Id, fields: Option<Bytes>) -> Reply {
    let fields = fields.and_then(|mut fields| take_list(&mut fields));
    Reply::Array(vec![id_reply(id), fields.map_or(Reply::NilArray, Reply::bulks)])
}

pub(super) fn entries_reply(items: Vec<Item>) -> Reply {
    Reply::Array(items.into_iter().map(|(key, fields)| entry_reply(id_in(&key), Some(fields))).collect())
}

/// The first or last entry.
pub(super) fn edge(stream: &Tree, last: bool) -> Result<Option<Item>> {
    let mut ranks = stream.ranks_of(ENTRIES)?;
    if last { ranks.next_back() } else { ranks.next() }.map(|rank| stream.at(rank)).transpose()
}

/// What a stream remembers of entries that may be gone. Its item keeps an empty stream alive.
#[derive(Clone, Copy, Default)]
pub(super) struct Counters {
    pub last: Id,
    pub max_deleted: Id,
    pub added: u64,
}

impl Counters {
    pub(super) fn read(stream: &Tree) -> Result<Self> {
        let Some(mut value) = stream.get(COUNTERS)? else { return Ok(Counters::default()) };
        ensure(value.len() == 40, DAMAGED)?;
        Ok(Counters { last: value.get_u128(), max_deleted: value.get_u128(), added: value.get_u64() })
    }

    pub(super) fn write(self, stream: &mut Tree) -> Result<()> {
        let value = [&self.last.to_be_bytes()[..], &self.max_deleted.to_be_bytes(), &self.added.to_be_bytes()].concat();
        stream.put(COUNTERS, value).map(drop)
    }
}

#[derive(Clone, Copy)]
enum Threshold {
    Length(u64),
    Oldest(Id),
}

/// The options of `XADD` and `XTRIM`.
#[derive(Default)]
struct Trim {
    threshold: Option<Threshold>,
    is_approximate: bool,
    limit: Option<u64>,
    must_exist: bool,
}

impl Trim {
    /// For `XADD`, stops before the id.
    fn parse(options: &mut Options, is_add: bool) -> Result<Self> {
        let mut trim = Trim::default();
        while let Some(option) = options.0.first().map(|option| word(option)) {
            match (option.as_str(), options.0.len()) {
                ("maxlen" | "minid", 2..) => {
                    const TWICE: &str =
                        "ERR syntax error, MAXLEN and MINID options at the same time are not compatible";
                    ensure(trim.threshold.is_none(), fail(TWICE))?;
                    options.value()?;
                    trim.is_approximate = options.0.len() > 1 && options.take("~");
                    if !trim.is_approximate && options.0.len() > 1 {
                        options.take("=");
                    }
                    let negative = |_| fail("ERR The MAXLEN argument must be >= 0.");
                    trim.threshold = Some(match option.as_str() {
                        "maxlen" => Threshold::Length(int(options.value()?)?.try_into().map_err(negative)?),
                        _ => Threshold::Oldest(parse_id(options.value()?, 0)?),
                    });
                }
                ("limit", 2..) => {
                    options.value()?;
                    let limit = int(options.value()?)?.try_into();
                    trim.limit = Some(limit.map_err(|_| fail("ERR The LIMIT argument must be >= 0."))?);
                }
                ("nomkstream", _) if is_add => trim.must_exist = options.take("nomkstream"),
                _ if is_add => {
                    requested_id(&options.0[0])?;
                    break;
                }
                _ => return Err(SYNTAX),
            }
        }
        const NO_STRATEGY: &str = "ERR syntax error, LIMIT cannot be used without specifying a trimming strategy";
        ensure(trim.limit.unwrap_or(0) == 0 || trim.threshold.is_some(), fail(NO_STRATEGY))?;
        ensure(
            is_add || trim.threshold.is_some(),
            fail("ERR syntax error, XTRIM must be called with a trimming strategy"),
        )?;
        const EXACT: &str = "ERR syntax error, LIMIT cannot be used without the special ~ option";
        ensure(trim.limit.is_none() || trim.is_approximate, fail(EXACT))?;
        Ok(trim)
    }

    fn announce(&self, cx: &Context, stream: &mut Tree) -> Result<u64> {
        let removed = self.apply(stream, cx.origin.trim_block.map_or(TRIM_BLOCK, |block| block.get().into()))?;
        if removed > 0 {
            cx.note(|| Change::Further(b't', "xtrim"));
        }
        Ok(removed)
    }

    fn apply(&self, stream: &mut Tree, block: u64) -> Result<u64> {
        let Some(threshold) = self.threshold else { return Ok(0) };
        let entries = stream.ranks_of(ENTRIES)?;
        let length = entries.end - entries.start;
        let mut count = match threshold {
            Threshold::Length(most) => length.saturating_sub(most),
            Threshold::Oldest(id) => stream.rank(&keyed(ENTRIES, id))? - entries.start,
        };
        if self.is_approximate {
            count = count.min(self.limit.map_or(100 * block, |limit| if limit == 0 { u64::MAX } else { limit }));
            // Redis's blocks are counted from the first entry ever added.
            let gone = Counters::read(stream)?.added.saturating_sub(length);
            count = count.saturating_sub(if count < length { (gone + count) % block } else { 0 });
        }
        stream.remove_ranks(entries.start..entries.start + count)?;
        Ok(count)
    }
}

/// The id that `XADD` is given, and whether its sequence number is to be generated; `None` for `*`.
fn requested_id(arg: &[u8]) -> Result<Option<(Id, bool)>> {
    match arg {
        b"*" => Ok(None),
        [ms @ .., b'-', b'*'] if !ms.contains(&b'-') => Ok(Some((parse_id(ms, 0)?, true))),
        _ => Ok(Some((parse_id(arg, 0)?, false))),
    }
}

pub(crate) fn xadd(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let mut options = Options(&args[2..]);
    let trim = Trim::parse(&mut options, true)?;
    ensure(options.0.len() >= 3 && options.0.len() % 2 == 1, wrong_arity("xadd"))?;
    let requested = requested_id(options.value()?)?;
    ensure(requested != Some((0, false)), fail("ERR The ID specified in XADD must be greater than 0-0"))?;
    let mut stream = cx.open(&args[1], Kind::Stream)?;
    if trim.must_exist && !stream.exists {
        return Ok(Reply::Nil);
    }
    let counters = Counters::read(&stream)?;
    const EXHAUSTED: &str = "ERR The stream has exhausted the last possible ID, unable to add more items";
    let next = counters.last.checked_add(1).ok_or(fail(EXHAUSTED))?;
    let id = match requested {
        None => next.max(id_of(cx.now_ms, 0)),
        Some((id, true)) if id >> 64 == next >> 64 => next,
        Some((id, _)) => id,
    };
    ensure(id >= next, fail("ERR The ID specified in XADD is equal or smaller than the target stream top item"))?;
    let mut fields = Vec::new();
    put_list(&mut fields, options.0);
    let fields = Bytes::from(fields);
    stream.put(keyed(ENTRIES, id), fields.clone())?;
    Counters { last: id, added: counters.added + 1, ..counters }.write(&mut stream)?;
    trim.announce(cx, &mut stream)?;
    stream.save(&args[1])?;
    cx.appended.borrow_mut().push(crate::Appended { key: args[1].clone(), id, fields });
    Ok(id_reply(id))
}

pub(crate) fn xtrim(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let trim = Trim::parse(&mut Options(&args[2..]), false)?;
    let mut stream = cx.open(&args[1], Kind::Stream)?;
    let removed = trim.announce(cx, &mut stream)?;
    stream.save(&args[1]).map(|()| removed.into())
}

pub(crate) fn xdel(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let mut stream = cx.open(&args[1], Kind::Stream)?;
    let (mut counters, mut removed) = (Counters::read(&stream)?, 0_u64);
    for arg in if stream.exists { &args[2..] } else { &[] } {
        let id = parse_id(arg, 0)?;
        if stream.remove(&keyed(ENTRIES, id))?.is_some() {
            counters.max_deleted = counters.max_deleted.max(id);
            removed += 1;
        }
    }
    if removed > 0 {
        counters.write(&mut stream)?;
    }
    stream.save(&args[1]).map(|()| removed.into())
}

pub(crate) fn xsetid(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let (last, mut added, mut max_deleted, mut options) = (parse_id(&args[2], 0)?, None, 0, Options(&args[3..]));
    while let Some(option) = options.keyword() {
        match option.as_str() {
            "entriesadded" => {
                let count = u64::try_from(int(options.value()?)?);
                added = Some(count.map_err(|_| fail("ERR entries_added must be positive"))?);
            }
            "maxdeletedid" => max_deleted = parse_id(options.value()?, 0)?,
            _ => return Err(SYNTAX),
        }
    }
    let smaller = |than: &str| Fail::from(format!("ERR The ID specified in XSETID is smaller than {than}"));
    ensure(last >= max_deleted, smaller("the provided max_deleted_entry_id"))?;
    let mut stream = cx.open(&args[1], Kind::Stream)?;
    ensure(stream.exists, NO_KEY)?;
    let (old, length) = (Counters::read(&stream)?, stream.length()?);
    ensure(last >= old.max_deleted, smaller("current max_deleted_entry_id"))?;
    ensure(edge(&stream, true)?.is_none_or(|top| last >= id_in(&top.0)), smaller("the target stream top item"))?;
    const TOO_FEW: &str = "ERR The entries_added specified in XSETID is smaller than the target stream length";
    ensure(added.is_none_or(|added| added >= length), fail(TOO_FEW))?;
    let max_deleted = if max_deleted == 0 { old.max_deleted } else { max_deleted };
    Counters { last, max_deleted, added: added.unwrap_or(old.added) }.write(&mut stream)?;
    stream.save(&args[1]).map(|()| OK)
}

pub(crate) fn xrange(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let reverse = is(&args[0], "xrevrange");
    let (start, end) = (parse_start(&args[2 + usize::from(reverse)])?, parse_end(&args[3 - usize::from(reverse)])?);
    let (mut count, mut options) = (u64::MAX, Options(&args[4..]));
    while options.take("count") {
        count = int(options.value()?)?.max(0) as u64;
    }
    ensure(options.0.is_empty(), SYNTAX)?;
    let stream = cx.open(&args[1], Kind::Stream)?;
    if count == 0 && stream.exists {
        return Ok(Reply::NilArray);
    }
    let mut ranks = ranks(&stream, ENTRIES, start, end, if reverse { u64::MAX } else { count })?;
    ranks.start = ranks.start.max(ranks.end.saturating_sub(count));
    stream.items(ranks, reverse).map(entries_reply)
}
