//! The demo's progress on standard error: a bar on a terminal, otherwise a new line every 10 %.

use indicatif::{ProgressBar, ProgressStyle};
use std::io::{Write, stderr};
use std::time::Duration;

/// The progress display.
pub(super) struct Progress {
    total: usize,
    bar: ProgressBar,
    tenths: usize,
}

impl Progress {
    /// Starts at zero of `total` events.
    pub(super) fn new(total: usize) -> Self {
        let bar = ProgressBar::new(total as u64);
        if let Ok(style) = ProgressStyle::with_template("{bar:30} {percent:>3} %  {pos} of {len} events, {elapsed}") {
            bar.set_style(style);
        }
        Progress { total, bar, tenths: 0 }
    }

    /// Reports that `done` events have completed after the given time.
    pub(super) fn show(&mut self, done: usize, after: Duration) {
        if !self.bar.is_hidden() {
            self.bar.set_position(done as u64);
        } else if let Some(line) = self.line(done, after) {
            // Progress is best effort: write errors are ignored.
            drop(writeln!(stderr(), "{line}"));
        }
    }

    /// Clears the bar.
    pub(super) fn finish(&self) {
        self.bar.finish_and_clear();
    }

    fn line(&mut self, done: usize, after: Duration) -> Option<String> {
        let percent = done * 100 / self.total.max(1);
        if percent / 10 <= self.tenths {
            return None;
        }
        self.tenths = percent / 10;
        Some(format!("{percent:>3} %  {done} of {} events answered after {:.1} s", self.total, after.as_secs_f64()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_a_terminal_there_is_a_line_for_every_tenth() {
        let mut progress = Progress { total: 1000, bar: ProgressBar::hidden(), tenths: 0 };
        let lines: Vec<String> =
            (1..=1000).filter_map(|done| progress.line(done, Duration::from_millis(done as u64))).collect();
        assert_eq!(lines.len(), 10);
        assert_eq!(lines[3], " 40 %  400 of 1000 events answered after 0.4 s");
    }
}
