//! The body of `CREATE TABLE`.

use super::cursor::Cursor;
use super::names::{Name, invalid, position};
use super::query::Query;
use super::types;
use crate::data::SqlType;
use datafusion::sql::sqlparser::tokenizer::Token;
use keystead_stream::Result;

/// The most columns of a table.
const MAX_COLUMNS: usize = 1_000;

/// A table as it was written.
#[derive(Clone, Debug, Default)]
pub struct TableSyntax {
    pub(crate) columns: Vec<(Name, ColumnKind)>,
    pub(crate) primary_key: Vec<Name>,
    pub(crate) watermark: Option<Box<(Name, Query)>>,
    pub(crate) partition_keys: Vec<Name>,
    pub(crate) options: Vec<(Name, String)>,
    pub(crate) like: Option<(Name, Vec<(Inherit, Feature)>)>,
}

#[derive(Clone, Debug)]
pub(crate) enum ColumnKind {
    Physical { ty: SqlType, nullable: bool },
    Metadata { ty: SqlType, key: String, is_virtual: bool },
    Computed(Query),
}

/// What `LIKE` does with a feature of the other table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Inherit {
    Including,
    Excluding,
    Overwriting,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Feature {
    All,
    Constraints,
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
        return Err(cursor.unsupported("DISTRIBUTED", "remove the clause"));
    }
    if cursor.eat("PARTITIONED BY") {
        table.partition_keys = cursor.list(Cursor::name)?;
    }
    if cursor.eat("WITH") {
        table.options = cursor.options()?;
    }
    if cursor.eat("LIKE") {
        table.like = Some((cursor.object_name()?, like_options(cursor)?));
    }
    if cursor.sees("AS") {
        return Err(cursor.unsupported("CREATE TABLE AS", "use CREATE TABLE and INSERT INTO, or a materialized view"));
    }
    Ok(table)
}

pub(super) fn comment(cursor: &mut Cursor<'_>) -> Result<()> {
    if cursor.eat("COMMENT") {
        cursor.string()?;
    }
    Ok(())
}

fn element(cursor: &mut Cursor<'_>, table: &mut TableSyntax) -> Result<()> {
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
    let name = cursor.name()?;
    let kind = if cursor.eat("AS") {
        ColumnKind::Computed(expression(cursor)?)
    } else {
        let (ty, nullable) = types::parse(cursor)?;
        if cursor.eat("METADATA") {
            let key = if cursor.eat("FROM") { cursor.string()? } else { name.text.clone() };
            ColumnKind::Metadata { ty, key, is_virtual: cursor.eat("VIRTUAL") }
        } else {
            if cursor.sees("PRIMARY") || cursor.sees("CONSTRAINT") {
                primary_key(cursor, table, Some(&name))?;
            }
            ColumnKind::Physical { ty, nullable }
        }
    };
    table.columns.push((name, kind));
    comment(cursor)
}

fn expression(cursor: &mut Cursor<'_>) -> Result<Query> {
    let first = cursor.here();
    let lexemes =
        cursor.take_until(|next| next.token == Token::Comma || (next.is("COMMENT") && next.span.start != first));
    if lexemes.is_empty() {
        return Err(cursor.expected("an expression"));
    }
    Query::of_expression(cursor.text, lexemes)
}

fn primary_key(cursor: &mut Cursor<'_>, table: &mut TableSyntax, column: Option<&Name>) -> Result<()> {
    if !table.primary_key.is_empty() {
        return Err(invalid("a table has only one primary key").at(position(cursor.here())));
    }
    if cursor.eat("CONSTRAINT") {
        cursor.name()?;
    }
    cursor.expect("PRIMARY KEY")?;
    table.primary_key = match column {
        Some(column) => vec![column.clone()],
        None => cursor.list(Cursor::name)?,
    };
    cursor.eat("NOT ENFORCED");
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
        let features = ["ALL", "CONSTRAINTS", "PARTITIONS", "GENERATED", "METADATA", "OPTIONS", "WATERMARKS"];
        let feature = match cursor.choose(&features)? {
            "ALL" => Feature::All,
            "CONSTRAINTS" => Feature::Constraints,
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
