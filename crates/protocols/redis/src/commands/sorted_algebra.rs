//! Unions, intersections and differences of sorted sets. A plain set counts as one whose scores are all 1.

use super::letter;
use super::members::member_of;
use super::prelude::*;
use super::set::NEGATIVE_LIMIT;
use super::sorted_set::{self, Scored, score_of};
use crate::numbers::parse_double;
use std::collections::BTreeMap;

struct Source<'a> {
    set: Tree<'a>,
    weight: f64,
}

impl<'a> Source<'a> {
    fn open(cx: &'a Context, key: &Bytes) -> Result<Self> {
        let set = cx.entry(key)?.map_or_else(|| Ok(Tree::new(cx, Kind::Set)), |entry| Tree::of(cx, &entry))?;
        ensure(matches!(set.kind, Kind::Set | Kind::SortedSet), WRONG_TYPE)?;
        Ok(Source { set, weight: 1.0 })
    }

    fn score(&self, value: &[u8]) -> f64 {
        self.weight * if self.set.kind == Kind::Set { 1.0 } else { score_of(value) }
    }

    /// The keys of the members, with their weighted scores.
    fn all(&self) -> Result<Vec<Scored>> {
        let items = self.set.items(0..self.set.length()?, false)?;
        Ok(items.into_iter().map(|(key, value)| (key, zero_if_nan(self.score(&value)))).collect())
    }
}

fn zero_if_nan(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}

pub(crate) fn combine(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let (name, operation) = (word(&args[0]), letter(args, 1));
    let (stores, only_counts) = (name.ends_with("store"), name.ends_with("card"));
    let at = 1 + usize::from(stores);
    let count = int(&args[at])?;
    ensure(count >= 1, format!("ERR at least 1 input key is needed for '{name}' command").into())?;
    let (keys, rest) = args[at + 1..].split_at_checked(count as usize).ok_or(SYNTAX)?;
    let mut sources = keys.iter().map(|key| Source::open(cx, key)).collect::<Result<Vec<_>>>()?;
    let sum: fn(f64, f64) -> f64 = |a, b| zero_if_nan(a + b);
    let (mut aggregate, mut with_scores, mut limit, mut options) = (sum, false, 0, Options(rest));
    let takes_weights = operation != b'd' && !only_counts;
    while let Some(option) = options.keyword() {
        match option.as_str() {
            "weights" if takes_weights && options.0.len() >= sources.len() => {
                for source in &mut sources {
                    source.weight = parse_double(options.value()?).ok_or(fail("ERR weight value is not a float"))?;
                }
            }
            "aggregate" if takes_weights => {
                aggregate = match word(options.value()?).as_str() {
                    "sum" => sum,
                    // Of 0 and -0, Redis keeps the first.
                    "min" => |a, b| if b < a { b } else { a },
                    "max" => |a, b| if b > a { b } else { a },
                    _ => return Err(SYNTAX),
                };
            }
            "withscores" if !stores && !only_counts => with_scores = true,
            "limit" if only_counts => limit = at_least(options.value()?, 0, NEGATIVE_LIMIT)? as usize,
            _ => return Err(SYNTAX),
        }
    }
    if operation != b'd' {
        sources.sort_by_key(|source| source.set.length().unwrap_or(0));
    }
    let mut result = BTreeMap::from_iter(sources[0].all()?);
    for source in &sources[1..] {
        if operation == b'u' {
            for (key, score) in source.all()? {
                result.entry(key).and_modify(|sum| *sum = aggregate(*sum, score)).or_insert(score);
            }
            continue;
        }
        cx.charge(16 * result.len())?;
        for (key, score) in std::mem::take(&mut result) {
            match (operation, source.set.get(&key)?) {
                (b'i', Some(value)) => result.insert(key, aggregate(score, source.score(&value))),
                (b'd', None) => result.insert(key, score),
                _ => None,
            };
        }
    }
    if only_counts {
        return Ok(if limit > 0 { result.len().min(limit) } else { result.len() }.into());
    }
    let mut members: Vec<Scored> = result.into_iter().map(|(key, score)| (member_of(&key), score)).collect();
    // Adding zero makes -0 equal to 0.
    members.sort_by(|a, b| (a.1 + 0.0).total_cmp(&(b.1 + 0.0)).then_with(|| a.0.cmp(&b.0)));
    if stores { sorted_set::store(cx, &args[1], members) } else { Ok(sorted_set::listing(members, with_scores)) }
}
