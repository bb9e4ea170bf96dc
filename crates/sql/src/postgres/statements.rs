//! Runs a Postgres client's statements.

use super::catalog;
use super::command::{Command, is_write};
use super::copy::{self, Messages};
use super::dialect;
use super::results::Running;
use super::transaction::Transaction;
use super::values::Arguments;
use super::wire::{Result, Writer};
use crate::budget::Budget;
use crate::session::{Outcome, Resource, Role, Rows, Session};
use crate::syntax::{Grid, GridStatement, Statement};
use keystead_pg::Type;
use keystead_pg::catalog::{Connection, Snapshot};
use keystead_pg::codec::Field;
use keystead_pg::codec::copy::Format;
use keystead_pg::settings::Settings;
use keystead_pg::syntax::Control;
use std::collections::BTreeMap;

/// What a connection's statements share.
pub(super) struct Context {
    session: Session,
    pub(super) connection: Connection,
    pub(super) transaction: Transaction,
}

impl Context {
    pub(super) fn new(session: Session, user: String, settings: Settings) -> Self {
        let mut transaction = Transaction::default();
        transaction.settings = settings;
        Context { session, connection: Connection { user, ..Connection::default() }, transaction }
    }

    pub(super) fn budget(&self) -> Budget {
        self.session.shared.budget()
    }

    /// Gives types to the parameters that have none, where the command implies one.
    pub(super) async fn infer(&mut self, command: &Command, types: &mut [Type]) -> Result<()> {
        let command = dialect::choose(&mut self.session, command, &Arguments::placeholders(types).parameters).await?;
        let inferred: Vec<(usize, Type)> = match command {
            _ if !types.contains(&Type::UNKNOWN) => return Ok(()),
            Command::Own(statement) => {
                let types = match &**statement {
                    Statement::Query(query) => self.session.parameter_types(query).await?,
                    other => self.session.written_types(other).await?,
                };
                let zones = self.session.zones(statement).await?;
                let zoned =
                    |at, ty| if ty == Type::TIMESTAMP && zones.has_parameter(at) { Type::TIMESTAMPTZ } else { ty };
                types.iter().map(|(at, ty)| (*at, zoned(*at, Type::of(ty)))).collect()
            }
            Command::Catalog(query) => {
                query.parameter_types(&self.snapshot(query, false).await?, types).into_iter().enumerate().collect()
            }
            _ => return Ok(()),
        };
        super::values::complete(types, &inferred);
        Ok(())
    }

    /// The fields of a command's result, without running it.
    pub(super) async fn describe(&mut self, command: &Command, arguments: &Arguments) -> Result<Option<Vec<Field>>> {
        let command = dialect::choose(&mut self.session, command, &arguments.parameters).await?;
        let rows = match command {
            Command::Own(statement) => self.session.shape(statement, &arguments.parameters).await?,
            Command::Catalog(query) => {
                return query
                    .fields(&self.session.shared, &self.snapshot(query, false).await?, arguments)
                    .await
                    .map(Some);
            }
            Command::Show(key) => self.show(key)?.rows,
            _ => None,
        };
        Ok(self.result(command, String::new(), rows, &arguments.formats).await?.fields().map(<[_]>::to_vec))
    }

    pub(super) async fn start(
        &mut self,
        command: &Command,
        arguments: &Arguments,
        messages: &mut Messages,
        writer: &mut Writer,
    ) -> Result<Running> {
        let command = dialect::choose(&mut self.session, command, &arguments.parameters).await?;
        let outcome = match command {
            Command::Own(statement) => {
                if is_write(statement) {
                    self.transaction.write(writer)?;
                } else if matches!(**statement, Statement::Reset(None)) {
                    self.transaction.settings.reset();
                }
                if let Statement::Grid(GridStatement(grid)) = &**statement
                    && let Grid::Copy(copy) = &**grid
                {
                    return Ok(Running::done(format!(
                        "COPY {}",
                        copy::receive(&self.session, copy, messages, writer).await?
                    )));
                }
                self.session.execute(statement, &arguments.parameters).await?
            }
            Command::Catalog(query) => {
                let snapshot = self.snapshot(query, true).await?;
                return query.run(&self.session.shared, &snapshot, arguments, &mut self.transaction.settings).await;
            }
            Command::CopyTo(query, options) => {
                let arguments =
                    Arguments { formats: vec![(options.format == Format::Binary).into()], ..Arguments::default() };
                return Ok(Box::pin(self.start(query, &arguments, messages, writer)).await?.copied(options.clone()));
            }
            Command::Control(control) => Outcome::done(self.control(control, writer)?),
            Command::Set { key, value, is_local } => {
                self.transaction.settings.set(key, value.as_deref(), *is_local)?;
                Outcome::done(if value.is_some() { "SET" } else { "RESET" })
            }
            Command::Show(key) => self.show(key)?,
        };
        outcome.warnings.into_iter().try_for_each(|warning| writer.notice("WARNING", warning))?;
        if let Some(job) = outcome.job {
            writer.notice("NOTICE", format!("the job {job} is running"))?;
        }
        // Clients parse a row count out of this tag. A job's is not known.
        let tag = match outcome.count {
            count if outcome.tag == "INSERT" => format!("INSERT 0 {}", count.unwrap_or(0)),
            Some(count) => format!("{} {count}", outcome.tag),
            None => outcome.tag,
        };
        self.result(command, tag, outcome.rows, &arguments.formats).await
    }

    /// Returns the tag. The connection has already dropped the prepared statements and portals that it names.
    fn control(&mut self, control: &Control, writer: &mut Writer) -> Result<&'static str> {
        let transaction = &mut self.transaction;
        match control {
            Control::Begin(modes) => transaction.begin(*modes, writer).map(|()| "BEGIN"),
            Control::End { is_rollback, is_chained } => transaction
                .end(*is_rollback, *is_chained, writer)
                .map(|()| if *is_rollback { "ROLLBACK" } else { "COMMIT" }),
            Control::Savepoint(name) => transaction.savepoint(name).map(|()| "SAVEPOINT"),
            Control::Release(name) => transaction.release(name).map(|()| "RELEASE"),
            Control::RollbackTo(name) => transaction.roll_back_to(name, writer).map(|()| "ROLLBACK"),
            Control::SetTransaction(modes) => transaction.set(*modes, false, writer).map(|()| "SET"),
            Control::SetCharacteristics(modes) => transaction.set(*modes, true, writer).map(|()| "SET"),
            Control::SetToDefault { key, is_local } => {
                Ok(transaction.settings.set(key, None, *is_local).map(|()| "SET")?)
            }
            Control::Deallocate(name) => Ok(if name.is_some() { "DEALLOCATE" } else { "DEALLOCATE ALL" }),
            Control::Close(name) => Ok(if name.is_some() { "CLOSE CURSOR" } else { "CLOSE CURSOR ALL" }),
            Control::DiscardAll => {
                transaction.settings.reset();
                self.session = Session::open(self.session.shared.clone());
                Ok("DISCARD ALL")
            }
            Control::DiscardTemporary => {
                self.session.drop_temporary();
                Ok("DISCARD TEMP")
            }
            Control::NothingToReset(tag) => Ok(tag),
        }
    }

    fn show(&self, key: &str) -> Result<Outcome> {
        Ok(Outcome::text("SHOW", [key], [[self.transaction.settings.get(key)?.to_owned()]]))
    }

    /// The protocol has no retractions. A result that ends is sent in its final form, any other as a changelog.
    async fn result(&self, command: &Command, tag: String, rows: Option<Rows>, formats: &[i16]) -> Result<Running> {
        let Some(mut rows) = rows else { return Ok(Running::done(tag)) };
        if rows.is_updating && rows.is_bounded {
            rows = rows.applied(&self.session.shared)?;
        }
        let mut running = Running::of_rows(tag, rows, formats)?;
        let has_timestamps = running.timestamps().next().is_some();
        if let (Command::Own(statement), true) = (command, has_timestamps) {
            let zones = self.session.zones(statement).await?;
            running
                .timestamps()
                .filter(|field| zones.has_column(&field.name))
                .for_each(|field| field.ty = Type::TIMESTAMPTZ);
        }
        Ok(running)
    }

    async fn snapshot(&self, query: &catalog::Query, will_run: bool) -> Result<Snapshot> {
        let (host, outline) = (&self.session.shared.host, &query.outline);
        host.check_session()?;
        let objects = match outline.reads_objects {
            true => catalog::objects(&self.session, will_run && outline.reads_columns).await?,
            false => BTreeMap::new(),
        };
        let (is_admin, now_micros) = (host.allows(Role::Admin, &Resource::Grid), host.now_ms().cast_signed() * 1_000);
        Ok(Snapshot::new(
            objects,
            Connection { is_admin, now_micros, ..self.connection.clone() },
            self.transaction.settings.clone(),
        ))
    }
}
