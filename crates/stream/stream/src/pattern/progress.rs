//! The row that holds a key's partial matches.
//!
//! The format is persisted, and all numbers are varints: arrivals | waiting | deleted | base | kept | partial matches.
//! A partial match is: 2 * status + has skipped | began (signed) | count | open | number of runs | for each run its
//! step, its distance from the end of the run before (at first, from base) and its length.

use super::automaton::MAX_STEPS;
use super::partial::{Events, Partial, Run, Status};
use crate::engine::{StateCodec, varint};
use crate::error::{Error, ErrorKind, Result};
use smallvec::SmallVec;
use std::collections::VecDeque;

pub(super) struct Progress<E> {
    /// Orders the events that have the same time.
    pub(super) arrivals: u64,
    /// The number of events that wait for the watermark.
    pub(super) waiting: u64,
    /// The rows of the events from this number up to `events.base` are still to be deleted.
    pub(super) deleted: u64,
    /// The number of events from `events.base` on. They have rows of their own, and are read when first needed.
    pub(super) kept: u64,
    pub(super) events: Events<E>,
    pub(super) partials: Vec<Partial>,
}

impl<E> Default for Progress<E> {
    fn default() -> Self {
        let events = Events { base: 0, list: VecDeque::new() };
        Progress { arrivals: 0, waiting: 0, deleted: 0, kept: 0, events, partials: Vec::new() }
    }
}

#[cold]
pub(super) fn damaged() -> Error {
    Error::new(ErrorKind::Fatal, "the stored state of a pattern cannot be decoded")
        .with_remedy("run the code that wrote it, or launch the pipeline again")
}

pub(super) struct ProgressCodec;

impl<E> StateCodec<Progress<E>> for ProgressCodec {
    fn encode(progress: &Progress<E>, out: &mut Vec<u8>) -> Result<()> {
        let Progress { arrivals, waiting, deleted, kept, .. } = *progress;
        [arrivals, waiting, deleted, progress.events.base, kept].into_iter().for_each(|n| varint::put(out, n));
        for partial in &progress.partials {
            out.push(2 * partial.status as u8 + u8::from(partial.has_skipped));
            varint::put_signed(out, partial.began);
            [partial.count.into(), partial.open, partial.runs.len() as u64]
                .into_iter()
                .for_each(|n| varint::put(out, n));
            let mut end = progress.events.base;
            for run in &partial.runs {
                [run.step as u64, run.first - end, run.length].into_iter().for_each(|n| varint::put(out, n));
                end = run.first + run.length;
            }
        }
        Ok(())
    }

    fn decode(mut bytes: &[u8]) -> Result<Progress<E>> {
        let [arrivals, waiting, deleted, base, kept] = take_numbers(&mut bytes).ok_or_else(damaged)?;
        let mut partials = Vec::new();
        while !bytes.is_empty() {
            partials.push(take_partial(&mut bytes, base, kept).ok_or_else(damaged)?);
        }
        Ok(Progress { arrivals, waiting, deleted, kept, events: Events { base, list: VecDeque::new() }, partials })
    }
}

fn take_numbers<const N: usize>(bytes: &mut &[u8]) -> Option<[u64; N]> {
    let mut numbers = [0; N];
    for number in &mut numbers {
        *number = varint::take(bytes)?;
    }
    Some(numbers)
}

fn take_partial(bytes: &mut &[u8], base: u64, kept: u64) -> Option<Partial> {
    let (flags, began) = (*bytes.split_off_first()?, varint::take_signed(bytes)?);
    let statuses = [Status::Running, Status::Confirming, Status::Complete, Status::TimedOut];
    let status = *statuses.get(usize::from(flags / 2))?;
    let [count, open, run_count] = take_numbers(bytes)?;
    let (mut runs, mut end) = (SmallVec::new(), base);
    for _ in 0..run_count {
        let [step, distance, length] = take_numbers(bytes)?;
        let first = end.checked_add(distance)?;
        end = first.checked_add(length).filter(|end| end - base <= kept && step < MAX_STEPS as u64)?;
        runs.push(Run { step: step as usize, first, length });
    }
    Some(Partial { status, began, runs, count: count.try_into().ok()?, open, has_skipped: flags % 2 == 1 })
}
