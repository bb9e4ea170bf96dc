//! SQL in an embedded peer: the program's own functions, and the types that they work on.
//!
//! [`Grid::sql`](super::Grid::sql) runs statements. In the repository, `docs/SQL-QUERIES.md` is the guide.

pub use keystead_sql_types::data::{Column, SqlType, Value};
pub use keystead_sql_types::functions::AggregateFunction;

use super::GridBuilder;
use crate::clock;
use crate::compute::{Registry, SQL_STEP};
use crate::config::Limits;
use crate::error::{Code, Error, Result};
use crate::stream::{self, Kinds};
use futures::future::OptionFuture;
use keystead_net::grpc::Routes;
use keystead_net::{ACCEPT_PAUSE, Listener, Lobby, Seat, next_connection};
use keystead_node::{Node, Ports};
use keystead_sql::postgres::Server;
use keystead_sql::session::{DEFAULT_MEMORY_BYTES, Engine, job};
use keystead_sql_host::step::SqlStep;
use keystead_sql_host::{PeerHost, PostgresLogin};
use keystead_sql_types::functions::Functions;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

/// With less, a sort cannot merge what it has spilled.
const MIN_MEMORY_BYTES: usize = 8 << 20;

/// What the builder has collected.
pub(super) struct Setup {
    functions: stream::Result<Functions>,
    memory_bytes: usize,
}

impl Default for Setup {
    fn default() -> Self {
        Setup { functions: Ok(Functions::default()), memory_bytes: DEFAULT_MEMORY_BYTES }
    }
}

impl GridBuilder {
    /// Registers a scalar SQL function. Every peer must register the same ones, and each must be deterministic.
    #[must_use]
    pub fn sql_function<F>(self, name: &str, arguments: &[SqlType], result: SqlType, function: F) -> Self
    where
        F: Fn(&[Value]) -> stream::Result<Value> + Send + Sync + 'static,
    {
        self.register_sql(|functions| functions.register_scalar(name, arguments, result, function))
    }

    /// Registers an aggregate SQL function. Every peer must register the same ones.
    #[must_use]
    pub fn sql_aggregate(
        self,
        name: &str,
        arguments: &[SqlType],
        result: SqlType,
        function: impl AggregateFunction,
    ) -> Self {
        self.register_sql(|functions| functions.register_aggregate(name, arguments, result, function))
    }

    fn register_sql(mut self, register: impl FnOnce(&mut Functions) -> stream::Result<()>) -> Self {
        self.sql.functions = self.sql.functions.and_then(|mut functions| register(&mut functions).map(|()| functions));
        self
    }

    /// RAM for the sorts, joins and aggregates of all batch queries on this peer, in bytes: at least 8 MiB, 256 MiB by
    /// default. Beyond it they spill to the temporary directory.
    #[must_use]
    pub fn sql_memory_limit(mut self, bytes: usize) -> Self {
        self.sql.memory_bytes = bytes;
        self
    }
}

/// A peer's SQL engine.
pub(super) struct Sql {
    host: Arc<PeerHost>,
    engine: Engine,
}

impl Setup {
    /// Creates the engine, and registers the code that it runs on other peers.
    pub(super) fn install(
        self,
        ports: &Ports,
        hub: &Arc<keystead_workers::Hub>,
        secrets: super::secrets::PeerSecrets,
        registry: &mut Registry,
        kinds: &mut Kinds,
    ) -> Result<Sql> {
        let invalid = |error: stream::Error| Error::new(Code::InvalidConfig, error.cause()).remedy(error.remedy());
        let functions = self.functions.map_err(invalid)?;
        if self.memory_bytes < MIN_MEMORY_BYTES {
            let what = format!("SQL queries need at least {} MiB", MIN_MEMORY_BYTES >> 20);
            return Err(Error::new(Code::InvalidConfig, what).at("option sql_memory_limit"));
        }
        registry.register_scatter(SQL_STEP, SqlStep(functions.clone()))?;
        let functions = functions.with_secrets(Arc::new(move |name| secrets.read(name)));
        let [for_jobs, functions] = keystead_sql_host::functions::connect(hub, &functions);
        if kinds.insert(job::KIND.to_owned(), job::factory(for_jobs)).is_some() {
            return Err(Error::new(Code::InvalidConfig, "the pipeline kind \"sql\" is reserved").remedy("rename yours"));
        }
        let host = Arc::new(PeerHost::new(ports.clone()));
        Ok(Sql { engine: Engine::new(host.clone(), functions, self.memory_bytes), host })
    }
}

impl Sql {
    /// Connects the engine to its node, and returns its gRPC service.
    pub(super) fn attach(&self, node: &Arc<Node>, limits: &Limits) -> Routes {
        self.host.attach(node.clone());
        keystead_sql_host::migrate::review_views(node.clone(), self.engine.clone());
        keystead_sql_host::service::routes(node.clone(), node.access.clone(), self.engine.clone(), limits)
    }

    pub(super) fn serve_postgres(&self, mut listener: Box<dyn Listener>, stop: CancellationToken) {
        let Ok(node) = self.host.node() else { return };
        let server = Server::new(self.engine.clone(), node.settings.peer.grpc.max_connections);
        let (access, acceptor) = (node.access.clone(), node.acceptor());
        clock::spawn(async move {
            let lobby = Lobby::default();
            while let Some((io, from)) = stop.run_until_cancelled(next_connection(&mut *listener, "postgres")).await {
                // The server's own limit on logins is a little higher, and would close the new connection.
                if lobby.is_full() && lobby.make_room() {
                    clock::sleep(std::time::Duration::from_millis(1)).await;
                }
                let seat = access.has_sign_of_users().then(|| lobby.enter(&from));
                let (evicted, stop) = (OptionFuture::from(seat.as_ref().map(Seat::closed)), stop.clone());
                let ended = async move {
                    tokio::select! {
                        Some(()) = evicted => {}
                        () = stop.cancelled() => {}
                    }
                };
                let login = Box::new(PostgresLogin::new(access.clone(), acceptor.clone(), from, seat));
                if let Err(error) = server.accept(Box::new(io), login, ended) {
                    tracing::warn!(%error, "a Postgres connection could not be served");
                    clock::sleep(ACCEPT_PAUSE).await;
                }
            }
        });
    }
}
