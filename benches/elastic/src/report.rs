//! Reports of figures and their bounds, as text or JSON.

use serde::Serialize;
use std::time::Duration;

/// A bound on a figure.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Bound {
    /// Less than this.
    Under(f64),
    /// This or less.
    AtMost(f64),
    /// More than this.
    Over(f64),
}

impl Bound {
    fn holds(self, value: f64) -> bool {
        match self {
            Bound::Under(bound) => value < bound,
            Bound::AtMost(bound) => value <= bound,
            Bound::Over(bound) => value > bound,
        }
    }

    fn words(self) -> String {
        match self {
            Bound::Under(bound) => format!("under {}", number(bound)),
            Bound::AtMost(bound) => format!("at most {}", number(bound)),
            Bound::Over(bound) => format!("over {}", number(bound)),
        }
    }
}

/// A measured number.
#[derive(Clone, Debug, Serialize)]
pub struct Figure {
    /// The figure's name.
    pub name: String,
    /// The number.
    pub value: f64,
    /// The unit; may be empty.
    pub unit: &'static str,
    /// The bound, if there is one.
    pub bound: Option<Bound>,
    /// Whether the bound holds.
    pub holds: Option<bool>,
}

/// The results of one scenario.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// The scenario's name.
    pub point: &'static str,
    /// What was done, in a sentence.
    pub what: String,
    /// The measurement conditions.
    pub conditions: Vec<String>,
    /// The figures.
    pub figures: Vec<Figure>,
    /// A text chart over time.
    pub picture: Vec<String>,
    /// Additional remarks.
    pub remarks: Vec<String>,
}

/// Formats a number with three significant digits, or as an integer if it is large.
pub fn number(value: f64) -> String {
    let size = value.abs();
    match size {
        _ if size >= 100.0 || value.fract() == 0.0 => format!("{value:.0}"),
        _ if size >= 10.0 => format!("{value:.1}"),
        _ if size >= 1.0 => format!("{value:.2}"),
        _ => format!("{value:.3}"),
    }
}

impl Report {
    /// An empty report.
    pub fn new(point: &'static str, what: String, conditions: Vec<String>) -> Report {
        Report { point, what, conditions, figures: Vec::new(), picture: Vec::new(), remarks: Vec::new() }
    }

    /// Adds a figure without a bound.
    pub fn tell(&mut self, name: impl Into<String>, value: f64, unit: &'static str) {
        self.figures.push(Figure { name: name.into(), value, unit, bound: None, holds: None });
    }

    /// Adds a figure that has a bound.
    pub fn judge(&mut self, name: impl Into<String>, value: f64, unit: &'static str, bound: Bound) {
        let holds = Some(bound.holds(value));
        self.figures.push(Figure { name: name.into(), value, unit, bound: Some(bound), holds });
    }

    /// Whether every bound holds.
    pub fn holds(&self) -> bool {
        self.figures.iter().all(|figure| figure.holds != Some(false))
    }

    /// The report as text.
    pub fn text(&self) -> String {
        let mut lines = vec![format!("{}: {}", self.point, self.what), format!("  {}", self.conditions.join("; "))];
        let width = self.figures.iter().map(|figure| figure.name.chars().count()).max().unwrap_or(0);
        for figure in &self.figures {
            let value = format!("{} {}", number(figure.value), figure.unit);
            let verdict = match (figure.bound, figure.holds) {
                (Some(bound), Some(true)) => format!("{}: holds", bound.words()),
                (Some(bound), _) => format!("{}: DOES NOT HOLD", bound.words()),
                _ => String::new(),
            };
            lines.push(format!("  {:width$}  {value:>14}  {verdict}", figure.name).trim_end().to_owned());
        }
        lines.extend(self.picture.iter().chain(&self.remarks).map(|line| format!("  {line}")));
        lines.join("\n")
    }
}

/// Milliseconds.
pub fn ms(time: Duration) -> f64 {
    time.as_secs_f64() * 1000.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missed_bound_is_said_and_remembered() {
        let mut report = Report::new("failover", "peers die".to_owned(), vec!["2 cores".to_owned()]);
        report.judge("gap", 999.0, "ms", Bound::Under(1000.0));
        report.tell("errors", 7.0, "");
        assert!(report.holds() && report.text().contains("under 1000: holds"), "{}", report.text());
        report.judge("lost", 1.0, "", Bound::AtMost(0.0));
        assert!(!report.holds() && report.text().contains("at most 0: DOES NOT HOLD"), "{}", report.text());
    }

    #[test]
    fn numbers_keep_what_matters() {
        let said: Vec<String> = [0.0, 0.1234, 1.234, 12.34, 1234.5, 3.0].into_iter().map(number).collect();
        assert_eq!(said, ["0", "0.123", "1.23", "12.3", "1234", "3"]);
    }
}
