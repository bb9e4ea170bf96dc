//! The connector `print`, which writes changes such as `+I[1, text]` to the output of the peer that produces them.

use crate::data::{Value, text};
use crate::tables::{Capabilities, Table};
use keystead_connectors::sql::options::printable;
use keystead_connectors::sql::sink::{End, Mode, Target};
use keystead_connectors::sql::{Connector, names};
use keystead_stream::engine::{Publisher, Record};
use keystead_stream::{BatchId, Error, ErrorKind, Result};
use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

pub(super) struct Print;

impl Connector for Print {
    fn options(&self, _: &Table) -> Result<Vec<String>> {
        Ok(names(&["print-identifier", "standard-error"]))
    }

    fn capabilities(&self, table: &Table) -> Result<Capabilities> {
        table.flag("standard-error")?;
        Ok(Capabilities { insert: true, accepts_updates: true, ..Capabilities::default() })
    }

    fn target(&self, table: &Table) -> Result<Target> {
        let prefix = table.option("print-identifier").map(|name| format!("{}> ", printable(name)));
        let to_stderr = table.flag("standard-error")?.unwrap_or(false);
        let columns = table.physical().to_vec();
        let encode = move |row: &[Value], out: &mut Vec<u8>| {
            let cells: Vec<String> = row.iter().zip(&columns).map(|(value, c)| text::to_text(value, &c.ty)).collect();
            cells.join(", ").chars().try_for_each(|character| match character {
                // Terminals act on control and direction characters.
                '\0'..='\u{1f}' | '\u{7f}'..='\u{9f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => {
                    write!(out, "{}", character.escape_default())
                }
                _ => write!(out, "{character}"),
            })?;
            Ok(())
        };
        let publisher = Arc::new(Printer { prefix: prefix.unwrap_or_default(), to_stderr });
        Ok(Target {
            label: if to_stderr { "standard error" } else { "standard output" }.to_owned(),
            mode: Mode::Changes,
            encode: Box::new(encode),
            end: End::Publish { publisher, linger: Duration::ZERO },
        })
    }
}

struct Printer {
    prefix: String,
    to_stderr: bool,
}

impl Publisher for Printer {
    fn publish(&self, _: &BatchId, records: &[Record<'_>]) -> Result<()> {
        let mut lines = Vec::new();
        for record in records {
            write!(lines, "{}{}[", self.prefix, ["+I", "-U", "+U", "-D"][record.kind as usize])?;
            lines.extend_from_slice(record.payload);
            lines.extend_from_slice(b"]\n");
        }
        let written = if self.to_stderr { io::stderr().write_all(&lines) } else { io::stdout().write_all(&lines) };
        written.map_err(|error| {
            Error::new(ErrorKind::Fatal, format!("the output cannot be written: {error}"))
                .with_remedy("keep the peer's output open, or use another connector")
        })
    }
}
