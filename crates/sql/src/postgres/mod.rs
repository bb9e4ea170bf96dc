//! The Postgres wire protocol, version 3.0: TLS, login, simple and extended queries, cancellation, and `pg_catalog`.
//!
//! pgwire encodes and decodes the messages. The connection loop is our own, because a result may never end: its rows
//! are flushed as they come, and a cancellation or a closed socket must be noticed in between.

mod catalog;
mod command;
mod connection;
mod copy;
mod dialect;
mod inbox;
mod login;
mod planned;
mod results;
mod statements;
mod transaction;
mod values;
mod wire;

pub use login::{Login, Method, Refusal};
pub use wire::{Io, Socket};

use crate::session::{Engine, Result};
use futures::future::BoxFuture;
use inbox::Cancellers;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// Connections that have not logged in yet. Further ones are closed.
const MAX_STARTING: usize = 256;

/// Serves Postgres clients with an engine's sessions.
#[derive(Clone)]
pub struct Server {
    engine: Engine,
    cancellers: Arc<Cancellers>,
    starting: Arc<Semaphore>,
}

impl Server {
    /// A server without connections.
    pub fn new(engine: Engine) -> Self {
        Server { engine, cancellers: Arc::default(), starting: Arc::new(Semaphore::new(MAX_STARTING)) }
    }

    /// Serves a connection on the engine's threads, until it closes or `stop` completes.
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
        let serving = Box::pin(connection::serve(self.clone(), socket, login, starting));
        self.engine.spawn_reception(async move {
            tokio::select! {
                () = stop => {}
                served = serving => if let Err(error) = served {
                    tracing::debug!(%error, "a Postgres connection has ended");
                },
            }
        })
    }
}
