//! One attempt at a transaction: it locks slots, gathers their rows, and hands its result to the home's executor.
//!
//! It asks all partitions at once and does not wait. If one refuses, it gives up that partition and all higher ones,
//! and waits there. So it only ever waits above the partitions that it holds, and there is no deadlock.
//!
//! A transaction that only reads first goes without locks, and then checks that nothing has changed meanwhile.

use crate::home::{Claim, Decided, Home};
use crate::limits::{LOCK_WAIT, MAX_FETCHED_BYTES, MAX_FETCHES, RESERVED_FOR};
use crate::links::Links;
use crate::messages::{ClaimId, Granted, Lock, Message, Named, Room, Writes, decode};
use crate::stored::{slot_of, slots_of};
use bytes::Bytes;
use futures::future::join_all;
use keystead_base::clock;
use keystead_base::error::{Code, Error, Result};
use keystead_base::planted::{Bug, planted};
use keystead_base::types::transaction::Step;
use keystead_base::types::{HybridTime, MapDescriptor, ReplyBody, Slot};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::mem::{replace, take};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// What an attempt knows of its locked slots.
#[derive(Clone, Default)]
pub struct Fetched {
    /// Rows, also expired ones; `None` for one that does not exist.
    pub rows: BTreeMap<Bytes, Option<Bytes>>,
    /// The first slot of each locked slot's partition.
    pub partitions: BTreeMap<Slot, Slot>,
    /// By a partition's first slot: a revision that is lower than that of any later write to its locked slots.
    pub revisions: BTreeMap<Slot, u64>,
    /// By a partition's first slot.
    pub rooms: BTreeMap<Slot, Vec<Room>>,
    /// The latest of the partitions' times.
    pub time: HybridTime,
}

/// An attempt.
pub struct Attempt {
    pub(crate) links: Arc<dyn Links>,
    home: Arc<Home>,
    /// A slot of the home.
    pub(crate) slot: Slot,
    number: u64,
    maps: Vec<MapDescriptor>,
    /// By number, with the first slot of their partitions.
    claims: BTreeMap<u64, (Slot, Claim)>,
    /// The claim of each locked slot.
    slots: BTreeMap<Slot, u64>,
    /// The rows that were asked for.
    wanted: BTreeSet<Bytes>,
    fetched: Arc<Fetched>,
    bytes: usize,
    fetches: u32,
    /// Whether its fetches also get the rows that are likely to be needed next.
    pub wants_ahead: bool,
    /// While it reads without locks: the checks for the replies so far.
    unlocked: Option<Vec<Step>>,
    /// How often it has given up locks.
    restarts: u32,
}

/// The locks and rows that an attempt has left to a later one.
pub(crate) struct Suspended {
    pub(crate) claims: BTreeMap<u64, (Slot, Claim)>,
    slots: BTreeMap<Slot, u64>,
    fetched: Arc<Fetched>,
    bytes: usize,
}

/// Rows to be requested under one claim.
struct Request {
    partition: Slot,
    /// The claim that has their slots, if any.
    claim: Option<u64>,
    rows: Vec<Bytes>,
}

fn bytes_of(row: &Bytes, value: Option<&Bytes>) -> usize {
    64 + row.len() + value.map_or(0, Bytes::len)
}

/// Whatever became of a request for locks, the transaction has had no effect and can be sent again.
pub(crate) fn unavailable(error: Error, slot: Slot) -> Error {
    match error.code {
        Code::NoSuchMap | Code::ClockAhead | Code::Overloaded | Code::NoMajority => Error { leader: None, ..error },
        Code::CorruptRow | Code::UnknownFormat | Code::ProtocolMismatch | Code::Internal => error,
        _ => Error::new(Code::NotReady, format!("the transaction could not lock slot {}: {}", slot.0, error.what))
            .remedy("try again; `keystead doctor` shows partitions without a leader"),
    }
}

impl Attempt {
    /// Begins the attempt with this number, at the home's time. `slot` is one of the home's.
    pub fn new(
        links: Arc<dyn Links>,
        home: Arc<Home>,
        (slot, number): (Slot, u64),
        maps: Vec<MapDescriptor>,
        time: HybridTime,
    ) -> Self {
        let ((claims, slots, wanted), fetched) = (Default::default(), Arc::new(Fetched { time, ..Fetched::default() }));
        Attempt {
            links,
            home,
            slot,
            number,
            maps,
            claims,
            slots,
            wanted,
            fetched,
            bytes: 0,
            fetches: 0,
            wants_ahead: true,
            unlocked: None,
            restarts: 0,
        }
    }

    /// Has the following fetches take no locks. [`Attempt::end_unlocked`] must follow.
    pub fn begin_unlocked(&mut self) {
        self.unlocked = Some(Vec::new());
    }

    /// Returns whether all rows had the fetched values at one moment: between the last reply and the first check.
    /// Otherwise the attempt starts over, with locks.
    pub async fn end_unlocked(&mut self, may_use: bool) -> bool {
        let checks = self.unlocked.take().unwrap_or_default().into_iter().filter(|_| may_use);
        let replies = join_all(checks.map(|check| self.links.call(check, LOCK_WAIT))).await;
        let is_unchanged =
            may_use && replies.into_iter().all(|reply| reply.and_then(|reply| decode(&reply)) == Ok(true));
        if !is_unchanged {
            self.start_over();
        }
        is_unchanged
    }

    /// Changes whenever rows that were fetched may have changed.
    pub fn restarts(&self) -> u32 {
        self.restarts
    }

    /// The rows so far.
    pub fn fetched(&self) -> &Arc<Fetched> {
        &self.fetched
    }

    /// The claim that has locked a slot.
    pub(crate) fn claim_of(&self, slot: Slot) -> Option<ClaimId> {
        self.claims.get(self.slots.get(&slot)?).map(|(_, claim)| claim.id)
    }

    /// This peer's copy of a row, if it has one. It may be out of date, and may be read from disk.
    pub fn local_copies(&self) -> impl Fn(&[u8]) -> Option<Bytes> + Send + use<> {
        let links = self.links.clone();
        move |row| links.local_copy(row)
    }

    /// Adds a map, before any of its rows are fetched.
    pub fn use_map(&mut self, map: MapDescriptor) {
        if self.maps.iter().all(|known| known.id != map.id) {
            self.maps.push(map);
        }
    }

    /// How often [`Attempt::fetch`] has succeeded.
    pub fn fetches(&self) -> u32 {
        self.fetches
    }

    /// Locks the slots of these rows and reads them. Rows that were fetched before may have changed afterwards.
    ///
    /// # Errors
    /// `TooLarge` at a limit, `NoSuchMap`, or why a partition is unavailable.
    pub async fn fetch(&mut self, rows: impl IntoIterator<Item = Bytes>) -> Result<()> {
        self.wanted.extend(rows);
        if self.fetches >= MAX_FETCHES {
            let what = format!("the transaction exceeds the limit of {MAX_FETCHES} requests for further rows");
            return Err(Error::new(Code::TooLarge, what).remedy("name its keys, or give them a common {tag}"));
        }
        let mut was_refused = false;
        loop {
            let mut requests = self.requests();
            if requests.is_empty() {
                self.fetches += 1;
                return Ok(());
            }
            let refused = match self.unlocked.is_some() {
                true => self.read(requests).await.map(|()| None)?,
                false => {
                    let waits = self.keep_only_waiting(&mut requests, was_refused);
                    self.send(requests, waits).await?
                }
            };
            if let Some(partition) = refused {
                self.links.stats().conflicts.fetch_add(1, Ordering::Relaxed);
                self.give_up(partition);
            }
            was_refused = refused.is_some();
            if self.bytes > MAX_FETCHED_BYTES {
                let what = format!("the rows that the transaction reads exceed {} MiB", MAX_FETCHED_BYTES >> 20);
                return Err(Error::new(Code::TooLarge, what).remedy("divide it, or give its keys a common {tag}"));
            }
        }
    }

    /// The requests for the wanted rows that are missing, in the order of their partitions.
    fn requests(&self) -> Vec<Request> {
        let mut requests = BTreeMap::<_, Vec<Bytes>>::new();
        for row in self.wanted.iter().filter(|row| !self.fetched.rows.contains_key(*row)) {
            let slot = slot_of(row);
            requests
                .entry((self.links.partition_of(slot).first, self.slots.get(&slot).copied()))
                .or_default()
                .push(row.clone());
        }
        requests.into_iter().map(|((partition, claim), rows)| Request { partition, claim, rows }).collect()
    }

    /// If the lowest new request should wait, drops the others and returns true. Asking in order costs no time when at
    /// most one request leaves the home.
    fn keep_only_waiting(&self, requests: &mut Vec<Request>, was_refused: bool) -> bool {
        let own = self.links.partition_of(self.slot).first;
        let mut new = requests.iter().enumerate().filter(|(_, request)| request.claim.is_none());
        let is_few = new.clone().filter(|(_, request)| request.partition != own).count() <= 1;
        let first_own = new.clone().find(|(_, request)| planted(Bug::AnyHome) && request.partition == own);
        let Some((at, first)) = first_own.or(new.next()) else { return false };
        let is_above = planted(Bug::AnyHome) || self.claims.values().all(|(partition, _)| *partition < first.partition);
        let waits = is_above && (is_few || was_refused);
        if waits {
            *requests = vec![requests.swap_remove(at)];
        }
        waits
    }

    /// Returns the lowest partition that has refused.
    async fn send(&mut self, requests: Vec<Request>, waits: bool) -> Result<Option<Slot>> {
        let (mut calls, mut sent) = (Vec::new(), Vec::new());
        for Request { partition, claim, rows } in requests {
            let slots = slots_of(&rows);
            let claim = match claim.and_then(|number| self.claims.get(&number)) {
                Some((_, claim)) => claim.id,
                None => {
                    let claim = self.home.claim(self.slot, slots[0]);
                    self.claims.entry(claim.id.number).or_insert((partition, claim)).1.id
                }
            };
            let (maps, fetches, time) =
                (Named(self.maps.clone()), self.wants_ahead.then_some(self.fetches), self.fetched.time);
            let lock = Message::Lock(Lock { claim, rows, maps, waits, fetches, time });
            calls.push(self.links.call(lock.to(slots[0]), LOCK_WAIT));
            sent.push((partition, claim.number, slots));
        }
        let mut refused = None;
        for ((partition, number, slots), reply) in sent.into_iter().zip(join_all(calls).await) {
            match reply.and_then(|reply| decode(&reply)).map_err(|error| unavailable(error, slots[0]))? {
                Some(granted) => self.accept(partition, number, slots, granted)?,
                None => refused = refused.or(Some(partition)),
            }
        }
        Ok(refused)
    }

    async fn read(&mut self, requests: Vec<Request>) -> Result<()> {
        let (mut calls, mut sent) = (Vec::new(), Vec::new());
        for Request { partition, rows, .. } in requests {
            let (slots, claim) = (slots_of(&rows), ClaimId { home: self.slot, run: self.home.run, number: 0 });
            let (maps, fetches, time) =
                (Named(self.maps.clone()), self.wants_ahead.then_some(self.fetches), self.fetched.time);
            let read = Message::Read(Lock { claim, rows, maps, waits: true, fetches, time });
            calls.push(self.links.call(read.to(slots[0]), LOCK_WAIT));
            sent.push((partition, slots));
        }
        for ((partition, slots), reply) in sent.into_iter().zip(join_all(calls).await) {
            let granted: Granted =
                reply.and_then(|reply| decode(&reply)).map_err(|error| unavailable(error, slots[0]))?;
            let check = Message::Unchanged(slots.clone(), granted.run, granted.token).to(slots[0]);
            self.unlocked.get_or_insert_default().push(check);
            self.keep(partition, slots, granted);
        }
        Ok(())
    }

    fn accept(&mut self, partition: Slot, number: u64, slots: Vec<Slot>, granted: Granted) -> Result<()> {
        let token = granted.token;
        if self.claims.get_mut(&number).is_none_or(|(_, claim)| *claim.token.get_or_insert(token) != token) {
            // Only a later run of the home can have called the claim aborted.
            return Err(Error::new(Code::NoLeader, "the leader of the transaction's partition has changed"));
        }
        self.slots.extend(slots.iter().map(|slot| (*slot, number)));
        self.keep(partition, slots, granted);
        Ok(())
    }

    fn keep(&mut self, partition: Slot, slots: Vec<Slot>, Granted { time, revision, rows, rooms, .. }: Granted) {
        let fetched = Arc::make_mut(&mut self.fetched);
        fetched.partitions.extend(slots.into_iter().map(|slot| (slot, partition)));
        for (row, value) in rows {
            if let Entry::Vacant(new) = fetched.rows.entry(row) {
                self.bytes += bytes_of(new.key(), value.as_ref());
                new.insert(value);
            }
        }
        fetched.time = fetched.time.max(time);
        fetched.revisions.entry(partition).or_insert(revision);
        let known = fetched.rooms.entry(partition).or_default();
        for mut room in rooms {
            let old = known.iter().position(|old| old.map == room.map).map(|at| known.swap_remove(at));
            room.is_mirrored |= old.is_some_and(|old| old.is_mirrored);
            known.push(room);
        }
    }

    /// Releases the claims in this partition and in all higher ones, and forgets their rows.
    fn give_up(&mut self, partition: Slot) {
        self.restarts += 1;
        for (number, (of_claim, claim)) in take(&mut self.claims) {
            match of_claim < partition {
                true => drop(self.claims.insert(number, (of_claim, claim))),
                false => claim.release(&*self.links, HybridTime::default()),
            }
        }
        let fetched = Arc::make_mut(&mut self.fetched);
        let rows = fetched.rows.split_off(&partition.0.to_be_bytes()[..]);
        self.bytes -= rows.iter().map(|(row, value)| bytes_of(row, value.as_ref())).sum::<usize>();
        self.slots.split_off(&partition);
        fetched.partitions.split_off(&partition);
        fetched.revisions.split_off(&partition);
        fetched.rooms.split_off(&partition);
    }

    /// Releases everything, so that the attempt can go on with fewer rows.
    pub fn start_over(&mut self) {
        self.give_up(Slot(0));
        self.wanted.clear();
        self.fetches = 0;
    }

    /// Leaves its locks to the attempt that resumes `id` within [`RESERVED_FOR`]. To all others, the two are one slow attempt.
    pub fn suspend(&mut self, id: u128) {
        let empty = Arc::new(Fetched { time: self.fetched.time, ..Fetched::default() });
        let (claims, slots, bytes) = (take(&mut self.claims), take(&mut self.slots), take(&mut self.bytes));
        self.home.put_suspended(id, Suspended { claims, slots, fetched: replace(&mut self.fetched, empty), bytes });
        let (home, links) = (self.home.clone(), self.links.clone());
        clock::spawn(async move {
            clock::sleep(RESERVED_FOR).await;
            home.release_suspended(id, &*links);
        });
    }

    /// Takes over the locks that were left under `id`, and returns whether there were any. It must have none yet.
    pub fn resume(&mut self, id: u128) -> bool {
        let Some(Suspended { claims, slots, mut fetched, bytes }) = self.home.take_suspended(id) else { return false };
        Arc::make_mut(&mut fetched).time = fetched.time.max(self.fetched.time);
        (self.claims, self.slots, self.fetched, self.bytes) = (claims, slots, fetched, bytes);
        true
    }

    /// Ends the attempt with a reply and its writes, all of which are in locked slots. Returns when the executor has
    /// taken them, or has failed to.
    ///
    /// The partitions of the `expired` slots get a decision even without writes, so that their time reaches the attempt's.
    pub async fn decide(mut self, result: Result<(ReplyBody, Vec<Writes>)>, expired: &[Slot]) {
        let result = result.and_then(|(reply, writes)| {
            let mut writes = self.divide(writes)?;
            for claim in expired.iter().filter_map(|slot| self.slots.get(slot)) {
                writes.entry(*claim).or_insert_with(|| vec![Writes::default()]);
            }
            Ok((reply, writes))
        });
        let counter = if result.is_ok() { &self.links.stats().completed } else { &self.links.stats().failed };
        counter.fetch_add(1, Ordering::Relaxed);
        let (reply, mut writes) =
            result.map_or_else(|error| (Err(error), BTreeMap::new()), |(reply, all)| (Ok(reply), all));
        let claims = take(&mut self.claims).into_iter();
        let claims = claims.map(|(number, (_, claim))| (claim, writes.remove(&number).unwrap_or_default())).collect();
        self.home.put_decided(self.number, Decided { reply, time: self.fetched.time, claims });
        drop(self.links.call(Message::Decide(self.home.run, self.number).to(self.slot), LOCK_WAIT).await);
        for (claim, _) in self.home.take_decided(self.number).into_iter().flat_map(|decided| decided.claims) {
            claim.release(&*self.links, HybridTime::default());
        }
    }

    /// The writes by the number of their claim.
    fn divide(&self, all: Vec<Writes>) -> Result<BTreeMap<u64, Vec<Writes>>> {
        let claim_of = |slot: Slot| {
            self.slots
                .get(&slot)
                .copied()
                .ok_or_else(|| Error::internal("a transaction wrote to a slot without a lock"))
        };
        let mut divided = BTreeMap::<u64, Vec<Writes>>::new();
        for Writes { entries, pages, appended, tables } in all {
            let mut shares = BTreeMap::<u64, Writes>::new();
            for entry in entries {
                shares.entry(claim_of(slot_of(&entry.0))?).or_default().entries.push(entry);
            }
            for page in pages {
                shares.entry(claim_of(slot_of(&page.0))?).or_default().pages.push(page);
            }
            for each in appended {
                shares.entry(claim_of(each.slot)?).or_default().appended.push(each);
            }
            for each in tables {
                shares.entry(claim_of(each.0)?).or_default().tables.push(each);
            }
            shares.into_iter().for_each(|(claim, share)| divided.entry(claim).or_default().push(share));
        }
        Ok(divided)
    }
}
