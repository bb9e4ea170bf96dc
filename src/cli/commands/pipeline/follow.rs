//! Waits for a pipeline's end and shows its progress on standard error.

use super::show::duration;
use crate::cli::render::escape;
use crate::client::{RunningPipeline, failure_of};
use crate::clock::{self, Instant};
use crate::error::{Code, Error, Result, Retry};
use crate::stream::{PipelineReport, PipelineState};
use std::io::{IsTerminal, Write, stderr};
use std::time::Duration;

/// How long the grid may be unavailable, for example during a failover, before the wait fails.
const OUTAGE: Duration = Duration::from_secs(60);
/// The poll interval starts short, for small inputs, and grows, because each poll queries every partition.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);
/// Without a terminal, a line of progress is printed this often.
const LINE_PERIOD: Duration = Duration::from_secs(5);

/// Waits until the pipeline has finished and all partitions have reported, or until `is_enough` says so.
///
/// # Errors
/// The pipeline's own error if it fails.
pub(super) async fn follow(
    pipeline: &RunningPipeline,
    mut is_enough: impl FnMut(&PipelineReport, Duration) -> bool,
) -> Result<PipelineReport> {
    let start = Instant::now();
    let mut display = Display::new();
    let (mut answered, mut pause) = (start, FIRST_PAUSE);
    loop {
        let trouble = match pipeline.show().await {
            Ok(report) => match report.info.state {
                PipelineState::Failed => return Err(failure_of(report.info)),
                PipelineState::Finished if report.missing_partitions.is_empty() => return Ok(report),
                PipelineState::Finished => {
                    let what = format!("it has finished, but partitions {:?} do not answer", report.missing_partitions);
                    Some(Error::new(Code::NoLeader, what).at(format!("pipeline {}", pipeline.name())))
                }
                _ if is_enough(&report, start.elapsed()) => return Ok(report),
                _ => {
                    display.show(&progress_line(&report, start.elapsed()));
                    None
                }
            },
            Err(error) if error.code.retry() == Retry::Never => return Err(error),
            Err(error) => Some(error),
        };
        match trouble {
            None => answered = Instant::now(),
            Some(error) if answered.elapsed() >= OUTAGE => return Err(error),
            Some(error) => display.show(&format!("waiting: {}", error.what)),
        }
        clock::sleep(pause).await;
        pause = (pause * 5 / 4).min(LONGEST_PAUSE);
    }
}

fn progress_line(report: &PipelineReport, elapsed: Duration) -> String {
    let bounded = || report.stages.iter().filter_map(|stage| stage.progress);
    let done: u128 = bounded().map(|progress| u128::from(progress.done)).sum();
    let total: u128 = bounded().map(|progress| u128::from(progress.total)).sum();
    let mut line = (done * 100).checked_div(total).map_or_else(String::new, |percent| format!("{percent:>3}%  "));
    if let Some(source) = report.stages.first() {
        line += &format!("{} events, {:.0}/s, ", source.events_in, source.rate);
    }
    if let Some(supersteps) = report.stages.iter().filter_map(|stage| stage.counters.get("supersteps")).next_back() {
        line = format!("superstep {supersteps}, ");
    }
    line += &duration(elapsed.as_millis() as u64);
    if report.info.state == PipelineState::Paused {
        line += "; paused";
    }
    if let Some(error) = report.stages.iter().flat_map(|stage| &stage.errors).next() {
        line += &format!("; retrying: {error}");
    }
    line
}

/// One line that is redrawn on a terminal, and cleared at the end.
pub(super) struct Display {
    redraws: bool,
    printed: Instant,
}

impl Display {
    pub(super) fn new() -> Self {
        Display { redraws: stderr().is_terminal(), printed: Instant::now() }
    }

    pub(super) fn show(&mut self, line: &str) {
        let line = escape::text(line);
        if self.redraws {
            // A line that wraps cannot be redrawn.
            let width = rustix::termios::tcgetwinsize(stderr()).map_or(0, |size| usize::from(size.ws_col));
            let line: String = line.chars().take(if width == 0 { 79 } else { width - 1 }).collect();
            drop(write!(stderr(), "\r\x1b[K{line}"));
        } else if self.printed.elapsed() >= LINE_PERIOD {
            self.printed = Instant::now();
            drop(writeln!(stderr(), "{line}"));
        }
    }
}

impl Drop for Display {
    fn drop(&mut self) {
        if self.redraws {
            drop(write!(stderr(), "\r\x1b[K"));
        }
    }
}
