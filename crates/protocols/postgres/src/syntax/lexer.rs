//! Splits a statement into tokens. It also gets statements in Keystead's dialect, so it refuses nothing.

use std::ops::Range;

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Token<'a> {
    /// In lower case.
    Word(String),
    Quoted(String),
    Text(String),
    Number(&'a str),
    Parameter(u16),
    /// An operator, punctuation, or text that is no token.
    Symbol(&'a str),
}

/// The tokens with their bytes.
pub(super) fn lex(text: &str) -> Vec<(Token<'_>, Range<usize>)> {
    let (mut tokens, mut rest) = (Vec::new(), text.trim_start());
    while let Some(first) = rest.chars().next() {
        let length = if rest.starts_with("--") {
            span(rest, |letter| letter != '\n')
        } else if let Some(end) = rest.strip_prefix("/*").and_then(|comment| comment.find("*/")) {
            end + 4
        } else {
            let (token, length) = token(rest, first).unwrap_or((Token::Symbol(rest), rest.len()));
            let start = text.len() - rest.len();
            tokens.push((token, start..start + length));
            length
        };
        rest = rest[length..].trim_start();
    }
    tokens
}

fn span(text: &str, belongs: impl Fn(char) -> bool) -> usize {
    text.find(|letter| !belongs(letter)).unwrap_or(text.len())
}

fn token(rest: &str, first: char) -> Option<(Token<'_>, usize)> {
    const OPERATORS: [&str; 19] = [
        "!~~*", "!~~", "!~*", "~~*", "->>", "::", "<>", "!=", "<=", ">=", "||", "!~", "~*", "~~", "@>", "<@", "&&",
        "<<", ">>",
    ];
    Some(match first {
        '/' if rest.starts_with("/*") => return None,
        '\'' => quoted(rest, false).map(|(text, length)| (Token::Text(text), length))?,
        '"' | '`' => quoted(rest, false).map(|(name, length)| (Token::Quoted(name), length))?,
        'e' | 'E' if rest[1..].starts_with('\'') => {
            quoted(&rest[1..], true).map(|(text, length)| (Token::Text(text), length + 1))?
        }
        '$' if !rest[1..].starts_with(|letter: char| letter.is_ascii_digit()) => {
            let end = 1 + span(&rest[1..], |letter| letter.is_alphanumeric() || letter == '_');
            let Some(body) = rest[end..].strip_prefix('$') else { return Some((Token::Symbol("$"), 1)) };
            let (text, _) = body.split_once(&rest[..=end])?;
            (Token::Text(text.to_owned()), text.len() + 2 * (end + 1))
        }
        '$' => {
            let length = 1 + span(&rest[1..], |letter| letter.is_ascii_digit());
            let number = rest[1..length].parse().ok().filter(|number| *number > 0);
            (number.map_or(Token::Symbol(&rest[..length]), Token::Parameter), length)
        }
        '0'..='9' => {
            let length = span(rest, |letter| letter.is_alphanumeric() || letter == '.' || letter == '_');
            (Token::Number(&rest[..length]), length)
        }
        _ if first.is_alphabetic() || first == '_' => {
            let length = span(rest, |letter| letter.is_alphanumeric() || letter == '_' || letter == '$');
            (Token::Word(rest[..length].to_ascii_lowercase()), length)
        }
        _ => {
            let length =
                OPERATORS.iter().find(|known| rest.starts_with(**known)).map_or(first.len_utf8(), |known| known.len());
            (Token::Symbol(&rest[..length]), length)
        }
    })
}

/// The text between quotes, and its length with them.
fn quoted(source: &str, has_escapes: bool) -> Option<(String, usize)> {
    let (mut letters, mut text) = (source.chars(), String::new());
    let quote = letters.next()?;
    loop {
        text.push(match letters.next()? {
            '\\' if has_escapes => {
                let (letter, rest) = escaped(letters.as_str())?;
                letters = rest.chars();
                letter
            }
            letter if letter != quote => letter,
            _ if letters.as_str().starts_with(quote) => letters.next()?,
            _ => return Some((text, source.len() - letters.as_str().len())),
        });
    }
}

/// The character that follows a backslash, and the rest.
fn escaped(rest: &str) -> Option<(char, &str)> {
    let (start, most, radix) = match rest.chars().next()? {
        '0'..='7' => (0, 3, 8),
        'x' => (1, 2, 16),
        'u' => (1, 4, 16),
        'U' => (1, 8, 16),
        letter => {
            let control = "btnfr".find(letter).map(|at| b"\x08\t\n\x0c\r"[at].into());
            return Some((control.unwrap_or(letter), &rest[letter.len_utf8()..]));
        }
    };
    let end = start + rest[start..].chars().take(most).take_while(|digit| digit.is_digit(radix)).count();
    let letter = char::from_u32(u32::from_str_radix(&rest[start..end], radix).ok()?)?;
    (most >= 4 || letter.is_ascii()).then_some((letter, &rest[end..]))
}
