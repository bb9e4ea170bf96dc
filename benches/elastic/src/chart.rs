//! Text charts of a series over time, with markers for faults.
//!
//! Pure functions from numbers to lines.

use crate::answers::Answer;
use std::ops::Range;
use std::time::Duration;

const LEVELS: [char; 9] = [' ', '▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

/// One bar per number; `full` or more gives the tallest bar.
pub fn bars(numbers: &[f64], full: f64) -> String {
    let level = |number: &f64| {
        let share = if full > 0.0 { (number / full).clamp(0.0, 1.0) } else { 0.0 };
        // Keep every non-zero value visible.
        let least = if *number > 0.0 { 1 } else { 0 };
        LEVELS[((share * (LEVELS.len() - 1) as f64).round() as usize).max(least)]
    };
    numbers.iter().map(level).collect()
}

/// A line with a letter in each marked column. If marks collide, the first wins.
pub fn marks(columns: usize, marks: &[(usize, char)]) -> String {
    let mut line = vec![' '; columns];
    for (at, mark) in marks {
        if let Some(place) = line.get_mut(*at).filter(|place| **place == ' ') {
            *place = *mark;
        }
    }
    line.into_iter().collect::<String>().trim_end().to_owned()
}

/// Counts the successful operations that ended in each of `columns` equal parts of a span.
pub fn answered<'a>(answers: impl Iterator<Item = &'a Answer>, span: &Range<Duration>, columns: usize) -> Vec<f64> {
    let mut counts = vec![0.0; columns];
    let width = (span.end - span.start).as_secs_f64() / columns as f64;
    for answer in answers.filter(|answer| answer.good && span.contains(&answer.ended)) {
        let at = (answer.ended - span.start).as_secs_f64() / width;
        if let Some(count) = counts.get_mut(at as usize) {
            *count += 1.0;
        }
    }
    counts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bars_rise_with_the_numbers_and_show_the_smallest() {
        assert_eq!(bars(&[0.0, 0.1, 50.0, 100.0, 300.0], 100.0), " ▁▄██");
        assert_eq!(bars(&[0.0, 1.0], 0.0), " ▁");
    }

    #[test]
    fn marks_stand_in_their_columns() {
        assert_eq!(marks(10, &[(2, 'a'), (5, 'b'), (5, 'c'), (99, 'd')]), "  a  b");
    }
}
