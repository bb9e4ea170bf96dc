//! Reads the data of `COPY ... FROM STDIN`, in Postgres' three formats.

mod binary;
#[cfg(test)]
mod tests;
mod text;

use crate::bad;
use keystead_formats::csv::{Dialect, Splitter};
use keystead_sql_streaming::data::{Column, Row};
use keystead_sql_streaming::tables::Table;
use keystead_stream::{Error, ErrorKind, Result};

/// A row's text is at most twice its stored size, apart from octal escapes.
const MAX_RECORD_BYTES: usize = 2 << 20;

/// The option `FORMAT`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Format {
    /// Lines with tabs and backslash escapes.
    #[default]
    Text,
    /// Comma-separated values.
    Csv,
    /// Fields with their lengths.
    Binary,
}

/// The options of `COPY`. Those that are not given have Postgres' default for the format.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// `FORMAT`.
    pub format: Format,
    /// `HEADER`: the first line is skipped.
    pub has_header: bool,
    /// `DELIMITER`.
    pub delimiter: Option<u8>,
    /// `QUOTE`.
    pub quote: Option<u8>,
    /// `NULL`.
    pub null: Option<String>,
}

/// What the data starts with.
enum Record {
    Row(Row),
    Skipped,
    End,
}

/// Turns pieces of data, which may end anywhere, into rows.
pub struct Reader {
    options: Options,
    columns: Vec<Column>,
    table: Option<Table>,
    splitter: Splitter,
    rest: Vec<u8>,
    /// The records so far, with the header.
    records: u64,
    has_ended: bool,
}

impl Reader {
    /// A reader of rows with these columns.
    pub fn new(options: Options, columns: Vec<Column>) -> Self {
        let delimiter = options.delimiter.unwrap_or(if options.format == Format::Csv { b',' } else { b'\t' });
        let splitter = Splitter::new(Dialect { delimiter, quote: options.quote.or(Some(b'"')), ..Dialect::STANDARD });
        Reader { options, columns, table: None, splitter, rest: Vec::new(), records: 0, has_ended: false }
    }

    /// Also checks the text against what the table says of its columns.
    pub fn for_table(self, table: &Table) -> Self {
        Reader { table: Some(table.clone()), ..self }
    }

    /// Returns the rows that a piece completes; `None` ends the data.
    pub fn read(&mut self, piece: Option<&[u8]>) -> Result<Vec<Row>> {
        let (mut data, mut taken, mut rows) = (std::mem::take(&mut self.rest), 0, Vec::new());
        data.extend_from_slice(piece.unwrap_or_default());
        while taken < data.len() {
            let record = self.record(&data[taken..], piece.is_none());
            let Some((length, record)) = record.map_err(|error| error.at(self.place()))? else { break };
            (taken, self.records) = (taken + length, self.records + 1);
            match record {
                Record::Row(row) => rows.push(row),
                Record::Skipped => {}
                Record::End => self.has_ended = true,
            }
        }
        data.drain(..taken);
        self.rest = data;
        Ok(rows)
    }

    fn place(&self) -> String {
        let has_header = self.options.has_header || self.options.format == Format::Binary;
        format!("row {} of the data", (self.records + 1 - u64::from(has_header)).max(1))
    }

    fn record(&mut self, data: &[u8], at_end: bool) -> Result<Option<(usize, Record)>> {
        let record = match self.options.format {
            _ if self.has_ended => return Err(bad("data follows the end marker").with_remedy("remove the marker")),
            Format::Binary if self.records == 0 => binary::header(data)?,
            Format::Binary => binary::record(data, &self.columns)?,
            Format::Text | Format::Csv => self.line(data, at_end)?,
        };
        match record {
            None if at_end => Err(bad("the data ends within a row").with_remedy("check its format and its quotes")),
            None if data.len() > MAX_RECORD_BYTES => {
                let cause = format!("a row has more than {MAX_RECORD_BYTES} bytes");
                Err(Error::new(ErrorKind::TooLarge, cause).with_remedy("check the data's format and its quotes"))
            }
            record => Ok(record),
        }
    }
}

fn check_width(fields: usize, columns: &[Column]) -> Result<()> {
    if fields == columns.len() {
        return Ok(());
    }
    Err(bad(format!("the row has {fields} fields for {} columns", columns.len()))
        .with_remedy("check FORMAT and DELIMITER, or list the columns behind the table's name"))
}
