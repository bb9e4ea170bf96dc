//! Reads the rows of one CSV file as events.

use super::columns::{self, Binding};
use super::errors::{Stop, fatal};
use super::input::Input;
use super::item::{Count, Item};
use crate::options::FileOptions;
use keystead_formats::csv::limits::{COLUMNS, ROW_BYTES};
use keystead_formats::csv::notation;
use keystead_formats::csv::record::{Record, Split};
use keystead_formats::csv::{Guard, header};
use keystead_formats::values::cell::Cell;
use keystead_formats::values::row::{Member, Row};
use keystead_formats::values::{Problem, Rules, text};
use serde::de::DeserializeOwned;
use std::io::{self, Write};

pub(super) struct Table {
    record: Record,
    names: Vec<String>,
    /// Columns up to the last that has a name. Every row has at least these.
    named: usize,
    header_line: u64,
    bindings: Vec<Binding>,
    row_field: Option<String>,
    row_text: Vec<u8>,
    rules: Rules,
    guard: Guard,
}

impl Table {
    /// Consumes everything up to the first data row. `None` if the file has no table.
    pub(super) fn open(
        input: &mut Input,
        fields: &[&str],
        options: &FileOptions,
        rules: Rules,
    ) -> Result<Option<Table>, Stop> {
        let first_line = input.next_line()?.unwrap_or(0);
        let announced = header::announced_delimiter(&input.window()[..first_line]);
        if announced.is_some() {
            input.skip_line()?;
        }
        let delimiter = options.delimiter.and_then(|delimiter| u8::try_from(delimiter).ok()).or(announced);
        let read_fields = fields.iter().copied().filter(|field| options.row_number.as_deref() != Some(field));
        let mut wanted: Vec<&str> = read_fields.clone().map(|field| columns::column_of(field, options)).collect();
        if options.no_header {
            wanted.clear();
        } else if fields.is_empty() {
            wanted.extend(options.columns.values().map(String::as_str));
        }
        let (dialect, start) = header::find(input.sample()?, delimiter, &wanted);
        input.consume(if options.no_header { 0 } else { start });

        let mut record = Record::new(dialect);
        let (length, header_line) = loop {
            match (split(&mut record, input)?, input.line()) {
                (None, _) => return Ok(None),
                (Some(Split::Record(length)), _) if record.cells().all(<[u8]>::is_empty) => input.consume(length),
                (Some(Split::Record(length)), line) if record.width() <= COLUMNS => break (length, line),
                (_, line) => {
                    let cause = format!("the first row lacks a closing quote or exceeds 1 MiB or {COLUMNS} columns");
                    return Err(Stop::At(line, fatal(cause, "check that this is a CSV file")));
                }
            }
        };
        let names: Vec<String> = if !options.no_header {
            input.consume(length);
            record.cells().map(|name| text::lossy(name).trim().to_owned()).collect()
        } else if fields.is_empty() || !options.columns.is_empty() {
            (1..=record.width()).map(|number| number.to_string()).collect()
        } else {
            read_fields.map(str::to_owned).collect()
        };
        if names.iter().any(|name| name.contains(char::REPLACEMENT_CHARACTER)) {
            let error = fatal(
                "the header is not valid in the file's encoding",
                "save the file as UTF-8, or set the option `encoding`",
            );
            return Err(Stop::At(header_line, error));
        }
        let mut bindings =
            columns::bind(fields, &names, options, &rules).map_err(|error| Stop::At(header_line, error))?;
        notation::settle(
            bindings.iter_mut().map(|it| (it.index, &mut it.rules)).collect(),
            &mut record,
            input.sample()?,
        );
        let named = names.iter().rposition(|name| !name.is_empty()).map_or(0, |last| last + 1);
        let row_field = options.row_number.clone();
        let guard = if options.keeps_apostrophes { Guard::Off } else { Guard::Reversible };
        Ok(Some(Table { record, names, named, header_line, bindings, row_field, row_text: Vec::new(), rules, guard }))
    }

    pub(super) fn next<T: DeserializeOwned>(&mut self, input: &mut Input, count: &mut Count) -> Result<Item<T>, Stop> {
        let Some(split) = split(&mut self.record, input)? else { return Ok(Item::End) };
        *count = Count { rows: count.rows + 1, line: input.line() };
        if let Split::Record(length) = split {
            let item = self.item(&input.window()[..length], count.rows)?;
            input.consume(length);
            return Ok(item);
        }
        let length = input.next_line()?.unwrap_or(0);
        let line = &input.window()[..length];
        let item = match split {
            Split::TooLong if length > ROW_BYTES => Item::too_long(line),
            // The lines that follow may be rows or the rest of one cell, so there is no safe place to resume.
            Split::TooLong => {
                let error = fatal("a quoted cell is longer than 1 MiB", "check for a missing closing quote");
                return Err(Stop::At(count.line, error));
            }
            _ => Item::bad(Problem::new("a quote is opened and never closed"), line),
        };
        input.skip_line()?;
        Ok(item)
    }

    fn item<T: DeserializeOwned>(&mut self, raw: &[u8], row: u64) -> Result<Item<T>, Stop> {
        let (record, width) = (&self.record, self.record.width());
        if width > COLUMNS {
            return Ok(Item::too_large(format!("the row has more than {COLUMNS} cells"), raw));
        }
        if record.cells().all(<[u8]>::is_empty) {
            return Ok(Item::Skipped);
        }
        if width < self.named || (self.names.len()..width).any(|extra| !record.cell(extra).is_empty()) {
            let problem = Problem::new(format!("the table has {} columns, but the row has {width}", self.named));
            let problem = match self.names.get(width) {
                Some(first_absent) => problem.within(first_absent),
                None => problem.remedy("put quotes around cells that contain the delimiter"),
            };
            return Ok(Item::bad(problem, raw));
        }
        if self.bindings.iter().any(|bound| bound.skip_if_empty && bound.rules.is_null(record.cell(bound.index))) {
            return Ok(Item::Skipped);
        }
        if self.row_field.is_some() {
            self.row_text.clear();
            write!(self.row_text, "{row}")?;
        }
        let plain = |bytes| Cell { bytes, rules: &self.rules };
        let cells = self.bindings.iter().map(|bound| Member {
            field: plain(bound.field.as_bytes()),
            column: &self.names[bound.index],
            value: Cell { bytes: self.guard.remove_from(record.cell(bound.index)), rules: &bound.rules },
        });
        let number = self.row_field.iter().map(|field| Member {
            field: plain(field.as_bytes()),
            column: field,
            value: plain(&self.row_text),
        });
        match T::deserialize(Row::new(cells.chain(number))) {
            Ok(event) => Ok(Item::Event(event)),
            Err(problem) => match problem.0.missing {
                Some(field) => Err(Stop::At(self.header_line, columns::missing_column(field, &self.names))),
                None => Ok(Item::bad(problem, raw)),
            },
        }
    }
}

/// Consumes empty lines and splits the record that then starts the window. `None` at the end of the file.
fn split(record: &mut Record, input: &mut Input) -> io::Result<Option<Split>> {
    loop {
        match input.peek()? {
            None => return Ok(None),
            Some(b'\r' | b'\n') => input.consume(1),
            Some(_) => match record.split(input.window(), input.at_end()) {
                Split::Incomplete if !input.at_end() => _ = input.fill()?,
                split => return Ok(Some(split)),
            },
        }
    }
}
