//! Java's regular expressions on the `regex` crate, which has neither lookahead nor possessive quantifiers.
//!
//! Both are made up for with extra groups. Only a text that needs them pays for finding the groups.

mod classes;
mod translate;

use crate::data::text::quoted;
use keystead_stream::{Error, Result};
use regex::{Regex, RegexBuilder};
use std::ops::Range;
use translate::{BEFORE_BREAK, POSSESSIVE, translate};

/// The memory of one compiled pattern.
const MAX_COMPILED_BYTES: usize = 4 << 20;

/// Compiles `regex`, which was made of the user's `source`.
pub(super) fn compile(regex: &str, source: &str) -> Result<Regex> {
    RegexBuilder::new(regex).size_limit(MAX_COMPILED_BYTES).build().map_err(|error| {
        invalid(source, error.to_string().lines().last().unwrap_or_default().trim_start_matches("error: "))
    })
}

fn invalid(source: &str, reason: &str) -> Error {
    Error::failed(format!("the pattern {} is not valid: {reason}", quoted(source)))
        .with_remedy("see docs/SQL-FUNCTIONS.md for the syntax")
}

pub(super) struct JavaRegex {
    usual: Compiled,
    /// For a text that ends with a line break, in front of which `$` matches too.
    with_break: Option<Compiled>,
    /// Whether every match starts a line. In Java no line starts at the end of the text.
    starts_line: bool,
}

struct Compiled {
    regex: Regex,
    /// The indexes of the user's groups.
    groups: Vec<usize>,
    /// The groups in which a `$` takes the last line break, which is not part of the match.
    breaks: Vec<usize>,
    /// The groups of possessive repetitions, each with its own expression.
    possessive: Vec<(usize, Regex)>,
}

/// Where a match is, and the group that was asked for.
pub(super) struct Found<'a> {
    pub(super) range: Range<usize>,
    pub(super) group: Option<&'a str>,
}

impl JavaRegex {
    pub(super) fn new(source: &str) -> Result<JavaRegex> {
        let translated = |with_break| translate(source, with_break).map_err(|reason| invalid(source, reason));
        let (usual, with_break) = (translated(false)?, translated(true)?);
        Ok(JavaRegex {
            usual: Compiled::new(&usual, source)?,
            with_break: (with_break.regex != usual.regex).then(|| Compiled::new(&with_break, source)).transpose()?,
            starts_line: usual.starts_line,
        })
    }

    pub(super) fn has_group(&self, group: usize) -> bool {
        group < self.usual.groups.len()
    }

    fn compiled_for(&self, text: &str) -> &Compiled {
        let has_break = || text.ends_with(['\n', '\r', '\u{85}', '\u{2028}', '\u{2029}']);
        self.with_break.as_ref().filter(|_| has_break()).unwrap_or(&self.usual)
    }

    pub(super) fn is_match(&self, text: &str) -> Result<bool> {
        match self.usual.possessive.is_empty() && !self.starts_line {
            true => Ok(self.compiled_for(text).regex.is_match(text)),
            false => Ok(self.first(text, 0)?.is_some()),
        }
    }

    pub(super) fn first<'a>(&self, text: &'a str, group: usize) -> Result<Option<Found<'a>>> {
        self.all(text, group).next().transpose()
    }

    /// Unlike the crate's iterators, this finds an empty match directly behind another match.
    pub(super) fn all<'a>(&self, text: &'a str, group: usize) -> impl Iterator<Item = Result<Found<'a>>> {
        let (compiled, mut next) = (self.compiled_for(text), Some(0));
        std::iter::from_fn(move || {
            let found = compiled.find(text, next.take()?, group).transpose()?;
            if let Ok(Found { range, .. }) = &found {
                if self.starts_line && range.start == text.len() {
                    return None;
                }
                let step =
                    if range.is_empty() { text[range.end..].chars().next().map(char::len_utf8) } else { Some(0) };
                next = step.map(|step| range.end + step);
            }
            Some(found)
        })
    }

    /// At most `limit` parts between the matches. An empty match at the start separates nothing.
    pub(super) fn split<'a>(&self, text: &'a str, limit: usize) -> Result<Vec<&'a str>> {
        let (mut parts, mut start) = (Vec::new(), 0);
        for found in self.all(text, 0).filter(|found| !matches!(found, Ok(at) if at.range.end == 0)).take(limit - 1) {
            let range = found?.range;
            parts.push(&text[start..range.start]);
            start = range.end;
        }
        parts.push(&text[start..]);
        Ok(parts)
    }
}

impl Compiled {
    fn new(translated: &translate::Translated, source: &str) -> Result<Compiled> {
        let regex = compile(&translated.regex, source)?;
        let (mut groups, mut breaks, mut possessive) = (Vec::new(), Vec::new(), Vec::new());
        for (at, name) in regex.capture_names().enumerate() {
            let repetition =
                |name: &str| translated.possessive.get(name.strip_prefix(POSSESSIVE)?.parse::<usize>().ok()?);
            match name.and_then(repetition) {
                Some(repetition) => possessive.push((at, compile(repetition, source)?)),
                None if name.is_some_and(|name| name.starts_with(BEFORE_BREAK)) => breaks.push(at),
                None => groups.push(at),
            }
        }
        Ok(Compiled { regex, groups, breaks, possessive })
    }

    #[inline]
    fn find<'a>(&self, text: &'a str, start: usize, group: usize) -> Result<Option<Found<'a>>> {
        if group == 0 && self.breaks.is_empty() && self.possessive.is_empty() {
            let found = self.regex.find_at(text, start);
            return Ok(found.map(|found| Found { range: found.range(), group: Some(found.as_str()) }));
        }
        let Some(groups) = self.regex.captures_at(text, start) else { return Ok(None) };
        // A greedy repetition that gave nothing back has matched as a possessive one would.
        for (at, alone) in &self.possessive {
            if groups
                .get(*at)
                .is_some_and(|taken| alone.find_at(text, taken.start()).map(|most| most.end()) != Some(taken.end()))
            {
                return Err(Error::failed(format!("a possessive quantifier cannot be applied to {}", quoted(text)))
                    .with_remedy("write the pattern without *+, ++ and ?+"));
            }
        }
        let end = self.breaks.iter().find_map(|at| groups.get(*at)).map_or(text.len(), |taken| taken.start());
        let range = |at: usize| groups.get(at).map(|found| found.start().min(end)..found.end().min(end));
        let group = self.groups.get(group).and_then(|at| range(*at)).map(|range| &text[range]);
        Ok(range(0).map(|range| Found { range, group }))
    }
}
