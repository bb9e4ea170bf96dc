//! The aggregate functions by name, and their result types.

use crate::data::SqlType;
use crate::functions::AggregateFunction;
use keystead_stream::{Error, ErrorKind, Result};
use std::sync::Arc;

/// The most digits of a `DECIMAL`, and the least scale of its average.
const MAX_PRECISION: u8 = 38;
const AVERAGE_SCALE: i8 = 6;

/// The functions that DataFusion lacks, or whose types, overflow or treatment of `NULL` differ there, with aliases.
pub const DECLARED: [(&str, &[&str]); 11] = [
    ("sum", &[]),
    ("avg", &["mean"]),
    ("var_pop", &["var_population"]),
    ("var_samp", &["variance", "var", "var_sample"]),
    ("stddev_pop", &[]),
    ("stddev_samp", &["stddev"]),
    ("first_value", &[]),
    ("last_value", &[]),
    ("listagg", &[]),
    ("single_value", &[]),
    ("every", &[]),
];

/// Further functions, which give way to a user's function of the same name.
pub const LATER: [&str; 4] = ["collect", "json_arrayagg", "json_objectagg", "percentile"];

/// Precedes the name of a function that has an `ORDER BY`.
pub const SORTED: &str = "sorted ";

#[derive(Clone)]
pub enum Function {
    Count,
    Sum,
    Avg,
    Min,
    Max,
    /// The variance, or its root, the standard deviation.
    Variance {
        is_sample: bool,
        is_root: bool,
    },
    First,
    Last,
    ListAgg,
    ArrayAgg,
    Single,
    And,
    Or,
    Collect,
    /// These two get their values as JSON text, and leave out `NULL`.
    JsonArray,
    JsonObject,
    Percentile,
    /// A function that takes its rows in the order of a further first argument.
    Sorted(Box<Function>),
    Custom(Arc<dyn AggregateFunction>),
}

impl Function {
    pub fn built_in(name: &str) -> Option<Function> {
        Some(match name {
            "count" => Function::Count,
            "sum" => Function::Sum,
            "avg" => Function::Avg,
            "min" => Function::Min,
            "max" => Function::Max,
            "var_pop" => Function::Variance { is_sample: false, is_root: false },
            "var_samp" | "variance" | "var" => Function::Variance { is_sample: true, is_root: false },
            "stddev_pop" => Function::Variance { is_sample: false, is_root: true },
            "stddev_samp" | "stddev" => Function::Variance { is_sample: true, is_root: true },
            "first_value" | "any_value" => Function::First,
            "last_value" => Function::Last,
            "listagg" | "string_agg" => Function::ListAgg,
            "array_agg" => Function::ArrayAgg,
            "single_value" => Function::Single,
            "bool_and" | "every" => Function::And,
            "bool_or" => Function::Or,
            "collect" => Function::Collect,
            "json_arrayagg" => Function::JsonArray,
            "json_objectagg" => Function::JsonObject,
            "percentile" => Function::Percentile,
            _ => match Function::built_in(name.strip_prefix(SORTED)?)? {
                list @ (Function::ListAgg | Function::ArrayAgg | Function::JsonArray) => {
                    Function::Sorted(Box::new(list))
                }
                _ => return None,
            },
        })
    }

    /// Whether it ignores the rows in which an argument is `NULL`.
    pub(super) fn skips_nulls(&self) -> bool {
        match self {
            Function::Sorted(function) => function.skips_nulls(),
            other => {
                !matches!(other, Function::ArrayAgg | Function::JsonObject | Function::Single | Function::Custom(_))
            }
        }
    }
}

/// Whether `name`, in lower case, is a built-in aggregate function of streaming queries.
pub(crate) fn is_built_in(name: &str) -> bool {
    Function::built_in(name).is_some()
}

/// The type of a built-in function's result.
pub fn result_type(name: &str, arguments: &[SqlType]) -> Result<SqlType> {
    let function = Function::built_in(name).ok_or_else(|| unknown(name))?;
    let is_number = |ty: &SqlType| ty.is_numeric() || *ty == SqlType::Null;
    let is_text = |ty: &SqlType| matches!(ty, SqlType::String | SqlType::Null);
    let is_weighted = match arguments {
        [value, _] => is_number(value),
        [value, _, frequency] => is_number(value) && frequency.is_integer(),
        _ => false,
    };
    let wrong = |wanted: &str| {
        let given: Vec<String> = arguments.iter().map(SqlType::to_string).collect();
        let cause = format!("{} takes {wanted}, not ({})", name.to_uppercase(), given.join(", "));
        Err(Error::new(ErrorKind::Invalid, cause).with_remedy("change or CAST its arguments"))
    };
    match (function, arguments) {
        (Function::Count, _) => Ok(SqlType::BigInt),
        (Function::Sum, [SqlType::Decimal(_, scale)]) => Ok(SqlType::Decimal(MAX_PRECISION, *scale)),
        (Function::Avg | Function::Variance { .. }, [SqlType::Decimal(_, scale)]) => {
            Ok(SqlType::Decimal(MAX_PRECISION, AVERAGE_SCALE.max(*scale)))
        }
        (Function::Sum | Function::Avg, [ty @ (SqlType::IntervalDay | SqlType::IntervalMonth)]) => Ok(ty.clone()),
        (Function::Sum | Function::Avg | Function::Variance { .. }, [ty]) if is_number(ty) => Ok(ty.clone()),
        (Function::Sum | Function::Avg | Function::Variance { .. }, _) => wrong("one number"),
        (Function::ListAgg, [_] | [_, _]) if arguments.iter().all(is_text) => Ok(SqlType::String),
        (Function::ListAgg, _) => wrong("a string and an optional separator"),
        (Function::And | Function::Or, [SqlType::Boolean | SqlType::Null]) => Ok(SqlType::Boolean),
        (Function::And | Function::Or, _) => wrong("one boolean"),
        (Function::ArrayAgg, [ty]) => Ok(SqlType::Array(Box::new(ty.clone()))),
        (Function::Collect, [ty]) => Ok(SqlType::Multiset(Box::new(ty.clone()))),
        (Function::JsonArray, [_]) | (Function::JsonObject, [_, _]) if arguments.iter().all(is_text) => {
            Ok(SqlType::String)
        }
        (Function::JsonArray, _) => wrong("one value"),
        (Function::JsonObject, _) => wrong("a string as the key, and a value"),
        (Function::Percentile, [_, share, ..]) if is_weighted && is_number(share) => Ok(SqlType::Double),
        (Function::Percentile, [_, SqlType::Array(share), ..]) if is_weighted && is_number(share) => {
            Ok(SqlType::Array(Box::new(SqlType::Double)))
        }
        (Function::Percentile, _) => wrong("a number, a percentage or an array of them, and an optional integer"),
        (Function::Sorted(_), [_, rest @ ..]) => result_type(&name[SORTED.len()..], rest),
        (_, [ty]) => Ok(ty.clone()),
        _ => wrong("one argument"),
    }
}

pub(super) fn unknown(name: &str) -> Error {
    let cause = format!("the aggregate function {} is not supported in streaming queries", name.to_uppercase());
    Error::new(ErrorKind::Invalid, cause)
        .with_remedy("use a function that docs/SQL-AGGREGATES.md lists, or register your own")
}
