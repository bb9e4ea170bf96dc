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
mod slots;
mod transaction;

pub use access::{DEFAULT_USER, Denied, Role};
pub use host::{Host, KeyPage, Peer, Position, Topology};

use crate::args::{Result, fail, word};
use crate::hub::{Activity, Client, Mailbox, Query};
use crate::parser::Request;
use crate::reply::Reply;
use crate::table::{self, Spec};
use crate::unit::{Answer, Effect, Unit, Work};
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
    /// What `units` need in order to keep their order.
    round: slots::Round,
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
            round: slots::Round::default(),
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
        if spec.is_data() && !spec.blocks() {
            return match self.route(spec, &args) {
                Ok(Some(slot)) if !self.could_overtake(spec, slot) => {
                    self.gather(spec, Some(slot), args);
                    Ok(())
                }
                slot => Box::pin(self.gather_in_order(spec, slot, args)).await,
            };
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

    fn unit(&self, spec: &Spec, slot: Option<u16>, args: Vec<Bytes>) -> Unit {
        Unit { slot, resp3: self.resp3, writes: spec.writes(), work: Work::Command(args) }
    }

    /// Runs the gathered commands, and appends their replies.
    async fn run_gathered(&mut self) {
        let units = std::mem::take(&mut self.units);
        let mut answers = match std::mem::take(&mut self.round) {
            _ if units.is_empty() => Vec::new(),
            round if round.is_ordered => Box::pin(self.host.execute_in_order(units)).await,
            _ => self.host.execute(units).await,
        }
        .into_iter();
        let mut planned = std::mem::take(&mut self.planned);
        for each in planned.drain(..) {
            let (script, answer) = match each {
                Planned::Ready(reply) => (None, Answer::of(&reply, self.resp3)),
                Planned::Split(name, positions) => {
                    (None, Answer::of(&slots::merge(name, &positions, &mut answers), self.resp3))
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
            self.host.hub().keep_source(&args[1]);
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
