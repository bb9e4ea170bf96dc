//! The statements about databases, and the listings that take a database or a pattern.

use super::alter::Alteration;
use super::cursor::Cursor;
use super::databases::{DEFAULT_DATABASE, is_default_qualifier};
use super::scope::no_catalog;
use super::{Create, Grid, Name, ObjectKind, Query, Show, Statement, table};
use keystead_stream::Result;

#[derive(Clone, Debug)]
pub enum CatalogStatement {
    Use(Name),
    CreateDatabase {
        name: Name,
        if_not_exists: bool,
        comment: String,
        options: Vec<(Name, String)>,
    },
    AlterDatabase(Name, Vec<(Name, String)>),
    DropDatabase {
        name: Name,
        if_exists: bool,
        cascades: bool,
    },
    /// A statement that makes an object in this database, which must exist.
    Within(Name, Statement),
    /// With the order of the columns, if it is given.
    CreateAs {
        create: Create,
        order: Vec<Name>,
        query: Query,
        must_exist: bool,
    },
    Alter {
        kind: ObjectKind,
        name: Name,
        if_exists: bool,
        alteration: Alteration,
    },
    Show(Listing, Option<Pattern>),
    Secret(keystead_sql_streaming::tables::secrets::Change),
}

#[derive(Clone, Debug)]
pub enum Listing {
    Secrets,
    Catalogs,
    CurrentCatalog,
    Databases,
    CurrentDatabase,
    Database(Name),
    Modules {
        is_full: bool,
    },
    /// Of something that a grid does not have, with the name of the column.
    Empty(&'static str),
    Objects {
        database: Name,
        only_views: bool,
    },
    Other(Statement),
}

/// `[NOT] LIKE` or `ILIKE` on a listing's first column.
#[derive(Clone, Debug)]
pub struct Pattern {
    pub text: String,
    pub is_negated: bool,
    pub ignores_case: bool,
}

impl From<CatalogStatement> for Statement {
    fn from(statement: CatalogStatement) -> Self {
        Grid::Catalog(Box::new(statement)).into()
    }
}

impl Statement {
    pub fn of_catalog(&self) -> Option<&CatalogStatement> {
        let Statement::Grid(grid) = self else { return None };
        if let Grid::Catalog(statement) = &*grid.0 { Some(statement) } else { None }
    }

    pub(super) fn within(self, database: Option<Name>) -> Statement {
        match database {
            Some(database) => CatalogStatement::Within(database, self).into(),
            None => self,
        }
    }

    /// The statement without the check of its database.
    pub fn unchecked(&self) -> &Statement {
        if let Some(CatalogStatement::Within(_, statement)) = self.of_catalog() { statement } else { self }
    }
}

/// `None` if the statement is of another kind.
pub(super) fn parse(cursor: &mut Cursor<'_>) -> Result<Option<Statement>> {
    let has_operand = cursor.rest.len() > 2;
    let statement = if has_operand && cursor.eat("USE CATALOG") {
        CatalogStatement::Use(Name { text: DEFAULT_DATABASE.to_owned(), ..catalog_name(cursor)? })
    } else if has_operand && cursor.sees("USE MODULES") {
        return Err(cursor.unsupported("USE MODULES", "leave it out: a grid has only the module core"));
    } else if cursor.eat("USE") {
        CatalogStatement::Use(cursor.database_name()?)
    } else if let Some(change) = super::secrets::parse(cursor)? {
        CatalogStatement::Secret(change)
    } else if cursor.eat("CREATE DATABASE") {
        let (if_not_exists, name, comment) =
            (cursor.eat("IF NOT EXISTS"), cursor.database_name()?, table::comment(cursor)?);
        let options = if cursor.eat("WITH") { cursor.options(false)? } else { Vec::new() };
        CatalogStatement::CreateDatabase { name, if_not_exists, comment, options }
    } else if cursor.eat("ALTER DATABASE") {
        CatalogStatement::AlterDatabase(
            cursor.database_name()?,
            cursor.expect("SET").and_then(|()| cursor.options(false))?,
        )
    } else if cursor.eat("DROP DATABASE") {
        let (if_exists, name) = (cursor.eat("IF EXISTS"), cursor.database_name()?);
        CatalogStatement::DropDatabase { name, if_exists, cascades: !cursor.eat("RESTRICT") && cursor.eat("CASCADE") }
    } else if has_operand && (cursor.eat("DESCRIBE DATABASE") || cursor.eat("DESC DATABASE")) {
        let _ = cursor.rest.len() > 1 && cursor.eat("EXTENDED");
        CatalogStatement::Show(Listing::Database(cursor.database_name()?), None)
    } else {
        let Some(listing) = listing(cursor)? else { return Ok(None) };
        match (listing, cursor.peek().map(|_| pattern(cursor)).transpose()?) {
            (Listing::Other(statement), None) => return Ok(Some(statement)),
            (listing, pattern) => CatalogStatement::Show(listing, pattern),
        }
    };
    Ok(Some(statement.into()))
}

fn catalog_name(cursor: &mut Cursor<'_>) -> Result<Name> {
    let name = cursor.name()?;
    if is_default_qualifier(&name.text) { Ok(name) } else { Err(no_catalog(&name)) }
}

fn listing(cursor: &mut Cursor<'_>) -> Result<Option<Listing>> {
    const WORDS: &str = "CATALOGS,CURRENT CATALOG,DATABASES,CURRENT DATABASE,MODULES,FULL MODULES,JARS,PROCEDURES,TABLES,\
        VIEWS,MATERIALIZED VIEWS,FUNCTIONS,USER FUNCTIONS,COLUMNS,PARTITIONS,SECRETS";
    let Some(words) =
        cursor.sees("SHOW").then(|| WORDS.split(',').find(|words| cursor.eat(&format!("SHOW {words}")))).flatten()
    else {
        return Ok(None);
    };
    let has_place = |cursor: &mut Cursor<'_>| cursor.eat("FROM") || cursor.eat("IN");
    Ok(Some(match words {
        "SECRETS" => Listing::Secrets,
        "CATALOGS" => Listing::Catalogs,
        "CURRENT CATALOG" => Listing::CurrentCatalog,
        "CURRENT DATABASE" => Listing::CurrentDatabase,
        "MODULES" | "FULL MODULES" => Listing::Modules { is_full: words != "MODULES" },
        "JARS" => Listing::Empty("jars"),
        "DATABASES" => has_place(cursor).then(|| catalog_name(cursor)).transpose().map(|_| Listing::Databases)?,
        "COLUMNS" => {
            Listing::Other(Statement::Describe(cursor.choose(&["FROM", "IN"]).and_then(|_| cursor.object_name())?))
        }
        "PARTITIONS" => return Err(cursor.unsupported("SHOW PARTITIONS", "SELECT DISTINCT the partition columns")),
        _ => match (words, has_place(cursor).then(|| cursor.database_name()).transpose()?) {
            ("PROCEDURES", _) => Listing::Empty("procedure name"),
            ("FUNCTIONS", _) => Listing::Other(Statement::Show(Show::Functions)),
            ("USER FUNCTIONS", _) => Listing::Other(Grid::ShowUserFunctions.into()),
            (_, Some(database)) => Listing::Objects { database, only_views: words != "TABLES" },
            (_, None) => Listing::Other(Statement::Show(if words == "TABLES" { Show::Tables } else { Show::Views })),
        },
    }))
}

fn pattern(cursor: &mut Cursor<'_>) -> Result<Pattern> {
    let (is_negated, ignores_case) = (cursor.eat("NOT"), cursor.choose(&["LIKE", "ILIKE"])? == "ILIKE");
    Ok(Pattern { text: cursor.string()?, is_negated, ignores_case })
}
