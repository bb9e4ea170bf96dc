//! What a function is given when a call of it is resolved and when it is evaluated.

use crate::data::{SqlType, Value};
use crate::expr::Expr;
use crate::expr::node::Operation;
use keystead_stream::engine::MAX_EVENT_BYTES;
use keystead_stream::{Error, ErrorKind, Result, Timestamp};
use parking_lot::Mutex;
use std::sync::Arc;

/// The code of a function.
pub(crate) type Kernel = Arc<dyn Fn(Args<'_>) -> Result<Value> + Send + Sync>;

/// The values of a call's arguments. They have the types of its parameters, so the accessors cannot fail.
#[derive(Clone, Copy)]
pub(crate) struct Args<'a>(pub(crate) &'a [&'a Value]);

impl<'a> Args<'a> {
    pub(super) fn values(self) -> impl DoubleEndedIterator<Item = &'a Value> + Clone {
        self.0.iter().copied()
    }

    #[inline]
    pub(super) fn value(self, at: usize) -> &'a Value {
        self.0[at]
    }

    #[inline]
    pub(super) fn optional_text(self, at: usize) -> Option<&'a str> {
        if let Value::Text(text) = self.0.get(at)? { Some(text) } else { None }
    }

    #[inline]
    pub(super) fn text(self, at: usize) -> &'a str {
        self.optional_text(at).unwrap_or_default()
    }

    #[inline]
    pub(super) fn optional_int(self, at: usize) -> Option<i64> {
        self.0.get(at)?.as_int()
    }

    #[inline]
    pub(super) fn int(self, at: usize) -> i64 {
        self.optional_int(at).unwrap_or_default()
    }

    pub(super) fn flag(self, at: usize) -> Option<bool> {
        if let Value::Bool(flag) = self.0.get(at)? { Some(*flag) } else { None }
    }

    #[inline]
    pub(super) fn float(self, at: usize) -> f64 {
        if let Value::Float(number) = self.value(at) { *number } else { f64::NAN }
    }

    /// The digits of a decimal or integer.
    #[inline]
    pub(super) fn digits(self, at: usize) -> i128 {
        if let Value::Decimal(digits) = self.value(at) { *digits } else { self.int(at).into() }
    }

    /// The bytes of a byte string or string.
    pub(super) fn bytes(self, at: usize) -> &'a [u8] {
        if let Value::Bytes(bytes) = self.value(at) { bytes } else { self.text(at).as_bytes() }
    }

    pub(super) fn list(self, at: usize) -> &'a [Value] {
        if let Value::List(values) = self.value(at) { values } else { &[] }
    }
}

/// A resolved call.
pub(crate) struct Bound {
    /// The type that each argument is cast to.
    pub(crate) parameters: Vec<SqlType>,
    pub(crate) result: SqlType,
    pub(crate) operation: Operation,
}

impl Bound {
    /// A function that gives `NULL` if any argument is `NULL`.
    pub(super) fn new(
        parameters: Vec<SqlType>,
        result: SqlType,
        kernel: impl Fn(Args<'_>) -> Result<Value> + Send + Sync + 'static,
    ) -> Bound {
        Bound { parameters, result, operation: Operation::Call(Arc::new(kernel), true) }
    }

    /// The function is also called with `NULL`s.
    pub(super) fn with_nulls(mut self) -> Bound {
        if let Operation::Call(_, is_strict) = &mut self.operation {
            *is_strict = false;
        }
        self
    }
}

/// A call that is to be resolved.
pub(super) struct Site<'a> {
    pub(super) name: &'a str,
    pub(super) types: Vec<SqlType>,
    pub(super) now: Option<Timestamp>,
    arguments: &'a [Expr],
    /// If not, only its types are wanted, and no pattern is compiled.
    is_evaluated: bool,
}

impl<'a> Site<'a> {
    pub(super) fn new(
        name: &'a str,
        arguments: &'a [Expr],
        input: &[SqlType],
        now: Option<Timestamp>,
        is_evaluated: bool,
    ) -> Self {
        let types = arguments.iter().map(|argument| argument.ty(input)).collect();
        Site { name, types, now, arguments, is_evaluated }
    }

    pub(super) fn constant(&self, at: usize) -> Option<&'a Value> {
        self.arguments.get(at)?.constant()
    }

    /// A string constant of a statement that is being planned. A check of it cannot keep a stored plan from running.
    pub(super) fn planned_text(&self, at: usize) -> Option<&'a str> {
        if let Value::Text(text) = self.constant(at).filter(|_| !self.is_evaluated)? { Some(text) } else { None }
    }

    /// A string constant in upper case, such as a unit of time.
    pub(super) fn keyword(&self, at: usize) -> Result<String> {
        match self.constant(at) {
            Some(Value::Text(word)) => Ok(word.to_uppercase()),
            _ => Err(self.refuse(&format!("needs a string constant as argument {}", at + 1))),
        }
    }

    pub(super) fn refuse(&self, cause: &str) -> Error {
        Error::new(ErrorKind::Invalid, format!("{} {cause}", self.name.to_uppercase()))
    }

    /// The error for arguments of the wrong number or types.
    pub(super) fn mismatch(&self) -> Error {
        let types: Vec<String> = self.types.iter().map(SqlType::to_string).collect();
        self.refuse(&format!("cannot be applied to ({})", types.join(", ")))
            .with_remedy("check the arguments against docs/SQL-FUNCTIONS.md, or add a CAST")
    }

    /// The number of arguments, provided that it is allowed.
    pub(super) fn count(&self, is_allowed: fn(usize) -> bool) -> Result<usize> {
        Some(self.types.len()).filter(|count| is_allowed(*count)).ok_or_else(|| self.mismatch())
    }

    /// The common type of the arguments at these indexes. String constants take the type of the others.
    pub(super) fn common(&self, indexes: impl Iterator<Item = usize> + Clone) -> Result<SqlType> {
        let join = |with_strings: bool| {
            let mut typed = indexes.clone().filter(|at| with_strings || !self.is_string_constant(*at));
            typed.try_fold(SqlType::Null, |common, at| common.common(self.types.get(at)?))
        };
        join(true).or_else(|| join(false).filter(|ty| !ty.is_nested())).ok_or_else(|| self.mismatch())
    }

    fn is_string_constant(&self, at: usize) -> bool {
        matches!(self.constant(at), Some(Value::Text(_)))
    }

    /// The parameters for this call, of which the first `required` must be given.
    pub(super) fn takes(&self, parameters: &[SqlType], required: usize) -> Result<Vec<SqlType>> {
        let converts = |(at, (from, to)): (usize, (&SqlType, &SqlType))| match (from, to) {
            (SqlType::String, _) if self.is_string_constant(at) => !to.is_nested(),
            (SqlType::Timestamp(_), SqlType::Timestamp(_)) => true,
            (_, SqlType::Decimal(..)) if from.digits().is_some() => true,
            (_, SqlType::Float) if from.is_numeric() => true,
            _ => from.common(to).is_some_and(|common| common.to_arrow().equals_datatype(&to.to_arrow())),
        };
        let count = self.types.len();
        match (required..=parameters.len()).contains(&count)
            && self.types.iter().zip(parameters).enumerate().all(converts)
        {
            true => Ok(parameters[..count].to_vec()),
            false => Err(self.mismatch()),
        }
    }

    /// A function with these parameters, which gives `NULL` if any argument is `NULL`.
    pub(super) fn function(
        &self,
        parameters: &[SqlType],
        required: usize,
        result: SqlType,
        kernel: impl Fn(Args<'_>) -> Result<Value> + Send + Sync + 'static,
    ) -> Result<Bound> {
        Ok(Bound::new(self.takes(parameters, required)?, result, kernel))
    }

    /// Compiles the string argument `at`: now if it is a constant, otherwise whenever it changes.
    pub(super) fn prepare<T>(
        &self,
        at: usize,
        compile: impl Fn(&str) -> Result<T> + Send + Sync + 'static,
    ) -> Result<Prepared<T>> {
        match self.constant(at) {
            Some(Value::Text(text)) if self.is_evaluated => match compile(text) {
                Ok(compiled) => Ok(Prepared::Constant(compiled)),
                Err(error) => Err(Error::new(ErrorKind::Invalid, error.cause()).with_remedy(error.remedy())),
            },
            _ => Ok(Prepared::Varying(Box::new(compile), Mutex::default())),
        }
    }
}

type Compile<T> = Box<dyn Fn(&str) -> Result<T> + Send + Sync>;

/// A compiled pattern or path.
pub(super) enum Prepared<T> {
    Constant(T),
    /// With the last one that was compiled.
    Varying(Compile<T>, Mutex<Option<(String, Arc<T>)>>),
}

impl<T> Prepared<T> {
    /// Works with the compiled form of the argument, whose value is `text`.
    #[inline]
    pub(super) fn with<R>(&self, text: &str, work: impl FnOnce(&T) -> Result<R>) -> Result<R> {
        let (compile, last) = match self {
            Prepared::Constant(compiled) => return work(compiled),
            Prepared::Varying(compile, last) => (compile, || last.lock()),
        };
        let known = last().as_ref().filter(|(source, _)| source == text).map(|(_, compiled)| compiled.clone());
        if let Some(compiled) = known {
            return work(&compiled);
        }
        let compiled = Arc::new(compile(text)?);
        *last() = Some((text.to_owned(), compiled.clone()));
        work(&compiled)
    }
}

/// A string, or `NULL`.
pub(super) fn text(text: Option<impl Into<String>>) -> Value {
    text.map_or(Value::Null, |text| Value::Text(text.into()))
}

/// Refuses to build a string that no row could hold.
pub(super) fn check_length(bytes: usize) -> Result<()> {
    match bytes <= MAX_EVENT_BYTES {
        true => Ok(()),
        false => Err(Error::new(ErrorKind::TooLarge, format!("a string would exceed {MAX_EVENT_BYTES} bytes"))),
    }
}

#[cold]
pub(super) fn overflow(ty: &SqlType) -> Error {
    Error::failed(format!("the result is out of the range of {ty}")).with_remedy("cast the operands to a wider type")
}
