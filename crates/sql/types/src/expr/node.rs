//! An expression with its functions resolved: what both evaluators run.

use super::{Expr, lists};
use crate::budget::{self, size};
use crate::data::{SqlType, Value};
use crate::functions::arithmetic::Arithmetic;
use crate::functions::{Args, Functions, Kernel, cast, workers};
use arrow::array::ArrayRef;
use arrow::buffer::BooleanBuffer;
use keystead_stream::engine::{Cancellation, MAX_EVENT_BYTES};
use keystead_stream::{Error, ErrorKind, Result};
use std::cmp::Ordering;
use std::sync::Arc;

/// See [`lists::Kernel`].
pub(crate) type ColumnKernel = Arc<dyn Fn(&[ArrayRef], &BooleanBuffer, &SqlType) -> Result<ArrayRef> + Send + Sync>;

/// One operation and its operands.
pub(crate) struct Node {
    pub(crate) operation: Operation,
    pub(crate) arguments: Vec<Node>,
    pub(crate) ty: SqlType,
    /// The same operation for whole columns.
    pub(super) on_columns: Option<ColumnKernel>,
}

pub(crate) enum Operation {
    Column(usize),
    Literal(Value),
    /// A field of a `ROW`.
    Field(usize),
    /// A cast that leaves the [`Value`] as it is.
    Widen,
    /// Of two values of one type.
    Compare(Comparison),
    /// Of two integers of the result's type.
    Integer(Arithmetic),
    /// `AND` (false) or `OR` (true), by the operand that decides it. Later operands are then not evaluated.
    Junction(bool),
    /// `IS NULL` (true) or `IS NOT NULL`.
    IsNull(bool),
    /// Conditions and results, alternating, then the default.
    Case,
    /// An operand, then values to compare it with and results, alternating, then the default.
    Switch,
    Coalesce,
    /// A function, and whether it gives `NULL` without being called if any argument is `NULL`.
    Call(Kernel, bool),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

impl Comparison {
    #[inline]
    pub(crate) fn accepts(self, order: Ordering) -> bool {
        match self {
            Comparison::Equal => order.is_eq(),
            Comparison::NotEqual => order.is_ne(),
            Comparison::Less => order.is_lt(),
            Comparison::LessOrEqual => order.is_le(),
            Comparison::Greater => order.is_gt(),
            Comparison::GreaterOrEqual => order.is_ge(),
        }
    }

    pub(crate) fn is_equality(self) -> bool {
        matches!(self, Comparison::Equal | Comparison::NotEqual)
    }

    /// NaN equals itself, as in keys, but is neither less nor greater than anything.
    #[inline]
    pub(crate) fn apply(self, a: &Value, b: &Value) -> Value {
        match (a, b) {
            (Value::Int(a), Value::Int(b)) => Value::Bool(self.accepts(a.cmp(b))),
            (Value::Null, _) | (_, Value::Null) => Value::Null,
            (Value::Float(a), Value::Float(b)) if !self.is_equality() => {
                Value::Bool(a.partial_cmp(b).is_some_and(|order| self.accepts(order)))
            }
            _ => Value::Bool(self.accepts(a.cmp(b))),
        }
    }
}

impl Node {
    pub(crate) fn new(expr: &Expr, input: &[SqlType], functions: &Functions) -> Result<Node> {
        let leaf = |operation| Ok(Node { operation, arguments: Vec::new(), ty: expr.ty(input), on_columns: None });
        let (name, arguments, ty) = match expr {
            Expr::Column(column) if *column < input.len() => return leaf(Operation::Column(*column)),
            Expr::Column(column) => {
                return Err(Error::new(ErrorKind::Invalid, format!("the input has no column {column}")));
            }
            Expr::Literal(value, _) => return leaf(Operation::Literal(value.clone())),
            Expr::Call(name, arguments, ty) => (name.as_str(), arguments, ty),
        };
        if let ("cast" | "try_cast", [value]) = (name, &arguments[..]) {
            return Node::new(value, input, functions)?.cast(ty, name == "try_cast");
        }
        budget::check()?;
        let (bound, in_workers) = match name.strip_prefix(workers::STORED) {
            Some(name) => {
                let types = arguments.iter().map(|argument| argument.ty(input)).collect();
                functions.bind_worker(name, types, ty).map(|(bound, kernel)| (bound, Some(kernel)))?
            }
            None => (functions.bind(name, arguments, input)?, None),
        };
        let argument = |(argument, ty)| Node::new(argument, input, functions)?.cast(ty, false);
        let arguments: Vec<Node> = arguments.iter().zip(&bound.parameters).map(argument).collect::<Result<_>>()?;
        // A constant would have to be copied for each row first.
        let has_constant = arguments.iter().any(|argument| matches!(argument.operation, Operation::Literal(_)));
        let on_columns = lists::kernel(name, &bound.parameters).filter(|_| !has_constant);
        let on_columns = on_columns.map(|kernel| Arc::new(kernel) as ColumnKernel).or(in_workers);
        let operation = within_budget(name, bound.operation, &bound.result);
        Node { operation, arguments, ty: bound.result, on_columns }.cast(ty, false)
    }

    fn cast(self, to: &SqlType, is_try: bool) -> Result<Node> {
        if self.ty == *to {
            return Ok(self);
        }
        let (operation, ty) = (cast::operation(&self.ty, to, is_try)?, to.clone());
        if let Operation::Literal(value) = &self.operation
            && let Ok(value) = cast::cast_value(value, &self.ty, to)
        {
            return Ok(Node { operation: Operation::Literal(value), arguments: Vec::new(), ty, on_columns: None });
        }
        Ok(Node { operation, arguments: vec![self], ty, on_columns: None })
    }

    /// The result for these values of the arguments, of an operation that needs them all.
    #[inline]
    pub(super) fn apply(&self, values: &[&Value]) -> Result<Value> {
        match (&self.operation, values) {
            (Operation::Call(_, true), _) if values.iter().any(|value| value.is_null()) => Ok(Value::Null),
            (Operation::Call(kernel, _), _) => {
                Cancellation::check()?;
                kernel(Args(values))
            }
            (Operation::Compare(comparison), [a, b]) => Ok(comparison.apply(a, b)),
            (Operation::Integer(operator), [Value::Int(a), Value::Int(b)]) => operator.integers(*a, *b, &self.ty),
            _ => Ok(Value::Null),
        }
    }
}

/// Makes a call whose result may hold a copy of each argument ask the budget first.
fn within_budget(name: &str, operation: Operation, result: &SqlType) -> Operation {
    // Measuring an array would slow down a subscript.
    let may_copy = (result.is_nested() || *result == SqlType::String) && name != "item";
    match operation {
        Operation::Call(kernel, is_strict) if may_copy => {
            let checked = move |arguments: Args<'_>| {
                if matches!(arguments.0, [Value::List(_), ..] | [_, Value::List(_)] | [_, _, _, ..]) {
                    arguments.0.iter().try_fold(0, |before, value| {
                        let bytes = before + size::of_value(value);
                        if bytes > MAX_EVENT_BYTES { budget::fits(bytes).map(|()| bytes) } else { Ok(bytes) }
                    })?;
                }
                kernel(arguments)
            };
            Operation::Call(Arc::new(checked), is_strict)
        }
        other => other,
    }
}
