//! The table of built-in scalar functions. Each is declared once, in the `FUNCTIONS` of the file that implements it.

use super::site::{Bound, Site};
use super::{
    Functions, arithmetic, clock, collections, encodings, java_regex, json, json_path, logic, math, patterns, printf,
    strings, temporal, time_text, yields, zones,
};
use crate::data::{SqlType, Value};
use crate::expr::Expr;
use keystead_stream::Result;

/// Checks a call's arguments and chooses its code. It runs once for each call in a query, not for each row.
type Bind = fn(&Site<'_>) -> Result<Bound>;

/// A function or operator.
pub(super) struct Builtin {
    /// Its name and its aliases, in lower case. Stored plans refer to them.
    pub(super) names: &'static [&'static str],
    pub(super) bind: Bind,
    /// Whether `SHOW FUNCTIONS` lists the names that are words.
    pub(super) is_listed: bool,
    /// Whether a function of an embedder or worker may have its name, and then takes its place.
    pub(super) yields: bool,
}

/// A function that statements call by name.
pub(super) const fn function(names: &'static [&'static str], bind: Bind) -> Builtin {
    Builtin { names, bind, is_listed: true, yields: false }
}

/// A function whose name an earlier release left free for users' functions.
pub(super) const fn later(names: &'static [&'static str], bind: Bind) -> Builtin {
    Builtin { names, bind, is_listed: true, yields: true }
}

/// A function that only stands for syntax, such as `IS NULL`. A space keeps a name apart from those of users.
pub(super) const fn syntax(names: &'static [&'static str], bind: Bind) -> Builtin {
    Builtin { names, bind, is_listed: false, yields: false }
}

static LIBRARY: &[&[Builtin]] = &[
    logic::FUNCTIONS,
    arithmetic::FUNCTIONS,
    math::FUNCTIONS,
    strings::FUNCTIONS,
    patterns::FUNCTIONS,
    encodings::FUNCTIONS,
    temporal::FUNCTIONS,
    time_text::FUNCTIONS,
    clock::FUNCTIONS,
    zones::FUNCTIONS,
    collections::FUNCTIONS,
    json::FUNCTIONS,
    json_path::query::FUNCTIONS,
    printf::FUNCTIONS,
];

pub(super) fn all() -> impl Iterator<Item = &'static Builtin> {
    LIBRARY.iter().copied().flatten()
}

impl Functions {
    /// A call within the expression that peers of 0.1.1 cannot evaluate, as far as its constants tell.
    #[doc(hidden)]
    pub fn new_call<'a>(&self, expr: &'a Expr, input: &[SqlType]) -> Option<&'a str> {
        let Expr::Call(name, arguments, _) = expr else { return None };
        if is_new(name, arguments, input) && !self.is_users(name) {
            return Some(name);
        }
        arguments.iter().find_map(|argument| self.new_call(argument, input))
    }

    /// Whether work that this peer could do itself may be sent to peers of 0.1.1.
    #[doc(hidden)]
    pub fn suits_older_peers(&self, expr: &Expr, input: &[SqlType]) -> bool {
        self.new_call(expr, input).is_none() && !expr.has_multiset() && !has_doubtful_pattern(expr)
    }
}

fn text(argument: &Expr) -> Option<&str> {
    if let Value::Text(text) = argument.constant()? { Some(text) } else { None }
}

/// The arguments that are regular expressions.
fn regexes<'a>(name: &str, arguments: &'a [Expr]) -> impl Iterator<Item = &'a Expr> {
    arguments.iter().skip(1).take(if name == "str_to_map" { 2 } else { name.starts_with("regexp").into() })
}

/// Whether 0.1.1 may refuse a pattern or path that only the rows show.
fn has_doubtful_pattern(expr: &Expr) -> bool {
    let Expr::Call(name, arguments, _) = expr else { return false };
    regexes(name, arguments).any(|pattern| text(pattern).is_none())
        || JSON_QUERIES.contains(&name.as_str()) && arguments.get(1).and_then(text).is_none()
        || arguments.iter().any(has_doubtful_pattern)
}

const JSON_QUERIES: [&str; 3] = ["json_exists", "json_value", "json_query"];

fn is_new(name: &str, arguments: &[Expr], input: &[SqlType]) -> bool {
    let (site, second) = (Site::new(name, arguments, input, None, false), arguments.get(1).and_then(text));
    let is_of_postgres = super::postgres::overloads::bind(&site).is_some()
        && all().any(|function| function.names.contains(&name) && (function.bind)(&site).is_err());
    match (name, arguments) {
        _ if is_of_postgres || regexes(name, arguments).filter_map(text).any(java_regex::is_new) => true,
        ("rand", [_]) | ("rand_integer" | "is_json", [_, _]) | ("to_timestamp_ltz", [_, _, _]) => true,
        ("to_timestamp_ltz", [_, digits]) => {
            digits.ty(input).is_integer() && digits.constant().is_none_or(Value::is_null)
        }
        ("encode" | "decode", _) => second.is_some_and(|set| set.to_uppercase().starts_with("UTF-16")),
        _ if JSON_QUERIES.contains(&name) => arguments.len() > 4 || second.is_some_and(json_path::is_new),
        _ => name.contains(' ') || name.starts_with(zones::PREFIX) || yields(name),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    #[test]
    fn no_name_is_declared_twice() {
        let mut seen = BTreeSet::new();
        let repeated: Vec<_> = super::all().flat_map(|each| each.names).filter(|name| !seen.insert(**name)).collect();
        assert!(repeated.is_empty(), "{repeated:?}");
    }
}
