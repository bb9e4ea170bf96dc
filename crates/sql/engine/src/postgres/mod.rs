//! The Postgres wire protocol, version 3.0: TLS, login, simple and extended queries, cancellation, and `pg_catalog`.
//!
//! `keystead-pg` has the connection after its login. This is the session behind it.

mod catalog;
mod command;
mod copy;
mod dialect;
mod login;
mod planned;
mod results;
mod statements;

pub use keystead_pg::server::wire::{Io, Socket};
pub use login::{Login, Method, Refusal};

use crate::session::{Engine, Error, Result, Session, Shared};
use futures::future::BoxFuture;
use keystead_pg::server::wire::Failure;
use keystead_pg::server::{Cancellers, Connection};
use keystead_stream::ErrorKind;
use login::{Client, Started};
use statements::Context;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Connections that have not logged in yet. Further ones are closed. A peer with users makes room at 256 instead.
const MAX_STARTING: usize = 272;
/// Statements on the engine's threads. An idle connection has none.
const MAX_RUNNING: usize = 128;
/// For the TLS handshake and the login together. A JVM that has just started on a busy machine needs over 10 s.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(30);
/// For the last error of a connection, whose client may have stopped reading.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Serves Postgres clients with an engine's sessions.
#[derive(Clone)]
pub struct Server {
    engine: Engine,
    cancellers: Arc<Cancellers>,
    starting: Arc<Semaphore>,
    max_connections: usize,
    connections: Arc<Semaphore>,
    running: Arc<Semaphore>,
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        error.lowered().into()
    }
}

impl Server {
    /// A server for at most `max_connections` clients that have logged in.
    pub fn new(engine: Engine, max_connections: usize) -> Self {
        let [starting, connections, running] =
            [MAX_STARTING, max_connections, MAX_RUNNING].map(|most| Arc::new(Semaphore::new(most)));
        Server { engine, cancellers: Arc::default(), starting, max_connections, connections, running }
    }

    /// Serves a connection until it closes or `stop` completes. The caller's runtime reads it and runs cached plans; other
    /// statements run on the engine's threads.
    pub fn accept(
        &self,
        socket: Socket,
        login: Box<dyn Login>,
        stop: impl Future<Output = ()> + Send + 'static,
    ) -> Result<()> {
        self.accept_boxed(socket, login, Box::pin(stop))
    }

    /// Not generic, so that the caller's crate does not compile the whole front end again.
    fn accept_boxed(&self, socket: Socket, login: Box<dyn Login>, stop: BoxFuture<'static, ()>) -> Result<()> {
        let Ok(starting) = self.starting.clone().try_acquire_owned() else { return Ok(()) };
        let serving = Box::pin(self.clone().serve(socket, login, starting));
        let serving = async move {
            tokio::select! {
                () = stop => {}
                served = serving => if let Err(error) = served {
                    tracing::debug!(%error, "a Postgres connection has ended");
                },
            }
        };
        let Ok(runtime) = Handle::try_current() else { return self.engine.spawn(serving) };
        runtime.spawn(serving);
        Ok(())
    }

    /// Opens the session of a client that has logged in.
    async fn admit(
        &self,
        client: Result<Client, Failure>,
    ) -> Result<(Arc<Shared>, Client, OwnedSemaphorePermit), Failure> {
        let client = client?;
        let shared = Arc::new(self.engine.open(client.caller.clone())?);
        let place = self.connections.clone().try_acquire_owned().map_err(|_| {
            let cause = format!("this peer has {} Postgres connections, its limit", self.max_connections);
            let remedy = "close some, use another peer, or raise max_connections in the [limits] table";
            Failure::with_state("53300", &Error::new(ErrorKind::Unavailable, cause, remedy).lowered())
        })?;
        client.database.check(&shared).await?;
        Ok((shared, client, place))
    }

    #[expect(clippy::disallowed_methods, reason = "SQL is not simulated")]
    async fn serve(self, socket: Socket, login: Box<dyn Login>, starting: OwnedSemaphorePermit) -> io::Result<()> {
        let Started { reader, writer, client } =
            tokio::time::timeout(STARTUP_TIMEOUT, login::start(&self, socket, login)).await??;
        drop(starting);
        let Some(client) = client.transpose() else { return Ok(()) };
        let (mut writer, served) = match self.admit(client).await {
            Ok((shared, Client { caller, user, is_trusted, settings, .. }, _place)) => {
                // The key is all that a cancellation needs, so it comes from a cryptographic generator.
                let random: u64 = rand::random();
                let key = ((random >> 33) as i32, random as i32);
                let who = keystead_pg::catalog::Connection { user, is_trusted, process: key.0, ..Default::default() };
                let (context, engine) =
                    (Box::new(Context::new(Session::open(shared), who, self.running.clone())), self.engine.clone());
                let spawn = Box::new(move |work| engine.spawn(work).map_err(io::Error::other));
                // A connection cannot log in again, so it ends with its credentials, and a pool then opens another.
                let revoked = Box::pin(async move { Failure::with_state("28000", &caller.revoked().await.lowered()) });
                Connection::serve((reader, writer), (context, settings, spawn), (&self.cancellers, key), revoked)
                    .await?
            }
            Err(failure) => (writer, Err(failure)),
        };
        if served.is_err_and(|failure| writer.error(failure.fatal()).is_ok()) {
            tokio::time::timeout(CLOSE_TIMEOUT, writer.close()).await??;
        }
        Ok(())
    }
}
