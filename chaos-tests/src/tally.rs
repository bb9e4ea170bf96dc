//! Statistics of a run: faults by kind, operations by outcome, and times.
//!
//! Counters are thread-local, like the trace, and do not affect the run. [`Table`] sums them over seeds.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// Counts by name.
pub type Counts = BTreeMap<String, u64>;

/// Prefix of fault counters.
const FAULT: &str = "fault ";
/// Prefix of the counters of faults injected during a move.
const MOVING: &str = "moving ";
/// Marks a run that requires every kind of fault to occur during a move.
const MUST_MOVE: &str = "must move";
/// A kind that struck less often may have missed every move by chance.
const OFTEN: u64 = 10;
/// Prefix of operation outcome counters.
const OPERATION: &str = "operations ";
/// Simulated milliseconds.
const SIMULATED: &str = "simulated ms";
/// Prefix of maximum durations, in milliseconds. The table shows their maximum, not their sum.
const LONGEST: &str = "longest ";

thread_local! {
    static COUNTS: RefCell<Counts> = const { RefCell::new(Counts::new()) };
}

/// Counts something.
pub fn add(name: &str, number: u64) {
    COUNTS.with(|counts| *counts.borrow_mut().entry(name.to_owned()).or_default() += number);
}

/// Counts a fault, and whether it occurred during a move.
pub fn fault(kind: &str, moving: bool) {
    add(&format!("{FAULT}{kind}"), 1);
    add(&format!("{MOVING}{kind}"), u64::from(moving));
}

/// Requires every kind of fault to occur during a move.
pub fn must_move() {
    add(MUST_MOVE, 1);
}

/// Counts operations with this outcome.
pub fn operations(outcome: &str, number: usize) {
    add(&format!("{OPERATION}{outcome}"), number as u64);
}

/// Records the run's simulated duration.
pub fn simulated(time: Duration) {
    add(SIMULATED, time.as_millis() as u64);
}

/// Records a duration, keeping the maximum.
pub fn longest(what: &str, time: Duration) {
    let millis = time.as_millis() as u64;
    COUNTS.with(|counts| {
        let mut counts = counts.borrow_mut();
        let known = counts.entry(format!("{LONGEST}{what}")).or_default();
        *known = millis.max(*known);
    });
}

/// Returns this thread's counters and resets them.
pub fn take() -> Counts {
    COUNTS.with(|counts| std::mem::take(&mut *counts.borrow_mut()))
}

/// The sums over many seeds.
#[derive(Clone, Debug, Default)]
pub struct Table {
    seeds: u64,
    findings: u64,
    counts: Counts,
}

impl Table {
    /// Adds a seed that ended with the given number of findings.
    pub fn seed(&mut self, counts: &Counts, findings: usize) {
        self.seeds += 1;
        self.findings += findings as u64;
        for (name, number) in counts {
            let sum = self.counts.entry(name.clone()).or_default();
            *sum = if name.starts_with(LONGEST) { (*sum).max(*number) } else { *sum + number };
        }
    }

    fn of(&self, head: &'static str) -> impl Iterator<Item = (&str, u64)> {
        self.counts.iter().filter_map(move |(name, number)| name.strip_prefix(head).map(|rest| (rest, *number)))
    }

    /// Kinds of faults that occurred often but never during a move, if the runs require that.
    pub fn never_moving(&self) -> Vec<&str> {
        let often = |kind: &str| self.counts.get(&format!("{FAULT}{kind}")).is_some_and(|number| *number >= OFTEN);
        let never = self.of(MOVING).filter(|(kind, number)| *number == 0 && often(kind)).map(|(kind, _)| kind);
        never.filter(|_| self.counts.contains_key(MUST_MOVE)).collect()
    }

    fn rows(&self) -> Vec<(String, String)> {
        let of = |head| self.of(head);
        let mut rows = vec![("seeds".to_owned(), self.seeds.to_string())];
        let simulated = self.counts.get(SIMULATED).copied().unwrap_or_default();
        rows.push(("simulated hours".to_owned(), format!("{:.2}", simulated as f64 / 3_600_000.0)));
        rows.push(("faults".to_owned(), of(FAULT).map(|(_, number)| number).sum::<u64>().to_string()));
        rows.extend(of(FAULT).map(|(kind, number)| (format!("  {kind}"), number.to_string())));
        if of(MOVING).any(|(_, number)| number > 0) {
            rows.push(("faults while data moved".to_owned(), of(MOVING).map(|(_, n)| n).sum::<u64>().to_string()));
            rows.extend(of(MOVING).map(|(kind, number)| (format!("  {kind}"), number.to_string())));
        }
        rows.push(("operations".to_owned(), of(OPERATION).map(|(_, number)| number).sum::<u64>().to_string()));
        rows.extend(of(OPERATION).map(|(outcome, number)| (format!("  {outcome}"), number.to_string())));
        let seconds = |millis: u64| format!("{:.1} s", millis as f64 / 1000.0);
        rows.extend(of(LONGEST).map(|(what, millis)| (format!("longest {what}"), seconds(millis))));
        rows.push(("findings".to_owned(), self.findings.to_string()));
        rows
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rows = self.rows();
        let widest = rows.iter().map(|(name, _)| name.chars().count()).max().unwrap_or(0);
        for (name, number) in rows {
            writeln!(f, "| {name:<widest$} | {number:>10} |")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_add_up() {
        take();
        let mut table = Table::default();
        for (seconds, findings) in [(1_800, 0), (5_400, 2)] {
            fault("crash", findings > 0);
            (0..OFTEN / 2).for_each(|_| fault("pause", false));
            operations("answered", 100);
            operations("unknown", 3);
            simulated(Duration::from_secs(seconds));
            longest("convergence", Duration::from_secs(seconds / 900));
            table.seed(&take(), findings);
        }
        let text = table.to_string();
        let row = |name: &str| {
            let line = text.lines().find(|line| line.starts_with(&format!("| {name} "))).unwrap_or_default();
            line.trim_matches(['|', ' ']).rsplit("| ").next().unwrap_or_default().trim().to_owned()
        };
        let named =
            [("seeds", "2"), ("simulated hours", "2.00"), ("faults", "12"), ("  crash", "2"), ("findings", "2")];
        named.into_iter().for_each(|(name, number)| assert_eq!(row(name), number, "{name} in\n{text}"));
        assert_eq!(
            (row("operations"), row("  answered"), row("longest convergence")),
            ("206".into(), "200".into(), "6.0 s".into())
        );
        assert_eq!(row("faults while data moved"), "1");
        assert_eq!(table.never_moving(), Vec::<&str>::new(), "the run does not require it");
        must_move();
        table.seed(&take(), 0);
        assert_eq!(table.never_moving(), ["pause"]);
        assert!(take().is_empty());
    }
}
