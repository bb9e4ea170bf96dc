//! A connection's state machine. Consecutive commands with keys are gathered and run together, so that a pipeline costs
//! one round trip to each partition. Any other command waits for those before it.

mod access;
mod blocking;
mod clients;
mod cluster;
mod host;
mod keyspace;
mod pubsub;
mod server;
mod transaction;

pub use access::{DEFAULT_USER, Denied, Role};
pub use host::{Host, KeyPage, Peer, Position, Topology};

use crate::args::{CROSS_SLOT, Fail, Result, ensure, fail, word, wrong_arity};
use crate::hub::{Activity, Client, Mailbox, Query};
use crate::limits::MAX_GATHERED_BYTES;
use crate::parser::Request;
use crate::reply::{OK, Reply};
use crate::table::{self, Spec};
use crate::unit::{Answer, Effect, Unit, Work};
use crate::{script, slot_of};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use transaction::Transaction;

/// Replies are sent early once they reach this size.
const SEND_BYTES: usize = 256 << 10;

/// How a gathered command gets its reply.
enum Planned {
    /// It is known already.
    Ready(Reply),
    /// From the next unit.
    Unit,
    /// From the next unit, which is kept in case it has to run in another slot.
    Script(Unit),
    /// From a unit for each slot. Each list has the positions of that slot's keys in the command.
    Split(&'static str, Vec<Vec<usize>>),
}

/// The state of one connection.
pub struct Session<H: Host> {
    /// The peer and the connection.
    pub host: H,
    /// Replies that have not been sent.
    pub out: Vec<u8>,
    /// The connection is to be closed once `out` is sent.
    pub is_closing: bool,
    id: u64,
    resp3: bool,
    /// The highest role that the host has confirmed since the session last waited.
    granted: Option<Role>,
    /// The client has asked for the placement, so it understands `MOVED`.
    follows_redirects: bool,
    transaction: Option<Transaction>,
    watched: BTreeMap<Bytes, u64>,
    subscriptions: [BTreeSet<Bytes>; 3],
    /// The cost of the names in `subscriptions`.
    subscribed_bytes: usize,
    planned: Vec<Planned>,
    units: Vec<Unit>,
    /// Whether `units` are of several slots.
    spans_slots: bool,
    /// The number of commands that the hub has not counted yet.
    uncounted: u64,
    /// The last command, and its subcommand if it has one.
    last_command: (&'static str, Option<String>),
}

impl<H: Host> Session<H> {
    /// The session of a new connection from `address`.
    pub fn new(host: H, address: String, mailbox: Arc<dyn Mailbox>) -> Self {
        let user = DEFAULT_USER.to_owned();
        let ((name, library), opened_ms) = (Default::default(), host.now_ms());
        let activity = Activity { last_command: "NULL".to_owned(), last_command_ms: opened_ms, ..Activity::default() };
        let client = Client { mailbox, address, name, user, library, resp3: false, opened_ms, activity };
        let id = host.hub().state().register(client);
        Session {
            host,
            out: Vec::new(),
            is_closing: false,
            id,
            resp3: false,
            granted: None,
            follows_redirects: false,
            transaction: None,
            watched: BTreeMap::new(),
            subscriptions: Default::default(),
            subscribed_bytes: 0,
            planned: Vec::new(),
            units: Vec::new(),
            spans_slots: false,
            uncounted: 0,
            last_command: ("NULL", None),
        }
    }

    /// Runs requests and appends their replies to [`Session::out`], in order.
    pub async fn run(&mut self, requests: impl Iterator<Item = Request> + Send) {
        for request in requests {
            if self.is_closing {
                break;
            }
            let accepted = match request {
                Request::Command(args) => self.accept(args).await,
                Request::Refused(text) => Err(text.into()),
            };
            if let Err(error) = accepted {
                if let Some(transaction) = &mut self.transaction {
                    transaction.has_failed = true;
                }
                self.planned.push(Planned::Ready(Reply::Error(error.into_text())));
            }
        }
        self.run_gathered().await;
        if self.uncounted > 0 {
            self.report_activity(false);
        }
    }

    /// Gathers, queues or runs a command. An error means that it was refused, which also fails a transaction.
    async fn accept(&mut self, mut args: Vec<Bytes>) -> Result<()> {
        let mut spec = table::find(&args).inspect_err(|_| self.is_closing |= is_http(&args[0]))?;
        (self.last_command, self.uncounted) = ((spec.name, access::subcommand(spec, &args)), self.uncounted + 1);
        if spec.is_script() {
            spec = self.restrict_script(spec, &mut args);
        }
        if let Err(refusal) = self.permit(spec, &args) {
            // Inside a transaction `AUTH` would only be queued.
            if matches!(spec.name, "exec" | "discard") {
                self.transaction = None;
                self.watched.clear();
            }
            return Err(refusal);
        }
        self.check_subscribed(spec)?;
        if spec.is_script() {
            Box::pin(self.resolve_script(spec, &mut args)).await?;
        }
        if self.transaction.is_some() && !matches!(spec.name, "exec" | "discard" | "multi" | "watch" | "quit" | "reset")
        {
            return self.queue(spec, args).map(|()| self.planned.push(Planned::Ready(Reply::status("QUEUED"))));
        }
        if spec.is_script() && spec.keys(&args).is_empty() {
            // Its slot is known only once it has run, so it runs alone to keep its place in the pipeline.
            Box::pin(self.run_gathered()).await;
            self.gather(spec, args)?;
            Box::pin(self.run_gathered()).await;
            return Ok(());
        }
        if spec.is_data() && !spec.blocks() {
            if spec.hands_over() && !self.follows_redirects && self.could_overtake(spec, &args) {
                Box::pin(self.run_gathered()).await;
            }
            return self.gather(spec, args);
        }
        // Boxed, so that the state of the rare commands does not weigh on the frequent ones.
        Box::pin(async {
            self.run_gathered().await;
            let reply = match spec.name {
                "exec" => self.exec().await,
                _ if spec.blocks() => self.block(spec, args).await,
                _ => self.control(spec, &args).await,
            };
            self.reply(&reply.unwrap_or_else(|error| Reply::Error(error.into_text()))).await;
            self.granted = None;
        })
        .await;
        Ok(())
    }

    async fn reply(&mut self, reply: &Reply) {
        reply.encode(self.resp3, &mut self.out);
        if self.out.len() >= SEND_BYTES {
            self.is_closing |= !self.host.send(&mut self.out).await;
        }
    }

    /// The slot of a command's keys, unless the client should go to another peer.
    fn route(&self, spec: &Spec, args: &[Bytes]) -> Result<Option<u16>> {
        let slot = spec.slot(args)?;
        let moved =
            slot.filter(|_| self.follows_redirects).and_then(|slot| Some((slot, self.host.leader_elsewhere(slot)?)));
        moved.map_or(Ok(slot), |(slot, address)| Err(format!("MOVED {slot} {address}").into()))
    }

    fn unit(&self, spec: &Spec, slot: Option<u16>, args: Vec<Bytes>) -> Unit {
        Unit { slot, resp3: self.resp3, writes: spec.writes(), work: Work::Command(args) }
    }

    /// Whether the command could take effect before a gathered one. Only those of one slot run in order.
    fn could_overtake(&self, spec: &Spec, args: &[Bytes]) -> bool {
        self.spans_slots || self.units.last().is_some_and(|last| spec.slot(args) != Ok(last.slot))
    }

    fn add_unit(&mut self, unit: Unit) {
        self.spans_slots |= self.units.last().is_some_and(|last| last.slot != unit.slot);
        self.units.push(unit);
    }

    fn gather(&mut self, spec: &'static Spec, args: Vec<Bytes>) -> Result<()> {
        let splits = matches!(spec.name, "mget" | "mset" | "del" | "unlink" | "exists" | "touch");
        let unit = match self.route(spec, &args) {
            Err(error) if splits && error == CROSS_SLOT => return self.split(spec, &args),
            slot => self.unit(spec, slot?, args),
        };
        self.planned.push(if spec.is_script() && unit.slot.is_none() {
            Planned::Script(unit.clone())
        } else {
            Planned::Unit
        });
        self.add_unit(unit);
        Ok(())
    }

    fn split(&mut self, spec: &'static Spec, args: &[Bytes]) -> Result<()> {
        let width = if spec.name == "mset" { 2 } else { 1 };
        ensure((args.len() - 1).is_multiple_of(width), wrong_arity(spec.name))?;
        let mut parts: BTreeMap<u16, (Vec<Bytes>, Vec<usize>)> = BTreeMap::new();
        for (position, chunk) in args[1..].chunks(width).enumerate() {
            let part = parts.entry(slot_of(&chunk[0])).or_insert_with(|| (vec![args[0].clone()], Vec::new()));
            part.0.extend_from_slice(chunk);
            part.1.push(position);
        }
        parts.values().try_for_each(|(args, _)| spec.slot(args).map(drop))?;
        let mut positions = Vec::new();
        for (slot, (args, of_slot)) in parts {
            self.add_unit(self.unit(spec, Some(slot), args));
            positions.push(of_slot);
        }
        self.planned.push(Planned::Split(spec.name, positions));
        Ok(())
    }

    /// Runs the gathered commands, and appends their replies.
    async fn run_gathered(&mut self) {
        let units = std::mem::take(&mut self.units);
        self.spans_slots = false;
        let mut answers = if units.is_empty() { Vec::new() } else { self.host.execute(units).await }.into_iter();
        let mut planned = std::mem::take(&mut self.planned);
        for each in planned.drain(..) {
            let (script, answer) = match each {
                Planned::Ready(reply) => (None, Answer::of(&reply, self.resp3)),
                Planned::Split(name, positions) => {
                    (None, Answer::of(&merge(name, &positions, &mut answers), self.resp3))
                }
                Planned::Unit => (None, answers.next().unwrap_or_default()),
                Planned::Script(unit) => (Some(unit), answers.next().unwrap_or_default()),
            };
            let reply =
                if answer.effects.is_empty() { answer.reply } else { Box::pin(self.follow_up(script, answer)).await };
            self.reply(&Reply::Encoded(reply)).await;
        }
        (self.planned, self.granted) = (planned, None);
    }

    async fn execute_one(&mut self, unit: Unit) -> Answer {
        self.host.execute(vec![unit]).await.pop().unwrap_or_default()
    }

    /// Carries out what a script has left to do, and returns its reply.
    async fn follow_up(&mut self, unit: Option<Unit>, mut answer: Answer) -> Bytes {
        if let (Some(unit), [Effect::Redirect(slot)]) = (unit, &answer.effects[..]) {
            answer = self.execute_one(Unit { slot: Some(*slot), ..unit }).await;
        }
        for effect in answer.effects {
            if let Effect::Publish(args) = effect {
                self.publish(&args).await;
            }
        }
        answer.reply
    }

    /// Asks this peer's hub, and the others only if it has nothing.
    async fn look_up(&mut self, query: Query) -> Option<Bytes> {
        let own = self.host.hub().answer(&query);
        if own.is_empty() { self.host.ask_peers(&query).await } else { own }.pop().map(|found| found.0)
    }

    async fn find_script(&mut self, digest: &[u8]) -> Option<Bytes> {
        let source = self.look_up(Query::Script(word(digest))).await?;
        self.host.hub().state().keep_script(word(digest), &source);
        Some(source)
    }

    /// Caches the script of an `EVAL`, or replaces the digest of an `EVALSHA` with its script.
    async fn resolve_script(&mut self, spec: &Spec, args: &mut [Bytes]) -> Result<()> {
        if spec.name.starts_with("evalsha") {
            args[1] = self.find_script(&args[1]).await.ok_or(fail("NOSCRIPT No matching script. Please use EVAL."))?;
        } else {
            let digest = script::digest(&args[1]);
            self.host.hub().state().keep_script(digest, &args[1]);
        }
        Ok(())
    }
}

impl<H: Host> Drop for Session<H> {
    fn drop(&mut self) {
        self.unsubscribe_all();
        self.host.hub().state().clients.remove(&self.id);
    }
}

/// A web page can make a browser send a request whose body reads as inline commands, so HTTP ends the connection.
fn is_http(name: &[u8]) -> bool {
    name.eq_ignore_ascii_case(b"post") || name.eq_ignore_ascii_case(b"host:")
}

/// Decodes a reply that a unit has encoded.
fn decoded(reply: &[u8]) -> Result<Reply> {
    match Reply::decode(reply) {
        Ok(Some((Reply::Error(text), _))) => Err(text.into()),
        Ok(Some((reply, _))) => Ok(reply),
        _ => Err(fail("ERR the partition's reply cannot be read")),
    }
}

/// Combines the replies of a command that was split by slot. An error of any part is the reply.
fn merge(name: &str, positions: &[Vec<usize>], answers: &mut impl Iterator<Item = Answer>) -> Reply {
    let parts: Vec<Answer> = answers.take(positions.len()).collect();
    let combine = || -> Result<Reply> {
        let bytes: usize = parts.iter().map(|part| part.reply.len()).sum();
        ensure(bytes <= MAX_GATHERED_BYTES, fail("ERR the reply exceeds the limit of 64 MiB"))?;
        let (mut sum, mut values) = (0, vec![Reply::Nil; positions.iter().map(Vec::len).sum()]);
        for (part, positions) in parts.iter().zip(positions) {
            match decoded(&part.reply)? {
                Reply::Int(count) => sum += count,
                Reply::Array(found) => positions.iter().zip(found).for_each(|(at, value)| values[*at] = value),
                _ => {}
            }
        }
        Ok(match name {
            "mget" => Reply::Array(values),
            "mset" => OK,
            _ => Reply::Int(sum),
        })
    };
    combine().unwrap_or_else(|error: Fail| Reply::Error(error.into_text()))
}
