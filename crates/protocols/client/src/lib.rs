//! The Rust client, used by applications and by the command line.
//!
//! It runs map operations, tasks and cluster queries; replies identify the peer that served them and how. The client
//! caches partition leaders and sends requests directly to them, batched by count and time. It retries through
//! failovers without executing a write twice, because each write keeps its session number until it gets a reply. It
//! never reads the wall clock, never retries errors that the error table marks as final, and bounds the requests in
//! flight.

#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used, clippy::expect_used)]

mod admission;
mod apps;
mod atomic;
mod cluster;
mod compute;
mod config;
mod core;
mod driver;
mod expiry;
#[cfg(test)]
mod fuzz;
mod jobs;
mod keys;
mod lane;
mod local;
mod many;
mod ops;
mod peers;
mod pipelines;
mod recovery;
mod results;
mod retry;
mod scans;
mod security;
mod sql;
mod transaction;
mod typed;
mod watch;

#[cfg(test)]
mod tests;

pub use atomic::{AtomicBatch, BatchOutcome, TransactionContext};
pub use compute::{OnProgress, Progress, SubmitOptions};
pub use config::ClientConfig;
pub use keys::{MapKey, shown_key};
pub use keystead_base::types::{Codec, Json, Msgpack, Plain, Schema};
pub use keystead_wire::report::{PartitionChange, Partitioning};
pub use pipelines::failure_of;
pub use pipelines::{
    Backups, Pipelines, Pusher, RunningPipeline, StateQuery, StateScan, Subscriber, SubscriptionToken,
};
pub use results::{
    CallOptions, Conditional, Deleted, Number, Page, Removed, Replaced, Size, TaskAnswer, Touched, Transacted, Written,
};
pub use security::{ConnectOptions, Identity, NewToken, TokenInfo, UserInfo, Users};
pub use sql::FinalRows;
pub use sql::{SqlColumn, SqlResult, SqlRow, SqlSession, Table, TableChanges};
pub use transaction::Transaction;
pub use typed::{Entry, TypedMap, TypedOptions};
pub use watch::{FromKey, TypedChange, TypedEvent, TypedWatch, Watch, WatchBuilder};

use core::{Call, Core, GridTime, Peer, Routes, Timing};
use driver::{Driver, Input, RoutingView, Waiter};
use futures::future::BoxFuture;
use futures::future::Either;
use keystead_base::clock::{self, Instant, Random, SystemRandom};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::footprint::Keys;
use keystead_base::types::{AckLevel, Op, ReadLevel, Reply, Request, Slot, Target, affinity_of, slot_of};
use keystead_net::{Network, TcpNetwork};
use keystead_wire::LocalPeer;
use keystead_wire::Stamper;
use local::Local;
use parking_lot::RwLock;
use peers::{Peers, share};
use retry::{Failure, Order, Policy, Timeout, Turn};
use security::{Dialer, is_refusal};
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::{CancellationToken, DropGuard};

struct Shared {
    config: ClientConfig,
    peers: Arc<Peers>,
    routing_view: Arc<RwLock<RoutingView>>,
    inputs: mpsc::UnboundedSender<Input>,
    random: Arc<dyn Random>,
    /// The session for submissions that run on many partitions.
    submissions: Stamper,
    turns: atomic::Turns,
    /// Set for the client behind the maps and tasks of an embedded peer.
    local: Option<Local>,
    /// Stops the driver when the last clone of the client is dropped.
    _stop: DropGuard,
}

/// A connection to a grid. Clones share it.
#[derive(Clone)]
pub struct Client {
    shared: Arc<Shared>,
}

/// Builds a [`Client`] with TLS and credentials, or with custom ports such as the simulator's.
pub struct ClientBuilder {
    network: Arc<dyn Network>,
    random: Arc<dyn Random>,
    config: ClientConfig,
    options: ConnectOptions,
    in_process: Option<Arc<dyn LocalPeer>>,
}

impl ClientBuilder {
    /// Sends the map operations and tasks that are meant for this peer through channels instead of the network.
    #[must_use]
    #[doc(hidden)]
    pub fn in_process(mut self, peer: Arc<dyn LocalPeer>) -> Self {
        self.in_process = Some(peer);
        self
    }

    /// Replaces TCP.
    #[must_use]
    pub fn network(mut self, network: Arc<dyn Network>) -> Self {
        self.network = network;
        self
    }

    /// Replaces the machine's random numbers.
    #[must_use]
    pub fn random(mut self, random: Arc<dyn Random>) -> Self {
        self.random = random;
        self
    }

    /// Replaces the default settings.
    #[must_use]
    pub fn config(mut self, config: ClientConfig) -> Self {
        self.config = config;
        self
    }

    /// Sets TLS and credentials, which then apply to every call of the client.
    #[must_use]
    pub fn options(mut self, options: ConnectOptions) -> Self {
        self.options = options;
        self
    }

    /// Connects to the first of these peers that responds.
    ///
    /// # Errors
    /// `InvalidRequest` without endpoints; `PeerUnreachable` when none responds in time; `InvalidConfig` for unusable
    /// options; `Unauthorized` when credentials or certificates are refused; `PublicAddress` when credentials would
    /// leave this machine without TLS.
    pub fn connect(self, endpoints: Vec<String>) -> BoxFuture<'static, Result<Client>> {
        // Boxed rather than `async`, so that the client is compiled once in this crate and not again in every caller.
        Box::pin(self.connected(endpoints))
    }

    async fn connected(self, endpoints: Vec<String>) -> Result<Client> {
        if endpoints.is_empty() {
            return Err(Error::new(Code::InvalidRequest, "no endpoint is named"));
        }
        let endpoints: Vec<Peer> = endpoints.into_iter().map(Peer::from).collect();
        let routing_view = Arc::new(RwLock::new(RoutingView { boundaries: Vec::new(), peers: endpoints.clone() }));
        let dialer = Dialer::new(self.network, &self.options, &self.config, routing_view.clone())?;
        let (authorization, local) = (self.options.authorization()?, self.in_process.clone());
        let peers = Arc::new(Peers::new(dialer, routing_view.clone(), authorization, &self.config, local));
        let (routes, time) = find_peer(&peers, &endpoints, &self.config).await?;
        let timing = Timing {
            attempt: self.config.attempt_timeout,
            backoff_min: self.config.backoff_min,
            backoff_max: self.config.backoff_max,
        };
        let submissions = Stamper::new(&*self.random);
        let core = Core::new(timing, self.random.clone(), routes, time);
        let (inputs, receiver) = mpsc::unbounded_channel();
        let stop = CancellationToken::new();
        let driver = Driver::new(self.config.clone(), core, peers.clone(), routing_view.clone(), inputs.clone());
        clock::spawn(driver.run(receiver, stop.clone()));
        let shared = Shared {
            config: self.config,
            peers,
            routing_view,
            inputs,
            random: self.random,
            submissions,
            turns: atomic::Turns::default(),
            local: self.in_process.map(Local::new),
            _stop: stop.drop_guard(),
        };
        Ok(Client { shared: Arc::new(shared) })
    }
}

/// Requests the time and placement from each endpoint in turn until one responds.
async fn find_peer(peers: &Peers, endpoints: &[Peer], config: &ClientConfig) -> Result<(Routes, GridTime)> {
    let deadline = Instant::now() + config.connect_deadline;
    let attempt = move |Turn { peer, further, .. }| async move {
        let time = peers.time(&peer, share(deadline, further)).await.map_err(Failure::sent)?;
        Ok((time, peers.placement(&peer, share(deadline, further)).await.map_err(Failure::sent)?))
    };
    match peers.call(Policy::probe(deadline, Order::Rounds, Timeout::PerStep), attempt).await {
        Ok((_, (time, table))) => {
            peers.bind_to_grid(table.grid);
            Ok((Routes::new(endpoints.to_vec(), table), GridTime::new(time, Instant::now())))
        }
        Err(error) if is_refusal(&error) => Err(error),
        Err(error) => Err(Error::new(Code::PeerUnreachable, format!("no peer answers: {}", error.what))
            .at(endpoints.join(","))
            .remedy("start a peer with `keystead start`, or name another with --endpoint")),
    }
}

fn stopped() -> Error {
    Error::new(Code::ShuttingDown, "the client has stopped")
}

impl Client {
    /// Connects over TCP to the first of these peers that responds. For TLS and credentials, see [`ConnectOptions`].
    ///
    /// # Errors
    /// As [`ClientBuilder::connect`].
    pub async fn connect(endpoints: Vec<String>, config: ClientConfig) -> Result<Client> {
        Client::builder().config(config).connect(endpoints).await
    }

    /// Returns a builder that defaults to TCP, system randomness and the default settings.
    pub fn builder() -> ClientBuilder {
        ClientBuilder {
            network: Arc::new(TcpNetwork),
            random: Arc::new(SystemRandom),
            config: ClientConfig::default(),
            options: ConnectOptions::default(),
            in_process: None,
        }
    }

    /// Executes one operation: on one entry, a task, or entries of one partition. Writes to a slot take effect in the
    /// order in which their calls began.
    ///
    /// # Errors
    /// The grid's error; `DeadlineExceeded` when the deadline passed and nothing was written; `OutcomeUnknown` when a
    /// write was sent but no reply arrived.
    pub async fn execute(&self, op: Op, options: CallOptions) -> Result<Reply> {
        self.execute_operation(op, options).await
    }

    /// As [`Client::execute`], but submits the call at once.
    fn execute_operation(&self, op: Op, options: CallOptions) -> impl Future<Output = Result<Reply>> + use<> {
        let read = if options.read == ReadLevel::default() { self.shared.config.read } else { options.read };
        self.execute_at(op, options, read)
    }

    /// The same at this read level, whatever the options and the configuration say.
    /// Submits a call at once. The future holds none of it, which keeps the callers' futures small.
    fn execute_at(&self, op: Op, options: CallOptions, read: ReadLevel) -> impl Future<Output = Result<Reply>> + use<> {
        let submitted = self.hand_over(op, options, read);
        async move {
            match submitted? {
                Either::Left(reply) => {
                    // Without this, a loop of gets would never yield and could starve the peer that shares its thread.
                    tokio::task::coop::consume_budget().await;
                    Ok(reply)
                }
                Either::Right(answer) => answer.await.map_err(|_| stopped())?,
            }
        }
    }

    /// The reply of a local get, or the channel on which the driver answers.
    fn hand_over(
        &self,
        op: Op,
        options: CallOptions,
        read: ReadLevel,
    ) -> Result<Either<Reply, oneshot::Receiver<Result<Reply>>>> {
        let deadline = Instant::now() + options.deadline.unwrap_or(self.shared.config.deadline);
        let slots = slots_of(&op, &options)?;
        let bytes = driver::size_of_op(&op);
        if bytes > self.shared.config.max_request_bytes {
            let what = format!("the request has {bytes} bytes; the limit is {}", self.shared.config.max_request_bytes);
            return Err(Error::new(Code::TooLarge, what));
        }
        let (slot, others) = slots;
        let request = Request {
            affinity: options.affinity,
            op,
            read,
            ack: if options.ack == AckLevel::default() { self.shared.config.ack } else { options.ack },
            stamp: None,
            deadline_ms: 0,
        };
        let call = Call { request, slot, others, deadline };
        let local = self.shared.local.as_ref();
        if let Some(reply) = local.and_then(|local| local.get_now(&call)) {
            return Ok(Either::Left(reply));
        }
        let (sender, answer) = oneshot::channel();
        let waiter = Waiter { answer: sender, write: local.and_then(|local| local.track(&call)) };
        self.shared.inputs.send(Input::Call { call: Box::new(call), waiter }).map_err(|_| stopped())?;
        Ok(Either::Right(answer))
    }
}

/// The first slot that an operation touches, and the others, ascending.
fn slots_of(op: &Op, options: &CallOptions) -> Result<(Slot, Vec<Slot>)> {
    let missing = || Error::new(Code::InvalidRequest, "the request names no key");
    let slot = |key: &bytes::Bytes| slot_of(affinity_of(key));
    let keys = op.footprint().keys;
    match keys.target() {
        Target::Key(_) => {}
        Target::Slot(slot) => return Ok((slot, Vec::new())),
        Target::Grid => return Ok((Slot(0), Vec::new())),
        Target::Nowhere => return Err(missing()),
    }
    if let Some(affinity) = &options.affinity {
        keys.first().ok_or_else(missing)?;
        return Ok((slot_of(affinity), Vec::new()));
    }
    let first = slot(keys.first().ok_or_else(missing)?);
    let others = match keys {
        Keys::Entries(entries) => {
            let all: std::collections::BTreeSet<Slot> = entries.iter().map(|(key, _)| slot(key)).collect();
            all.into_iter().filter(|other| *other != first).collect()
        }
        _ => Vec::new(),
    };
    Ok((first, others))
}
