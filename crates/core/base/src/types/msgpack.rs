//! Decodes untrusted MessagePack, from clients, peers or disk, with a depth limit.
//!
//! Decoding is recursive and thread stacks are small: without the limit, a one-kilobyte message could crash the
//! process.

use rmp_serde::Deserializer;
use rmp_serde::decode::Error;
use serde::Deserialize;

/// The maximum nesting of arrays and maps; serde_json has the same limit for JSON.
pub const MAX_DEPTH: usize = 128;

/// Decodes a value and ignores trailing bytes.
///
/// # Errors
/// The bytes hold no such value, or one that is nested deeper than [`MAX_DEPTH`].
pub fn from_slice<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, Error> {
    let mut deserializer = Deserializer::from_read_ref(bytes);
    deserializer.set_max_depth(MAX_DEPTH);
    T::deserialize(&mut deserializer)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::de::IgnoredAny;

    /// Nested lists, the innermost empty.
    fn nested(depth: usize) -> Vec<u8> {
        [vec![0x91; depth - 1], vec![0x90]].concat()
    }

    #[test]
    fn deep_nesting_is_an_error_not_a_crash() {
        for depth in [1, MAX_DEPTH - 1] {
            from_slice::<serde_json::Value>(&nested(depth)).expect("within the bound");
        }
        for depth in [MAX_DEPTH + 1, 1_000, 1_000_000] {
            let said = from_slice::<serde_json::Value>(&nested(depth)).expect_err("too deep").to_string();
            assert_eq!(said, "depth limit exceeded");
            from_slice::<IgnoredAny>(&nested(depth)).expect_err("too deep");
        }
    }
}
