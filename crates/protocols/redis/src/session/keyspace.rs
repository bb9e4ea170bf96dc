//! Commands over all keys of the grid: `SCAN`, `KEYS` and `RANDOMKEY`.
//!
//! A cursor of `SCAN` is usually just the next slot. To stop inside a large slot, it also has a ticket for the last
//! key, which the issuing peer remembers. If the ticket is lost, that slot is scanned again.

use super::{Host, KeyPage, Session};
use crate::args::{Result, ensure, fail};
use crate::commands::members::ScanOptions;
use crate::hub::Query;
use crate::limits::MAX_GATHERED_BYTES;
use crate::reply::Reply;
use crate::{SLOTS, glob, slot_of};
use bytes::Bytes;

const PAGE_KEYS: usize = 4096;

impl<H: Host> Session<H> {
    pub(super) async fn scan(&mut self, args: &[Bytes]) -> Result<Reply> {
        let (cursor, options) = (ScanOptions::cursor(&args[1])?, ScanOptions::parse(&args[2..], true)?);
        let (slot, ticket) = ((cursor % u64::from(SLOTS)) as u16, cursor / u64::from(SLOTS));
        let after = if ticket == 0 { None } else { self.look_up(Query::Cursor(ticket)).await };
        let KeyPage { mut keys, next } = self.host.scan((slot, after), options.count.min(PAGE_KEYS) + 1).await?;
        let cursor = match next {
            None => 0,
            Some((next, Some(last))) if next == slot => {
                // The cursor stays below 2^53, so that JavaScript can hold it in a number.
                let ticket = self.host.random() >> 26 | 1;
                self.host.hub().state().keep_cursor(ticket, &last);
                ticket * u64::from(SLOTS) + u64::from(slot)
            }
            Some((next, _)) => {
                keys.retain(|(key, _)| slot_of(key) != next);
                u64::from(next)
            }
        };
        let (mut found, mut matcher) = (Vec::new(), glob::Matcher::new(keys.iter().map(|each| &each.0)));
        for (key, kind) in keys {
            if options.type_name.as_ref().is_none_or(|name| name == kind) && options.matches(&key, &mut matcher)? {
                found.push(key);
            }
        }
        Ok(Reply::Array(vec![Reply::bulk(cursor.to_string()), Reply::bulks(found)]))
    }

    pub(super) async fn keys(&mut self, pattern: &[u8]) -> Result<Reply> {
        let (mut found, mut bytes, mut from) = (Vec::new(), 0, Some((0, None)));
        while let Some(position) = from {
            let page = self.host.scan(position, PAGE_KEYS).await?;
            let mut matcher = glob::Matcher::new(page.keys.iter().map(|each| &each.0));
            for (key, _) in page.keys {
                if matcher.matches(pattern, &key)? {
                    bytes += key.len() + 16;
                    found.push(key.to_vec());
                }
            }
            ensure(bytes <= MAX_GATHERED_BYTES, fail("ERR the reply exceeds the limit of 64 MiB; use SCAN"))?;
            from = page.next;
        }
        Ok(Reply::bulks(found))
    }

    /// One of the first keys from a random slot on.
    pub(super) async fn random_key(&mut self) -> Result<Reply> {
        for slot in [(self.host.random() % u64::from(SLOTS)) as u16, 0] {
            let mut from = Some((slot, None));
            while let Some(position) = from {
                let mut page = self.host.scan(position, 16).await?;
                if !page.keys.is_empty() {
                    return Ok(Reply::Bulk(page.keys.swap_remove(self.host.random() as usize % page.keys.len()).0));
                }
                from = page.next;
            }
        }
        Ok(Reply::Nil)
    }
}
