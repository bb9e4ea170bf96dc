//! The body of `CREATE TABLE`.

use super::cursor::Cursor;
use super::names::{Name, invalid, position};
use super::query::Query;
use super::types;
use datafusion::sql::sqlparser::tokenizer::Token;
use keystead_sql_types::data::{DefaultValue, Details, SqlType};
use keystead_stream::Result;

/// The most columns of a table.
pub const MAX_COLUMNS: usize = 1_000;
const SERIALS: [(&str, SqlType); 3] =
    [("SMALLSERIAL", SqlType::SmallInt), ("SERIAL", SqlType::Int), ("BIGSERIAL", SqlType::BigInt)];
const UNCHECKED: [&str; 4] = ["UNIQUE", "CHECK", "REFERENCES", "FOREIGN"];

/// The table behind `LIKE`, and what is taken of it.
type Like = (Name, Vec<(Inherit, Feature)>);

/// A table as it was written.
#[derive(Clone, Debug, Default)]
pub struct TableSyntax {
    pub columns: Vec<(Name, ColumnKind)>,
    pub primary_key: Vec<Name>,
    /// The name behind the key's `CONSTRAINT`.
    pub key_name: Option<Box<Name>>,
    pub watermark: Option<Box<(Name, Query)>>,
    pub partition_keys: Vec<Name>,
    pub options: Vec<(Name, String)>,
    /// The text behind `DISTRIBUTED`.
    pub distribution: Option<String>,
    /// Whether it names no connector.
    pub is_managed: bool,
    pub enforces_key: bool,
    pub like: Option<Box<Like>>,
    pub postgres: Box<PostgresMeaning>,
}

/// What only a table without a connector takes from its definition.
#[derive(Clone, Debug, Default)]
pub struct PostgresMeaning {
    is_key_unenforced: bool,
    /// The columns whose type's name means a wider type in Postgres.
    wider: Vec<(usize, SqlType)>,
    /// The columns whose type limits their characters.
    lengths: Vec<(usize, u64)>,
}

impl TableSyntax {
    pub fn type_as_postgres(&mut self) {
        for (at, length) in self.postgres.lengths.drain(..) {
            if let ColumnKind::Physical { details, .. } = &mut self.columns[at].1 {
                details.max_length = Some(length);
            }
        }
        for (at, wider) in self.postgres.wider.drain(..) {
            if let ColumnKind::Physical { ty, .. } = &mut self.columns[at].1 {
                *ty = wider;
            }
        }
    }
}

#[derive(Clone, Debug)]
pub enum ColumnKind {
    Physical { ty: SqlType, nullable: bool, details: Details },
    Metadata { ty: SqlType, key: String, is_virtual: bool, details: Details },
    Computed(Query),
}

/// What `LIKE` does with a feature of the other table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Inherit {
    Including,
    Excluding,
    Overwriting,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    All,
    Constraints,
    Distribution,
    Partitions,
    Generated,
    Metadata,
    Options,
    Watermarks,
}

pub(super) fn parse(cursor: &mut Cursor<'_>) -> Result<TableSyntax> {
    let mut table = TableSyntax::default();
    if cursor.peek() == Some(&Token::LParen) {
        cursor.list(|cursor| element(cursor, &mut table))?;
    }
    comment(cursor)?;
    if cursor.sees("DISTRIBUTED") {
        table.distribution = Some(distribution(cursor)?);
    }
    if cursor.eat("PARTITIONED BY") {
        table.partition_keys = cursor.list(Cursor::name)?;
    }
    if cursor.eat("WITH") {
        table.options.extend(cursor.options(true)?);
    }
    if cursor.eat("LIKE") {
        table.like = Some(Box::new((cursor.object_name()?, like_options(cursor)?)));
    }
    // Flink's lookups in files need these former names.
    if table.options.iter().any(|(key, value)| key.text == "connector.type" && value == "filesystem") {
        for (old, new) in [("connector.type", "connector"), ("connector.path", "path"), ("format.type", "format")] {
            table.options.iter_mut().filter(|(key, _)| key.text == old).for_each(|(key, _)| key.text = new.to_owned());
        }
    }
    if table.like.is_none() && table.options.iter().all(|(key, _)| key.text != "connector") {
        table.options.push((Name::new("connector", cursor.here()), "keystead".to_owned()));
        table.is_managed = true;
        table.enforces_key = !table.postgres.is_key_unenforced;
        table.type_as_postgres();
    }
    Ok(table)
}

pub(super) fn comment(cursor: &mut Cursor<'_>) -> Result<String> {
    if cursor.eat("COMMENT") { cursor.string() } else { Ok(String::new()) }
}

/// Reads `DISTRIBUTED` or `DISTRIBUTION` and its clause, and returns the text of that.
pub(super) fn distribution(cursor: &mut Cursor<'_>) -> Result<String> {
    cursor.name()?;
    let (before, has_keys) = (cursor.rest, cursor.choose(&["BY", "INTO"])? == "BY");
    if has_keys {
        let _ = cursor.eat("HASH") || cursor.eat("RANGE");
        cursor.list(Cursor::name)?;
    }
    if !has_keys || cursor.eat("INTO") {
        cursor.number().and_then(|_| cursor.expect("BUCKETS"))?;
    }
    Ok(cursor.text[before[0].bytes.start..before[before.len() - cursor.rest.len() - 1].bytes.end].to_owned())
}

pub(super) fn element(cursor: &mut Cursor<'_>, table: &mut TableSyntax) -> Result<()> {
    let at = position(cursor.here());
    if cursor.eat("WATERMARK FOR") {
        let column = cursor.name()?;
        cursor.expect("AS")?;
        let previous = table.watermark.replace(Box::new((column, expression(cursor)?)));
        return previous.map_or(Ok(()), |_| Err(invalid("a table has only one watermark").at(at)));
    }
    if cursor.sees("PRIMARY KEY") || cursor.sees("CONSTRAINT") {
        return primary_key(cursor, table, None);
    }
    if table.columns.len() == MAX_COLUMNS {
        return Err(invalid(format!("a table has at most {MAX_COLUMNS} columns")).at(at));
    }
    if cursor.sees("FOREIGN KEY") || cursor.rest.get(1).is_some_and(|next| next.token == Token::LParen) {
        refuse_constraint(cursor)?;
    }
    let name = cursor.name()?;
    let kind = if cursor.eat("AS") {
        ColumnKind::Computed(expression(cursor)?)
    } else if let Some((_, ty)) = SERIALS.into_iter().find(|(word, _)| cursor.eat(word)) {
        let mut details = Details { default: Some(DefaultValue::Serial), ..Details::default() };
        constraints(cursor, table, &name, &mut details)?;
        ColumnKind::Physical { ty, nullable: false, details }
    } else {
        let is_bare = cursor.rest.get(1).is_none_or(|next| next.token != Token::LParen);
        let is_real = cursor.sees("REAL") || cursor.sees("FLOAT4");
        let before = cursor.rest;
        let (ty, nullable, mask) = types::parse(cursor)?;
        let mut details = Details::with_instants(&mask);
        let words = &before[..before.len() - cursor.rest.len()];
        match ty {
            SqlType::String => {
                for word in words {
                    if let Token::Number(digits, _) = &word.token {
                        table.postgres.lengths.extend(digits.parse().ok().map(|length| (table.columns.len(), length)));
                    }
                }
            }
            SqlType::Float if is_bare && !is_real => table.postgres.wider.push((table.columns.len(), SqlType::Double)),
            SqlType::Decimal(..) if is_bare => {
                table.postgres.wider.push((table.columns.len(), SqlType::Decimal(28, 9)))
            }
            _ => {}
        }
        if cursor.eat("METADATA") {
            let key = if cursor.eat("FROM") { cursor.string()? } else { name.text.clone() };
            ColumnKind::Metadata { ty, key, is_virtual: cursor.eat("VIRTUAL"), details }
        } else {
            let nullable = constraints(cursor, table, &name, &mut details)? && nullable;
            ColumnKind::Physical { ty, nullable, details }
        }
    };
    table.columns.push((name, kind));
    comment(cursor).map(drop)
}

fn set_default(details: &mut Details, default: DefaultValue, column: &Name) -> Result<()> {
    match details.default.replace(default) {
        Some(_) => Err(invalid(format!("the column `{}` has two defaults", column.text)).at(column.location())),
        None => Ok(()),
    }
}

/// Reads what follows a column's type. Returns whether it allows `NULL`.
fn constraints(cursor: &mut Cursor<'_>, table: &mut TableSyntax, column: &Name, details: &mut Details) -> Result<bool> {
    let mut nullable = true;
    loop {
        if cursor.sees("PRIMARY") || cursor.sees("CONSTRAINT") {
            primary_key(cursor, table, Some(column))?;
        } else if cursor.eat("NOT NULL") {
            nullable = false;
        } else if cursor.eat("GENERATED BY DEFAULT AS IDENTITY") {
            set_default(details, DefaultValue::Serial, column)?;
            nullable = false;
        } else if cursor.eat("DEFAULT") {
            let ends = ["NOT", "PRIMARY", "CONSTRAINT", "COMMENT"];
            let value =
                cursor.take_until(|next| next.token == Token::Comma || next.is_any(&ends) || next.is_any(&UNCHECKED));
            set_default(details, DefaultValue::Expression(Query::of_expression(cursor.text, value)?.text), column)?;
        } else {
            return refuse_constraint(cursor).map(|()| nullable);
        }
    }
}

fn refuse_constraint(cursor: &Cursor<'_>) -> Result<()> {
    let found = UNCHECKED.into_iter().find(|word| cursor.sees(word));
    found.map_or(Ok(()), |word| Err(cursor.unsupported(word, "remove it: only PRIMARY KEY and NOT NULL are enforced")))
}

fn expression(cursor: &mut Cursor<'_>) -> Result<Query> {
    let (first, before) = (cursor.here(), cursor.rest);
    let lexemes =
        cursor.take_until(|next| next.token == Token::Comma || (next.is("COMMENT") && next.span.start != first));
    if lexemes.is_empty() {
        return Err(cursor.expected("an expression"));
    }
    // In `ALTER TABLE`, the column's place may follow. Its words are not reserved.
    Query::of_expression(cursor.text, lexemes).or_else(|error| {
        let own = match lexemes {
            [own @ .., after, _] if after.is("AFTER") => own,
            [own @ .., first] if first.is("FIRST") => own,
            _ => return Err(error),
        };
        cursor.rest = &before[own.len()..];
        Query::of_expression(cursor.text, own).map_err(|_| error)
    })
}

fn primary_key(cursor: &mut Cursor<'_>, table: &mut TableSyntax, column: Option<&Name>) -> Result<()> {
    if !table.primary_key.is_empty() {
        return Err(invalid("a table has only one primary key").at(position(cursor.here())));
    }
    if cursor.eat("CONSTRAINT") {
        table.key_name = Some(Box::new(cursor.name()?));
    }
    refuse_constraint(cursor)?;
    cursor.expect("PRIMARY KEY")?;
    table.primary_key = match column {
        Some(column) => vec![column.clone()],
        None => cursor.list(Cursor::name)?,
    };
    table.postgres.is_key_unenforced = cursor.eat("NOT ENFORCED");
    Ok(())
}

fn like_options(cursor: &mut Cursor<'_>) -> Result<Vec<(Inherit, Feature)>> {
    let mut options = Vec::new();
    if !cursor.eat_token(&Token::LParen) {
        return Ok(options);
    }
    while !cursor.eat_token(&Token::RParen) {
        let inherit = match cursor.choose(&["INCLUDING", "EXCLUDING", "OVERWRITING"])? {
            "INCLUDING" => Inherit::Including,
            "EXCLUDING" => Inherit::Excluding,
            _ => Inherit::Overwriting,
        };
        let features =
            ["ALL", "CONSTRAINTS", "DISTRIBUTION", "PARTITIONS", "GENERATED", "METADATA", "OPTIONS", "WATERMARKS"];
        let feature = match cursor.choose(&features)? {
            "ALL" => Feature::All,
            "CONSTRAINTS" => Feature::Constraints,
            "DISTRIBUTION" => Feature::Distribution,
            "PARTITIONS" => Feature::Partitions,
            "GENERATED" => Feature::Generated,
            "METADATA" => Feature::Metadata,
            "OPTIONS" => Feature::Options,
            _ => Feature::Watermarks,
        };
        options.push((inherit, feature));
        cursor.eat_token(&Token::Comma);
    }
    Ok(options)
}
