//! Evaluates an expression for one row at a time.

use super::Expr;
use super::node::{Node, Operation};
use crate::budget::Held;
use crate::data::{Row, SqlType, Value};
use crate::functions::Functions;
use keystead_stream::{Error, ErrorKind, Result};
use smallvec::SmallVec;
use std::borrow::Cow;
use std::sync::Arc;

/// An expression that is ready to be evaluated. A clone is cheap.
#[derive(Clone)]
pub struct RowEvaluator(pub(super) Arc<Node>);

/// The columns of one row, followed by those of another.
type Columns<'a> = (&'a [Value], &'a [Value]);

impl RowEvaluator {
    /// Resolves the functions of an expression over columns of these types.
    pub fn new(expr: &Expr, input: &[SqlType], functions: &Functions) -> Result<Self> {
        Ok(RowEvaluator(Arc::new(Node::new(expr, input, functions)?)))
    }

    /// The value for a row.
    #[inline]
    pub fn eval(&self, row: &[Value]) -> Result<Value> {
        self.0.value(&(row, &[])).map(Cow::into_owned)
    }

    /// The values of several expressions for a row, which must fit the budget together.
    pub fn eval_all(all: &[RowEvaluator], row: &[Value]) -> Result<Row> {
        let mut held = Held::default();
        all.iter().map(|each| each.eval(row).and_then(|value| held.add_value(&value).map(|()| value))).collect()
    }

    /// As [`RowEvaluator::eval`], into a value whose string is reused.
    #[inline]
    pub fn eval_into(&self, row: &[Value], into: &mut Value) -> Result<()> {
        if let Operation::Column(at) = self.0.operation {
            return row.get(at).map(|value| into.set(value)).ok_or_else(too_short);
        }
        match self.0.value(&(row, &[]))? {
            Cow::Borrowed(value) => into.set(value),
            Cow::Owned(value) => *into = value,
        }
        Ok(())
    }

    /// Whether a condition is true for a row.
    #[inline]
    pub fn test(&self, row: &[Value]) -> Result<bool> {
        self.test_pair(row, &[])
    }

    /// Whether a condition is true for the columns of `left` followed by those of `right`.
    #[inline]
    pub fn test_pair(&self, left: &[Value], right: &[Value]) -> Result<bool> {
        Ok(self.0.truth(&(left, right))? == Some(true))
    }
}

impl Node {
    /// Columns and constants are borrowed without a call.
    #[inline]
    fn value<'a>(&'a self, row: &Columns<'a>) -> Result<Cow<'a, Value>> {
        match &self.operation {
            Operation::Column(at) => {
                row.0.get(*at).or_else(|| row.1.get(at - row.0.len())).map(Cow::Borrowed).ok_or_else(too_short)
            }
            Operation::Literal(value) => Ok(Cow::Borrowed(value)),
            _ => self.compute(row),
        }
    }

    /// The number in a column or constant, if that is what this is.
    #[inline]
    fn plain_int(&self, row: &Columns<'_>) -> Option<i64> {
        match &self.operation {
            Operation::Column(at) => row.0.get(*at).or_else(|| row.1.get(at - row.0.len()))?.as_int(),
            Operation::Literal(value) => value.as_int(),
            _ => None,
        }
    }

    /// The value of a condition; `None` for `NULL`.
    fn truth(&self, row: &Columns<'_>) -> Result<Option<bool>> {
        if let (Operation::Compare(comparison), [a, b]) = (&self.operation, &self.arguments[..])
            && let (Some(a), Some(b)) = (a.plain_int(row), b.plain_int(row))
        {
            return Ok(Some(comparison.accepts(a.cmp(&b))));
        }
        let Operation::Junction(decisive) = self.operation else {
            return Ok(if let Value::Bool(value) = *self.value(row)? { Some(value) } else { None });
        };
        let mut result = Some(!decisive);
        for operand in &self.arguments {
            match operand.truth(row)? {
                Some(value) if value == decisive => return Ok(Some(value)),
                Some(_) => {}
                None => result = None,
            }
        }
        Ok(result)
    }

    /// A value that is kept while others are computed.
    #[inline]
    fn kept<'a>(&'a self, row: &Columns<'a>, held: &mut Held) -> Result<Cow<'a, Value>> {
        let value = self.value(row)?;
        if let Cow::Owned(value) = &value {
            held.add_value(value)?;
        }
        Ok(value)
    }

    fn compute<'a>(&'a self, row: &Columns<'a>) -> Result<Cow<'a, Value>> {
        Ok(Cow::Owned(match (&self.operation, &self.arguments[..]) {
            (Operation::Widen, [value]) => return value.value(row),
            (Operation::Field(at), [value, ..]) => match value.value(row)? {
                Cow::Borrowed(Value::List(fields)) => return fields.get(*at).map(Cow::Borrowed).ok_or_else(too_short),
                Cow::Owned(Value::List(fields)) => fields.into_iter().nth(*at).ok_or_else(too_short)?,
                _ => Value::Null,
            },
            (Operation::IsNull(wanted), [value]) => Value::Bool(value.value(row)?.is_null() == *wanted),
            (Operation::Junction(_), _) => self.truth(row)?.map_or(Value::Null, Value::Bool),
            (Operation::Case, [branches @ .., default]) => {
                for branch in branches.as_chunks::<2>().0 {
                    if matches!(*branch[0].value(row)?, Value::Bool(true)) {
                        return branch[1].value(row);
                    }
                }
                return default.value(row);
            }
            (Operation::Switch, [operand, branches @ .., default]) => {
                let operand = operand.value(row)?;
                for branch in branches.as_chunks::<2>().0 {
                    if branch[0].value(row)? == operand && !operand.is_null() {
                        return branch[1].value(row);
                    }
                }
                return default.value(row);
            }
            (Operation::Coalesce, values) => {
                let mut values = values.iter().map(|value| value.value(row));
                let found = values.find(|value| !value.as_ref().is_ok_and(|value| value.is_null()));
                return found.unwrap_or(Ok(Cow::Owned(Value::Null)));
            }
            (_, [a]) => self.apply(&[&*a.kept(row, &mut Held::default())?])?,
            (_, [a, b]) => self.apply(&[&*a.kept(row, &mut Held::default())?, &*b.value(row)?])?,
            (_, arguments) => {
                let mut held = Held::default();
                let values = arguments.iter().map(|argument| argument.kept(row, &mut held));
                let values: SmallVec<Cow<'a, Value>, 4> = values.collect::<Result<_>>()?;
                self.apply(&values.iter().map(|value| &**value).collect::<SmallVec<&Value, 4>>())?
            }
        }))
    }
}

#[cold]
fn too_short() -> Error {
    Error::new(ErrorKind::Fatal, "a SQL row has fewer values than its type")
}
