//! Printing: tables, JSON, values.

use super::escape;
use crate::error::{Code, Error, Result};
use crate::types::{Served, Value, ValueCodec};
use keystead_partition::redis_value;
use serde_json::{Map, json};
use std::io::{ErrorKind, Write};

/// Writes bytes. A closed pipe (`| head`) is not an error.
pub(crate) fn print(out: &mut (dyn Write + Send), bytes: &[u8]) -> Result<()> {
    match out.write_all(bytes).and_then(|()| out.flush()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            Err(Error::new(Code::Internal, format!("standard output: {error}")).remedy(""))
        }
        _ => Ok(()),
    }
}

/// Writes one line, with control characters escaped.
pub(crate) fn line(out: &mut (dyn Write + Send), text: &str) -> Result<()> {
    print(out, format!("{}\n", escape::text(text)).as_bytes())
}

/// Wraps text at `width` columns. A longer word gets its own line.
pub(crate) fn folded(text: &str, width: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split_whitespace().map(escape::text) {
        match lines.last_mut() {
            Some(line) if line.chars().count() + 1 + word.chars().count() <= width => {
                line.push(' ');
                line.push_str(&word);
            }
            _ => lines.push(word),
        }
    }
    lines
}

/// Writes JSON, on one line.
pub(crate) fn json(out: &mut (dyn Write + Send), value: &serde_json::Value) -> Result<()> {
    line(out, &escape::json(&value.to_string()))
}

/// Writes an aligned table. Columns named in `right` are right-aligned.
pub(crate) fn table(out: &mut (dyn Write + Send), head: &[&str], right: &[&str], rows: &[Vec<String>]) -> Result<()> {
    let rows: Vec<Vec<String>> = rows.iter().map(|row| row.iter().map(|cell| escape::text(cell)).collect()).collect();
    let width = |at: usize| {
        let cells = rows.iter().filter_map(|row| row.get(at)).map(|cell| cell.chars().count());
        cells.chain([head[at].len()]).max().unwrap_or(0)
    };
    let widths: Vec<usize> = (0..head.len()).map(width).collect();
    let mut text = String::new();
    let head_row: Vec<String> = head.iter().map(|name| (*name).to_owned()).collect();
    for row in std::iter::once(&head_row).chain(&rows) {
        let cell = |(at, cell): (usize, &String)| {
            let width = widths.get(at).copied().unwrap_or(0);
            let to_right = head.get(at).is_some_and(|name| right.contains(name));
            if to_right { format!("{cell:>width$}") } else { format!("{cell:<width$}") }
        };
        let cells: Vec<String> = row.iter().enumerate().map(cell).collect();
        text.push_str(cells.join("  ").trim_end());
        text.push('\n');
    }
    print(out, text.as_bytes())
}

/// Formats a byte count in human-readable units.
pub(crate) fn size(bytes: u64) -> String {
    match bytes {
        0..1024 => format!("{bytes} B"),
        1024..1_048_576 => format!("{} KiB", bytes >> 10),
        1_048_576..1_073_741_824 => format!("{:.1} MiB", bytes as f64 / f64::from(1 << 20)),
        _ => format!("{:.1} GiB", bytes as f64 / f64::from(1 << 30)),
    }
}

/// Converts a value to JSON: text and numbers directly, JSON and MessagePack decoded, other bytes as hex.
pub(crate) fn value_json(value: &Value) -> serde_json::Value {
    let text = || std::str::from_utf8(&value.data).ok();
    let shown = match value.codec {
        ValueCodec::Utf8 => text().map(Into::into),
        ValueCodec::Json => serde_json::from_slice(&value.data).ok(),
        ValueCodec::Msgpack => {
            redis_value::collection_summary(value).or_else(|| crate::types::msgpack::from_slice(&value.data).ok())
        }
        ValueCodec::I64 => number(value).map(Into::into),
        ValueCodec::Bytes => text().map(Into::into),
    };
    shown.unwrap_or_else(|| hex::encode(&value.data).into())
}

fn number(value: &Value) -> Option<i64> {
    value.data.as_ref().try_into().ok().map(i64::from_le_bytes)
}

/// The output of `get`: text with a trailing newline, a counter in decimal, bytes and MessagePack unchanged.
pub(crate) fn raw(value: &Value) -> Vec<u8> {
    if let Some(summary) = redis_value::collection_summary(value) {
        return format!("{summary}\n").into_bytes();
    }
    match value.codec {
        ValueCodec::Bytes | ValueCodec::Msgpack => value.data.to_vec(),
        ValueCodec::I64 => {
            number(value).map_or_else(|| value.data.to_vec(), |number| format!("{number}\n").into_bytes())
        }
        ValueCodec::Utf8 | ValueCodec::Json => [&value.data[..], b"\n"].concat(),
    }
}

/// Converts an error to JSON.
pub(crate) fn error(error: &Error) -> serde_json::Value {
    let some = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    json!({ "error": {
        "code": error.code.to_string(),
        "what": error.what,
        "place": some(&error.place),
        "remedy": some(&error.remedy),
        "leader": error.leader,
        "exit_status": error.code.exit_status(),
    } })
}

/// JSON fields that describe how a request was served. The acknowledgement level is included only for writes.
pub(crate) fn served(served: &Served, wrote: bool) -> Map<String, serde_json::Value> {
    let mut fields = Map::new();
    fields.insert("served_by".into(), served.node.to_string().into());
    fields.insert("term".into(), served.term.into());
    fields.insert("hops".into(), served.hops.into());
    fields.insert("applied".into(), served.applied.into());
    if wrote {
        fields.insert("ack".into(), keystead_wire::ack_level_name(served.ack).into());
    }
    fields
}

/// Adds the fields of `more` to a JSON object.
pub(crate) fn with(mut fields: serde_json::Value, more: Map<String, serde_json::Value>) -> serde_json::Value {
    if let serde_json::Value::Object(object) = &mut fields {
        object.extend(more);
    }
    fields
}
