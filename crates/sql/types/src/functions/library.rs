//! The table of built-in scalar functions. Each is declared once, in the `FUNCTIONS` of the file that implements it.

use super::site::{Bound, Site};
use super::{
    arithmetic, clock, collections, encodings, json, json_path, logic, math, patterns, printf, strings, temporal,
    time_text, zones,
};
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

/// A function that gives way to a user's function of the same name.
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
