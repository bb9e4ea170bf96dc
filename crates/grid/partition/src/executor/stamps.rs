//! Recognises a client's mistakes with session stamps, so that the error can name them.

use keystead_base::error::{Code, Error};
use keystead_base::types::footprint::{Access, Argument, Footprint, Keys};
use keystead_base::types::{Op, SessionId, SessionStamp};
use std::hash::Hasher;
use xxhash_rust::xxh3::xxh3_64_with_seed;

const RECENT_WRITES: usize = 64;

/// Fingerprints of the writes that this leader executed last. A retry gets the stored answer of its number, so a
/// different write under that number would be acknowledged and never applied. Detection is best effort: the table is
/// direct-mapped and not replicated.
#[derive(Default)]
pub(super) struct RecentWrites(Vec<(SessionId, u64, u64)>);

impl RecentWrites {
    pub(super) fn note(&mut self, stamp: &SessionStamp, op: &Op) {
        // Allocated by the first write, because most partitions are idle.
        self.0.resize(RECENT_WRITES, Default::default());
        self.0[index(stamp)] = (stamp.session, stamp.number, fingerprint(op));
    }

    /// Whether the stamp is known to belong to a different write.
    pub(super) fn is_reused(&self, stamp: &SessionStamp, op: &Op) -> bool {
        self.0.get(index(stamp)).is_some_and(|&(session, number, noted)| {
            (session, number) == (stamp.session, stamp.number) && noted != fingerprint(op)
        })
    }
}

fn index(stamp: &SessionStamp) -> usize {
    (stamp.session.0.wrapping_add(stamp.number) % RECENT_WRITES as u64) as usize
}

/// Covers only what no retry may change.
fn fingerprint(op: &Op) -> u64 {
    let Footprint { name, map, keys, access, argument } = op.footprint();
    let mut hasher = Chained(0);
    hasher.write(name.as_bytes());
    if let Keys::One(key) | Keys::SlotOf(key) = keys {
        hasher.write(map.unwrap_or_default().as_bytes());
        hasher.write(key);
        if let Access::Task(task) = access {
            hasher.write(task.as_bytes());
        }
        match argument {
            Argument::Value(value) => hasher.write(value),
            Argument::Number(number) => hasher.write_i64(number),
            Argument::None | Argument::Opaque(_) => {}
        }
    }
    hasher.finish()
}

/// Hashes each part with the hash so far as its seed. xxh3's streaming state would cost more than the parts.
struct Chained(u64);

impl Hasher for Chained {
    fn write(&mut self, bytes: &[u8]) {
        self.0 = xxh3_64_with_seed(bytes, self.0);
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

pub(super) fn reused(stamp: &SessionStamp) -> Error {
    let what = format!("the client used number {} of session {} for a different write", stamp.number, stamp.session);
    Error::new(Code::InvalidRequest, what)
        .remedy("give each write a new number, and repeat it only to retry that write")
}

/// Why a session does not admit a write that it has no answer for. `is_settled`: the client has declared the number
/// answered or abandoned.
pub(super) fn not_admitted(stamp: &SessionStamp, is_settled: bool) -> Error {
    let SessionStamp { session, number, .. } = stamp;
    if is_settled {
        // It may also be a late copy of a write that took effect, so the outcome stays unknown.
        let what = format!("the client reused number {number} of session {session} after declaring it answered");
        return Error::new(Code::SessionEnded, what)
            .remedy("give each write a new number, and keep lowest_unanswered at or below any write that is retried");
    }
    if stamp.first_sent.0 == 0 {
        return Error::new(Code::InvalidRequest, "the client's session stamp has no first_sent")
            .remedy("set first_sent to the grid's time, from Served.time or Cluster.Time");
    }
    Error::new(Code::SessionEnded, format!("session {session} has ended here"))
}
