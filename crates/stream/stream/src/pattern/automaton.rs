//! The nondeterministic automaton of a pattern, and what an event does to a key's partial matches.
//!
//! The partial matches are ordered by their first event, and those with the same first event by preference, as a
//! backtracking matcher would try them. So each event begins at most one match: the first of its alternatives that
//! completes, which is known once all before it have failed.

use super::partial::{Events, Partial, Run, Status, Taken};
use crate::error::{Error, ErrorKind, Result};
use foldhash::fast::RandomState;
use smallvec::SmallVec;
use std::collections::HashSet;

/// The most steps of a pattern.
pub const MAX_STEPS: usize = 64;

/// One element of a pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Step {
    /// The fewest events that it takes.
    pub min: u32,
    /// The most.
    pub max: Option<u32>,
    /// Whether it prefers taking an event to leaving it to the next step.
    pub greedy: bool,
    /// Whether its first event must directly follow the event before.
    pub strict: bool,
    /// Whether its other events must.
    pub consecutive: bool,
    /// Whether it takes nothing, and an event that meets its condition ends the partial match.
    pub negated: bool,
    /// Whether its condition looks at earlier events.
    pub sees_history: bool,
}

/// Which event may begin the next match. A number is a step's index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Skip {
    /// The one after the match's first.
    ToNext,
    /// The one after its last.
    PastLast,
    /// The step's first, or as `ToNext` if it has none or that is the match's first.
    ToFirst(usize),
    /// The step's last, likewise.
    ToLast(usize),
}

/// A checked pattern without its conditions.
#[derive(Clone, Debug)]
pub struct Automaton {
    steps: Vec<Step>,
    pub(super) within: Option<i64>,
    pub(super) skip: Skip,
    /// By index: the steps from there on that can take the next event, by preference. `steps.len()` is the end.
    entries: Vec<Vec<usize>>,
}

fn invalid<T>(cause: &str, remedy: &str) -> Result<T> {
    Err(Error::new(ErrorKind::Invalid, cause).with_remedy(remedy))
}

fn check(steps: &[Step], within: Option<i64>, skip: Skip) -> Result<()> {
    if steps.len() > MAX_STEPS {
        return invalid(&format!("a pattern has {} steps; the limit is {MAX_STEPS}", steps.len()), "use quantifiers");
    }
    if steps.iter().any(|step| step.max.is_some_and(|max| max < step.min.max(1))) {
        return invalid("a quantifier of the pattern allows no event", "raise its maximum");
    }
    if steps.iter().any(|step| step.negated && (step.min, step.max) != (1, Some(1))) {
        return invalid("a negation in the pattern has a quantifier", "remove the quantifier");
    }
    let is_required = |step: &Step| !step.negated && step.min > 0;
    let Some((first, last)) = steps.iter().position(is_required).zip(steps.iter().rposition(is_required)) else {
        return invalid("the pattern can match no events at all", "require at least one event");
    };
    if steps[..first].iter().any(|step| step.negated) {
        return invalid("a negation in the pattern may have no event before it", "require an event before it");
    }
    if within.is_none() && steps[last..].iter().any(|step| step.negated && !step.strict) {
        return invalid("the pattern ends with not_followed_by and would wait forever", "limit it with within");
    }
    if within.is_some_and(|within| within <= 0) {
        return invalid("the pattern's time limit is not positive", "allow at least 1 ms");
    }
    match skip {
        Skip::ToFirst(step) | Skip::ToLast(step) if steps.get(step).is_none_or(|step| step.negated) => {
            invalid("the pattern skips to a step that takes no events", "name another step")
        }
        _ => Ok(()),
    }
}

impl Automaton {
    /// Checks and compiles a pattern. A match must be shorter than `within` milliseconds.
    pub fn new(steps: Vec<Step>, within: Option<i64>, skip: Skip) -> Result<Self> {
        check(&steps, within, skip)?;
        let mut entries = vec![vec![steps.len()]; steps.len() + 1];
        for (at, step) in steps.iter().enumerate().rev() {
            let (own, rest) = (&[at][..], &entries[at + 1][..]);
            entries[at] = match step {
                Step { negated: true, .. } => rest.to_vec(),
                Step { min: 1.., .. } => own.to_vec(),
                Step { greedy: true, .. } => [own, rest].concat(),
                Step { greedy: false, .. } => [rest, own].concat(),
            };
        }
        Ok(Automaton { steps, within, skip, entries })
    }

    /// The shape of the pattern in a few characters per step. State can be taken over only by the same shape.
    pub fn describe(&self) -> String {
        let mut text = String::new();
        for step in &self.steps {
            text += if step.strict { "." } else { "~" };
            text += if step.negated { "!" } else { "" };
            text += &format!("{{{},{}}}", step.min, step.max.map(|max| max.to_string()).unwrap_or_default());
            text += if step.greedy { "" } else { "?" };
            text += if step.consecutive { "c" } else { "" };
        }
        text + &self.within.map(|within| format!(" within {within} ms")).unwrap_or_default()
    }

    /// What can follow the `count`th event of a step, by preference.
    fn alternatives(&self, at: usize, count: u32) -> impl Iterator<Item = usize> {
        let Step { min, max, greedy, .. } = self.steps[at];
        let again = max.is_none_or(|max| count < max).then_some(at);
        let onward = if count >= min { &self.entries[at + 1][..] } else { &[] };
        again.filter(|_| greedy).into_iter().chain(onward.iter().copied()).chain(again.filter(|_| !greedy))
    }

    /// The negations between a step and the next that requires an event.
    fn negations(&self, after: usize) -> impl Iterator<Item = (usize, &Step)> {
        let following = self.steps.iter().enumerate().skip(after + 1);
        following.take_while(|(_, step)| step.negated || step.min == 0).filter(|(_, step)| step.negated)
    }

    /// Appends what becomes of `partial` when the step `at` takes the event `number`.
    fn take(&self, partial: &Partial, at: usize, number: u64, out: &mut Vec<Partial>) {
        let mut runs = partial.runs.clone();
        let count = if partial.step() == at { partial.count.saturating_add(1) } else { 1 };
        match runs.last_mut().filter(|run| run.step == at && run.first + run.length == number) {
            Some(run) => run.length += 1,
            None => runs.push(Run { step: at, first: number, length: 1 }),
        }
        let end = self.steps.len();
        let open = self.alternatives(at, count).take_while(|next| *next != end).fold(0, |open, next| open | 1 << next);
        let taken = Partial { status: Status::Running, began: partial.began, runs, count, open, has_skipped: false };
        if !self.alternatives(at, count).any(|next| next == end) {
            return out.push(taken);
        }
        if open != 0 {
            out.push(taken.clone());
        }
        let status = if self.negations(at).next().is_some() { Status::Confirming } else { Status::Complete };
        out.push(Partial { status, open: 0, ..taken });
    }

    /// The partial matches after an event at `time`, whose number will be `events.end()` if any of them takes it.
    pub(super) fn advance<E>(
        &self,
        partials: &[Partial],
        events: &Events<E>,
        time: i64,
        mut accepts: impl FnMut(usize, &Taken<'_, E>) -> Result<bool>,
    ) -> Result<Vec<Partial>> {
        let mut known = [None; MAX_STEPS];
        let mut accepts = |at: usize, partial: &Partial| -> Result<bool> {
            let holds = known[at].map_or_else(|| accepts(at, &Taken { runs: &partial.runs, events }), Ok)?;
            known[at] = (!self.steps[at].sees_history).then_some(holds);
            Ok(holds)
        };
        let mut next = Vec::new();
        for partial in partials {
            self.advance_one(partial, events.end(), &mut accepts, &mut next)?;
        }
        let empty = Partial {
            status: Status::Running,
            began: time,
            runs: SmallVec::new(),
            count: 0,
            open: 0,
            has_skipped: false,
        };
        for at in &self.entries[0] {
            if accepts(*at, &empty)? {
                self.take(&empty, *at, events.end(), &mut next);
            }
        }
        self.prune(&mut next);
        Ok(next)
    }

    fn advance_one(
        &self,
        partial: &Partial,
        number: u64,
        accepts: &mut impl FnMut(usize, &Partial) -> Result<bool>,
        out: &mut Vec<Partial>,
    ) -> Result<()> {
        if matches!(partial.status, Status::Complete | Status::TimedOut) {
            out.push(partial.clone());
            return Ok(());
        }
        let (last, is_confirming) = (partial.step(), partial.status == Status::Confirming);
        let mut open = partial.open;
        for (at, negation) in self.negations(last) {
            let applies = (is_confirming || open >> at != 0) && !(negation.strict && partial.has_skipped);
            if applies && accepts(at, partial)? {
                if is_confirming {
                    return Ok(());
                }
                open &= (1 << at) - 1;
            }
        }
        if is_confirming {
            let waits = self.negations(last).any(|(_, negation)| !negation.strict);
            let status = if waits { Status::Confirming } else { Status::Complete };
            out.push(Partial { status, has_skipped: true, ..partial.clone() });
            return Ok(());
        }
        let (before, mut relaxed) = (out.len(), 0);
        for at in self.alternatives(last, partial.count).filter(|at| *at < self.steps.len() && open >> at & 1 == 1) {
            if accepts(at, partial)? {
                self.take(partial, at, number, out);
            }
            let is_strict = if at == last { self.steps[at].consecutive } else { self.steps[at].strict };
            relaxed |= u64::from(!is_strict) << at;
        }
        // Only an event that no step takes is skipped.
        if out.len() == before && relaxed != 0 {
            out.push(Partial { open: relaxed, has_skipped: true, ..partial.clone() });
        }
        Ok(())
    }

    /// Removes the partial matches that can no longer be the preferred one.
    fn prune(&self, partials: &mut Vec<Partial>) {
        if partials.len() < 2 {
            return;
        }
        let mut settled = None;
        partials.retain(|partial| {
            let is_beaten = settled == Some(partial.start());
            if partial.status == Status::Complete {
                settled = Some(partial.start());
            }
            !is_beaten
        });
        if self.steps.iter().any(|step| step.sees_history) {
            return;
        }
        // Of two in the same state the second has the same future. If every match to come ends after both have begun,
        // the first also hides one that began later.
        let across_starts = self.skip == Skip::PastLast
            && self.within.is_none()
            && partials.iter().all(|partial| partial.status == Status::Running);
        let mut seen = HashSet::with_hasher(RandomState::default());
        partials.retain(|partial| {
            let Step { min, max, .. } = self.steps[partial.step()];
            let state = (partial.status, partial.step(), partial.count.min(max.unwrap_or(min)), partial.open);
            seen.insert((if across_starts { 0 } else { partial.start() }, state, partial.has_skipped))
        });
    }

    /// Ends the partial matches whose time is up at `until`; at `i64::MAX` all. Returns whether there were any.
    pub(super) fn expire(&self, partials: &mut Vec<Partial>, until: i64) -> bool {
        let is_due =
            |partial: &Partial| self.within.map_or(i64::MAX, |within| partial.began.saturating_add(within)) <= until;
        let due = partials.partition_point(is_due);
        if due == 0 {
            return false;
        }
        let ended =
            partials[..due].chunk_by(|a, b| a.start() == b.start()).filter_map(|alternatives| {
                match alternatives.iter().find(|partial| partial.status != Status::Running) {
                    Some(matched) => Some(Partial { status: Status::Complete, ..matched.clone() }),
                    None => self.within.map(|_| Partial { status: Status::TimedOut, ..alternatives[0].clone() }),
                }
            });
        let ended: Vec<_> = ended.collect();
        partials.splice(..due, ended);
        true
    }

    /// The number of the first event that may begin a match after this one.
    pub(super) fn resume_at(&self, matched: &Partial) -> u64 {
        let mut runs = matched.runs.iter();
        let number = match self.skip {
            Skip::ToNext => None,
            Skip::PastLast => runs.next_back().map(|run| run.first + run.length),
            Skip::ToFirst(step) => runs.find(|run| run.step == step).map(|run| run.first),
            Skip::ToLast(step) => runs.rfind(|run| run.step == step).map(|run| run.first + run.length - 1),
        };
        number.unwrap_or(0).max(matched.start() + 1)
    }
}
