//! Tests of whole sessions, on a host that keeps its rows in memory.

mod access;
mod blocking;
mod cases;
mod clients;
mod databases;
mod differential;
mod fields;
mod formats;
mod functions;
mod libraries;
mod notifications;
mod protocol;
mod scripts;
mod sessions;
mod tracking;
mod trees;

use crate::hub::{Found, Hub, Mailbox, Query};
use crate::parser::{Request, split_inline};
use crate::reply::Reply;
use crate::session::{Denied, Host, KeyPage, Peer, Position, Role, Session, Topology};
use crate::unit::{Answer, Unit};
use crate::{Entry, Environment, Rows, execute, slot_of};
use bytes::Bytes;
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::task::{Context, Waker};

#[derive(Default)]
struct Store {
    entries: BTreeMap<Bytes, Entry>,
    pages: BTreeMap<(u64, u64), Bytes>,
    revision: u64,
    now_ms: u64,
    /// What the last unit spent.
    spent: usize,
    /// Whether a unit sees only its own slot, as in its first run on a leader.
    is_one_slot: bool,
    /// The written keys that the hub has not been told of.
    changed: Vec<(Bytes, Option<&'static str>)>,
}

impl Rows for Store {
    fn entry(&self, key: &[u8]) -> Result<Option<Entry>, String> {
        Ok(self.entries.get(key).filter(|entry| entry.expires_ms == 0 || entry.expires_ms > self.now_ms).cloned())
    }

    fn page(&self, id: u64, page: u64) -> Result<Option<Bytes>, String> {
        Ok(self.pages.get(&(id, page)).cloned())
    }

    fn keys(&self, prefix: &[u8]) -> Result<Vec<Bytes>, String> {
        let is_listed = |key: &&Bytes| key.starts_with(prefix) && slot_of(key) == slot_of(prefix);
        Ok(self.entries.keys().filter(is_listed).cloned().collect())
    }

    fn spans_slots(&self) -> bool {
        !self.is_one_slot
    }
}

impl Store {
    /// Runs a unit as the executor does, including its trips over the wire.
    fn run(&mut self, unit: &Unit) -> Answer {
        let mut wire = Vec::new();
        unit.encode(&mut wire);
        let unit = Unit::decode(&mut wire.into()).unwrap();
        let (now_ms, revision, interrupt) = (self.now_ms, self.revision, Some(Arc::default()));
        let environment = Environment { now_ms, revision, seed: revision << 32, budget: 1 << 30, interrupt };
        let Some(outcome) = execute(self, &environment, &unit) else { return Answer::error("ERR aborted") };
        assert!(unit.writes || outcome.writes == Default::default(), "{unit:?} wrote");
        (self.revision, self.spent) = (revision + 1, outcome.spent);
        for (at, page) in outcome.writes.pages {
            match page {
                Some(page) => self.pages.insert(at, page),
                None => self.pages.remove(&at),
            };
        }
        let id = |entry: &Entry| entry.header().map(|header| header.id);
        let kept: Vec<u64> = outcome.writes.entries.values().flatten().filter_map(id).collect();
        for (key, entry) in outcome.writes.entries {
            assert!(!self.is_one_slot || Some(slot_of(&key)) == unit.slot, "{unit:?} wrote outside of its slot");
            self.changed.push((key.clone(), None));
            let old = match entry {
                Some(entry) => self.entries.insert(key, Entry { revision: self.revision, ..entry }),
                None => self.entries.remove(&key),
            };
            if let Some(gone) = old.as_ref().and_then(id).filter(|id| *id != 0 && !kept.contains(id)) {
                self.pages.retain(|(id, _), _| *id != gone);
            }
        }
        let mut wire = Vec::new();
        outcome.answer.encode(&mut wire);
        Answer::decode(&mut wire.into()).unwrap()
    }
}

#[derive(Clone, Default)]
struct MemoryHost {
    store: Arc<Mutex<Store>>,
    /// The stores of the databases that have been selected or left.
    databases: Arc<Mutex<BTreeMap<u8, Arc<Mutex<Store>>>>>,
    settings: Arc<Mutex<BTreeMap<String, (Bytes, u64)>>>,
    hub: Arc<Hub>,
    sent: Vec<u8>,
    /// Each user's role. Its password is its name in upper case.
    users: Arc<Mutex<BTreeMap<String, Role>>>,
    user: Option<String>,
    /// The slots of the units that have run together.
    rounds: Vec<Vec<Option<u16>>>,
    following: Vec<bool>,
    /// The commands that another client sends during each wait. A wait without any reaches its deadline.
    meanwhile: VecDeque<&'static str>,
    /// Their replies.
    seen_meanwhile: Vec<String>,
    /// What it sends right after the first error of a unit.
    after_error: Option<&'static str>,
}

#[derive(Default)]
struct Inbox(Mutex<Vec<Bytes>>, AtomicBool);

impl Mailbox for Inbox {
    fn push(&self, message: Bytes) {
        self.0.lock().unwrap().push(message);
    }

    fn close(&self) {
        self.1.store(true, Relaxed);
    }
}

impl Host for MemoryHost {
    fn hub(&self) -> &Hub {
        &self.hub
    }

    fn now_ms(&self) -> u64 {
        self.store.lock().unwrap().now_ms
    }

    fn random(&self) -> u64 {
        rand::random()
    }

    fn fact(&self, _: &str) -> u64 {
        0
    }

    fn check(&self, role: Role) -> Result<(), Denied> {
        let users = self.users.lock().unwrap();
        match self.user.as_ref().and_then(|user| users.get(user)) {
            _ if users.is_empty() => Ok(()),
            Some(held) if *held >= role => Ok(()),
            Some(_) => Err(Denied::Role),
            None => Err(Denied::Credentials),
        }
    }

    fn allows(&self, role: Role) -> bool {
        self.check(role).is_ok()
    }

    fn needs_login(&self) -> bool {
        !self.allows(Role::Read)
    }

    fn user(&self) -> Option<&str> {
        self.user.as_deref()
    }

    async fn log_in(&mut self, user: &str, secret: &str) -> Result<(), Denied> {
        let users = self.users.lock().unwrap();
        if users.is_empty() {
            return Err(Denied::NoUsers);
        } else if !users.contains_key(user) || secret != user.to_uppercase() {
            return Err(Denied::Credentials);
        }
        self.user = Some(user.to_owned());
        Ok(())
    }

    fn log_out(&mut self) {
        self.user = None;
    }

    fn audit(&self, _: &str) {}

    async fn execute(&mut self, units: Vec<Unit>) -> Vec<Answer> {
        self.rounds.push(units.iter().map(|unit| unit.slot).collect());
        self.following.extend(units.iter().map(|unit| unit.follows));
        let answers: Vec<Answer> = units.iter().map(|unit| self.store.lock().unwrap().run(unit)).collect();
        if let Some(lines) = self.after_error.take_if(|_| answers.iter().any(|each| each.reply.starts_with(b"-"))) {
            Client::to(self.clone()).text(lines);
        }
        answers
    }

    async fn select(&mut self, database: u8) -> Result<(), String> {
        let (now_ms, mut all) = (self.now_ms(), self.databases.lock().unwrap());
        all.entry(0).or_insert_with(|| self.store.clone());
        let new = || Arc::new(Mutex::new(Store { now_ms, ..Store::default() }));
        self.store = all.entry(database).or_insert_with(new).clone();
        Ok(())
    }

    async fn setting(&mut self, name: &str) -> Result<Option<(Bytes, u64)>, String> {
        Ok(self.settings.lock().unwrap().get(name).cloned())
    }

    async fn replace_setting(&mut self, name: &str, value: Bytes, revision: u64) -> Result<bool, String> {
        let mut settings = self.settings.lock().unwrap();
        let is_current = settings.get(name).map_or(0, |old| old.1) == revision;
        settings.extend(is_current.then(|| (name.to_owned(), (value, revision + 1))));
        Ok(is_current)
    }

    async fn follow_changes(&mut self) -> Result<(), String> {
        self.store.lock().unwrap().changed.clear();
        Ok(())
    }

    async fn send(&mut self, out: &mut Vec<u8>) -> bool {
        self.sent.append(out);
        true
    }

    async fn wait(&mut self, keys: &[Bytes], revision: u64, _: Option<u64>, _: bool, _: Role) -> bool {
        let has_changed = |host: &Self| {
            let store = host.store.lock().unwrap();
            keys.iter().any(|key| store.entries.get(key).is_some_and(|entry| entry.revision > revision))
        };
        while !has_changed(self) {
            let Some(lines) = self.meanwhile.pop_front() else { return false };
            let replies = Client::to(self.clone()).text(lines);
            self.seen_meanwhile.push(replies);
        }
        true
    }

    fn stop_waiting(&mut self) {}

    fn take_messages(&mut self, _: &mut Vec<u8>) {}

    async fn scan(&mut self, (slot, after): Position, count: usize) -> Result<KeyPage, String> {
        let store = self.store.lock().unwrap();
        let mut keys: Vec<_> = store.entries.iter().map(|(key, entry)| (key.clone(), entry.type_name())).collect();
        keys.retain(|(key, _)| (slot_of(key), Some(key)) > (slot, after.as_ref()));
        keys.sort_by_key(|(key, _)| slot_of(key));
        let next = (keys.len() > count).then(|| (slot_of(&keys[count - 1].0), Some(keys[count - 1].0.clone())));
        keys.truncate(count);
        Ok(KeyPage { keys, next })
    }

    async fn size(&mut self) -> Result<u64, String> {
        Ok(self.store.lock().unwrap().entries.len() as u64)
    }

    async fn clear(&mut self) -> Result<(), String> {
        let mut store = self.store.lock().unwrap();
        (store.entries, store.pages) = Default::default();
        Ok(())
    }

    async fn ask_peers(&mut self, _: &Query) -> Found {
        Vec::new()
    }

    async fn topology(&mut self) -> Result<Topology, String> {
        let peer = |id| Peer { id, host: "h".to_owned(), port: id as u16 };
        Ok(Topology { peers: vec![peer(1), peer(2)], ranges: vec![(0, 8191, 0), (8192, 16383, 1)], epoch: 7 })
    }

    fn leader_elsewhere(&self, slot: u16) -> Option<String> {
        (slot >= 8192).then(|| "h:2".to_owned())
    }
}

/// A connection to a [`MemoryHost`].
struct Client {
    session: Session<MemoryHost>,
    inbox: Arc<Inbox>,
    /// How often the session has given way to other tasks.
    pauses: usize,
}

impl Client {
    fn new() -> Self {
        let host = MemoryHost::default();
        host.store.lock().unwrap().now_ms = 1_800_000_000_000;
        Client::to(host)
    }

    /// A connection whose units see only their own slot.
    fn within_slots() -> Self {
        let client = Client::new();
        client.store().is_one_slot = true;
        client
    }

    /// The messages that have arrived, once the hub has been told of all changes.
    fn messages(&self) -> String {
        let changed = std::mem::take(&mut self.store().changed);
        let mut telling = Box::pin(self.session.host.hub.changed(0, &changed));
        while telling.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {}
        let messages = std::mem::take(&mut *self.inbox.0.lock().unwrap()).concat();
        String::from_utf8_lossy(&messages).replace("\r\n", " ").trim().to_owned()
    }

    fn to(host: MemoryHost) -> Self {
        let inbox = Arc::<Inbox>::default();
        Client { session: Session::new(host, "test".to_owned(), inbox.clone()), inbox, pauses: 0 }
    }

    fn another(&self) -> Self {
        Client::to(self.session.host.clone())
    }

    fn store(&self) -> std::sync::MutexGuard<'_, Store> {
        self.session.host.store.lock().unwrap()
    }

    fn pipeline(&mut self, commands: Vec<Vec<Bytes>>) -> Vec<u8> {
        let mut running = Box::pin(self.session.run(commands.into_iter().map(Request::Command)));
        while running.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
            self.pauses += 1;
        }
        drop(running);
        [std::mem::take(&mut self.session.host.sent), std::mem::take(&mut self.session.out)].concat()
    }

    fn call(&mut self, args: Vec<Bytes>) -> Reply {
        Reply::decode(&self.pipeline(vec![args])).unwrap().unwrap().0
    }

    fn ask(&mut self, line: &str) -> Reply {
        self.call(words(line))
    }

    /// Pipelines the lines, and returns the replies with spaces for line breaks.
    fn text(&mut self, lines: &str) -> String {
        String::from_utf8_lossy(&self.pipeline(lines.lines().map(words).collect()))
            .replace("\r\n", " ")
            .trim()
            .to_owned()
    }
}

fn words(line: &str) -> Vec<Bytes> {
    split_inline(line.as_bytes()).unwrap()
}
