//! The sink that prints events.

use crate::connector::{BatchId, Sink};
use crate::error::{Error, ErrorKind, Result};
use crate::time::Timestamp;
use serde::Serialize;
use std::io::Write;

/// Prints each event as a line of JSON on the standard output of the peer that produced it. After a failover the
/// last batch may be printed again.
#[derive(Clone, Copy, Debug, Default)]
pub struct Stdout;

impl<T: Serialize> Sink<T> for Stdout {
    fn describe(&self) -> String {
        "standard output".to_owned()
    }

    fn publish(&self, _: &BatchId, events: Vec<(Timestamp, T)>) -> Result<()> {
        let lines = lines(&events)?;
        let mut stdout = std::io::stdout().lock();
        stdout.write_all(lines.as_bytes()).and_then(|()| stdout.flush()).map_err(|error| {
            Error::new(ErrorKind::Fatal, format!("the standard output cannot be written: {error}"))
                .with_remedy("keep the peer's standard output open, or use another sink")
        })
    }
}

fn lines<T: Serialize>(events: &[(Timestamp, T)]) -> Result<String> {
    let mut lines = String::new();
    for (_, event) in events {
        for character in serde_json::to_string(event)?.chars() {
            match character {
                // JSON allows these control and direction characters in strings, but terminals act on them.
                '\u{7f}'..='\u{9f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => {
                    lines.push_str(&format!("\\u{:04x}", u32::from(character)));
                }
                _ => lines.push(character),
            }
        }
        lines.push('\n');
    }
    Ok(lines)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_event_is_one_line_of_json_without_control_characters() {
        let events = [(Timestamp(0), ("é\n\u{1b}\u{9b}\u{202e}", 1)), (Timestamp(0), ("b", 2))];
        assert_eq!(lines(&events).unwrap(), "[\"é\\n\\u001b\\u009b\\u202e\",1]\n[\"b\",2]\n");
    }
}
