//! Prints a statement's result: all at once, change by change, or as a live view.

use super::formats::{self, Layout};
use super::{Format, remark};
use crate::cli::render::paint::height_of_stdout;
use crate::cli::render::{escape, output};
use crate::client::{FinalRows, SqlResult, SqlRow};
use crate::clock::{self, Instant};
use crate::error::{Code, Error, Result};
use std::io::{IsTerminal, Write};
use std::time::Duration;

/// How often a live view is drawn. A result that ends sooner is drawn only once.
const REDRAW: Duration = Duration::from_millis(300);
/// A table without retractions is printed in pieces of this many rows, each with widths of its own.
const TABLE_ROWS: usize = 10_000;

pub(super) struct Printer<'a> {
    pub(super) out: &'a mut (dyn Write + Send),
    pub(super) format: Format,
    pub(super) is_final: bool,
    pub(super) is_json: bool,
    pub(super) is_shell: bool,
    /// The jobs that statements have left running.
    pub(super) jobs: Vec<String>,
}

impl Printer<'_> {
    pub(super) async fn print(&mut self, result: &mut SqlResult) -> Result<()> {
        result.warnings().iter().for_each(|warning| remark(&format!("warning: {warning}")));
        if let Some(job) = result.job() {
            self.jobs.push(job.to_owned());
            match self.is_json {
                true => output::json(self.out, &serde_json::json!({ "job": job }))?,
                false => remark(&format!("The job {job} is running.")),
            }
        } else if self.is_shell && result.columns().is_empty() {
            remark(&result.row_count().map_or(result.tag().to_owned(), |count| format!("{} {count}", result.tag())));
        }
        if result.columns().is_empty() {
            return Ok(());
        }
        if self.is_final && !result.is_bounded() {
            let error = Error::new(Code::InvalidRequest, "the query's input never ends, so it has no final result");
            return Err(error.remedy("leave out --final"));
        }
        let is_table = self.format == Format::Table;
        let is_live = is_table && !self.is_final && std::io::stdout().is_terminal();
        let is_applied = is_live || result.is_bounded() && (is_table || self.is_final && result.is_updating());
        let layout = Layout { columns: result.columns().to_vec(), is_changelog: result.is_updating() && !is_applied };
        if self.format == Format::Csv {
            self.lines([Ok(layout.csv_header())])?;
        }
        if is_applied {
            return self.applied(result, &layout, is_live).await;
        }
        let mut is_first = true;
        while let Some(rows) = result.next_rows().await? {
            self.rows(&layout, &rows.iter().collect::<Vec<_>>(), std::mem::take(&mut is_first))?;
        }
        Ok(())
    }

    /// Prints the table that the changes leave; `is_live` shows its latest rows on the way.
    async fn applied(&mut self, result: &mut SqlResult, layout: &Layout, is_live: bool) -> Result<()> {
        let (mut all, mut changes, mut is_first) = (FinalRows::new(result.is_updating()), 0, true);
        let mut live = LiveView { lines: 0, due: Instant::now() + REDRAW };
        loop {
            tokio::select! {
                biased;
                () = clock::sleep_until(live.due), if is_live => {
                    let noun = if result.is_updating() { "changes" } else { "rows" };
                    let table = layout.table(&all.latest(height_of_stdout().saturating_sub(4).max(1)).1)?;
                    output::print(self.out, live.draw(&format!("{table}{changes} {noun} so far; Ctrl-C stops\n")).as_bytes())?;
                }
                rows = result.next_rows() => {
                    let Some(rows) = rows? else { break };
                    changes += rows.len();
                    all.apply(rows);
                    if !result.is_bounded() {
                        all.keep_latest(TABLE_ROWS);
                    } else if !result.is_updating() && all.latest(0).0 >= TABLE_ROWS {
                        output::print(self.out, live.erase().as_bytes())?;
                        self.rows(layout, &all.rows(), std::mem::take(&mut is_first))?;
                        all.keep_latest(0);
                    }
                }
            }
        }
        output::print(self.out, live.erase().as_bytes())?;
        let rows = all.rows();
        let is_document = result.tag() == "EXPLAIN" || result.tag() == "SHOW" && layout.columns[0].name == "result";
        if is_document && self.format == Format::Table {
            return output::print(self.out, formats::document(&rows)?.as_bytes());
        }
        self.rows(layout, &rows, is_first)?;
        if self.is_shell && result.tag() == "SELECT" {
            let count = if result.is_updating() { rows.len() } else { changes };
            remark(&format!("{count} row{}", if count == 1 { "" } else { "s" }));
        }
        Ok(())
    }

    fn rows(&mut self, layout: &Layout, rows: &[&SqlRow], is_first: bool) -> Result<()> {
        match self.format {
            Format::Jsonl => self.lines(rows.iter().map(|row| layout.json_line(row))),
            Format::Csv => self.lines(rows.iter().map(|row| layout.csv_line(row))),
            Format::Table => {
                let table = layout.table(rows)?;
                let body = table.split_once('\n').map_or("", |(_, body)| body);
                output::print(self.out, if is_first { &table } else { body }.as_bytes())
            }
        }
    }

    fn lines(&mut self, lines: impl IntoIterator<Item = Result<String>>) -> Result<()> {
        // A file keeps CSV's line breaks and control characters; JSON has escaped them already.
        let must_escape = self.format == Format::Csv && std::io::stdout().is_terminal();
        let mut text = String::new();
        for line in lines {
            text += &if must_escape { escape::text(&line?) } else { line? };
            text.push('\n');
        }
        output::print(self.out, text.as_bytes())
    }
}

/// Lines at the end of the terminal that are drawn again in place.
struct LiveView {
    lines: usize,
    due: Instant,
}

impl LiveView {
    fn erase(&mut self) -> String {
        match std::mem::take(&mut self.lines) {
            0 => String::new(),
            lines => format!("\r\x1b[{lines}A\x1b[J"),
        }
    }

    /// Long lines are cut off, since wrapped ones could not be counted.
    fn draw(&mut self, text: &str) -> String {
        let erase = self.erase();
        (self.lines, self.due) = (text.lines().count(), Instant::now() + REDRAW);
        format!("{erase}\x1b[?7l{text}\x1b[?7h")
    }
}
