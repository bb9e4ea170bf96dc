//! Replies, their encoding in RESP2 and RESP3, and the decoding of RESP2 for clients.

use crate::limits::MAX_DEPTH;
use crate::numbers::{format_double, parse_int};
use bytes::Bytes;

/// A reply. The types that RESP2 lacks are sent to its clients as Redis sends them.
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    /// A simple string.
    Status(Bytes),
    /// An error, starting with its code.
    Error(String),
    /// An integer.
    Int(i64),
    /// A bulk string.
    Bulk(Bytes),
    /// Text for people to read.
    Text(String),
    /// A floating-point number.
    Double(f64),
    /// A missing string.
    Nil,
    /// A missing array.
    NilArray,
    /// An array.
    Array(Vec<Reply>),
    /// A set.
    Set(Vec<Reply>),
    /// A map, as alternating keys and values.
    Map(Vec<Reply>),
    /// Alternating members and values, which RESP3 nests in pairs.
    Pairs(Vec<Reply>),
    /// A message that is not the reply to a command.
    Push(Vec<Reply>),
    /// A reply that is encoded already.
    Encoded(Bytes),
}

/// `+OK`.
pub const OK: Reply = Reply::status("OK");

/// Appends a type byte, a number and the end of the line.
fn put_line(out: &mut Vec<u8>, kind: u8, number: i64) {
    let (mut digits, mut at, mut rest) = ([0; 20], 20, number.unsigned_abs());
    while at == 20 || rest > 0 {
        at -= 1;
        digits[at] = b'0' + (rest % 10) as u8;
        rest /= 10;
    }
    out.push(kind);
    if number < 0 {
        out.push(b'-');
    }
    out.extend_from_slice(&digits[at..]);
    out.extend_from_slice(b"\r\n");
}

pub(crate) fn put_bulk(out: &mut Vec<u8>, kind: u8, data: &[u8]) {
    put_line(out, kind, data.len() as i64);
    out.extend_from_slice(data);
    out.extend_from_slice(b"\r\n");
}

/// Line breaks would let a client's text pose as further replies.
pub(crate) fn put_simple(out: &mut Vec<u8>, kind: u8, text: &[u8]) {
    out.push(kind);
    out.extend(text.iter().map(|byte| if matches!(byte, b'\r' | b'\n') { b' ' } else { *byte }));
    out.extend_from_slice(b"\r\n");
}

impl Reply {
    /// A simple string.
    pub const fn status(text: &'static str) -> Self {
        Reply::Status(Bytes::from_static(text.as_bytes()))
    }

    /// A bulk string.
    pub fn bulk(data: impl Into<Bytes>) -> Self {
        Reply::Bulk(data.into())
    }

    /// An array of bulk strings.
    pub fn bulks<T: Into<Bytes>>(items: impl IntoIterator<Item = T>) -> Self {
        Reply::Array(items.into_iter().map(Reply::bulk).collect())
    }

    /// A map with fixed names.
    pub(crate) fn fields(fields: impl IntoIterator<Item = (&'static str, Reply)>) -> Self {
        Reply::Map(fields.into_iter().flat_map(|(name, value)| [Reply::bulk(name), value]).collect())
    }

    /// The encoded reply.
    pub fn to_bytes(&self, resp3: bool) -> Bytes {
        let mut out = Vec::new();
        self.encode(resp3, &mut out);
        out.into()
    }

    /// Appends the encoded reply.
    pub fn encode(&self, resp3: bool, out: &mut Vec<u8>) {
        let mut list = |kind: u8, count: usize, items: &[Reply]| {
            put_line(out, kind, count as i64);
            items.iter().for_each(|item| item.encode(resp3, out));
        };
        match self {
            Reply::Set(items) if resp3 => list(b'~', items.len(), items),
            Reply::Map(items) if resp3 => list(b'%', items.len() / 2, items),
            Reply::Push(items) if resp3 => list(b'>', items.len(), items),
            Reply::Pairs(items) if resp3 => {
                put_line(out, b'*', items.len() as i64 / 2);
                for pair in items.as_chunks::<2>().0 {
                    put_line(out, b'*', 2);
                    pair.iter().for_each(|item| item.encode(resp3, out));
                }
            }
            Reply::Array(items) | Reply::Set(items) | Reply::Map(items) | Reply::Push(items) | Reply::Pairs(items) => {
                list(b'*', items.len(), items);
            }
            Reply::Status(text) => put_simple(out, b'+', text),
            Reply::Error(text) => put_simple(out, b'-', text.as_bytes()),
            Reply::Int(number) => put_line(out, b':', *number),
            Reply::Bulk(data) => put_bulk(out, b'$', data),
            Reply::Text(text) if resp3 => put_bulk(out, b'=', format!("txt:{text}").as_bytes()),
            Reply::Text(text) => put_bulk(out, b'$', text.as_bytes()),
            Reply::Double(number) if resp3 => put_simple(out, b',', format_double(*number).as_bytes()),
            Reply::Double(number) => put_bulk(out, b'$', format_double(*number).as_bytes()),
            Reply::Nil | Reply::NilArray if resp3 => out.extend_from_slice(b"_\r\n"),
            Reply::Nil => out.extend_from_slice(b"$-1\r\n"),
            Reply::NilArray => out.extend_from_slice(b"*-1\r\n"),
            Reply::Encoded(bytes) => out.extend_from_slice(bytes),
        }
    }

    /// Decodes the reply at the start of `input`, in either protocol, and returns it with its length; `None` if it is
    /// incomplete.
    ///
    /// # Errors
    /// The bytes are not a reply, or it is nested too deeply.
    pub fn decode(input: &[u8]) -> Result<Option<(Reply, usize)>, &'static str> {
        let mut rest = input;
        Ok(decode(&mut rest, 0)?.map(|reply| (reply, input.len() - rest.len())))
    }

    /// The elements of an array, a set or a map; none for any other reply.
    pub fn items(&self) -> &[Reply] {
        match self {
            Reply::Array(items) | Reply::Set(items) | Reply::Map(items) | Reply::Push(items) => items,
            _ => &[],
        }
    }

    /// The bytes of a string.
    pub fn bytes(&self) -> Option<&Bytes> {
        match self {
            Reply::Bulk(data) | Reply::Status(data) => Some(data),
            _ => None,
        }
    }
}

fn decode(input: &mut &[u8], depth: usize) -> Result<Option<Reply>, &'static str> {
    const INVALID: &str = "the reply is not in the Redis protocol";
    let Some(end) = memchr::memchr(b'\n', input) else { return Ok(None) };
    let [kind, line @ .., b'\r'] = &input[..end] else { return Err(INVALID) };
    *input = &input[end + 1..];
    let number = || parse_int(line).ok_or(INVALID);
    Ok(Some(match kind {
        b'+' => Reply::Status(Bytes::copy_from_slice(line)),
        b'-' => Reply::Error(String::from_utf8_lossy(line).into_owned()),
        b':' => Reply::Int(number()?),
        b',' => Reply::Double(crate::numbers::parse_double(line).ok_or(INVALID)?),
        b'_' => Reply::Nil,
        b'#' => Reply::Int((line == b"t").into()),
        b'(' => Reply::Bulk(Bytes::copy_from_slice(line)),
        b'$' if number()? < 0 => Reply::Nil,
        b'*' if number()? < 0 => Reply::NilArray,
        b'$' | b'=' => {
            let length = usize::try_from(number()?).map_err(|_| INVALID)?;
            let Some((data, rest)) = input.split_at_checked(length.saturating_add(2)) else { return Ok(None) };
            *input = rest;
            Reply::Bulk(Bytes::copy_from_slice(&data[..length]))
        }
        b'*' | b'~' | b'%' | b'>' if depth <= MAX_DEPTH => {
            let mut items = Vec::new();
            for _ in 0..number()?.saturating_mul(if *kind == b'%' { 2 } else { 1 }) {
                let Some(item) = decode(input, depth + 1)? else { return Ok(None) };
                items.push(item);
            }
            match kind {
                b'~' => Reply::Set(items),
                b'%' => Reply::Map(items),
                b'>' => Reply::Push(items),
                _ => Reply::Array(items),
            }
        }
        _ => return Err(INVALID),
    }))
}

macro_rules! from_integers {
    ($($type:ty),*) => {$(
        impl From<$type> for Reply {
            fn from(number: $type) -> Self {
                Reply::Int(number as i64)
            }
        }
    )*};
}
from_integers!(bool, u16, u64, usize);

impl From<Option<Bytes>> for Reply {
    fn from(data: Option<Bytes>) -> Self {
        data.map_or(Reply::Nil, Reply::Bulk)
    }
}
