//! The grammar of statements.

use super::cursor::Cursor;
use super::lexer::lex;
use super::names::{Name, invalid};
use super::query::Query;
use super::{
    CatalogStatement, Create, Definition, Grid, Insert, ObjectKind, Scope, Show, Statement, alter, catalog, table,
    writes,
};
use datafusion::sql::sqlparser::tokenizer::{Location, Token};
use keystead_stream::Result;

/// Followed by a column's name, among the options of an `INSERT`.
pub const STATIC_PARTITION: &str = "partition.static.";
/// Every plan has the same details.
const DETAILS: [&str; 3] = ["ESTIMATED_COST", "CHANGELOG_MODE", "PLAN_ADVICE"];
const QUERIES: [&str; 4] = ["SELECT", "WITH", "VALUES", "TABLE"];
const CONNECTION: [&str; 10] =
    ["BEGIN", "START", "COMMIT", "END", "ROLLBACK", "ABORT", "SAVEPOINT", "RELEASE", "DISCARD", "DEALLOCATE"];
const UNSUPPORTED: [(&str, &str); 5] = [
    ("ALTER", "it changes a TABLE, VIEW, DATABASE or SECRET; replace anything else, or drop and create it"),
    ("MERGE", "use INSERT with ON CONFLICT"),
    ("ADD", "connectors are built in, and functions come from workers"),
    ("LOAD", "connectors are built in, and functions come from workers"),
    ("CALL", ""),
];

pub(super) fn parse(text: &str, start: Location, scope: Scope<'_>) -> Result<Statement> {
    let lexemes = lex(text, start)?;
    let mut cursor = Cursor::new(text, &lexemes);
    cursor.scope = scope;
    let statement = statement(&mut cursor)?;
    cursor.expect_end()?;
    Ok(statement)
}

fn statement(cursor: &mut Cursor<'_>) -> Result<Statement> {
    if let Some(statement) = writes::parse(cursor)? {
        return Ok(statement.into());
    }
    if let Some(statement) = runnable(cursor)? {
        return Ok(statement);
    }
    if let Some(statement) = catalog::parse(cursor)? {
        return Ok(statement);
    } else if cursor.eat("ALTER TABLE") {
        return alter::parse(cursor, ObjectKind::Table);
    } else if cursor.eat("ALTER VIEW") {
        return alter::parse(cursor, ObjectKind::View);
    } else if cursor.sees("REPLACE TABLE") {
        return create(cursor);
    }
    if let Some(word) = CONNECTION.into_iter().find(|word| cursor.sees(word)) {
        cursor.take(usize::MAX);
        return Ok(Statement::Transaction(word.to_owned()));
    }
    if let Some((word, remedy)) = UNSUPPORTED.into_iter().find(|(word, _)| cursor.sees(word)) {
        return Err(cursor.unsupported(word, remedy));
    }
    // Those before `CREATE` are read above, and are here for the error.
    let words = "SELECT,INSERT,UPDATE,DELETE,TRUNCATE,ALTER TABLE,COPY,SUBSCRIBE,FLUSH,USE,CREATE,DROP,SHOW,DESCRIBE,DESC,\
        EXPLAIN,SET,RESET,STOP";
    match cursor.choose(&Vec::from_iter(words.split(',')))? {
        "CREATE" if cursor.eat("SAVEPOINT") => {
            cursor.expect("FOR JOB")?;
            let job = cursor.string()?;
            Ok(Statement::CreateSavepoint { job, path: cursor.eat("TO").then(|| cursor.string()).transpose()? })
        }
        "CREATE" => create(cursor),
        "DROP" => {
            let temporary = cursor.eat("TEMPORARY");
            let kind = kind(cursor)?;
            let if_exists = cursor.eat("IF EXISTS");
            let names =
                if temporary { vec![cursor.object_name()?] } else { writes::names(cursor, Cursor::object_name)? };
            let cascades = !temporary && !cursor.eat("RESTRICT") && cursor.eat("CASCADE");
            Ok(match &names[..] {
                [name] if !cascades => Statement::Drop { kind, name: name.clone(), if_exists, temporary },
                _ => Grid::Drop { kind, names, if_exists, cascades }.into(),
            })
        }
        "SHOW" => show(cursor),
        "EXPLAIN" => {
            cursor.eat("PLAN FOR");
            while DETAILS.iter().any(|detail| cursor.eat(detail)) && cursor.eat_token(&Token::Comma) {}
            let explained = match cursor.sees("CREATE MATERIALIZED") || cursor.sees("CREATE OR REPLACE MATERIALIZED") {
                true => statement(cursor)?.unchecked().clone(),
                false => runnable(cursor)?.ok_or_else(|| cursor.expected("a query or INSERT"))?,
            };
            Ok(Statement::Explain(Box::new(explained)))
        }
        "SET" => set(cursor),
        "RESET" if cursor.rest.is_empty() || cursor.eat("ALL") => Ok(Statement::Reset(None)),
        "RESET" => Ok(Statement::Reset(Some(key(cursor)?))),
        "STOP" => {
            cursor.expect("JOB")?;
            let job = cursor.string()?;
            let with_savepoint = cursor.eat("WITH SAVEPOINT");
            Ok(Statement::StopJob { job, with_savepoint, with_drain: cursor.eat("WITH DRAIN") })
        }
        _ => {
            let _ = cursor.rest.get(1).is_some_and(|it| it.token != Token::Period) && cursor.eat("EXTENDED");
            Ok(Statement::Describe(cursor.object_name()?))
        }
    }
}

/// A query, an `INSERT` or a statement set.
fn runnable(cursor: &mut Cursor<'_>) -> Result<Option<Statement>> {
    if cursor.eat("EXECUTE STATEMENT SET") || cursor.eat("STATEMENT SET") {
        cursor.expect("BEGIN")?;
        return statement_set(cursor).map(Some);
    }
    if cursor.eat("BEGIN STATEMENT SET") {
        cursor.expect_token(&Token::SemiColon)?;
        return statement_set(cursor).map(Some);
    }
    if cursor.sees("EXECUTE INSERT") || cursor.sees("EXECUTE SELECT") {
        cursor.take(1);
    }
    if cursor.sees("INSERT") {
        return Ok(Some(Statement::Insert(vec![insert(cursor)?])));
    }
    let is_query = cursor.rest.first().is_some_and(|first| first.is_any(&QUERIES) || first.token == Token::LParen);
    is_query.then(|| query(cursor).map(Statement::Query)).transpose()
}

fn statement_set(cursor: &mut Cursor<'_>) -> Result<Statement> {
    let mut inserts = Vec::new();
    while inserts.is_empty() || !cursor.eat("END") {
        if !cursor.sees("INSERT") {
            return Err(cursor.expected(if inserts.is_empty() { "INSERT" } else { "INSERT or END" }));
        }
        inserts.push(insert(cursor)?);
        cursor.expect_token(&Token::SemiColon)?;
    }
    Ok(Statement::Insert(inserts))
}

pub(super) fn insert(cursor: &mut Cursor<'_>) -> Result<Insert> {
    cursor.expect("INSERT")?;
    if cursor.sees("OVERWRITE") {
        return Err(cursor.unsupported("INSERT OVERWRITE", "use INSERT INTO with a new path, or after TRUNCATE"));
    }
    cursor.expect("INTO")?;
    let table = cursor.object_name()?;
    let mut options = cursor.hinted_options()?;
    if cursor.eat("PARTITION") {
        options.extend(cursor.list(static_partition)?);
    }
    let columns = column_names(cursor)?;
    Ok(Insert { table, columns, query: query(cursor)?, options })
}

fn static_partition(cursor: &mut Cursor<'_>) -> Result<(String, String)> {
    let key = format!("{STATIC_PARTITION}{}", cursor.name()?.text);
    cursor.expect_token(&Token::Eq)?;
    let sign = if cursor.eat_token(&Token::Minus) { "-" } else { "" };
    if !sign.is_empty() || matches!(cursor.peek(), Some(Token::Number(..))) {
        let Some(Token::Number(digits, _)) = cursor.peek() else { return Err(cursor.expected("a number")) };
        cursor.take(1);
        return Ok((key, format!("{sign}{digits}")));
    }
    match ["true", "false", "DATE", "TIME", "TIMESTAMP"].into_iter().find(|word| cursor.eat(word)) {
        Some(truth @ ("true" | "false")) => Ok((key, truth.to_owned())),
        _ => Ok((key, cursor.string()?)),
    }
}

pub(super) fn column_names(cursor: &mut Cursor<'_>) -> Result<Vec<Name>> {
    match cursor.rest {
        [open, next, ..] if open.token == Token::LParen && next.token != Token::LParen && !next.is_any(&QUERIES) => {
            cursor.list(Cursor::name)
        }
        _ => Ok(Vec::new()),
    }
}

fn query(cursor: &mut Cursor<'_>) -> Result<Query> {
    let lexemes = cursor.take_until(|next| next.token == Token::SemiColon);
    if lexemes.is_empty() {
        return Err(cursor.expected("a query"));
    }
    cursor.query(lexemes)
}

/// The query of a definition.
pub(super) fn stored_query(cursor: &mut Cursor<'_>, what: &str, name: &Name) -> Result<Query> {
    Some(query(cursor)?)
        .filter(|query| query.parameters == 0)
        .ok_or_else(|| invalid(format!("{what} cannot have parameters")).at(name.location()))
}

fn kind(cursor: &mut Cursor<'_>) -> Result<ObjectKind> {
    if cursor.sees("CATALOG") || cursor.sees("SCHEMA") {
        let word = if cursor.sees("CATALOG") { "CATALOG" } else { "SCHEMA" };
        return Err(cursor.unsupported(word, "a grid has one catalogue; CREATE DATABASE divides it"));
    }
    if cursor.sees("FUNCTION") || cursor.sees("SYSTEM FUNCTION") {
        return Err(cursor
            .unsupported("FUNCTION in this statement", "use CREATE FUNCTION, DROP FUNCTION or SHOW USER FUNCTIONS"));
    }
    Ok(match cursor.choose(&["TABLE", "VIEW", "MATERIALIZED VIEW"])? {
        "TABLE" => ObjectKind::Table,
        "VIEW" => ObjectKind::View,
        _ => ObjectKind::MaterializedView,
    })
}

fn create(cursor: &mut Cursor<'_>) -> Result<Statement> {
    let must_exist = cursor.sees("REPLACE TABLE") && cursor.eat("REPLACE");
    let or_replace = must_exist || cursor.eat("OR REPLACE");
    let temporary = cursor.eat("TEMPORARY");
    let kind = kind(cursor)?;
    let if_not_exists = cursor.eat("IF NOT EXISTS");
    let (database, name) = cursor.qualified_name()?;
    let (name, mut prefix, mut order) = (name.within(database.as_ref()), None, Vec::new());
    let definition = if kind == ObjectKind::Table {
        let has_only_names = matches!(cursor.rest.get(2).map(|it| &it.token), Some(Token::Comma | Token::RParen));
        if has_only_names && Cursor::new("", cursor.rest).take_until(|next| next.is("AS")).len() < cursor.rest.len() {
            order = column_names(cursor)?;
        }
        Definition::Table(table::parse(cursor)?)
    } else {
        let columns = column_names(cursor)?;
        table::comment(cursor)?;
        if kind == ObjectKind::MaterializedView && cursor.eat("WITH") {
            for (key, value) in cursor.options(false)? {
                if key.text != "redis.prefix" {
                    return Err(invalid("the only option of a materialized view is 'redis.prefix'").at(key.location()));
                }
                prefix = Some(value);
            }
        }
        cursor.expect("AS")?;
        let query = stored_query(cursor, "a view", &name)?;
        match kind {
            ObjectKind::View => Definition::View { columns, query },
            _ => Definition::MaterializedView { columns, query },
        }
    };
    let create = Create { name, temporary, if_not_exists, or_replace, definition };
    let statement = match prefix {
        None if must_exist || !order.is_empty() || cursor.sees("AS") => {
            cursor.expect("AS")?;
            let query = stored_query(cursor, "CREATE TABLE AS", &create.name)?;
            CatalogStatement::CreateAs { create, order, query, must_exist }.into()
        }
        Some(prefix) => super::Grid::CreateWithHashes(create, prefix).into(),
        None => Statement::Create(create),
    };
    Ok(statement.within(database))
}

fn show(cursor: &mut Cursor<'_>) -> Result<Statement> {
    Ok(Statement::Show(if cursor.eat("JOBS") || cursor.eat("PIPELINES") {
        Show::Jobs
    } else if cursor.eat("CREATE") {
        kind(cursor)?;
        Show::Create(cursor.object_name()?)
    } else {
        let mut words = vec![key(cursor)?];
        while !cursor.rest.is_empty() {
            words.push(key(cursor)?);
        }
        Show::Setting(words.join(" "))
    }))
}

fn set(cursor: &mut Cursor<'_>) -> Result<Statement> {
    if cursor.rest.is_empty() {
        return Ok(Statement::Set(None));
    }
    let _ = cursor.eat("SESSION") || cursor.eat("LOCAL");
    let key = if cursor.eat("TIME ZONE") {
        "timezone".to_owned()
    } else {
        let key = key(cursor)?;
        if !cursor.eat("TO") {
            cursor.expect_token(&Token::Eq)?;
        }
        key
    };
    let mut values = vec![value(cursor)?];
    while cursor.eat_token(&Token::Comma) {
        values.push(value(cursor)?);
    }
    Ok(Statement::Set(Some((key, values.join(", ")))))
}

/// A setting's name: a string, or words joined by dots and hyphens.
fn key(cursor: &mut Cursor<'_>) -> Result<String> {
    if let Ok(key) = cursor.string() {
        return Ok(key);
    }
    let mut key = cursor.name()?.text;
    while let Some(joint @ (Token::Period | Token::Minus)) = cursor.peek() {
        cursor.take(1);
        key.push_str(&joint.to_string());
        key.push_str(&cursor.name()?.text);
    }
    Ok(key)
}

fn value(cursor: &mut Cursor<'_>) -> Result<String> {
    match cursor.take_until(|next| next.token == Token::Comma) {
        [] => Err(cursor.expected("a value")),
        [only] => Ok(match &only.token {
            Token::SingleQuotedString(text) | Token::UnicodeStringLiteral(text) => text.clone(),
            Token::Word(word) => word.value.clone(),
            token => token.to_string(),
        }),
        [first, .., last] => Ok(cursor.text[first.bytes.start..last.bytes.end].to_owned()),
    }
}
