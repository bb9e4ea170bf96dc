//! Decides when an instance's stages run, commits their steps one at a time, and releases what each step produced.

use super::account::Account;
use super::follow::MapReader;
use super::oversized::Oversized;
use super::pace::Pace;
use super::stage::{Effects, FIRST_LIMIT, MapSink, RunningStage};
use super::{Instance, RETRY, Stop};
use crate::errors::cut;
use crate::exchange::{Chunk, Inbox, Message, Outgoing, Received};
use crate::host::ShardHost;
use crate::layout::slots_of;
use crate::pool::Heartbeat;
use crate::split::SplitRow;
use crate::stored::OutboxRow;
use keystead_base::clock::{self, Instant};
use keystead_base::error::Result;
use keystead_base::flow::Backoff;
use keystead_base::planted::{Bug, planted};
use keystead_partition::executor::Commit;
use keystead_stream::engine::rows::Writes;
use keystead_stream::engine::{Code, Cursor, Operator, Output, Port, Role, Routing, Shards, Stage, TimeDomain};
use keystead_stream::{ErrorKind, Timestamp};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// Delivered outbox rows are deleted by the next step, or by a commit of their own after this time.
const TRIM_AFTER: Duration = Duration::from_secs(1);
/// Further stages wait for the next step when a commit has this size.
const COMMIT_BYTES: usize = 1 << 20;
/// The wall clock is read again after this time, since it may jump.
const LONGEST_SLEEP: Duration = Duration::from_secs(10);

/// How often a new part looks whether its parent's older output has been delivered.
const AWAIT_PARENT: Duration = Duration::from_millis(20);

/// When a stage runs.
struct Schedule {
    /// Set after a transient error.
    retry_at: Option<Instant>,
    backoff: Backoff,
    /// For a push source: when its last event came.
    last_event: Option<Instant>,
}

impl Schedule {
    fn new(last_event: Option<Instant>) -> Self {
        Schedule { retry_at: None, backoff: RETRY, last_event }
    }
}

/// What a stage needs next.
enum Need {
    /// A step, immediately or when its pace allows.
    Step { is_urgent: bool },
    /// Only its watermark moves, to this time. That takes no log entry.
    Promise(Timestamp),
    /// Nothing until it is woken, or for this long.
    Wait(Duration),
}

pub(super) struct Stepper<'a> {
    instance: &'a Instance,
    host: ShardHost,
    stages: Vec<RunningStage>,
    schedules: Vec<Schedule>,
    /// Deletes of delivered outbox rows, and since when they wait.
    trims: Option<(Writes, Instant)>,
    pace: Pace,
    next_step: Instant,
    /// Rotates, so that every stage comes first in some step.
    first: usize,
    account: Arc<Mutex<Account>>,
}

impl<'a> Stepper<'a> {
    pub async fn load(instance: &'a Instance, split: &SplitRow) -> Result<Self, Stop> {
        let (endpoint, layout) = (&instance.endpoint, instance.layout());
        let mut host = ShardHost::new(endpoint.port.rows.clone(), instance.pipeline.env.cluster.maps());
        if let Some((before, former)) = layout.numbers.former().split_last().filter(|_| split.unbounded() != 0) {
            host.readable = slots_of(&Shards::new(former, *before), endpoint.shard);
        }
        let mut stages = Vec::new();
        for node in 0..layout.graph.nodes.len() {
            stages.extend(load_stage(instance, node, &host, split).await?);
        }
        let now = Instant::now();
        let schedules = stages.iter().map(|_| Schedule::new(Some(now))).collect();
        let account =
            Arc::new(Mutex::new(Account::new(host.rows.memory().clone(), instance.pipeline.cached_bytes.clone())));
        let pace = Pace::new(layout.least_interval()..=layout.commit_interval(), endpoint.port.requests(), now);
        Ok(Stepper { instance, host, stages, schedules, trims: None, pace, next_step: now, first: 0, account })
    }

    pub async fn work(mut self) -> Result<(), Stop> {
        loop {
            let now = Instant::now();
            self.host.tick(self.instance.pipeline.env.clock.unix_ms());
            self.collect_trims(now);
            let (mut ready, mut is_urgent, mut promises, mut wait) = (Vec::new(), false, Vec::new(), LONGEST_SLEEP);
            for at in 0..self.stages.len() {
                if let RunningStage { reader: Some(reader), node, .. } = &mut self.stages[at] {
                    reader.hear(self.instance.pipeline.hub.watermark(*node), now);
                }
                self.stages[at].only_receives = self.stages[at].loops && !self.may_emit(at);
                match self.need(at, now) {
                    Need::Step { is_urgent: at_once } => {
                        ready.push(at);
                        is_urgent |= at_once;
                    }
                    Need::Promise(watermark) => promises.push((at, watermark)),
                    Need::Wait(at_most) => wait = wait.min(at_most),
                }
            }
            let steps_at = match &self.trims {
                _ if !ready.is_empty() => Some(if is_urgent { now } else { self.next_step }),
                // The pipeline finishes only when its outboxes are empty.
                Some(_) if self.stages.iter().any(|stage| stage.progress.ended) => Some(self.next_step),
                Some(_) if self.instance.endpoint.has_older_output() => Some(self.next_step),
                trims => trims.as_ref().map(|(_, since)| *since + TRIM_AFTER),
            };
            let has_promises = !promises.is_empty();
            if has_promises {
                self.promise(promises).await;
            }
            if steps_at.is_some_and(|at| at <= now) {
                self.step(ready).await?;
                continue;
            }
            let wait = steps_at.map_or(wait, |at| wait.min(at.saturating_duration_since(now)));
            let wait = if has_promises { wait.min(self.instance.layout().commit_interval()) } else { wait };
            let _ = clock::timeout(wait, self.instance.endpoint.wake.notified()).await;
        }
    }

    fn collect_trims(&mut self, now: Instant) {
        for stage in &self.stages {
            for end in self.instance.endpoint.sender(stage.node, stage.sender, Outgoing::take_delivered) {
                let (writes, _) = self.trims.get_or_insert_with(|| (Writes::default(), now));
                writes.delete(&OutboxRow::key(stage.layout.outbox(stage.node), end));
            }
        }
    }

    fn awaits_parent(&self, at: usize) -> bool {
        self.instance.pipeline.hub.awaits_parent(self.instance.endpoint.shard, self.stages[at].node)
    }

    fn may_emit(&self, at: usize) -> bool {
        let RunningStage { node, sender, .. } = self.stages[at];
        let usage = self.instance.endpoint.sender(node, sender, |outgoing| outgoing.usage());
        usage < 1.0 && !self.sink_is_full(node) && !self.awaits_parent(at)
    }

    fn need(&self, at: usize, now: Instant) -> Need {
        let (stage, schedule) = (&self.stages[at], &self.schedules[at]);
        let interval = stage.layout.commit_interval();
        if let Some(retry_at) = schedule.retry_at.filter(|retry_at| *retry_at > now) {
            return Need::Wait(retry_at - now);
        }
        if !stage.loops && self.awaits_parent(at) {
            return Need::Wait(AWAIT_PARENT);
        }
        let (has_input, is_full, usage) = {
            let shared = self.instance.endpoint.shared();
            let inbox = shared.inboxes.get(&stage.node);
            let has_pushes = shared.pushes.get(&stage.node).is_some_and(|pushes| !pushes.is_empty());
            let usage = shared.senders.get(&(stage.node, stage.sender)).map_or(0.0, |(outgoing, _)| outgoing.usage());
            (has_pushes || inbox.is_some_and(|inbox| !inbox.is_empty()), inbox.is_some_and(Inbox::is_full), usage)
        };
        let has_input = has_input
            || !stage.input.is_empty()
            || !stage.pushes.is_empty()
            || stage.reader.as_ref().is_some_and(|reader| reader.has_input(&self.host));
        let watermark = self.next_watermark(at, now);
        let timer = stage.stage.next_timer(TimeDomain::Processing);
        let is_due = !stage.is_source()
            && (stage.stage.next_timer(TimeDomain::Event).is_some_and(|time| time <= watermark)
                || timer.is_some_and(|time| time <= self.host.now || watermark == Timestamp::MAX)
                || watermark == Timestamp::MAX && !stage.progress.ended);
        if stage.only_receives && !has_input && is_due {
            return Need::Wait(AWAIT_PARENT);
        }
        if has_input || is_due {
            let admits = stage.reader.as_ref().map_or(stage.admits_events(watermark), MapReader::is_scanning);
            let is_exhausted = !is_due && self.host.rows.memory().is_exhausted() && admits;
            let is_held = stage.is_source() && self.instance.gate.is_held();
            // Its receivers may be parts that wait for it to get through its forwarded input.
            let is_window_full = usage >= 1.0 && !self.instance.endpoint.is_unbounded(stage.node);
            let is_blocked =
                is_exhausted || is_held || !stage.loops && (is_window_full || self.sink_is_full(stage.node));
            // A push is answered only after its commit, so its client would wait out every interval.
            let is_urgent = is_full || stage.is_behind || stage.is_push() || stage.layout.is_eager();
            // All shards wait for the slowest superstep.
            let is_urgent = is_urgent || stage.loops && watermark >= Timestamp(0);
            let waiting = is_exhausted.then(|| "waiting: the peer's memory limit is reached".to_owned());
            if schedule.retry_at.is_none() {
                self.instance.endpoint.set_error(stage.node, stage.sender, waiting);
            }
            return if is_blocked { Need::Wait(interval) } else { Need::Step { is_urgent } };
        }
        if watermark > if stage.is_source() { stage.floor } else { stage.stage.watermark() } {
            return Need::Promise(watermark);
        }
        let follows_clock =
            matches!(stage.layout.graph.nodes[stage.node].role, Role::Push { ingestion_time: true, .. });
        match timer {
            _ if stage.reader.as_ref().is_some_and(MapReader::watches_clock) => Need::Wait(interval),
            _ if follows_clock && !stage.progress.ended => Need::Wait(interval.max(Duration::from_millis(100))),
            _ if stage.is_source() => {
                Need::Wait(self.idle_in(at, now).filter(|wait| !wait.is_zero()).unwrap_or(LONGEST_SLEEP))
            }
            Some(time) => Need::Wait(Duration::from_millis(time.0.abs_diff(self.host.now.0))),
            None => Need::Wait(LONGEST_SLEEP),
        }
    }

    /// The time until a source with an idle timeout counts as idle.
    fn idle_in(&self, at: usize, now: Instant) -> Option<Duration> {
        let after_ms = match &self.instance.layout().graph.nodes[self.stages[at].node].role {
            Role::Push { idle_after_ms, .. } => *idle_after_ms,
            Role::Follow(follow) => follow.idle_after_ms,
            _ => None,
        };
        let quiet_for =
            self.schedules[at].last_event.map_or(Duration::ZERO, |last| now.saturating_duration_since(last));
        Some(Duration::from_millis(after_ms?).saturating_sub(quiet_for))
    }

    /// The watermark that a stage may assume now.
    fn next_watermark(&self, at: usize, now: Instant) -> Timestamp {
        let stage = &self.stages[at];
        let announced = self.instance.pipeline.hub.watermark(stage.node);
        let ingestion_time = match &stage.layout.graph.nodes[stage.node].role {
            Role::Push { ingestion_time, .. } => *ingestion_time,
            Role::Follow(_) => false,
            _ => return announced.max(stage.stage.watermark()),
        };
        let is_idle = self.idle_in(at, now) == Some(Duration::ZERO);
        self.instance.endpoint.sender(stage.node, stage.sender, |outgoing| outgoing.is_idle = is_idle);
        if let Some(reader) = &stage.reader {
            return reader.quiet_watermark(self.host.now);
        }
        match (ingestion_time, is_idle) {
            (true, _) => self.host.now,
            (_, true) => announced,
            _ => Timestamp::MIN,
        }
    }

    fn sink_is_full(&self, node: usize) -> bool {
        let layout = self.instance.layout();
        let mut sinks = layout.graph.outputs(node).map(|edge| layout.graph.edges[edge].to);
        sinks.any(|sink| {
            layout.is_external(sink)
                && self.host.rows.pipeline_size(layout.outbox(sink)).bytes >= self.instance.window() as u64
        })
    }

    /// Raises watermarks without a commit. A deposed leader may lack timers that its successor has, so the promise
    /// counts only if leadership is confirmed after the watermark was received.
    async fn promise(&mut self, promises: Vec<(usize, Timestamp)>) {
        if self.instance.endpoint.port.confirm().await.is_err() {
            return;
        }
        for (at, watermark) in promises {
            let stage = &mut self.stages[at];
            // A write that was acknowledged before the confirmation must not become late.
            if stage.reader.as_ref().is_some_and(|reader| reader.has_input(&self.host)) {
                continue;
            }
            if stage.is_source() {
                stage.out.advance_watermark(watermark);
            } else {
                stage.stage.advance(watermark);
                stage.stage.keep();
            }
            stage.raise_floor();
            self.instance.endpoint.sender(stage.node, stage.sender, |outgoing| outgoing.watermark = stage.floor);
            stage.settle(self.instance.endpoint.shared().settled.entry(stage.node).or_default());
        }
    }

    async fn step(&mut self, mut ready: Vec<usize>) -> Result<(), Stop> {
        let instance = self.instance;
        let (layout, began) = (instance.layout(), Instant::now());
        // The clients of an eager pipeline wait for its steps.
        let rows = match layout.is_eager() || layout.prefers_throughput() {
            true => u32::MAX,
            false => {
                self.pace.rows(instance.endpoint.port.requests(), instance.pipeline.env.cluster.round_trip(), began)
            }
        };
        self.first += 1;
        let rotation = self.first % ready.len().max(1);
        ready.rotate_left(rotation);
        let ready: Vec<_> =
            ready.into_iter().map(|at| (at, instance.pipeline.hub.watermark(self.stages[at].node))).collect();
        let (mut stages, host) = (std::mem::take(&mut self.stages), self.host.clone());
        let (endpoint, is_exhausted) = (instance.endpoint.clone(), self.host.rows.memory().is_exhausted());
        let (account, shards, allowance) = (self.account.clone(), layout.shards, instance.pipeline.env.allowance());
        let job = move |heartbeat: &Heartbeat| {
            let (mut commit, mut results) = (Commit::default(), Vec::new());
            for (at, watermark) in ready {
                let stage = &mut stages[at];
                (stage.is_behind, stage.rows) = (true, rows);
                if commit.writes.as_bytes().len() >= COMMIT_BYTES || commit.writes.count() > rows / 2 {
                    continue;
                }
                // Taken only now, so that input that arrived while the step waited for a thread is included.
                let mut shared = endpoint.shared();
                stage.input.extend(shared.inboxes.get_mut(&stage.node).map(Inbox::take).unwrap_or_default());
                if stage.pushes.is_empty() {
                    stage.pushes.extend(shared.pushes.remove(&stage.node).unwrap_or_default());
                }
                drop(shared);
                let takes_input = !is_exhausted || !stage.admits_events(watermark);
                let result = match stage.is_push() {
                    true => stage.step_pushes(&host, heartbeat, &mut commit),
                    false if stage.reader.is_some() => stage.step_changes(&host, heartbeat, &mut commit),
                    false => stage.step(&host, watermark, takes_input, heartbeat, &mut commit),
                };
                results.push((at, result));
            }
            // Before the commit, since every shard of every pipeline may wait for one at the same time.
            limit_caches(&mut stages, &mut account.lock(), shards, allowance);
            (stages, commit, results)
        };
        let (stages, mut commit, results) = instance.pipeline.pool.compute(job).await?;
        self.stages = stages;
        // A stage that cannot continue may have changed its memory, so nothing of this step is committed.
        for (at, result) in &results {
            match result {
                Err(error) if error.kind() != ErrorKind::Unavailable => {
                    return Err(instance.failure(self.stages[*at].node, error));
                }
                _ => {}
            }
        }
        commit.writes.append(self.trims.take().map(|(writes, _)| writes).unwrap_or_default());
        if commit.writes.count() > 0 {
            // A followed map's writers set that pipeline's rate, and are refused if it falls behind.
            if self.stages.iter().all(|stage| stage.reader.is_none()) {
                instance.endpoint.port.keep_pace_with_copy(commit.bytes()).await;
            }
            instance.commit(commit).await?;
        }
        for (at, result) in results {
            self.stages[at].ahead = None;
            let (stage, schedule) = (&self.stages[at], &mut self.schedules[at]);
            instance.endpoint.set_error(
                stage.node,
                stage.sender,
                result.as_ref().err().map(|error| cut(&error.to_string())),
            );
            match result {
                Ok(effects) => self.release(at, effects),
                Err(_) => schedule.retry_at = Some(Instant::now() + schedule.backoff.next_delay()),
            }
        }
        instance.endpoint.stepped.notify_waiters();
        instance.endpoint.news.note_progress();
        let is_backed_up = instance.endpoint.shared().senders.values().any(|(outgoing, _)| outgoing.is_backed_up());
        self.next_step =
            began + if is_backed_up { layout.commit_interval() } else { self.pace.gap_after(began.elapsed()) };
        Ok(())
    }

    /// Releases the output of a committed step.
    fn release(&mut self, at: usize, effects: Effects) {
        let (instance, stage, now) = (self.instance, &self.stages[at], Instant::now());
        let has_events = stage.progress.events_in > effects.before.events_in;
        let last_event = if has_events { Some(now) } else { self.schedules[at].last_event };
        self.schedules[at] = Schedule::new(last_event);
        instance.count(stage.node, &effects.before, &stage.progress);
        let mut messages = Vec::new();
        let mut shared = instance.endpoint.shared();
        let settled = shared.settled.entry(stage.node).or_default();
        settled.steps += 1;
        stage.settle(settled);
        if let Some(inbox) = shared.inboxes.get_mut(&stage.node) {
            effects.acks.iter().for_each(|ack| inbox.commit(ack.edge, ack.sender, ack.next));
            messages.extend(effects.acks.into_iter().map(Message::Ack));
        }
        if let Some((outgoing, _)) = shared.senders.get_mut(&(stage.node, stage.sender)) {
            if let Some(OutboxRow { end, floor, chunks }) = effects.outbox {
                outgoing.push(end, floor, chunks, now, &mut messages);
                if planted(Bug::TrimEarly) {
                    let (writes, _) = self.trims.get_or_insert_with(|| (Writes::default(), now - TRIM_AFTER));
                    writes.delete(&OutboxRow::key(stage.layout.outbox(stage.node), end));
                }
            }
            outgoing.watermark = stage.floor;
        }
        drop(shared);
        instance.pipeline.hub.send(messages);
        effects.replies.into_iter().for_each(|(request, next)| drop(request.reply.send(Ok(next))));
    }
}

/// Drops the largest caches until the rest fit, and reports what is left. Too slow for a thread that serves requests.
fn limit_caches(stages: &mut [RunningStage], account: &mut Account, shards: u32, allowance: Option<usize>) {
    while !account.admit_caches(stages.iter().map(|stage| stage.stage.cached_bytes()).sum(), shards, allowance) {
        if let Some(largest) = stages.iter_mut().max_by_key(|stage| stage.stage.cached_bytes()) {
            largest.stage.drop_caches();
        }
    }
    account.report(stages.iter().map(|stage| stage.stage.timer_bytes()).sum());
}

/// Restores a node's stage in this shard, if it has one, and registers its channels.
async fn load_stage(
    instance: &Instance,
    node: usize,
    host: &ShardHost,
    split: &SplitRow,
) -> Result<Option<RunningStage>, Stop> {
    let (endpoint, layout) = (&instance.endpoint, instance.pipeline.layout.clone());
    let Some(&sender) = layout.senders(node, endpoint.shard).first() else { return Ok(None) };
    let map = instance.map_of(node)?;
    let (create, out) = match &instance.pipeline.dataflow.code()[node] {
        Code::Operator { create, .. } => (create.clone(), instance.output(node, sender)?),
        _ if map.is_some() => {
            let port = Port { routing: Routing::Forward, fixed_slot: None, dead_letters: false };
            (Arc::new(|| Box::new(MapSink) as Box<dyn Operator>) as _, Output::new(vec![port], 1, 0, String::new()))
        }
        _ => return Ok(None),
    };
    let reader = MapReader::load(instance, node).await?;
    let progress = instance.progress(node, sender)?;
    let (rows, id, watermark) = (host.clone(), layout.id(node), progress.watermark);
    let stage = instance.pipeline.pool.io(move || Stage::load(create, &rows, id, watermark)).await?;
    let stage = stage.map_err(|error| crate::errors::coded(&error))?;

    let mut inbox = Inbox::default();
    for (edge, marks) in layout.graph.inputs(node).zip(&progress.marks).filter(|_| !planted(Bug::ForgetMarks)) {
        (0..).zip(marks).for_each(|(sender, next)| inbox.commit(edge, sender, *next));
    }
    let mut outgoing = Outgoing::new(instance.window());
    for row in OutboxRow::load(&host.rows, layout.outbox(node), 0, usize::MAX)? {
        let OutboxRow { end, floor, chunks } = split.reroute(&layout, node, row)?;
        // The hub sends the chunks when the instance connects.
        outgoing.push(end, floor, chunks, Instant::now(), &mut Vec::new());
    }
    let inherited = OutboxRow::load_inherited(&host.rows, layout.outbox(node))?.into_iter().flat_map(|row| row.chunks);
    let received = |Chunk { edge, sender, end, records, .. }| {
        let marks = layout.graph.inputs(node).zip(&progress.marks).find(|(input, _)| *input == edge);
        let from = marks.and_then(|(_, marks)| marks.get(sender as usize)).copied().unwrap_or(0);
        Received { edge, sender, from, end, records, cursor: Cursor::default() }
    };
    let (input, pushes) = (inherited.map(received).collect(), Default::default());
    let (floor, limit, output_bytes) = (Timestamp::MIN, FIRST_LIMIT, instance.window() / 2);
    let mut stage = RunningStage {
        loops: layout.graph.loops(node),
        only_receives: false,
        layout,
        node,
        sender,
        stage,
        out,
        progress,
        floor,
        map,
        reader,
        oversized: Oversized::of(instance, node)?,
        input,
        pushes,
        limit,
        output_bytes,
        rows: u32::MAX,
        is_behind: false,
        habits: Default::default(),
        ahead: None,
    };
    if stage.is_source() && !stage.reader.as_ref().is_some_and(MapReader::holds_watermark) {
        stage.floor = watermark;
    }
    stage.undo();
    stage.raise_floor();
    outgoing.watermark = stage.floor;
    let mut shared = endpoint.shared();
    shared.inboxes.insert(node, inbox);
    stage.settle(shared.settled.entry(node).or_default());
    shared.senders.insert((node, sender), (outgoing, endpoint.wake.clone()));
    Ok(Some(stage))
}
