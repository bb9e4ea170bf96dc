//! Decides the queries that both dialects can read. A user's table, alias or function may have a name of the catalogue.

use super::catalog;
use super::command::Command;
use crate::session::Session;
use keystead_pg::query::Outline;
use keystead_pg::server::wire::{Failure, Result};
use keystead_sql_planner::Parameter;

pub(super) fn as_own(text: &str, outline: &Outline) -> Option<Command> {
    let statement = outline.may_be_own.then(|| keystead_sql_syntax::parse(text))?.ok()?.pop()?;
    Some(Command::Own(Box::new(statement), keystead_sql_syntax::Written::all(text).ok()?.pop()?))
}

/// The command that is meant. This depends on the grid's objects, so a prepared statement asks each time.
pub(super) async fn choose<'a>(
    session: &mut Session,
    command: &'a Command,
    parameters: &[Parameter],
) -> Result<&'a Command> {
    let Command::Catalog(query) = command else { return Ok(command) };
    if !query.outline.contested.is_empty() {
        let objects = Box::pin(catalog::objects(session, false)).await?;
        if let Some(name) = query.outline.contested.iter().find(|name| objects.contains_key(*name)) {
            let message = format!("a query of pg_catalog cannot read the grid's {name}; its own is pg_catalog.{name}");
            return query.own.as_ref().ok_or_else(|| Failure::new("0A000", message));
        }
    }
    let Some(own @ Command::Own(statement, written)) = &query.own else { return Ok(command) };
    let statement = &session.in_database(statement, written)?;
    Ok(if Box::pin(session.shape(statement, parameters)).await.is_ok() { own } else { command })
}
