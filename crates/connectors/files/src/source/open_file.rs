//! One file that is being read: its text, the parser for its format, and the check of a checkpoint against it.

use super::errors::{Stop, fatal};
use super::input::Input;
use super::item::{Count, Item};
use super::lines;
use super::position::Mark;
use super::queue::Queue;
use super::table::Table;
use crate::options::{FileFormat, FileOptions};
use keystead_formats::values::Rules;
use keystead_stream::Result;
use serde::de::DeserializeOwned;
use std::path::{Path, PathBuf};

pub(super) struct OpenFile {
    pub(super) path: PathBuf,
    pub(super) input: Input,
    parser: Parser,
}

enum Parser {
    Csv(Box<Table>),
    Json(Rules),
    Lines,
    Empty,
}

impl OpenFile {
    /// Opens a file at a mark. The text before the mark must be what it was; the rest may have been corrected.
    pub(super) fn open(path: PathBuf, mark: Mark, fields: &[&str], queue: &Queue) -> Result<OpenFile> {
        let (mut input, options) = (queue.input(&path)?, &queue.options);
        let rules = options.rules()?;
        let format = options.format.unwrap_or_else(|| format_by_name(&path));
        let parser = Parser::open(&mut input, format, fields, options, rules).map_err(|stop| stop.in_file(&path))?;
        let mut file = OpenFile { path, input, parser };
        if mark.offset > 0 {
            resume(&mut file.input, mark).map_err(|stop| stop.in_file(&file.path))?;
        }
        Ok(file)
    }

    pub(super) fn next<T: DeserializeOwned>(&mut self, count: &mut Count, options: &FileOptions) -> Result<Item<T>> {
        let input = &mut self.input;
        let item = match &mut self.parser {
            Parser::Csv(table) => table.next(input, count),
            Parser::Json(rules) => lines::next(input, count, |line, row| lines::json(line, row, options, rules)),
            Parser::Lines => lines::next(input, count, |line, _| lines::plain(line)),
            Parser::Empty => Ok(Item::End),
        };
        item.map_err(|stop| stop.in_file(&self.path))
    }
}

/// Skips to a mark, and checks that the text before it is what it was.
pub(super) fn resume(input: &mut Input, mark: Mark) -> Result<(), Stop> {
    input.skip_to(mark.offset)?;
    let cause = if (input.offset(), input.digest()) != (mark.offset, mark.digest) || !input.close_line()? {
        "the file has changed in the part that has already been read, up to this line"
    } else if input.ending.is_cut_from(mark.ending) {
        "the file has changed: it has lost its end since it was read up to this line"
    } else {
        return Ok(());
    };
    let remedy = "restore the file and resume the pipeline, or launch it again to start over";
    Err(Stop::At(input.line(), fatal(cause, remedy)))
}

impl Parser {
    fn open(
        input: &mut Input,
        format: FileFormat,
        fields: &[&str],
        options: &FileOptions,
        rules: Rules,
    ) -> Result<Parser, Stop> {
        while input.line() <= options.skip_lines.into() && input.next_line()?.is_some() {
            input.skip_line()?;
        }
        Ok(match format {
            FileFormat::Csv => {
                Table::open(input, fields, options, rules)?.map_or(Parser::Empty, |table| Parser::Csv(Box::new(table)))
            }
            FileFormat::Json => {
                lines::check_json(input, !fields.is_empty(), options)?;
                Parser::Json(rules)
            }
            FileFormat::Lines => Parser::Lines,
        })
    }
}

fn format_by_name(path: &Path) -> FileFormat {
    let name = path.to_string_lossy().to_ascii_lowercase();
    let name = name.strip_suffix(".gz").unwrap_or(&name);
    let is_json = [".json", ".jsonl", ".ndjson"].iter().any(|extension| name.ends_with(extension));
    if is_json { FileFormat::Json } else { FileFormat::Csv }
}
