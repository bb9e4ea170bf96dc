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
    /// Whether it may be in Keystead's dialect, where the words of the catalogue may be a user's names.
    pub may_be_own: bool,
    /// The tables of `pg_catalog` that it names in a way that can also mean one of the grid's objects.
    pub contested: Vec<String>,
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

/// Whether a word makes a query one of the catalogue, whatever the grid's objects are.
fn is_reserved(parser: &Parser<'_>, at: usize, word: &str) -> bool {
    const FUNCTIONS: [&str; 5] = ["current_database", "current_schema", "current_schemas", "pg_backend_pid", "version"];
    match parser.unquoted(at + 1) {
        _ if parser.has_backticks(at) => false,
        Some(".") => matches!(word, "pg_catalog" | "information_schema"),
        Some("(") => FUNCTIONS.contains(&word),
        _ => {
            matches!(parser.unquoted(at.saturating_sub(1)), Some("from" | "join"))
                && is_table(word)
                && !catalog::YIELDING.contains(&word)
        }
    }
}

fn is_table(word: &str) -> bool {
    word.starts_with("pg_") && catalog::definition("pg_catalog", word).is_some()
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
            _ if starts.contains(&at) => is_table(word),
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
        let may_be_own = parser.sees("(") || !parser.words().any(|(at, word)| is_reserved(parser, at, word));
        let is_contested = |(at, word): &(usize, &str)| {
            starts.contains(at) && is_table(word) && (may_be_own || catalog::YIELDING.contains(word))
        };
        let contested = BTreeSet::from_iter(parser.words().filter(is_contested).map(|(_, word)| word));
        Some(Outline {
            // A pool sends this after each use, and it is not worth planning twice.
            may_be_own: may_be_own && !parser.sees("select pg_advisory_unlock_all ( )"),
            contested: contested.into_iter().map(str::to_owned).collect(),
            parameters,
            tables: tables.filter(|(_, name)| words.contains(name)).collect(),
            functions,
            reads_objects: !starts.is_empty() || parameters > 0 || names_object,
            reads_columns: ["pg_attribute", "columns", "relnatts"].iter().any(|name| words.contains(name)),
        })
    }
}
