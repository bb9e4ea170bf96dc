//! Searches with a regular expression in the syntax of the `regex` crate, such that a cancellation ends them.
//!
//! The crate cannot be interrupted, and may take a step for each state of the pattern at each byte of the text. It gets
//! the searches in which that product is small. The others go to a lazy DFA that gives up early, and then to [`threads`].

mod threads;

use crate::data::text::quoted;
use keystead_stream::{Error, Result};
use parking_lot::Mutex;
use regex::{Regex, RegexBuilder};
use regex_automata::nfa::thompson::NFA;
use regex_automata::{Input, hybrid};
use std::ops::Range;
use std::sync::OnceLock;
use threads::Program;

/// The memory of one compiled pattern. Java's classes take up to three times as much as the crate's own.
const MAX_COMPILED_BYTES: usize = 12 << 20;
/// A text up to this length is searched quickly with any pattern.
const SHORT_BYTES: usize = 1 << 10;
const MAX_UNCHECKED_STEPS: usize = 1 << 27;

/// A group whose name starts with this keeps its first match, and gives nothing back.
pub(super) const ATOMIC: &str = "_atomic.";
/// The same, for `*` or `+` of one character. From anywhere inside its match it has the same end.
pub(super) const ATOMIC_RUN: &str = "_atomic.run.";
/// A group whose name starts with this takes the rest of the text, which is not part of the match.
pub(super) const AHEAD: &str = "_ahead.";

pub(super) struct Search {
    /// It takes atomic groups for plain ones, so it finds too much.
    regex: Regex,
    has_atomic: bool,
    ahead: Vec<usize>,
    /// Only long texts and atomic groups need these.
    program: OnceLock<Result<Program>>,
    dfa: OnceLock<Option<(hybrid::regex::Regex, Mutex<hybrid::regex::Cache>)>>,
}

/// Where a match is, and the group that was asked for.
pub(super) struct Found<'a> {
    pub(super) range: Range<usize>,
    pub(super) group: Option<&'a str>,
}

impl<'a> Found<'a> {
    /// Cuts off what follows `ahead`.
    fn new(text: &'a str, range: Range<usize>, group: Option<Range<usize>>, ahead: Option<usize>) -> Self {
        let end = ahead.unwrap_or(text.len());
        let cut = |range: Range<usize>| range.start.min(end)..range.end.min(end);
        Found { range: cut(range), group: group.map(|group| &text[cut(group)]) }
    }
}

pub(super) fn invalid(source: &str, reason: &str) -> Error {
    Error::failed(format!("the pattern {} is not valid: {reason}", quoted(source)))
        .with_remedy("see docs/SQL-FUNCTIONS.md for the syntax")
}

impl Search {
    /// Compiles `regex`, which was made of the user's `source`.
    pub(super) fn new(regex: &str, source: &str) -> Result<Search> {
        let regex = RegexBuilder::new(regex).size_limit(MAX_COMPILED_BYTES).build().map_err(|error| {
            invalid(source, error.to_string().lines().last().unwrap_or_default().trim_start_matches("error: "))
        })?;
        let named = |prefix| -> Vec<usize> {
            let names = regex.capture_names().enumerate();
            names.filter(|(_, name)| name.is_some_and(|name| name.starts_with(prefix))).map(|(at, _)| at).collect()
        };
        let (has_atomic, ahead) = (!named(ATOMIC).is_empty(), named(AHEAD));
        Ok(Search { regex, has_atomic, ahead, program: OnceLock::new(), dfa: OnceLock::new() })
    }

    /// The indexes of the groups without a special meaning, starting with the whole match.
    pub(super) fn groups(&self) -> Vec<usize> {
        let is_plain =
            |name: Option<&str>| !name.is_some_and(|name| name.starts_with(ATOMIC) || name.starts_with(AHEAD));
        self.regex.capture_names().enumerate().filter(|(_, name)| is_plain(*name)).map(|(at, _)| at).collect()
    }

    #[inline]
    pub(super) fn is_match(&self, text: &str) -> Result<bool> {
        match !self.has_atomic && self.is_quick(text.len())? {
            true => Ok(self.regex.is_match(text)),
            false => Ok(self.find(text, 0, 0)?.is_some()),
        }
    }

    /// The first match at or behind `start`.
    #[inline]
    pub(super) fn find<'a>(&self, text: &'a str, start: usize, group: usize) -> Result<Option<Found<'a>>> {
        let (is_quick, is_plain) = (self.is_quick(text.len() - start)?, group == 0 && self.ahead.is_empty());
        if is_quick && !self.has_atomic && !is_plain {
            return Ok(self.regex.captures_at(text, start).map(|groups| {
                let ahead = self.ahead.iter().find_map(|at| groups.get(*at)).map(|taken| taken.start());
                Found::new(text, groups.get_match().range(), groups.get(group).map(|group| group.range()), ahead)
            }));
        }
        let located = match is_quick {
            true => Some(self.regex.find_at(text, start).map(|found| found.range())),
            false => self.locate(text, start),
        };
        match located {
            Some(None) => Ok(None),
            Some(Some(range)) if is_plain && !self.has_atomic => {
                Ok(Some(Found::new(text, range.clone(), Some(range), None)))
            }
            _ => self.program()?.find(text, located.flatten().map_or(start, |range| range.start), group),
        }
    }

    #[inline]
    fn is_quick(&self, bytes: usize) -> Result<bool> {
        Ok(bytes <= SHORT_BYTES || self.program()?.states().saturating_mul(bytes) <= MAX_UNCHECKED_STEPS)
    }

    fn program(&self) -> Result<&Program> {
        let source = self.regex.as_str();
        let compile = || NFA::new(source).map(Program::new).map_err(|error| invalid(source, &error.to_string()));
        self.program.get_or_init(compile).as_ref().map_err(Error::clone)
    }

    /// Searches in linear time. `None` if the DFA has filled its cache, or has met a word boundary outside of ASCII.
    fn locate(&self, text: &str, start: usize) -> Option<Option<Range<usize>>> {
        let build = || {
            let config = hybrid::dfa::Config::new().minimum_cache_clear_count(Some(0)).unicode_word_boundary(true);
            let dfa = hybrid::regex::Regex::builder().dfa(config).build(self.regex.as_str()).ok()?;
            let cache = Mutex::new(dfa.create_cache());
            Some((dfa, cache))
        };
        let (dfa, cache) = self.dfa.get_or_init(build).as_ref()?;
        let mut cache = cache.lock();
        let found = dfa.try_search(&mut cache, &Input::new(text).range(start..));
        found.inspect_err(|_| cache.reset(dfa)).ok().map(|found| found.map(|found| found.range()))
    }
}
