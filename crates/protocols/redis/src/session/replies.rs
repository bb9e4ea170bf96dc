//! Appends each request's reply, counts it, and leaves it out after `CLIENT REPLY`.

use super::{Host, Session};
use crate::args::{Result, SYNTAX, ensure, fail, word};
use crate::reply::{OK, Reply};
use crate::table::Spec;

/// Replies are sent early once they reach this size.
const SEND_BYTES: usize = 256 << 10;

/// A request that has no reply yet.
#[derive(Default)]
pub(super) struct Unanswered {
    pub spec: Option<&'static Spec>,
    /// It was refused before it ran.
    pub is_rejected: bool,
    pub is_queued: bool,
}

/// The mode of `CLIENT REPLY`.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Replies {
    #[default]
    On,
    Off,
    /// So many are left out.
    Skipped(u8),
}

impl<H: Host> Session<H> {
    pub(super) async fn reply(&mut self, reply: &Reply) {
        let (request, start) = (self.unanswered.pop_front().unwrap_or_default(), self.out.len());
        reply.encode(self.resp3, &mut self.out);
        let (encoded, counts) = (&self.out[start..], &mut self.uncounted);
        let is_error = encoded.starts_with(b"-");
        if is_error {
            counts.add_error(encoded);
        }
        if let Some(spec) = request.spec {
            let calls = counts.by_command.entry(spec.name).or_default();
            calls.rejected += u64::from(request.is_rejected);
            calls.run += u64::from(!request.is_rejected);
            calls.failed += u64::from(!request.is_rejected && is_error);
            if spec.is_data() && !spec.writes() && !is_error && !request.is_queued {
                let is_empty = matches!(encoded, b"$-1\r\n" | b"_\r\n" | b"*0\r\n" | b"%0\r\n" | b"~0\r\n" | b":0\r\n");
                *(if is_empty { &mut counts.misses } else { &mut counts.hits }) += 1;
            }
        }
        if self.replies != Replies::On {
            // Redis sends confirmations as messages.
            if !request.spec.is_some_and(|spec| spec.name.ends_with("subscribe")) {
                self.out.truncate(start);
            }
            if let Replies::Skipped(count) = self.replies {
                self.replies = if count > 1 { Replies::Skipped(count - 1) } else { Replies::On };
            }
        }
        if self.out.len() >= SEND_BYTES {
            self.is_closing |= !self.host.send(&mut self.out).await;
        }
    }

    pub(super) fn set_replies(&mut self, mode: &[u8]) -> Result<Reply> {
        ensure(self.last_command.0 != "exec", fail("ERR Command not allowed inside a transaction"))?;
        self.replies = match word(mode).as_str() {
            "on" => Replies::On,
            "skip" if self.replies != Replies::Off => Replies::Skipped(2),
            "off" | "skip" => Replies::Off,
            _ => return Err(SYNTAX),
        };
        Ok(OK)
    }
}
