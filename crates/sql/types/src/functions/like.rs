//! `LIKE` and `ILIKE`. The parts between the `%`s are found one after the other, each as early as possible.

use crate::budget;
use crate::data::text::quoted;
use foldhash::HashMap;
use keystead_stream::{Error, Result};
use memchr::memmem::Finder;
use regex_syntax::hir::{ClassUnicode, ClassUnicodeRange};

/// A search that may be repeated at each position looks only for so many bytes. Comparing the rest is much faster.
const MAX_REPEATED_BYTES: usize = 16;

pub(super) struct Like {
    first: Part,
    /// Each with a search for the start of its first text.
    middle: Vec<(Part, Box<Finder<'static>>)>,
    /// `None` without a `%`.
    last: Option<Part>,
    /// For `ILIKE`: the letter that stands for each case of the pattern's letters.
    cases: Option<HashMap<char, char>>,
}

/// Texts, each behind a number of `_`s.
struct Part {
    pieces: Vec<(usize, String)>,
    letters: usize,
}

impl Part {
    /// `None` is a `_`.
    fn new(letters: &[Option<char>]) -> Part {
        let mut pieces = vec![(0, String::new())];
        for letter in letters {
            match (letter, pieces.last_mut()) {
                (Some(letter), Some((_, text))) => text.push(*letter),
                (None, Some((skipped, text))) if text.is_empty() => *skipped += 1,
                _ => pieces.push((1, String::new())),
            }
        }
        Part { pieces, letters: letters.len() }
    }

    /// What follows the first occurrence.
    fn find<'a>(&self, finder: &Finder<'_>, text: &'a str) -> Result<Option<&'a str>> {
        let mut rest = skip(text, self.pieces[0].0);
        while let Some(found) = rest.and_then(|rest| Some(&rest[finder.find(rest.as_bytes())?..])) {
            if let Some(after) =
                found.strip_prefix(self.pieces[0].1.as_str()).and_then(|rest| strip(&self.pieces[1..], rest))
            {
                return Ok(Some(after));
            }
            budget::check()?;
            rest = skip(found, 1);
        }
        Ok(None)
    }
}

fn skip(text: &str, letters: usize) -> Option<&str> {
    let mut rest = text.chars();
    letters.checked_sub(1).map_or(Some(text), |last| rest.nth(last).map(|_| rest.as_str()))
}

fn strip<'a>(pieces: &[(usize, String)], text: &'a str) -> Option<&'a str> {
    pieces.iter().try_fold(text, |rest, (skipped, piece)| skip(rest, *skipped)?.strip_prefix(piece.as_str()))
}

/// Notes the cases of a letter, and returns the lowest.
fn add_cases(cases: &mut HashMap<char, char>, letter: char) -> char {
    if !cases.contains_key(&letter) {
        let mut class = ClassUnicode::new([ClassUnicodeRange::new(letter, letter)]);
        class.case_fold_simple();
        let all = class.iter().flat_map(|range| range.start()..=range.end());
        cases.extend(all.map(|case| (case, class.ranges()[0].start())));
    }
    cases[&letter]
}

pub(super) fn ends_with_escape(pattern: &str) -> Error {
    Error::failed(format!("the pattern {} ends with its escape", quoted(pattern)))
}

impl Like {
    pub(super) fn new(pattern: &str, escape: Option<char>, ignores_case: bool) -> Result<Like> {
        let (mut parts, mut part, mut letters) = (Vec::new(), Vec::new(), pattern.chars());
        let mut cases = ignores_case.then(HashMap::default);
        while let Some(letter) = letters.next() {
            let plain = match letter {
                _ if Some(letter) == escape => Some(letters.next().ok_or_else(|| ends_with_escape(pattern))?),
                '%' => {
                    parts.push(Part::new(&std::mem::take(&mut part)));
                    continue;
                }
                '_' => None,
                _ => Some(letter),
            };
            part.push(plain.map(|letter| cases.as_mut().map_or(letter, |cases| add_cases(cases, letter))));
        }
        let (mut parts, last) = (parts.into_iter(), Part::new(&part));
        let Some(first) = parts.next() else { return Ok(Like { first: last, middle: Vec::new(), last: None, cases }) };
        let with_finder = |part: Part| {
            let text = &part.pieces[0].1;
            let length = if part.pieces.len() == 1 { text.len() } else { text.floor_char_boundary(MAX_REPEATED_BYTES) };
            let finder = Box::new(Finder::new(&text[..length]).into_owned());
            (part, finder)
        };
        let middle = parts.filter(|part| part.letters > 0).map(with_finder).collect();
        Ok(Like { first, middle, last: Some(last), cases })
    }

    pub(super) fn is_match(&self, text: &str) -> Result<bool> {
        let Some(cases) = &self.cases else { return self.is_exact_match(text) };
        let lowest = |letter: char| match letter.is_ascii() {
            true => letter.to_ascii_uppercase(),
            false => cases.get(&letter).copied().unwrap_or(letter),
        };
        self.is_exact_match(&if text.is_ascii() {
            text.to_ascii_uppercase()
        } else {
            text.chars().map(lowest).collect()
        })
    }

    fn is_exact_match(&self, text: &str) -> Result<bool> {
        let Some(mut rest) = strip(&self.first.pieces, text) else { return Ok(false) };
        let Some(last) = &self.last else { return Ok(rest.is_empty()) };
        if let Some(before) = last.letters.checked_sub(1) {
            match rest.char_indices().nth_back(before) {
                Some((at, _)) if strip(&last.pieces, &rest[at..]).is_some() => rest = &rest[..at],
                _ => return Ok(false),
            }
        }
        for (part, finder) in &self.middle {
            let Some(after) = part.find(finder, rest)? else { return Ok(false) };
            rest = after;
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::prelude::*;

    #[test]
    fn it_agrees_with_a_regular_expression() {
        let mut random = StdRng::seed_from_u64(1);
        let mut word = |letters: &str| -> String {
            (0..random.random_range(0..7)).filter_map(|_| letters.chars().choose(&mut random)).collect()
        };
        for flags in ["s", "si"].repeat(300) {
            let pattern = word("%%%__aaKσ");
            let regex = format!("(?{flags})^{}$", pattern.replace('%', ".*").replace('_', "."));
            let (regex, like) = (regex::Regex::new(&regex).unwrap(), Like::new(&pattern, None, flags == "si").unwrap());
            for text in (0..40).map(|_| word("aaaAkK\u{212A}σςΣ\n")) {
                assert_eq!(like.is_match(&text), Ok(regex.is_match(&text)), "{text:?} {pattern} {flags}");
            }
        }
    }
}
