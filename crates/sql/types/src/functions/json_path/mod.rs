//! JSON paths, with the meaning that they have in Flink, which is that of Jayway's JsonPath.

mod filter;
mod parser;
pub(super) mod query;

use crate::budget;
use filter::Filter;
use keystead_stream::{Error, ErrorKind, Result};
use serde_json::value::{RawValue, to_raw_value};
use std::borrow::Cow;
use std::collections::BTreeMap;

/// A search may read this many bytes, and its document so many times for each step of its path.
const FREE_BYTES: usize = 16 << 20;
const READS_PER_STEP: usize = 64;

struct Path {
    /// Whether a missing part gives nothing instead of an error.
    is_lax: bool,
    steps: Steps,
}

struct Steps(Vec<Step>);

enum Step {
    /// At the end of a path, several names give one object with these members.
    Members(Vec<String>),
    /// A negative index counts from the end.
    Indexes(Vec<i64>),
    Slice(Option<i64>, Option<i64>),
    All,
    Filter(Filter),
    /// `..`: the objects and arrays at any depth that the next step fits.
    Descend,
    /// Only at the end of a path.
    Length,
}

enum Outcome<'a> {
    Found(Cow<'a, RawValue>),
    Missing,
    /// An error even in a lax path.
    Invalid,
}

/// The members of an object, ordered by name.
pub(super) fn members(json: &RawValue) -> Option<BTreeMap<String, &RawValue>> {
    json.get().starts_with('{').then(|| serde_json::from_str(json.get()).ok())?
}

pub(super) fn elements(json: &RawValue) -> Option<Vec<&RawValue>> {
    json.get().starts_with('[').then(|| serde_json::from_str(json.get()).ok())?
}

fn is_nested(json: &RawValue) -> bool {
    json.get().starts_with(['{', '['])
}

/// The elements or the values of the members, in the order of the text.
fn children(json: &RawValue) -> Vec<&RawValue> {
    elements(json).unwrap_or_else(|| {
        let mut values: Vec<_> = members(json).unwrap_or_default().into_values().collect();
        values.sort_by_key(|value| value.get().as_ptr());
        values
    })
}

fn pick<'a>(all: &[&'a RawValue], indexes: impl Iterator<Item = i64>) -> Vec<&'a RawValue> {
    let position = |index: i64| usize::try_from(if index < 0 { index + all.len() as i64 } else { index }).ok();
    indexes.filter_map(|index| all.get(position(index)?).copied()).collect()
}

fn slice<'a>(all: &[&'a RawValue], from: Option<i64>, to: Option<i64>) -> Vec<&'a RawValue> {
    let length = all.len() as i64;
    let position = |index: i64| if index < 0 { index + length } else { index }.clamp(0, length);
    match (from, to) {
        // With both bounds Flink counts from one to the other, so that `[1:-1]` is empty.
        (Some(from), Some(to)) => pick(all, from.max(-length)..to.min(length)),
        _ => pick(all, from.map_or(0, position)..to.map_or(length, position)),
    }
}

impl Path {
    fn find<'a>(&self, root: &'a RawValue) -> Result<Outcome<'a>> {
        let allowance = root.get().len().saturating_mul(READS_PER_STEP * self.steps.0.len()).saturating_add(FREE_BYTES);
        Search { root, allowance, is_lax: self.is_lax }.follow(&self.steps, root, self.is_lax)
    }
}

impl Steps {
    fn branches_at(&self, at: usize) -> bool {
        match &self.0[at] {
            Step::Members(names) => names.len() > 1 && at + 1 < self.0.len(),
            Step::Indexes(indexes) => indexes.len() > 1,
            Step::Length => false,
            Step::Slice(..) | Step::All | Step::Filter(_) | Step::Descend => true,
        }
    }

    /// Whether the result is an array of all that they find.
    fn find_many(&self) -> bool {
        (0..self.0.len()).any(|at| self.branches_at(at))
    }
}

/// The search of one document.
struct Search<'a> {
    root: &'a RawValue,
    /// The bytes that it may still read.
    allowance: usize,
    is_lax: bool,
}

impl<'a> Search<'a> {
    fn charge(&mut self, bytes: usize) -> Result<()> {
        let left = self.allowance.checked_sub(bytes + size_of::<&RawValue>()).ok_or_else(|| {
            Error::new(ErrorKind::TooLarge, "a JSON path reads its document too often")
                .with_remedy("use fewer `..`, and fewer paths from `$` in filters")
        })?;
        // Once in each MiB.
        if std::mem::replace(&mut self.allowance, left) >> 20 == left >> 20 { Ok(()) } else { budget::check() }
    }

    /// Unless `may_miss`, the steps must fit the document until they branch.
    fn follow(&mut self, steps: &Steps, start: &'a RawValue, may_miss: bool) -> Result<Outcome<'a>> {
        let (mut found, mut made, mut has_branched) = (vec![start], Vec::new(), false);
        for (at, step) in steps.0.iter().enumerate() {
            let next = steps.0.get(at + 1);
            for json in std::mem::take(&mut found) {
                self.charge(json.get().len())?;
                let taken = match step {
                    Step::Members(names) => match (members(json), &names[..]) {
                        (None, _) => None,
                        (Some(all), [name]) => all.get(name).map(|json| vec![*json]),
                        (Some(mut all), _) if next.is_none() => {
                            all.retain(|name, _| names.contains(name));
                            made.push(to_raw_value(&all)?);
                            continue;
                        }
                        (Some(all), _) => Some(names.iter().filter_map(|name| all.get(name).copied()).collect()),
                    },
                    Step::Indexes(indexes) => elements(json).map(|all| pick(&all, indexes.iter().copied())),
                    Step::Slice(from, to) => elements(json).map(|all| slice(&all, *from, *to)),
                    Step::All => Some(children(json)),
                    Step::Filter(filter) if is_nested(json) => Some(self.select(filter, json)?),
                    Step::Filter(_) if has_branched => None,
                    Step::Filter(_) => return Ok(Outcome::Invalid),
                    Step::Descend => Some(self.descend(json, next)?),
                    Step::Length => {
                        made.push(to_raw_value(&is_nested(json).then(|| children(json).len()))?);
                        continue;
                    }
                };
                match taken {
                    Some(taken) => {
                        self.charge(taken.iter().map(|json| json.get().len() + size_of::<&RawValue>()).sum())?;
                        found.extend(taken);
                    }
                    None if may_miss || has_branched => {}
                    None => return Ok(Outcome::Missing),
                }
            }
            has_branched |= steps.branches_at(at);
        }
        let mut all = found.into_iter().map(Cow::Borrowed).chain(made.into_iter().map(Cow::Owned));
        Ok(match has_branched {
            true => Outcome::Found(Cow::Owned(to_raw_value(&all.collect::<Vec<_>>())?)),
            false => all.next().map_or(Outcome::Missing, Outcome::Found),
        })
    }

    /// A filter tests the elements of an array, or an object itself.
    fn select(&mut self, filter: &Filter, json: &'a RawValue) -> Result<Vec<&'a RawValue>> {
        let mut kept = Vec::new();
        for candidate in elements(json).unwrap_or_else(|| vec![json]) {
            kept.extend(filter.accepts(self, candidate)?.then_some(candidate));
        }
        Ok(kept)
    }

    fn descend(&mut self, json: &'a RawValue, next: Option<&Step>) -> Result<Vec<&'a RawValue>> {
        let (mut found, mut open) = (Vec::new(), vec![json]);
        while let Some(json) = open.pop().filter(|json| is_nested(json)) {
            self.charge(json.get().len())?;
            let fits = match next {
                Some(Step::Filter(filter)) => filter.accepts(self, json)?,
                Some(Step::Members(names)) if names.len() > 1 => {
                    members(json).is_some_and(|all| names.iter().all(|name| all.contains_key(name)))
                }
                _ => true,
            };
            found.extend(fits.then_some(json));
            open.extend(children(json).into_iter().rev().filter(|json| is_nested(json)));
        }
        Ok(found)
    }
}
