//! `CREATE INDEX`, `DROP INDEX` and `SHOW INDEXES`, in Postgres' grammar.

use super::cursor::Cursor;
use super::names::Name;
use super::writes::names;
use datafusion::sql::sqlparser::tokenizer::Token;
use keystead_stream::Result;

#[derive(Clone, Debug)]
pub enum IndexStatement {
    Create {
        name: Option<Name>,
        if_not_exists: bool,
        table: Name,
        columns: Vec<Name>,
    },
    Drop {
        names: Vec<Name>,
        if_exists: bool,
    },
    /// Of one table, or of all.
    Show(Option<Name>),
}

/// `None` if the statement is of another kind.
pub(super) fn parse(cursor: &mut Cursor<'_>) -> Result<Option<IndexStatement>> {
    if cursor.sees("CREATE UNIQUE INDEX") {
        return Err(cursor.unsupported("a UNIQUE index", "only the primary key is unique; leave UNIQUE out"));
    }
    Ok(Some(if cursor.eat("CREATE INDEX") {
        create(cursor)?
    } else if cursor.eat("DROP INDEX") {
        cursor.eat("CONCURRENTLY");
        let (if_exists, names) = (cursor.eat("IF EXISTS"), names(cursor, Cursor::global_name)?);
        let _ = cursor.eat("CASCADE") || cursor.eat("RESTRICT");
        IndexStatement::Drop { names, if_exists }
    } else if cursor.eat("SHOW INDEXES") {
        IndexStatement::Show(cursor.eat("FROM").then(|| cursor.object_name()).transpose()?)
    } else {
        return Ok(None);
    }))
}

fn create(cursor: &mut Cursor<'_>) -> Result<IndexStatement> {
    // No build blocks writers.
    cursor.eat("CONCURRENTLY");
    let if_not_exists = cursor.eat("IF NOT EXISTS");
    let name = (if_not_exists || !cursor.sees("ON")).then(|| cursor.name()).transpose()?;
    cursor.expect("ON")?;
    let table = cursor.object_name()?;
    if cursor.eat("USING") && !cursor.eat("BTREE") && !cursor.eat("HASH") {
        return Err(cursor.unsupported("this kind of index", "leave USING out"));
    }
    let columns = cursor.list(column)?;
    if !cursor.rest.is_empty() {
        return Err(cursor.unsupported("a partial index, or one with options,", "end the statement behind its columns"));
    }
    Ok(IndexStatement::Create { name, if_not_exists, table, columns })
}

fn column(cursor: &mut Cursor<'_>) -> Result<Name> {
    let refused = cursor.unsupported("an index on an expression", "compute it in a materialized view, and index that");
    let name = cursor.name().ok().filter(|_| cursor.peek() != Some(&Token::LParen)).ok_or(refused)?;
    // An index is read in both directions.
    let _ = cursor.eat("ASC") || cursor.eat("DESC");
    let _ = cursor.eat("NULLS FIRST") || cursor.eat("NULLS LAST");
    Ok(name)
}
