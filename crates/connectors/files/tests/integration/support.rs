//! Writes input files and drains readers.

use keystead_connectors::Decimal;
use keystead_files::Files;
use keystead_stream::{Error, Next, Result, Source, SplitReader, Timestamp};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::io::Write;
use std::path::{Path, PathBuf};

/// 2024-01-31 08:30:00 UTC.
pub const AT: i64 = 1_706_689_800_000;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Sale {
    pub customer_id: Option<u64>,
    pub item: String,
    pub price: Decimal,
    pub at: Timestamp,
}

pub fn sale(customer_id: Option<u64>, item: &str, price: &str) -> Sale {
    Sale { customer_id, item: item.to_owned(), price: price.parse().unwrap(), at: Timestamp(AT) }
}

pub struct Folder(tempfile::TempDir);

impl Folder {
    pub fn new() -> Folder {
        Folder(tempfile::tempdir().unwrap())
    }

    pub fn path(&self) -> &Path {
        self.0.path()
    }

    pub fn write(&self, name: &str, content: impl AsRef<[u8]>) -> PathBuf {
        let path = self.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, content).unwrap();
        path
    }
}

pub fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

/// The text in every encoding and with every line break that is detected.
pub fn encodings(text: &str) -> Vec<(String, Vec<u8>)> {
    let mut all = Vec::new();
    for line_break in ["\n", "\r\n", "\r"] {
        let text = text.replace('\n', line_break);
        let marked = format!("\u{feff}{text}");
        let utf16 = |text: &str, unit: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(unit).collect::<Vec<u8>>();
        let (first, second) = text.as_bytes().split_at(text.len() / 2);
        let forms = [
            ("utf-8", text.clone().into_bytes()),
            ("utf-8 with BOM", marked.clone().into_bytes()),
            ("utf-16le with BOM", utf16(&marked, u16::to_le_bytes)),
            ("utf-16be with BOM", utf16(&marked, u16::to_be_bytes)),
            ("gzip in two members", [gzip(first), gzip(second)].concat()),
            ("gzip of utf-16", gzip(&utf16(&marked, u16::to_le_bytes))),
        ];
        all.extend(forms.map(|(name, bytes)| (format!("{name} {line_break:?}"), bytes)));
    }
    all
}

/// The events and bad rows up to the end, or until the reader has nothing.
pub fn drain<T>(reader: &mut dyn SplitReader<T>, now: Timestamp) -> Result<Vec<Result<T>>> {
    let mut items = Vec::new();
    loop {
        match reader.next(now)? {
            Next::Event(event) => items.push(Ok(event)),
            Next::Bad { error, .. } => items.push(Err(error)),
            Next::Commit => {}
            _ => return Ok(items),
        }
    }
}

pub fn items<T: DeserializeOwned + 'static>(files: &Files<T>) -> Result<Vec<Result<T>>> {
    drain(&mut *files.open(0, None)?, Timestamp(0))
}

/// All events, or the first error of any kind.
pub fn events<T: DeserializeOwned + 'static>(files: &Files<T>) -> Result<Vec<T>> {
    items(files)?.into_iter().collect()
}

pub fn csv<T: DeserializeOwned + 'static>(content: impl AsRef<[u8]>) -> Result<Vec<T>> {
    events(&Files::csv(Folder::new().write("in.csv", content)))
}

#[track_caller]
pub fn assert_says(error: &Error, parts: &[&str]) {
    let message = error.to_string();
    assert!(parts.iter().all(|part| message.contains(part)), "{message:?} lacks one of {parts:?}");
}
