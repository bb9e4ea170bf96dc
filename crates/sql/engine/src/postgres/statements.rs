//! Runs a Postgres client's statements.

use super::command::Command;
use super::{MAX_RUNNING, catalog, copy, dialect, results};
use crate::session::{Error, Outcome, Resource, Role, Rows, Session, is_permanent, is_write};
use keystead_pg::Type;
use keystead_pg::catalog::{Connection, Snapshot};
use keystead_pg::codec::Field;
use keystead_pg::codec::copy::Format;
use keystead_pg::server::values::{self, Arguments};
use keystead_pg::server::wire::{Failure, Result};
use keystead_pg::server::{self, Client, Parsed, Running};
use keystead_pg::settings::Settings;
use keystead_sql_syntax::{Grid, GridStatement, Statement};
use keystead_sql_tables::Transaction;
use keystead_sql_tables::plan::{Direct, Plan, Template};
use keystead_sql_types::budget::Budget;
use keystead_stream::ErrorKind;
use std::any::Any;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// How long a statement waits for its turn. Those that run may never end.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(30);

/// What a connection's statements share.
pub(super) struct Context {
    session: Session,
    connection: Connection,
    /// The places of the running statements of all connections.
    running: Arc<Semaphore>,
}

#[expect(clippy::disallowed_methods, reason = "SQL is not simulated")]
async fn wait_for_place(running: Arc<Semaphore>) -> Result<OwnedSemaphorePermit> {
    let place = tokio::time::timeout(ADMISSION_TIMEOUT, running.acquire_owned()).await;
    let Ok(Ok(place)) = place else {
        let cause = format!("this peer runs {MAX_RUNNING} statements of Postgres clients, its limit");
        return Err(Error::new(ErrorKind::Unavailable, cause, "end some, or use another peer").into());
    };
    Ok(place)
}

fn own(command: &dyn Parsed) -> Result<&Command> {
    (command as &dyn Any)
        .downcast_ref()
        .ok_or_else(|| Failure::new("XX000", "another session has parsed the statement"))
}

fn show(key: &str, settings: &Settings) -> Result<Outcome> {
    Ok(Outcome::text("SHOW", [key], [[settings.get(key)?.to_owned()]]))
}

#[async_trait::async_trait]
impl server::Session for Context {
    fn direct(&self) -> Option<&Direct> {
        self.session.direct()
    }

    fn discard(&mut self, is_all: bool) {
        if is_all {
            self.session = Session::open(self.session.shared.clone());
        }
        self.session.drop_temporary();
    }

    fn begin(&mut self) -> Result<Arc<dyn Transaction>> {
        Ok(self.session.begin()?)
    }

    fn end(&mut self) {
        self.session.enter(None);
    }

    async fn admit(&mut self) -> Result<OwnedSemaphorePermit> {
        wait_for_place(self.running.clone()).await
    }

    fn budget(&self) -> Budget {
        self.session.shared.budget()
    }

    fn parse(&self, text: &str) -> Result<Vec<(Option<Template>, server::Command)>> {
        Command::for_connection(text)
    }

    async fn plan(&mut self, template: &Template) -> Result<Option<Arc<Plan>>> {
        Ok(self.session.cache(template).await?)
    }

    async fn infer(&mut self, command: &dyn Parsed, types: &mut [Type], settings: &Settings) -> Result<()> {
        let command = own(command)?;
        let command = dialect::choose(&mut self.session, command, &Arguments::placeholders(types).parameters).await?;
        let inferred: Vec<(usize, Type)> = match command {
            _ if !types.contains(&Type::UNKNOWN) => return Ok(()),
            Command::Own(statement, written) => {
                let statement = &self.session.in_database(statement, written)?;
                let types = match &**statement {
                    Statement::Query(query) => self.session.parameter_types(query).await?,
                    other => self.session.written_types(other).await?,
                };
                let zones = self.session.zones(statement).await?;
                let zoned = |at, ty| match ty {
                    Type::TIMESTAMP if self.session.zone().is_some() => Type::TEXT,
                    Type::TIMESTAMP if zones.has_parameter(at) => Type::TIMESTAMPTZ,
                    _ => ty,
                };
                types.iter().map(|(at, ty)| (*at, zoned(*at, Type::of(ty)))).collect()
            }
            Command::Catalog(query) => query
                .parameter_types(&self.snapshot(query, false, settings).await?, types)
                .into_iter()
                .enumerate()
                .collect(),
            _ => return Ok(()),
        };
        values::complete(types, &inferred);
        Ok(())
    }

    async fn describe(
        &mut self,
        command: &dyn Parsed,
        arguments: &Arguments,
        settings: &Settings,
    ) -> Result<Option<Vec<Field>>> {
        let command = dialect::choose(&mut self.session, own(command)?, &arguments.parameters).await?;
        let rows = match command {
            Command::Own(statement, written) => {
                let statement = &self.session.in_database(statement, written)?;
                self.session.shape(statement, &arguments.parameters).await?
            }
            Command::Catalog(query) => {
                let snapshot = self.snapshot(query, false, settings).await?;
                return query.fields(&self.session.shared, &snapshot, arguments).await.map(Some);
            }
            Command::Show(key) => show(key, settings)?.rows,
            _ => None,
        };
        Ok(self.result(command, "".into(), rows, &arguments.formats).await?.fields().map(<[_]>::to_vec))
    }

    async fn start(&mut self, command: &dyn Parsed, arguments: &Arguments, client: Client<'_>) -> Result<Running> {
        let command = dialect::choose(&mut self.session, own(command)?, &arguments.parameters).await?;
        let Client { messages, writer, transaction } = client;
        let outcome = match command {
            Command::Own(statement, written) => {
                let statement = &self.session.in_database(statement, written)?;
                if is_write(statement) {
                    transaction.check_writable()?;
                } else if matches!(**statement, Statement::Reset(None)) {
                    transaction.settings.reset();
                }
                if let Statement::Grid(GridStatement(grid)) = &**statement
                    && let Grid::Copy(copy) = &**grid
                {
                    let (count, is_atomic) = copy::receive(&self.session, copy, messages, writer).await?;
                    if !is_atomic && !transaction.is_buffered() {
                        writer
                            .notice("NOTICE", "this COPY was too large to be atomic outside of a block".to_owned())?;
                    }
                    return Ok(Running::done(format!("COPY {count}")));
                }
                let outcome = self.session.execute(statement, &arguments.parameters).await?;
                if is_permanent(statement, &outcome) {
                    transaction.note_permanent();
                }
                outcome
            }
            Command::Catalog(query) => {
                let snapshot = self.snapshot(query, true, &transaction.settings).await?;
                return query.run(&self.session.shared, &snapshot, arguments, &mut transaction.settings).await;
            }
            Command::CopyTo(query, options) => {
                let arguments =
                    Arguments { formats: vec![(options.format == Format::Binary).into()], ..Arguments::default() };
                let running = self.start(&**query, &arguments, Client { messages, writer, transaction }).await?;
                return Ok(running.copied(options.clone()));
            }
            Command::Control(_) => return Err(Failure::new("XX000", "the connection runs this statement itself")),
            Command::Set { key, value, is_local } => {
                transaction.settings.set(key, value.as_deref(), *is_local)?;
                Outcome::done(if value.is_some() { "SET" } else { "RESET" })
            }
            Command::Show(key) => show(key, &transaction.settings)?,
        };
        outcome.warnings.into_iter().try_for_each(|warning| writer.notice("WARNING", warning))?;
        if let Some(job) = outcome.job {
            writer.notice("NOTICE", format!("the job {job} is running"))?;
        }
        self.result(command, Running::tag(outcome.tag, outcome.count), outcome.rows, &arguments.formats).await
    }
}

impl Context {
    pub(super) fn new(session: Session, connection: Connection, running: Arc<Semaphore>) -> Self {
        Context { session, connection, running }
    }

    /// The protocol has no retractions. A result that ends is sent in its final form, any other as a changelog.
    async fn result(
        &self,
        command: &Command,
        tag: Cow<'static, str>,
        rows: Option<Rows>,
        formats: &[i16],
    ) -> Result<Running> {
        let Some(mut rows) = rows else { return Ok(Running::done(tag)) };
        if rows.is_updating && rows.is_bounded {
            rows = rows.applied(&self.session.shared)?;
        }
        let mut fields = results::fields_of(&rows, formats)?;
        let timestamps = Vec::from_iter(fields.iter_mut().filter(|field| field.ty == Type::TIMESTAMP));
        if let (Command::Own(statement, written), false) = (command, timestamps.is_empty()) {
            let statement = &self.session.in_database(statement, written)?;
            let zones = self.session.zones(statement).await?;
            timestamps.into_iter().filter(|it| zones.has_column(&it.name)).for_each(|it| it.ty = Type::TIMESTAMPTZ);
        }
        Ok(results::running(tag, fields, rows))
    }

    async fn snapshot(&self, query: &catalog::Query, will_run: bool, settings: &Settings) -> Result<Snapshot> {
        let (host, outline) = (&self.session.shared.host, &query.outline);
        host.check_session()?;
        let objects = match outline.reads_objects {
            true => catalog::objects(&self.session, will_run && outline.reads_columns).await?,
            false => BTreeMap::new(),
        };
        let (is_admin, now_micros) = (host.allows(Role::Admin, &Resource::Grid), host.now_ms().cast_signed() * 1_000);
        Ok(Snapshot::new(objects, Connection { is_admin, now_micros, ..self.connection.clone() }, settings.clone()))
    }
}
