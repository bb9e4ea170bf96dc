//! Tells from a statement's words whether it is a query of the catalogue, and what it needs of it.

use crate::syntax::{BARE_FUNCTIONS, Parser};
use crate::{Type, catalog, functions};
use std::collections::BTreeSet;

/// What the words of a query show, whether or not it can be parsed.
#[derive(Clone, Debug)]
pub struct Outline {
    /// The number of its parameters.
    pub parameters: usize,
    /// The schemas and names of the catalogue's tables that it may read.
    pub tables: Vec<(&'static str, &'static str)>,
    /// The functions of this crate that it may call.
    pub functions: Vec<&'static str>,
    /// Whether it may ask for the grid's objects, as a pool's reset does not.
    pub reads_objects: bool,
    /// Whether it may ask for their columns.
    pub reads_columns: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum Clause {
    /// Parentheses without a query, where `FROM` separates arguments.
    Arguments,
    From,
    Other,
}

/// The positions of the tokens with which a table starts.
fn table_starts(parser: &Parser<'_>) -> BTreeSet<usize> {
    let (mut starts, mut outer, mut clause) = (BTreeSet::new(), Vec::new(), Clause::Other);
    for at in 0..parser.count() {
        let word = parser.unquoted(at).unwrap_or_default();
        clause = match word {
            "(" | "[" => {
                outer.push(clause);
                if starts.contains(&at) { Clause::From } else { Clause::Arguments }
            }
            ")" | "]" => outer.pop().unwrap_or(Clause::Other),
            "from" if clause == Clause::Other && !parser.is_at(at.saturating_sub(1), "distinct") => Clause::From,
            "select" | "values" | "with" | "where" | "by" if !parser.is_at(at + 1, "ordinality") => Clause::Other,
            _ => clause,
        };
        if clause == Clause::From && matches!(word, "from" | "join" | "," | "(") {
            starts.insert(at + 1);
        }
    }
    starts
}

impl Outline {
    /// `None` unless the statement is a query about the catalogue or the connection.
    pub fn of(parser: &Parser<'_>) -> Option<Outline> {
        ["select", "with", "("].into_iter().find(|start| parser.sees(start))?;
        let starts = table_starts(parser);
        let follows = |at: usize, word: &str| at > 0 && parser.is_at(at - 1, word);
        let is_about_catalog = |(at, word): (usize, &str)| match word {
            "information_schema" => parser.is_at(at + 1, "."),
            "pg_catalog" => starts.is_empty() || starts.contains(&at) || follows(at, "."),
            _ if parser.is_at(at + 1, "(") => functions::is_about_catalog(word),
            _ if starts.contains(&at) => word.starts_with("pg_") && catalog::definition("pg_catalog", word).is_some(),
            // Beside a table, `user` may be a column.
            _ if !starts.is_empty() => false,
            _ if follows(at, "::") || follows(at, "as") => Type::named(word).is_some_and(Type::is_reference),
            _ => BARE_FUNCTIONS.contains(&word) && parser.is_at(at, word),
        };
        parser.words().find(|word| is_about_catalog(*word))?;
        let (words, parameters) = (BTreeSet::from_iter(parser.words().map(|(_, word)| word)), parser.parameters());
        let functions: Vec<_> = functions::names().filter(|name| words.contains(name)).collect();
        let tables = catalog::definitions().map(|table| (table.schema, table.name));
        let names_object = words.iter().any(|word| word.ends_with("regclass"))
            || functions.iter().copied().any(functions::takes_object);
        Some(Outline {
            parameters,
            tables: tables.filter(|(_, name)| words.contains(name)).collect(),
            functions,
            reads_objects: !starts.is_empty() || parameters > 0 || names_object,
            reads_columns: ["pg_attribute", "columns", "relnatts"].iter().any(|name| words.contains(name)),
        })
    }
}
