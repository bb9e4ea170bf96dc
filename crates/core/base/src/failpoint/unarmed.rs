//! No-op failpoints, used without the feature `failpoints`.

use std::io;

/// A crash point; does nothing.
#[inline(always)]
pub fn reach(_point: &'static str) {}

/// A disk error point; always succeeds.
///
/// # Errors
/// None.
#[inline(always)]
pub fn disk(_point: &'static str) -> io::Result<()> {
    Ok(())
}

/// Whether a point is armed; always `false`.
#[inline(always)]
pub fn is_armed(_point: &'static str) -> bool {
    false
}
