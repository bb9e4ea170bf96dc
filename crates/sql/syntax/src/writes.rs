//! The statements for tables of the grid, in Postgres' grammar.

use super::cursor::Cursor;
use super::lexer::Lexeme;
use super::names::{Name, invalid, position};
use super::statements::{column_names, insert};
use super::{
    CatalogStatement, FunctionStatement, IndexStatement, Insert, ObjectKind, Query, Statement, functions, indexes,
};
use datafusion::sql::sqlparser::tokenizer::Token;
use keystead_sql_tables::copy::{Format, Options};
use keystead_stream::Result;

/// A statement about tables of the grid.
#[derive(Clone, Debug)]
pub struct GridStatement(pub Box<Grid>);

#[derive(Clone, Debug)]
pub enum Grid {
    Write(Write),
    Copy(Copy),
    Truncate(Vec<Name>),
    /// A materialized view, and the prefix of its Redis keys.
    CreateWithHashes(super::Create, String),
    Catalog(Box<CatalogStatement>),
    /// `DROP` of several objects, or with `CASCADE`.
    Drop {
        kind: ObjectKind,
        names: Vec<Name>,
        if_exists: bool,
        cascades: bool,
    },
    /// Of one view, or of all.
    Flush(Option<Name>),
    ShowDependencies,
    Index(IndexStatement),
    Function(FunctionStatement),
    ShowUserFunctions,
    Subscribe(Subscribe),
}

#[derive(Clone, Debug)]
pub struct Subscribe {
    pub table: Name,
    /// Selects its rows.
    pub query: Query,
    pub token: Option<String>,
    pub has_snapshot: bool,
    pub shows_progress: bool,
}

impl GridStatement {
    pub fn subscription(&self) -> Option<&Subscribe> {
        if let Grid::Subscribe(subscribe) = &*self.0 { Some(subscribe) } else { None }
    }
}

impl Grid {
    /// Whether it changes nothing, and so may be run to learn its columns.
    pub fn only_shows(&self) -> bool {
        matches!(self, Grid::ShowDependencies | Grid::ShowUserFunctions | Grid::Index(IndexStatement::Show(_)))
            || matches!(self, Grid::Catalog(it) if matches!(**it, CatalogStatement::Show(..)))
    }

    pub fn only_reads(&self) -> bool {
        self.only_shows()
            || matches!(self, Grid::Flush(_) | Grid::Subscribe(_))
            || matches!(self, Grid::Catalog(it) if matches!(**it, CatalogStatement::Use(_)))
    }
}

#[derive(Clone, Debug)]
pub struct Copy {
    pub table: Name,
    pub columns: Vec<Name>,
    pub options: Options,
}

/// `INSERT`, `UPDATE` or `DELETE`. Each expression is a query that selects it.
#[derive(Clone, Debug)]
pub struct Write {
    pub table: Name,
    pub alias: Option<Name>,
    pub verb: Verb,
    /// `SET` and `WHERE`, also those of `ON CONFLICT DO UPDATE`.
    pub assignments: Vec<(Name, Query)>,
    pub filter: Option<Query>,
    pub returning: Option<Query>,
}

#[derive(Clone, Debug)]
pub enum Verb {
    /// `conflict` has the columns of `ON CONFLICT`, which may be none.
    Insert {
        columns: Vec<Name>,
        query: Query,
        conflict: Option<Vec<Name>>,
    },
    /// Each has the query of the rows that it changes.
    Update(Query),
    Delete(Query),
}

impl From<Grid> for Statement {
    fn from(statement: Grid) -> Self {
        Statement::Grid(GridStatement(Box::new(statement)))
    }
}

impl Write {
    fn new(table: Name, alias: Option<Name>, verb: Verb) -> Self {
        Write { table, alias, verb, assignments: Vec::new(), filter: None, returning: None }
    }

    pub fn of(insert: &Insert) -> Self {
        let Insert { table, columns, query, .. } = insert.clone();
        Write::new(table, None, Verb::Insert { columns, query, conflict: None })
    }

    pub fn in_statement(statement: &Statement) -> Option<Self> {
        match statement {
            Statement::Insert(inserts) if inserts.len() == 1 => Some(Write::of(&inserts[0])),
            Statement::Grid(GridStatement(grid)) => {
                if let Grid::Write(write) = &**grid {
                    Some(write.clone())
                } else {
                    None
                }
            }
            _ => None,
        }
    }

    pub fn tag(&self) -> &'static str {
        match self.verb {
            Verb::Insert { .. } => "INSERT",
            Verb::Update(_) => "UPDATE",
            Verb::Delete(_) => "DELETE",
        }
    }

    pub fn query(&self) -> &Query {
        let (Verb::Insert { query, .. } | Verb::Update(query) | Verb::Delete(query)) = &self.verb;
        query
    }

    pub fn parameters(&self) -> usize {
        let parts = self.assignments.iter().map(|(_, value)| value).chain(&self.filter).chain(&self.returning);
        parts.map(|query| query.parameters).fold(self.query().parameters, usize::max)
    }
}

/// `None` if the statement is of another kind.
pub(super) fn parse(cursor: &mut Cursor<'_>) -> Result<Option<Grid>> {
    Ok(Some(if cursor.sees("INSERT INTO") && has_clauses(cursor) {
        Grid::Write(upsert(cursor)?)
    } else if cursor.eat("UPDATE") {
        Grid::Write(change(cursor, true)?)
    } else if cursor.eat("DELETE") {
        cursor.expect("FROM")?;
        Grid::Write(change(cursor, false)?)
    } else if cursor.eat("TRUNCATE") {
        cursor.eat("TABLE");
        let names = names(cursor, Cursor::object_name)?;
        // These are about foreign keys, which no table has.
        let _ = cursor.eat("CASCADE") || cursor.eat("RESTRICT");
        Grid::Truncate(names)
    } else if cursor.eat("COPY") {
        Grid::Copy(copy(cursor)?)
    } else if cursor.eat("FLUSH") {
        Grid::Flush(cursor.peek().map(|_| cursor.object_name()).transpose()?)
    } else if cursor.eat("SUBSCRIBE") {
        Grid::Subscribe(subscribe(cursor)?)
    } else if cursor.eat("SHOW DEPENDENCIES") {
        Grid::ShowDependencies
    } else if let Some(statement) = functions::parse(cursor)? {
        Grid::Function(statement)
    } else {
        return Ok(indexes::parse(cursor)?.map(Grid::Index));
    }))
}

pub(super) fn names<'a>(cursor: &mut Cursor<'a>, name: fn(&mut Cursor<'a>) -> Result<Name>) -> Result<Vec<Name>> {
    let mut names = vec![name(cursor)?];
    while cursor.eat_token(&Token::Comma) {
        names.push(name(cursor)?);
    }
    Ok(names)
}

/// Flink does not reserve the clauses' words, so an `INSERT` that is valid without them keeps its meaning.
fn has_clauses(cursor: &Cursor<'_>) -> bool {
    cursor.rest.iter().any(|next| next.is_any(&["CONFLICT", "RETURNING"]))
        && insert(&mut Cursor::new(cursor.text, cursor.rest)).is_err()
}

fn upsert(cursor: &mut Cursor<'_>) -> Result<Write> {
    cursor.expect("INSERT INTO")?;
    let (table, alias) = target(cursor, false)?;
    let (columns, all) = (column_names(cursor)?, cursor.rest);
    loop {
        cursor.take_until(|next| next.is_any(&["ON", "RETURNING"]));
        if cursor.sees("ON CONFLICT") || !cursor.eat("ON") {
            break;
        }
    }
    let query = cursor.query(&all[..all.len() - cursor.rest.len()])?;
    let conflict = cursor.eat("ON CONFLICT").then(|| column_names(cursor)).transpose()?;
    // The primary key is a table's only constraint.
    if conflict.is_some() && cursor.eat("ON CONSTRAINT") {
        cursor.name()?;
    }
    if cursor.sees("DO ERROR") || cursor.sees("DO DEDUPLICATE") {
        return Err(cursor.unsupported("this ON CONFLICT", "leave it out; a job's sink works as with DO DEDUPLICATE"));
    }
    let updates = conflict.is_some() && cursor.choose(&["DO NOTHING", "DO UPDATE"])? == "DO UPDATE";
    let mut write = Write::new(table, alias, Verb::Insert { columns, query, conflict });
    if updates {
        write.assignments = assignments(cursor)?;
        write.filter = cursor.eat("WHERE").then(|| expression(cursor, &["RETURNING"])).transpose()?;
    }
    Ok(Write { returning: returning(cursor)?, ..write })
}

fn target(cursor: &mut Cursor<'_>, may_omit_as: bool) -> Result<(Name, Option<Name>)> {
    let (database, table) = cursor.qualified_name()?;
    if !cursor.hinted_options()?.is_empty() {
        return Err(
            cursor.unsupported("an OPTIONS hint in this statement", "create a temporary table with the options")
        );
    }
    let is_alias = |next: &Lexeme| may_omit_as && !next.is_any(&["SET", "WHERE", "USING", "RETURNING"]);
    let has_alias = cursor.eat("AS") || cursor.rest.first().is_some_and(is_alias);
    let alias = has_alias.then(|| cursor.name()).transpose()?.or_else(|| database.as_ref().map(|_| table.clone()));
    Ok((table.within(database.as_ref()), alias))
}

fn change(cursor: &mut Cursor<'_>, is_update: bool) -> Result<Write> {
    let before = cursor.rest;
    let (table, alias) = target(cursor, true)?;
    let mut selected = before[..before.len() - cursor.rest.len()].to_vec();
    let assignments = if is_update { assignments(cursor)? } else { Vec::new() };
    if cursor.sees("USING") {
        return Err(cursor.unsupported("DELETE ... USING", "use WHERE with IN or EXISTS"));
    }
    let (before, anonymous) = (cursor.rest, cursor.anonymous);
    let filter = cursor.eat("WHERE").then(|| expression(cursor, &["RETURNING"])).transpose()?;
    selected.extend_from_slice(&before[..before.len() - cursor.rest.len()]);
    // The parameters of the filter are numbered a second time.
    cursor.anonymous = anonymous;
    let rows = select(cursor, &[Token::Mul, Token::make_keyword("FROM")], &selected)?;
    let verb = if is_update { Verb::Update(rows) } else { Verb::Delete(rows) };
    Ok(Write { table, alias, verb, assignments, filter, returning: returning(cursor)? })
}

/// The query of `SELECT`, `start` and these tokens.
fn select(cursor: &mut Cursor<'_>, start: &[Token], lexemes: &[Lexeme]) -> Result<Query> {
    let first = lexemes.first().ok_or_else(|| invalid("expected an expression"))?;
    let start = [Token::make_keyword("SELECT")].into_iter().chain(start.iter().cloned());
    let all = start.map(|token| Lexeme { token, hint: None, ..first.clone() }).chain(lexemes.iter().cloned());
    cursor.query(&Vec::from_iter(all))
}

fn expression(cursor: &mut Cursor<'_>, ends: &[&str]) -> Result<Query> {
    let at = position(cursor.here());
    let lexemes = cursor.take_until(|next| next.token == Token::Comma || next.is_any(ends));
    let query = select(cursor, &[], lexemes)?;
    if query.expression().is_none() || query.items().is_none() {
        return Err(invalid("expected one expression").with_remedy("select the rows with WHERE and a subquery").at(at));
    }
    Ok(query)
}

fn assignments(cursor: &mut Cursor<'_>) -> Result<Vec<(Name, Query)>> {
    cursor.expect("SET")?;
    let mut all = Vec::new();
    while all.is_empty() || cursor.eat_token(&Token::Comma) {
        let column = cursor.name()?;
        cursor.expect_token(&Token::Eq)?;
        all.push((column, expression(cursor, &["WHERE", "RETURNING"])?));
    }
    Ok(all)
}

fn returning(cursor: &mut Cursor<'_>) -> Result<Option<Query>> {
    cursor.eat("RETURNING").then(|| cursor.take(usize::MAX)).map(|items| select(cursor, &[], items)).transpose()
}

fn subscribe(cursor: &mut Cursor<'_>) -> Result<Subscribe> {
    cursor.eat("TO");
    if cursor.peek() == Some(&Token::LParen) {
        return Err(cursor.unsupported("SUBSCRIBE to a query", "create a materialized view, and subscribe to that"));
    }
    let (before, table) = (cursor.rest, cursor.object_name()?);
    let named = &before[..before.len() - cursor.rest.len()];
    let query = select(cursor, &[Token::Mul, Token::make_keyword("FROM")], named)?;
    let token = cursor.eat("FROM").then(|| cursor.string()).transpose()?;
    let has_snapshot = token.is_some() || !cursor.eat("WITHOUT SNAPSHOT");
    Ok(Subscribe { table, query, token, has_snapshot, shows_progress: cursor.eat("WITH PROGRESS") })
}

fn copy(cursor: &mut Cursor<'_>) -> Result<Copy> {
    let refused = cursor.unsupported("COPY other than FROM STDIN", "use psql's \\copy, or a filesystem table");
    let Ok(table) = cursor.object_name() else { return Err(refused) };
    let (columns, mut options) = (column_names(cursor)?, Options::default());
    if !cursor.eat("FROM STDIN") {
        return Err(refused);
    }
    cursor.eat("WITH");
    if cursor.peek() == Some(&Token::LParen) {
        cursor.list(|cursor| copy_option(cursor, &mut options))?;
    }
    while !cursor.rest.is_empty() {
        copy_option(cursor, &mut options)?;
    }
    Ok(Copy { table, columns, options })
}

fn copy_option(cursor: &mut Cursor<'_>, options: &mut Options) -> Result<()> {
    const NAMES: [&str; 9] = ["FORMAT", "CSV", "BINARY", "HEADER", "DELIMITER", "QUOTE", "NULL", "ENCODING", "FREEZE"];
    let (at, name) = (position(cursor.here()), cursor.choose(&NAMES)?);
    cursor.eat("AS");
    let given = cursor.rest.first().filter(|next| name == "FORMAT" || !next.is_any(&NAMES));
    let value = given.and_then(|next| match &next.token {
        Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) | Token::Number(text, _) => Some(text),
        Token::Word(word) => Some(&word.value),
        _ => None,
    });
    cursor.take(usize::from(value.is_some()));
    let byte =
        value.filter(|text| text.len() == 1 && !text.contains(['\n', '\r', '\\'])).map(|text| text.as_bytes()[0]);
    match (name, value.map(|text| text.to_lowercase()).as_deref()) {
        ("CSV", None) | ("FORMAT", Some("csv")) => options.format = Format::Csv,
        ("BINARY", None) | ("FORMAT", Some("binary")) => options.format = Format::Binary,
        ("FORMAT", Some("text")) => options.format = Format::Text,
        ("HEADER", None | Some("true" | "on" | "1")) => options.has_header = true,
        ("HEADER", Some("false" | "off" | "0")) | ("ENCODING", Some("utf8" | "utf-8")) | ("FREEZE", _) => {}
        ("DELIMITER", _) if byte.is_some() => options.delimiter = byte,
        ("QUOTE", _) if byte.is_some() => options.quote = byte,
        ("NULL", Some(_)) => options.null = value.cloned(),
        _ => return Err(invalid(format!("this value of the option {name} is not supported")).at(at)),
    }
    Ok(())
}
