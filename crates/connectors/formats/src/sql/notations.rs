//! Reads the numbers, times and booleans of a CSV file as people write them, by the rules of the Rust API's source.

use super::{bad, scalar};
use crate::DecimalMark;
use crate::csv::{Dialect, Notation};
use keystead_sql_types::data::{SqlType, Value};
use keystead_stream::Result;

/// How one column of a file is written.
#[derive(Clone)]
pub(super) struct Written {
    notation: Notation,
    /// Whether a point may stand between thousands, so that the plain reading must not come first.
    doubts_points: bool,
}

/// For each cell of a record, given its type if it is a column's. The rows begin at `first_row`.
pub(super) fn settle(
    types: &[Option<&SqlType>],
    dialect: Dialect,
    decimal: Option<DecimalMark>,
    sample: &[u8],
    first_row: usize,
) -> Vec<Option<Written>> {
    let applies =
        |ty: &SqlType| ty.is_numeric() || matches!(ty, SqlType::Timestamp(_) | SqlType::Date | SqlType::Boolean);
    let cells: Vec<usize> = (0..types.len()).filter(|at| types[*at].is_some_and(applies)).collect();
    let notations = Notation::settle(&cells, dialect, decimal, sample, first_row);
    let shows = |mark| notations.iter().any(|notation| notation.mark() == Some(mark));
    let (has_commas, has_points) = (shows(DecimalMark::Comma), shows(DecimalMark::Point));
    let mut all = vec![None; types.len()];
    for (at, notation) in cells.into_iter().zip(notations) {
        let doubts = match notation.mark() {
            Some(mark) => mark == DecimalMark::Comma,
            // The other columns settle it if they agree on the point.
            None => notation.doubts_points() && (has_commas || !has_points),
        };
        let doubts_points = doubts && types[at].is_some_and(|ty| ty.is_numeric());
        all[at] = Some(Written { notation, doubts_points });
    }
    all
}

impl Written {
    #[inline]
    pub(super) fn parse(&self, bytes: &[u8], ty: &SqlType) -> Result<Value> {
        if self.doubts_points && Notation::has_two_readings(bytes.trim_ascii()) {
            return self.parse_other(bytes, ty);
        }
        scalar::parse(bytes, ty).or_else(|_| self.parse_other(bytes, ty))
    }

    #[cold]
    fn parse_other(&self, bytes: &[u8], ty: &SqlType) -> Result<Value> {
        let (text, notation) = (scalar::utf8(bytes)?, &self.notation);
        let plain = |number: &str| scalar::parse(number.as_bytes(), ty).ok();
        let value = match ty {
            SqlType::Boolean => Ok(Notation::boolean(&text).map(Value::Bool)),
            SqlType::Timestamp(digits) => {
                notation.micros(&text).map(|it| Some(Value::Int(scalar::truncate(it, *digits))))
            }
            SqlType::Date => notation
                .micros(&text)
                .map(|it| (it % scalar::DAY_MICROS == 0).then_some(Value::Int(it / scalar::DAY_MICROS))),
            _ if ty.is_integer() => notation.integer(&text).map(|number| plain(&number.to_string())),
            _ => notation.number(&text).map(|number| plain(&number)),
        };
        match value {
            Ok(Some(value)) => Ok(value),
            // Such text may be ambiguous, or have lost digits.
            Err(cause) if text.contains(|it: char| it.is_ascii_digit()) => {
                let error = scalar::mismatch(bytes, ty);
                let remedy = if ty.is_numeric() && Notation::has_two_readings(text.trim().replace(',', ".").as_bytes())
                {
                    "set 'csv.decimal-mark' to 'point' or 'comma'"
                } else {
                    error.remedy()
                };
                Err(bad(format!("{}: {cause}", error.cause())).with_remedy(remedy))
            }
            _ => Err(scalar::mismatch(bytes, ty)),
        }
    }
}
