//! The parser of Keystead's SQL, in Flink's dialect: statements are parsed here, queries and expressions by sqlparser.

#![allow(missing_docs, reason = "most public items serve only the crates above")]

mod alter;
pub mod calls;
mod catalog;
mod cursor;
pub mod databases;
mod dialect;
mod functions;
mod indexes;
mod json;
mod lexer;
mod limits;
mod lookup;
mod names;
mod query;
mod scope;
mod script;
mod secrets;
mod statements;
mod table;
#[cfg(test)]
mod tests;
mod translate;
mod type_names;
mod types;
mod writes;

pub use alter::{Alteration, Change, Place};
pub use catalog::{CatalogStatement, Listing, Pattern};
pub use dialect::ALTERNATIVES;
pub use functions::FunctionStatement;
pub use indexes::IndexStatement;
pub use lexer::compact;
pub use limits::{MAX_NESTING, MAX_OPERATORS, MAX_STATEMENT_BYTES, MAX_VIEW_DEPTH, check_backtracking, on_large_stack};
pub use lookup::{Lookup, column_name};
pub use names::{Name, invalid, quoted, refuse, string, unknown};
pub use query::{Query, Size};
pub use scope::{Scope, Written};
pub use script::{is_complete, split};
pub use statements::STATIC_PARTITION;
pub use table::{ColumnKind, Feature, Inherit, MAX_COLUMNS, TableSyntax};
pub use translate::{INPUT, KEYS, ORDER, WITHIN};
pub use type_names::{mask, sql_type};
pub use types::parse_type;
pub use writes::{Copy, Grid, GridStatement, Subscribe, Verb, Write};

use keystead_stream::Result;
use std::fmt;

/// One statement.
#[derive(Clone, Debug)]
pub enum Statement {
    /// `SELECT`, `VALUES` or `WITH`.
    Query(Query),
    /// One `INSERT`, or those of a statement set.
    Insert(Vec<Insert>),
    /// `EXPLAIN` of a query or of inserts.
    Explain(Box<Statement>),
    /// `CREATE` of a table or view.
    Create(Create),
    /// `DROP`.
    Drop {
        /// What it must be.
        kind: ObjectKind,
        /// Its name.
        name: Name,
        /// Whether it may be missing.
        if_exists: bool,
        /// Whether it belongs to the session.
        temporary: bool,
    },
    /// `SHOW`.
    Show(Show),
    /// `DESCRIBE`.
    Describe(Name),
    /// `SET` of a key and a value. Without them it lists the settings.
    Set(Option<(String, String)>),
    /// `RESET` of one setting or of all.
    Reset(Option<String>),
    /// `STOP JOB`.
    StopJob {
        /// The pipeline's name.
        job: String,
        /// Whether a savepoint is taken first.
        with_savepoint: bool,
        /// Whether open windows are closed first.
        with_drain: bool,
    },
    /// `CREATE SAVEPOINT FOR JOB`.
    CreateSavepoint {
        /// The pipeline's name.
        job: String,
        /// The directory, if one is given.
        path: Option<String>,
    },
    /// A statement that clients send to manage their connection, such as `BEGIN`: its first word in upper case.
    Transaction(String),
    /// `UPDATE`, `DELETE`, `FLUSH` and the other statements for tables of the grid.
    Grid(GridStatement),
}

impl Statement {
    /// The queries whose rows it returns, stores or defines.
    pub fn queries(&self) -> Vec<&Query> {
        match self {
            Statement::Query(query) => vec![query],
            Statement::Insert(inserts) => inserts.iter().map(|insert| &insert.query).collect(),
            Statement::Explain(explained) => explained.queries(),
            Statement::Create(create) => Vec::from_iter(create.query()),
            Statement::Grid(GridStatement(grid)) => match &**grid {
                Grid::Write(Write {
                    verb: Verb::Insert { query, .. } | Verb::Update(query) | Verb::Delete(query),
                    ..
                }) => {
                    vec![query]
                }
                Grid::CreateWithHashes(create, _) => Vec::from_iter(create.query()),
                Grid::Catalog(statement) => match &**statement {
                    CatalogStatement::Within(_, statement) => statement.queries(),
                    CatalogStatement::CreateAs { query, .. }
                    | CatalogStatement::Alter { alteration: Alteration::Query(query), .. } => vec![query],
                    _ => Vec::new(),
                },
                _ => Vec::new(),
            },
            _ => Vec::new(),
        }
    }
}

/// What a catalogue entry is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObjectKind {
    /// A table of a connector.
    Table,
    /// A named query.
    View,
    /// A query whose result a pipeline keeps up to date.
    MaterializedView,
}

impl fmt::Display for ObjectKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ObjectKind::Table => "table",
            ObjectKind::View => "view",
            ObjectKind::MaterializedView => "materialized view",
        })
    }
}

/// What `SHOW` shows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Show {
    /// Tables and views.
    Tables,
    /// Views.
    Views,
    /// Functions.
    Functions,
    /// Pipelines.
    Jobs,
    /// The statement that creates a table or view.
    Create(Name),
    /// The setting that these words name.
    Setting(String),
}

/// `INSERT INTO`.
#[derive(Clone, Debug)]
pub struct Insert {
    /// The target.
    pub table: Name,
    /// The columns that are written; none means all.
    pub columns: Vec<Name>,
    /// The rows.
    pub query: Query,
    /// The options of the target's `OPTIONS` hint, and the values of its `PARTITION` clause.
    pub options: Vec<(String, String)>,
}

/// `CREATE`.
#[derive(Clone, Debug)]
pub struct Create {
    /// The name of the new entry.
    pub name: Name,
    /// Whether it lasts only as long as the session.
    pub temporary: bool,
    /// Whether an existing entry is kept.
    pub if_not_exists: bool,
    /// Whether an existing entry is replaced.
    pub or_replace: bool,
    /// What it is.
    pub definition: Definition,
}

impl Create {
    pub fn replacing(name: &Name, definition: Definition) -> Create {
        Create { name: name.clone(), temporary: false, if_not_exists: false, or_replace: true, definition }
    }

    fn query(&self) -> Option<&Query> {
        match &self.definition {
            Definition::Table(_) => None,
            Definition::View { query, .. } | Definition::MaterializedView { query, .. } => Some(query),
        }
    }

    /// What it creates.
    pub fn kind(&self) -> ObjectKind {
        match self.definition {
            Definition::Table(_) => ObjectKind::Table,
            Definition::View { .. } => ObjectKind::View,
            Definition::MaterializedView { .. } => ObjectKind::MaterializedView,
        }
    }
}

/// The body of a `CREATE`.
#[derive(Clone, Debug)]
pub enum Definition {
    /// A table.
    Table(TableSyntax),
    /// A view.
    View {
        /// Names for the query's columns, if given.
        columns: Vec<Name>,
        /// Its query.
        query: Query,
    },
    /// A materialized view.
    MaterializedView {
        /// Names for the query's columns, if given.
        columns: Vec<Name>,
        /// Its query.
        query: Query,
    },
}

/// Parses a script. Positions in errors count from its start.
pub fn parse(text: &str) -> Result<Vec<Statement>> {
    let pieces = script::pieces(text)?;
    on_large_stack(|| pieces.iter().map(|piece| statements::parse(piece.text, piece.start, Scope::default())).collect())
}
