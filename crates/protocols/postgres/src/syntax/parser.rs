//! A position in a statement's tokens, and the grammar of names and types.

use super::keywords::is_reserved;
use super::lexer::{Token, lex};
use crate::{Error, Result, Type};
use keystead_sql_streaming::data::text::quoted;
use std::ops::Range;

/// Parentheses, subqueries and calls within each other.
const MAX_NESTING: usize = 100;

/// Reads one statement.
pub struct Parser<'a> {
    pub(super) text: &'a str,
    pub(super) tokens: Vec<(Token<'a>, Range<usize>)>,
    pub(super) at: usize,
    depth: usize,
}

impl<'a> Parser<'a> {
    /// Starts at the text's first token.
    pub fn new(text: &'a str) -> Self {
        Parser { text, tokens: lex(text), at: 0, depth: 0 }
    }

    /// For a name that a query has computed.
    pub(crate) fn of_name(text: &'a str) -> Result<Self> {
        keystead_sql_streaming::budget::fits(text.len() * size_of::<(Token<'_>, Range<usize>)>())?;
        Ok(Parser::new(text))
    }

    /// Whether these words, in lower case, or symbols come next.
    pub fn sees(&self, words: &str) -> bool {
        words.split(' ').enumerate().all(|(ahead, word)| self.is_at(self.at + ahead, word))
    }

    /// The index and type of each parameter that is cast.
    pub fn cast_parameters(mut self) -> Vec<(usize, Type)> {
        let count = self.count();
        let cast = |at: usize| {
            let Token::Parameter(number) = self.tokens[at].0 else { return None };
            self.at = at + 1;
            let is_cast = self.eat("::") || at >= 2 && self.is_at(at - 2, "cast") && self.eat("as");
            let (ty, _) = is_cast.then(|| self.type_name())?.ok()?;
            Some((usize::from(number) - 1, ty))
        };
        (0..count).filter_map(cast).collect()
    }

    pub(crate) fn count(&self) -> usize {
        self.tokens.len()
    }

    /// The highest number of a parameter.
    pub(crate) fn parameters(&self) -> usize {
        let numbers =
            self.tokens.iter().map(|(token, _)| if let Token::Parameter(number) = token { *number } else { 0 });
        numbers.max().unwrap_or(0).into()
    }

    /// All words and quoted names, with their positions.
    pub(crate) fn words(&self) -> impl Iterator<Item = (usize, &str)> {
        self.tokens.iter().enumerate().filter_map(|(at, (token, _))| match token {
            Token::Word(word) | Token::Quoted(word) => Some((at, word.as_str())),
            _ => None,
        })
    }

    pub(crate) fn is_at(&self, at: usize, expected: &str) -> bool {
        self.unquoted(at) == Some(expected)
    }

    pub(crate) fn has_backticks(&self, at: usize) -> bool {
        self.text[self.tokens[at].1.clone()].starts_with('`')
    }

    /// The word or symbol at a position.
    pub(crate) fn unquoted(&self, at: usize) -> Option<&str> {
        match &self.tokens.get(at)?.0 {
            Token::Word(word) => Some(word),
            Token::Symbol(symbol) => Some(symbol),
            _ => None,
        }
    }

    pub(super) fn peek(&self) -> Option<&Token<'a>> {
        self.tokens.get(self.at).map(|(token, _)| token)
    }

    pub(super) fn eat(&mut self, words: &str) -> bool {
        let is_seen = self.sees(words);
        self.at += if is_seen { words.split(' ').count() } else { 0 };
        is_seen
    }

    pub(super) fn choose<'c>(&mut self, choices: &[&'c str]) -> Option<&'c str> {
        choices.iter().copied().find(|words| self.eat(words))
    }

    pub(super) fn expect(&mut self, words: &str) -> Result<()> {
        if self.eat(words) { Ok(()) } else { Err(self.unexpected()) }
    }

    pub(super) fn unexpected(&self) -> Error {
        let near = self.tokens.get(self.at).map(|(_, bytes)| format!("or near {}", quoted(&self.text[bytes.clone()])));
        Error::new("42601", format!("syntax error at {}", near.as_deref().unwrap_or("end of input")))
    }

    /// Reads all remaining tokens.
    pub(crate) fn whole<T>(&mut self, read: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let read = read(self)?;
        if self.peek().is_none() { Ok(read) } else { Err(self.unexpected()) }
    }

    pub(super) fn nested<T>(&mut self, read: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        if self.depth == MAX_NESTING {
            return Err(Error::new("54001", format!("the query is nested more than {MAX_NESTING} deep")));
        }
        self.depth += 1;
        read(self).inspect(|_| self.depth -= 1)
    }

    /// Reads a clause if its words come next.
    pub(super) fn after<T>(&mut self, words: &str, read: impl FnOnce(&mut Self) -> Result<T>) -> Result<Option<T>> {
        self.eat(words).then(|| read(self)).transpose()
    }

    pub(super) fn list<T>(&mut self, read: fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut all = vec![read(self)?];
        while self.eat(",") {
            all.push(read(self)?);
        }
        Ok(all)
    }

    pub(super) fn list_after<T>(&mut self, words: &str, read: fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        if self.eat(words) { self.list(read) } else { Ok(Vec::new()) }
    }

    pub(super) fn enclosed<T>(&mut self, read: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.expect("(")?;
        let inner = read(self)?;
        self.expect(")").map(|()| inner)
    }

    pub(super) fn enclosed_list<T>(&mut self, read: fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        self.enclosed(|parser| parser.list(read))
    }

    /// Whether a name comes next that cannot be a keyword.
    pub(super) fn sees_name(&self) -> bool {
        matches!(self.peek(), Some(Token::Quoted(_)))
            || matches!(self.peek(), Some(Token::Word(word)) if !is_reserved(word))
    }

    pub(super) fn name(&mut self) -> Result<String> {
        let Some(Token::Word(name) | Token::Quoted(name)) = self.peek().cloned() else { return Err(self.unexpected()) };
        self.at += 1;
        Ok(name)
    }

    /// Names with dots between them.
    pub(crate) fn path(&mut self) -> Result<Vec<String>> {
        let mut parts = vec![self.name()?];
        while !self.sees(". *") && self.eat(".") {
            parts.push(self.name()?);
        }
        Ok(parts)
    }

    /// A type, and whether it has a length or precision.
    pub(crate) fn type_name(&mut self) -> Result<(Type, bool)> {
        let is_internal = self.eat("pg_catalog .") || !matches!(self.peek(), Some(Token::Word(_)));
        let mut name = self.path()?.join(".");
        if name == "char" && !is_internal {
            "character".clone_into(&mut name);
        }
        name.extend(self.choose(&["varying", "precision"]).map(|word| format!(" {word}")));
        let has_size = self.eat("(");
        while has_size && !self.eat(")") {
            self.peek()
                .filter(|token| matches!(token, Token::Number(_) | Token::Symbol(",")))
                .ok_or_else(|| self.unexpected())?;
            self.at += 1;
        }
        name.extend(self.choose(&["with time zone", "without time zone"]).map(|words| format!(" {words}")));
        let ty = if self.choose(&["[ ]", "array"]).is_some() {
            Type::named(&name).and_then(Type::array)
        } else {
            Type::named(&name)
        };
        Ok((ty.ok_or_else(|| Error::missing("42704", "type", &name))?, has_size))
    }
}
