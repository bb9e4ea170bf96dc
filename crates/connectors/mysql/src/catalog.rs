//! What the server says about a table, and how a query reads each type as text.

use crate::errors::{fatal, malformed};
use crate::literal::{self, identifier};
use crate::session::{Row, Session};
use crate::tokens::{self, Token};
use bytes::Bytes;
use keystead_connectors::change::{Cell, Column, Notation};
use keystead_connectors::errors::{printable, quoted};
use keystead_stream::Result;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::collections::BTreeMap;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Kind {
    Signed,
    Unsigned,
    Decimal,
    Float,
    Double,
    /// `BIT(1)`.
    Flag,
    Bits,
    Date,
    Time,
    DateTime,
    Timestamp,
    Text,
    Json,
    Bytes,
    Enum(Vec<String>),
    Set(Vec<String>),
    /// A type of MariaDB that is stored as bytes and shown as text, by its name.
    Packed(String),
}

/// A column. It is part of checkpoints.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Attribute {
    pub(crate) name: String,
    /// Its place in the table, from 0.
    pub(crate) place: usize,
    pub(crate) kind: Kind,
    pub(crate) charset: String,
    pub(crate) collation: String,
    /// False if it is virtual, compressed or in an obsolete format.
    pub(crate) is_logged: bool,
    /// Whether it is computed from other columns and stored.
    pub(crate) is_generated: bool,
}

impl Attribute {
    fn of(row: &Row, statement: &str) -> Result<Attribute> {
        let (name, declared, charset) = (row.text(0), row.text(3), row.text(4));
        let label = |token| if let Token::Text(label) = token { Some(label) } else { None };
        let labels = || tokens::split(&declared, true).into_iter().filter_map(label).collect();
        let kind = match &*row.text(2) {
            "tinyint" | "smallint" | "mediumint" | "int" | "bigint" if !declared.contains("unsigned") => Kind::Signed,
            "tinyint" | "smallint" | "mediumint" | "int" | "bigint" | "year" => Kind::Unsigned,
            "decimal" => Kind::Decimal,
            "float" => Kind::Float,
            "double" => Kind::Double,
            "bit" if declared == "bit(1)" => Kind::Flag,
            "bit" => Kind::Bits,
            "date" => Kind::Date,
            "time" => Kind::Time,
            "datetime" => Kind::DateTime,
            "timestamp" => Kind::Timestamp,
            "json" => Kind::Json,
            "longtext" if statement.contains(&format!("CHECK (json_valid({}))", identifier(&name))) => Kind::Json,
            "enum" => Kind::Enum(labels()),
            "set" => Kind::Set(labels()),
            packed @ ("uuid" | "inet4" | "inet6") => Kind::Packed(packed.to_owned()),
            _ if charset.is_empty() => Kind::Bytes,
            _ => Kind::Text,
        };
        let is_logged = !(row.text(6).contains("VIRTUAL") || declared.ends_with("*/") || declared == "year(2)");
        Ok(Attribute {
            name,
            place: row.number(1)?,
            kind,
            charset,
            collation: row.text(5),
            is_logged,
            is_generated: row.text(6).contains("STORED"),
        })
    }

    pub(crate) fn is_named(&self, name: &str) -> bool {
        self.name == name || self.name.to_lowercase() == name.to_lowercase()
    }

    pub(crate) fn column(&self) -> Column {
        let notation = match self.kind {
            Kind::Signed | Kind::Unsigned | Kind::Decimal | Kind::Float | Kind::Double => Notation::Number,
            Kind::Flag => Notation::Boolean,
            Kind::DateTime | Kind::Timestamp => Notation::Timestamp,
            Kind::Bits | Kind::Bytes => Notation::Bytes,
            Kind::Json => Notation::Json,
            _ => Notation::Other,
        };
        Column { name: self.name.clone(), notation, is_array: false }
    }

    /// The additions drop the padding of `ZEROFILL`, and show all digits of a `FLOAT`.
    fn selected(&self) -> String {
        identifier(&self.name)
            + match self.kind {
                Kind::Unsigned | Kind::Decimal | Kind::Flag => " + 0",
                Kind::Float | Kind::Double => " + 0e0",
                _ => "",
            }
    }

    /// The text of a cell, from what [`select_list`] gives.
    pub(crate) fn text<'a>(&self, value: &'a [u8]) -> Result<Cow<'a, [u8]>> {
        let number = || String::from_utf8_lossy(value).parse::<f64>().map_err(|_| malformed());
        Ok(match self.kind {
            Kind::Float => float_text(number()? as f32).into_bytes().into(),
            Kind::Double => double_text(number()?).into_bytes().into(),
            Kind::Flag => Cow::Borrowed(if value == b"0" { b"f" } else { b"t" }),
            Kind::Bits | Kind::Bytes => bytes_text(value).into_bytes().into(),
            Kind::Timestamp => [value, b"+00"].concat().into(),
            _ => value.into(),
        })
    }

    pub(crate) fn cell(&self, value: Option<&[u8]>) -> Result<Cell> {
        value.map_or(Ok(Cell::Null), |value| Ok(Cell::Text(Bytes::from(self.text(value)?.into_owned()))))
    }
}

/// The addition drops the sign of a zero, as in a query.
pub(crate) fn float_text(number: f32) -> String {
    format!("{:?}", number + 0.0)
}

pub(crate) fn double_text(number: f64) -> String {
    format!("{:?}", number + 0.0)
}

pub(crate) fn bytes_text(bytes: &[u8]) -> String {
    format!("\\x{}", hex::encode(bytes))
}

pub(crate) fn select_list<'a>(attributes: impl IntoIterator<Item = &'a Attribute>) -> String {
    let list = Vec::from_iter(attributes.into_iter().map(Attribute::selected));
    if list.is_empty() { "1".to_owned() } else { list.join(", ") }
}

#[derive(Default)]
pub(crate) struct Index {
    pub(crate) columns: Vec<String>,
    pub(crate) has_prefix: bool,
    pub(crate) descends: bool,
}

/// How much of a value a column keeps.
pub(crate) struct Size {
    /// In characters, the bytes of a binary string, or bits.
    pub(crate) length: usize,
    /// The digits of a fraction.
    pub(crate) scale: Option<i64>,
    pub(crate) is_padded: bool,
    /// A `year` adds a century to small numbers.
    pub(crate) is_year: bool,
}

pub(crate) struct Schema {
    /// As in a statement.
    pub(crate) name: String,
    pub(crate) attributes: Vec<Attribute>,
    /// By place.
    pub(crate) sizes: BTreeMap<usize, Size>,
    /// The places of the key's columns whose strings are text to the sink, and not a notation of times or bytes.
    pub(crate) text_keys: Vec<usize>,
    pub(crate) unique: BTreeMap<String, Index>,
    pub(crate) is_innodb: bool,
    /// Neither a view nor a table that keeps old versions.
    pub(crate) is_plain: bool,
    pub(crate) has_cascades: bool,
    pub(crate) estimated_rows: u64,
    pub(crate) max_statement_bytes: usize,
}

/// Whether a foreign key in a definition changes its own table's rows.
pub(crate) fn has_cascades(definition: &[Token]) -> bool {
    tokens::contains(definition, "ON DELETE|UPDATE CASCADE|SET")
}

impl Schema {
    pub(crate) fn read(session: &mut Session, database: &str, table: &str) -> Result<Schema> {
        let name = literal::table(database, table);
        let filter =
            format!("WHERE TABLE_SCHEMA = {} AND TABLE_NAME = {}", literal::text(database), literal::text(table));
        let about = "SELECT TABLE_TYPE, ENGINE, TABLE_ROWS, @@max_allowed_packet FROM information_schema.TABLES";
        let about = session.rows(format!("{about} {filter}"))?.pop().ok_or_else(|| {
            let cause = format!("the table {} does not exist, or the user may not see it", printable(&name, 200));
            fatal(cause, "give its exact name, not a pattern, and grant SELECT on it")
        })?;
        // MariaDB hides constraints in `information_schema` from a user who may only read.
        let is_view = about.text(0).contains("VIEW");
        let statement = if is_view { String::new() } else { session.row(format!("SHOW CREATE TABLE {name}"))?.text(1) };
        let columns = session.rows(format!(
            "SELECT COLUMN_NAME, ORDINAL_POSITION - 1, DATA_TYPE, COLUMN_TYPE, CHARACTER_SET_NAME, COLLATION_NAME, \
             EXTRA, COALESCE(CHARACTER_MAXIMUM_LENGTH, NUMERIC_PRECISION), \
             COALESCE(NUMERIC_SCALE, DATETIME_PRECISION) \
             FROM information_schema.COLUMNS {filter} ORDER BY ORDINAL_POSITION"
        ))?;
        let size = |row: &Row| {
            let (is_padded, is_year) = (matches!(&*row.text(2), "char" | "binary"), row.text(2) == "year");
            let scale = if is_year || row.text(2) == "bit" { Some(0) } else { row.number(8).ok() };
            Ok((row.number(1)?, Size { length: row.number(7).unwrap_or(0), scale, is_padded, is_year }))
        };
        let mut unique = BTreeMap::<_, Index>::new();
        for part in session.rows(format!(
            "SELECT INDEX_NAME, COLUMN_NAME, SUB_PART, COLLATION FROM information_schema.STATISTICS {filter} \
             AND NON_UNIQUE = 0 ORDER BY SEQ_IN_INDEX"
        ))? {
            let index = unique.entry(part.text(0)).or_default();
            index.columns.push(part.text(1));
            index.has_prefix |= part.get(2).is_some();
            index.descends |= part.text(3) == "D";
        }
        Ok(Schema {
            name,
            attributes: columns.iter().map(|row| Attribute::of(row, &statement)).collect::<Result<_>>()?,
            sizes: columns.iter().map(size).collect::<Result<_>>()?,
            text_keys: Vec::new(),
            unique,
            is_innodb: about.text(1) == "InnoDB",
            is_plain: about.text(0) == "BASE TABLE",
            has_cascades: has_cascades(&tokens::split(&statement, true)),
            estimated_rows: about.number(2).unwrap_or(0),
            max_statement_bytes: about.number(3)?,
        })
    }

    pub(crate) fn attribute(&self, name: &str) -> Result<&Attribute> {
        let exact = self.attributes.iter().find(|it| it.name == name);
        exact.or_else(|| self.attributes.iter().find(|it| it.is_named(name))).ok_or_else(|| {
            let cause = format!("the table {} has no column {}", printable(&self.name, 200), quoted(name));
            fatal(cause, "correct the name, or add the column")
        })
    }

    /// These columns, under the names as the caller spells them.
    pub(crate) fn named(&self, names: &[String]) -> Result<Vec<Attribute>> {
        names.iter().map(|name| Ok(Attribute { name: name.clone(), ..self.attribute(name)?.clone() })).collect()
    }
}
