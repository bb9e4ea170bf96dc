//! Reads the tokens of a statement from left to right.

use super::lexer::{Lexeme, lex};
use super::names::{Name, invalid, position, refuse};
use super::scope::Scope;
use datafusion::sql::sqlparser::tokenizer::{Location, Token};
use keystead_connectors::sql::options::SECRET_PREFIX;
use keystead_stream::{Error, Result};
use keystead_util::nearest;

pub(super) struct Cursor<'a> {
    pub(super) text: &'a str,
    /// The tokens that have not been read.
    pub(super) rest: &'a [Lexeme],
    /// The number of `?` parameters so far.
    pub(super) anonymous: usize,
    pub(super) scope: Scope<'a>,
    end: Location,
    last: Option<&'a Lexeme>,
}

impl<'a> Cursor<'a> {
    pub(super) fn new(text: &'a str, lexemes: &'a [Lexeme]) -> Self {
        let end = lexemes.last().map_or(Location::new(1, 1), |last| last.span.end);
        Cursor { text, rest: lexemes, anonymous: 0, scope: Scope::default(), end, last: None }
    }

    pub(super) fn peek(&self) -> Option<&'a Token> {
        self.rest.first().map(|next| &next.token)
    }

    pub(super) fn here(&self) -> Location {
        self.rest.first().map_or(self.end, |next| next.span.start)
    }

    pub(super) fn take(&mut self, count: usize) -> &'a [Lexeme] {
        let (taken, rest) = self.rest.split_at(count.min(self.rest.len()));
        self.rest = rest;
        self.last = taken.last().or(self.last);
        taken
    }

    /// Takes the tokens before the first that is outside parentheses and `ends`, or that closes outer ones.
    pub(super) fn take_until(&mut self, ends: impl Fn(&Lexeme) -> bool) -> &'a [Lexeme] {
        let mut depth = 0;
        let end = self.rest.iter().position(|lexeme| {
            match lexeme.token {
                Token::LParen | Token::LBracket => depth += 1,
                Token::RParen | Token::RBracket => depth -= 1,
                _ => {}
            }
            depth < 0 || (depth == 0 && ends(lexeme))
        });
        self.take(end.unwrap_or(self.rest.len()))
    }

    /// Whether these words, separated by spaces, come next.
    pub(super) fn sees(&self, words: &str) -> bool {
        words.split(' ').enumerate().all(|(index, word)| self.rest.get(index).is_some_and(|next| next.is(word)))
    }

    pub(super) fn eat(&mut self, words: &str) -> bool {
        self.sees(words) && !self.take(words.split(' ').count()).is_empty()
    }

    pub(super) fn expect(&mut self, words: &str) -> Result<()> {
        words.split(' ').try_for_each(|word| self.choose(&[word]).map(drop))
    }

    /// Reads one of these phrases.
    pub(super) fn choose<'w>(&mut self, phrases: &[&'w str]) -> Result<&'w str> {
        phrases.iter().copied().find(|phrase| self.eat(phrase)).ok_or_else(|| {
            let error = self.expected(&phrases.join(" or "));
            let Some(Token::Word(word)) = self.peek() else { return error };
            match nearest(&word.value, phrases.iter().filter_map(|phrase| phrase.split(' ').next())) {
                Some(near) if phrases.len() > 1 && !word.value.eq_ignore_ascii_case(near) => {
                    error.with_remedy(format!("did you mean {near}?"))
                }
                _ => error,
            }
        })
    }

    pub(super) fn eat_token(&mut self, token: &Token) -> bool {
        self.peek() == Some(token) && !self.take(1).is_empty()
    }

    pub(super) fn expect_token(&mut self, token: &Token) -> Result<()> {
        if self.eat_token(token) { Ok(()) } else { Err(self.expected(&format!("`{token}`"))) }
    }

    pub(super) fn expect_end(&self) -> Result<()> {
        if self.rest.is_empty() { Ok(()) } else { Err(self.expected("the end of the statement")) }
    }

    pub(super) fn expected(&self, what: &str) -> Error {
        let found = match self.peek() {
            None => "the end of the statement".to_owned(),
            // A misplaced string may be a password.
            Some(Token::SingleQuotedString(_) | Token::UnicodeStringLiteral(_)) => "a string".to_owned(),
            Some(token) => format!("`{}`", token.to_string().chars().take(60).collect::<String>()),
        };
        invalid(format!("expected {what}, found {found}")).at(position(self.here()))
    }

    pub(super) fn unsupported(&self, what: &str, remedy: &str) -> Error {
        refuse(format!("{what} is not supported"), remedy).at(position(self.here()))
    }

    pub(super) fn name(&mut self) -> Result<Name> {
        match self.peek() {
            Some(Token::Word(word)) if !word.value.is_empty() => {
                let name = Name::new(&word.value, self.here());
                self.take(1);
                Ok(name)
            }
            _ => Err(self.expected("a name")),
        }
    }

    pub(super) fn string(&mut self) -> Result<String> {
        let Some(Token::SingleQuotedString(text) | Token::UnicodeStringLiteral(text)) = self.peek() else {
            return Err(self.expected("a string in single quotes"));
        };
        self.take(1);
        Ok(text.clone())
    }

    pub(super) fn number(&mut self) -> Result<u32> {
        let number = if let Some(Token::Number(digits, _)) = self.peek() { digits.parse().ok() } else { None };
        let number = number.ok_or_else(|| self.expected("a whole number"))?;
        self.take(1);
        Ok(number)
    }

    /// Reads `(item, ...)`.
    pub(super) fn list<T>(&mut self, mut item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        self.expect_token(&Token::LParen)?;
        let mut items = Vec::new();
        loop {
            items.push(item(self)?);
            if self.eat_token(&Token::RParen) {
                return Ok(items);
            }
            if !self.eat_token(&Token::Comma) {
                return Err(self.expected("`,` or `)`"));
            }
        }
    }

    /// Reads `('key' = 'value', ...)`. A table's value may be `SECRET name`.
    pub(super) fn options(&mut self, of_table: bool) -> Result<Vec<(Name, String)>> {
        self.list(|cursor| {
            let at = cursor.here();
            let key = Name::new(cursor.string()?, at);
            cursor.expect_token(&Token::Eq)?;
            if of_table && cursor.eat("SECRET") {
                return Ok((Name::new([SECRET_PREFIX, &key.text].concat(), at), cursor.name()?.text));
            }
            Ok((key, cursor.string()?))
        })
    }

    /// The options in the hint behind the last token that was read.
    pub(super) fn hinted_options(&self) -> Result<Vec<(String, String)>> {
        self.last.map_or(Ok(Vec::new()), hinted_options)
    }
}

/// The options in the `OPTIONS` hint behind a token. Other hints are ignored.
pub(super) fn hinted_options(lexeme: &Lexeme) -> Result<Vec<(String, String)>> {
    let Some(hint) = lexeme.hint.as_ref().filter(|hint| hint.to_uppercase().contains("OPTIONS")) else {
        return Ok(Vec::new());
    };
    let lexemes = lex(hint, lexeme.span.end)?;
    let mut cursor = Cursor::new(hint, &lexemes);
    cursor.take_until(|next| next.is("OPTIONS"));
    let options = if cursor.eat("OPTIONS") { cursor.options(true) } else { Ok(Vec::new()) };
    let options = options.map_err(|error| error.at(position(lexeme.span.end)))?;
    Ok(options.into_iter().map(|(key, value)| (key.text, value)).collect())
}
