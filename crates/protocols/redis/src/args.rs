//! Reading a command's arguments, and the errors that commands share.

use crate::limits::DATABASES;
use crate::numbers::{parse_double, parse_int};
use bytes::Bytes;
use std::borrow::Cow;
use std::ops::Range;

/// Why a command gives no result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Fail {
    /// An error for the client, starting with its code.
    Error(Cow<'static, str>),
    /// The same for what Redis would have done. A script that ends with it is undone.
    Refused(Cow<'static, str>),
    /// The unit has used up its budget or its time. All of it is undone.
    Aborted,
}

pub(crate) type Result<T> = std::result::Result<T, Fail>;

pub(crate) const fn fail(text: &'static str) -> Fail {
    Fail::Error(Cow::Borrowed(text))
}

pub(crate) const fn refuse(text: &'static str) -> Fail {
    Fail::Refused(Cow::Borrowed(text))
}

impl From<String> for Fail {
    fn from(text: String) -> Self {
        Fail::Error(text.into())
    }
}

impl Fail {
    pub(crate) fn into_text(self) -> String {
        match self {
            Fail::Error(text) | Fail::Refused(text) => text.into_owned(),
            Fail::Aborted => "ERR the command was aborted".to_owned(),
        }
    }
}

pub(crate) const SYNTAX: Fail = fail("ERR syntax error");
pub(crate) const NOT_INT: Fail = fail("ERR value is not an integer or out of range");
pub(crate) const NOT_FLOAT: Fail = fail("ERR value is not a valid float");
pub(crate) const NOT_POSITIVE: Fail = fail("ERR value is out of range, must be positive");
pub(crate) const NO_KEY: Fail = fail("ERR no such key");
pub(crate) const WRONG_TYPE: Fail = fail("WRONGTYPE Operation against a key holding the wrong kind of value");
pub(crate) const CROSS_SLOT: Fail = refuse("CROSSSLOT Keys in request don't hash to the same slot");
pub(crate) const DAMAGED: Fail = refuse("ERR the stored collection is damaged; delete the key or restore a backup");
pub(crate) const REPLY_TOO_LARGE: Fail = refuse("ERR the reply exceeds the limit of 12 MiB; read the key in parts");

/// Fails unless the condition holds.
pub(crate) fn ensure(holds: bool, otherwise: Fail) -> Result<()> {
    if holds { Ok(()) } else { Err(otherwise) }
}

pub(crate) fn wrong_arity(name: &str) -> Fail {
    format!("ERR wrong number of arguments for '{name}' command").into()
}

pub(crate) fn unknown_subcommand(args: &[Bytes]) -> Fail {
    format!("ERR unknown subcommand '{}'. Try {} HELP.", shown(&args[1]), word(&args[0]).to_uppercase()).into()
}

pub(crate) fn wrong_subcommand(args: &[Bytes]) -> Fail {
    let (name, command) = (shown(&args[1]), word(&args[0]).to_uppercase());
    format!("ERR unknown subcommand or wrong number of arguments for '{name}'. Try {command} HELP.").into()
}

/// An argument as an error quotes it.
pub(crate) fn shown(arg: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(&arg[..arg.len().min(128)])
}

/// A keyword in lower case.
pub(crate) fn word(arg: &[u8]) -> String {
    shown(arg).to_ascii_lowercase()
}

pub(crate) fn is(arg: &[u8], keyword: &str) -> bool {
    arg.eq_ignore_ascii_case(keyword.as_bytes())
}

pub(crate) fn int(arg: &[u8]) -> Result<i64> {
    parse_int(arg).ok_or(NOT_INT)
}

/// An integer of at least `least`, with one error for both kinds of mistake.
pub(crate) fn at_least(arg: &[u8], least: u64, otherwise: Fail) -> Result<u64> {
    parse_int(arg).and_then(|number| u64::try_from(number).ok()).filter(|number| *number >= least).ok_or(otherwise)
}

/// An integer whose negation is one, too.
pub(crate) fn negatable(arg: &[u8]) -> Result<i64> {
    const RANGE: &str = "ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807";
    Some(int(arg)?).filter(|number| *number != i64::MIN).ok_or(fail(RANGE))
}

pub(crate) fn database(arg: &[u8]) -> Result<u8> {
    u8::try_from(int(arg)?).ok().filter(|number| *number < DATABASES).ok_or(fail("ERR DB index is out of range"))
}

pub(crate) fn float(arg: &[u8]) -> Result<f64> {
    parse_double(arg).ok_or(NOT_FLOAT)
}

/// A blocking command's timeout in seconds, as milliseconds; 0 waits forever.
pub(crate) fn timeout_ms(arg: &[u8]) -> Result<u64> {
    let ms = (parse_double(arg).ok_or(fail("ERR timeout is not a float or out of range"))? * 1000.0).ceil();
    ensure(ms >= 0.0, fail("ERR timeout is negative"))?;
    ensure(ms < i64::MAX as f64, fail("ERR timeout is out of range"))?;
    Ok(ms as u64)
}

/// The positions from `start` to `end` inclusive, where negative ones count from the end.
pub(crate) fn index_range(start: i64, end: i64, len: u64) -> Range<u64> {
    let from_start = |index: i64| if index < 0 { index + len as i64 } else { index };
    let (start, end) = (from_start(start).max(0), from_start(end).min(len as i64 - 1));
    if start > end { 0..0 } else { start as u64..end as u64 + 1 }
}

/// The optional arguments of a command.
pub(crate) struct Options<'a>(pub &'a [Bytes]);

impl<'a> Options<'a> {
    /// The next argument as a keyword.
    pub(crate) fn keyword(&mut self) -> Option<String> {
        self.0.split_off_first().map(|arg| word(arg))
    }

    /// The argument that must follow.
    pub(crate) fn value(&mut self) -> Result<&'a Bytes> {
        self.0.split_off_first().ok_or(SYNTAX)
    }

    /// Skips the next argument if it is this keyword.
    pub(crate) fn take(&mut self, keyword: &str) -> bool {
        self.0.first().is_some_and(|arg| is(arg, keyword)) && self.0.split_off_first().is_some()
    }
}
