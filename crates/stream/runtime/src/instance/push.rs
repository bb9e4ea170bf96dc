//! The step of a push source: deduplicates each producer's numbered events and passes them to the source's operator.
//!
//! A request takes effect as a whole or not at all. A bad one is refused to its client and does not stop the pipeline.

use super::stage::{Effects, RunningStage};
use crate::Push;
use crate::errors::coded;
use crate::host::ShardHost;
use crate::pool::Heartbeat;
use crate::stored::producer_key;
use keystead_base::error::{Code, Error, Result};
use keystead_partition::executor::Commit;
use keystead_partition::rows::{decode_number, encode_number};
use keystead_stream::engine::{Kind, Record, Role, Scope, Stage, StepIo, contain};
use keystead_stream::{ErrorKind, Timestamp};
use std::collections::BTreeMap;

/// A producer's number is kept for the life of the pipeline.
const MAX_PRODUCERS: u64 = 100_000;

/// The requests of one step so far.
#[derive(Default)]
struct Accepted {
    /// By producer.
    next: BTreeMap<String, u64>,
    /// By request.
    replies: Vec<u64>,
    events: u64,
    ended: bool,
}

impl RunningStage {
    pub fn is_push(&self) -> bool {
        matches!(self.layout.graph.nodes[self.node].role, Role::Push { .. })
    }

    pub fn step_pushes(
        &mut self,
        host: &ShardHost,
        heartbeat: &Heartbeat,
        commit: &mut Commit,
    ) -> keystead_stream::Result<Effects> {
        let id = self.layout.progress(self.node);
        let (accepted, mut writes) = loop {
            let mut accepted = Accepted { ended: self.progress.ended, ..Accepted::default() };
            let mut io = StepIo::new(host, &mut self.out, host.now);
            let mut refused = None;
            for request in &self.pushes {
                heartbeat.beat();
                refused = accepted.add(&request.push, &mut self.stage, &mut io, host, id).err();
                if refused.is_some() || io.out.bytes() >= self.output_bytes {
                    break;
                }
            }
            let Some(error) = refused else {
                contain(|| self.stage.flush(&mut io))?;
                break (accepted, io.writes);
            };
            self.undo();
            if let Some(request) = self.pushes.remove(accepted.replies.len()) {
                drop(request.reply.send(Err(error)));
            }
        };
        for (producer, next) in &accepted.next {
            writes.put(&producer_key(id, producer), &encode_number(*next));
        }
        let before = self.progress.clone();
        let replies = self.pushes.drain(..accepted.replies.len()).zip(accepted.replies).collect();
        self.is_behind = !self.pushes.is_empty();
        self.progress.watermark = self.out.watermark();
        self.progress.ended = accepted.ended;
        self.progress.events_in += accepted.events;
        let outbox = self.finish(host, writes, commit)?;
        Ok(Effects { before, acks: Vec::new(), outbox, replies })
    }
}

impl Accepted {
    fn add(&mut self, push: &Push, stage: &mut Stage, io: &mut StepIo<'_>, host: &ShardHost, id: u32) -> Result<()> {
        let stored = match self.next.get(&push.producer) {
            Some(next) => Some(*next),
            None => host.rows.get(&producer_key(id, &push.producer))?.and_then(|row| decode_number(&row)),
        };
        let next = stored.unwrap_or(0);
        if push.first > next && (push.finish || !push.events.is_empty()) {
            let what = format!("event {next} of producer {:?} has not arrived; resend from {next}", push.producer);
            return Err(Error::new(Code::ResendFrom, what)
                .remedy("resend the events from that number")
                .resend_from(next));
        }
        let new = push.events.get(next.saturating_sub(push.first) as usize..).unwrap_or_default();
        if self.ended && !new.is_empty() {
            let remedy = "cancel the pipeline and launch it again to push more";
            return Err(Error::new(Code::ConditionFailed, "the source's input has been ended").remedy(remedy));
        }
        if stored.is_none() && !new.is_empty() && host.rows.pipeline_size(id).entries > MAX_PRODUCERS {
            let what = format!("the source knows {MAX_PRODUCERS} producers, which is the limit");
            return Err(Error::new(Code::TooLarge, what).remedy("reuse a producer's name, and continue its numbers"));
        }
        for (number, payload) in (next..).zip(new) {
            let (scope, time, watermark) = (Scope::OPERATOR, io.now, Timestamp::MIN);
            let record = Record { kind: Kind::Insert, position: number, scope, time, watermark, payload };
            contain(|| stage.record(0, &record, io)).map_err(|error| {
                let remedy = match error.kind() {
                    ErrorKind::TooLarge => "push fewer or smaller events at a time; no event of this request was taken",
                    _ => "correct the event and push again; no event of this request was taken",
                };
                coded(&error).at(format!("event {number} of producer {:?}", push.producer)).remedy(remedy)
            })?;
        }
        let next = next + new.len() as u64;
        if !new.is_empty() {
            self.next.insert(push.producer.clone(), next);
        }
        self.replies.push(next);
        self.events += new.len() as u64;
        self.ended |= push.finish;
        Ok(())
    }
}
