//! The parts of the connectors' error messages.

use keystead_stream::{Error, ErrorKind};
use std::path::Path;

pub fn invalid(cause: impl Into<String>) -> Error {
    Error::new(ErrorKind::Invalid, cause)
}

/// A path for a message.
pub fn shown(path: &Path) -> String {
    printable(&path.to_string_lossy(), 1024)
}

/// Text from a file for a message: shortened, and with control characters escaped.
pub fn printable(text: &str, most: usize) -> String {
    let mut shown = String::new();
    for (count, character) in text.chars().enumerate() {
        match character {
            _ if count == most => return shown + "...",
            '"' | '\'' | '\\' => shown.push(character),
            _ => shown.extend(character.escape_debug()),
        }
    }
    shown
}

/// A name for a message.
pub fn quoted(text: &str) -> String {
    format!("\"{}\"", printable(text, 60))
}

/// Names for a message; the first 40 of them.
pub fn listed<S: AsRef<str>>(names: impl IntoIterator<Item = S>) -> String {
    let mut names = names.into_iter();
    let shown: Vec<String> = names.by_ref().take(40).map(|name| quoted(name.as_ref())).collect();
    match names.count() {
        0 if shown.is_empty() => "none".to_owned(),
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}
