//! The keyspace events of commands, which follow from a command's name and from the entries that it has written.
//!
//! They are effects of the unit, so they are undone with it, and its connection publishes them after the commit.

use crate::args::{Result, is, word};
use crate::context::Context;
use crate::numbers::parse_int;
use crate::reply::Reply;
use crate::table::Handler;
use crate::unit::Effect;
use bytes::Bytes;

/// Takes the place of the command's name in an [`Effect::Publish`].
pub(crate) const NOTIFY: &str = "notify";

/// A class and a name.
type Event<'a> = (u8, &'a str);

const DEL: Event = (b'g', "del");
const EXPIRE: Event = (b'g', "expire");

/// What a command has done.
pub(crate) enum Change {
    /// The expiry of the key before and after; `None` if it did not exist.
    Written { key: Bytes, was: Option<u64>, is: Option<u64> },
    /// An event that does not follow from the name, for the key that is written next.
    Further(u8, &'static str),
}

/// Runs a command, and adds its events to the unit's effects.
pub(crate) fn announce(cx: &Context, name: &str, args: &[Bytes], handler: Handler) -> Result<Reply> {
    cx.changes.replace(Some(Vec::new()));
    let reply = handler(cx, args);
    let mut changes = cx.changes.take().unwrap_or_default();
    if name.starts_with("rename") {
        changes.reverse();
    }
    let (subcommand, mut further) = (format!("xgroup-{}", word(&args[1])), Vec::new());
    for change in changes {
        let (key, was, is) = match change {
            Change::Written { key, was, is } => (key, was, is),
            Change::Further(class, event) => {
                further.push((class, event));
                continue;
            }
        };
        let mut events = Vec::from_iter((was.is_none() && is.is_some()).then_some((b'n', "new")));
        match name {
            "xgroup" if subcommand == "xgroup-createconsumer" || subcommand == "xgroup-delconsumer" => {}
            "xgroup" => events.push((b't', &subcommand)),
            _ if was.or(is).is_some() => events.extend(of_write(name, args, &reply, &key, is)),
            _ => {}
        }
        events.append(&mut further);
        if was.is_some() && is.is_none() && !name.starts_with("rename") {
            events.push(DEL);
        }
        for (channel, message) in
            events.iter().flat_map(|each| cx.origin.notifications.messages(cx.database(), *each, &key))
        {
            cx.effects.borrow_mut().push(Effect::Publish(vec![NOTIFY.into(), channel, message]));
        }
    }
    reply
}

/// The events of one write, without `new` and `del`. `expiry` is `None` if it has deleted the key.
fn of_write<'a>(
    name: &'a str,
    args: &[Bytes],
    reply: &Result<Reply>,
    key: &Bytes,
    expiry: Option<u64>,
) -> Vec<Event<'a>> {
    let has = |from: usize, keyword: &str| args[from.min(args.len())..].iter().any(|arg| is(arg, keyword));
    let either = |is_first: bool, first: &'a str, second: &'a str| if is_first { first } else { second };
    let (is_source, expires) = (*key == args[1], expiry.is_some_and(|at| at > 0));
    // After the keys of `LMPOP` and `ZMPOP`.
    let options = args.len().saturating_sub(if parse_int(&args[args.len() - 1]).is_some() { 3 } else { 1 });
    let event = match name {
        "lpop" | "rpop" | "lrem" | "ltrim" => (b'l', name),
        "blpop" | "brpop" => (b'l', &name[1..]),
        "lmpop" | "blmpop" => (b'l', either(has(options, "left"), "lpop", "rpop")),
        "lmove" | "blmove" | "rpoplpush" | "brpoplpush" => {
            let (from_left, to_left) =
                if args.len() > 4 { (is(&args[3], "left"), is(&args[4], "left")) } else { (false, true) };
            let push = (*key == args[2]).then_some((b'l', either(to_left, "lpush", "rpush")));
            return push.into_iter().chain(is_source.then_some((b'l', either(from_left, "lpop", "rpop")))).collect();
        }
        "hexpire" | "hpexpire" | "hexpireat" | "hpexpireat" => {
            (b'h', either(reply.as_ref().is_ok_and(|reply| reply.items().contains(&Reply::Int(2))), "hdel", "hexpire"))
        }
        "hdel" | "hpersist" => (b'h', name),
        "srem" | "spop" => (b's', name),
        "smove" => (b's', either(is_source, "srem", "sadd")),
        "zrem" | "zpopmin" | "zpopmax" | "zremrangebyrank" | "zremrangebyscore" | "zremrangebylex" => (b'z', name),
        "bzpopmin" | "bzpopmax" => (b'z', &name[1..]),
        "zmpop" | "bzmpop" => (b'z', either(has(options, "min"), "zpopmin", "zpopmax")),
        "rename" | "renamenx" => (b'g', either(is_source, "rename_from", "rename_to")),
        // The others have no event of their own if they delete the key.
        _ if expiry.is_none() => return Vec::new(),
        "set" | "setex" | "psetex" if expires && (name != "set" || !has(3, "keepttl")) => {
            return vec![(b'$', "set"), EXPIRE];
        }
        "set" | "setnx" | "getset" | "mset" | "msetnx" | "bitop" => (b'$', "set"),
        "incr" | "decr" | "incrby" | "decrby" => (b'$', "incrby"),
        "incrbyfloat" | "append" | "setrange" => (b'$', name),
        "setbit" | "bitfield" => (b'$', "setbit"),
        "pfadd" | "pfmerge" => (b'$', "pfadd"),
        "expire" | "pexpire" | "expireat" | "pexpireat" | "persist" | "getex" => {
            (b'g', either(expires && name != "persist", "expire", "persist"))
        }
        "copy" => (b'g', "copy_to"),
        "restore" => (b'g', name),
        "hset" | "hmset" | "hsetnx" => (b'h', "hset"),
        "hincrby" | "hincrbyfloat" => (b'h', name),
        "lpush" | "rpush" | "lpushx" | "rpushx" => (b'l', &name[..5]),
        "linsert" | "lset" => (b'l', name),
        "sort" => (b'l', "sortstore"),
        "sadd" if *reply == Ok(Reply::Int(0)) => return Vec::new(),
        "sadd" | "sinterstore" | "sunionstore" | "sdiffstore" => (b's', name),
        "zadd" | "geoadd" if matches!(reply, Ok(Reply::Int(_))) => (b'z', "zadd"),
        "zadd" | "zincrby" => (b'z', "zincr"),
        "zunionstore" | "zinterstore" | "zdiffstore" | "zrangestore" | "geosearchstore" => (b'z', name),
        "georadius" | "georadiusbymember" => (b'z', "georadiusstore"),
        "xadd" | "xdel" | "xsetid" => (b't', name),
        _ => return Vec::new(),
    };
    vec![event]
}
