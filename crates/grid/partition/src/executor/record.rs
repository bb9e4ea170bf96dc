//! Adds each command's outcome to the turn: its rows, its deduplication record and its pending reply. Rejects writes
//! when memory is exhausted.

use super::super::entry::{self, RowWrite};
use super::super::rows;
use super::limits::all_evict;
use super::run::{Run, Waiting};
use super::turn::{Turn, slot_of};
use super::{BoxedJob, answers, count};
use crate::sessions::packed_replies;
use bytes::Bytes;
use keystead_base::clock::Instant;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{GroupId, MapDescriptor, ReplyBody, Slot};

/// The result of recording a command's writes.
pub(super) struct Recorded {
    /// The writes are in the turn, or there were none and the command succeeded.
    pub(super) accepted: bool,
    /// The slots of the entries evicted for them.
    pub(super) evicted: Vec<Slot>,
}

impl Run {
    /// Replies to a duplicate command as soon as the original's batch is applied.
    pub(super) fn repeat_answer(&mut self, turn: &mut Turn, job: BoxedJob, row: &Bytes, number: u64) {
        let kept = self.view.get(row).map(|kept| match rows::parse_packed_reply_row(row) {
            Some(_) => kept.and_then(|packed| packed_replies::find(&packed, number)),
            None => kept,
        });
        let kept = kept.and_then(|kept| kept.ok_or_else(|| Error::internal("a deduplication record has no row")));
        // The command was executed even though its reply is unreadable.
        let unreadable = |error: Error| {
            let what = format!("cannot read the stored reply: {}", error.brief());
            Error::new(Code::OutcomeUnknown, what)
        };
        let answer = kept.and_then(|row| answers::decode(&row, &job.request.op));
        let body = answer.map_err(unreadable).and_then(|answer| answer);
        let waiting = Waiting { job, body };
        match self.view.pending_number(row) {
            None => self.answer(waiting),
            Some(number) if number == self.next => turn.waiting.push(waiting),
            Some(number) => match self.in_flight_batches.iter_mut().find(|flight| flight.number == number) {
                Some(flight) => {
                    // Retries with short deadlines can pile up on one batch.
                    if flight.waiting.len() >= 2 * self.config.max_turn {
                        let now = Instant::now();
                        flight.waiting.retain(|waiting| !waiting.abandoned(now));
                    }
                    flight.waiting.push(waiting);
                }
                None => self.answer(waiting),
            },
        }
    }

    fn check_size(&self, writes: &[RowWrite]) -> Result<()> {
        let (size, most) = (writes.iter().map(entry::encoded_len).sum::<usize>(), self.config.max_batch_bytes);
        if size <= most {
            return Ok(());
        }
        Err(Error::new(Code::TooLarge, format!("the command writes {size} bytes; a batch holds {most}")))
    }

    /// Rejects writes that only grow the state when memory is exhausted. Writes that also delete are allowed.
    fn check_memory(&self, writes: &[RowWrite]) -> Result<()> {
        let memory = self.replica.memory();
        let only_grows = !writes.is_empty() && writes.iter().all(|write| write.value().is_some());
        // Cluster metadata is small, and everything depends on it.
        if !only_grows || !memory.is_exhausted() || self.group.id() == GroupId::META {
            return Ok(());
        }
        count(&memory.stats.refused);
        Err(self.memory_full())
    }

    pub(super) fn memory_full(&self) -> Error {
        let memory = self.replica.memory();
        let limit = memory.limit().unwrap_or(0) >> 20;
        let what = format!("the peer's memory limit of {limit} MiB is reached: {} MiB are used", memory.used() >> 20);
        Error::new(Code::MemoryFull, what)
    }

    /// The entries to evict so that the writes fit into memory and into their maps.
    pub(super) fn victims_for(&mut self, limited: &[MapDescriptor], writes: &[RowWrite]) -> Result<Vec<Bytes>> {
        match self.check_memory(writes) {
            Ok(()) => self.make_room(limited, writes, false),
            // Memory is exhausted: a map with eviction may replace entries but not grow.
            Err(_) if all_evict(limited, writes) => self.make_room(limited, writes, true),
            Err(error) => Err(error),
        }
    }

    /// Records a command's rows and its reply for retries. A command with no writes and no session counts as a read.
    /// `limited` lists the maps with limits that it writes to.
    pub(super) fn record(
        &mut self,
        turn: &mut Turn,
        job: BoxedJob,
        mut body: Result<ReplyBody>,
        mut writes: Vec<RowWrite>,
        limited: &[MapDescriptor],
    ) -> Recorded {
        let maps = writes.iter().filter_map(|write| rows::map_of(&write.row));
        let admitted = self.check_size(&writes).and_then(|()| self.check_backlog(maps));
        let victims = admitted.and_then(|()| self.victims_for(limited, &writes)).unwrap_or_else(|error| {
            body = Err(error);
            writes.clear();
            Vec::new()
        });
        // Do not store a transient error for deduplication: a retry must execute the command.
        let repairable = |error: &Error| error.code.may_pass();
        let is_answer = !body.as_ref().is_err_and(repairable);
        let stamp = job.request.stamp.clone().filter(|_| is_answer && !job.request.op.is_read());
        let is_read = stamp.is_none() && writes.is_empty();
        let recorded = Recorded {
            accepted: body.is_ok(),
            evicted: victims.iter().filter_map(|row| rows::slot_of_row(row)).collect(),
        };
        for write in writes {
            self.put(turn, write);
        }
        self.evict(turn, victims);
        self.delete_hidden_expired(turn);
        if is_read {
            turn.reads.push(Waiting { job, body });
            return recorded;
        }
        if let Some(stamp) = stamp {
            match answers::encode(&body) {
                Ok(answer) => {
                    turn.bytes += answer.len();
                    for write in self.sessions.record(&stamp, slot_of(&job), &answer, self.time) {
                        self.put(turn, write);
                    }
                }
                Err(error) => body = Err(error),
            }
        }
        turn.waiting.push(Waiting { job, body });
        recorded
    }
}
