//! Settles from a file's first rows how each column writes numbers and times.

use super::Dialect;
use super::record::Record;
use crate::DecimalMark;
use crate::csv::limits::{ROW_BYTES, SAMPLE_ROWS};
use crate::values::{Rules, cell, number, text, time};
use std::borrow::Cow;

/// The rules of the file source for one column, for a reader with types of its own. An error is its cause.
#[derive(Clone, Debug, Default)]
pub struct Notation {
    rules: Rules,
}

impl Notation {
    /// Those of the cells at these indexes. `sample` is the start of a file, and the rows begin at `first_row`.
    pub fn settle(
        cells: &[usize],
        dialect: Dialect,
        decimal: Option<DecimalMark>,
        sample: &[u8],
        first_row: usize,
    ) -> Vec<Notation> {
        let mut notations = vec![Notation { rules: Rules { decimal, ..Rules::default() } }; cells.len()];
        let columns = cells.iter().copied().zip(notations.iter_mut().map(|notation| &mut notation.rules)).collect();
        settle(columns, &mut Record::new(dialect), (&sample[first_row..], sample.len() <= ROW_BYTES));
        notations
    }

    /// The decimal mark that was given, or that the column has shown.
    pub fn mark(&self) -> Option<DecimalMark> {
        self.rules.decimal
    }

    /// Whether the file is of a kind in which the point of `1.234` may stand between thousands.
    pub fn doubts_points(&self) -> bool {
        self.rules.doubt_points
    }

    /// Whether a text is a number both with a decimal point and with a point between thousands.
    #[inline]
    pub fn has_two_readings(text: &[u8]) -> bool {
        let [whole @ .., b'.', a, b, c] = text else { return false };
        let ([b'-' | b'+', whole @ ..] | whole) = whole;
        matches!(whole, [b'1'..=b'9', ..]) && whole.len() <= 3 && whole.iter().chain([a, b, c]).all(u8::is_ascii_digit)
    }

    /// A whole number.
    pub fn integer(&self, text: &str) -> Result<i128, String> {
        number::integer(text, &self.rules).map_err(|problem| problem.0.cause)
    }

    /// A number in Rust's notation.
    pub fn number<'a>(&self, text: &'a str) -> Result<Cow<'a, str>, String> {
        number::canonical(text, &self.rules).map_err(|problem| problem.0.cause)
    }

    /// Microseconds since 1970 of a date or time that is not a bare number.
    pub fn micros(&self, text: &str) -> Result<i64, String> {
        let (local, offset) = time::written(text.trim(), &self.rules).map_err(|problem| problem.0.cause)?;
        Ok(local.and_utc().timestamp_micros() - i64::from(offset.unwrap_or(0)) * 1_000_000)
    }

    /// A word for true or false.
    pub fn boolean(text: &str) -> Option<bool> {
        cell::boolean(text)
    }
}

/// What the values of a column agree on.
#[derive(Clone, Copy)]
enum Vote<T> {
    None,
    All(T),
    Mixed,
}

impl<T: Copy + PartialEq> Vote<T> {
    fn add(&mut self, value: Option<T>) {
        match (*self, value) {
            (Vote::None, Some(value)) => *self = Vote::All(value),
            (Vote::All(so_far), Some(value)) if so_far != value => *self = Vote::Mixed,
            _ => {}
        }
    }

    fn result(self) -> Option<T> {
        if let Vote::All(value) = self { Some(value) } else { None }
    }
}

/// Completes the rules from the rows in `sample`: one `4,95` or `31/01/2024` settles its column.
pub fn settle(columns: Vec<(usize, &mut Rules)>, record: &mut Record, sample: (&[u8], bool)) {
    let mut votes = vec![(Vote::None, Vote::None, Vote::None); columns.len()];
    let mut at = 0;
    for _ in 0..SAMPLE_ROWS {
        if record.next_in(sample, &mut at).is_none() {
            break;
        }
        for (column, (mark, order, day_numbers)) in votes.iter_mut().enumerate() {
            let cell = text::lossy(record.cell(columns[column].0));
            mark.add(number::mark_shown(&cell));
            order.add(time::order_shown(&cell));
            let whole = cell.split(['.', ',']).next().and_then(|whole| whole.parse::<u32>().ok());
            day_numbers.add((!cell.is_empty()).then(|| whole.is_some_and(|days| time::DAY_NUMBERS.contains(&days))));
        }
    }
    // Where decimal commas are in use, cells are separated by semicolons and `1.234` may be a whole number.
    let has_commas = votes.iter().any(|(mark, ..)| mark.result() == Some(DecimalMark::Comma));
    let doubt_points = record.delimiter() == b';' || (has_commas && record.delimiter() != b',');
    for ((_, rules), (mark, order, day_numbers)) in columns.into_iter().zip(votes) {
        rules.decimal = rules.decimal.or(mark.result());
        rules.doubt_points = doubt_points || (matches!(mark, Vote::Mixed) && record.delimiter() != b',');
        rules.date_order = rules.date_order.or(order.result());
        rules.day_numbers = day_numbers.result() == Some(true);
    }
}
