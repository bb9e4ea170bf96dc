//! Searches by backtracking, for lookaround, backreferences and atomic groups.
//!
//! Every instruction and every character read counts as a step, so the limit bounds the time, and a replay fails on
//! the same rows.
//!
//! `fancy-regex` 0.19 has no such bound. It counts only backtracks, and starts that count again at each match. Between
//! two of them, a part that it hands to `regex-automata` may read the whole text, so a lookahead can take quadratic time
//! within the limit. Nor can its search be cancelled.

use super::program::{Inner, Instruction, Program};
use crate::budget;
use crate::functions::search::Found;
use keystead_stream::{Error, ErrorKind, Result};
use regex_automata::util::look::LookMatcher;
use regex_syntax::hir::ClassUnicode;

/// The limit of all searches of one call: so many steps, and more for each byte of the text.
const FREE_STEPS: usize = 20_000_000;
const STEPS_PER_BYTE: usize = 100;
const STEPS_PER_CHECK: usize = 1 << 16;
/// Of the open choices and the slots to restore.
const MAX_PENDING: usize = 4_000_000;
const UNSET: usize = usize::MAX;

/// The steps that a call may take.
pub(super) fn allowance(text: &str) -> usize {
    FREE_STEPS + STEPS_PER_BYTE * text.len()
}

/// Where a search goes on after a failure: at each position from `at` down to `lowest`.
#[derive(Clone, Copy)]
struct Choice {
    next: usize,
    at: usize,
    lowest: usize,
    /// The length of the trail when it was made.
    trail: usize,
}

struct Search<'a> {
    program: &'a Program,
    text: &'a str,
    allowance: &'a mut usize,
    slots: Vec<usize>,
    /// Each slot that was set, with its earlier value.
    trail: Vec<(usize, usize)>,
    choices: Vec<Choice>,
}

/// The first match at or behind `start`.
pub(super) fn find<'a>(
    program: &Program,
    text: &'a str,
    start: usize,
    group: usize,
    allowance: &mut usize,
) -> Result<Option<Found<'a>>> {
    let slots = vec![UNSET; program.slots];
    let mut search = Search { program, text, allowance, slots, trail: Vec::new(), choices: Vec::new() };
    search.charge(program.slots)?;
    for start in (start..=text.len()).filter(|at| text.is_char_boundary(*at)) {
        if let Some(end) = search.run(0, start, None)? {
            search.slots[..2].copy_from_slice(&[start, end]);
            let group = (group < program.groups).then(|| captured(text, &search.slots, group)).flatten();
            return Ok(Some(Found { range: start..end, group }));
        }
    }
    Ok(None)
}

fn captured<'a>(text: &'a str, slots: &[usize], group: usize) -> Option<&'a str> {
    text.get(slots[2 * group]..slots[2 * group + 1])
}

#[inline]
fn contains(class: &ClassUnicode, letter: char) -> bool {
    let ranges = class.ranges();
    ranges.get(ranges.partition_point(|range| range.end() < letter)).is_some_and(|range| range.start() <= letter)
}

impl Search<'_> {
    #[inline]
    fn charge(&mut self, steps: usize) -> Result<()> {
        let before = *self.allowance;
        *self.allowance = before.saturating_sub(steps);
        if steps <= before % STEPS_PER_CHECK { Ok(()) } else { self.check() }
    }

    #[cold]
    fn check(&self) -> Result<()> {
        if *self.allowance > 0 && self.choices.len() + self.trail.len() <= MAX_PENDING {
            return budget::check();
        }
        let cause = format!("a regular expression backtracks too much on a text of {} bytes", self.text.len());
        Err(Error::new(ErrorKind::TooLarge, cause)
            .with_remedy("anchor it and avoid nested repetitions, or do without lookaround and backreferences"))
    }

    fn set(&mut self, slot: usize, at: usize) {
        self.trail.push((slot, std::mem::replace(&mut self.slots[slot], at)));
    }

    fn restore(&mut self, trail: usize) {
        for (slot, at) in self.trail.drain(trail..).rev() {
            self.slots[slot] = at;
        }
    }

    fn offer(&mut self, next: usize, at: usize, lowest: usize) {
        self.choices.push(Choice { next, at, lowest, trail: self.trail.len() });
    }

    /// The end of the preferred match of the instructions from `first` on. If `end` is given, it must be that.
    fn run(&mut self, first: usize, start: usize, end: Option<usize>) -> Result<Option<usize>> {
        let (outer, trail) = (self.choices.len(), self.trail.len());
        let mut reached = self.advance(first, start)?;
        while reached.is_none() || end.is_some() && reached != end {
            let Some(&Choice { next, at, lowest, trail }) = self.choices[outer..].last() else {
                self.restore(trail);
                return Ok(None);
            };
            self.choices.pop();
            self.restore(trail);
            if at > lowest {
                self.offer(next, self.text.floor_char_boundary(at - 1), lowest);
            }
            reached = self.advance(next, at)?;
        }
        self.choices.truncate(outer);
        Ok(reached)
    }

    /// Takes the preferred way until it fails or is accepted, and notes the others.
    fn advance(&mut self, mut next: usize, mut at: usize) -> Result<Option<usize>> {
        let (program, text) = (self.program, self.text);
        loop {
            self.charge(1)?;
            next += 1;
            match program.instructions[next - 1] {
                Instruction::Literal(ref bytes) => {
                    let same = bytes.iter().zip(&text.as_bytes()[at..]).take_while(|(a, b)| a == b).count();
                    self.charge(same)?;
                    if same < bytes.len() {
                        return Ok(None);
                    }
                    at += same;
                }
                Instruction::Run { ref class, min, max } => {
                    let (mut count, mut lowest) = (0, at);
                    for letter in text[at..].chars().take(max as usize).take_while(|letter| contains(class, *letter)) {
                        (count, at) = (count + 1, at + letter.len_utf8());
                        lowest = if count == min { at } else { lowest };
                    }
                    self.charge(count as usize)?;
                    if count < min {
                        return Ok(None);
                    }
                    if at > lowest {
                        self.offer(next, text.floor_char_boundary(at - 1), lowest);
                    }
                }
                Instruction::Assert(look) if LookMatcher::new().matches(look, text.as_bytes(), at) => {}
                Instruction::Assert(_) => return Ok(None),
                Instruction::Fork(first, second) => {
                    self.offer(second, at, at);
                    next = first;
                }
                Instruction::Jump(target) => next = target,
                Instruction::Mark(slot) => self.set(slot, at),
                Instruction::LeaveIfEmpty { slot, exit } => next = if self.slots[slot] == at { exit } else { next },
                Instruction::Close { slot, group } => {
                    self.set(2 * group, self.slots[slot]);
                    self.set(2 * group + 1, at);
                }
                Instruction::Reference(group, is_same) => {
                    let Some(wanted) = captured(text, &self.slots, group) else { return Ok(None) };
                    for letter in wanted.chars() {
                        self.charge(1)?;
                        match text[at..].chars().next() {
                            Some(other) if is_same(letter, other) => at += other.len_utf8(),
                            _ => return Ok(None),
                        }
                    }
                }
                Instruction::Inner { kind, is_negated, next: after } => {
                    let end = self.inner(kind, next, at)?;
                    if end.is_some() == is_negated {
                        return Ok(None);
                    }
                    (next, at) = (after, end.unwrap_or(at));
                }
                Instruction::Accept => return Ok(Some(at)),
            }
        }
    }

    /// Where the outer search goes on, if the inner one matches.
    fn inner(&mut self, kind: Inner, first: usize, at: usize) -> Result<Option<usize>> {
        match kind {
            Inner::Atomic => self.run(first, at, None),
            Inner::Ahead => Ok(self.run(first, at, None)?.map(|_| at)),
            Inner::Behind(longest) => {
                for start in (at.saturating_sub(longest)..=at).rev() {
                    if self.text.is_char_boundary(start) && self.run(first, start, Some(at))?.is_some() {
                        return Ok(Some(at));
                    }
                }
                Ok(None)
            }
        }
    }
}
