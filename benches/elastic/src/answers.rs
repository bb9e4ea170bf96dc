//! The results of a load's operations, and the statistics derived from them: gaps, quantiles and rates.
//!
//! Takes results in any order and computes figures for any time span. Pure, except for writing the results to a file.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufWriter, Write};
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

/// The type of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// A linearizable read.
    Read,
    /// A write, acknowledged when a quorum has it on disk.
    Write,
}

/// The result of one operation. Times are relative to the start of the load.
#[derive(Clone, Copy, Debug)]
pub struct Answer {
    /// The scheduled start time.
    pub begun: Duration,
    /// The completion time.
    pub ended: Duration,
    /// The partition of its key.
    pub partition: u16,
    /// Read or write.
    pub kind: Kind,
    /// Whether it succeeded.
    pub good: bool,
}

impl Answer {
    /// The latency, measured from the scheduled start.
    pub fn took(&self) -> Duration {
        self.ended.saturating_sub(self.begun)
    }
}

/// Writes all results to a file, one per line, so that slow operations can be matched with the peers' logs. `begun_at`
/// is the start of the load in Unix milliseconds.
///
/// # Errors
/// If the file cannot be written.
pub fn keep(answers: &[Answer], begun_at: u64, file: &Path) -> std::io::Result<()> {
    let mut to = BufWriter::new(File::create(file)?);
    writeln!(to, "due_unix_ms,took_ms,partition,kind,good")?;
    for answer in answers {
        let (due, took) = (begun_at + answer.begun.as_millis() as u64, answer.took().as_secs_f64() * 1e3);
        let Answer { partition, kind, good, .. } = answer;
        writeln!(to, "{due},{took:.1},{partition},{kind:?},{good}")?;
    }
    to.flush()
}

/// The longest time without a response in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gap {
    /// The partition.
    pub partition: u16,
    /// The start time.
    pub from: Duration,
    /// The duration.
    pub length: Duration,
}

/// The longest gap of each partition within a span, of reads or of writes, whichever is longer. The ends of the span
/// count as responses, since nothing is known beyond them. Only gaps that `counts` accepts are considered.
pub fn longest_gaps(
    answers: &[Answer],
    span: &Range<Duration>,
    partitions: usize,
    counts: impl Fn(&Gap) -> bool,
) -> Vec<Gap> {
    let mut ends: BTreeMap<(u16, Kind), Vec<Duration>> = BTreeMap::new();
    for partition in 0..partitions as u16 {
        ends.insert((partition, Kind::Read), vec![span.start, span.end]);
        ends.insert((partition, Kind::Write), vec![span.start, span.end]);
    }
    for answer in answers.iter().filter(|answer| answer.good && span.contains(&answer.ended)) {
        ends.entry((answer.partition, answer.kind)).or_default().push(answer.ended);
    }
    let mut gaps: BTreeMap<u16, Gap> = BTreeMap::new();
    for ((partition, _), mut ends) in ends {
        ends.sort();
        let pairs = ends.windows(2).map(|pair| Gap { partition, from: pair[0], length: pair[1] - pair[0] });
        let Some(longest) = pairs.filter(&counts).max_by_key(|gap| gap.length) else { continue };
        let known = gaps.entry(partition).or_insert(longest);
        if longest.length > known.length {
            *known = longest;
        }
    }
    gaps.into_values().collect()
}

/// A nearest-rank quantile; zero for empty input.
pub fn quantile(mut times: Vec<Duration>, quantile: f64) -> Duration {
    times.sort();
    let rank = (times.len() as f64 * quantile).ceil() as usize;
    times.get(rank.saturating_sub(1)).copied().unwrap_or_default()
}

/// A latency quantile of the operations scheduled within a span.
pub fn latency(answers: &[Answer], span: &Range<Duration>, at: f64) -> Duration {
    let within = answers.iter().filter(|answer| answer.good && span.contains(&answer.begun));
    quantile(within.map(Answer::took).collect(), at)
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    fn answer(partition: u16, kind: Kind, ended: u64, good: bool) -> Answer {
        Answer { begun: ms(ended - 1), ended: ms(ended), partition, kind, good }
    }

    #[test]
    fn a_gap_ends_with_an_answer_of_its_kind() {
        let mut answers: Vec<Answer> = (1..100).map(|at| answer(0, Kind::Read, at * 10, true)).collect();
        answers.extend(
            [(1, 300, true), (0, 200, true), (0, 500, false), (0, 900, true)]
                .map(|(partition, at, good)| answer(partition, Kind::Write, at, good)),
        );
        let gaps = longest_gaps(&answers, &(ms(100)..ms(1000)), 3, |_| true);
        // Reads continued but writes did not; an error does not end a gap.
        assert_eq!(gaps[0], Gap { partition: 0, from: ms(200), length: ms(700) });
        assert_eq!(gaps[1].length, ms(900), "no read at all");
        assert_eq!(gaps[2].length, ms(900), "nothing at all");
        let short = longest_gaps(&answers, &(ms(100)..ms(1000)), 3, |gap| gap.length < ms(500));
        let short: Vec<_> = short.iter().map(|gap| (gap.partition, gap.length)).collect();
        assert_eq!(short, [(0, ms(100)), (1, ms(200))], "the third has none as short");
    }

    #[test]
    fn quantiles_are_numbers_that_were_measured() {
        let times: Vec<Duration> = (1..=200).rev().map(ms).collect();
        assert_eq!(quantile(times.clone(), 0.5), ms(100));
        assert_eq!(quantile(times.clone(), 0.99), ms(198));
        assert_eq!(quantile(times, 1.0), ms(200));
        assert_eq!(quantile(Vec::new(), 0.5), ms(0));
    }
}
