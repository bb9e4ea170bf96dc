//! The stored form of an expression. Its types are resolved and every cast is explicit.

use crate::data::text::to_text;
use crate::data::{SqlType, Value};
use crate::functions::{self, Functions, cast, workers};
use keystead_stream::Result;
use std::collections::BTreeSet;

/// An expression over the columns of one row.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Expr {
    /// The column with this index.
    Column(usize),
    /// A constant.
    Literal(Value, SqlType),
    /// An operator, cast or function by its name, with its arguments and the type of its result.
    Call(String, Vec<Expr>, SqlType),
}

impl Expr {
    /// Types a call of a function or operator, and casts its arguments to what it takes.
    pub fn call(name: &str, arguments: Vec<Expr>, input: &[SqlType], functions: &Functions) -> Result<Expr> {
        if let Some(declared) = functions.declared().get(name) {
            let arguments = declared.convert(arguments, input, &declared.parameters)?;
            return Ok(Expr::Call(
                [workers::STORED, &declared.name].concat(),
                arguments,
                declared.results[0].ty.clone(),
            ));
        }
        let bound = functions.signature(name, &arguments, input)?;
        let cast = |(argument, ty): (Expr, &SqlType)| argument.cast(input, ty);
        let arguments = arguments.into_iter().zip(&bound.parameters).map(cast).collect::<Result<_>>()?;
        Ok(Expr::Call(name.to_owned(), arguments, bound.result))
    }

    /// Casts it, unless it has that type.
    pub fn cast(self, input: &[SqlType], to: &SqlType) -> Result<Expr> {
        let from = self.ty(input);
        if from == *to {
            return Ok(self);
        }
        cast::check(&from, to)?;
        Ok(match self.constant().and_then(|value| cast::cast_value(value, &from, to).ok()) {
            Some(value) => Expr::Literal(value, to.clone()),
            None => Expr::Call("cast".to_owned(), vec![self], to.clone()),
        })
    }

    /// Both conditions.
    pub fn and(self, other: Expr) -> Expr {
        Expr::Call("and".to_owned(), [self.conjuncts(), other.conjuncts()].concat(), SqlType::Boolean)
    }

    /// The conditions that `AND` joins.
    pub fn conjuncts(self) -> Vec<Expr> {
        match self {
            Expr::Call(name, arguments, _) if name == "and" => {
                arguments.into_iter().flat_map(Expr::conjuncts).collect()
            }
            other => vec![other],
        }
    }

    pub fn constant(&self) -> Option<&Value> {
        if let Expr::Literal(value, _) = self { Some(value) } else { None }
    }

    /// Its type over columns of these types.
    pub fn ty(&self, input: &[SqlType]) -> SqlType {
        match self {
            Expr::Column(column) => input.get(*column).cloned().unwrap_or(SqlType::Null),
            Expr::Literal(_, ty) | Expr::Call(_, _, ty) => ty.clone(),
        }
    }

    /// The columns that it reads.
    pub fn columns(&self) -> BTreeSet<usize> {
        match self {
            Expr::Column(column) => BTreeSet::from([*column]),
            Expr::Literal(..) => BTreeSet::new(),
            Expr::Call(_, arguments, _) => arguments.iter().flat_map(Expr::columns).collect(),
        }
    }

    /// Replaces each column.
    #[must_use]
    pub fn substitute(&self, column: &impl Fn(usize) -> Expr) -> Expr {
        match self {
            Expr::Column(at) => column(*at),
            Expr::Literal(..) => self.clone(),
            Expr::Call(name, arguments, ty) => {
                let arguments = arguments.iter().map(|argument| argument.substitute(column)).collect();
                Expr::Call(name.clone(), arguments, ty.clone())
            }
        }
    }

    /// Whether it may give another result for the same row: it reads the clock or a random number.
    pub fn is_volatile(&self) -> bool {
        matches!(self, Expr::Call(name, arguments, _)
            if functions::is_volatile(name) || arguments.iter().any(Expr::is_volatile))
    }

    /// The functions of workers that it calls.
    pub fn worker_calls(&self) -> Vec<&str> {
        let Expr::Call(name, arguments, _) = self else { return Vec::new() };
        arguments.iter().flat_map(Expr::worker_calls).chain(name.strip_prefix(workers::STORED)).collect()
    }

    pub fn calls_workers(&self) -> bool {
        matches!(self, Expr::Call(name, arguments, _)
            if name.starts_with(workers::STORED) || arguments.iter().any(Expr::calls_workers))
    }

    /// Whether it is `PROCTIME()` or `NOW()` and nothing more.
    pub fn is_clock(&self) -> bool {
        matches!(self, Expr::Call(name, ..) if functions::is_clock(name))
    }

    /// The expression as SQL, for `EXPLAIN`, given the names of the columns.
    pub fn describe(&self, names: &[String]) -> String {
        match self {
            Expr::Column(column) => names.get(*column).cloned().unwrap_or_else(|| format!("${column}")),
            Expr::Literal(value, ty) if value.is_null() || ty.is_numeric() || *ty == SqlType::Boolean => {
                to_text(value, ty)
            }
            Expr::Literal(value, ty) => format!("'{}'", to_text(value, ty).replace('\'', "''")),
            Expr::Call(name, arguments, ty) => {
                let parts: Vec<String> = arguments.iter().map(|argument| argument.describe(names)).collect();
                let shown = name.trim_start_matches(workers::STORED).to_uppercase();
                match (name.as_str(), &parts[..]) {
                    ("cast" | "try_cast", [value]) => format!("{shown}({value} AS {ty})"),
                    ("field", [row, index]) => format!("{row}.{index}"),
                    ("is_null" | "is_not_null", [value]) => format!("({value} {})", shown.replace('_', " ")),
                    _ if functions::is_infix(name) => format!("({})", parts.join(&format!(" {shown} "))),
                    _ => format!("{shown}({})", parts.join(", ")),
                }
            }
        }
    }
}
