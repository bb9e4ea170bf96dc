//! Java's regular expressions, translated for a [`Search`] or, if they need it, for backtracking.

mod backtrack;
mod classes;
mod program;
mod translate;

use super::search::{Found, Search, invalid};
use crate::budget;
use keystead_stream::Result;
use program::Program;
use translate::{Target, translate};

pub(super) struct JavaRegex {
    usual: Compiled,
    /// For a text that ends with a line break, in front of which `$` matches too.
    with_break: Option<Compiled>,
    /// Whether every match starts a line. In Java no line starts at the end of the text.
    starts_line: bool,
}

enum Compiled {
    /// With the indexes of the user's groups.
    Linear(Box<Search>, Vec<usize>),
    Backtracking(Program),
}

impl JavaRegex {
    pub(super) fn new(source: &str) -> Result<JavaRegex> {
        let translated = |target| translate(source, target).map_err(|reason| invalid(source, reason));
        let usual = translated(Target::Linear)?;
        let starts_line = usual.starts_line;
        if usual.backtracks {
            let program = Program::new(&translated(Target::Backtracking)?.regex, usual.groups + 1);
            let usual = Compiled::Backtracking(program.map_err(|reason| invalid(source, &reason))?);
            return Ok(JavaRegex { usual, with_break: None, starts_line });
        }
        let with_break = translated(Target::WithBreak)?;
        Ok(JavaRegex {
            usual: Compiled::new(&usual, source)?,
            with_break: (with_break.regex != usual.regex).then(|| Compiled::new(&with_break, source)).transpose()?,
            starts_line,
        })
    }

    pub(super) fn has_group(&self, group: usize) -> bool {
        match &self.usual {
            Compiled::Linear(_, groups) => group < groups.len(),
            Compiled::Backtracking(program) => group < program.groups,
        }
    }

    fn compiled_for(&self, text: &str) -> &Compiled {
        let has_break = || text.ends_with(['\n', '\r', '\u{85}', '\u{2028}', '\u{2029}']);
        self.with_break.as_ref().filter(|_| has_break()).unwrap_or(&self.usual)
    }

    pub(super) fn is_match(&self, text: &str) -> Result<bool> {
        match self.compiled_for(text) {
            Compiled::Linear(search, _) if !self.starts_line => search.is_match(text),
            _ => Ok(self.first(text, 0)?.is_some()),
        }
    }

    pub(super) fn first<'a>(&self, text: &'a str, group: usize) -> Result<Option<Found<'a>>> {
        self.all(text, group).next().transpose()
    }

    /// Unlike the crate's iterators, this finds an empty match directly behind another match.
    pub(super) fn all<'a>(&self, text: &'a str, group: usize) -> impl Iterator<Item = Result<Found<'a>>> {
        let (compiled, mut next, mut steps) = (self.compiled_for(text), Some(0), backtrack::allowance(text));
        std::iter::from_fn(move || {
            let found = compiled.find(text, next.take()?, group, &mut steps).transpose()?;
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
        let search = Search::new(&translated.regex, source)?;
        let groups = search.groups();
        Ok(Compiled::Linear(Box::new(search), groups))
    }

    #[inline]
    fn find<'a>(&self, text: &'a str, start: usize, group: usize, steps: &mut usize) -> Result<Option<Found<'a>>> {
        // Each of many searches may read the whole text.
        if start > 0 {
            budget::check()?;
        }
        let (search, groups) = match self {
            Compiled::Linear(search, groups) => (search, groups),
            Compiled::Backtracking(program) => return backtrack::find(program, text, start, group, steps),
        };
        match groups.get(group) {
            Some(group) => search.find(text, start, *group),
            None => Ok(search.find(text, start, 0)?.map(|found| Found { group: None, ..found })),
        }
    }
}
