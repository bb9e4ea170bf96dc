//! The grammar of `COPY ... TO STDOUT`.

use super::Parser;
use super::lexer::Token;
use crate::codec::copy::{Format, Options};
use crate::codec::text;
use crate::{Error, Result, Type, Value};
use std::collections::BTreeMap;

/// A `COPY` to the client.
#[derive(Clone, Debug)]
pub struct CopyTo {
    /// The text of a query for its rows.
    pub query: String,
    /// How they are written.
    pub options: Options,
}

impl Parser<'_> {
    /// Reads the statement if it is a `COPY ... TO STDOUT`.
    pub fn copy_to(&mut self) -> Result<Option<CopyTo>> {
        let is_target = |at: &usize| self.is_at(*at, "to") && self.is_at(at + 1, "stdout");
        let Some(end) = self.sees("copy").then(|| (2..self.count()).rfind(is_target)).flatten() else {
            return Ok(None);
        };
        self.at = 1;
        let query = if self.sees("(") && self.is_at(end - 1, ")") {
            self.at = end;
            self.between(1, end - 1).to_owned()
        } else {
            self.path()?;
            let open = self.at;
            let columns = if self.sees("(") {
                self.enclosed_list(Self::name).map(|_| self.between(open, self.at - 1))?
            } else {
                "*"
            };
            format!("SELECT {columns} FROM {}", self.between(0, open))
        };
        self.expect("to stdout")?;
        Ok(Some(CopyTo { query, options: self.whole(Self::copy_options)? }))
    }

    /// The text between two tokens.
    fn between(&self, first: usize, second: usize) -> &str {
        &self.text[self.tokens[first].1.end..self.tokens[second].1.start]
    }

    fn copy_options(&mut self) -> Result<Options> {
        self.eat("with");
        if self.sees("(") {
            let given = self.enclosed_list(|parser| Ok((parser.name()?, parser.option_value())))?;
            return options(given.into_iter().collect());
        }
        let mut given = BTreeMap::new();
        while self.peek().is_some() {
            let word = self.name()?;
            self.eat("as");
            match word.as_str() {
                "csv" | "binary" => given.insert("format".to_owned(), word),
                "header" => given.insert(word, "true".to_owned()),
                _ => given.insert(word, self.option_value()),
            };
        }
        options(given)
    }

    fn option_value(&mut self) -> String {
        let value = match self.peek() {
            Some(Token::Word(value) | Token::Quoted(value) | Token::Text(value)) => value.clone(),
            Some(Token::Number(value) | Token::Symbol(value @ "*")) => (*value).to_owned(),
            _ => return "true".to_owned(),
        };
        self.at += 1;
        value
    }
}

fn options(mut given: BTreeMap<String, String>) -> Result<Options> {
    let (format, delimiter, null) = match given.remove("format").as_deref() {
        None | Some("text") => (Format::Text, '\t', "\\N"),
        Some("csv") => (Format::Csv, ',', ""),
        Some("binary") => (Format::Binary, '\t', ""),
        Some(other) => return Err(Error::unsupported(format!("the COPY format {other}"))),
    };
    let mut options = Options { format, has_header: false, delimiter, null: null.to_owned(), quote: '"', escape: '"' };
    // In reverse order, so that the escape follows the quote that is its default.
    for (name, value) in given.into_iter().rev() {
        let letter = value.parse::<char>().ok().filter(|letter| letter.is_ascii() && !"\r\n".contains(*letter));
        match (name.as_str(), format, letter) {
            ("encoding", ..) if value.replace('-', "").eq_ignore_ascii_case("utf8") => {}
            ("header", Format::Text | Format::Csv, _) => {
                options.has_header = text::read(&value, Type::BOOL)?.0 == Value::Bool(true)
            }
            ("null", Format::Text | Format::Csv, _) if !value.contains(['\r', '\n']) => options.null = value,
            ("delimiter", Format::Text, Some(letter)) if !matches!(letter, 'a'..='z' | '0'..='9' | '\\' | '.') => {
                options.delimiter = letter
            }
            ("delimiter", Format::Csv, Some(letter)) => options.delimiter = letter,
            ("quote", Format::Csv, Some(letter)) => (options.quote, options.escape) = (letter, letter),
            ("escape", Format::Csv, Some(letter)) => options.escape = letter,
            _ => return Err(Error::unsupported(format!("the COPY option {name} with this value and format"))),
        }
    }
    if options.null.contains(options.delimiter) || format == Format::Csv && options.quote == options.delimiter {
        return Err(Error::new("22023", "the delimiter of a COPY cannot be its quote, or part of its NULL"));
    }
    Ok(options)
}
