//! `cjson.decode`. Strings need not be UTF-8, and numbers may have any form that C reads.

use super::json::Settings;
use super::{check_depth, raised};
use mlua::{Error, Lua, Result, Table, Value};

enum Token {
    /// A bracket, a comma or a colon; 0 at the end.
    Mark(u8),
    Value(Value),
    Invalid(&'static str),
}

struct Decoder<'a> {
    lua: &'a Lua,
    settings: &'a Settings,
    text: &'a [u8],
    at: usize,
    /// Where the last token starts, or where it is invalid.
    token_at: usize,
}

pub(super) fn decode(lua: &Lua, settings: &Settings, text: &[u8]) -> Result<Value> {
    if text.first_chunk::<2>().is_some_and(|start| start.contains(&0)) {
        return Err(raised(lua, "JSON parser does not support UTF-16 or UTF-32"));
    }
    let mut decoder = Decoder { lua, settings, text, at: 0, token_at: 0 };
    let first = decoder.token()?;
    let value = decoder.value(first, 0)?;
    match decoder.token()? {
        Token::Mark(0) => Ok(value),
        other => Err(decoder.unexpected("the end", &other)),
    }
}

impl Decoder<'_> {
    fn unexpected(&self, expected: &str, found: &Token) -> Error {
        let found = match found {
            Token::Mark(b'{') => "T_OBJ_BEGIN",
            Token::Mark(b'}') => "T_OBJ_END",
            Token::Mark(b'[') => "T_ARR_BEGIN",
            Token::Mark(b']') => "T_ARR_END",
            Token::Mark(b':') => "T_COLON",
            Token::Mark(b',') => "T_COMMA",
            Token::Mark(_) => "T_END",
            Token::Value(Value::String(_)) => "T_STRING",
            Token::Value(Value::Number(_)) => "T_NUMBER",
            Token::Value(Value::Boolean(_)) => "T_BOOLEAN",
            Token::Value(_) => "T_NULL",
            Token::Invalid(why) => why,
        };
        raised(self.lua, format!("Expected {expected} but found {found} at character {}", self.token_at + 1))
    }

    fn value(&mut self, first: Token, depth: usize) -> Result<Value> {
        match first {
            Token::Value(value) => Ok(value),
            Token::Mark(b'{') => self.table(b'}', depth + 1).map(Value::Table),
            Token::Mark(b'[') => self.table(b']', depth + 1).map(Value::Table),
            other => Err(self.unexpected("value", &other)),
        }
    }

    fn table(&mut self, end: u8, depth: usize) -> Result<Table> {
        let too_deep = || format!("Found too many nested data structures ({depth}) at character {}", self.at);
        check_depth(self.lua, depth, self.settings.decode_depth.get(), too_deep)?;
        let (table, mut token) = (self.lua.create_table()?, self.token()?);
        if matches!(token, Token::Mark(mark) if mark == end) {
            return Ok(table);
        }
        for index in 1.. {
            let (key, first) = if end == b']' { (Value::Integer(index), token) } else { self.member(token)? };
            table.raw_set(key, self.value(first, depth)?)?;
            token = match self.token()? {
                Token::Mark(mark) if mark == end => break,
                Token::Mark(b',') => self.token()?,
                other if end == b']' => return Err(self.unexpected("comma or array end", &other)),
                other => return Err(self.unexpected("comma or object end", &other)),
            };
        }
        Ok(table)
    }

    /// A member's key, and the first token of its value.
    fn member(&mut self, key: Token) -> Result<(Value, Token)> {
        let Token::Value(key @ Value::String(_)) = key else { return Err(self.unexpected("object key string", &key)) };
        match self.token()? {
            Token::Mark(b':') => Ok((key, self.token()?)),
            other => Err(self.unexpected("colon", &other)),
        }
    }

    fn token(&mut self) -> Result<Token> {
        self.at += self.text[self.at..].iter().take_while(|byte| b" \t\r\n".contains(byte)).count();
        self.token_at = self.at;
        let (token, length) = match &self.text[self.at..] {
            [] | [0, ..] => (Token::Mark(0), 0),
            [mark @ (b'{' | b'}' | b'[' | b']' | b':' | b','), ..] => (Token::Mark(*mark), 1),
            [b'"', ..] => return self.string(),
            rest if rest.starts_with(b"true") => (Token::Value(Value::Boolean(true)), 4),
            rest if rest.starts_with(b"false") => (Token::Value(Value::Boolean(false)), 5),
            rest if rest.starts_with(b"null") => (Token::Value(Value::NULL), 4),
            rest => self.number(rest),
        };
        self.at += length;
        Ok(token)
    }

    fn number(&self, text: &[u8]) -> (Token, usize) {
        let is_extension = match text.strip_prefix(b"-").unwrap_or(text) {
            [b'0', b'x' | b'X' | b'0'..=b'9', ..] => true,
            unsigned => text[0] == b'+' || starts_with(unsigned, "inf") || starts_with(unsigned, "nan"),
        };
        let (looks_plain, is_lenient) =
            (matches!(text[0], b'-' | b'0'..=b'9'), self.settings.decodes_invalid.get() > 0);
        if !(looks_plain || is_extension && is_lenient) {
            return (Token::Invalid("invalid token"), 0);
        }
        match leading_number(text).filter(|_| is_lenient || !is_extension) {
            Some((number, length)) => (Token::Value(Value::Number(number)), length),
            None => (Token::Invalid("invalid number"), 0),
        }
    }

    fn string(&mut self) -> Result<Token> {
        let (mut bytes, mut at) = (Vec::new(), self.at + 1);
        let why = loop {
            let rest = &self.text[at..];
            let plain = memchr::memchr3(b'"', b'\\', 0, rest).unwrap_or(rest.len());
            bytes.extend_from_slice(&rest[..plain]);
            at += plain;
            match &rest[plain..] {
                [b'"', ..] => {
                    self.at = at + 1;
                    return Ok(Token::Value(Value::String(self.lua.create_string(bytes)?)));
                }
                escape @ [b'\\', b'u', ..] => {
                    let Some(character) = unicode_escape(escape) else { break "invalid unicode escape code" };
                    bytes.extend(character.encode_utf8(&mut [0; 4]).bytes());
                    at += 6 * character.len_utf16();
                }
                [b'\\', after @ ..] => {
                    let known = after.first().and_then(|letter| memchr::memchr(*letter, br#""\/btnfr"#));
                    let Some(known) = known else { break "invalid escape code" };
                    bytes.push(b"\"\\/\x08\t\n\x0c\r"[known]);
                    at += 2;
                }
                _ => break "unexpected end of string",
            }
        };
        self.token_at = at;
        Ok(Token::Invalid(why))
    }
}

/// The character of a leading `\uXXXX`, or of a surrogate pair of them.
fn unicode_escape(text: &[u8]) -> Option<char> {
    let unit = |escape: &[u8]| {
        let mut unit = [0; 2];
        hex::decode_to_slice(escape.strip_prefix(b"\\u")?, &mut unit).ok().map(|()| u16::from_be_bytes(unit))
    };
    char::decode_utf16(text.chunks(6).take(2).map_while(unit)).next()?.ok()
}

fn starts_with(text: &[u8], word: &str) -> bool {
    text.get(..word.len()).is_some_and(|start| start.eq_ignore_ascii_case(word.as_bytes()))
}

/// The number that C's `strtod` reads at the start of a text, and its length.
fn leading_number(text: &[u8]) -> Option<(f64, usize)> {
    let sign = |at: usize| usize::from(matches!(text.get(at), Some(b'+' | b'-')));
    let digits = |at: usize, radix| text[at..].iter().take_while(|byte| char::from(**byte).is_digit(radix)).count();
    let parse = |part: &[u8]| std::str::from_utf8(part).ok()?.parse::<f64>().ok();
    let start = sign(0);
    if let Some(word) = ["infinity", "inf", "nan"].into_iter().find(|word| starts_with(&text[start..], word)) {
        return Some((parse(&text[..start + word.len()])?, start + word.len()));
    }
    let is_hex = starts_with(&text[start..], "0x") && digits(start + 2, 16) > 0;
    let (start, radix, exponent_letter) = if is_hex { (start + 2, 16, "p") } else { (start, 10, "e") };
    let point = start + digits(start, radix);
    let places = (text.get(point) == Some(&b'.')).then(|| digits(point + 1, radix));
    let mantissa_end = point + places.map_or(0, |places| 1 + places);
    let exponent_start = mantissa_end + 1 + sign(mantissa_end + 1);
    let has_exponent = starts_with(&text[mantissa_end..], exponent_letter) && digits(exponent_start, 10) > 0;
    let end = if has_exponent { exponent_start + digits(exponent_start, 10) } else { mantissa_end };
    if !is_hex {
        return Some((parse(&text[..end])?, end));
    }
    let values = text[start..mantissa_end].iter().filter_map(|digit| char::from(*digit).to_digit(16));
    let mantissa = values.fold(0.0, |sum, digit| sum * 16.0 + f64::from(digit));
    let exponent = if has_exponent { parse(&text[mantissa_end + 1..end])? } else { 0.0 };
    let size = mantissa * (exponent - 4.0 * places.unwrap_or(0) as f64).exp2();
    Some((if text[0] == b'-' { -size } else { size }, end))
}
