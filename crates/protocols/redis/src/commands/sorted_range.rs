//! Ranges of a sorted set by rank, score or member. Each is first turned into a range of ranks.

use super::prelude::*;
use super::sorted_set::{self, order_key};
use crate::numbers::parse_double;
use std::ops::Range;

#[derive(Clone, Copy, PartialEq, Eq)]
enum By {
    Rank,
    Score,
    Member,
}

impl By {
    /// What a command's name fixes.
    fn of(name: &str) -> Option<By> {
        match name {
            _ if name.contains("lex") => Some(By::Member),
            _ if name.ends_with("byscore") || name == "zcount" => Some(By::Score),
            "zrange" | "zrangestore" => None,
            _ => Some(By::Rank),
        }
    }
}

/// An end of a range of scores or members. The flag says whether the value is included.
enum Bound {
    Lowest,
    Highest,
    Score(f64, bool),
    Member(Bytes, bool),
}

impl Bound {
    fn parse(by: By, arg: &Bytes) -> Result<Bound> {
        if by == By::Score {
            let score = arg.strip_prefix(b"(").unwrap_or(arg);
            let number = if score.is_empty() { Some(0.0) } else { parse_double(score) };
            return Ok(Bound::Score(number.ok_or(fail("ERR min or max is not a float"))?, score.len() == arg.len()));
        }
        match &arg[..] {
            b"-" => Ok(Bound::Lowest),
            b"+" => Ok(Bound::Highest),
            [kind @ (b'(' | b'['), ..] => Ok(Bound::Member(arg.slice(1..), *kind == b'[')),
            _ => Err(fail("ERR min or max not valid string range item")),
        }
    }

    /// The number of members before the range's start, or before its end.
    fn rank(&self, set: &Tree, is_end: bool) -> Result<u64> {
        let length = set.length()?;
        let at = match self {
            Bound::Lowest => length,
            Bound::Highest => 2 * length,
            Bound::Score(score, included) if *included == is_end => set.rank_after(&order_key(*score, b""))?,
            Bound::Score(score, _) => set.rank(&order_key(*score, b""))?,
            Bound::Member(member, included) => {
                // Bisecting by rank also works if scores differ but agree with the members' order, as in Redis.
                let (mut low, mut high) = (length, 2 * length);
                while low < high {
                    let middle = low.midpoint(high);
                    let (key, _) = set.at(middle)?;
                    let order = key.get(9..).ok_or(DAMAGED)?.cmp(member);
                    let is_before = order.is_lt() || (order.is_eq() && *included == is_end);
                    (low, high) = if is_before { (middle + 1, high) } else { (low, middle) };
                }
                low
            }
        };
        Ok(at.saturating_sub(length))
    }
}

enum Span {
    Ranks(i64, i64),
    Between(Bound, Bound),
}

impl Span {
    fn parse(by: By, from: &Bytes, to: &Bytes) -> Result<Span> {
        Ok(match by {
            By::Rank => Span::Ranks(int(from)?, int(to)?),
            _ => Span::Between(Bound::parse(by, from)?, Bound::parse(by, to)?),
        })
    }

    fn ranks(&self, set: &Tree) -> Result<Range<u64>> {
        match self {
            Span::Ranks(from, to) => Ok(index_range(*from, *to, set.length()?)),
            Span::Between(from, to) => {
                let start = from.rank(set, false)?;
                Ok(start..to.rank(set, true)?.max(start))
            }
        }
    }
}

/// The ranks of the scores from `low` up to, but without, `high`.
pub(super) fn between(set: &Tree, low: f64, high: f64) -> Result<Range<u64>> {
    Span::Between(Bound::Score(low, true), Bound::Score(high, false)).ranks(set)
}

pub(crate) fn zrange(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let name = word(&args[0]);
    let (stores, mut by) = (name == "zrangestore", By::of(&name));
    let mut reverse = by.map(|_| name.starts_with("zrev"));
    let source = &args[1 + usize::from(stores)..];
    let (mut with_scores, mut offset, mut limit, mut options) = (false, 0, -1, Options(&source[3..]));
    while let Some(option) = options.keyword() {
        match option.as_str() {
            "withscores" if !stores => with_scores = true,
            "limit" if options.0.len() >= 2 => (offset, limit) = (int(options.value()?)?, int(options.value()?)?),
            "rev" if reverse.is_none() => reverse = Some(true),
            "byscore" if by.is_none() => by = Some(By::Score),
            "bylex" if by.is_none() => by = Some(By::Member),
            _ => return Err(SYNTAX),
        }
    }
    let (by, reverse) = (by.unwrap_or(By::Rank), reverse.unwrap_or(false));
    const LIMIT: &str = "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX";
    ensure(limit == -1 || by != By::Rank, fail(LIMIT))?;
    ensure(
        !with_scores || by != By::Member,
        fail("ERR syntax error, WITHSCORES not supported in combination with BYLEX"),
    )?;
    let (from, to) = if reverse && by != By::Rank { (&source[2], &source[1]) } else { (&source[1], &source[2]) };
    let span = Span::parse(by, from, to)?;
    let set = cx.open(&source[0], Kind::SortedSet)?;
    let (length, mut ranks) = (set.length()?, span.ranks(&set)?);
    if by != By::Rank {
        // As unsigned numbers, a negative offset skips everything and a negative limit takes everything.
        let skipped = (offset as u64).min(ranks.end - ranks.start);
        let taken = (limit as u64).min(ranks.end - ranks.start - skipped);
        let start = if reverse { ranks.end - skipped - taken } else { ranks.start + skipped };
        ranks = start..start + taken;
    } else if reverse {
        ranks = length - ranks.end..length - ranks.start;
    }
    let members = sorted_set::range(&set, ranks, reverse)?;
    if stores { sorted_set::store(cx, &args[1], members) } else { Ok(sorted_set::listing(members, with_scores)) }
}

fn selected<'a>(cx: &'a Context, args: &[Bytes]) -> Result<(Tree<'a>, Range<u64>)> {
    let span = Span::parse(By::of(&word(&args[0])).unwrap_or(By::Rank), &args[2], &args[3])?;
    let set = cx.open(&args[1], Kind::SortedSet)?;
    let ranks = span.ranks(&set)?;
    Ok((set, ranks))
}

pub(crate) fn zcount(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    Ok(selected(cx, args)?.1.count().into())
}

pub(crate) fn zremrange(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let (mut set, ranks) = selected(cx, args)?;
    sorted_set::remove_range(&mut set, ranks.clone())?;
    set.save(&args[1])?;
    Ok(ranks.count().into())
}
