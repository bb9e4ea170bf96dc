//! The command table: names, arities, flags, key positions and implementations.

use crate::args::{CROSS_SLOT, Fail, Result, ensure, fail, is, refuse, shown, wrong_arity};
use crate::commands::{
    bitmap, dump, geo, hash, hash_expiry, hyperloglog, keys, list, members, set, sort, sorted_algebra, sorted_range,
    sorted_set, stream, stream_groups, stream_info, stream_pending, string,
};
use crate::context::Context;
use crate::limits::MAX_KEY_BYTES;
use crate::numbers::parse_int;
use crate::reply::Reply;
use crate::{events, script};
use bytes::Bytes;
use smallvec::SmallVec;
use std::cell::Cell;
use std::sync::LazyLock;

const KEY_TOO_LONG: Fail = refuse("ERR the key exceeds the limit of 64 KiB");

pub(crate) type Handler = fn(&Context, &[Bytes]) -> Result<Reply>;

/// Where a command's keys are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Keys {
    /// First, last and step, as `COMMAND` reports them. A negative last counts from the end.
    Range(usize, isize, usize),
    /// After their number, which is at this position.
    Counted(usize),
    /// A destination, then a number and the keys.
    Stored,
    /// The stream keys of `XREAD` and `XREADGROUP`: the first half of the arguments after the options.
    Streams,
    /// The first argument, and the one after a `STORE` or `STOREDIST` from this position on.
    Storing(usize),
}

const NONE: Keys = Keys::Range(0, 0, 0);
const ONE: Keys = Keys::Range(1, 1, 1);
const TWO: Keys = Keys::Range(1, 2, 1);
const ALL: Keys = Keys::Range(1, -1, 1);
const SECOND: Keys = Keys::Range(2, 2, 1);
const PAIRS: Keys = Keys::Range(1, -1, 2);
const BEFORE_TIMEOUT: Keys = Keys::Range(1, -2, 1);

const READ: u8 = 0;
const WRITE: u8 = 1;
const BLOCKS: u8 = 2;
/// It is not allowed in a transaction.
const ALONE: u8 = 4;

/// A command.
#[derive(Clone, Copy)]
pub(crate) struct Spec {
    pub name: &'static str,
    /// The number of arguments including the name; if negative, the least number.
    pub arity: i32,
    flags: u8,
    pub key_positions: Keys,
    /// `None` for a command that the connection runs itself.
    handler: Option<Handler>,
}

/// Commands that share an implementation and a shape.
type Row = (&'static str, i32, u8, Keys, Handler);

const DATA: &[Row] = &[
    ("get", 2, READ, ONE, string::get),
    ("set", -3, WRITE, ONE, string::set),
    ("setnx", 3, WRITE, ONE, string::msetnx),
    ("setex psetex", 4, WRITE, ONE, string::setex),
    ("getset", 3, WRITE, ONE, string::getset),
    ("getdel", 2, WRITE, ONE, string::getdel),
    ("getex", -2, WRITE, ONE, string::getex),
    ("mget", -2, READ, ALL, string::mget),
    ("mset", -3, WRITE, PAIRS, string::mset),
    ("msetnx", -3, WRITE, PAIRS, string::msetnx),
    ("append", 3, WRITE, ONE, string::append),
    ("strlen", 2, READ, ONE, string::strlen),
    ("getrange substr", 4, READ, ONE, string::getrange),
    ("setrange", 4, WRITE, ONE, string::setrange),
    ("incr decr", 2, WRITE, ONE, string::incr),
    ("incrby decrby", 3, WRITE, ONE, string::incr),
    ("incrbyfloat", 3, WRITE, ONE, string::incrbyfloat),
    ("lcs", -3, READ, TWO, string::lcs),
    ("getbit", 3, READ, ONE, bitmap::getbit),
    ("setbit", 4, WRITE, ONE, bitmap::setbit),
    ("bitcount", -2, READ, ONE, bitmap::bitcount),
    ("bitpos", -3, READ, ONE, bitmap::bitpos),
    ("bitop", -4, WRITE, Keys::Range(2, -1, 1), bitmap::bitop),
    ("bitfield", -2, WRITE, ONE, bitmap::bitfield),
    ("bitfield_ro", -2, READ, ONE, bitmap::bitfield),
    ("del unlink", -2, WRITE, ALL, keys::del),
    ("exists touch", -2, READ, ALL, keys::exists),
    ("type", 2, READ, ONE, keys::type_of),
    ("expire pexpire expireat pexpireat", -3, WRITE, ONE, keys::expire),
    ("ttl pttl expiretime pexpiretime", 2, READ, ONE, keys::ttl),
    ("persist", 2, WRITE, ONE, keys::persist),
    ("rename renamenx", 3, WRITE, TWO, keys::rename),
    ("copy", -3, WRITE, TWO, keys::copy),
    ("object", -2, READ, SECOND, keys::object),
    ("memory", -2, READ, SECOND, keys::memory),
    ("dump", 2, READ, ONE, dump::dump),
    ("restore", -4, WRITE, ONE, dump::restore),
    ("sort", -2, WRITE, Keys::Storing(2), sort::sort),
    ("sort_ro", -2, READ, ONE, sort::sort),
    ("hset hmset", -4, WRITE, ONE, hash::hset),
    ("hsetnx", 4, WRITE, ONE, hash::hsetnx),
    ("hget", 3, READ, ONE, hash::hget),
    ("hmget", -3, READ, ONE, hash::hmget),
    ("hstrlen", 3, READ, ONE, hash::hstrlen),
    ("hgetall hkeys hvals", 2, READ, ONE, hash::hgetall),
    ("hincrby", 4, WRITE, ONE, hash::hincrby),
    ("hincrbyfloat", 4, WRITE, ONE, hash::hincrbyfloat),
    ("hlen", 2, READ, ONE, hash::hlen),
    ("hexists", 3, READ, ONE, hash::hexists),
    ("hdel", -3, WRITE, ONE, hash::hdel),
    ("hexpire hpexpire hexpireat hpexpireat", -6, WRITE, ONE, hash_expiry::hexpire),
    ("httl hpttl hexpiretime hpexpiretime", -5, READ, ONE, hash_expiry::httl),
    ("hpersist", -5, WRITE, ONE, hash_expiry::hpersist),
    ("scard zcard llen xlen", 2, READ, ONE, members::length),
    ("sismember", 3, READ, ONE, members::contains),
    ("srem zrem", -3, WRITE, ONE, members::remove),
    ("hscan sscan zscan", -3, READ, ONE, members::scan),
    ("hrandfield srandmember zrandmember", -2, READ, ONE, members::random),
    ("sadd", -3, WRITE, ONE, set::sadd),
    ("smembers", 2, READ, ONE, set::combine),
    ("smismember", -3, READ, ONE, set::smismember),
    ("smove", 4, WRITE, TWO, set::smove),
    ("spop", -2, WRITE, ONE, set::spop),
    ("sinter sunion sdiff", -2, READ, ALL, set::combine),
    ("sinterstore sunionstore sdiffstore", -3, WRITE, ALL, set::store),
    ("sintercard", -3, READ, Keys::Counted(1), set::sintercard),
    ("zadd", -4, WRITE, ONE, sorted_set::zadd),
    ("zincrby", 4, WRITE, ONE, sorted_set::zadd),
    ("zscore", 3, READ, ONE, sorted_set::zscore),
    ("zmscore", -3, READ, ONE, sorted_set::zmscore),
    ("zrank zrevrank", -3, READ, ONE, sorted_set::zrank),
    ("zpopmin zpopmax", -2, WRITE, ONE, sorted_set::zpop),
    ("bzpopmin bzpopmax", -3, WRITE | BLOCKS, BEFORE_TIMEOUT, sorted_set::bzpop),
    ("zmpop", -4, WRITE, Keys::Counted(1), sorted_set::zmpop),
    ("bzmpop", -5, WRITE | BLOCKS, Keys::Counted(2), sorted_set::zmpop),
    ("zrange zrevrange zrangebyscore zrevrangebyscore", -4, READ, ONE, sorted_range::zrange),
    ("zrangebylex zrevrangebylex", -4, READ, ONE, sorted_range::zrange),
    ("zrangestore", -5, WRITE, TWO, sorted_range::zrange),
    ("zcount zlexcount", 4, READ, ONE, sorted_range::zcount),
    ("zremrangebyrank zremrangebyscore zremrangebylex", 4, WRITE, ONE, sorted_range::zremrange),
    ("zunion zinter zdiff zintercard", -3, READ, Keys::Counted(1), sorted_algebra::combine),
    ("zunionstore zinterstore zdiffstore", -4, WRITE, Keys::Stored, sorted_algebra::combine),
    ("lpush rpush lpushx rpushx", -3, WRITE, ONE, list::push),
    ("lpop rpop", -2, WRITE, ONE, list::pop),
    ("blpop brpop", -3, WRITE | BLOCKS, BEFORE_TIMEOUT, list::blocking_pop),
    ("lmpop", -4, WRITE, Keys::Counted(1), list::lmpop),
    ("blmpop", -5, WRITE | BLOCKS, Keys::Counted(2), list::lmpop),
    ("rpoplpush", 3, WRITE, TWO, list::lmove),
    ("brpoplpush", 4, WRITE | BLOCKS, TWO, list::lmove),
    ("lmove", 5, WRITE, TWO, list::lmove),
    ("blmove", 6, WRITE | BLOCKS, TWO, list::lmove),
    ("lindex", 3, READ, ONE, list::lindex),
    ("lset", 4, WRITE, ONE, list::lset),
    ("lrange", 4, READ, ONE, list::lrange),
    ("ltrim", 4, WRITE, ONE, list::ltrim),
    ("linsert", 5, WRITE, ONE, list::linsert),
    ("lrem", 4, WRITE, ONE, list::lrem),
    ("lpos", -3, READ, ONE, list::lpos),
    ("pfadd", -2, WRITE, ONE, hyperloglog::pfadd),
    ("pfcount", -2, READ, ALL, hyperloglog::pfcount),
    ("pfmerge", -2, WRITE, ALL, hyperloglog::pfmerge),
    ("geoadd", -5, WRITE, ONE, geo::geoadd),
    ("geopos", -2, READ, ONE, geo::geopos),
    ("geohash", -2, READ, ONE, geo::geohash),
    ("geodist", -4, READ, ONE, geo::geodist),
    ("georadius", -6, WRITE, Keys::Storing(6), geo::search),
    ("georadius_ro", -6, READ, ONE, geo::search),
    ("georadiusbymember", -5, WRITE, Keys::Storing(5), geo::search),
    ("georadiusbymember_ro", -5, READ, ONE, geo::search),
    ("geosearch", -7, READ, ONE, geo::search),
    ("geosearchstore", -8, WRITE, TWO, geo::search),
    ("xadd", -5, WRITE, ONE, stream::xadd),
    ("xtrim", -4, WRITE, ONE, stream::xtrim),
    ("xdel", -3, WRITE, ONE, stream::xdel),
    ("xsetid", -3, WRITE, ONE, stream::xsetid),
    ("xrange xrevrange", -4, READ, ONE, stream::xrange),
    ("xread", -4, BLOCKS, Keys::Streams, stream_groups::xread),
    ("xreadgroup", -7, WRITE | BLOCKS, Keys::Streams, stream_groups::xread),
    ("xgroup", -2, WRITE, SECOND, stream_groups::xgroup),
    ("xack", -4, WRITE, ONE, stream_pending::xack),
    ("xpending", -3, READ, ONE, stream_pending::xpending),
    ("xclaim", -6, WRITE, ONE, stream_pending::xclaim),
    ("xautoclaim", -6, WRITE, ONE, stream_pending::xautoclaim),
    ("xinfo", -2, READ, SECOND, stream_info::xinfo),
    ("eval evalsha", -3, WRITE, Keys::Counted(2), script::eval),
    ("eval_ro evalsha_ro", -3, READ, Keys::Counted(2), script::eval),
    ("fcall", -3, WRITE, Keys::Counted(2), script::eval),
    ("fcall_ro", -3, READ, Keys::Counted(2), script::eval),
];

/// The commands that the connection runs itself.
const CONNECTION: &[(&str, i32, u8, Keys)] = &[
    ("ping info command quit readonly readwrite", -1, READ, NONE),
    ("time role asking multi exec discard unwatch reset", 1, READ, NONE),
    ("echo select", 2, READ, NONE),
    ("acl auth client cluster config function pubsub script slowlog", -2, READ, NONE),
    ("wait publish swapdb", 3, READ, NONE),
    ("waitaof", 4, READ, NONE),
    ("move", 3, WRITE, ONE),
    ("spublish", 3, READ, ONE),
    ("watch", -2, READ, ALL),
    ("hello", -1, ALONE, NONE),
    ("unsubscribe punsubscribe", -1, READ, NONE),
    ("subscribe psubscribe scan", -2, ALONE, NONE),
    ("ssubscribe", -2, ALONE, ALL),
    ("sunsubscribe", -1, READ, ALL),
    ("dbsize randomkey save", 1, ALONE, NONE),
    ("shutdown", -1, ALONE, NONE),
    ("keys", 2, ALONE, NONE),
    ("flushall flushdb", -1, WRITE | ALONE, NONE),
];

/// The longest name has 20 bytes.
type Name = [u8; 24];

/// Compares as two integers, which is faster than comparing text.
fn sort_key(name: &[u8]) -> Option<(u128, u64)> {
    let mut padded: Name = [0; 24];
    padded.get_mut(..name.len())?.copy_from_slice(name);
    padded.make_ascii_lowercase();
    Some((u128::from_be_bytes(*padded.first_chunk()?), u64::from_be_bytes(*padded.last_chunk()?)))
}

static TABLE: LazyLock<Vec<((u128, u64), Spec)>> = LazyLock::new(|| {
    let data = DATA.iter().map(|&(names, arity, flags, keys, handler)| (names, arity, flags, keys, Some(handler)));
    let others = CONNECTION.iter().map(|&(names, arity, flags, keys)| (names, arity, flags, keys, None));
    let specs = data.chain(others).flat_map(|(names, arity, flags, key_positions, handler)| {
        names.split(' ').map(move |name| Spec { name, arity, flags, key_positions, handler })
    });
    let mut table: Vec<_> = specs.filter_map(|spec| Some((sort_key(spec.name.as_bytes())?, spec))).collect();
    table.sort_by_key(|(key, _)| *key);
    table
});

/// All commands, by name.
pub(crate) fn all() -> impl Iterator<Item = &'static Spec> {
    TABLE.iter().map(|(_, spec)| spec)
}

pub(crate) fn named(name: &[u8]) -> Option<&'static Spec> {
    thread_local! {
        /// A command is looked up several times on its way, and the next is often the same.
        static LAST: Cell<usize> = const { Cell::new(0) };
    }
    let key = sort_key(name)?;
    let at =
        if TABLE[LAST.get()].0 == key { LAST.get() } else { TABLE.binary_search_by_key(&key, |(key, _)| *key).ok()? };
    LAST.set(at);
    Some(&TABLE[at].1).filter(|spec| spec.name.len() == name.len())
}

/// The command that `args` call, if they are enough for it.
pub(crate) fn find(args: &[Bytes]) -> Result<&'static Spec> {
    let spec = args.first().and_then(|name| named(name)).ok_or_else(|| unknown(args))?;
    let fits = if spec.arity < 0 { args.len() >= -spec.arity as usize } else { args.len() == spec.arity as usize };
    if fits { Ok(spec) } else { Err(wrong_arity(spec.name)) }
}

fn unknown(args: &[Bytes]) -> Fail {
    let mut quoted = String::new();
    for arg in args.iter().skip(1) {
        let Some(room @ 1..) = 128_usize.checked_sub(quoted.len()) else { break };
        quoted += &format!("'{}' ", shown(&arg[..arg.len().min(room)]));
    }
    let name = args.first().map(|name| shown(name)).unwrap_or_default();
    format!("ERR unknown command '{name}', with args beginning with: {quoted}").into()
}

impl Spec {
    pub(crate) fn writes(&self) -> bool {
        self.flags & WRITE != 0
    }

    pub(crate) fn blocks(&self) -> bool {
        self.flags & BLOCKS != 0
    }

    pub(crate) fn fits_transaction(&self) -> bool {
        self.flags & ALONE == 0
    }

    /// Whether a partition's leader runs it.
    pub(crate) fn is_data(&self) -> bool {
        self.handler.is_some()
    }

    /// Whether it may use keys that it does not name.
    pub(crate) fn uses_any_key(&self, args: &[Bytes]) -> bool {
        self.is_script() || self.name.starts_with("sort") && args[2..].iter().any(|arg| arg.contains(&b'*'))
    }

    pub(crate) fn is_script(&self) -> bool {
        self.name.starts_with("eval") || self.name.starts_with("fcall")
    }

    pub(crate) fn run(&self, context: &Context, args: &[Bytes]) -> Result<Reply> {
        let handler = self.handler.ok_or(fail("ERR This Redis command is not allowed from script"))?;
        if context.origin.notifications.are_on() && self.writes() && !self.is_script() {
            return events::announce(context, self.name, args, handler);
        }
        handler(context, args)
    }

    /// The keys among the arguments. If these are malformed, the command fails before it uses a key.
    pub(crate) fn keys<'a>(&self, args: &'a [Bytes]) -> SmallVec<&'a Bytes, 4> {
        let counted = |at: usize| {
            let count = args.get(at).and_then(|count| usize::try_from(parse_int(count)?).ok());
            count.and_then(|count| args[at + 1..].get(..count)).unwrap_or_default()
        };
        match self.key_positions {
            Keys::Range(0, ..) => SmallVec::new(),
            Keys::Range(first, last, step) => {
                let last = if last < 0 { args.len().saturating_add_signed(last) } else { last as usize };
                args.get(first..=last).unwrap_or_default().iter().step_by(step).collect()
            }
            Keys::Counted(at) => counted(at).iter().collect(),
            Keys::Stored => args.get(1).into_iter().chain(counted(2)).collect(),
            Keys::Streams => stream_groups::streams_of(args).iter().collect(),
            Keys::Storing(from) => {
                let options = args.get(from..).unwrap_or_default().windows(2);
                let stored = options.filter(|pair| is(&pair[0], "store") || is(&pair[0], "storedist"));
                args.get(1).into_iter().chain(stored.map(|pair| &pair[1])).collect()
            }
        }
    }

    /// The slot of the first key; `None` if there is none.
    pub(crate) fn first_slot(&self, args: &[Bytes]) -> Result<Option<u16>> {
        let keys = self.keys(args);
        ensure(keys.iter().all(|key| key.len() <= MAX_KEY_BYTES), KEY_TOO_LONG)?;
        Ok(keys.first().map(|key| crate::slot_of(key)))
    }

    /// The slot of all keys; `None` if there are none.
    pub(crate) fn slot(&self, args: &[Bytes]) -> Result<Option<u16>> {
        let mut slot = None;
        for key in self.keys(args) {
            ensure(key.len() <= MAX_KEY_BYTES, KEY_TOO_LONG)?;
            let own = crate::slot_of(key);
            ensure(*slot.get_or_insert(own) == own, CROSS_SLOT)?;
        }
        Ok(slot)
    }
}
