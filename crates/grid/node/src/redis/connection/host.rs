//! The peer as a connection's session sees it.

use super::{Connection, KEPT_BUFFER_BYTES};
use crate::redis::dispatch::{request, unexpected};
use crate::redis::peers::Wait;
use crate::redis::turns::away;
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use keystead_base::clock;
use keystead_base::error::Error;
use keystead_base::types::{Condition, Cursor, Op, ReplyBody, SLOTS, Slot, redis};
use keystead_partition::executor::redis::error_text;
use keystead_partition::redis_value;
use keystead_resp::hub::{Found, Hub, Query};
use keystead_resp::session::{Denied, Host, KeyPage, Position, Role, Topology};
use keystead_resp::slot_of;
use keystead_resp::unit::{Answer, Unit};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::io::AsyncWriteExt;

/// A client that reads nothing for this long, while replies wait, is disconnected.
const SLOW_CLIENT: Duration = Duration::from_secs(30);
/// How long a plain `INFO` waits for the number of keys.
const QUICK_SIZES: Duration = Duration::from_millis(250);

impl Connection {
    async fn run(&mut self, units: Vec<Unit>, in_order: bool) -> Vec<Answer> {
        let execute = self.server.execute(&self.round, self.database, units, in_order);
        let answers = if self.is_broken { None } else { away(&mut self.turn, execute).await };
        self.is_broken = answers.is_none();
        answers.unwrap_or_default()
    }

    async fn write(&mut self, out: &mut Vec<u8>) {
        let (mut rest, mut is_flushed) = (&out[..], out.is_empty());
        while !is_flushed && !self.is_broken {
            // TLS keeps what the socket did not take, until it is flushed.
            let writer = &mut self.writer;
            let write = async move {
                if rest.is_empty() { writer.flush().await.map(|()| 0) } else { writer.write(rest).await }
            };
            // Many clients write a whole pipeline before they read, so reading must go on.
            tokio::select! {
                biased;
                written = write => match written {
                    Ok(count @ 1..) => rest = &rest[count..],
                    Ok(0) if rest.is_empty() => is_flushed = true,
                    _ => self.is_broken = true,
                },
                () = self.input.read(), if self.input.may_read_ahead() => {}
                () = async { clock::sleep(SLOW_CLIENT).await } => self.is_broken = true,
            }
        }
        out.clear();
        out.shrink_to(KEPT_BUFFER_BYTES);
    }

    /// As [`Host::wait`], for the keys and the revision of each of several slots.
    async fn wait_in_slots(
        &mut self,
        slots: &[(Vec<Bytes>, u64)],
        deadline_ms: Option<u64>,
        queues: bool,
        role: Role,
    ) -> bool {
        const YEAR_MS: u64 = 365 * 24 * 3_600_000;
        let left_ms = deadline_ms.map_or(YEAR_MS, |deadline_ms| deadline_ms.saturating_sub(self.now_ms()).min(YEAR_MS));
        let (peers, turn, input) = (&self.server.node.redis, &mut self.turn, &mut self.input);
        let (database, must_exist) = (self.database, !queues && role == Role::Write);
        if (queues || self.group.is_some()) && turn.is_none() {
            let keys = slots.iter().flat_map(|each| &each.0);
            *turn = Some(peers.turns.join((database, queues, self.group.clone()), keys));
        }
        let changed = async {
            let mut waits = FuturesUnordered::from_iter(slots.iter().map(|(keys, revision)| {
                peers.wait(Wait { database, keys: keys.clone(), revision: *revision, must_exist })
            }));
            match turn {
                Some(turn) => turn.next(waits.next()).await,
                None => waits.next().await.unwrap_or_default(),
            }
        };
        // An element must not be popped for a client that has gone.
        let closed = async {
            while input.may_read_ahead() {
                input.read().await;
            }
        };
        let mut has_only_messages = false;
        let has_changed = tokio::select! {
            biased;
            () = closed => None,
            () = clock::sleep(Duration::from_millis(left_ms)) => Some(false),
            () = Box::pin(changed) => Some(true),
            () = self.inbox.arrived.notified() => {
                has_only_messages = true;
                Some(true)
            }
            () = Box::pin(self.login.revoked(role)) => Some(true),
        };
        // A head always tries, since a stream of messages would keep it from ever hearing of a write.
        self.is_behind_others = has_only_messages && self.turn.as_ref().is_some_and(|turn| !turn.is_head());
        self.is_broken |= has_changed.is_none();
        has_changed == Some(true)
    }

    async fn call(&mut self, database: u8, op: Op) -> Result<ReplyBody, String> {
        self.server.prepared(database).await.map_err(text)?;
        Box::pin(self.server.call(request(op), database)).await.map_err(text)
    }

    /// The databases that have a map, also if another peer has just created it.
    async fn databases(&mut self) -> Result<Vec<u8>, String> {
        let node = &self.server.node;
        node.meta_store.catch_up().await.map_err(|error| text(node.router.for_clients(error)))?;
        Ok(node.redis.databases())
    }

    async fn size_of(&mut self, database: u8) -> Result<u64, String> {
        match self.call(database, Op::Size { map: redis::map_of(database), slot: None }).await? {
            ReplyBody::Size { entries, .. } => Ok(entries),
            _ => Err(text(unexpected())),
        }
    }

    async fn clear_database(&mut self, database: u8) -> Result<(), String> {
        let mut from = None;
        loop {
            let clear = Op::Clear { map: redis::map_of(database), from, until: Slot(SLOTS - 1), limit: 4096 };
            match self.call(database, clear).await? {
                ReplyBody::Cleared { next: None, .. } => return Ok(()),
                ReplyBody::Cleared { next, .. } => from = next,
                _ => return Err(text(unexpected())),
            }
        }
    }
}

fn text(error: Error) -> String {
    error_text(&error)
}

impl Host for Connection {
    fn hub(&self) -> &Hub {
        &self.server.node.redis.hub
    }

    fn now_ms(&self) -> u64 {
        self.server.node.router.time().ms()
    }

    fn random(&self) -> u64 {
        self.server.node.hosting.parts.ports.random.next_u64()
    }

    fn fact(&self, name: &str) -> u64 {
        let node = &self.server.node;
        match name {
            "port" => self.server.port.into(),
            "process_id" => std::process::id().into(),
            "uptime_in_seconds" => self.server.started.elapsed().as_secs(),
            "maxclients" => self.server.max_connections() as u64,
            "used_memory" => node.hosting.parts.memory.used(),
            "maxmemory" => node.hosting.parts.memory.limit().unwrap_or(0),
            "run_id" => self.server.run_id,
            // An id that names a connection of another peer must not name one here. It stays below 2^53.
            "client_ids_after" => (node.directory.me().0 % (1 << 20)) << 32,
            "expired_keys" => node.hosting.stats.expired.load(Ordering::Relaxed),
            "rdb_changes_since_last_save" => {
                let replicas = node.hosting.all().into_iter();
                replicas.filter_map(|(_, hosted)| Some(hosted.state.feed()?.extent().1)).sum()
            }
            "evicted_keys" => node.hosting.stats.evicted.load(Ordering::Relaxed),
            "quorum_followers" => {
                let view = node.directory.view();
                view.partition_of(keystead_base::types::Slot(0))
                    .map_or(0, |first| view.replicas(first.group()).len() as u64 / 2)
            }
            _ => 0,
        }
    }

    fn check(&self, role: Role) -> Result<(), Denied> {
        self.login.check(role)
    }

    fn allows(&self, role: Role) -> bool {
        self.login.allows(role)
    }

    fn needs_login(&self) -> bool {
        self.login.is_needed()
    }

    fn user(&self) -> Option<&str> {
        self.login.user()
    }

    async fn log_in(&mut self, user: &str, secret: &str) -> Result<(), Denied> {
        self.login.log_in(user, secret).await
    }

    fn log_out(&mut self) {
        self.login.log_out();
    }

    fn audit(&self, command: &str) {
        self.login.audit(&format!("redis.{command}"));
    }

    async fn execute(&mut self, units: Vec<Unit>) -> Vec<Answer> {
        self.run(units, false).await
    }

    async fn execute_in_order(&mut self, units: Vec<Unit>) -> Vec<Answer> {
        self.run(units, true).await
    }

    async fn send(&mut self, out: &mut Vec<u8>) -> bool {
        let mut turn = self.turn.take();
        away(&mut turn, self.write(out)).await;
        self.turn = turn;
        !self.is_broken
    }

    fn take_messages(&mut self, out: &mut Vec<u8>) {
        let (messages, _) = std::mem::take(&mut *self.inbox.messages.lock());
        if !messages.is_empty() && self.login.allows(Role::Read) {
            messages.iter().for_each(|message| out.extend_from_slice(message));
        }
    }

    async fn wait(
        &mut self,
        keys: &[Bytes],
        revision: u64,
        deadline_ms: Option<u64>,
        queues: bool,
        role: Role,
    ) -> bool {
        self.wait_in_slots(&[(keys.to_vec(), revision)], deadline_ms, queues, role).await
    }

    async fn wait_for_any(
        &mut self,
        keys: &[(Bytes, u64)],
        deadline_ms: Option<u64>,
        queues: bool,
        role: Role,
    ) -> bool {
        // The revisions of one slot were read at one moment, so the newest stands for them all.
        let of_slot = |keys: &[(Bytes, u64)]| {
            (keys.iter().map(|each| each.0.clone()).collect(), keys.iter().map(|each| each.1).max().unwrap_or(0))
        };
        let slots = Vec::from_iter(keys.chunk_by(|a, b| slot_of(&a.0) == slot_of(&b.0)).map(of_slot));
        self.wait_in_slots(&slots, deadline_ms, queues, role).await
    }

    fn is_behind_others(&self) -> bool {
        self.is_behind_others
    }

    fn wait_in_group(&mut self, group: &Bytes) {
        self.group = Some(Bytes::copy_from_slice(group));
    }

    fn stop_waiting(&mut self) {
        (self.turn, self.group) = (None, None);
    }

    async fn scan(&mut self, (slot, after): Position, count: usize) -> Result<KeyPage, String> {
        self.server.prepared(self.database).await.map_err(text)?;
        let map = self.server.node.directory.view().map(&redis::map_of(self.database)).map(|map| map.id);
        let from = map.map(|map| Cursor { map, slot: Slot(slot), after });
        let (map, until, limit) = (redis::map_of(self.database), Slot(SLOTS - 1), count as u32);
        let op = Op::Scan { map, prefix: Bytes::new(), from, until, limit, max_bytes: 1 << 20 };
        let ReplyBody::Page { entries, next } = self.call(self.database, op).await? else {
            return Err(text(unexpected()));
        };
        let keys = entries.into_iter().map(|(key, stored)| (key, redis_value::entry_of(stored).type_name())).collect();
        Ok(KeyPage { keys, next: next.map(|next| (next.slot.0, next.after)) })
    }

    async fn size(&mut self) -> Result<u64, String> {
        self.size_of(self.database).await
    }

    async fn sizes(&mut self, waits: bool) -> Result<Vec<(u8, u64)>, String> {
        let count = async {
            let mut sizes = Vec::new();
            for database in if waits { self.databases().await? } else { self.server.node.redis.databases() } {
                sizes.push((database, self.size_of(database).await?));
            }
            Ok(sizes)
        };
        if waits { count.await } else { clock::timeout(QUICK_SIZES, count).await.unwrap_or(Ok(Vec::new())) }
    }

    async fn clear(&mut self) -> Result<(), String> {
        // Recorded first, because a flush that fails midway has deleted keys too.
        self.login.audit("map.clear");
        self.clear_database(self.database).await
    }

    async fn clear_all(&mut self) -> Result<(), String> {
        self.login.audit("map.clear");
        for database in self.databases().await? {
            self.clear_database(database).await?;
        }
        Ok(())
    }

    async fn select(&mut self, database: u8) -> Result<(), String> {
        if database != 0 {
            self.server.prepared(database).await.map_err(text)?;
            self.server.node.redis.follow_changes().await.map_err(text)?;
        }
        self.database = database;
        Ok(())
    }

    async fn setting(&mut self, name: &str) -> Result<Option<(Bytes, u64)>, String> {
        self.server.node.redis.setting(name).await.map_err(text)
    }

    async fn replace_setting(&mut self, name: &str, value: Bytes, revision: u64) -> Result<bool, String> {
        let condition = if revision == 0 { Condition::Absent } else { Condition::Revision(revision) };
        self.server.put_setting(name, value, condition).await.map_err(text)
    }

    async fn set_notifications(&mut self, classes: &str) -> Result<(), String> {
        self.server.prepared(self.database).await.map_err(text)?;
        self.server.set_notifications(classes).await.map_err(text)
    }

    async fn follow_changes(&mut self) -> Result<(), String> {
        self.server.prepared(self.database).await.map_err(text)?;
        self.server.node.redis.follow_changes().await.map_err(text)
    }

    async fn publish_elsewhere(&mut self, messages: &[(Bytes, Bytes)]) {
        self.server.node.redis.publish_elsewhere(messages).await;
    }

    async fn ask_peers(&mut self, query: &Query) -> Found {
        self.server.node.redis.ask_hubs(query).await
    }

    async fn topology(&mut self) -> Result<Topology, String> {
        self.server.node.redis.topology().await.map_err(text)
    }

    fn leader_elsewhere(&self, slot: u16) -> Option<String> {
        self.server.node.redis.leader_elsewhere(slot)
    }
}
