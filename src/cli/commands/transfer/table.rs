//! Entries as CSV that is safe to open in a spreadsheet. Reading is done by the pipelines' file source.

use super::args::ImportArgs;
use super::import::Input;
use super::{Record, input_name, is_stdin, key_text, open, unreadable};
use crate::cli::commands::entries::{key_bytes, value_of};
use crate::cli::render::escape;
use crate::error::{Code, Error, Result};
use crate::types::{KeyCodec, MapDescriptor, Slot, ValueCodec};
use keystead_files::Files;
use keystead_formats::csv::{Guard, Quoting, Style};
use keystead_stream::{Next, Source, SplitReader, Timestamp};
use serde::Deserialize;
use tempfile::NamedTempFile;

pub(super) const HEADER: &str = "key,value,ttl_ms,slot\n";
/// Always quoted, because spreadsheets split at other delimiters in some locales.
const STYLE: Style = Style { quoting: Quoting::Always, guard: Guard::Reversible };

pub(super) fn row(record: &Record, keys: KeyCodec, to_terminal: bool) -> Result<String> {
    let data = &record.value.data[..];
    let value = match record.value.codec {
        ValueCodec::I64 => data.try_into().ok().map(|bytes| i64::from_le_bytes(bytes).to_string()),
        ValueCodec::Utf8 | ValueCodec::Json | ValueCodec::Bytes => String::from_utf8(data.to_vec()).ok(),
        ValueCodec::Msgpack => None,
    };
    let (Some(key), Some(value)) = (key_text(&record.key, keys), value) else {
        let error = Error::new(Code::WrongCodec, "the map has binary keys or values, which CSV cannot hold");
        return Err(error.remedy("export it with --format jsonl"));
    };
    let slot = record.slot.map(|slot| slot.to_string()).unwrap_or_default();
    let row = format!("{},{},{},{slot}", cell(&key), cell(&value), record.ttl_ms.unwrap_or(0));
    Ok(if to_terminal { escape::text(&row) } else { row } + "\n")
}

pub(crate) fn cell(text: &str) -> String {
    STYLE.cell(text)
}

#[derive(Deserialize)]
struct Row {
    key: String,
    value: String,
    ttl_ms: Option<u64>,
    slot: Option<u16>,
}

pub(super) struct Reader {
    rows: Box<dyn SplitReader<Row>>,
    /// A copy of standard input, because the file source needs to seek.
    _copy: Option<NamedTempFile>,
}

impl Reader {
    pub(super) fn open(args: &ImportArgs) -> Result<Self> {
        let mut copy = None;
        if is_stdin(&args.file) {
            let failed = |error: std::io::Error| {
                unreadable(&args.file, &error).remedy("name a file, or set TMPDIR to a directory with space for a copy")
            };
            let mut file = NamedTempFile::with_prefix("stdin-").map_err(failed)?;
            std::io::copy(&mut open(&args.file)?, &mut file).map_err(failed)?;
            copy = Some(file);
        }
        let mut files = Files::<Row>::csv(copy.as_ref().map_or(args.file.as_path(), NamedTempFile::path))
            .column("key", args.key_column.as_deref().unwrap_or("key"))
            .column("value", args.value_column.as_deref().unwrap_or("value"));
        if let Some(label) = &args.encoding {
            files = files.encoding(label.as_str());
        }
        let rows = files.check().and_then(|()| files.open(0, None)).map_err(|error| {
            let error = coded(&error);
            if error.place.is_empty() { error.at(input_name(&args.file)) } else { error }
        })?;
        Ok(Reader { rows, _copy: copy })
    }
}

impl Input for Reader {
    fn read(&mut self, map: &MapDescriptor) -> Result<Option<Record>> {
        loop {
            match self.rows.next(Timestamp::MAX).map_err(|error| coded(&error))? {
                Next::Event(row) => {
                    let key = key_bytes(&row.key, Some(map))?;
                    let value = value_of(&row.value, Some(map))?;
                    return Ok(Some(Record { key, value, ttl_ms: row.ttl_ms, slot: row.slot.map(Slot) }));
                }
                Next::Bad { error, .. } => return Err(coded(&error)),
                Next::Commit => {}
                Next::End => return Ok(None),
                _ => return Err(Error::internal("the CSV reader waits for more input")),
            }
        }
    }

    fn location(&self) -> String {
        self.rows.location()
    }
}

/// The source's own remedies name options of pipelines, so they are replaced.
fn coded(error: &keystead_stream::Error) -> Error {
    Error::new(Code::InvalidRequest, error.cause())
        .at(error.location())
        .remedy("correct the path or the file; --key-column and --value-column choose other columns, and --encoding another encoding")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formulas_are_guarded_reversibly_and_numbers_are_not() {
        for text in ["=1+1", " @x()", "-A1", "+1+1", "\t=x", "'=1", "''=1"] {
            assert_eq!(cell(text), format!("\"'{text}\""));
            assert_eq!(STYLE.guard.remove(&format!("'{text}")), text);
        }
        for text in ["", "-4.95", "'tis", "'-5", "a=b", "+49 30", "@ann", "-inf"] {
            assert_eq!(cell(text), format!("\"{text}\""));
            assert_eq!(STYLE.guard.remove(text), text);
        }
    }
}
