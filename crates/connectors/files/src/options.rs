//! The options of the file source, as data that a command line or a configuration file can supply.

use encoding_rs::Encoding;
use keystead_connectors::errors::{invalid, quoted};
use keystead_formats::csv::is_delimiter;
use keystead_formats::values::{Rules, time};
use keystead_formats::{DateOrder, DecimalMark, TimeUnit};
use keystead_stream::Result;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// How a file is divided into events.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum FileFormat {
    /// A table with a header row.
    Csv,
    /// One JSON value per line.
    Json,
    /// One string per line.
    Lines,
}

/// The options of [`Files`](crate::Files). Unset options are detected in each file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct FileOptions {
    /// The format. Default: JSON lines for `.json`, `.jsonl` and `.ndjson` (also before `.gz`), otherwise CSV.
    pub format: Option<FileFormat>,
    /// Keep looking for new files, at this interval in milliseconds.
    pub watch_ms: Option<u64>,
    /// An encoding's label, such as `utf-8`, `windows-1251` or `shift_jis`. A byte order mark overrides it.
    pub encoding: Option<String>,
    /// The character between the cells of a CSV row.
    pub delimiter: Option<char>,
    /// Lines to ignore at the start of each file.
    pub skip_lines: u32,
    /// The CSV files have no header: their columns are the event's fields, in order.
    pub no_header: bool,
    /// Set by [`Files::keep_apostrophes`](crate::Files::keep_apostrophes).
    #[serde(skip)]
    pub(crate) keeps_apostrophes: bool,
    /// The decimal mark.
    pub decimal: Option<DecimalMark>,
    /// Whether the day or the month comes first.
    pub date_order: Option<DateOrder>,
    /// The only form of times to accept, in `strftime` notation, such as `%d.%m.%y %H:%M`.
    pub date_format: Option<String>,
    /// The offset of times that have none, such as `+01:00`. Default: UTC.
    pub utc_offset: Option<String>,
    /// The unit of times that are written as numbers. Default: milliseconds.
    pub time_unit: Option<TimeUnit>,
    /// Texts that count as an empty cell, such as `NA`.
    pub nulls: Vec<String>,
    /// For a field of the event, the column (or JSON key) that it is read from.
    pub columns: BTreeMap<String, String>,
    /// Rows in which one of these fields is empty are left out.
    pub skip_if_empty: Vec<String>,
    /// The field that receives the number of the data row.
    pub row_number: Option<String>,
}

impl FileOptions {
    /// Sets one option from text, as in `--option decimal=comma`. A list grows by one item with each call, `columns`
    /// takes `FIELD=COLUMN`, and `delimiter` also takes `tab`.
    pub fn set(&mut self, name: &str, text: &str) -> Result<()> {
        let name = name.replace('-', "_");
        let refuse = |why: String| invalid(format!("the option {} cannot be {}: {why}", quoted(&name), quoted(text)));
        let mut all = serde_json::to_value(&*self)?;
        match (name.as_str(), &mut all[&name]) {
            (_, Value::Array(items)) => items.push(text.into()),
            (_, Value::Object(columns)) => {
                let (field, column) = text.split_once('=').ok_or_else(|| refuse("expected FIELD=COLUMN".into()))?;
                columns.insert(field.to_owned(), column.into());
            }
            ("delimiter", slot) if matches!(text, "tab" | "\\t") => *slot = "\t".into(),
            ("watch_ms" | "skip_lines" | "no_header", slot) => *slot = text.parse().unwrap_or_else(|_| text.into()),
            (_, slot) => *slot = text.into(),
        }
        let changed: FileOptions =
            serde_json::from_value(all).map_err(|error| refuse(error.to_string().escape_debug().to_string()))?;
        changed.validate()?;
        *self = changed;
        Ok(())
    }

    /// Checks the values that their types do not constrain.
    pub fn validate(&self) -> Result<()> {
        self.named_encoding()?;
        self.offset_seconds()?;
        if self.delimiter.is_some_and(|delimiter| !is_delimiter(delimiter)) {
            return Err(invalid("the option `delimiter` must be an ASCII character other than a quote or line break"));
        }
        if let Some(format) = self.date_format.as_deref().filter(|format| !time::is_format(format)) {
            return Err(invalid(format!("the option `date_format` is not a strftime format: {}", quoted(format)))
                .with_remedy("write it like %d.%m.%Y %H:%M"));
        }
        if self.watch_ms == Some(0) {
            return Err(invalid("the interval for watching files must be at least 1 ms"));
        }
        Ok(())
    }

    /// How values are read, before a column's first rows have been seen.
    pub(crate) fn rules(&self) -> Result<Rules> {
        Ok(Rules {
            decimal: self.decimal,
            date_order: self.date_order,
            date_format: self.date_format.clone(),
            offset_seconds: self.offset_seconds()?,
            time_unit: self.time_unit,
            nulls: self.nulls.clone(),
            ..Rules::default()
        })
    }

    pub(crate) fn named_encoding(&self) -> Result<Option<&'static Encoding>> {
        let Some(label) = &self.encoding else { return Ok(None) };
        // Other tools write `latin-1`, `utf-16-le` and `shift-jis`.
        let spellings = [label.clone(), label.replace('-', ""), label.replace("16-", "16"), label.replace('_', "-")];
        let found = spellings.iter().find_map(|label| Encoding::for_label_no_replacement(label.as_bytes()));
        found.map(Some).ok_or_else(|| {
            invalid(format!("the option `encoding` names no known encoding: {}", quoted(label)))
                .with_remedy("use a label such as utf-8, utf-16le, windows-1252, windows-1251, shift_jis or gbk")
        })
    }

    pub(crate) fn offset_seconds(&self) -> Result<i32> {
        let Some(text) = &self.utc_offset else { return Ok(0) };
        time::zone(text).ok_or_else(|| {
            invalid(format!("the option `utc_offset` is not an offset: {}", quoted(text)))
                .with_remedy("write it like +01:00")
        })
    }
}
