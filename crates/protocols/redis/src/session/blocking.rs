//! Blocking commands: the connection repeats one whenever its keys change, until it has a result or its time is up.

use super::{Host, Role, Session, decoded};
use crate::args::{CROSS_SLOT, Result, WRONG_TYPE, fail, word};
use crate::reply::Reply;
use crate::table::Spec;
use crate::unit::{Answer, Effect, Unit, Work};
use bytes::Bytes;

/// The outcome of one attempt.
enum Attempt {
    Done(Bytes),
    Empty(Seen),
}

/// What an attempt that found nothing has seen. Only a later write can change its answer.
enum Seen {
    /// The revision of the keys' partition.
    Partition(u64),
    /// For keys of several slots: each key's revision before the attempt.
    Keys(Vec<(Bytes, u64)>),
}

/// A blocking command's keys, and the slot of the first.
struct Target {
    keys: Vec<Bytes>,
    slot: Option<u16>,
    spans: bool,
}

fn is_move(spec: &Spec) -> bool {
    matches!(spec.name, "blmove" | "brpoplpush")
}

/// The last `GROUP` among the options of an `XREADGROUP`.
fn group_of(args: &[Bytes]) -> Option<&Bytes> {
    let (mut at, mut group) = (1, None);
    loop {
        at += match word(args.get(at)?).as_str() {
            "streams" => return group,
            "group" => {
                group = args.get(at + 1);
                3
            }
            "count" | "block" => 2,
            _ => 1,
        };
    }
}

fn is_wrong_type(answer: &Answer) -> bool {
    answer.reply.starts_with(b"-") && decoded(&answer.reply) == Err(WRONG_TYPE)
}

impl<H: Host> Session<H> {
    pub(super) async fn block(&mut self, spec: &Spec, args: Vec<Bytes>) -> Result<Reply> {
        let began_ms = self.host.now_ms();
        let (slot, spans) = match self.route(spec, &args) {
            Err(error) if error == CROSS_SLOT && self.may_span() => (spec.first_slot(&args)?, true),
            slot => (slot?, false),
        };
        let target = Target { keys: spec.keys(&args).into_iter().cloned().collect(), slot, spans };
        let before = self.revisions_before(&target).await?;
        self.track(spec, &args);
        let mut answer = self.execute_on(&target, self.unit(spec, slot, args)).await;
        let Some(Effect::Block { timeout_ms, revision, retry }) = answer.effects.pop() else {
            return Ok(Reply::Encoded(answer.reply));
        };
        let mut seen = before.unwrap_or(Seen::Partition(revision));
        let deadline_ms = (timeout_ms > 0).then(|| began_ms.saturating_add(timeout_ms));
        // Every reader of a stream may want the same entry, so readers queue only within a group.
        let queues = !spec.name.starts_with('x');
        match spec.name {
            "xreadgroup" => group_of(&retry).into_iter().for_each(|group| self.host.wait_in_group(group)),
            // A separate queue, so that a client blocked in `BLPOP` on the same key does not delay these.
            name if name.starts_with("bz") => self.host.wait_in_group(&Bytes::from_static(b"zset")),
            _ => {}
        }
        let role = if spec.writes() { Role::Write } else { Role::Read };
        // A move is not woken by its target, and takes turns with all who pop from its source.
        let awaited = &target.keys[..if is_move(spec) { 1 } else { target.keys.len() }];
        self.update(|client| client.activity.awaited = (awaited.to_vec(), spec.name == "xreadgroup"));
        self.report_activity(true);
        let reply = loop {
            if let Some(reply) = self.unblocked() {
                break reply;
            }
            self.finish_tracking();
            self.host.take_messages(&mut self.out);
            let has_changed = self.host.send(&mut self.out).await
                && match &seen {
                    Seen::Partition(revision) => self.host.wait(awaited, *revision, deadline_ms, queues, role).await,
                    Seen::Keys(keys) => {
                        let keys =
                            Vec::from_iter(keys.iter().filter(|each| !is_move(spec) || each.0 == awaited[0]).cloned());
                        self.host.wait_for_any(&keys, deadline_ms, queues, role).await
                    }
                };
            if let Some(reply) = self.unblocked().or((!has_changed).then_some(Ok(Reply::NilArray))) {
                break reply;
            } else if self.host.is_behind_others() {
                continue;
            }
            self.granted = None;
            match self.attempt(spec, &target, &retry).await {
                Ok(Attempt::Empty(now)) => seen = now,
                Ok(Attempt::Done(reply)) => break Ok(Reply::Encoded(reply)),
                Err(error) => break Err(error),
            }
        };
        self.host.stop_waiting();
        self.update(|client| client.activity.awaited = Default::default());
        self.report_activity(false);
        reply
    }

    /// The reply, if `CLIENT UNBLOCK` has ended the wait.
    fn unblocked(&self) -> Option<Result<Reply>> {
        let is_error = self.update(|client| client.activity.unblocked.take())??;
        Some(if is_error { Err(fail("UNBLOCKED client unblocked via CLIENT UNBLOCK")) } else { Ok(Reply::NilArray) })
    }

    /// Partitions count their revisions separately, so one number cannot stand for keys of several slots.
    async fn revisions_before(&mut self, target: &Target) -> Result<Option<Seen>> {
        Ok(if target.spans { Some(Seen::Keys(self.revisions(&target.keys).await?)) } else { None })
    }

    async fn execute_on(&mut self, target: &Target, unit: Unit) -> Answer {
        if target.spans { self.execute_spanning(unit).await } else { self.execute_one(unit).await }
    }

    /// Repeats the command. As in Redis, a key that has got another type meanwhile counts as empty, except for a group's
    /// stream and the target of a move.
    async fn attempt(&mut self, spec: &Spec, target: &Target, args: &[Bytes]) -> Result<Attempt> {
        self.permit(spec, args)?;
        self.track(spec, args);
        let (Target { keys, slot, .. }, before) = (target, self.revisions_before(target).await?);
        let answer = self.execute_on(target, self.unit(spec, *slot, args.to_vec())).await;
        if let Some(Effect::Block { revision, .. }) = answer.effects.last() {
            return Ok(Attempt::Empty(before.unwrap_or(Seen::Partition(*revision))));
        } else if !is_wrong_type(&answer) || spec.name == "xreadgroup" {
            return Ok(Attempt::Done(answer.reply));
        }
        let (seen, types) = self.inspect(target).await?;
        let wanted = match spec.name {
            "xread" => "stream",
            name if name.starts_with("bz") => "zset",
            _ => "list",
        };
        let moves = is_move(spec);
        let is_wrong = |at: usize| types[at] != wanted && types[at] != "none";
        if moves && !is_wrong(0) && is_wrong(1) {
            return Ok(Attempt::Done(answer.reply));
        }
        let sources = 0..if moves { 1 } else { keys.len() };
        let ready: Vec<usize> = sources.filter(|at| types[*at] == wanted).collect();
        if ready.is_empty() {
            return Ok(Attempt::Empty(seen));
        }
        let args = if moves { args.to_vec() } else { with_keys(spec, args, keys, &ready) };
        let answer = self.execute_on(target, self.unit(spec, *slot, args)).await;
        // A key that has changed again has a later revision.
        let is_empty = is_wrong_type(&answer) || !answer.effects.is_empty();
        Ok(if is_empty { Attempt::Empty(seen) } else { Attempt::Done(answer.reply) })
    }

    /// The keys' revisions, and the names of their types at that time or later.
    async fn inspect(&mut self, target: &Target) -> Result<(Seen, Vec<Bytes>)> {
        let revisions = self.revisions(&target.keys).await?;
        let seen = match target.spans {
            true => Seen::Keys(revisions),
            false => Seen::Partition(revisions.iter().map(|each| each.1).max().unwrap_or(0)),
        };
        let work =
            Work::Transaction(Vec::new(), target.keys.iter().map(|key| vec!["type".into(), key.clone()]).collect());
        let unit = Unit::new(target.slot, false, work);
        let types = decoded(&self.execute_on(target, unit).await.reply)?;
        let name = |at: usize| types.items().get(at).and_then(Reply::bytes).cloned().unwrap_or_default();
        Ok((seen, (0..target.keys.len()).map(name).collect()))
    }
}

/// The command with only those of its keys that are at these positions.
fn with_keys(spec: &Spec, args: &[Bytes], keys: &[Bytes], kept: &[usize]) -> Vec<Bytes> {
    let pick = |all: &[Bytes]| -> Vec<Bytes> { kept.iter().map(|at| all[*at].clone()).collect() };
    match spec.name {
        "xread" => {
            let (start, ids) = args.split_at(args.len() - keys.len());
            [&start[..start.len() - keys.len()], &pick(keys), &pick(ids)].concat()
        }
        "blmpop" | "bzmpop" => {
            [&args[..2], &[kept.len().to_string().into()], &pick(keys), &args[3 + keys.len()..]].concat()
        }
        _ => [&args[..1], &pick(keys), &args[1 + keys.len()..]].concat(),
    }
}
