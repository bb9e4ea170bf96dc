//! Follows all ways through a pattern at once, a byte at a time (Pike's algorithm), and checks the budget meanwhile.
//!
//! An atomic group is matched by a search of its own. The thread that entered it then sleeps until that match's end.

use super::{AHEAD, ATOMIC, ATOMIC_RUN, Found};
use crate::budget;
use foldhash::HashSet;
use keystead_stream::Result;
use regex_automata::PatternID;
use regex_automata::nfa::thompson::{NFA, State};
use regex_automata::util::primitives::StateID;

const STEPS_PER_CHECK: usize = 1 << 14;

pub(super) struct Program {
    nfa: NFA,
    /// For each group.
    roles: Vec<Role>,
}

#[derive(Clone, Copy, PartialEq)]
enum Role {
    Plain,
    Atomic,
    AtomicRun,
    Ahead,
}

/// One way through the pattern.
#[derive(Clone, Copy)]
struct Thread {
    state: StateID,
    /// Where in the text it goes on.
    at: usize,
    start: usize,
    /// The start and end of the wanted group.
    group: [Option<usize>; 2],
    ahead: Option<usize>,
}

impl Program {
    pub(super) fn new(nfa: NFA) -> Program {
        let role = |name: Option<&str>| match name.unwrap_or_default() {
            name if name.starts_with(ATOMIC_RUN) => Role::AtomicRun,
            name if name.starts_with(ATOMIC) => Role::Atomic,
            name if name.starts_with(AHEAD) => Role::Ahead,
            _ => Role::Plain,
        };
        Program { roles: nfa.group_info().pattern_names(PatternID::ZERO).map(role).collect(), nfa }
    }

    pub(super) fn states(&self) -> usize {
        self.nfa.states().len()
    }

    /// The first match at or behind `start`.
    pub(super) fn find<'a>(&self, text: &'a str, start: usize, group: usize) -> Result<Option<Found<'a>>> {
        let (visited, runs) = (vec![0; self.states()], vec![None; self.roles.len()]);
        let mut run = Run { program: self, text, group, visited, runs, rounds: 0, steps: 0 };
        let first = Thread { state: self.nfa.start_anchored(), at: start, start, group: [None; 2], ahead: None };
        Ok(run.through(0, first)?.map(|Thread { at, start, group: [from, to], ahead, .. }| {
            let range = if group == 0 { Some(start..at) } else { from.zip(to).map(|(from, to)| from..to) };
            Found::new(text, start..at, range, ahead)
        }))
    }
}

/// One search.
struct Run<'a> {
    program: &'a Program,
    text: &'a str,
    group: usize,
    /// For each state, the last round that reached it. The search of an atomic group has that group's states to itself.
    visited: Vec<u64>,
    /// For each atomic group, the last thread that passed it, before and after.
    runs: Vec<Option<(Thread, Thread)>>,
    rounds: u64,
    steps: usize,
}

impl Run<'_> {
    /// The preferred thread that reaches the end of a group. Group 0 may also start later than `first`.
    fn through(&mut self, goal: usize, first: Thread) -> Result<Option<Thread>> {
        let (Program { nfa, roles }, bytes) = (self.program, self.text.as_bytes());
        // The preferred thread is the last of `open`, and the first of `next`.
        let (mut open, mut next, mut best) = (Vec::new(), Vec::new(), None);
        let mut sleeping = HashSet::default();
        for at in first.at..=bytes.len() {
            if best.is_none() && (at == first.at || goal == 0 && self.text.is_char_boundary(at)) {
                open.push(Thread { at, start: if goal == 0 { at } else { first.start }, ..first });
            } else if next.is_empty() && (best.is_some() || goal > 0) {
                break;
            }
            open.extend(next.drain(..).rev());
            sleeping.clear();
            self.rounds += 1;
            let round = self.rounds;
            while let Some(mut thread) = open.pop() {
                self.steps += 1;
                if self.steps.is_multiple_of(STEPS_PER_CHECK) {
                    budget::check()?;
                }
                if thread.at > at {
                    next.extend(sleeping.insert((thread.state, thread.at)).then_some(thread));
                    continue;
                }
                if std::mem::replace(&mut self.visited[thread.state], round) == round {
                    continue;
                }
                let here = move |state| Thread { state, ..thread };
                let behind = move |state| Thread { state, at: at + 1, ..thread };
                match nfa.state(thread.state) {
                    State::ByteRange { trans } => next.extend(trans.matches(bytes, at).then(|| behind(trans.next))),
                    State::Sparse(ranges) => next.extend(ranges.matches(bytes, at).map(behind)),
                    State::Dense(table) => next.extend(table.matches(bytes, at).map(behind)),
                    State::Look { look, next } => {
                        open.extend(nfa.look_matcher().matches(*look, bytes, at).then(|| here(*next)));
                    }
                    State::Union { alternates } => open.extend(alternates.iter().rev().copied().map(here)),
                    State::BinaryUnion { alt1, alt2 } => open.extend([here(*alt2), here(*alt1)]),
                    State::Capture { next, group_index, slot, .. } => {
                        let (group, side) = (group_index.as_usize(), slot.as_usize() % 2);
                        thread.state = *next;
                        if group == self.group {
                            thread.group[side] = Some(at);
                        }
                        match (roles[group], side) {
                            (_, 1) if group == goal => {
                                best = Some(thread);
                                open.clear();
                            }
                            (Role::Atomic | Role::AtomicRun, 0) => open.extend(self.atomic(group, thread)?),
                            (Role::Ahead, 0) => open.push(Thread { ahead: thread.ahead.or(Some(at)), ..thread }),
                            _ => open.push(thread),
                        }
                    }
                    State::Fail | State::Match { .. } => {}
                }
            }
        }
        Ok(best)
    }

    /// The thread behind an atomic group that it has just entered.
    fn atomic(&mut self, group: usize, thread: Thread) -> Result<Option<Thread>> {
        if let Some((entry, exit)) = self.runs[group].filter(|_| self.program.roles[group] == Role::AtomicRun)
            && entry.state == thread.state
            && (entry.at..exit.at).contains(&thread.at)
        {
            return Ok(Some(Thread { state: exit.state, at: exit.at, ..thread }));
        }
        let exit = self.through(group, thread)?;
        self.runs[group] = exit.map(|exit| (thread, exit));
        Ok(exit)
    }
}
