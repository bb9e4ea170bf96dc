//! Moves data between maps and files: `export`, `import` and `put --value-file`.

mod args;
mod export;
mod import;
mod json_lines;
mod pages;
mod redis;
mod table;
mod value_file;

pub(crate) use args::{ExportArgs, ImportArgs};
pub(crate) use export::export;
pub(crate) use import::import;
#[cfg(feature = "sql")]
pub(crate) use table::cell as csv_cell;
pub(crate) use value_file::ValueFile;

use crate::error::{Code, Error, Result};
use crate::types::{KeyCodec, SLOTS, Slot, Value, slot_of};
use bytes::Bytes;
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::sync::LazyLock;

/// An entry as a file holds it.
#[derive(Debug, PartialEq, Eq)]
struct Record {
    key: Bytes,
    value: Value,
    /// 0 never expires; `None` is the map's default.
    ttl_ms: Option<u64>,
    /// Set if the entry was written with an affinity that leads to another slot than its key does.
    slot: Option<Slot>,
}

/// An affinity that hashes to the slot. Peers store only the slot, so it is as good as the original one.
fn affinity_for(slot: Slot) -> Result<Bytes> {
    static NUMBERS: LazyLock<Vec<u16>> = LazyLock::new(|| {
        // CRC-16 is a permutation of two-byte inputs, so this reaches every slot.
        let mut numbers = vec![0; usize::from(SLOTS)];
        for number in 0..=u16::MAX {
            numbers[usize::from(slot_of(&number.to_be_bytes()).0)] = number;
        }
        numbers
    });
    let number = NUMBERS.get(usize::from(slot.0));
    let number = number.ok_or_else(|| malformed(format!("slot {slot} is not below {SLOTS}")))?;
    Ok(Bytes::copy_from_slice(&number.to_be_bytes()))
}

/// The inverse of `entries::key_bytes`; `None` for a binary key.
fn key_text(key: &[u8], codec: KeyCodec) -> Option<String> {
    match codec {
        KeyCodec::I64 => Some((i64::from_be_bytes(key.try_into().ok()?) ^ i64::MIN).to_string()),
        KeyCodec::Bytes | KeyCodec::Utf8 => String::from_utf8(key.to_vec()).ok(),
    }
}

fn is_stdin(path: &Path) -> bool {
    path.as_os_str() == "-"
}

fn input_name(path: &Path) -> String {
    if is_stdin(path) { "standard input".to_owned() } else { path.display().to_string() }
}

fn open(path: &Path) -> Result<Box<dyn Read + Send>> {
    if is_stdin(path) {
        return Ok(Box::new(std::io::stdin()));
    }
    Ok(Box::new(File::open(path).map_err(|error| unreadable(path, &error))?))
}

fn unreadable(path: &Path, error: &std::io::Error) -> Error {
    Error::new(Code::InvalidConfig, format!("the input cannot be read: {error}"))
        .at(input_name(path))
        .remedy("name a readable file, or - for standard input")
}

fn malformed(cause: impl Into<String>) -> Error {
    Error::new(Code::InvalidRequest, cause).remedy("correct the input; `keystead help import` shows the format")
}

/// Counts entries on standard error if that is a terminal, and disappears when it is dropped.
fn progress(total: Option<u64>) -> ProgressBar {
    let (bar, template) = match total {
        Some(total) => (ProgressBar::new(total), "{wide_bar} {human_pos} of {human_len} entries, {eta} left"),
        None => (ProgressBar::new_spinner(), "{spinner} {human_pos} entries in {elapsed}"),
    };
    let style = ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar());
    bar.with_style(style).with_finish(ProgressFinish::AndClear)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_slot_has_an_affinity() {
        for slot in (0..SLOTS).map(Slot) {
            assert_eq!(slot_of(&affinity_for(slot).expect("a slot")), slot);
        }
        assert_eq!(affinity_for(Slot(SLOTS)).expect_err("no slot").code, Code::InvalidRequest);
    }
}
