//! A partial match, and the view of its events.

use smallvec::SmallVec;
use std::collections::VecDeque;

/// Events with consecutive numbers that one step has taken. Only events that some partial match takes get a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Run {
    pub(super) step: usize,
    pub(super) first: u64,
    pub(super) length: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
pub(super) enum Status {
    /// It needs another event.
    Running = 0,
    /// It has all its events, and the negations at the pattern's end may still end it.
    Confirming = 1,
    /// It is a match unless a preferred one, or the skip strategy, replaces it.
    Complete = 2,
    /// It ran out of time and waits to be emitted.
    TimedOut = 3,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Partial {
    pub(super) status: Status,
    /// The time of its first event.
    pub(super) began: i64,
    pub(super) runs: SmallVec<Run, 2>,
    /// The number of events in its last step.
    pub(super) count: u32,
    /// A bit for each step that may take its next event.
    pub(super) open: u64,
    /// Whether it has skipped an event since the last that it took.
    pub(super) has_skipped: bool,
}

impl Partial {
    /// The number of its first event, which the alternatives of one match share.
    pub(super) fn start(&self) -> u64 {
        self.runs.first().map_or(0, |run| run.first)
    }

    pub(super) fn step(&self) -> usize {
        self.runs.last().map_or(0, |run| run.step)
    }
}

/// The events that a key's partial matches refer to, each with its encoded size.
pub(super) struct Events<E> {
    /// The number of the first.
    pub(super) base: u64,
    pub(super) list: VecDeque<(E, usize)>,
}

impl<E> Events<E> {
    pub(super) fn end(&self) -> u64 {
        self.base + self.list.len() as u64
    }
}

/// The events of a match or partial match.
pub struct Taken<'a, E> {
    pub(super) runs: &'a [Run],
    pub(super) events: &'a Events<E>,
}

impl<'a, E> Taken<'a, E> {
    /// The events of one step, or of all steps, in order.
    pub fn of(&self, step: Option<usize>) -> impl DoubleEndedIterator<Item = &'a E> + use<'a, E> {
        self.sized(step).map(|(event, _)| event)
    }

    pub(super) fn bytes(&self) -> usize {
        self.sized(None).map(|(_, bytes)| bytes).sum()
    }

    fn sized(&self, step: Option<usize>) -> impl DoubleEndedIterator<Item = &'a (E, usize)> + use<'a, E> {
        let events = self.events;
        self.runs.iter().filter(move |run| step.is_none_or(|step| run.step == step)).flat_map(move |run| {
            let first = (run.first - events.base) as usize;
            events.list.range(first..first + run.length as usize)
        })
    }
}
