//! Prepared statements and portals.

use super::connection::Connection;
use super::statements::{Statement, unknown};
use super::values::{self, Arguments};
use super::wire::{Failure, Result};
use super::{Command, Running};
use crate::Type;
use crate::codec::Field;
use crate::syntax::Parser;
use keystead_sql_streaming::budget::within;
use pgwire::messages::PgWireBackendMessage as Backend;
use pgwire::messages::data::{NoData, ParameterDescription};
use pgwire::messages::extendedquery::{
    self as extended, Bind, Close, Describe, Execute, Parse, TARGET_TYPE_BYTE_STATEMENT,
};
use pgwire::messages::response::EmptyQueryResponse;
use std::collections::BTreeMap;
use std::sync::Arc;

const MAX_STATEMENTS: usize = 1_024;
const MAX_PORTALS: usize = 16;

pub(super) struct Prepared {
    /// `None` for an empty query.
    statement: Option<Arc<Statement>>,
    types: Vec<Type>,
    /// The statement's text, for as long as some of the types may still be inferred.
    uninferred: Option<String>,
    /// The result's fields, once the client has been told them.
    described: Option<Arc<[Field]>>,
}

pub(super) struct Portal {
    statement: Option<Arc<Statement>>,
    arguments: Arguments,
    described: Option<Arc<[Field]>>,
    running: Option<Running>,
}

impl Portal {
    /// Whether its further rows come from the session's threads.
    pub(super) fn computes_rows(&self) -> bool {
        self.running.as_ref().is_some_and(Running::has_pages)
    }
}

/// Adds a named statement or portal, or replaces the unnamed one.
fn insert<T>(all: &mut BTreeMap<String, T>, name: Option<&String>, new: T, what: &str, most: usize) -> Result<()> {
    match name {
        Some(name) if all.contains_key(name) => Err(Failure::new("42P05", format!("the {what} {name:?} exists"))),
        Some(_) if all.len() >= most => Err(Failure::new("54000", format!("a connection has at most {most} {what}s"))),
        name => {
            all.insert(name.cloned().unwrap_or_default(), new);
            Ok(())
        }
    }
}

impl Connection {
    fn prepared(&mut self, name: &str) -> Result<&mut Prepared> {
        self.statements.get_mut(name).ok_or_else(|| unknown("26000", "prepared statement", name))
    }

    async fn infer(&mut self, name: &str) -> Result<()> {
        let Prepared { statement: Some(statement), uninferred: Some(text), types, .. } = self.prepared(name)? else {
            return Ok(());
        };
        let (statement, text, mut types) = (statement.clone(), text.clone(), types.clone());
        let budget = self.planner()?.budget();
        // Casts tell `timestamptz` from `timestamp`.
        values::complete(&mut types, &Parser::new(&text).cast_parameters());
        if let Command::Other(command) = self.command(&statement)? {
            within(budget, self.session.infer(&**command, &mut types, &self.transaction.settings)).await?;
        }
        let prepared = self.prepared(name)?;
        (prepared.types, prepared.uninferred) = (types, None);
        Ok(())
    }

    pub(super) fn parse(&mut self, parse: &Parse) -> Result<()> {
        let mut statements = self.statements_of(&parse.query)?;
        if statements.len() > 1 {
            return Err(Failure::new("42601", "cannot insert multiple commands into a prepared statement"));
        }
        let statement = statements.pop().map(Arc::new);
        let count = statement.as_ref().map_or(0, |statement| statement.parameters()).max(parse.type_oids.len());
        let given = |at: usize| parse.type_oids.get(at).copied().and_then(Type::from_oid);
        let types: Vec<Type> = (0..count.min(u16::MAX.into())).map(|at| given(at).unwrap_or(Type::UNKNOWN)).collect();
        let uninferred = types.contains(&Type::UNKNOWN).then(|| parse.query.clone());
        let prepared = Prepared { statement, types, uninferred, described: None };
        insert(&mut self.statements, parse.name.as_ref(), prepared, "prepared statement", MAX_STATEMENTS)?;
        self.writer.push(Backend::ParseComplete(extended::ParseComplete::new()))
    }

    pub(super) async fn bind(&mut self, bind: &Bind) -> Result<()> {
        let name = bind.statement_name.as_deref().unwrap_or_default();
        if values::needs_types(bind, &self.prepared(name)?.types)? {
            Box::pin(self.infer(name)).await?;
        }
        let Prepared { statement, types, described, .. } = self.prepared(name)?;
        let arguments = Arguments::read(bind, types.clone(), statement.as_deref().is_none_or(Statement::is_query))?;
        let portal = Portal { statement: statement.clone(), arguments, described: described.clone(), running: None };
        insert(&mut self.portals, bind.portal_name.as_ref(), portal, "portal", MAX_PORTALS)?;
        self.writer.push(Backend::BindComplete(extended::BindComplete::new()))
    }

    pub(super) async fn describe(&mut self, describe: &Describe) -> Result<()> {
        let name = describe.name.as_deref().unwrap_or_default();
        let fields = if describe.target_type == TARGET_TYPE_BYTE_STATEMENT {
            Box::pin(self.describe_statement(name)).await?
        } else {
            let mut portal = self.portals.remove(name).ok_or_else(|| unknown("34000", "portal", name))?;
            let described = self.describe_portal(&mut portal).await;
            self.portals.insert(name.to_owned(), portal);
            described?
        };
        self.writer.push(fields.map_or(Backend::NoData(NoData::new()), |fields| values::description(&fields)))
    }

    async fn describe_statement(&mut self, name: &str) -> Result<Option<Arc<[Field]>>> {
        self.infer(name).await?;
        let Prepared { statement, types, .. } = self.prepared(name)?;
        let (statement, arguments) = (statement.clone(), Arguments::placeholders(types));
        let fields = match statement {
            Some(statement) => self.fields(&statement, &arguments).await?.map(Arc::from),
            None => None,
        };
        self.prepared(name)?.described.clone_from(&fields);
        let oids = arguments.types.iter().map(|ty| ty.or_text().0).collect();
        self.writer.push(Backend::ParameterDescription(ParameterDescription::new(oids))).map(|()| fields)
    }

    async fn describe_portal(&mut self, portal: &mut Portal) -> Result<Option<Arc<[Field]>>> {
        portal.described = match portal.statement.clone() {
            // A query changes nothing, and starting it saves planning it twice.
            Some(statement) if statement.is_query() => self.running(portal, &statement).await?.shared_fields(),
            Some(statement) => Box::pin(self.fields(&statement, &portal.arguments)).await?.map(Arc::from),
            None => None,
        };
        Ok(portal.described.clone())
    }

    async fn running<'a>(&mut self, portal: &'a mut Portal, statement: &Statement) -> Result<&'a mut Running> {
        let running = match portal.running.take() {
            Some(running) => running,
            None => self.start(statement, &portal.arguments).await?,
        };
        Ok(portal.running.insert(running))
    }

    pub(super) async fn execute(&mut self, execute: &Execute) -> Result<()> {
        let name = execute.name.as_deref().unwrap_or_default();
        let mut portal = self.portals.remove(name).ok_or_else(|| unknown("34000", "portal", name))?;
        let most = usize::try_from(execute.max_rows).ok().filter(|most| *most > 0).unwrap_or(usize::MAX);
        let executed = self.execute_portal(&mut portal, most).await;
        self.portals.insert(name.to_owned(), portal);
        executed
    }

    async fn execute_portal(&mut self, portal: &mut Portal, most: usize) -> Result<()> {
        let Some(statement) = portal.statement.clone() else {
            return self.writer.push(Backend::EmptyQueryResponse(EmptyQueryResponse::new()));
        };
        let described = portal.described.clone();
        let running = self.running(portal, &statement).await?;
        if described.is_some_and(|told| !values::is_as_described(&told, running.fields().unwrap_or_default())) {
            return Err(Failure::new("0A000", "cached plan must not change result type"));
        }
        running.send(&mut self.writer, most).await
    }

    pub(super) fn close(&mut self, close: &Close) -> Result<()> {
        let name = close.name.as_deref().unwrap_or_default();
        match close.target_type {
            TARGET_TYPE_BYTE_STATEMENT => drop(self.statements.remove(name)),
            _ => drop(self.portals.remove(name)),
        }
        self.writer.push(Backend::CloseComplete(extended::CloseComplete::new()))
    }
}
