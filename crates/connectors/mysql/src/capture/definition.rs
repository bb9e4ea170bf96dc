//! The captured columns of a table, and the order of its key.

use super::server::Server;
use crate::catalog::{Attribute, Kind, Schema};
use crate::errors::{fatal, malformed};
use crate::literal::{self, identifier};
use crate::session::{Pool, Session};
use bytes::Bytes;
use keystead_connectors::Allowlist;
use keystead_connectors::change::{Capture, Cell, Identity};
use keystead_connectors::errors::quoted;
use keystead_stream::Result;
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;

const COMPARISONS_PER_QUERY: usize = 256;

/// The texts of a primary key's values.
pub(super) type Key = Vec<Bytes>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Definition {
    /// The capture's columns, then the rest of the key.
    pub(super) attributes: Vec<Attribute>,
    pub(super) key: Vec<usize>,
    /// Whether the table can be read in ranges of its key.
    pub(super) is_ordered: bool,
    pub(super) has_cascades: bool,
}

/// Whether an index sorts the column as its literals compare, and its text loses nothing.
fn is_ordered(column: &Attribute) -> bool {
    match column.kind {
        Kind::Signed | Kind::Unsigned | Kind::Decimal | Kind::Bytes | Kind::Date | Kind::DateTime | Kind::Timestamp => {
            true
        }
        Kind::Text => column.charset.starts_with("utf") || matches!(&*column.charset, "latin1" | "ascii"),
        _ => false,
    }
}

impl Definition {
    /// Refuses a table that cannot be captured. Also returns an estimate of its rows.
    pub(super) fn read(server: &Server, session: &mut Session, capture: &Capture) -> Result<(Definition, u64)> {
        server.settings.database.check_allowed(Allowlist::installed(), &capture.schema)?;
        let mut schema = Schema::read(session, &capture.schema, &capture.table)?;
        let refuse = |cause: &str, remedy: &str| Err(fatal(format!("the table {} {cause}", capture.name()), remedy));
        if !schema.is_plain || !schema.is_innodb {
            return refuse("is not an ordinary table of InnoDB", "capture no views, versioned tables or other engines");
        } else if schema.has_cascades && server.refuses_cascades {
            let remedy = "remove CASCADE and SET NULL, or if they never apply, set 'scan.ignore-cascades' = 'true'";
            return refuse("has a foreign key that changes its rows, which this server does not log", remedy);
        }
        let primary = schema.unique.remove("PRIMARY").unwrap_or_default();
        let mut attributes =
            capture.columns.as_ref().map_or_else(|| Ok(schema.attributes.clone()), |names| schema.named(names))?;
        let mut key = Vec::new();
        for column in schema.named(&primary.columns)? {
            let known = attributes.iter().position(|it| it.place == column.place);
            key.push(known.unwrap_or(attributes.len()));
            attributes.extend(known.is_none().then_some(column));
        }
        if let Identity::Key(declared) = &capture.identity
            && (key.is_empty() || !key.iter().all(|at| declared.iter().any(|name| attributes[*at].is_named(name))))
        {
            return refuse(
                "does not have the declared primary key",
                "declare all columns of its primary key, or no key",
            );
        } else if let Some(column) = attributes.iter().find(|it| !it.is_logged) {
            return refuse(
                &format!("has the virtual, compressed or obsolete column {}", quoted(&column.name)),
                "leave it out",
            );
        }
        let is_ordered = !(key.is_empty() || primary.has_prefix || primary.descends)
            && key.iter().all(|at| is_ordered(&attributes[*at]));
        Ok((Definition { attributes, key, is_ordered, has_cascades: schema.has_cascades }, schema.estimated_rows))
    }

    pub(super) fn key_columns(&self) -> impl Iterator<Item = &Attribute> {
        self.key.iter().map(|at| &self.attributes[*at])
    }

    pub(super) fn key_of(&self, row: &[Cell]) -> Key {
        self.key.iter().map(|at| if let Cell::Text(text) = &row[*at] { text.clone() } else { Bytes::new() }).collect()
    }

    fn literals(&self, key: &Key) -> Result<Vec<String>> {
        let literal = |(column, text): (&Attribute, &Bytes)| match column.kind {
            Kind::Signed | Kind::Unsigned | Kind::Decimal => literal::number(str::from_utf8(text).ok()?),
            Kind::Bytes => hex::decode(text.get(2..)?).ok().map(literal::bytes),
            Kind::Text => {
                let (charset, collation) = (identifier(&column.charset), identifier(&column.collation));
                Some(format!("CONVERT({} USING {charset}) COLLATE {collation}", literal::text(text)))
            }
            _ => Some(literal::text(text.strip_suffix(b"+00").unwrap_or(text))),
        };
        self.key_columns().zip(key).map(literal).collect::<Option<_>>().ok_or_else(malformed)
    }

    /// A condition for the rows whose key is `>` or `<=` this one. A comparison of rows would not use the index.
    pub(super) fn bound(&self, operator: &str, key: Option<&Key>) -> Result<String> {
        let literals = key.map(|key| self.literals(key)).transpose()?.unwrap_or_default();
        let mut parts = Vec::from_iter(self.key_columns().map(|it| identifier(&it.name)).zip(literals));
        let last = parts.pop().map_or("true".to_owned(), |(name, value)| format!("{name} {operator} {value}"));
        let strict = &operator[..1];
        Ok(parts
            .iter()
            .rfold(last, |rest, (name, value)| format!("({name} {strict} {value} OR {name} = {value} AND {rest})")))
    }

    /// For each key, whether it is at most `bound`. The server compares text and decimals.
    pub(super) fn are_at_most(&self, keys: &[Key], bound: &Key, pool: &Pool) -> Result<Vec<bool>> {
        if !self.key_columns().any(|it| matches!(it.kind, Kind::Text | Kind::Decimal)) {
            return Ok(keys.iter().map(|key| compare(key, bound).is_le()).collect());
        }
        let (mut answers, bound) = (Vec::new(), self.literals(bound)?.join(", "));
        for keys in keys.chunks(COMPARISONS_PER_QUERY) {
            let tests = keys.iter().map(|key| Ok(format!("({}) <= ({bound}) AS t", self.literals(key)?.join(", "))));
            let query = format!("SELECT {}", tests.collect::<Result<Vec<_>>>()?.join(", "));
            let row = pool.run(|session| session.row(query))?;
            answers.extend((0..keys.len()).map(|at| row.text(at) == "1"));
        }
        Ok(answers)
    }
}

/// Dates and bytes are never numbers, and sort as their text.
fn compare(a: &Key, b: &Key) -> Ordering {
    fn part(text: &Bytes) -> (Option<i128>, &Bytes) {
        (String::from_utf8_lossy(text).parse().ok(), text)
    }
    a.iter().map(part).cmp(b.iter().map(part))
}
