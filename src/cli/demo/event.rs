//! One event of the demo, and the buckets of its rolling total.

pub(super) use crate::stream::builtin::demo::{BUCKET_SECONDS, BUCKETS, Event};

impl Event {
    /// The bucket it falls into.
    pub(super) fn bucket(&self) -> i64 {
        self.time_s.div_euclid(BUCKET_SECONDS)
    }
}
