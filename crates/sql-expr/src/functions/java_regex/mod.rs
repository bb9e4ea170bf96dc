//! Java's regular expressions, translated for a [`Search`].

mod classes;
mod translate;

use super::search::{Found, Search, invalid};
use crate::budget;
use keystead_stream::Result;
use translate::translate;

pub(super) struct JavaRegex {
    usual: Compiled,
    /// For a text that ends with a line break, in front of which `$` matches too.
    with_break: Option<Compiled>,
    /// Whether every match starts a line. In Java no line starts at the end of the text.
    starts_line: bool,
}

struct Compiled {
    search: Search,
    /// The indexes of the user's groups.
    groups: Vec<usize>,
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
        match self.starts_line {
            true => Ok(self.first(text, 0)?.is_some()),
            false => self.compiled_for(text).search.is_match(text),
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
        let search = Search::new(&translated.regex, source)?;
        Ok(Compiled { groups: search.groups(), search })
    }

    #[inline]
    fn find<'a>(&self, text: &'a str, start: usize, group: usize) -> Result<Option<Found<'a>>> {
        // Each of many searches may read the whole text.
        if start > 0 {
            budget::check()?;
        }
        match self.groups.get(group) {
            Some(group) => self.search.find(text, start, *group),
            None => Ok(self.search.find(text, start, 0)?.map(|found| Found { group: None, ..found })),
        }
    }
}
