//! What the peer stores for one key of a process function.
//!
//! The function's timers are inside its state. The engine has at most one timer for each clock, which wakes the key.

use bytes::Bytes;
use keystead_sql_streaming::operators::state::{Buffer, KeyState, Place, take_signed};
use keystead_stream::engine::{Context, Scope, TimeDomain, varint};
use keystead_stream::{Result, Timestamp};

/// No time.
pub(super) const NONE: i64 = i64::MIN;
/// The tag of the timers that wake a key. The buffer's has none.
pub(super) const WAKE: &[u8] = &[1];

/// The header is the buffer's, then [`Held`].
pub(super) struct KeyEntry {
    /// With `ORDER BY`, the rows that wait for the watermark.
    pub(super) waiting: Buffer,
    pub(super) held: Held,
}

/// Stored as: a byte with a bit for each of the five times that is set | those times (signed varints) | the state.
#[derive(Debug, PartialEq)]
pub(super) struct Held {
    /// By [`TimeDomain`]: when the worker wants to be called, and the engine's timer, which is never later.
    pub(super) wakes: [i64; 2],
    pub(super) armed: [i64; 2],
    /// The latest event time of a row.
    pub(super) latest: i64,
    pub(super) state: Bytes,
}

impl Held {
    fn decode(bytes: &[u8]) -> Result<Held> {
        let ((set, mut rest), mut times) = (bytes.split_first().unwrap_or((&0, &[])), [NONE; 5]);
        for (_, time) in times.iter_mut().enumerate().filter(|(at, _)| set >> at & 1 == 1) {
            *time = take_signed(&mut rest)?;
        }
        let [a, b, c, d, latest] = times;
        Ok(Held { wakes: [a, b], armed: [c, d], latest, state: Bytes::copy_from_slice(rest) })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        let times = self.wakes.into_iter().chain(self.armed).chain([self.latest]);
        out.push(times.clone().enumerate().fold(0, |set, (at, time)| set | u8::from(time != NONE) << at));
        times.filter(|time| *time != NONE).for_each(|time| varint::put_signed(out, time));
        out.extend_from_slice(&self.state);
    }

    /// Sets the engine's timers. One that is too early stays, since many functions postpone theirs with each row.
    pub(super) fn arm(&mut self, cx: &mut Context<'_>, scope: Scope<'_>) {
        for domain in [TimeDomain::Event, TimeDomain::Processing] {
            let (wake, armed) = (self.wakes[domain as usize], &mut self.armed[domain as usize]);
            if wake < *armed {
                cx.delete_timer(domain, scope, Timestamp(std::mem::replace(armed, NONE)), WAKE);
            }
            if wake != NONE {
                *armed = if *armed == NONE { wake } else { *armed };
                cx.set_timer(domain, scope, Timestamp(*armed), WAKE);
            }
        }
    }
}

impl KeyState for KeyEntry {
    type Shape = ();

    fn open((): &(), place: &Place, mut header: Option<&[u8]>) -> Result<Self> {
        Ok(KeyEntry { waiting: Buffer::open(place, 0, &mut header)?, held: Held::decode(header.unwrap_or_default())? })
    }

    fn save(&mut self, (): &(), cx: &mut Context<'_>, header: &mut Vec<u8>) -> Result<bool> {
        self.waiting.save(cx, header)?;
        self.held.encode(header);
        Ok(!self.waiting.is_empty() || !self.held.state.is_empty())
    }

    fn bytes(&self) -> usize {
        self.waiting.bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_has_golden_bytes() {
        let (held, mut bytes) =
            (Held { wakes: [5, NONE], armed: [3, NONE], latest: -1, state: "s".into() }, Vec::new());
        held.encode(&mut bytes);
        assert_eq!(bytes, [0b10101, 10, 6, 1, b's']);
        assert_eq!(Held::decode(&bytes), Ok(held));
    }
}
