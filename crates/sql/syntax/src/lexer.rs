//! Tokens with their positions in the script, their bytes in the statement, and the hints that follow them.

use super::dialect::Flink;
use super::names::{invalid, position};
use super::script::advance;
use datafusion::sql::sqlparser::tokenizer::{Location, Span, Token, Tokenizer, Whitespace};
use keystead_stream::Result;
use std::ops::Range;

/// A token other than white space or a comment.
#[derive(Clone, Debug)]
pub(super) struct Lexeme {
    pub(super) token: Token,
    pub(super) span: Span,
    /// Its bytes, with those of its hint.
    pub(super) bytes: Range<usize>,
    /// The text of a `/*+ ... */` comment directly behind it.
    pub(super) hint: Option<String>,
}

impl Lexeme {
    /// Whether it is this word, unquoted and in any case.
    pub(super) fn is(&self, expected: &str) -> bool {
        matches!(&self.token, Token::Word(word) if word.quote_style.is_none() && word.value.eq_ignore_ascii_case(expected))
    }

    pub(super) fn is_any(&self, words: &[&str]) -> bool {
        words.iter().any(|word| self.is(word))
    }
}

/// Tokenises a statement that begins at `start` of its script.
pub(super) fn lex(text: &str, start: Location) -> Result<Vec<Lexeme>> {
    let shift = |at: Location| match at.line {
        0 | 1 => Location::new(start.line, start.column + at.column.saturating_sub(1)),
        line => Location::new(start.line + line - 1, at.column),
    };
    let tokens = Tokenizer::new(&Flink::default(), text)
        .tokenize_with_location()
        .map_err(|error| invalid(lower_first(&error.message)).at(position(shift(error.location))))?;
    let mut lexemes: Vec<Lexeme> = Vec::new();
    let (mut letters, mut at, mut offset) = (text.chars(), Location::new(1, 1), 0);
    for token in tokens {
        let from = offset;
        while at < token.span.end
            && let Some(letter) = letters.next()
        {
            advance(&mut at, letter);
            offset += letter.len_utf8();
        }
        let span = Span::new(shift(token.span.start), shift(token.span.end));
        match token.token {
            Token::Whitespace(Whitespace::MultiLineComment(comment)) => {
                if let (Some(hint), Some(last)) = (comment.strip_prefix('+'), lexemes.last_mut()) {
                    last.hint = Some(hint.to_owned());
                    last.bytes.end = offset;
                }
            }
            Token::Whitespace(_) => {}
            token => lexemes.push(Lexeme { token, span, bytes: from..offset, hint: None }),
        }
    }
    Ok(lexemes)
}

/// The text with one space in place of each stretch of white space and comments. Hints stay.
pub fn compact(text: &str) -> String {
    let Ok(lexemes) = lex(text, Location::new(1, 1)) else { return text.to_owned() };
    let mut compact = String::new();
    let mut end = None;
    for Lexeme { bytes, .. } in lexemes {
        if end.is_some_and(|end| end < bytes.start) {
            compact.push(' ');
        }
        end = Some(bytes.end);
        compact.push_str(&text[bytes]);
    }
    compact
}

pub(super) fn lower_first(message: &str) -> String {
    let mut letters = message.chars();
    letters.next().into_iter().flat_map(char::to_lowercase).chain(letters).collect()
}
