//! Runs a Postgres client's statements and sends their results.

use super::catalog::{self, PgCatalog};
use super::settings::Settings;
use super::values;
use super::wire::{Failure, Result, Writer};
use crate::budget::Budget;
use crate::planner::Parameter;
use crate::session::{Outcome, Rows, Session};
use crate::syntax::{self, Show, Statement};
use arrow_pg::row_encoder::RowEncoder;
use datafusion::arrow::array::RecordBatch;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt, TryStreamExt};
use pgwire::api::Type;
use pgwire::api::portal::Format;
use pgwire::api::results::FieldInfo;
use pgwire::messages::PgWireBackendMessage as Backend;
use pgwire::messages::extendedquery::PortalSuspended;
use pgwire::messages::response::CommandComplete;
use std::sync::Arc;

pub(super) enum Command {
    Own(Box<Statement>),
    /// A query of `pg_catalog`, in Postgres' dialect.
    Catalog(Box<catalog::Query>),
    /// Forgets one prepared statement, or all.
    Deallocate(Option<String>),
}

impl Command {
    pub(super) fn parse(text: &str) -> Result<Vec<Command>> {
        if let Some(queries) = catalog::parse(text)? {
            return Ok(queries.into_iter().map(|query| Command::Catalog(Box::new(query))).collect());
        }
        let command = |(statement, text): (Statement, &str)| match &statement {
            Statement::Transaction(word) if word == "DEALLOCATE" || word == "DISCARD" => {
                let name = text
                    .split_whitespace()
                    .last()
                    .filter(|name| word != "DISCARD" && !name.eq_ignore_ascii_case("all"));
                Command::Deallocate(name.map(|name| name.trim_matches('"').to_owned()))
            }
            _ => Command::Own(Box::new(statement)),
        };
        let texts = syntax::split(text)?.into_iter().chain(std::iter::repeat(""));
        Ok(syntax::parse(text)?.into_iter().zip(texts).map(command).collect())
    }

    pub(super) fn parameters(&self) -> usize {
        fn count(statement: &Statement) -> usize {
            match statement {
                Statement::Query(query) => query.parameters,
                Statement::Insert(inserts) => inserts.iter().map(|insert| insert.query.parameters).max().unwrap_or(0),
                Statement::Explain(explained) => count(explained),
                _ => 0,
            }
        }
        match self {
            Command::Own(statement) => count(statement),
            Command::Catalog(query) => query.parameters,
            Command::Deallocate(_) => 0,
        }
    }

    pub(super) fn is_query(&self) -> bool {
        match self {
            Command::Own(statement) => matches!(**statement, Statement::Query(_)),
            Command::Catalog(_) => true,
            Command::Deallocate(_) => false,
        }
    }
}

/// What a connection's statements share.
pub(super) struct Context {
    session: Session,
    settings: Settings,
    catalog: Option<PgCatalog>,
    /// Inside `BEGIN`: whether a statement has changed the grid since.
    transaction: Option<bool>,
}

/// A statement that has been started, with the rest of its result.
pub(super) struct Running {
    tag: String,
    fields: Option<Arc<Vec<FieldInfo>>>,
    batches: BoxStream<'static, Result<RecordBatch>>,
    batch: Option<RowEncoder>,
}

impl Context {
    pub(super) fn new(session: Session) -> Self {
        Context { session, settings: Settings::default(), catalog: None, transaction: None }
    }

    pub(super) fn budget(&self) -> Budget {
        self.session.shared.budget()
    }

    pub(super) fn is_in_transaction(&self) -> bool {
        self.transaction.is_some()
    }

    /// Gives types to the parameters that have none, where the command implies one.
    pub(super) async fn infer(&self, command: &Command, types: &mut [Type]) -> Result<()> {
        let Command::Own(statement) = command else { return Ok(()) };
        let Statement::Query(query) = &**statement else { return Ok(()) };
        let inferred = self.session.parameter_types(query).await?;
        for (at, ty) in types.iter_mut().enumerate().filter(|(_, ty)| **ty == Type::UNKNOWN) {
            *ty = inferred.get(&at).and_then(values::parameter_type).unwrap_or(Type::UNKNOWN);
        }
        Ok(())
    }

    /// The fields of a command's result, without running it.
    pub(super) async fn describe(
        &mut self,
        command: &Command,
        parameters: &[Parameter],
        format: &Format,
    ) -> Result<Option<Vec<FieldInfo>>> {
        let running = match command {
            Command::Own(statement) => {
                let rows = match self.shown(statement) {
                    Some(outcome) => outcome.rows,
                    None => self.session.shape(statement, parameters).await?,
                };
                self.result(String::new(), rows, format)?
            }
            Command::Catalog(query) => self.query_catalog(query, parameters, format).await?,
            Command::Deallocate(_) => return Ok(None),
        };
        Ok(running.fields().map(<[_]>::to_vec))
    }

    pub(super) async fn start(
        &mut self,
        command: &Command,
        parameters: &[Parameter],
        format: &Format,
        writer: &mut Writer,
    ) -> Result<Running> {
        let outcome = match command {
            Command::Own(statement) => self.execute(statement, parameters, writer).await?,
            Command::Catalog(query) => return self.query_catalog(query, parameters, format).await,
            Command::Deallocate(name) => Outcome::done(if name.is_some() { "DEALLOCATE" } else { "DEALLOCATE ALL" }),
        };
        outcome.warnings.into_iter().try_for_each(|warning| writer.notice("WARNING", warning))?;
        if let Some(job) = outcome.job {
            writer.notice("NOTICE", format!("the job {job} is running"))?;
        }
        // Clients parse a row count out of this tag. A job's is not known.
        let tag = if outcome.tag == "INSERT" { "INSERT 0 0".to_owned() } else { outcome.tag };
        self.result(tag, outcome.rows, format)
    }

    async fn execute(
        &mut self,
        statement: &Statement,
        parameters: &[Parameter],
        writer: &mut Writer,
    ) -> Result<Outcome> {
        match statement {
            // Drivers open transactions unasked, so these are accepted. They group nothing.
            Statement::Transaction(word) if word == "BEGIN" || word == "START" => {
                self.transaction.get_or_insert(false);
                return Ok(Outcome::done("BEGIN"));
            }
            Statement::Transaction(word) if ["COMMIT", "END", "ROLLBACK"].contains(&word.as_str()) => {
                if self.transaction.take() == Some(true) && word == "ROLLBACK" {
                    writer
                        .notice("WARNING", "nothing is rolled back: each statement took effect by itself".to_owned())?;
                }
                return Ok(Outcome::done(word.replace("END", "COMMIT")));
            }
            Statement::Set(Some((key, value))) => {
                if let Some(set) = self.settings.set(key, value) {
                    return set.map(|()| Outcome::done("SET"));
                }
            }
            Statement::Insert(_) | Statement::Create(_) | Statement::Drop { .. } | Statement::StopJob { .. } => {
                self.transaction = self.transaction.map(|_| true);
            }
            _ => {}
        }
        match self.shown(statement) {
            Some(outcome) => Ok(outcome),
            None => Ok(self.session.execute(statement, parameters).await?),
        }
    }

    /// The result of `SHOW` for one of Postgres' settings.
    fn shown(&self, statement: &Statement) -> Option<Outcome> {
        let Statement::Show(Show::Setting(key)) = statement else { return None };
        Some(Outcome::text("SHOW", [key], [[self.settings.get(key)?.to_owned()]]))
    }

    /// The protocol has no retractions. A result that ends is sent in its final form, any other as a changelog.
    fn result(&self, tag: String, rows: Option<Rows>, format: &Format) -> Result<Running> {
        let Some(mut rows) = rows else {
            return Ok(Running { tag, fields: None, batches: futures::stream::empty().boxed(), batch: None });
        };
        if rows.is_updating && rows.is_bounded {
            rows = rows.applied(&self.session.shared)?;
        }
        let (schema, batches) = values::batches(rows);
        Ok(Running { tag, fields: Some(values::fields(&schema, format)?), batches, batch: None })
    }

    async fn query_catalog(
        &mut self,
        query: &catalog::Query,
        parameters: &[Parameter],
        format: &Format,
    ) -> Result<Running> {
        let catalog = match &mut self.catalog {
            Some(catalog) => catalog,
            none => none.insert(PgCatalog::new(&self.session.shared)?),
        };
        let batches = catalog.run(&self.session, query, parameters).await?;
        let fields = Some(values::fields(&batches.schema(), format)?);
        Ok(Running { tag: "SELECT".to_owned(), fields, batches: batches.map_err(Failure::from).boxed(), batch: None })
    }
}

impl Running {
    pub(super) fn fields(&self) -> Option<&[FieldInfo]> {
        self.fields.as_deref().map(Vec::as_slice)
    }

    /// Sends at most `most` rows, and then says whether the result is complete.
    pub(super) async fn send(&mut self, writer: &mut Writer, most: usize) -> Result<()> {
        let mut sent = 0;
        while let Some(fields) = &self.fields {
            if sent == most {
                return writer.push(Backend::PortalSuspended(PortalSuspended::new()));
            }
            if let Some(row) = self.batch.as_mut().and_then(RowEncoder::next_row) {
                writer.push(Backend::DataRow(row?))?;
                writer.relieve().await?;
                sent += 1;
                continue;
            }
            let next = match self.batches.next().now_or_never() {
                Some(next) => next,
                None => {
                    writer.flush().await?;
                    self.batches.next().await
                }
            };
            let Some(batch) = next.transpose()? else {
                self.batches = futures::stream::empty().boxed();
                break;
            };
            self.batch = Some(RowEncoder::new(batch, fields.clone()));
        }
        let tag = if self.tag == "SELECT" { format!("SELECT {sent}") } else { self.tag.clone() };
        writer.push(Backend::CommandComplete(CommandComplete::new(tag)))
    }
}
