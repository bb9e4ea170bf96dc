//! `KEYS` and `SCAN` in a script. It sees one slot at one moment, so the pattern must fix the slot of its matches.

use crate::args::{Fail, Result, ensure, refuse};
use crate::commands::members::ScanOptions;
use crate::context::Context;
use crate::reply::Reply;
use crate::{glob, slot_of};
use bytes::Bytes;

const ANY_SLOT: Fail = refuse(
    "ERR a script can list only the keys of one slot; use a pattern with a {tag} before its first wildcard, or run \
     KEYS or SCAN outside the script",
);

/// A call of `KEYS` or `SCAN` whose matches are all in one slot.
pub(super) struct Listing<'a> {
    pattern: &'a [u8],
    /// What every match starts with.
    prefix: &'a [u8],
    type_name: Option<String>,
    is_scan: bool,
}

impl<'a> Listing<'a> {
    pub(super) fn parse(is_scan: bool, args: &'a [Bytes]) -> Result<Self> {
        let (pattern, type_name) = if is_scan {
            ScanOptions::cursor(&args[1])?;
            let options = ScanOptions::parse(&args[2..], true)?;
            (options.pattern.ok_or(ANY_SLOT)?, options.type_name)
        } else {
            (&args[1], None)
        };
        let prefix = &pattern[..pattern.iter().position(|byte| b"*?[\\".contains(byte)).unwrap_or(pattern.len())];
        let tag_length = memchr::memchr(b'{', prefix).and_then(|open| memchr::memchr(b'}', &prefix[open + 1..]));
        ensure(prefix.len() == pattern.len() || tag_length.is_some_and(|length| length > 0), ANY_SLOT)?;
        Ok(Listing { pattern, prefix, type_name, is_scan })
    }

    pub(super) fn slot(&self) -> u16 {
        slot_of(self.prefix)
    }

    /// `SCAN` returns all matches at once, which Redis allows for any cursor and `COUNT`.
    pub(super) fn run(&self, cx: &Context) -> Result<Reply> {
        let keys = cx.possible_keys(self.prefix)?;
        let (mut found, mut matcher) = (Vec::new(), glob::Matcher::new(&keys));
        for key in keys {
            if matcher.matches(self.pattern, &key)?
                && let Some(entry) = cx.entry(&key)?
                && self.type_name.as_ref().is_none_or(|name| name == entry.type_name())
            {
                found.push(key);
            }
        }
        let found = Reply::bulks(found);
        Ok(if self.is_scan { Reply::Array(vec![Reply::bulk("0"), found]) } else { found })
    }
}
