//! The incremental parser of requests: arrays of bulk strings, and inline commands. It allocates only for bytes that
//! have arrived, never for an announced length.

use crate::limits::{MAX_ARGUMENTS, MAX_INLINE_BYTES, MAX_STRING_BYTES, MAX_UNIT_BYTES};
use crate::numbers::parse_int;
use bytes::{Buf, Bytes, BytesMut};

/// Redis's own limit. A longer argument is taken for garbage and ends the connection.
const MAX_SKIPPED_BYTES: i64 = 512 << 20;

/// Redis's limits for a connection that has not logged in.
const MAX_ANONYMOUS_ARGUMENTS: i64 = 10;
const MAX_ANONYMOUS_ARGUMENT_BYTES: i64 = 16 << 10;

/// A parsed request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// A command with its arguments; never empty.
    Command(Vec<Bytes>),
    /// A command that exceeded a limit and was skipped, with the error for the client.
    Refused(String),
}

/// The state between two reads of a connection.
#[derive(Debug, Default)]
pub struct Parser {
    /// The connection has yet to log in, so only small commands are read.
    pub needs_login: bool,
    args: Vec<Bytes>,
    /// Arguments that the current command still lacks.
    missing: usize,
    /// The length of the argument whose header has been read.
    length: Option<usize>,
    bytes: usize,
    refusal: Option<String>,
    /// Bytes of a refused argument that are still to be discarded.
    skip: usize,
}

fn protocol_error(what: &str) -> String {
    format!("ERR Protocol error: {what}")
}

impl Parser {
    /// Takes the next request from `input`; `None` if it is incomplete.
    ///
    /// # Errors
    /// The error for the client, after which the connection must be closed.
    pub fn next(&mut self, input: &mut BytesMut) -> Result<Option<Request>, String> {
        while self.missing == 0 {
            match input.first() {
                None => return Ok(None),
                Some(b'*') => {
                    let Some(count) = header(input, "multibulk")? else { return Ok(None) };
                    if self.needs_login && count > MAX_ANONYMOUS_ARGUMENTS {
                        return Err(protocol_error("unauthenticated multibulk length"));
                    }
                    if count > MAX_ARGUMENTS as i64 {
                        let what = format!("invalid multibulk length: the limit is {MAX_ARGUMENTS} arguments");
                        return Err(protocol_error(&what));
                    }
                    self.missing = count.max(0) as usize;
                    self.args = Vec::with_capacity(self.missing.min(16));
                    self.bytes = 0;
                }
                Some(_) => {
                    let Some(end) = memchr::memchr(b'\n', input).filter(|end| *end <= MAX_INLINE_BYTES) else {
                        let too_long = input.len() > MAX_INLINE_BYTES;
                        return if too_long { Err(protocol_error("too big inline request")) } else { Ok(None) };
                    };
                    let words = split_inline(&input.split_to(end + 1));
                    let words = words.ok_or_else(|| protocol_error("unbalanced quotes in request"))?;
                    if !words.is_empty() {
                        return Ok(Some(Request::Command(words)));
                    }
                }
            }
        }
        while self.missing > 0 {
            if !self.argument(input)? {
                return Ok(None);
            }
            self.missing -= 1;
        }
        let args = std::mem::take(&mut self.args);
        Ok(Some(self.refusal.take().map_or(Request::Command(args), Request::Refused)))
    }

    /// Reads one argument, and returns whether it is complete.
    fn argument(&mut self, input: &mut BytesMut) -> Result<bool, String> {
        if self.length.is_none() && self.skip == 0 {
            match input.first() {
                None => return Ok(false),
                Some(b'$') => {}
                Some(other) => return Err(protocol_error(&format!("expected '$', got '{}'", other.escape_ascii()))),
            }
            let Some(length) = header(input, "bulk")? else { return Ok(false) };
            if !(0..=MAX_SKIPPED_BYTES).contains(&length) {
                return Err(protocol_error("invalid bulk length"));
            }
            if self.needs_login && length > MAX_ANONYMOUS_ARGUMENT_BYTES {
                return Err(protocol_error("unauthenticated bulk length"));
            }
            let length = length as usize;
            self.bytes = self.bytes.saturating_add(length + 4);
            if length > MAX_STRING_BYTES {
                self.refusal = Some(format!("ERR an argument of {length} bytes exceeds the limit of 8 MiB"));
            } else if self.bytes > MAX_UNIT_BYTES && self.refusal.is_none() {
                self.refusal = Some("ERR the command exceeds the limit of 12 MiB".to_owned());
            }
            match self.refusal {
                // Skipping keeps the connection usable, so the client gets to read the error.
                Some(_) => (self.args, self.skip) = (Vec::new(), length + 2),
                None => self.length = Some(length),
            }
        }
        let Some(length) = self.length else {
            let skipped = self.skip.min(input.len());
            input.advance(skipped);
            self.skip -= skipped;
            return Ok(self.skip == 0);
        };
        if input.len() < length + 2 {
            return Ok(false);
        }
        self.args.push(input.split_to(length).freeze());
        input.advance(2);
        self.length = None;
        Ok(true)
    }
}

/// Takes a line such as `$5`, and returns its number.
fn header(input: &mut BytesMut, what: &str) -> Result<Option<i64>, String> {
    const LONGEST: usize = 24;
    let invalid = || protocol_error(&format!("invalid {what} length"));
    let Some(end) = input.iter().take(LONGEST).position(|byte| *byte == b'\r') else {
        return if input.len() < LONGEST { Ok(None) } else { Err(invalid()) };
    };
    if input.len() < end + 2 {
        return Ok(None);
    }
    let number = parse_int(&input[1..end]).ok_or_else(invalid)?;
    input.advance(end + 2);
    Ok(Some(number))
}

/// Splits a line into words, with the quoting of `redis-cli`. `None` if a quote is unbalanced.
pub(crate) fn split_inline(mut line: &[u8]) -> Option<Vec<Bytes>> {
    let mut words = Vec::new();
    loop {
        line = line.trim_ascii_start();
        if line.is_empty() {
            return Some(words);
        }
        let (mut word, mut quote) = (Vec::new(), None);
        loop {
            let (byte, rest) = match (quote, line) {
                (None, []) => break,
                (None, [space, ..]) if space.is_ascii_whitespace() => break,
                (None, [opening @ (b'"' | b'\''), rest @ ..]) => {
                    (quote, line) = (Some(*opening), rest);
                    continue;
                }
                (Some(_), []) => return None,
                (Some(b'"'), [b'\\', b'x', high, low, rest @ ..])
                    if high.is_ascii_hexdigit() && low.is_ascii_hexdigit() =>
                {
                    ((char::from(*high).to_digit(16)? * 16 + char::from(*low).to_digit(16)?) as u8, rest)
                }
                (Some(b'"'), [b'\\', escaped, rest @ ..]) => (
                    b"nrtba".iter().position(|each| each == escaped).map_or(*escaped, |at| b"\n\r\t\x08\x07"[at]),
                    rest,
                ),
                (Some(b'\''), [b'\\', b'\'', rest @ ..]) => (b'\'', rest),
                (Some(opening), [closing, rest @ ..]) if opening == *closing => {
                    if rest.first().is_some_and(|next| !next.is_ascii_whitespace()) {
                        return None;
                    }
                    line = rest;
                    break;
                }
                (_, [byte, rest @ ..]) => (*byte, rest),
            };
            word.push(byte);
            line = rest;
        }
        words.push(word.into());
    }
}
