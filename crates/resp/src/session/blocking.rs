//! Blocking commands: the connection repeats one whenever its keys change, until it has a result or its time is up.

use super::{Host, Role, Session, decoded};
use crate::args::{Result, WRONG_TYPE};
use crate::reply::Reply;
use crate::table::Spec;
use crate::unit::{Answer, Effect, Unit, Work};
use bytes::Bytes;

/// The outcome of one attempt.
enum Attempt {
    Done(Bytes),
    /// Nothing was found. Only a write after this revision can change that.
    Empty(u64),
}

impl From<Answer> for Attempt {
    fn from(answer: Answer) -> Self {
        match answer.effects.last() {
            Some(Effect::Block { revision, .. }) => Attempt::Empty(*revision),
            _ => Attempt::Done(answer.reply),
        }
    }
}

fn is_wrong_type(answer: &Answer) -> bool {
    answer.reply.starts_with(b"-") && decoded(&answer.reply) == Err(WRONG_TYPE)
}

impl<H: Host> Session<H> {
    pub(super) async fn block(&mut self, spec: &Spec, args: Vec<Bytes>) -> Result<Reply> {
        let (slot, began_ms) = (self.route(spec, &args)?, self.host.now_ms());
        let keys: Vec<Bytes> = spec.keys(&args).into_iter().cloned().collect();
        let mut answer = self.execute_one(self.unit(spec, slot, args)).await;
        let Some(Effect::Block { timeout_ms, mut revision, retry }) = answer.effects.pop() else {
            return Ok(Reply::Encoded(answer.reply));
        };
        let deadline_ms = (timeout_ms > 0).then(|| began_ms.saturating_add(timeout_ms));
        // Every reader of a stream may want the same entry, so readers do not queue.
        let queues = !spec.name.starts_with('x');
        let role = if spec.writes() { Role::Write } else { Role::Read };
        self.report_activity(true);
        let reply = loop {
            if !self.host.send(&mut self.out).await || !self.host.wait(&keys, revision, deadline_ms, queues, role).await
            {
                break Ok(Reply::NilArray);
            }
            self.granted = None;
            match self.attempt(spec, slot, &keys, &retry).await {
                Ok(Attempt::Empty(seen)) => revision = seen,
                Ok(Attempt::Done(reply)) => break Ok(Reply::Encoded(reply)),
                Err(error) => break Err(error),
            }
        };
        self.host.stop_waiting();
        self.report_activity(false);
        reply
    }

    /// Repeats the command. As in Redis, a key that has got another type meanwhile counts as empty, except for a group's
    /// stream and the target of a move.
    async fn attempt(&mut self, spec: &Spec, slot: Option<u16>, keys: &[Bytes], args: &[Bytes]) -> Result<Attempt> {
        self.permit(spec, args)?;
        let answer = self.execute_one(self.unit(spec, slot, args.to_vec())).await;
        if !is_wrong_type(&answer) || spec.name == "xreadgroup" {
            return Ok(answer.into());
        }
        let (revision, types) = self.inspect(slot, keys).await?;
        let wanted = match spec.name {
            "xread" => "stream",
            name if name.starts_with("bz") => "zset",
            _ => "list",
        };
        let moves = matches!(spec.name, "blmove" | "brpoplpush");
        let is_wrong = |at: usize| types[at] != wanted && types[at] != "none";
        if moves && !is_wrong(0) && is_wrong(1) {
            return Ok(answer.into());
        }
        let sources = 0..if moves { 1 } else { keys.len() };
        let ready: Vec<usize> = sources.filter(|at| types[*at] == wanted).collect();
        if ready.is_empty() {
            return Ok(Attempt::Empty(revision));
        }
        let args = if moves { args.to_vec() } else { with_keys(spec, args, keys, &ready) };
        let answer = self.execute_one(self.unit(spec, slot, args)).await;
        // A key that has changed again has a later revision.
        let is_empty = is_wrong_type(&answer) || !answer.effects.is_empty();
        Ok(if is_empty { Attempt::Empty(revision) } else { answer.into() })
    }

    /// The keys' newest revision, and the names of their types at that time or later.
    async fn inspect(&mut self, slot: Option<u16>, keys: &[Bytes]) -> Result<(u64, Vec<Bytes>)> {
        let types = keys.iter().map(|key| vec!["type".into(), key.clone()]).collect();
        let mut read =
            async |work| decoded(&self.execute_one(Unit { slot, resp3: false, writes: false, work }).await.reply);
        let revisions = read(Work::Revisions(keys.to_vec())).await?;
        let newest = revisions.items().iter().map(|each| if let Reply::Int(each) = each { *each as u64 } else { 0 });
        let types = read(Work::Transaction(Vec::new(), types)).await?;
        let name = |at: usize| types.items().get(at).and_then(Reply::bytes).cloned().unwrap_or_default();
        Ok((newest.max().unwrap_or(0), (0..keys.len()).map(name).collect()))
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
