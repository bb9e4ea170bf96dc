//! Rewrites a pattern from Java's syntax into that of the `regex` crate.
//!
//! The flags mean other things there, so they are applied here. What only the crate knows is passed on.

use super::classes;
use super::program::{GROUP, LOOKAROUND, REFERENCES};
use crate::functions::search::{AHEAD, ATOMIC, ATOMIC_RUN};
use std::collections::BTreeMap;
use std::fmt::Write;

type Outcome<T = ()> = Result<T, &'static str>;

#[derive(Default)]
pub(super) struct Translated {
    pub(super) regex: String,
    pub(super) starts_line: bool,
    /// Whether it must be translated again, for [`Target::Backtracking`].
    pub(super) backtracks: bool,
    /// The number of the user's groups.
    pub(super) groups: usize,
}

#[derive(Clone, Copy, Default, PartialEq)]
pub(super) enum Target {
    #[default]
    Linear,
    /// The same, for a text that ends with a line break.
    WithBreak,
    Backtracking,
}

#[derive(Clone, Copy, Default)]
struct Flags {
    ignores_case: bool,
    unicode_case: bool,
    unicode_classes: bool,
    multiline: bool,
    dot_all: bool,
    unix_lines: bool,
    comments: bool,
}

enum Token {
    /// A character that may be syntax.
    Bare(char),
    Literal(char),
    Class(String),
    /// Any other escape, such as `\b`.
    Escape(char),
}

#[derive(Default)]
struct Translator<'a> {
    rest: &'a str,
    is_quoted: bool,
    flags: Flags,
    /// For each open group, where it starts in the output and the flags outside it.
    groups: Vec<(usize, Flags)>,
    /// Where the part starts that a quantifier would repeat.
    atom: usize,
    /// Whether that part is one character.
    is_letter: bool,
    target: Target,
    /// The numbers of the groups with names.
    named: BTreeMap<&'a str, usize>,
    out: Translated,
}

pub(super) fn translate(source: &str, target: Target) -> Outcome<Translated> {
    let mut translator = Translator { rest: source, target, ..Translator::default() };
    while let Some(token) = translator.token()? {
        translator.part(token)?;
    }
    Ok(translator.out)
}

/// Before a class, `--` is the crate's difference of classes and not a range.
fn starts_class(text: &str) -> bool {
    text.starts_with('[')
        || text.strip_prefix('\\').is_some_and(|name| name.starts_with(|letter| "dDwWsSpP".contains(letter)))
}

impl<'a> Translator<'a> {
    fn push(&mut self, text: &str) {
        self.out.regex.push_str(text);
    }

    fn eat(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    fn letter(&mut self) -> Option<char> {
        self.rest.chars().next().inspect(|letter| self.rest = &self.rest[letter.len_utf8()..])
    }

    fn until(&mut self, end: char) -> Outcome<&'a str> {
        let (taken, rest) = self.rest.split_once(end).ok_or("a bracket is not closed")?;
        self.rest = rest;
        Ok(taken)
    }

    /// What is in braces, or else so many bytes.
    fn argument(&mut self, length: usize) -> Outcome<&'a str> {
        if self.eat("{") {
            return self.until('}');
        }
        let (taken, rest) = self.rest.split_at_checked(length).ok_or("an escape is incomplete")?;
        self.rest = rest;
        Ok(taken)
    }

    fn number(&mut self, length: usize, radix: u32) -> Outcome<u32> {
        u32::from_str_radix(self.argument(length)?, radix).map_err(|_| "an escape has an invalid number")
    }

    /// Skips what the flag `x` ignores.
    fn skip_comments(&mut self) {
        while self.flags.comments && !self.is_quoted {
            self.rest = self.rest.trim_start_matches(|letter| matches!(letter, ' ' | '\t'..='\r'));
            if !self.eat("#") {
                break;
            }
            self.rest = self.rest.split_once('\n').map_or("", |(_, rest)| rest);
        }
    }

    fn token(&mut self) -> Outcome<Option<Token>> {
        loop {
            self.skip_comments();
            match self.letter() {
                None => return Ok(None),
                Some('\\') if self.eat(if self.is_quoted { "E" } else { "Q" }) => self.is_quoted = !self.is_quoted,
                Some(letter) if self.is_quoted => return Ok(Some(Token::Literal(letter))),
                Some('\\') => return self.escape().map(Some),
                Some(letter) => return Ok(Some(Token::Bare(letter))),
            }
        }
    }

    fn escape(&mut self) -> Outcome<Token> {
        let (letter, flags) = (self.letter().ok_or("it ends with a backslash")?, self.flags);
        let class = |items: &str| Token::Class(format!("[{}{items}]", if letter.is_uppercase() { "^" } else { "" }));
        let code = match letter {
            'p' | 'P' => {
                return Ok(class(&classes::property(self.argument(1)?, flags.unicode_classes, flags.ignores_case)));
            }
            'a' => 0x07,
            't' => 0x09,
            'n' => 0x0A,
            'f' => 0x0C,
            'r' => 0x0D,
            'e' => 0x1B,
            'c' => u32::from(self.letter().ok_or("an escape is incomplete")?) ^ 0x40,
            '0' => {
                let most = if self.rest.starts_with(['0', '1', '2', '3']) { 3 } else { 2 };
                self.number(self.rest.bytes().take(most).take_while(|byte| matches!(byte, b'0'..=b'7')).count(), 8)?
            }
            'x' => self.number(2, 16)?,
            'U' => self.number(8, 16)?,
            'u' => match self.number(4, 16)? {
                high @ 0xD800..0xDC00 if self.eat(r"\u") => {
                    0x1_0000 + ((high & 0x3FF) << 10) + (self.number(4, 16)? & 0x3FF)
                }
                code => code,
            },
            _ if letter.is_ascii_alphanumeric() => {
                let items = classes::shorthand(letter.to_ascii_lowercase(), flags.unicode_classes);
                return Ok(items.map_or(Token::Escape(letter), class));
            }
            _ => letter.into(),
        };
        char::from_u32(code).map(Token::Literal).ok_or("an escape is not a character")
    }

    fn part(&mut self, token: Token) -> Outcome {
        let (mut start, flags) = (self.out.regex.len(), self.flags);
        let is_letter = !matches!(token, Token::Bare('(' | ')' | '|' | '^' | '$') | Token::Escape(_));
        match token {
            Token::Bare(letter @ ('*' | '+' | '?' | '{')) => return self.quantifier(letter),
            Token::Bare('(') => self.open()?,
            Token::Bare(')') => {
                (start, self.flags) = self.groups.pop().ok_or("a group is not opened")?;
                self.push(")");
            }
            Token::Bare('|') => {
                self.out.starts_line &= !self.groups.is_empty();
                self.push("|");
            }
            Token::Bare('.') if flags.dot_all => self.push("(?s:.)"),
            Token::Bare('.') if flags.unix_lines => self.push("."),
            Token::Bare('.') => self.push(r"[^\n\r\x{85}\x{2028}\x{2029}]"),
            Token::Bare(anchor @ ('^' | '$')) if flags.multiline => {
                self.out.starts_line |= anchor == '^' && start == 0;
                self.push(&format!("(?m{}:{anchor})", if flags.unix_lines { "" } else { "R" }));
            }
            Token::Bare('^') => self.push("^"),
            Token::Bare('$') | Token::Escape('Z') if self.target != Target::Linear => {
                let line_break = if flags.unix_lines { r"\n" } else { r"(?mR:$)(?:\r?\n|\r)|[\x{85}\x{2028}\x{2029}]" };
                if self.target == Target::Backtracking {
                    self.open_marked(LOOKAROUND[0].1);
                    self.push(&format!("(?:{line_break})?$)"));
                } else {
                    self.push(&format!("(?:(?<{AHEAD}{start}>{line_break})?$)"));
                }
            }
            Token::Bare('$') | Token::Escape('Z') => self.push("$"),
            Token::Escape('R') => self.push(r"(?:\r\n|[\n-\r\x{85}\x{2028}\x{2029}])"),
            Token::Escape(letter @ ('1'..='9' | 'k')) => self.reference(letter)?,
            Token::Escape(letter) => self.out.regex.extend(['\\', letter]),
            Token::Class(class) => self.push(&class),
            Token::Bare(letter) | Token::Literal(letter) => {
                if matches!(token, Token::Bare('[')) {
                    self.class()?;
                } else {
                    self.push("[");
                    self.range(letter, letter);
                    self.push("]");
                }
                if flags.ignores_case && flags.unicode_case {
                    self.wrap(start, "(?i:");
                }
            }
        }
        (self.atom, self.is_letter) = (start, is_letter);
        Ok(())
    }

    fn wrap(&mut self, start: usize, opening: &str) {
        self.out.regex.insert_str(start, opening);
        self.push(")");
    }

    fn make_atomic(&mut self, prefix: &str) {
        self.wrap(self.atom, &format!("(?<{prefix}{}>", self.out.regex.len()));
    }

    fn quantifier(&mut self, letter: char) -> Outcome {
        let quantifier = if letter == '{' { format!("{{{}}}", self.until('}')?) } else { letter.to_string() };
        let is_letter = std::mem::take(&mut self.is_letter);
        self.skip_comments();
        let is_possessive = self.eat("+");
        // Java does not go back into an earlier repetition even to reach the minimum.
        if is_possessive && letter == '{' && !is_letter {
            self.make_atomic(ATOMIC);
        }
        self.push(&quantifier);
        if is_possessive {
            self.make_atomic(if is_letter && matches!(letter, '*' | '+') { ATOMIC_RUN } else { ATOMIC });
        } else if self.eat("?") {
            self.push("?");
        }
        Ok(())
    }

    /// Reads what follows `(`.
    fn open(&mut self) -> Outcome {
        self.groups.push((self.out.regex.len(), self.flags));
        self.skip_comments();
        let mut special = LOOKAROUND.into_iter().chain([("?>", ATOMIC)]);
        if let Some((_, name)) = special.find(|(opening, _)| self.eat(opening)) {
            self.open_marked(name);
            return Ok(());
        }
        if self.eat("?<") || self.eat("?P<") {
            let name = self.until('>')?;
            self.named.insert(name, self.out.groups + 1);
        } else if self.eat("?") {
            return self.set_flags();
        }
        self.out.groups += 1;
        match self.target {
            Target::Backtracking => self.open_marked(&format!("{GROUP}.{}", self.out.groups)),
            _ => self.push("("),
        }
        Ok(())
    }

    /// Opens a group that only backtracking understands. Its place makes the name unique.
    fn open_marked(&mut self, name: &str) {
        self.out.backtracks = true;
        self.push(&format!("(?<{name}.{}>", self.rest.len()));
    }

    /// Reads a backreference. A further digit belongs to it only if there is such a group by now.
    fn reference(&mut self, first: char) -> Outcome {
        let mut group = first.to_digit(10).unwrap_or(0) as usize;
        while let Some(digit) = self.rest.chars().next().and_then(|next| next.to_digit(10))
            && (10..=self.out.groups).contains(&(group * 10 + digit as usize))
        {
            (group, self.rest) = (group * 10 + digit as usize, &self.rest[1..]);
        }
        if first == 'k' {
            let name = self.until('>')?.strip_prefix('<');
            group = *name.and_then(|name| self.named.get(name)).ok_or("a backreference has no group")?;
        }
        let case = if self.flags.ignores_case { 1 + usize::from(self.flags.unicode_case) } else { 0 };
        self.open_marked(&format!("{}.{group}", REFERENCES[case]));
        // The parser would simplify the repetition of a group that can only be empty.
        self.push("x*)");
        Ok(())
    }

    fn set_flags(&mut self) -> Outcome {
        let mut is_on = true;
        loop {
            match self.letter().ok_or("a group is not closed")? {
                '-' => is_on = false,
                'i' => self.flags.ignores_case = is_on,
                'u' => self.flags.unicode_case = is_on,
                'U' => (self.flags.unicode_classes, self.flags.unicode_case) = (is_on, is_on),
                'm' => self.flags.multiline = is_on,
                's' => self.flags.dot_all = is_on,
                'd' => self.flags.unix_lines = is_on,
                'R' => self.flags.unix_lines = !is_on,
                'x' => self.flags.comments = is_on,
                ':' => {
                    self.push("(?:");
                    return Ok(());
                }
                ')' => {
                    self.groups.pop();
                    return Ok(());
                }
                _ => return Err("a flag is unknown"),
            }
        }
    }

    /// Reads what follows `[`.
    fn class(&mut self) -> Outcome {
        const UNCLOSED: &str = "a character class is not closed";
        let (mut depth, mut token) = (0, Token::Bare('['));
        loop {
            match token {
                Token::Bare('[') if depth > 0 && self.posix_class() => {}
                Token::Bare('[') => {
                    depth += 1;
                    let opening = if self.eat("^") { "[^" } else { "[" };
                    self.push(opening);
                    if self.eat("]") {
                        token = Token::Literal(']');
                        continue;
                    }
                }
                Token::Bare(']') => {
                    self.push("]");
                    depth -= 1;
                    if depth == 0 {
                        return Ok(());
                    }
                }
                Token::Bare('-') if self.rest.strip_prefix('-').is_some_and(starts_class) && self.eat("-") => {
                    self.push("--")
                }
                Token::Bare('&') if self.eat("&") => self.push("&&"),
                Token::Bare(first) | Token::Literal(first) => {
                    self.skip_comments();
                    let is_alone = self.is_quoted || self.rest.starts_with("-]") || self.rest.starts_with("-[");
                    match if !is_alone && self.eat("-") { self.token()?.ok_or(UNCLOSED)? } else { token } {
                        Token::Bare(last) | Token::Literal(last) => self.range(first, last),
                        _ => return Err("a range does not end with a character"),
                    }
                }
                Token::Class(class) => self.push(&class),
                Token::Escape(_) => return Err("a character class has an unknown escape"),
            }
            token = self.token()?.ok_or(UNCLOSED)?;
        }
    }

    /// Passes `[:alpha:]` and the like on. Java would read the letters of the name, which nobody means.
    fn posix_class(&mut self) -> bool {
        let Some(inside) = self.rest.strip_prefix(':') else { return false };
        let after = inside.trim_start_matches(|letter| matches!(letter, 'a'..='z' | '^'));
        let Some(rest) = after.strip_prefix(":]") else { return false };
        let mut name = inside[..inside.len() - after.len()].to_owned();
        if self.flags.ignores_case {
            name = name.replace("lower", "alpha").replace("upper", "alpha");
        }
        self.out.regex.extend(["[:", &name, ":]"]);
        self.rest = rest;
        true
    }

    /// Adds a range to a class, and with the flag `i` the other case of its ASCII letters.
    fn range(&mut self, first: char, last: char) {
        let _ = write!(self.out.regex, r"\x{{{:X}}}-\x{{{:X}}}", u32::from(first), u32::from(last));
        for (low, high) in [(first.max('a'), last.min('z')), (first.max('A'), last.min('Z'))] {
            if self.flags.ignores_case && low <= high {
                self.out.regex.extend([low as u8 ^ 0x20, b'-', high as u8 ^ 0x20].map(char::from));
            }
        }
    }
}
