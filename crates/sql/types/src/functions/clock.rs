//! The volatile functions: the clock and random numbers.

use super::library::{Builtin, function};
use super::random;
use crate::data::{SqlType, Value};
use keystead_stream::Timestamp;
use std::cell::Cell;

thread_local! {
    static NOW: Cell<Timestamp> = const { Cell::new(Timestamp(0)) };
}

/// Sets the processing time for the expressions that this thread evaluates next.
#[inline]
pub fn set(now: Timestamp) {
    NOW.set(now);
}

pub(super) const FUNCTIONS: &[Builtin] = &[
    function(&["rand"], random::fraction),
    function(&["rand_integer"], random::integer),
    function(&["uuid"], |site| {
        site.function(&[], 0, SqlType::String, |_| {
            // The version (4) and the variant have fixed bits.
            let hex = format!("{:032x}", (rand::random::<u128>() & !(0xF << 76 | 0x3 << 62)) | 0x4 << 76 | 0x2 << 62);
            Ok(Value::Text([&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")))
        })
    }),
    function(&["now", "proctime"], |site| {
        let fixed = site.now;
        site.function(&[], 0, SqlType::Timestamp(3), move |_| Ok(Value::timestamp(fixed.unwrap_or(NOW.get()))))
    }),
];
