//! Reads all keys of a running Redis, as the commands that would recreate them. It is not a snapshot.

use crate::client::{Connection, Url};
use crate::reply::Reply;
use bytes::Bytes;
use std::io::{Error, Result};

/// Elements per read.
const STEP: &str = "200";
/// A command is closed at this size, unless a single element is larger.
const COMMAND_BYTES: usize = 128 << 10;

/// What an export produces.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// A command on this key. Those of one key must run in order.
    Command(Bytes, Vec<Bytes>),
    /// All commands of a key have been produced.
    Copied,
    /// A key of this type cannot be copied.
    Skipped(Bytes, String),
}

/// Exports a server, or all primaries if it is part of a cluster. Stops if `emit` returns false.
pub fn export(url: &Url, emit: &mut dyn FnMut(Step) -> bool) -> Result<()> {
    let mut first = Connection::open(url)?;
    if text(&first.call(&["INFO", "server"])?).windows(16).any(|window| window == b"keystead_version") {
        return Err(Error::other("the server is a Keystead peer, whose keys a backup copies"));
    }
    let ranges = first.call(&["CLUSTER", "SLOTS"]).unwrap_or(Reply::Nil);
    let primary = |range: &Reply| match range.items().get(2)?.items() {
        [Reply::Bulk(host), Reply::Int(port), ..] if !host.is_empty() => {
            Some(format!("{}:{port}", host.escape_ascii()))
        }
        _ => None,
    };
    let mut addresses = std::collections::BTreeSet::from_iter(ranges.items().iter().filter_map(primary));
    if addresses.is_empty() {
        addresses.insert(url.address.clone());
    }
    for address in addresses {
        Exporter { server: Connection::open(&url.at(address))?, emit, key: Bytes::new() }.all_keys()?;
    }
    Ok(())
}

fn text(reply: &Reply) -> Bytes {
    match reply {
        Reply::Int(number) => number.to_string().into(),
        other => other.bytes().cloned().unwrap_or_default(),
    }
}

fn texts(reply: &Reply) -> Vec<Bytes> {
    reply.items().iter().map(text).collect()
}

/// An element of an array; nil if there is none.
fn item(reply: &Reply, at: usize) -> &Reply {
    reply.items().get(at).unwrap_or(&Reply::Nil)
}

/// A value in a list of names and values.
fn field(reply: &Reply, name: &str) -> Bytes {
    reply
        .items()
        .as_chunks::<2>()
        .0
        .iter()
        .find(|pair| text(&pair[0]) == name)
        .map(|pair| text(&pair[1]))
        .unwrap_or_default()
}

struct Exporter<'a> {
    server: Connection,
    emit: &'a mut dyn FnMut(Step) -> bool,
    key: Bytes,
}

impl Exporter<'_> {
    fn emit(&mut self, step: Step) -> Result<()> {
        if (self.emit)(step) { Ok(()) } else { Err(Error::other("the export was stopped")) }
    }

    /// A command on the current key. `name` may have several words.
    fn command(&self, name: &'static str, rest: &[&[u8]]) -> Vec<Bytes> {
        let rest = rest.iter().map(|arg| Bytes::copy_from_slice(arg));
        name.split(' ').map(Bytes::from).chain([self.key.clone()]).chain(rest).collect()
    }

    fn read(&mut self, name: &'static str, rest: &[&[u8]]) -> Result<Reply> {
        let named = |error: Error| Error::new(error.kind(), format!("{error}, at key \"{}\"", self.key.escape_ascii()));
        let args = self.command(name, rest);
        self.server.call(&args).map_err(named)
    }

    fn write(&mut self, name: &'static str, rest: &[&[u8]]) -> Result<()> {
        self.emit(Step::Command(self.key.clone(), self.command(name, rest)))
    }

    /// Writes elements of `width` arguments each, in commands of bounded size.
    fn write_elements(&mut self, name: &'static str, elements: &[Bytes], width: usize) -> Result<()> {
        let (mut args, mut bytes) = (Vec::<&[u8]>::new(), 0);
        for element in elements.chunks(width) {
            let size: usize = element.iter().map(|arg| arg.len() + 4).sum();
            if !args.is_empty() && bytes + size > COMMAND_BYTES {
                self.write(name, &std::mem::take(&mut args))?;
                bytes = 0;
            }
            args.extend(element.iter().map(|arg| &arg[..]));
            bytes += size;
        }
        if args.is_empty() { Ok(()) } else { self.write(name, &args) }
    }

    fn all_keys(&mut self) -> Result<()> {
        let mut cursor = Bytes::from("0");
        loop {
            let page = self.server.call(&[b"SCAN", &cursor[..], b"COUNT", STEP.as_bytes()])?;
            let keys = texts(item(&page, 1));
            for key in &keys {
                self.server.send(&[b"TYPE", &key[..]])?;
                self.server.send(&[b"PTTL", &key[..]])?;
            }
            let facts = keys.iter().map(|_| Ok((self.server.receive()?, self.server.receive()?)));
            for (key, (kind, ttl)) in keys.iter().zip(facts.collect::<Result<Vec<_>>>()?) {
                if let Reply::Error(text) = kind {
                    return Err(Error::other(text));
                }
                self.key = key.clone();
                self.one_key(&text(&kind), &ttl)?;
            }
            cursor = text(item(&page, 0));
            if cursor == "0" || cursor.is_empty() {
                return Ok(());
            }
        }
    }

    fn one_key(&mut self, kind: &[u8], ttl: &Reply) -> Result<()> {
        match kind {
            b"none" => return Ok(()),
            b"string" => {
                let Reply::Bulk(value) = self.read("GET", &[])? else { return Ok(()) };
                let mut pieces = value.chunks(COMMAND_BYTES);
                self.write("SET", &[pieces.next().unwrap_or_default()])?;
                pieces.try_for_each(|piece| self.write("APPEND", &[piece]))?;
            }
            b"hash" => self.members("HSCAN", "HSET", 2)?,
            b"set" => self.members("SSCAN", "SADD", 1)?,
            b"zset" => self.members("ZSCAN", "ZADD", 2)?,
            b"list" => self.list()?,
            b"stream" => self.stream()?,
            other => return self.emit(Step::Skipped(self.key.clone(), other.escape_ascii().to_string())),
        }
        if matches!(ttl, Reply::Int(0..)) {
            self.write("PEXPIRE", &[&text(ttl)])?;
        }
        self.emit(Step::Copied)
    }

    fn members(&mut self, scan: &'static str, add: &'static str, width: usize) -> Result<()> {
        self.write("DEL", &[])?;
        let mut cursor = Bytes::from("0");
        loop {
            let page = self.read(scan, &[&cursor, b"COUNT", STEP.as_bytes()])?;
            let mut elements = texts(item(&page, 1));
            if add == "ZADD" {
                elements.as_chunks_mut::<2>().0.iter_mut().for_each(|pair| pair.reverse());
            }
            self.write_elements(add, &elements, width)?;
            cursor = text(item(&page, 0));
            if cursor == "0" || cursor.is_empty() {
                return Ok(());
            }
        }
    }

    fn list(&mut self) -> Result<()> {
        self.write("DEL", &[])?;
        for start in (0_u64..).step_by(200) {
            let (start, end) = (start.to_string(), (start + 199).to_string());
            let elements = texts(&self.read("LRANGE", &[start.as_bytes(), end.as_bytes()])?);
            self.write_elements("RPUSH", &elements, 1)?;
            if elements.len() < 200 {
                break;
            }
        }
        Ok(())
    }

    /// Passes each item of a range of ids to `each`. `range` reads the items from an id on.
    fn by_id(
        &mut self,
        range: impl Fn(&mut Self, &[u8]) -> Result<Reply>,
        each: impl Fn(&mut Self, &Reply) -> Result<()>,
    ) -> Result<()> {
        let mut from = b"-".to_vec();
        loop {
            let page = range(self, &from)?;
            page.items().iter().try_for_each(|found| each(self, found))?;
            let Some(last) = page.items().last() else { return Ok(()) };
            from = [b"(", &text(item(last, 0))[..]].concat();
        }
    }

    fn stream(&mut self) -> Result<()> {
        self.write("DEL", &[])?;
        let info = self.read("XINFO STREAM", &[])?;
        let last = field(&info, "last-generated-id");
        // An empty stream can be created only through a group.
        self.write("XGROUP CREATE", &[b"", b"0", b"MKSTREAM"])?;
        self.write("XGROUP DESTROY", &[b""])?;
        self.by_id(
            |own, from| own.read("XRANGE", &[from, &last, b"COUNT", STEP.as_bytes()]),
            |own, entry| {
                let args = [vec![text(item(entry, 0))], texts(item(entry, 1))].concat();
                own.write("XADD", &args.iter().map(|arg| &arg[..]).collect::<Vec<_>>())
            },
        )?;
        match (field(&info, "entries-added"), field(&info, "max-deleted-entry-id")) {
            (added, _) if added.is_empty() => self.write("XSETID", &[&last])?,
            (added, deleted) => self.write("XSETID", &[&last, b"ENTRIESADDED", &added, b"MAXDELETEDID", &deleted])?,
        }
        for group in self.read("XINFO GROUPS", &[])?.items() {
            let (name, read) = (field(group, "name"), field(group, "entries-read"));
            let read = if read.is_empty() { b"-1" } else { &read[..] };
            self.write("XGROUP CREATE", &[&name, &field(group, "last-delivered-id"), b"ENTRIESREAD", read])?;
            for consumer in self.read("XINFO CONSUMERS", &[&name])?.items() {
                self.write("XGROUP CREATECONSUMER", &[&name, &field(consumer, "name")])?;
            }
            self.by_id(
                |own, from| own.read("XPENDING", &[&name, from, b"+", STEP.as_bytes()]),
                |own, pending| {
                    let [id, consumer, idle, count] = [0, 1, 2, 3].map(|at| text(item(pending, at)));
                    own.write(
                        "XCLAIM",
                        &[&name, &consumer, b"0", &id, b"IDLE", &idle, b"RETRYCOUNT", &count, b"FORCE", b"JUSTID"],
                    )
                },
            )?;
        }
        Ok(())
    }
}
