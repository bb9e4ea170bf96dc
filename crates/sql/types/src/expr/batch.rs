//! Evaluates an expression for a batch of Arrow rows.
//!
//! Rows are never filtered out or moved. A mask selects those that count: only they can fail, and the result for the
//! others is unspecified. That is also how `CASE`, `AND` and `OR` skip operands.

use super::RowEvaluator;
use super::node::{Comparison, Node, Operation};
use crate::budget::{self, Held, size};
use crate::data::arrow::to_array;
use crate::data::cells::{Cells, convert};
use crate::data::{SqlType, Value};
use crate::functions::arithmetic::Arithmetic;
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Datum, Scalar, new_null_array};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::compute::kernels::{cmp, numeric};
use arrow::compute::{interleave, is_not_null, is_null, nullif};
use keystead_stream::{Error, ErrorKind, Result};
use smallvec::SmallVec;
use std::borrow::Cow;
use std::sync::Arc;

impl RowEvaluator {
    /// The values for the rows of `mask`. It fails if [`RowEvaluator::eval`] fails for any of them.
    pub fn eval_batch(&self, columns: &[ArrayRef], mask: &BooleanBuffer) -> Result<ArrayRef> {
        self.0.array(columns, mask)
    }

    /// The rows of `mask` for which a condition is true.
    pub fn test_batch(&self, columns: &[ArrayRef], mask: &BooleanBuffer) -> Result<BooleanBuffer> {
        Ok(rows_with(&self.0.array(columns, mask)?, true, mask))
    }
}

/// The rows of `mask` in which a boolean array has this value.
fn rows_with(array: &ArrayRef, value: bool, mask: &BooleanBuffer) -> BooleanBuffer {
    let Some(array) = array.as_boolean_opt() else { return BooleanBuffer::new_unset(mask.len()) };
    let rows = if value { mask & array.values() } else { mask & &!array.values() };
    array.nulls().map_or_else(|| rows.clone(), |nulls| &rows & nulls.inner())
}

/// An evaluated argument.
enum Operand<'a> {
    Constant(&'a Value, &'a SqlType),
    Array(ArrayRef),
}

impl Operand<'_> {
    fn datum(&self) -> Result<Box<dyn Datum>> {
        Ok(match self {
            Operand::Constant(value, ty) => Box::new(Scalar::new(to_array(ty, [*value].into_iter())?)),
            Operand::Array(array) => Box::new(array.clone()),
        })
    }
}

impl Node {
    fn operand(&self, columns: &[ArrayRef], mask: &BooleanBuffer) -> Result<Operand<'_>> {
        match &self.operation {
            Operation::Literal(value) => Ok(Operand::Constant(value, &self.ty)),
            _ => self.array(columns, mask).map(Operand::Array),
        }
    }

    fn array(&self, columns: &[ArrayRef], mask: &BooleanBuffer) -> Result<ArrayRef> {
        if let Some(kernel) = &self.on_columns {
            let arguments = self.arguments.iter().map(|argument| argument.array(columns, mask));
            return kernel(&arguments.collect::<Result<Vec<_>>>()?, mask, &self.ty);
        }
        let rows = mask.len();
        let mismatch = || Error::new(ErrorKind::Fatal, "a batch does not have the columns of its table");
        match (&self.operation, &self.arguments[..]) {
            (Operation::Column(at), _) => convert(columns.get(*at).ok_or_else(mismatch)?, &self.ty.to_arrow()),
            (Operation::Literal(value), _) => {
                budget::fits(size::of_value(value) * rows)?;
                budget::track(to_array(&self.ty, std::iter::repeat_n(value, rows))?)
            }
            (Operation::Widen, [value]) => {
                let array = value.array(columns, mask)?;
                match value.ty {
                    SqlType::Null => Ok(new_null_array(&self.ty.to_arrow(), rows)),
                    _ => convert(&array, &self.ty.to_arrow()),
                }
            }
            (Operation::Field(at), [value, ..]) => {
                let array = value.array(columns, mask)?;
                let field = array.as_struct_opt().and_then(|row| row.columns().get(*at)).ok_or_else(mismatch)?;
                match (array.nulls(), field.nulls()) {
                    (None, _) => Ok(field.clone()),
                    (Some(outer), Some(inner)) if inner.contains(outer) => Ok(field.clone()),
                    _ => Ok(nullif(field, &is_null(&array)?)?),
                }
            }
            (Operation::IsNull(true), [value]) => Ok(Arc::new(is_null(&value.array(columns, mask)?)?)),
            (Operation::IsNull(false), [value]) => Ok(Arc::new(is_not_null(&value.array(columns, mask)?)?)),
            (Operation::Junction(decisive), operands) => {
                let (mut open, mut known) = (mask.clone(), mask.clone());
                for operand in operands {
                    let array = operand.array(columns, &open)?;
                    known = rows_with(&array, !decisive, &known);
                    open = &open ^ &rows_with(&array, *decisive, &open);
                }
                let decided = mask ^ &open;
                let valid = NullBuffer::new(&decided | &known);
                Ok(Arc::new(BooleanArray::new(if *decisive { decided } else { known }, Some(valid))))
            }
            (Operation::Case | Operation::Switch | Operation::Coalesce, _) => self.choose(columns, mask),
            (_, arguments) => {
                let operands = arguments.iter().map(|argument| argument.operand(columns, mask));
                let operands = operands.collect::<Result<Vec<_>>>()?;
                self.by_kernel(&operands).map_or_else(|| self.by_row(&operands, mask), Ok)
            }
        }
    }

    /// Evaluates each branch for the rows that take it.
    fn choose(&self, columns: &[ArrayRef], mask: &BooleanBuffer) -> Result<ArrayRef> {
        let mut picks = Picks { results: vec![new_null_array(&self.ty.to_arrow(), 1)], rows: vec![(0, 0); mask.len()] };
        let mut open = mask.clone();
        if matches!(self.operation, Operation::Coalesce) {
            for value in &self.arguments {
                let array = value.array(columns, &open)?;
                let taken = &open & is_not_null(&array)?.values();
                picks.add(Operand::Array(array), &taken)?;
                open = &open ^ &taken;
            }
        } else {
            let (operand, branches) = match (&self.operation, &self.arguments[..]) {
                (Operation::Switch, [operand, rest @ ..]) => (Some(Cells::new(&operand.array(columns, mask)?)?), rest),
                (_, all) => (None, all),
            };
            for branch in branches.chunks(2) {
                let taken = match (branch, &operand) {
                    ([condition, _], None) => rows_with(&condition.array(columns, &open)?, true, &open),
                    ([value, _], Some(operand)) => {
                        let values = Cells::new(&value.array(columns, &open)?)?;
                        let is_equal = |row| Comparison::Equal.apply(&operand.get(row), &values.get(row));
                        BooleanBuffer::collect_bool(open.len(), |row| {
                            open.value(row) && is_equal(row) == Value::Bool(true)
                        })
                    }
                    _ => open.clone(),
                };
                picks.add(branch[branch.len() - 1].operand(columns, &taken)?, &taken)?;
                open = &open ^ &taken;
            }
        }
        budget::track(interleave(&picks.results.iter().map(AsRef::as_ref).collect::<Vec<_>>(), &picks.rows)?)
    }

    /// Uses an Arrow kernel. `None` if there is none or it fails, which may be for a row outside the mask.
    fn by_kernel(&self, operands: &[Operand<'_>]) -> Option<ArrayRef> {
        let ([a, b], [left, _]) = (operands, &self.arguments[..]) else { return None };
        let is_covered = matches!(self.operation, Operation::Compare(_) | Operation::Integer(_));
        // Arrow tells the two zeros apart and orders NaN.
        if !is_covered || left.ty.is_float() || matches!((a, b), (Operand::Constant(..), Operand::Constant(..))) {
            return None;
        }
        let (a, b) = (a.datum().ok()?, b.datum().ok()?);
        let (a, b) = (a.as_ref(), b.as_ref());
        let compared = match self.operation {
            Operation::Integer(Arithmetic::Add) => return numeric::add(a, b).ok(),
            Operation::Integer(Arithmetic::Subtract) => return numeric::sub(a, b).ok(),
            Operation::Integer(Arithmetic::Multiply) => return numeric::mul(a, b).ok(),
            Operation::Integer(Arithmetic::Divide) => return numeric::div(a, b).ok(),
            Operation::Integer(Arithmetic::Remainder) => return numeric::rem(a, b).ok(),
            Operation::Compare(Comparison::Equal) => cmp::eq(a, b),
            Operation::Compare(Comparison::NotEqual) => cmp::neq(a, b),
            Operation::Compare(Comparison::Less) => cmp::lt(a, b),
            Operation::Compare(Comparison::LessOrEqual) => cmp::lt_eq(a, b),
            Operation::Compare(Comparison::Greater) => cmp::gt(a, b),
            Operation::Compare(Comparison::GreaterOrEqual) => cmp::gt_eq(a, b),
            _ => return None,
        };
        Some(Arc::new(compared.ok()?))
    }

    fn by_row<'a>(&self, operands: &[Operand<'a>], mask: &BooleanBuffer) -> Result<ArrayRef> {
        let mut held = Held::default();
        let argument = |operand: &Operand<'a>| match operand {
            Operand::Constant(value, _) => Ok((None, Cow::Borrowed(*value))),
            Operand::Array(array) => {
                budget::fits_as_values(array)?;
                Ok((Some(Cells::new(array)?), Cow::Owned(Value::Null)))
            }
        };
        let mut arguments = operands.iter().map(argument).collect::<Result<Vec<_>>>()?;
        // A busy stream has many rows in each millisecond, and no volatile function takes a time.
        let varying = || arguments.iter().zip(&self.arguments).filter(|((cells, _), _)| cells.is_some());
        let may_repeat = varying().count() == 1 && varying().all(|(_, node)| matches!(node.ty, SqlType::Timestamp(_)));
        // Each row picks a result. The first is for those outside the mask.
        let (mut results, mut picks) = (Vec::with_capacity(mask.len() + 1), vec![0; mask.len()]);
        results.push(Value::Null);
        for row in mask.set_indices() {
            let is_same = |(cells, last): &(Option<Cells>, Cow<'_, Value>)| {
                cells.as_ref().is_none_or(|cells| cells.int(row) == last.as_int())
            };
            if may_repeat && results.len() > 1 && arguments.iter().all(is_same) {
                picks[row] = results.len() - 1;
                held.add_value(&results[picks[row]])?;
                continue;
            }
            picks[row] = results.len();
            let mut loaded = Held::default();
            for (cells, value) in &mut arguments {
                if let Some(cells) = cells {
                    cells.load(row, value.to_mut());
                    loaded.add_value(value)?;
                }
            }
            results.push(match &arguments[..] {
                [(_, a)] => self.apply(&[a]),
                [(_, a), (_, b)] => self.apply(&[a, b]),
                [(_, a), (_, b), (_, c)] => self.apply(&[a, b, c]),
                all => self.apply(&all.iter().map(|(_, value)| &**value).collect::<SmallVec<&Value, 8>>()),
            }?);
            held.add_value(&results[picks[row]])?;
        }
        let array = to_array(&self.ty, picks.iter().map(|at| &results[*at]))?;
        drop((results, held));
        budget::track(array)
    }
}

/// The results of branches, and for each row the result and the index in it that it takes.
struct Picks {
    results: Vec<ArrayRef>,
    rows: Vec<(usize, usize)>,
}

impl Picks {
    fn add(&mut self, result: Operand<'_>, rows: &BooleanBuffer) -> Result<()> {
        let (array, step) = match result {
            Operand::Constant(value, ty) => {
                budget::fits(size::of_value(value) * rows.count_set_bits())?;
                (to_array(ty, [value].into_iter())?, 0)
            }
            Operand::Array(array) => (array, 1),
        };
        rows.set_indices().for_each(|row| self.rows[row] = (self.results.len(), row * step));
        self.results.push(array);
        Ok(())
    }
}
