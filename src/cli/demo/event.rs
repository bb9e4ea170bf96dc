//! One event of the demo, and the buckets of its rolling total.

pub(super) use crate::stream::builtin::demo::{BUCKET_SECONDS, BUCKETS, Event};
