//! Redis's glob patterns, matched without recursion and within a budget.

use crate::args::{Fail, Result, refuse};
use crate::limits::MAX_MATCH_STEPS;

const TOO_SLOW: Fail = refuse("ERR pattern matching exceeds its limit of steps; use shorter patterns or names");
/// Enough for any ordinary pattern, however many names there are.
const STEPS_PER_BYTE: usize = 4;
/// Bytes that a substring search or a copy gets through in the time of one step.
const BYTES_PER_STEP: usize = 32;
/// What it takes to prepare a substring search.
const SEARCH_STEPS: usize = 8;
/// About a millisecond.
const SLICE_STEPS: usize = 1 << 18;

/// The steps that are left. A match can take the product of both lengths, on a thread that serves other requests.
pub(crate) struct Matcher(usize);

/// How far a match has come, as offsets into the pattern and the text.
#[derive(Clone, Copy, Default)]
pub(crate) struct Progress {
    at: (usize, usize),
    /// The last star, which is the only one that ever needs to take more, and the text behind what it has taken.
    star: Option<(usize, usize)>,
}

impl Matcher {
    /// A budget for matching these names.
    pub(crate) fn new<N: AsRef<[u8]>>(names: impl IntoIterator<Item = N>) -> Self {
        Matcher(MAX_MATCH_STEPS + STEPS_PER_BYTE * names.into_iter().map(|name| name.as_ref().len()).sum::<usize>())
    }

    /// A budget for one slice of work that continues later.
    pub(crate) fn slice() -> Self {
        Matcher(SLICE_STEPS)
    }

    fn spend(&mut self, steps: usize) {
        self.0 = self.0.saturating_sub(steps);
    }

    /// Accounts for searching or copying so many bytes.
    pub(crate) fn spend_bytes(&mut self, bytes: usize) {
        self.spend(1 + bytes / BYTES_PER_STEP);
    }

    /// Whether `text` matches a pattern with `*`, `?`, `[a-z]`, `[^a]` and backslash escapes.
    pub(crate) fn matches(&mut self, pattern: &[u8], text: &[u8]) -> Result<bool> {
        self.resume(pattern, text, &mut Progress::default()).ok_or(TOO_SLOW)
    }

    /// Continues a match. Returns `None` if the steps run out first.
    pub(crate) fn resume(&mut self, whole_pattern: &[u8], whole_text: &[u8], progress: &mut Progress) -> Option<bool> {
        let Progress { at, star } = progress;
        while self.0 > 0 {
            let (pattern, text) = (&whole_pattern[at.0..], &whole_text[at.1..]);
            if let [b'*', rest @ ..] = pattern {
                // The plain bytes behind a star are found in linear time.
                let plain =
                    rest.iter().take(text.len() + 1).take_while(|byte| !matches!(byte, b'*' | b'?' | b'[' | b'\\'));
                let (plain, rest) = rest.split_at(plain.count());
                self.spend(if plain.is_empty() { 1 } else { SEARCH_STEPS + plain.len() });
                if rest.is_empty() {
                    return Some(text.ends_with(plain));
                }
                let found = if plain.is_empty() { Some(0) } else { memchr::memmem::find(text, plain) };
                self.spend_bytes(found.unwrap_or(text.len()));
                let Some(skipped) = found else { return Some(false) };
                *star = Some((at.0, at.1 + skipped));
                *at = (at.0 + 1 + plain.len(), at.1 + skipped + plain.len());
                continue;
            }
            let Some(byte) = text.first() else { return Some(pattern.is_empty()) };
            let (is_match, rest) = step(pattern, *byte);
            self.spend(pattern.len() - rest.len());
            *at = match *star {
                _ if is_match => (whole_pattern.len() - rest.len(), at.1 + 1),
                Some((star, from)) => (star, from + 1),
                None => return Some(false),
            };
        }
        None
    }
}

/// Whether the pattern's first element matches the byte, and the rest of the pattern.
fn step(pattern: &[u8], byte: u8) -> (bool, &[u8]) {
    let (is_negated, mut class) = match pattern {
        [] => return (false, pattern),
        [b'?', rest @ ..] => return (true, rest),
        [b'[', b'^', class @ ..] => (true, class),
        [b'[', class @ ..] => (false, class),
        [b'\\', literal, rest @ ..] | [literal, rest @ ..] => return (*literal == byte, rest),
    };
    let mut found = false;
    loop {
        let (low, high, rest) = match class {
            [] => return (found != is_negated, class),
            [b']', rest @ ..] => return (found != is_negated, rest),
            [b'\\', literal, rest @ ..] => (literal, literal, rest),
            [from, b'-', to, rest @ ..] => (from.min(to), from.max(to), rest),
            [literal, rest @ ..] => (literal, literal, rest),
        };
        found |= (*low..=*high).contains(&byte);
        class = rest;
    }
}
