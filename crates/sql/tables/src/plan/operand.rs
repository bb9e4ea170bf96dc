//! The values that a plan leaves open.

use super::Room;
use super::template::{Literal, Template};
use crate::access::{exact, is_nan, number};
use crate::{assign, check_offset};
use keystead_sql_streaming::data::{Column, SqlType, Value};
use keystead_sql_streaming::expr::{RowEvaluator, cast_value};
use keystead_sql_streaming::functions::clock;
use keystead_sql_streaming::tables::Table;
use keystead_stream::Timestamp;

/// A value that does not depend on a row.
pub enum Operand {
    /// A parameter or literal, by its index.
    Given(usize),
    /// The same, cast to a type.
    Cast(usize, SqlType),
    /// An expression without either.
    Computed(RowEvaluator, SqlType),
}

/// What one run of a plan is given.
pub(super) struct Arguments<'a> {
    pub(super) template: &'a Template,
    pub(super) parameters: &'a [(Value, SqlType)],
    pub(super) now: Timestamp,
    /// A parameter is copied for each use.
    pub(super) copied: Room,
}

impl Arguments<'_> {
    fn literal(&self, at: usize) -> Option<Literal<'_>> {
        self.template.literal(at.checked_sub(self.template.parameters)?)
    }

    fn get(&self, at: usize) -> Option<(Value, SqlType)> {
        match self.literal(at) {
            Some(Literal::Number(digits)) => number(digits),
            Some(Literal::Text(text)) => Some((Value::Text(text.to_owned()), SqlType::String)),
            None => {
                self.parameters.get(at).filter(|(value, _)| self.copied.takes(std::slice::from_ref(value))).cloned()
            }
        }
    }
}

impl Operand {
    pub(super) fn typed(&self, arguments: &Arguments<'_>) -> Option<(Value, SqlType)> {
        match self {
            Operand::Given(at) => arguments.get(*at),
            Operand::Cast(at, to) => {
                let (value, from) = arguments.get(*at)?;
                let cast = exact(&value, &from, to).filter(|it| cast_value(&value, &from, to).as_ref() == Ok(it))?;
                Some((cast, to.clone()))
            }
            Operand::Computed(value, ty) => {
                clock::set(arguments.now);
                Some((value.eval(&[]).ok()?, ty.clone()))
            }
        }
    }

    /// The value to compare a column of this type with.
    pub(super) fn compared(&self, arguments: &Arguments<'_>, ty: &SqlType) -> Option<Value> {
        let (value, from) = self.typed(arguments).filter(|(value, _)| !is_nan(value))?;
        if from == *ty { Some(value) } else { exact(&value, &from, ty) }
    }

    /// The value to write to a column.
    pub(super) fn assigned(&self, arguments: &Arguments<'_>, column: &Column, table: &Table) -> Option<Value> {
        let Operand::Given(at) = self else {
            return self.typed(arguments).and_then(|(value, ty)| assign(value, &ty, column).ok());
        };
        let (value, ty) = match arguments.literal(*at) {
            // Its digits are rounded once, to the column's type.
            Some(Literal::Number(digits)) if column.ty.is_numeric() && !digits.starts_with('-') => {
                (Value::Text(digits.to_owned()), SqlType::String)
            }
            _ => arguments.get(*at)?,
        };
        if let Value::Text(text) = &value {
            check_offset(text.as_bytes(), column, table).ok()?;
        }
        assign(value, &ty, column).ok()
    }
}
