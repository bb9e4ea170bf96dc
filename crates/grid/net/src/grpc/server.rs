//! The gRPC server. It is written here rather than taken from tonic because tonic spawns each
//! connection with `tokio::spawn`, outside the node's gate.

use super::admission::{Admission, over_limit};
use super::raw::{RawService, recognized};
use super::{Drain, GatedIo, GrpcConfig, NodeExecutor};
use crate::{Acceptor, BoxIo, Listener, Lobby, Seat, next_connection};
use futures::future::OptionFuture;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use hyper_util::service::TowerToHyperService;
use keystead_base::clock;
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;

/// Time for a connection beyond the limit to identify its protocol.
const FIRST_CALL_OVER_LIMIT: Duration = Duration::from_secs(1);
/// How long a new connection waits for the place of one that was closed for it.
const ROOM_WAIT: Duration = Duration::from_millis(100);
/// The largest accepted HTTP/2 frame, in bytes.
const MAX_FRAME: u32 = 1 << 20;

/// The services at one address.
#[derive(Clone)]
pub struct Services {
    /// The HTTP/2 routes.
    pub routes: Routes,
    /// A service with its own protocol.
    pub raw: Option<Arc<dyn RawService>>,
}

impl From<Routes> for Services {
    fn from(routes: Routes) -> Self {
        Services { routes, raw: None }
    }
}

/// Serves connections until `shutdown`, then gives in-flight requests the configured grace period. A long-lived stream
/// uses the whole period unless its service ends it.
pub async fn serve(
    listener: Box<dyn Listener>,
    services: impl Into<Services>,
    config: GrpcConfig,
    shutdown: impl Future<Output = ()> + Send,
) {
    serve_with(listener, Acceptor::default(), services, config, shutdown).await;
}

/// As [`serve`], with the acceptor's TLS. A connection counts towards the limit during its handshake too.
pub async fn serve_with(
    listener: Box<dyn Listener>,
    acceptor: Acceptor,
    services: impl Into<Services>,
    config: GrpcConfig,
    shutdown: impl Future<Output = ()> + Send,
) {
    let drain = Drain::default();
    let begin = async {
        shutdown.await;
        drain.begun.cancel();
    };
    let served = serve_until_drained(listener, acceptor, services.into(), config, drain.clone(), Box::new(|| false));
    futures::future::join(begin, served).await;
}

/// As [`serve_with`], for an owner that waits for the clients to leave. While `needs_login`, each request of a new
/// connection carries its [`Seat`] as an extension.
pub async fn serve_until_drained(
    mut listener: Box<dyn Listener>,
    acceptor: Acceptor,
    services: Services,
    config: GrpcConfig,
    drain: Drain,
    needs_login: Box<dyn Fn() -> bool + Send + Sync>,
) {
    let ended = drain.ended.clone().drop_guard();
    let services = Services { routes: services.routes.prepare(), raw: services.raw };
    let (stopping, limiter) = (CancellationToken::new(), ConnectionLimiter::new(&config));
    // Each ends when every connection's clone of its sender is gone.
    let ((alive, mut all_ended), (client, mut clients_ended)) = (mpsc::channel::<()>(1), mpsc::channel::<()>(1));
    loop {
        let accepted = tokio::select! {
            biased;
            () = drain.begun.cancelled() => break,
            accepted = next_connection(&mut *listener, "grpc") => accepted,
        };
        let Some(slot) = limiter.slot().await else {
            tracing::debug!("closed a connection: the connection limit is reached");
            continue;
        };
        let beyond = slot.is_reserved.then_some(config.max_connections);
        // Its shutdown begins only when the listener is closed, so that its client cannot connect again.
        let drain = (Drain { begun: stopping.clone(), ..drain.clone() }, client.clone());
        // Closing a reserved connection makes no room for clients, and it may be a peer's.
        let seat = (needs_login() && !slot.is_reserved).then(|| Arc::new(limiter.lobby.enter(&accepted.1)));
        let evicted = OptionFuture::from(seat.as_ref().map(|seat| seat.closed()));
        let connection =
            serve_connection((accepted, seat), acceptor.clone(), services.clone(), beyond, config.clone(), drain);
        let alive = alive.clone();
        clock::spawn(async move {
            tokio::select! {
                biased;
                Some(()) = evicted => {}
                () = connection => {}
            }
            drop((slot, alive));
        });
    }
    drop((alive, client, listener));
    stopping.cancel();
    clients_ended.recv().await;
    drop(ended);
    all_ended.recv().await;
}

/// Limits the number of connections.
struct ConnectionLimiter {
    any: Arc<Semaphore>,
    reserved: Arc<Semaphore>,
    lobby: Lobby,
}

struct ConnectionPermit {
    _permit: OwnedSemaphorePermit,
    is_reserved: bool,
}

impl ConnectionLimiter {
    fn new(config: &GrpcConfig) -> Self {
        ConnectionLimiter {
            any: Arc::new(Semaphore::new(config.max_connections)),
            reserved: Arc::new(Semaphore::new(config.reserved_connections)),
            lobby: Lobby::default(),
        }
    }

    /// Acquires a permit, falling back to a stranger's and then to the reserved ones; `None` when all are taken.
    async fn slot(&self) -> Option<ConnectionPermit> {
        if self.any.available_permits() == 0 && self.lobby.make_room() {
            drop(clock::timeout(ROOM_WAIT, self.any.acquire()).await);
        }
        let of = |permits: &Arc<Semaphore>, is_reserved| {
            let permit = permits.clone().try_acquire_owned().ok()?;
            Some(ConnectionPermit { _permit: permit, is_reserved })
        };
        of(&self.any, false).or_else(|| of(&self.reserved, true))
    }
}

/// Completes when the first request is overdue or a call has been refused.
async fn idle_or_refused(admission: &Admission, within: Duration) {
    let silent = async {
        clock::sleep(within).await;
        if admission.calls() > 0 {
            std::future::pending::<()>().await;
        }
    };
    tokio::select! {
        biased;
        () = admission.refused() => {}
        () = silent => {}
    }
}

/// Completes when a closing connection has had no unanswered call for a grace period, or has used its overtime too.
async fn out_of_time(admission: &Admission, grace: Duration, overtime: Duration) {
    let quiet = async {
        loop {
            let calls = admission.answered().await;
            clock::sleep(grace).await;
            if admission.calls() == calls {
                return;
            }
        }
    };
    let _ = clock::timeout(grace.saturating_add(overtime), quiet).await;
}

/// Serves a connection of any protocol. If `beyond` holds the exceeded limit, only a raw one is served. `client` is
/// held for as long as it may be an HTTP/2 connection.
async fn serve_connection(
    ((io, from), seat): ((BoxIo, String), Option<Arc<Seat>>),
    acceptor: Acceptor,
    services: Services,
    beyond: Option<usize>,
    config: GrpcConfig,
    (drain, client): (Drain, mpsc::Sender<()>),
) {
    let first_call = if beyond.is_some() { config.first_call.min(FIRST_CALL_OVER_LIMIT) } else { config.first_call };
    let opening = async {
        let connection = acceptor.accept_grpc(io, from).await?;
        let (mut io, remote) = (GatedIo::new(connection.io), connection.remote);
        // A client that chose HTTP/2 in the handshake may wait for the server's settings before it sends anything.
        let candidates = match connection.is_http2 {
            true => Vec::new(),
            false => services.raw.into_iter().chain(acceptor.gossip(&remote)).collect(),
        };
        let raw = recognized(&mut io, candidates).await?;
        io::Result::Ok((io, remote, raw))
    };
    let recognized = tokio::select! {
        biased;
        () = drain.begun.cancelled() => return,
        recognized = clock::timeout(first_call, opening) => recognized,
    };
    match recognized {
        Ok(Ok((io, remote, Some(raw)))) => {
            drop(client);
            let mut served = match acceptor.refuse_peer(&remote) {
                Some(error) => raw.refuse(io, error),
                None => {
                    drop(seat);
                    raw.serve(io)
                }
            };
            tokio::select! {
                biased;
                () = drain.peers_may_go() => drop(clock::timeout(config.shutdown_grace, served).await),
                () = &mut served => {}
            }
        }
        Ok(Ok((io, remote, None))) => {
            let refusal = acceptor.refuse_client(&remote).or_else(|| beyond.map(over_limit));
            serve_http(io, Admission::new(services.routes, remote, seat, refusal), first_call, config, &drain).await;
        }
        Ok(Err(error)) => tracing::trace!(%error, "a connection closed before its first request"),
        Err(clock::Elapsed) => tracing::trace!("closing a connection that sent no request"),
    }
}

async fn serve_http(io: GatedIo, admission: Admission, first_call: Duration, config: GrpcConfig, drain: &Drain) {
    let mut builder = Builder::new(NodeExecutor).http2_only();
    builder
        .http2()
        // The date header would read the system clock, bypassing the clock port, and gRPC does not need it.
        .auto_date_header(false)
        .initial_stream_window_size(config.stream_window_bytes)
        .initial_connection_window_size(config.connection_window_bytes)
        // Each frame of a large message costs both sides a system call.
        .max_frame_size(MAX_FRAME)
        .max_concurrent_streams(config.max_streams);
    if let Some(period) = config.keepalive {
        builder.http2().timer(TokioTimer::new()).keep_alive_interval(period).keep_alive_timeout(period);
    }
    let connection = builder.serve_connection(TokioIo::new(io), TowerToHyperService::new(admission.clone()));
    let mut connection = std::pin::pin!(connection);
    let ended = tokio::select! {
        biased;
        () = drain.begun.cancelled() => None,
        () = idle_or_refused(&admission, first_call) => None,
        ended = connection.as_mut() => Some(ended),
    };
    let ended = match ended {
        Some(ended) => ended,
        None => {
            connection.as_mut().graceful_shutdown();
            tokio::select! {
                biased;
                ended = connection => ended,
                () = out_of_time(&admission, config.shutdown_grace, drain.overtime) => Ok(()),
            }
        }
    };
    if let Err(error) = ended {
        tracing::trace!(%error, "connection ended");
    }
}
