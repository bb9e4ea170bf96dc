//! Tells Postgres' own statements from those in Keystead's dialect.

use super::catalog;
use keystead_pg::codec::copy::Options;
use keystead_pg::query::Outline;
use keystead_pg::server::wire::{Failure, Result};
use keystead_pg::server::{self, Parsed};
use keystead_pg::settings::Settings;
use keystead_pg::syntax::{Control, CopyTo, Parser};
use keystead_sql_syntax::{self as syntax, Grid, GridStatement, Show, Statement, Written};
use keystead_sql_tables::plan::Template;

pub(super) enum Command {
    /// Parsed for the default database.
    Own(Box<Statement>, Written),
    /// A query of `pg_catalog`, in Postgres' dialect.
    Catalog(Box<catalog::Query>),
    Control(Control),
    /// Sets one of Postgres' settings, or without a value resets it.
    Set {
        key: String,
        value: Option<String>,
        is_local: bool,
    },
    /// Shows one of Postgres' settings.
    Show(String),
    CopyTo(Box<Command>, Options),
}

impl Command {
    /// A script's statements as a connection takes them.
    pub(super) fn for_connection(text: &str) -> Result<Vec<(Option<Template>, server::Command)>> {
        let convert = |(command, piece)| match command {
            Command::Control(control) => (None, server::Command::Control(control)),
            own @ Command::Own(..) => (Template::of(piece), server::Command::Other(Box::new(own))),
            other => (None, server::Command::Other(Box::new(other))),
        };
        Ok(Command::parse(text)?.into_iter().map(convert).collect())
    }

    /// Each comes with its text.
    fn parse(text: &str) -> Result<Vec<(Command, &str)>> {
        // Postgres' statements are blanked out, so that errors in the others keep their positions.
        let (mut commands, mut own, mut copied) = (Vec::new(), String::new(), 0);
        for piece in syntax::split(text)? {
            let parser = Parser::new(piece);
            let (is_local, command) = (parser.sees("set local"), Command::of_postgres(piece, parser)?);
            if command.is_some() {
                let start = piece.as_ptr().addr() - text.as_ptr().addr();
                own.push_str(&text[copied..start]);
                own.extend(piece.chars().map(|letter| if letter == '\n' { letter } else { ' ' }));
                copied = start + piece.len();
            }
            commands.push((command, is_local, piece));
        }
        let has_own = commands.iter().any(|(command, ..)| command.is_none());
        own.push_str(&text[copied..]);
        let mut own = if has_own { syntax::parse(&own)? } else { Vec::new() }.into_iter().zip(Written::all(&own)?);
        let complete = |(command, is_local, piece): (Option<_>, _, _)| {
            command.or_else(|| Some(Command::of_own(own.next()?, is_local))).map(|command| (command, piece))
        };
        Ok(commands.into_iter().filter_map(complete).collect())
    }

    fn of_postgres(text: &str, mut parser: Parser<'_>) -> Result<Option<Command>> {
        if let Some(control) = parser.control()? {
            return Ok(Some(Command::Control(control)));
        }
        if let Some(CopyTo { query, options }) = parser.copy_to()? {
            let starts_query = ["select", "with", "values", "table", "(", "subscribe"]
                .iter()
                .any(|word| Parser::new(&query).sees(word));
            let is_one_query = starts_query && syntax::split(&query)?.len() == 1;
            return match is_one_query.then(|| Command::parse(&query)).transpose()?.and_then(|mut all| all.pop()) {
                Some((query, _)) if query.is_query() => Ok(Some(Command::CopyTo(Box::new(query), options))),
                _ => Err(Failure::new("0A000", "COPY TO takes a table or one query")),
            };
        }
        Outline::of(&parser)
            .map(|outline| Ok(Command::Catalog(Box::new(catalog::Query::parse(text, parser, outline)?))))
            .transpose()
    }

    fn of_own((statement, written): (Statement, Written), is_local: bool) -> Command {
        match statement {
            Statement::Set(Some((key, value))) if Settings::knows(&key) => {
                Command::Set { key, value: Some(value), is_local }
            }
            Statement::Reset(Some(key)) if Settings::knows(&key) => Command::Set { key, value: None, is_local },
            Statement::Show(Show::Setting(key)) if Settings::knows(&key) => Command::Show(key),
            other => Command::Own(Box::new(other), written),
        }
    }
}

impl Parsed for Command {
    fn parameters(&self) -> usize {
        fn count(statement: &Statement) -> usize {
            match statement {
                Statement::Query(query) => query.parameters,
                Statement::Insert(inserts) => inserts.iter().map(|insert| insert.query.parameters).max().unwrap_or(0),
                Statement::Explain(explained) => count(explained),
                Statement::Grid(GridStatement(grid)) => {
                    if let Grid::Write(write) = &**grid {
                        write.parameters()
                    } else {
                        0
                    }
                }
                _ => 0,
            }
        }
        match self {
            Command::Own(statement, _) => count(statement),
            Command::Catalog(query) => query.own.as_ref().map_or(query.outline.parameters, Command::parameters),
            _ => 0,
        }
    }

    fn is_query(&self) -> bool {
        match self {
            Command::Own(statement, _) => match &**statement {
                Statement::Grid(grid) => grid.subscription().is_some(),
                other => matches!(other, Statement::Query(_)),
            },
            other => matches!(other, Command::Catalog(_)),
        }
    }
}
