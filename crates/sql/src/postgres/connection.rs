//! One connection: its session, and the messages of simple and extended queries.

use super::Server;
use super::command::Command;
use super::copy::Messages;
use super::inbox::{self, Canceller};
use super::login::{self, Client, Login, Started};
use super::results::Running;
use super::statements::Context;
use super::values::{self, Arguments};
use super::wire::{Failure, Result, Socket, Writer};
use crate::budget;
use crate::session::Session;
use futures::FutureExt;
use keystead_pg::Type;
use keystead_pg::codec::Field;
use keystead_pg::syntax::{Control, Parser};
use pgwire::messages::data::{NoData, ParameterDescription};
use pgwire::messages::extendedquery::{self as extended, Bind, Describe, Execute, Parse, TARGET_TYPE_BYTE_STATEMENT};
use pgwire::messages::response::{EmptyQueryResponse, ReadyForQuery, TransactionStatus};
use pgwire::messages::startup::{BackendKeyData, ParameterStatus, SecretKey};
use pgwire::messages::{PgWireBackendMessage as Backend, PgWireFrontendMessage as Frontend};
use std::collections::BTreeMap;
use std::io;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};

/// For the TLS handshake and the login together. A JVM that has just started on a busy machine needs over 10 s.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(30);
/// For the last error of a connection, whose client may have stopped reading.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_STATEMENTS: usize = 1_024;
const MAX_PORTALS: usize = 16;

struct Prepared {
    /// `None` for an empty query.
    command: Option<Arc<Command>>,
    types: Vec<Type>,
    /// The types that parameters are cast to, by their indexes. They tell `timestamptz` from `timestamp`.
    casts: Vec<(usize, Type)>,
    is_inferred: bool,
    /// The result's fields, once the client has been told them.
    described: Option<Arc<[Field]>>,
}

impl Prepared {
    async fn infer(&mut self, context: &mut Context) -> Result<()> {
        if let Some(command) = self.command.as_ref().filter(|_| !self.is_inferred) {
            values::complete(&mut self.types, &self.casts);
            budget::within(context.budget(), context.infer(command, &mut self.types)).await?;
            self.is_inferred = true;
        }
        Ok(())
    }
}

struct Portal {
    command: Option<Arc<Command>>,
    arguments: Arguments,
    described: Option<Arc<[Field]>>,
    running: Option<Running>,
}

struct Connection {
    messages: Messages,
    writer: Writer,
    context: Context,
    statements: BTreeMap<String, Prepared>,
    portals: BTreeMap<String, Portal>,
}

#[expect(clippy::disallowed_methods, reason = "SQL has threads of its own and is not simulated")]
pub(super) async fn serve(
    server: Server,
    socket: Socket,
    login: Box<dyn Login>,
    starting: OwnedSemaphorePermit,
) -> io::Result<()> {
    let Started { reader, writer, client } =
        tokio::time::timeout(STARTUP_TIMEOUT, login::start(&server, socket, login)).await??;
    drop(starting);
    let Some(client) = client.transpose() else { return Ok(()) };
    let ((sender, messages), canceller) = (mpsc::channel(1), Arc::<Canceller>::default());
    let session = Box::pin(session(server.clone(), client, messages, writer, canceller.clone()));
    let (mut report, ended) = oneshot::channel();
    let spawned = server.engine.spawn(async move {
        tokio::select! {
            () = report.closed() => {}
            served = session => drop(report.send(served)),
        }
    });
    spawned.map_err(io::Error::other)?;
    inbox::read(reader, sender, &canceller).await;
    ended.await.map_err(io::Error::other)?
}

#[expect(clippy::disallowed_methods, reason = "SQL has threads of its own and is not simulated")]
async fn session(
    server: Server,
    client: Result<Client>,
    messages: Messages,
    writer: Writer,
    canceller: Arc<Canceller>,
) -> io::Result<()> {
    let (served, mut writer) = match client.and_then(|client| Ok((server.engine.admit(client.caller.clone())?, client)))
    {
        Ok((shared, Client { caller, user, is_trusted, settings })) => {
            let mut context = Context::new(Session::open(shared), user, settings);
            context.connection.is_trusted = is_trusted;
            let mut connection =
                Connection { messages, writer, context, statements: BTreeMap::new(), portals: BTreeMap::new() };
            // A connection cannot log in again, so it ends with its credentials, and a pool then opens another.
            let served = tokio::select! {
                biased;
                error = caller.revoked() => Err(Failure::with_state("28000", error)),
                served = connection.run(&server, &canceller) => served,
            };
            let Connection { writer, context, portals, .. } = connection;
            drop((context, portals));
            (served, writer)
        }
        Err(failure) => (Err(failure), writer),
    };
    if served.is_err_and(|failure| writer.error(failure.fatal()).is_ok()) {
        tokio::time::timeout(CLOSE_TIMEOUT, writer.close()).await??;
    }
    Ok(())
}

fn unknown(sqlstate: &str, what: &str, name: &str) -> Failure {
    Failure::new(sqlstate, format!("the {what} {name:?} does not exist"))
}

/// Adds a named statement or portal, or replaces the unnamed one.
fn insert<T>(all: &mut BTreeMap<String, T>, name: Option<String>, new: T, what: &str, most: usize) -> Result<()> {
    match name {
        Some(name) if all.contains_key(&name) => Err(Failure::new("42P05", format!("the {what} {name:?} exists"))),
        Some(_) if all.len() >= most => Err(Failure::new("54000", format!("a connection has at most {most} {what}s"))),
        name => {
            all.insert(name.unwrap_or_default(), new);
            Ok(())
        }
    }
}

impl Connection {
    async fn run(&mut self, server: &Server, canceller: &Arc<Canceller>) -> Result<()> {
        // The key is all that a cancellation needs, so it comes from a cryptographic generator.
        let random: u64 = rand::random();
        let key = ((random >> 33) as i32, random as i32);
        server.cancellers.register(key, canceller);
        self.context.connection.process = key.0;
        self.greet(key).await?;
        // After an error in an extended query, messages are skipped up to the next Sync.
        let mut is_skipping = false;
        while let Some(message) = self.messages.recv().await.transpose()? {
            match message {
                Frontend::Terminate(_) => break,
                Frontend::Sync(_) => is_skipping = false,
                _ if is_skipping => continue,
                _ => {}
            }
            let (is_simple, is_sync) = (matches!(message, Frontend::Query(_)), matches!(message, Frontend::Sync(_)));
            let panicked = |_| Err(Failure::new("XX000", "the statement panicked; see the peer's log"));
            let handling = AssertUnwindSafe(Box::pin(self.handle(message))).catch_unwind();
            let handled = canceller.run(handling.map(|handled| handled.unwrap_or_else(panicked))).await;
            if canceller.is_closed() {
                break;
            }
            if let Err(failure) = handled {
                if failure.is_fatal() {
                    return Err(failure);
                }
                is_skipping = !is_simple && !is_sync;
                self.portals.clear();
                self.writer.error(failure)?;
                self.writer.flush().await?;
            }
            if is_simple || is_sync {
                self.ready().await?;
            }
            self.writer.relieve().await?;
        }
        Ok(())
    }

    async fn greet(&mut self, (pid, secret): (i32, i32)) -> Result<()> {
        for (name, value) in keystead_pg::settings::reported() {
            self.writer.push(Backend::ParameterStatus(ParameterStatus::new(name.to_owned(), value.to_owned())))?;
        }
        self.writer.push(Backend::BackendKeyData(BackendKeyData::new(pid, SecretKey::I32(secret))))?;
        self.ready().await
    }

    async fn ready(&mut self) -> Result<()> {
        let status =
            if self.context.transaction.is_open() { TransactionStatus::Transaction } else { TransactionStatus::Idle };
        if status == TransactionStatus::Idle {
            self.context.transaction.settings.end_transaction();
            self.portals.clear();
        }
        self.writer.push(Backend::ReadyForQuery(ReadyForQuery::new(status)))?;
        Ok(self.writer.flush().await?)
    }

    async fn handle(&mut self, message: Frontend) -> Result<()> {
        match message {
            Frontend::Query(query) => self.simple_query(&query.query).await,
            Frontend::Parse(parse) => self.parse(parse),
            Frontend::Bind(bind) => self.bind(bind).await,
            Frontend::Describe(describe) => budget::within(self.context.budget(), self.describe(describe)).await,
            Frontend::Execute(execute) => self.execute(execute).await,
            Frontend::Close(close) => {
                let name = close.name.unwrap_or_default();
                match close.target_type {
                    TARGET_TYPE_BYTE_STATEMENT => drop(self.statements.remove(&name)),
                    _ => drop(self.portals.remove(&name)),
                }
                self.writer.push(Backend::CloseComplete(extended::CloseComplete::new()))
            }
            Frontend::Flush(_) => Ok(self.writer.flush().await?),
            Frontend::Sync(_) => Ok(()),
            // The rest of a COPY that has failed.
            Frontend::CopyData(_) | Frontend::CopyDone(_) | Frontend::CopyFail(_) => Ok(()),
            _ => Err(Failure::protocol("the login is over")),
        }
    }

    async fn start(&mut self, command: &Command, arguments: &Arguments) -> Result<Running> {
        match command {
            Command::Control(Control::Deallocate(Some(name))) => {
                // Without quotes the name has lost its case.
                let found = [name]
                    .into_iter()
                    .chain(self.statements.keys())
                    .find(|other| other.eq_ignore_ascii_case(name) && self.statements.contains_key(*other));
                found.cloned().and_then(|found| self.statements.remove(&found));
            }
            Command::Control(Control::Deallocate(None) | Control::DiscardAll) => self.statements.clear(),
            Command::Control(Control::Close(Some(name))) => {
                drop(self.portals.remove(name).ok_or_else(|| unknown("34000", "portal", name))?)
            }
            Command::Control(Control::Close(None)) => self.portals.clear(),
            _ => {}
        }
        budget::within(
            self.context.budget(),
            self.context.start(command, arguments, &mut self.messages, &mut self.writer),
        )
        .await
    }

    async fn simple_query(&mut self, text: &str) -> Result<()> {
        let commands = Command::parse(text)?;
        if commands.is_empty() {
            return self.writer.push(Backend::EmptyQueryResponse(EmptyQueryResponse::new()));
        }
        for command in &commands {
            let mut running = self.start(command, &Arguments::default()).await?;
            if let Some(fields) = running.fields() {
                self.writer.push(values::description(fields))?;
            }
            running.send(&mut self.writer, usize::MAX).await?;
        }
        Ok(())
    }

    fn parse(&mut self, parse: Parse) -> Result<()> {
        let mut commands = Command::parse(&parse.query)?;
        if commands.len() > 1 {
            return Err(Failure::new("42601", "cannot insert multiple commands into a prepared statement"));
        }
        let command = commands.pop().map(Arc::new);
        let count = command.as_ref().map_or(0, |command| command.parameters()).max(parse.type_oids.len());
        let given = |at: usize| parse.type_oids.get(at).copied().and_then(Type::from_oid);
        let types: Vec<Type> = (0..count.min(u16::MAX.into())).map(|at| given(at).unwrap_or(Type::UNKNOWN)).collect();
        let casts =
            if types.contains(&Type::UNKNOWN) { Parser::new(&parse.query).cast_parameters() } else { Vec::new() };
        let prepared = Prepared { command, types, casts, is_inferred: false, described: None };
        insert(&mut self.statements, parse.name, prepared, "prepared statement", MAX_STATEMENTS)?;
        self.writer.push(Backend::ParseComplete(extended::ParseComplete::new()))
    }

    async fn bind(&mut self, bind: Bind) -> Result<()> {
        let name = bind.statement_name.as_deref().unwrap_or_default();
        let prepared = self.statements.get_mut(name).ok_or_else(|| unknown("26000", "prepared statement", name))?;
        if values::needs_types(&bind, &prepared.types)? {
            prepared.infer(&mut self.context).await?;
        }
        let arguments =
            Arguments::read(&bind, prepared.types.clone(), prepared.command.as_deref().is_none_or(Command::is_query))?;
        let (command, described) = (prepared.command.clone(), prepared.described.clone());
        let portal = Portal { command, arguments, described, running: None };
        insert(&mut self.portals, bind.portal_name, portal, "portal", MAX_PORTALS)?;
        self.writer.push(Backend::BindComplete(extended::BindComplete::new()))
    }

    async fn describe(&mut self, describe: Describe) -> Result<()> {
        let name = describe.name.unwrap_or_default();
        let fields = if describe.target_type == TARGET_TYPE_BYTE_STATEMENT {
            let prepared =
                self.statements.get_mut(&name).ok_or_else(|| unknown("26000", "prepared statement", &name))?;
            prepared.infer(&mut self.context).await?;
            let fields = match &prepared.command {
                Some(command) => self.context.describe(command, &Arguments::placeholders(&prepared.types)).await?,
                None => None,
            };
            prepared.described = fields.as_deref().map(Arc::from);
            let oids = prepared.types.iter().map(|ty| ty.or_text().0).collect();
            self.writer.push(Backend::ParameterDescription(ParameterDescription::new(oids)))?;
            fields
        } else {
            let mut portal = self.portals.remove(&name).ok_or_else(|| unknown("34000", "portal", &name))?;
            let fields = match portal.command.clone() {
                // A query changes nothing, and starting it saves planning it twice.
                Some(command) if command.is_query() => {
                    self.running(&mut portal, &command).await?.fields().map(<[_]>::to_vec)
                }
                Some(command) => self.context.describe(&command, &portal.arguments).await?,
                None => None,
            };
            portal.described = fields.as_deref().map(Arc::from);
            self.portals.insert(name, portal);
            fields
        };
        self.writer.push(fields.map_or(Backend::NoData(NoData::new()), |fields| values::description(&fields)))
    }

    async fn running<'a>(&mut self, portal: &'a mut Portal, command: &Command) -> Result<&'a mut Running> {
        let running = match portal.running.take() {
            Some(running) => running,
            None => self.start(command, &portal.arguments).await?,
        };
        Ok(portal.running.insert(running))
    }

    async fn execute(&mut self, execute: Execute) -> Result<()> {
        let name = execute.name.unwrap_or_default();
        let mut portal = self.portals.remove(&name).ok_or_else(|| unknown("34000", "portal", &name))?;
        let Some(command) = portal.command.clone() else {
            return self.writer.push(Backend::EmptyQueryResponse(EmptyQueryResponse::new()));
        };
        let described = portal.described.clone();
        let running = self.running(&mut portal, &command).await?;
        if described.is_some_and(|told| !values::is_as_described(&told, running.fields().unwrap_or_default())) {
            return Err(Failure::new("0A000", "cached plan must not change result type"));
        }
        let most = usize::try_from(execute.max_rows).ok().filter(|most| *most > 0).unwrap_or(usize::MAX);
        running.send(&mut self.writer, most).await?;
        self.portals.insert(name, portal);
        Ok(())
    }
}
