//! Decodes one cell or line. A file in another encoding has been converted to UTF-8 before it is split.

use super::Problem;
use std::borrow::Cow;

#[inline]
pub fn decode(bytes: &[u8]) -> Result<&str, Problem> {
    str::from_utf8(bytes).map_err(|_| {
        Problem::new("the text has bytes that are not valid in the file's encoding")
            .remedy("save the file as UTF-8, or set the option `encoding`, for example to windows-1252 or shift_jis")
    })
}

/// Any bytes as text, for samples and dead letters.
pub fn lossy(bytes: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(bytes)
}
