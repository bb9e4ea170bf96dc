//! `ALTER TABLE` and `ALTER VIEW`. As in Postgres, several changes may be separated by commas.

use super::cursor::Cursor;
use super::{CatalogStatement, Name, ObjectKind, Query, Statement, TableSyntax, statements, table};
use datafusion::sql::sqlparser::tokenizer::Token;
use keystead_stream::Result;

#[derive(Clone, Debug)]
pub enum Alteration {
    Rename(Name),
    Query(Query),
    Table(Vec<Change>),
}

#[derive(Clone, Debug)]
pub enum Change {
    /// `ADD` or `MODIFY` of one column, key or watermark.
    Put {
        element: Box<TableSyntax>,
        place: Option<Place>,
        is_new: bool,
        if_not_exists: bool,
    },
    /// With whether it may be missing.
    DropColumn(Name, bool),
    /// With the name of the constraint, if it is given.
    DropKey(Option<Name>),
    DropWatermark,
    /// Sets or removes the text behind `DISTRIBUTED`.
    Distribution(Option<String>),
    RenameColumn(Name, Name),
    Set(Name, String),
    Reset(String),
}

#[derive(Clone, Debug)]
pub enum Place {
    First,
    After(Name),
}

pub(super) fn parse(cursor: &mut Cursor<'_>, kind: ObjectKind) -> Result<Statement> {
    let (if_exists, (database, name), mut target) = (cursor.eat("IF EXISTS"), cursor.qualified_name()?, None);
    let alteration = if cursor.eat("RENAME TO") {
        let (is_qualified, (named, new)) = (cursor.rest.len() > 1, cursor.qualified_name()?);
        let new = new.within(if is_qualified { named.as_ref() } else { database.as_ref() });
        target = named.filter(|_| is_qualified);
        Alteration::Rename(new)
    } else if kind == ObjectKind::View {
        cursor.choose(&["AS", "RENAME TO"])?;
        Alteration::Query(statements::stored_query(cursor, "a view", &name)?)
    } else {
        let mut all = changes(cursor)?;
        while cursor.eat_token(&Token::Comma) {
            all.extend(changes(cursor)?);
        }
        Alteration::Table(all)
    };
    let name = name.within(database.as_ref());
    Ok(Statement::from(CatalogStatement::Alter { kind, name, if_exists, alteration }).within(target))
}

fn changes(cursor: &mut Cursor<'_>) -> Result<Vec<Change>> {
    if cursor.sees("ALTER") {
        return Err(cursor.unsupported("ALTER COLUMN", "use MODIFY with the column's whole definition"));
    }
    let verb = cursor.choose(&["ADD", "MODIFY", "DROP", "RENAME", "SET", "RESET"])?;
    let after_condition = cursor.rest.iter().position(|next| !next.is_any(&["IF", "NOT", "EXISTS"])).unwrap_or(0);
    if matches!(&cursor.rest[after_condition..], [word, open, ..] if word.is("PARTITION") && open.token == Token::LParen)
    {
        return Err(cursor
            .unsupported("changing a PARTITION", "a table has the directories that it finds; add or remove those"));
    }
    let is_list = cursor.peek() == Some(&Token::LParen);
    Ok(vec![match verb {
        "SET" => return Ok(cursor.options(true)?.into_iter().map(|(key, it)| Change::Set(key, it)).collect()),
        "RESET" => return cursor.list(|cursor| cursor.string().map(Change::Reset)),
        "RENAME" => Change::RenameColumn(column(cursor)?, cursor.expect("TO").and_then(|()| cursor.name())?),
        "DROP" if is_list => return cursor.list(|cursor| cursor.name().map(|name| Change::DropColumn(name, false))),
        "DROP" if cursor.eat("PRIMARY KEY") => Change::DropKey(None),
        // The primary key is a table's only constraint.
        "DROP" if cursor.eat("CONSTRAINT") => Change::DropKey(Some(cursor.name()?)),
        "DROP" if cursor.eat("WATERMARK") => Change::DropWatermark,
        "DROP" if cursor.eat("DISTRIBUTION") => Change::Distribution(None),
        "DROP" if cursor.eat("COLUMN IF EXISTS") || cursor.eat("IF EXISTS") => Change::DropColumn(cursor.name()?, true),
        "DROP" => Change::DropColumn(column(cursor)?, false),
        _ if cursor.sees("DISTRIBUTION BY") || cursor.sees("DISTRIBUTION INTO") => {
            Change::Distribution(Some(table::distribution(cursor)?))
        }
        _ if is_list => return cursor.list(|cursor| put(cursor, verb == "ADD")),
        _ => put(cursor, verb == "ADD")?,
    }])
}

fn column(cursor: &mut Cursor<'_>) -> Result<Name> {
    cursor.eat("COLUMN");
    cursor.name()
}

fn put(cursor: &mut Cursor<'_>, is_new: bool) -> Result<Change> {
    cursor.eat("COLUMN");
    let (if_not_exists, mut element) = (is_new && cursor.eat("IF NOT EXISTS"), Box::<TableSyntax>::default());
    table::element(cursor, &mut element)?;
    let place = match cursor.eat("FIRST") {
        true => Some(Place::First),
        false => cursor.eat("AFTER").then(|| cursor.name().map(Place::After)).transpose()?,
    };
    Ok(Change::Put { element, place, is_new, if_not_exists })
}
