//! A connection's state machine. Consecutive commands with keys are gathered and run together, so that a pipeline costs
//! as few round trips as its order allows. Any other command waits for those before it.

mod access;
mod blocking;
mod clients;
mod cluster;
mod config;
mod functions;
mod host;
mod info;
mod keyspace;
mod pubsub;
mod replies;
mod server;
mod slots;
mod tracking;
mod transaction;

pub use access::{DEFAULT_USER, Denied, Role};
pub use host::{Host, KeyPage, Peer, Position, Topology};

use crate::args::{Result, fail, word};
use crate::functions::Library;
use crate::hub::statistics::Statistics;
use crate::hub::{Activity, Client, Mailbox, Query};
use crate::origin::Origin;
use crate::parser::Request;
use crate::reply::Reply;
use crate::table::{self, Spec};
use crate::unit::{Answer, Effect, Unit, Work};
use bytes::Bytes;
use replies::{Replies, Unanswered};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::num::NonZeroU16;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use transaction::Transaction;

/// How a gathered command gets its reply.
enum Planned {
    /// It is known already.
    Ready(Reply),
    /// From the next unit.
    Unit,
    /// From the next unit, which is kept in case it has to run in another slot.
    Script(Unit),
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
    /// What the hub has not counted yet.
    uncounted: Statistics,
    unanswered: VecDeque<Unanswered>,
    replies: Replies,
    database: u8,
    /// Set while the client caches what it reads.
    cached: Option<Box<tracking::Cached>>,
    /// The libraries of functions, as the current pipeline has read them.
    libraries: Option<Vec<Library>>,
    /// The calls that have been made from them, by function.
    calls: BTreeMap<Bytes, Bytes>,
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
        let ids_after = host.fact("client_ids_after");
        let id = host.hub().state().register(client, ids_after);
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
            uncounted: Statistics::default(),
            unanswered: VecDeque::new(),
            replies: Replies::On,
            database: 0,
            cached: None,
            libraries: None,
            calls: BTreeMap::new(),
            last_command: ("NULL", None),
        }
    }

    /// Runs requests and appends their replies to [`Session::out`], in order.
    pub async fn run(&mut self, requests: impl Iterator<Item = Request> + Send) {
        for request in requests {
            if self.is_closing {
                break;
            }
            self.unanswered.push_back(Unanswered::default());
            let accepted = match request {
                Request::Command(args) => self.accept(args).await,
                Request::Refused(text) => Err(text.into()),
            };
            if let Err(error) = accepted {
                if let Some(transaction) = &mut self.transaction {
                    transaction.has_failed = true;
                }
                self.note_request(|request| request.is_rejected = true);
                self.planned.push(Planned::Ready(Reply::Error(error.into_text())));
            }
            if let Some(cached) = &mut self.cached {
                cached.is_reversed &= self.transaction.is_some() || self.last_command.0 == "client";
            }
        }
        self.run_gathered().await;
        self.libraries = None;
        self.calls.clear();
        self.finish_tracking();
        if self.uncounted.commands + self.uncounted.errors > 0 || !self.uncounted.by_command.is_empty() {
            self.report_activity(false);
        }
    }

    fn note_request(&mut self, change: impl FnOnce(&mut Unanswered)) {
        self.unanswered.back_mut().map(change);
    }

    /// Gathers, queues or runs a command. An error means that it was refused, which also fails a transaction.
    async fn accept(&mut self, mut args: Vec<Bytes>) -> Result<()> {
        let mut spec = table::find(&args).inspect_err(|_| self.is_closing |= is_http(&args[0]))?;
        self.last_command = (spec.name, access::subcommand(spec, &args));
        self.uncounted.commands += 1;
        self.note_request(|request| request.spec = Some(spec));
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
            spec = Box::pin(self.resolve_script(spec, &mut args)).await?;
        }
        if self.transaction.is_some() && !matches!(spec.name, "exec" | "discard" | "multi" | "watch" | "quit" | "reset")
        {
            self.note_request(|request| request.is_queued = true);
            return self.queue(spec, args).map(|()| self.planned.push(Planned::Ready(Reply::status("QUEUED"))));
        }
        if spec.is_data() && !spec.blocks() {
            self.track(spec, &args);
            return match self.route(spec, &args) {
                Ok(Some(slot)) if !self.could_overtake(spec, &args, slot) => {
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
            (self.granted, self.libraries) = (None, None);
        })
        .await;
        Ok(())
    }

    fn unit(&self, spec: &Spec, slot: Option<u16>, args: Vec<Bytes>) -> Unit {
        Unit { resp3: self.resp3, origin: self.origin(), ..Unit::new(slot, spec.writes(), Work::Command(args)) }
    }

    fn origin(&self) -> Origin {
        let hub = self.host.hub();
        Origin {
            database: self.database,
            notifications: hub.notifications(),
            is_tracking: self.cached.is_some(),
            trim_block: NonZeroU16::new(hub.trim_block.load(Ordering::Relaxed)),
        }
    }

    /// Runs the gathered commands, and appends their replies.
    async fn run_gathered(&mut self) {
        let units = std::mem::take(&mut self.units);
        let mut answers = match std::mem::take(&mut self.round) {
            _ if units.is_empty() => Vec::new(),
            round if round.is_ordered => Box::pin(self.host.execute_in_order(units)).await,
            _ => self.host.execute(units).await,
        };
        if answers.iter().any(|answer| !answer.effects.is_empty()) {
            Box::pin(self.notify(&mut answers)).await;
        }
        let mut answers = answers.into_iter();
        let mut planned = std::mem::take(&mut self.planned);
        for each in planned.drain(..) {
            let (script, answer) = match each {
                Planned::Ready(reply) => (None, Answer::of(&reply, self.resp3)),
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
        let answers = self.host.execute(vec![unit]).await;
        self.only_answer(answers).await
    }

    async fn only_answer(&mut self, mut answers: Vec<Answer>) -> Answer {
        self.notify(&mut answers).await;
        answers.pop().unwrap_or_default()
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

    /// Caches the script of an `EVAL`, or puts that of an `EVALSHA` or `FCALL` into the arguments.
    async fn resolve_script(&mut self, spec: &'static Spec, args: &mut [Bytes]) -> Result<&'static Spec> {
        if spec.name.starts_with("fcall") {
            return self.resolve_function(spec, args).await;
        } else if spec.name.starts_with("evalsha") {
            args[1] = self.find_script(&args[1]).await.ok_or(fail("NOSCRIPT No matching script. Please use EVAL."))?;
        } else {
            self.host.hub().keep_source(&args[1]);
        }
        Ok(spec)
    }
}

impl<H: Host> Drop for Session<H> {
    fn drop(&mut self) {
        self.unsubscribe_all();
        self.stop_tracking();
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
