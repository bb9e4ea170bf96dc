//! `rolling-total`: a key's total over a sliding span of time, answered at every event.
//!
//! A business window: time is cut into buckets of `bucket_s` seconds; each event adds its amount
//! to its bucket and is answered with the sum over the last `buckets` buckets, its own included.
//! The buckets form a ring in which bucket `b` has index `b mod buckets`, so a newer bucket takes
//! the place of the one that has left the window. The ring is stored in a map, in the task key's
//! slot, up to 64 buckets to an entry. An event writes one entry and reads all with one local scan.
//!
//! An event may be late as long as its bucket is among the last `buckets` that the ring has seen;
//! it is answered with the sum over its own window, as far as it is still kept. One that is older is
//! refused with `TooLate` and changes nothing.

mod ring;

use crate::compute::context::Handled;
use crate::compute::{TaskContext, TaskError};
use keystead_base::error::{Code, Error};
use ring::Ring;
#[cfg(test)]
pub(crate) use ring::decode_entry;
use serde::{Deserialize, Serialize};

/// The task's registered name.
pub const NAME: &str = "rolling-total";

/// An example payload, shown to callers that send an invalid one.
pub(crate) const EXAMPLE: &str =
    r#"{"map": "totals", "time_s": 1700000000, "amount": 250, "bucket_s": 3600, "buckets": 168}"#;

/// Maximum number of buckets in a window.
pub const MAX_BUCKETS: u32 = 100_000;

/// An event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Input {
    /// The map that holds the sub-windows; it must exist.
    pub map: String,
    /// The event's time, Unix seconds.
    pub time_s: i64,
    /// The amount to add; may be negative.
    pub amount: i64,
    /// A bucket's length in seconds.
    pub bucket_s: i64,
    /// How many buckets the window has.
    pub buckets: u32,
}

/// The result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Output {
    /// The sum over the window that ends with the event's bucket.
    pub total: i64,
}

/// Handles one event.
///
/// # Errors
/// `InvalidRequest`, `TooLate`, `NumberOverflow`, `NoSuchMap`, `CorruptRow`.
pub fn handle(context: &mut TaskContext<'_>, event: Input) -> Handled<Output> {
    if event.bucket_s <= 0 || event.buckets == 0 || event.buckets > MAX_BUCKETS {
        let what = format!("a window needs bucket_s above 0 and 1 to {MAX_BUCKETS} buckets");
        return Err(TaskError::Grid(Error::new(Code::InvalidRequest, what)));
    }
    let bucket = event.time_s.div_euclid(event.bucket_s);
    let span = i128::from(event.buckets);
    let ring = Ring::read(context, &event)?;
    let kept = ring.buckets();
    let newest = kept.iter().map(|&(at, _)| at).max();
    if let Some(newest) = newest.filter(|&newest| i128::from(bucket) <= i128::from(newest) - span) {
        let late = format!("bucket {bucket} has left the window of {} buckets that ends at {newest}", event.buckets);
        return Err(TaskError::Grid(Error::new(Code::TooLate, late)));
    }
    let before = kept.iter().find(|&&(at, _)| at == bucket).map_or(0, |&(_, amount)| amount);
    let own = before.checked_add(event.amount).ok_or_else(|| overflow("a bucket's sum"))?;
    let in_window = |at: i64| at < bucket && i128::from(at) > i128::from(bucket) - span;
    // Summed in 128 bits, so that only the total must fit, not the intermediate sums.
    let others: i128 = kept.iter().filter(|&&(at, _)| in_window(at)).map(|&(_, amount)| i128::from(amount)).sum();
    let total = i64::try_from(others + i128::from(own)).map_err(|_| overflow("the window's total"))?;
    ring.write(context, bucket, own)?;
    Ok(Output { total })
}

fn overflow(what: &str) -> TaskError {
    TaskError::Grid(Error::new(Code::NumberOverflow, format!("{what} does not fit into 64 bits")))
}

#[cfg(test)]
mod tests;
