//! Flink's scalar functions and operators, and the functions that embedders register.
//!
//! Each function has one implementation, over [`Value`]s. Constant folding, batch queries and pipelines all run it.

pub(crate) mod arithmetic;
pub mod cast;
pub mod clock;
mod collections;
mod encodings;
mod java_regex;
mod java_time;
mod json;
mod json_path;
mod library;
mod like;
mod logic;
mod math;
pub mod pairwise;
mod patterns;
pub mod postgres;
mod printf;
mod random;
mod search;
mod site;
mod strings;
mod temporal;
mod time_text;
mod to_char;
pub mod workers;
pub mod zones;

pub(crate) use site::{Args, Kernel};

use crate::aggregates;
use crate::data::text::{part_type, quoted};
use crate::data::{SqlType, Value};
use crate::expr::Expr;
use keystead_stream::engine::contain;
use keystead_stream::{Error, ErrorKind, Result, Timestamp};
use site::{Bound, Site};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// Functions that the planner turns into others, and the casts, whose type is not an argument.
const REWRITTEN: [&str; 13] = [
    "cast",
    "try_cast",
    "current_date",
    "current_row_timestamp",
    "current_time",
    "current_timestamp",
    "localtime",
    "localtimestamp",
    "json_array",
    "json_object",
    "map",
    "position",
    "trim",
];

/// An aggregate function of an embedder. Its accumulator is one value, which pipelines store; use a
/// [`Value::List`] for several. The methods must depend only on their arguments.
pub trait AggregateFunction: Send + Sync + 'static {
    /// The accumulator of no rows.
    fn initial(&self) -> Value;

    /// Adds a row. Its arguments may be `NULL`.
    fn add(&self, state: &mut Value, arguments: &[Value]) -> Result<()>;

    /// Adds the rows of another accumulator.
    fn merge(&self, state: &mut Value, other: &Value) -> Result<()>;

    /// The result.
    fn result(&self, state: &Value) -> Result<Value>;

    /// Whether it has [`AggregateFunction::retract`], which input with updates needs.
    fn can_retract(&self) -> bool {
        false
    }

    /// Removes a row that was added.
    fn retract(&self, state: &mut Value, arguments: &[Value]) -> Result<()> {
        let _ = (state, arguments);
        Err(Error::failed("the aggregate function cannot retract rows"))
    }

    /// Whether changes are only noted in the accumulator, until it is settled.
    #[doc(hidden)]
    fn defers(&self) -> bool {
        false
    }

    #[doc(hidden)]
    fn settle(&self, _states: &mut dyn Iterator<Item = &mut Value>) -> Result<()> {
        Ok(())
    }
}

#[derive(Clone)]
struct Registered {
    arguments: Vec<SqlType>,
    result: SqlType,
    code: Code,
}

#[derive(Clone)]
enum Code {
    Scalar(Kernel),
    Aggregate(Arc<dyn AggregateFunction>),
}

/// The functions that statements can call. A clone is cheap. Every peer must register the same functions.
///
/// ```
/// use keystead_sql_types::data::{SqlType, Value};
/// use keystead_sql_types::functions::Functions;
///
/// let mut functions = Functions::new();
/// functions.register_scalar("count_char", &[SqlType::String, SqlType::String], SqlType::BigInt, |arguments| {
///     Ok(match arguments {
///         [Value::Text(text), Value::Text(wanted)] => Value::Int(text.matches(wanted.as_str()).count() as i64),
///         _ => Value::Null,
///     })
/// })?;
/// # Ok::<(), keystead_stream::Error>(())
/// ```
#[derive(Clone, Default)]
pub struct Functions {
    registered: Arc<BTreeMap<String, Registered>>,
    /// The time of a batch query.
    now: Option<Timestamp>,
    remote: workers::Remote,
    zone: Option<zones::Zone>,
    secrets: Option<ReadSecret>,
}

/// Gives the current value of one of a grid's secrets. May block.
pub type ReadSecret = Arc<dyn Fn(&str) -> Result<String> + Send + Sync>;

impl fmt::Debug for Functions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.registered.keys()).finish()
    }
}

pub fn is_volatile(name: &str) -> bool {
    clock::FUNCTIONS.iter().any(|function| function.names.contains(&name))
}

pub fn is_clock(name: &str) -> bool {
    matches!(name, "now" | "proctime")
}

pub fn is_infix(name: &str) -> bool {
    matches!(name, "and" | "or") || !name.starts_with(|first: char| first.is_ascii_alphabetic())
}

/// Whether a function of an embedder or worker may take this name from a built-in one.
pub fn yields(name: &str) -> bool {
    aggregates::LATER.contains(&name)
        || library::all().any(|function| function.yields && function.names.contains(&name))
}

/// Whether a value has a type, with all its parts.
fn conforms(value: &Value, ty: &SqlType) -> bool {
    let parts = if let Value::List(parts) = value { &parts[..] } else { &[] };
    ty.admits(value) && parts.iter().enumerate().all(|(at, part)| conforms(part, part_type(ty, at)))
}

impl Functions {
    /// The built-in functions.
    pub fn new() -> Self {
        Functions::default()
    }

    /// Adds a scalar function. It gets its arguments with the declared types, also those that are `NULL`, and must
    /// depend only on them. An error or panic is an error of that row.
    pub fn register_scalar(
        &mut self,
        name: &str,
        arguments: &[SqlType],
        result: SqlType,
        function: impl Fn(&[Value]) -> Result<Value> + Send + Sync + 'static,
    ) -> Result<()> {
        let (shown, ty) = (name.to_uppercase(), result.clone());
        let kernel = move |arguments: Args<'_>| {
            let value = contain(|| function(&arguments.values().cloned().collect::<Vec<_>>()))?;
            match conforms(&value, &ty) {
                true => cast::cast_value(&value, &ty, &ty),
                false => Err(Error::failed(format!("the function {shown} returned a value that does not fit {ty}"))),
            }
        };
        self.register(name, arguments, result, Code::Scalar(Arc::new(kernel)))
    }

    /// Adds an aggregate function.
    pub fn register_aggregate(
        &mut self,
        name: &str,
        arguments: &[SqlType],
        result: SqlType,
        function: impl AggregateFunction,
    ) -> Result<()> {
        self.register(name, arguments, result, Code::Aggregate(Arc::new(function)))
    }

    fn register(&mut self, name: &str, arguments: &[SqlType], result: SqlType, code: Code) -> Result<()> {
        let refuse = |cause: &str, remedy: &str| {
            Err(Error::new(ErrorKind::Invalid, format!("the function {} {cause}", quoted(name))).with_remedy(remedy))
        };
        let name = name.to_lowercase();
        let is_word = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        if !is_word || !name.starts_with(|first: char| first.is_ascii_alphabetic()) {
            return refuse("has an invalid name", "use letters, digits and '_', starting with a letter");
        }
        let is_reserved = REWRITTEN.contains(&&*name) || matches!(&*name, "get_field" | "lag" | "row_number");
        let is_built_in = is_reserved || self.has_scalar(&name) || aggregates::is_built_in(&name);
        if is_built_in && !yields(&name) || self.registered.contains_key(&name) {
            return refuse("exists already", "choose another name");
        }
        if !arguments.iter().chain([&result]).all(SqlType::is_valid) {
            return refuse("has a precision or scale that is out of range", "see docs/SQL-FUNCTIONS.md");
        }
        Arc::make_mut(&mut self.registered).insert(name, Registered { arguments: arguments.to_vec(), result, code });
        Ok(())
    }

    /// The names of all functions, in lower case and in order.
    pub fn names(&self) -> Vec<String> {
        let listed = library::all().filter(|function| function.is_listed).flat_map(|function| function.names);
        let scalars = listed.copied().filter(|name| !is_infix(name));
        let others = REWRITTEN.into_iter().chain(["count", "lag", "max", "min", "row_number"]);
        let mut names: Vec<String> = scalars.chain(others).map(str::to_owned).collect();
        names.extend(aggregates::DECLARED.map(|(name, _)| name.to_owned()));
        names.extend(aggregates::LATER.map(str::to_owned));
        names.extend(self.registered.keys().cloned());
        names.extend(self.declared().keys().filter_map(|key| key.rsplit(':').next()).map(str::to_owned));
        names.sort();
        names.dedup();
        names
    }

    /// Whether an embedder or a worker has a function of this name.
    pub fn is_users(&self, name: &str) -> bool {
        self.registered.contains_key(name) || self.declared().contains_key(name)
    }

    /// The types of the arguments and of the result of an embedder's function.
    pub fn registered_types(&self, name: &str) -> Option<(&[SqlType], &SqlType)> {
        self.registered.get(name).map(|function| (&function.arguments[..], &function.result))
    }

    /// An embedder's aggregate function.
    pub(crate) fn aggregate(&self, name: &str) -> Option<Arc<dyn AggregateFunction>> {
        if let Code::Aggregate(function) = &self.registered.get(name)?.code { Some(function.clone()) } else { None }
    }

    /// The functions for a batch query, in which the clock stands still.
    pub fn at(&self, now: Timestamp) -> Functions {
        Functions { now: Some(now), ..self.clone() }
    }

    /// The same with a grid's secrets. No function reads them: this is how they reach the connectors of a plan.
    pub fn with_secrets(&self, secrets: ReadSecret) -> Functions {
        Functions { secrets: Some(secrets), ..self.clone() }
    }

    pub fn secrets(&self) -> Option<&ReadSecret> {
        self.secrets.as_ref()
    }

    /// Whether the clock stands still.
    pub fn has_fixed_clock(&self) -> bool {
        self.now.is_some()
    }

    /// The embedders' aggregate functions, each with its name and the types of its arguments and its result.
    pub fn aggregates(&self) -> impl Iterator<Item = (&str, &[SqlType], &SqlType, &Arc<dyn AggregateFunction>)> {
        self.registered.iter().filter_map(|(name, Registered { arguments, result, code })| match code {
            Code::Aggregate(function) => Some((name.as_str(), &arguments[..], result, function)),
            Code::Scalar(_) => None,
        })
    }

    pub fn scalar_names(&self) -> impl Iterator<Item = &str> {
        let registered = self.registered.iter().filter(|(_, function)| matches!(function.code, Code::Scalar(_)));
        let declared = self.declared().iter().filter(|(_, it)| it.kind != workers::FunctionKind::Aggregate);
        let built_in =
            library::all().flat_map(move |it| it.names.iter().filter(move |name| !(it.yields && self.is_users(name))));
        registered
            .map(|(name, _)| name.as_str())
            .chain(declared.map(|(name, _)| name.as_str()))
            .chain(built_in.map(|name| -> &str { name }))
            .chain(["cast", "try_cast"])
    }

    pub fn has_scalar(&self, name: &str) -> bool {
        self.scalar_names().any(|known| known == name)
    }

    /// Resolves a call, to evaluate it.
    pub(crate) fn bind(&self, name: &str, arguments: &[Expr], input: &[SqlType]) -> Result<Bound> {
        self.resolve(&Site::new(name, arguments, input, self.now, true))
    }

    /// Resolves a call for its types only.
    pub(crate) fn signature(&self, name: &str, arguments: &[Expr], input: &[SqlType]) -> Result<Bound> {
        self.resolve(&Site::new(name, arguments, input, self.now, false))
    }

    /// The types that a call casts its arguments to.
    pub fn parameters(&self, name: &str, arguments: &[Expr], input: &[SqlType]) -> Result<Vec<SqlType>> {
        if let Some(declared) = self.declared().get(name) {
            return Ok(declared.parameters.iter().map(|parameter| parameter.ty.clone()).collect());
        }
        Ok(self.signature(name, arguments, input)?.parameters)
    }

    fn resolve(&self, site: &Site<'_>) -> Result<Bound> {
        if let Some(Registered { arguments, result, code: Code::Scalar(kernel) }) = self.registered.get(site.name) {
            let kernel = kernel.clone();
            return site
                .function(arguments, arguments.len(), result.clone(), move |a| kernel(a))
                .map(Bound::with_nulls);
        }
        match library::all().find(|function| function.names.contains(&site.name)) {
            Some(function) => {
                (function.bind)(site).or_else(|error| postgres::overloads::bind(site).unwrap_or(Err(error)))
            }
            None => Err(Error::new(ErrorKind::Invalid, format!("there is no function {}", site.name.to_uppercase()))
                .with_remedy("register it on every peer")),
        }
    }
}
