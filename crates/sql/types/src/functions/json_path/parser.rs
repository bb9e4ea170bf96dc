//! Reads the text of a JSON path.

use super::filter::{Filter, OPERATORS, Operand};
use super::{Path, Step, Steps};
use crate::data::text::quoted;
use crate::functions::java_regex::JavaRegex;
use keystead_stream::{Error, Result};
use serde_json::Value as Json;

/// Of filters, and of the parentheses, negations and lists in them.
const MAX_NESTING: usize = 32;

struct Parser<'a> {
    source: &'a str,
    rest: &'a str,
    /// Above 0 in a filter.
    depth: usize,
}

impl Path {
    pub(super) fn new(source: &str) -> Result<Path> {
        let text = source.trim();
        let (mode, after) =
            text.split_at(text.find(|letter: char| letter == '$' || letter.is_whitespace()).unwrap_or(0));
        let is_lax = mode.eq_ignore_ascii_case("lax");
        let text = if is_lax || mode.eq_ignore_ascii_case("strict") { after.trim_start() } else { text };
        let rest = text.strip_prefix(['$', '@']).map_or_else(|| format!(".{text}"), str::to_owned);
        let mut parser = Parser { source, rest: &rest, depth: 0 };
        let steps = parser.steps()?;
        if parser.rest.is_empty() { Ok(Path { is_lax, steps }) } else { Err(parser.expected("`.` or `[`")) }
    }
}

fn unescaped(text: &str) -> String {
    let read = |text: &str| serde_json::from_str(&format!("\"{text}\""));
    read(text).or_else(|_| read(&text.replace("\\'", "'"))).unwrap_or_else(|_| text.to_owned())
}

impl<'a> Parser<'a> {
    fn refuse(&self, reason: &str) -> Error {
        Error::failed(format!("the JSON path {} is not supported: {reason}", quoted(self.source)))
            .with_remedy("see docs/SQL-JSON.md for the syntax")
    }

    fn expected(&self, what: &str) -> Error {
        let place = if self.rest.is_empty() { "the end".to_owned() } else { quoted(self.rest) };
        self.refuse(&format!("expected {what} at {place}"))
    }

    /// Takes a token in any case, and the blanks before it.
    fn eat(&mut self, token: &str) -> bool {
        let parts = self.rest.trim_start().split_at_checked(token.len());
        parts.filter(|(first, _)| first.eq_ignore_ascii_case(token)).map(|(_, rest)| self.rest = rest).is_some()
    }

    fn expect(&mut self, token: &str) -> Result<()> {
        if self.eat(token) { Ok(()) } else { Err(self.expected(&format!("`{token}`"))) }
    }

    fn take_while(&mut self, mut is_taken: impl FnMut(char) -> bool) -> &'a str {
        let (taken, rest) = self.rest.split_at(self.rest.find(|letter| !is_taken(letter)).unwrap_or(self.rest.len()));
        self.rest = rest;
        taken
    }

    fn list<T>(&mut self, separator: &str, item: fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.eat(separator) {
            items.push(item(self)?);
        }
        Ok(items)
    }

    fn nested<T>(&mut self, inner: fn(&mut Self) -> Result<T>) -> Result<T> {
        if self.depth == MAX_NESTING {
            return Err(self.refuse(&format!("it is nested more than {MAX_NESTING} deep")));
        }
        self.depth += 1;
        inner(self).inspect(|_| self.depth -= 1)
    }

    fn steps(&mut self) -> Result<Steps> {
        let mut steps = Vec::new();
        while self.rest.starts_with(['.', '[']) {
            if self.eat("..") {
                steps.push(Step::Descend);
            } else {
                self.eat(".");
            }
            steps.push(if self.eat("[") { self.bracket()? } else { self.dotted()? });
        }
        if let Some(at) = steps.iter().position(|step| matches!(step, Step::Length))
            && (at + 1 < steps.len() || steps.iter().any(|step| matches!(step, Step::Descend)))
        {
            return Err(self.refuse("length() must end a path without `..`"));
        }
        if steps.windows(3).any(|steps| matches!(steps, [Step::Descend, Step::Members(names), _] if names.len() > 1)) {
            return Err(self.refuse("several names behind `..` must end the path"));
        }
        Ok(Steps(steps))
    }

    fn dotted(&mut self) -> Result<Step> {
        let ends = if self.depth == 0 { ".[( " } else { ".[( \t\r\n)<>=!~&|" };
        match self.take_while(|letter| !ends.contains(letter)) {
            "" => Err(self.expected("a name")),
            "*" => Ok(Step::All),
            "length" | "size" if self.eat("()") => Ok(Step::Length),
            _ if self.rest.starts_with('(') => Err(self.refuse("its only functions are length() and size()")),
            name => Ok(Step::Members(vec![name.to_owned()])),
        }
    }

    /// Reads what follows `[`.
    fn bracket(&mut self) -> Result<Step> {
        let step = if self.eat("*") {
            Step::All
        } else if self.eat("?") {
            self.expect("(")?;
            Step::Filter(self.nested(Self::condition)?)
        } else if self.rest.trim_start().starts_with(['\'', '"']) {
            Step::Members(self.list(",", Self::name)?)
        } else if self.eat(":") {
            Step::Slice(None, Some(self.index()?))
        } else {
            let indexes = self.list(",", Self::index)?;
            match indexes[..] {
                [from] if self.eat(":") => Step::Slice(
                    Some(from),
                    (!self.rest.trim_start().starts_with(']')).then(|| self.index()).transpose()?,
                ),
                _ => Step::Indexes(indexes),
            }
        };
        self.expect("]").map(|()| step)
    }

    /// A number or keyword.
    fn word(&mut self) -> &'a str {
        self.rest = self.rest.trim_start();
        self.take_while(|letter| letter.is_ascii_alphanumeric() || "+-.".contains(letter))
    }

    fn index(&mut self) -> Result<i64> {
        let word = self.word();
        word.parse().map_err(|_| self.refuse(&format!("{} is not an index", quoted(word))))
    }

    /// A name ends at the first quote that `]` or `,` follows.
    fn name(&mut self) -> Result<String> {
        let quote = ["'", "\""].into_iter().find(|quote| self.eat(quote)).ok_or_else(|| self.expected("a quote"))?;
        let text = self.rest;
        let end = text.match_indices(quote).find(|(at, _)| text[at + 1..].trim_start().starts_with([']', ',']));
        let (end, _) = end.ok_or_else(|| self.refuse("a name is not closed"))?;
        self.rest = &text[end + 1..];
        Ok(unescaped(&text[..end]))
    }

    /// The text up to a delimiter that is not escaped.
    fn delimited(&mut self, end: &str) -> Result<&'a str> {
        let mut escapes = false;
        let text = self.take_while(|letter| {
            let is_escaped = escapes;
            escapes = !is_escaped && letter == '\\';
            is_escaped || !end.starts_with(letter)
        });
        self.expect(end).map(|()| text)
    }

    /// Reads what follows `(`.
    fn condition(&mut self) -> Result<Filter> {
        let any = self.list("||", |parser| parser.list("&&", Self::test).map(Filter::All))?;
        self.expect(")").map(|()| Filter::Any(any))
    }

    fn test(&mut self) -> Result<Filter> {
        if self.eat("!") {
            return Ok(Filter::Not(Box::new(self.nested(Self::test)?)));
        }
        if self.eat("(") {
            return self.nested(Self::condition);
        }
        let left = self.operand()?;
        if self.eat("=~") {
            self.expect("/")?;
            let (pattern, flags) = (self.delimited("/")?, self.take_while(|letter| letter.is_ascii_alphabetic()));
            return Ok(Filter::Matches(left, Box::new(JavaRegex::new(&format!(r"\A(?{flags}:{pattern})\z"))?)));
        }
        if let Some((_, is_negated, relation)) = OPERATORS.into_iter().find(|(name, ..)| self.eat(name)) {
            let test = Filter::Compare(left, relation, self.operand()?);
            return Ok(if is_negated { Filter::Not(Box::new(test)) } else { test });
        }
        match &left {
            Operand::Constant(_) => Err(self.expected("an operator")),
            // In JsonPath even an empty result would count as existing.
            Operand::Current(steps) | Operand::Root(steps) if steps.find_many() => {
                Err(self.refuse("in a filter, a path that finds several values needs a test such as `empty false`"))
            }
            _ => Ok(Filter::Exists(left)),
        }
    }

    fn operand(&mut self) -> Result<Operand> {
        if self.eat("@") {
            self.steps().map(Operand::Current)
        } else if self.eat("$") {
            self.steps().map(Operand::Root)
        } else {
            self.constant().map(Operand::Constant)
        }
    }

    fn constant(&mut self) -> Result<Json> {
        if let Some(quote) = ["'", "\""].into_iter().find(|quote| self.eat(quote)) {
            return Ok(Json::String(unescaped(self.delimited(quote)?)));
        }
        if !self.eat("[") {
            let word = self.word();
            return serde_json::from_str(word).map_err(|_| self.refuse(&format!("{} is not a value", quoted(word))));
        }
        if self.eat("]") {
            return Ok(Json::Array(Vec::new()));
        }
        let items = self.nested(|parser| parser.list(",", Self::constant))?;
        self.expect("]").map(|()| Json::Array(items))
    }
}
