//! Starts a statement: by its cached plan, here if it manages the connection, or else in the session.

use super::connection::Connection;
use super::values::{self, Arguments};
use super::wire::{Failure, Result};
use super::{Client, Command, Running};
use crate::Type;
use crate::codec::Field;
use crate::syntax::{Control, Parser};
use keystead_sql_streaming::budget::within;
use keystead_sql_tables::plan::{Cached, Plan, Template};
use pgwire::messages::PgWireBackendMessage as Backend;
use pgwire::messages::response::EmptyQueryResponse;
use std::sync::{Arc, OnceLock};

/// Drivers send these around statements, so they are read without the session.
const BLOCK_WORDS: [&str; 3] = ["begin", "commit", "rollback"];
const MAX_BLOCK_BYTES: usize = 100;

pub(super) struct Statement {
    template: Option<Template>,
    /// The text, and whether it is a query, unless it has been parsed at once.
    unparsed: Option<(String, bool)>,
    command: OnceLock<Command>,
}

impl Statement {
    fn of((template, command): (Option<Template>, Command)) -> Self {
        Statement { template, unparsed: None, command: command.into() }
    }

    pub(super) fn parameters(&self) -> usize {
        match (self.command.get(), &self.template) {
            (Some(Command::Other(command)), _) => command.parameters(),
            (_, template) => template.as_ref().map_or(0, |template| template.parameters),
        }
    }

    pub(super) fn is_query(&self) -> bool {
        match (self.command.get(), &self.unparsed) {
            (Some(Command::Other(command)), _) => command.is_query(),
            (_, unparsed) => unparsed.as_ref().is_some_and(|(_, is_query)| *is_query),
        }
    }
}

pub(super) fn unknown(sqlstate: &str, what: &str, name: &str) -> Failure {
    Failure::new(sqlstate, format!("the {what} {name:?} does not exist"))
}

fn block_command(text: &str) -> Option<Control> {
    let text = text.trim_ascii().trim_end_matches(';');
    let is_plain = text.len() <= MAX_BLOCK_BYTES && text.bytes().all(|byte| byte.is_ascii_alphabetic() || byte == b' ');
    let mut parser = is_plain.then(|| Parser::new(text))?;
    BLOCK_WORDS.iter().any(|word| parser.sees(word)).then(|| parser.control().ok())??
}

fn fields_of(plan: &Plan, formats: &[i16]) -> Result<Option<Vec<Field>>> {
    let field = |(column, is_zoned): &(_, bool)| match Field::of(column) {
        field if *is_zoned && field.ty == Type::TIMESTAMP => Field { ty: Type::TIMESTAMPTZ, ..field },
        field => field,
    };
    plan.columns.as_ref().map(|columns| values::formatted(columns.iter().map(field).collect(), formats)).transpose()
}

impl Connection {
    pub(super) fn statements_of(&mut self, text: &str) -> Result<Vec<Statement>> {
        if let Some((template, direct)) = Template::of(text).zip(self.session.direct()) {
            if let Some(plan) = direct.plans.last(&template) {
                let unparsed = Some((text.to_owned(), !plan.is_write()));
                return Ok(vec![Statement { template: Some(template), unparsed, command: OnceLock::new() }]);
            }
        } else if let Some(control) = block_command(text) {
            return Ok(vec![Statement::of((None, Command::Control(control)))]);
        }
        Ok(self.planner()?.parse(text)?.into_iter().map(Statement::of).collect())
    }

    pub(super) fn command<'a>(&mut self, statement: &'a Statement) -> Result<&'a Command> {
        if let Some(command) = statement.command.get() {
            return Ok(command);
        }
        let parsed = self.planner()?.parse(statement.unparsed.as_ref().map_or("", |(text, _)| text))?.pop();
        let (_, command) = parsed.ok_or_else(|| Failure::new("XX000", "a statement with a plan is empty"))?;
        Ok(statement.command.get_or_init(|| command))
    }

    async fn plan(&mut self, statement: &Statement) -> Result<Option<Arc<Plan>>> {
        let Some((template, direct)) = statement.template.as_ref().zip(self.session.direct()) else { return Ok(None) };
        Ok(match direct.find(template).await? {
            Cached::Plan(plan) => Some(plan),
            Cached::Unsuited => None,
            Cached::Unknown => {
                let session = self.planner()?;
                within(session.budget(), session.plan(template)).await?
            }
        })
    }

    /// The fields of a statement's result, without running it.
    pub(super) async fn fields(&mut self, statement: &Statement, arguments: &Arguments) -> Result<Option<Vec<Field>>> {
        let last =
            statement.template.as_ref().zip(self.session.direct()).and_then(|(it, direct)| direct.plans.last(it));
        if last.is_some_and(|plan| plan.columns.is_none()) {
            return Ok(None);
        } else if let Some(plan) = self.plan(statement).await? {
            return fields_of(&plan, &arguments.formats);
        }
        let Command::Other(command) = self.command(statement)? else { return Ok(None) };
        let budget = self.planner()?.budget();
        within(budget, self.session.describe(&**command, arguments, &self.transaction.settings)).await
    }

    pub(super) async fn start(&mut self, statement: &Statement, arguments: &Arguments) -> Result<Running> {
        if let Some(Command::Control(control)) = statement.command.get() {
            return self.control(control).await.map(Running::done);
        }
        self.transaction.before_statement(&mut *self.session, statement.is_query())?;
        let running = self.start_other(statement, arguments).await?;
        self.transaction.after_statement(&mut *self.session).await.map(|()| running)
    }

    async fn start_other(&mut self, statement: &Statement, arguments: &Arguments) -> Result<Running> {
        if !self.has_declined
            && let Some(plan) = self.plan(statement).await?
            && !(plan.is_write() && self.transaction.settings.is_read_only())
            && let Some((template, direct)) = statement.template.as_ref().zip(self.session.direct())
        {
            let fields = fields_of(&plan, &arguments.formats)?;
            if let Some(answer) = direct.run(&plan, template, &arguments.parameters).await? {
                return Ok(Running::of_page(Running::tag(answer.tag, answer.count), fields, answer.rows));
            }
            self.has_declined = !self.is_on_session_threads;
        }
        match self.command(statement)? {
            Command::Control(_) => Err(Failure::new("XX000", "a statement with a plan manages the connection")),
            Command::Other(command) => {
                let budget = self.planner()?.budget();
                let Connection { session, messages, writer, transaction, .. } = self;
                within(budget, session.start(&**command, arguments, Client { messages, writer, transaction })).await
            }
        }
    }

    pub(super) async fn simple_query(&mut self, text: &str) -> Result<()> {
        let statements = self.statements_of(text)?;
        if statements.is_empty() {
            return self.writer.push(Backend::EmptyQueryResponse(EmptyQueryResponse::new()));
        }
        for statement in &statements {
            let mut running = self.start(statement, &Arguments::default()).await?;
            if let Some(fields) = running.fields() {
                self.writer.push(values::description(fields))?;
            }
            running.send(&mut self.writer, usize::MAX).await?;
        }
        Ok(())
    }

    /// Returns the tag.
    async fn control(&mut self, control: &Control) -> Result<&'static str> {
        let Connection { transaction, writer, statements, portals, session, .. } = self;
        if !matches!(control, Control::End { .. } | Control::RollbackTo(_)) {
            transaction.check()?;
        }
        match control {
            Control::Begin(modes) => transaction.begin(*modes, &mut **session, writer).map(|()| "BEGIN"),
            Control::End { is_rollback, is_chained } => {
                let has_committed = transaction.end((*is_rollback, *is_chained), &mut **session, writer).await?;
                Ok(if has_committed { "COMMIT" } else { "ROLLBACK" })
            }
            Control::Savepoint(name) => transaction.savepoint(name).map(|()| "SAVEPOINT"),
            Control::Release(name) => transaction.release(name).map(|()| "RELEASE"),
            Control::RollbackTo(name) => transaction.roll_back_to(name, writer).map(|()| "ROLLBACK"),
            Control::SetTransaction(modes) => transaction.set(*modes, false, writer).map(|()| "SET"),
            Control::SetCharacteristics(modes) => transaction.set(*modes, true, writer).map(|()| "SET"),
            Control::SetToDefault { key, is_local } => {
                Ok(transaction.settings.set(key, None, *is_local).map(|()| "SET")?)
            }
            Control::Deallocate(Some(name)) => {
                // Without quotes the name has lost its case.
                let is_meant = |other: &&String| other.eq_ignore_ascii_case(name) && statements.contains_key(*other);
                let found = [name].into_iter().chain(statements.keys()).find(is_meant).cloned();
                found.and_then(|found| statements.remove(&found));
                Ok("DEALLOCATE")
            }
            Control::Deallocate(None) => {
                statements.clear();
                Ok("DEALLOCATE ALL")
            }
            Control::Close(Some(name)) => {
                portals.remove(name).map(|_| "CLOSE CURSOR").ok_or_else(|| unknown("34000", "portal", name))
            }
            Control::Close(None) => {
                portals.clear();
                Ok("CLOSE CURSOR ALL")
            }
            Control::DiscardAll => {
                statements.clear();
                transaction.settings.reset();
                session.discard(true);
                Ok("DISCARD ALL")
            }
            Control::DiscardTemporary => {
                session.discard(false);
                Ok("DISCARD TEMP")
            }
            Control::NothingToReset(tag) => Ok(tag),
        }
    }
}
