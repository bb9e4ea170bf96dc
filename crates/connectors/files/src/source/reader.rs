//! Reads the rows of a queue of files as events.

use super::item::{Count, Item};
use super::open_file::OpenFile;
use super::position::Mark;
use super::queue::Queue;
use crate::options::FileOptions;
use keystead_connectors::errors::quoted;
use keystead_connectors::errors::shown;
use keystead_formats::values::Problem;
use keystead_formats::values::names::fields_of;
use keystead_stream::{Error, ErrorKind, Next, Progress, Result, SplitReader, Timestamp};
use serde::de::DeserializeOwned;
use std::path::Path;

pub(super) struct Reader {
    queue: Queue,
    fields: &'static [&'static str],
    /// The first file of the queue, once it is open.
    file: Option<OpenFile>,
    line: u64,
}

impl Reader {
    pub(super) fn open<T: DeserializeOwned>(
        path: &Path,
        options: &FileOptions,
        checkpoint: Option<&[u8]>,
    ) -> Result<Reader> {
        let (queue, mark) = Queue::open(path, options, checkpoint)?;
        let mut reader = Reader { queue, fields: fields_of::<T>(), file: None, line: 0 };
        if mark.offset > 0 {
            reader.open_file(mark)?;
        }
        Ok(reader)
    }

    /// Opens the first file of the queue; `false` if there is none.
    fn open_file(&mut self, mark: Mark) -> Result<bool> {
        let Some(path) = self.queue.current() else { return Ok(false) };
        self.file = Some(OpenFile::open(path, mark, self.fields, &self.queue)?);
        Ok(true)
    }

    fn place(&self) -> String {
        self.file.as_ref().map(|file| format!("{}, line {}", shown(&file.path), self.line)).unwrap_or_default()
    }

    fn bad_row(&self, kind: ErrorKind, Problem(problem): Problem) -> Error {
        let column = problem.column.map(|column| format!(", column {}", quoted(&column))).unwrap_or_default();
        let remedy = if problem.remedy.is_empty() { "correct the row" } else { problem.remedy };
        Error::new(kind, problem.cause).at(self.place() + &column).with_remedy(remedy)
    }
}

impl<T: DeserializeOwned> SplitReader<T> for Reader {
    fn next(&mut self, now: Timestamp) -> Result<Next<T>> {
        if self.queue.must_commit() {
            return Ok(Next::Commit);
        }
        loop {
            let Some(file) = &mut self.file else {
                if self.open_file(Mark::default())? {
                    continue;
                }
                return self.queue.refill(now);
            };
            let mut count = Count { rows: self.queue.position.rows, line: self.line };
            let item = file.next(&mut count, &self.queue.options)?;
            (self.queue.position.rows, self.line) = (count.rows, count.line);
            match item {
                Item::Event(event) => return Ok(Next::Event(event)),
                Item::Bad { kind, problem, text } => return Ok(Next::Bad { error: self.bad_row(kind, problem), text }),
                Item::Skipped => {}
                Item::End => {
                    self.queue.finish_text(&file.path, &file.input)?;
                    self.file = None;
                }
            }
        }
    }

    fn checkpoint(&self) -> Result<Vec<u8>> {
        self.queue.position.encode(self.file.as_ref().map(|file| file.input.mark(0)).unwrap_or_default())
    }

    fn location(&self) -> String {
        self.place()
    }

    fn progress(&self) -> Option<Progress> {
        self.queue.progress(self.file.as_ref().map_or(0, |file| file.input.consumed_on_disk()))
    }

    fn holds_watermark(&self) -> bool {
        self.queue.holds_watermark()
    }

    fn held_watermark(&mut self, proposed: Timestamp) -> Timestamp {
        self.queue.watermark(proposed)
    }
}
