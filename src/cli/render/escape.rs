//! Makes stored text safe to print: nothing in it may move the cursor, recolour a terminal or reorder a line.

use std::fmt::Write;

fn is_unsafe(character: char) -> bool {
    character.is_control() || matches!(character, '\u{2028}'..='\u{202E}' | '\u{2066}'..='\u{2069}')
}

/// Text on one line, with unsafe characters written as Rust escapes.
pub(crate) fn text(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for character in text.chars() {
        if is_unsafe(character) { safe.extend(character.escape_default()) } else { safe.push(character) }
    }
    safe
}

/// Bytes as one field of one line. Backslashes are doubled, so the escapes can be undone.
pub(crate) fn field(bytes: &[u8]) -> String {
    with_invalid_bytes(bytes, |valid| text(&valid.replace('\\', "\\\\")))
}

/// Bytes for a terminal, keeping their newlines and tabs.
pub(crate) fn lines(bytes: &[u8]) -> String {
    let line = |line: &str| line.split('\t').map(text).collect::<Vec<_>>().join("\t");
    with_invalid_bytes(bytes, |valid| valid.split('\n').map(line).collect::<Vec<_>>().join("\n"))
}

/// Passes valid UTF-8 through `escape` and writes every other byte as `\xNN`.
fn with_invalid_bytes(bytes: &[u8], escape: impl Fn(&str) -> String) -> String {
    bytes.utf8_chunks().map(|chunk| escape(chunk.valid()) + &chunk.invalid().escape_ascii().to_string()).collect()
}

/// The same JSON value on one line, with unsafe characters written as JSON escapes.
pub(crate) fn json(json: &str) -> String {
    let mut safe = String::with_capacity(json.len());
    for character in json.chars() {
        match character {
            // Valid JSON has these only between tokens.
            '\n' | '\r' | '\t' => safe.push(' '),
            _ if is_unsafe(character) => drop(write!(safe, "\\u{:04x}", u32::from(character))),
            _ => safe.push(character),
        }
    }
    safe
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn bytes_are_escaped_for_a_field_and_for_a_terminal() {
        let stored = b"a\\n\n\t\r\x1b\xff";
        assert_eq!(field(stored), r"a\\n\n\t\r\u{1b}\xff");
        assert_eq!(lines(stored), "a\\n\n\t\\r\\u{1b}\\xff");
    }

    #[test]
    fn control_and_direction_characters_are_escaped_and_json_keeps_its_value() {
        let stored = "é\u{1b}[2J\n\u{9b}\u{7f}\u{202e}";
        assert_eq!(text(stored), r"é\u{1b}[2J\n\u{9b}\u{7f}\u{202e}");
        let safe = json(&format!("{:#}", json!([stored])));
        assert!(!safe.chars().any(is_unsafe), "{safe:?}");
        assert_eq!(serde_json::from_str::<Value>(&safe).expect("JSON"), json!([stored]));
    }
}
