//! Bounds the calls whose time is the product of two arguments' lengths. A cancellation cannot interrupt a call.

use keystead_stream::{Error, ErrorKind, Result};

const MAX_STEPS: usize = 1 << 30;
/// With an argument up to this length, a call counts as linear in the other.
pub const SHORT: usize = 1 << 10;

/// The steps that a function may take for each pair of positions in its first two arguments.
pub fn per_pair(function: &str) -> Option<usize> {
    match function {
        "like" | "ilike" | "levenshtein" | "translate" | "array_has_all" | "array_has_any" => Some(8),
        "similar_to" | "str_to_map" | "ltrim" | "rtrim" | "btrim" => Some(1),
        _ => function.starts_with("regexp").then_some(1),
    }
}

/// Fails if a call with arguments of these lengths may take too long.
#[inline]
pub fn check(function: &str, first: usize, second: usize) -> Result<()> {
    if first.min(second) <= SHORT || first.saturating_mul(second) <= MAX_STEPS / per_pair(function).unwrap_or(1) {
        return Ok(());
    }
    let name = function.to_uppercase();
    let cause = format!("{name} of arguments with the lengths {first} and {second} exceeds the budget of one call");
    Err(Error::new(ErrorKind::TooLarge, cause).with_remedy("shorten one of them; POSITION finds text of any length"))
}
