//! Decodes one cell or line as UTF-8 or Windows-1252. Deciding for each alone makes a replay independent of its start.

use super::Problem;
use std::borrow::Cow;

/// Western European text does not have this many non-ASCII characters in a row; other scripts do.
const FOREIGN_RUN: usize = 4;

#[inline]
pub fn decode(bytes: &[u8], known_encoding: bool) -> Result<Cow<'_, str>, Problem> {
    match std::str::from_utf8(bytes) {
        Ok(text) => Ok(Cow::Borrowed(text)),
        Err(_) => decode_legacy(bytes, known_encoding),
    }
}

fn decode_legacy(bytes: &[u8], known_encoding: bool) -> Result<Cow<'_, str>, Problem> {
    if known_encoding {
        return Err(Problem::new("the text has bytes that are not valid in the file's encoding")
            .remedy("correct the row, or check the option `encoding`"));
    }
    let foreign = bytes.split(u8::is_ascii).any(|run| run.len() >= FOREIGN_RUN);
    let partly_utf8 = bytes.utf8_chunks().any(|chunk| !chunk.valid().is_ascii());
    if foreign || partly_utf8 {
        return Err(Problem::new("the text is not UTF-8 and does not look like Windows-1252")
            .remedy("save the file as UTF-8, or set the option `encoding`, for example to windows-1251 or shift_jis"));
    }
    Ok(lossy(bytes))
}

/// Reads bytes that are not UTF-8 as Windows-1252, if they look like it.
pub fn from_windows_1252(bytes: &[u8]) -> Option<Cow<'_, str>> {
    decode_legacy(bytes, false).ok()
}

/// The best reading of any bytes, for headers and dead letters.
pub fn lossy(bytes: &[u8]) -> Cow<'_, str> {
    match std::str::from_utf8(bytes) {
        Ok(text) => Cow::Borrowed(text),
        Err(_) => encoding_rs::WINDOWS_1252.decode_without_bom_handling(bytes).0,
    }
}
