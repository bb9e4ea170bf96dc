//! Makes Lua's pattern functions interruptible.
//!
//! Lua matches in C, where no hook runs, and a short pattern can backtrack for years. So each search first runs here,
//! in the same order of steps, and is passed on to Lua only if it ends. The results and errors are all Lua's.

/// The search was told to stop.
#[derive(Debug, PartialEq)]
pub(super) struct Stopped;

const MAX_CAPTURES: usize = 32;

#[derive(Clone, Copy)]
enum Item<'a> {
    One(Class<'a>),
    /// `?`, `*` or `+`.
    Longest {
        class: Class<'a>,
        least: usize,
        most: usize,
    },
    /// `-`.
    Shortest(Class<'a>),
    Open(usize),
    Close(usize),
    /// `%1` to `%9`. `None` names a position, which no text equals.
    Captured(Option<usize>),
    Balanced(u8, u8),
    Frontier(Class<'a>),
    End,
}

/// The text of a class: a byte, `.`, an escape, or a set with its brackets.
#[derive(Clone, Copy)]
struct Class<'a>(&'a [u8]);

impl<'a> Class<'a> {
    fn split(pattern: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let length = match pattern {
            [b'%', ..] => 2,
            [b'[', rest @ ..] => {
                let mut at = 1 + usize::from(rest.starts_with(b"^"));
                // The first member may be a bracket.
                loop {
                    at += 1 + usize::from(*pattern.get(at)? == b'%');
                    if *pattern.get(at)? == b']' {
                        break at + 1;
                    }
                }
            }
            _ => 1,
        };
        pattern.split_at_checked(length).map(|(class, rest)| (Class(class), rest))
    }

    fn has(self, byte: u8) -> bool {
        match self.0 {
            b"." => true,
            [b'%', name] => is_named(*name, byte),
            [b'[', b'^', members @ .., b']'] => !is_member(members, byte),
            [b'[', members @ .., b']'] => is_member(members, byte),
            literal => literal == [byte],
        }
    }
}

fn is_member(mut members: &[u8], byte: u8) -> bool {
    loop {
        let (is_found, rest) = match members {
            [] => return false,
            // After a range that ends in `%`, Lua takes the closing bracket as escaped.
            [b'%'] => return byte == b']',
            [b'%', name, rest @ ..] => (is_named(*name, byte), rest),
            [first, b'-', last, rest @ ..] => ((*first..=*last).contains(&byte), rest),
            [member, rest @ ..] => (*member == byte, rest),
        };
        if is_found {
            return true;
        }
        members = rest;
    }
}

fn is_named(name: u8, byte: u8) -> bool {
    let is_in = match name.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => matches!(byte, b'\t'..=b'\r' | b' '),
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return name == byte,
    };
    is_in == name.is_ascii_lowercase()
}

/// The items up to the first mistake. Lua raises its error when a search gets there, which ends the search too.
fn parse(pattern: &[u8]) -> Vec<Item<'_>> {
    let mut rest = &pattern[..memchr::memchr(0, pattern).unwrap_or(pattern.len())];
    let (mut items, mut open, mut is_position) = (Vec::new(), Vec::new(), Vec::new());
    loop {
        let next = match rest {
            [b'(', after @ ..] if is_position.len() < MAX_CAPTURES => {
                let capture = is_position.len();
                is_position.push(after.starts_with(b")"));
                open.push(capture);
                Some((Item::Open(capture), after))
            }
            [b')', after @ ..] => open.pop().map(|capture| (Item::Close(capture), after)),
            [b'%', b'b', first, last, after @ ..] => Some((Item::Balanced(*first, *last), after)),
            [b'%', b'f', b'[', ..] => Class::split(&rest[2..]).map(|(class, after)| (Item::Frontier(class), after)),
            [b'%', digit @ b'1'..=b'9', after @ ..] => {
                let capture = usize::from(digit - b'1');
                let closed = is_position.get(capture).filter(|_| !open.contains(&capture));
                closed.map(|is_position| (Item::Captured((!is_position).then_some(capture)), after))
            }
            [] | [b'(', ..] | [b'%', b'b' | b'f' | b'0', ..] => None,
            [b'$'] => Some((Item::End, &rest[1..])),
            _ => Class::split(rest).map(|(class, after)| match after {
                [b'?', after @ ..] => (Item::Longest { class, least: 0, most: 1 }, after),
                [b'*', after @ ..] => (Item::Longest { class, least: 0, most: usize::MAX }, after),
                [b'+', after @ ..] => (Item::Longest { class, least: 1, most: usize::MAX }, after),
                [b'-', after @ ..] => (Item::Shortest(class), after),
                _ => (Item::One(class), after),
            }),
        };
        let Some((item, after)) = next else { return items };
        items.push(item);
        rest = after;
    }
}

/// A repetition that can still take another length.
struct Choice {
    item: usize,
    /// Where its shortest match ends.
    least: usize,
    /// Where the match that is being tried ends.
    end: usize,
}

struct Search<'a> {
    text: &'a [u8],
    items: Vec<Item<'a>>,
    must_stop: &'a dyn Fn() -> bool,
    captures: [(usize, usize); MAX_CAPTURES],
    choices: Vec<Choice>,
}

impl Search<'_> {
    fn check(&self) -> Result<(), Stopped> {
        if (self.must_stop)() { Err(Stopped) } else { Ok(()) }
    }

    fn takes(&self, class: Class<'_>, at: usize) -> bool {
        self.text.get(at).is_some_and(|byte| class.has(*byte))
    }

    /// The end of the match that starts here.
    fn match_at(&mut self, mut at: usize) -> Result<Option<usize>, Stopped> {
        self.choices.clear();
        let mut item = 0;
        while item < self.items.len() {
            self.check()?;
            let next = self.step(item, at)?.map(|end| (item, end)).or_else(|| self.backtrack());
            let Some((matched, end)) = next else { return Ok(None) };
            (item, at) = (matched + 1, end);
        }
        Ok(Some(at))
    }

    /// The end of the item's preferred match.
    fn step(&mut self, item: usize, at: usize) -> Result<Option<usize>, Stopped> {
        let rest = &self.text[at..];
        let length = match self.items[item] {
            Item::One(class) => self.takes(class, at).then_some(1),
            Item::Longest { class, least, most } => {
                let mut length = 0;
                while length < most && self.takes(class, at + length) {
                    self.check()?;
                    length += 1;
                }
                self.choices.push(Choice { item, least: at + least, end: at + length });
                (length >= least).then_some(length)
            }
            Item::Shortest(_) => {
                self.choices.push(Choice { item, least: at, end: at });
                Some(0)
            }
            Item::Open(capture) => {
                self.captures[capture].0 = at;
                Some(0)
            }
            Item::Close(capture) => {
                self.captures[capture].1 = at;
                Some(0)
            }
            Item::Captured(capture) => {
                let text = capture.map(|capture| &self.text[self.captures[capture].0..self.captures[capture].1]);
                text.filter(|text| rest.starts_with(text)).map(<[u8]>::len)
            }
            Item::Balanced(first, last) => rest.strip_prefix(&[first]).and_then(|inside| {
                let mut depth = 1;
                let closes = |byte: &u8| {
                    depth += if *byte == last { -1 } else { i32::from(*byte == first) };
                    depth == 0
                };
                inside.iter().position(closes).map(|length| length + 2)
            }),
            Item::Frontier(class) => {
                let (before, after) = (self.text[..at].last().unwrap_or(&0), rest.first().unwrap_or(&0));
                (!class.has(*before) && class.has(*after)).then_some(0)
            }
            Item::End => rest.is_empty().then_some(0),
        };
        Ok(length.map(|length| at + length))
    }

    /// Gives the latest repetition that has one its next length. Returns that item and its new end.
    fn backtrack(&mut self) -> Option<(usize, usize)> {
        loop {
            let Choice { item, least, end } = self.choices.pop()?;
            let end = match self.items[item] {
                Item::Shortest(class) if self.takes(class, end) => end + 1,
                Item::Longest { .. } if end > least => end - 1,
                _ => continue,
            };
            self.choices.push(Choice { item, least, end });
            return Some((item, end));
        }
    }
}

/// Searches for up to `count` matches from `start` on, as `gsub` does. Returns where the next search would start, or
/// `None` if there were fewer matches. An anchored pattern, given without its `^`, is tried once.
pub(super) fn rehearse(
    text: &[u8],
    pattern: &[u8],
    (mut start, mut count): (usize, usize),
    is_anchored: bool,
    must_stop: &dyn Fn() -> bool,
) -> Result<Option<usize>, Stopped> {
    let mut search =
        Search { text, items: parse(pattern), must_stop, captures: [(0, 0); MAX_CAPTURES], choices: Vec::new() };
    while count > 0 && start <= text.len() {
        let end = search.match_at(start)?;
        count -= usize::from(end.is_some());
        start = end.unwrap_or(0).max(start + 1);
        if is_anchored {
            break;
        }
    }
    Ok((count == 0).then_some(start))
}

#[cfg(test)]
mod tests {
    use super::*;
    use mlua::{Function, Lua};
    use rand::prelude::*;

    #[test]
    fn a_search_ends_where_luas_does() {
        let pieces = "a b a b . %a %A %d %s %p %z [ab] [^a] []a] [a-c] [a-] [%d] [a-%%] * * + - - ? ( ) () (a*) (.) \
                      %1 %2 %bab %b() %f[a] %f[%z] $ % [ ] ^";
        let pieces: Vec<&str> = pieces.split(' ').collect();
        let lua = Lua::new();
        let find: Function = lua.load("string.find").eval().unwrap();
        let mut random = StdRng::seed_from_u64(1);
        let mut matches = 0;
        for _ in 0..30_000 {
            let pattern: String =
                (0..random.random_range(1..6)).map(|_| *pieces.choose(&mut random).unwrap()).collect();
            let letters = ['a', 'a', 'a', 'b', 'b', '1', '\x0b', '(', ')', ']', '-', '\0'];
            let text: String = (0..random.random_range(0..8)).map(|_| letters.choose(&mut random).unwrap()).collect();
            let unanchored = pattern.strip_prefix('^');
            let items = unanchored.unwrap_or(&pattern).as_bytes();
            let ours = rehearse(text.as_bytes(), items, (0, 1), unanchored.is_some(), &|| false).unwrap();
            // Without a special character Lua would search for plain text.
            if !pattern.contains(|letter| "^$*+?.([%-".contains(letter)) {
                continue;
            }
            match find.call::<(Option<usize>, Option<usize>)>((text.as_str(), pattern.as_str())) {
                Ok((first, last)) => assert_eq!(ours, first.max(last), "{pattern:?} in {text:?}"),
                Err(error) => assert!(ours.is_some(), "{pattern:?} in {text:?}: {error}"),
            }
            matches += usize::from(ours.is_some());
        }
        assert!(matches > 3_000, "{matches}");
    }
}
