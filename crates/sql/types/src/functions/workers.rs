//! The functions that workers run, as planning and evaluation see them. `keystead-functions` calls them.
//!
//! A stored plan has all their types, so a job is built even while no app has its functions.

use super::site::{Bound, Site};
use super::{AggregateFunction, Args, Functions};
use crate::data::arrow::{to_array, to_values};
use crate::data::{Column, SqlType, Value};
use crate::expr::Expr;
use crate::expr::node::ColumnKernel;
use arrow::array::ArrayRef;
use arrow::buffer::BooleanBuffer;
use keystead_stream::{Error, ErrorKind, Result};
use serde::{Deserialize, Serialize};
use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Precedes the name of such a function in a stored plan.
pub const STORED: &str = "worker:";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FunctionKind {
    Scalar,
    Table,
    Aggregate,
    Process,
}

impl FunctionKind {
    /// A function's name for the planner. Those in `FROM` do not collide with those in expressions.
    pub fn key(self, name: &str) -> String {
        let prefix = match self {
            FunctionKind::Table => "table:",
            FunctionKind::Process => "process:",
            FunctionKind::Scalar | FunctionKind::Aggregate => "",
        };
        format!("{prefix}{}", name.to_lowercase())
    }
}

/// `FunctionDeclaration` in functions.proto describes the fields.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Signature {
    pub name: String,
    pub kind: FunctionKind,
    pub parameters: Vec<Column>,
    pub results: Vec<Column>,
    pub retracts: bool,
}

impl Signature {
    fn of_call(name: &str, kind: FunctionKind, parameters: &[SqlType], result: &SqlType) -> Self {
        let unnamed = |ty: &SqlType| Column::new("", ty.clone());
        let (parameters, results) = (parameters.iter().map(unnamed).collect(), vec![unnamed(result)]);
        Signature { name: name.to_owned(), kind, parameters, results, retracts: false }
    }

    /// Casts arguments to some of its parameters, unless that would narrow one.
    pub fn convert(&self, mut arguments: Vec<Expr>, input: &[SqlType], parameters: &[Column]) -> Result<Vec<Expr>> {
        // Drivers send a NULL parameter as a string.
        for null in arguments.iter_mut().filter(|argument| argument.constant().is_some_and(Value::is_null)) {
            *null = Expr::Literal(Value::Null, SqlType::Null);
        }
        let site = Site::new(&self.name, &arguments, input, None, false);
        let types = site.takes(&Vec::from_iter(parameters.iter().map(|it| it.ty.clone())), parameters.len());
        let wanted = || Vec::from_iter(parameters.iter().map(|it| format!("{} {}", it.name, it.ty))).join(", ");
        let types = types
            .map_err(|error| error.with_remedy(format!("it takes ({}), and a narrower type needs a CAST", wanted())))?;
        arguments.into_iter().zip(&types).map(|(argument, ty)| argument.cast(input, ty)).collect()
    }
}

pub trait Workers: Send + Sync {
    /// The values of a scalar or table function for the rows of `mask`.
    fn call(&self, function: &Signature, arguments: &[ArrayRef], mask: &BooleanBuffer) -> Result<ArrayRef>;

    fn aggregate(&self, function: Signature) -> Arc<dyn AggregateFunction>;

    /// An `Arc<dyn WorkerOperators>` of `keystead-sql-streaming`, which this crate cannot name.
    fn operators(self: Arc<Self>) -> Box<dyn Any>;
}

#[derive(Clone, Default)]
pub(super) struct Remote {
    workers: Option<Arc<dyn Workers>>,
    /// By [`FunctionKind::key`].
    pub(super) declared: Arc<BTreeMap<String, Signature>>,
    /// Set for the operators that can neither call in batches nor remember a result until its row is retracted.
    refuses_calls: bool,
}

impl Functions {
    pub fn with_workers(&self, workers: Arc<dyn Workers>) -> Functions {
        Functions { remote: Remote { workers: Some(workers), ..self.remote.clone() }, ..self.clone() }
    }

    /// Lets statements call these by name. An embedder's function keeps its name.
    pub fn declaring(&self, named: &BTreeMap<String, Signature>) -> Functions {
        let declared = named.iter().map(|(name, function)| (function.kind.key(name), function.clone()));
        let declared = Arc::new(declared.filter(|(key, _)| !self.registered.contains_key(key)).collect());
        Functions { remote: Remote { declared, ..self.remote.clone() }, ..self.clone() }
    }

    pub fn declared(&self) -> &BTreeMap<String, Signature> {
        &self.remote.declared
    }

    pub fn refusing_calls(&self, refuses_calls: bool) -> Functions {
        Functions { remote: Remote { refuses_calls, ..self.remote.clone() }, ..self.clone() }
    }

    pub fn workers(&self) -> Result<&Arc<dyn Workers>> {
        self.remote.workers.as_ref().ok_or_else(|| Error::new(ErrorKind::Invalid, "this engine has no workers"))
    }

    /// Once the plan is stored, the worker's declaration decides whether it can retract.
    pub(crate) fn worker_aggregate(
        &self,
        name: &str,
        types: &[SqlType],
        ty: &SqlType,
    ) -> Result<Arc<dyn AggregateFunction>> {
        let retracts = self.declared().values().all(|declared| declared.name != name || declared.retracts);
        Ok(self
            .workers()?
            .aggregate(Signature { retracts, ..Signature::of_call(name, FunctionKind::Aggregate, types, ty) }))
    }

    /// A call for one row, and for whole columns.
    pub(crate) fn bind_worker(&self, name: &str, types: Vec<SqlType>, ty: &SqlType) -> Result<(Bound, ColumnKernel)> {
        if self.remote.refuses_calls {
            let cause = format!(
                "a job cannot call `{name}` in a computed column, VALUES, MATCH_RECOGNIZE, NOT IN or this join condition"
            );
            return Err(
                Error::new(ErrorKind::Invalid, cause).with_remedy("call it in the SELECT of a subquery or view")
            );
        }
        let (workers, function) = (self.workers()?.clone(), Signature::of_call(name, FunctionKind::Scalar, &types, ty));
        let on_columns: ColumnKernel = Arc::new(move |arguments, mask, _| workers.call(&function, arguments, mask));
        let (call, parameters, result) = (on_columns.clone(), types.clone(), ty.clone());
        let on_row = move |arguments: Args<'_>| {
            let arrays = arguments.values().zip(&parameters).map(|(value, ty)| to_array(ty, [value].into_iter()));
            let array = call(&arrays.collect::<Result<Vec<_>>>()?, &BooleanBuffer::new_set(1), &result)?;
            Ok(to_values(&array)?.pop().unwrap_or_default())
        };
        Ok((Bound::new(types, ty.clone(), on_row).with_nulls(), on_columns))
    }
}
