//! Accepts HTTP connections and bounds what they can hold.

use super::{Site, front};
use axum::Router;
use axum::extract::Request;
use axum::middleware::from_fn;
use futures::future::BoxFuture;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use keystead_base::clock;
use keystead_net::{BoxIo, Listener, Lobby, Remote, Seat, next_connection, open_files_limit};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// The most open connections, unless an eighth of the limit on open files is less.
const MAX_CONNECTIONS: usize = 512;
/// The time in which a connection must send the head of its next request.
const HEAD_TIMEOUT: Duration = Duration::from_secs(10);
/// The largest head of a request. The URI is limited to 64 KiB by hyper.
const MAX_HEAD_BYTES: usize = 128 << 10;
/// The time for requests in flight at a shutdown.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(2);

/// The connection that a request arrived on.
pub(super) struct Connection {
    pub(super) remote: Remote,
    seat: Seat,
}

impl Connection {
    /// Records that a caller has been let in, so that the connection is not closed to make room for another.
    pub(super) fn admit(&self) {
        self.seat.logged_in();
    }
}

/// Serves until `stop` is cancelled.
pub fn serve(listener: Box<dyn Listener>, site: Site, stop: CancellationToken) -> BoxFuture<'static, ()> {
    // Boxed, so that the REST API is compiled in this crate and not in the caller's.
    Box::pin(accept(listener, site, stop))
}

async fn accept(mut listener: Box<dyn Listener>, site: Site, stop: CancellationToken) {
    let site = Arc::new(site);
    let most = open_files_limit().map_or(MAX_CONNECTIONS, |files| (files / 8).clamp(1, MAX_CONNECTIONS));
    // Each connection holds a clone of `open`.
    let (lobby, open) = (Lobby::default(), Arc::new(()));
    while let Some((io, address)) = stop.run_until_cancelled(next_connection(&mut *listener, "http")).await {
        // Strangers make room, or they could hold every place and the peer would fail its probes.
        if Arc::strong_count(&open) > most && !lobby.make_room() {
            tracing::debug!("closed an HTTP connection: the connection limit is reached");
            continue;
        }
        let (seat, counted) = (lobby.enter(&address), open.clone());
        let evicted = Box::pin(seat.closed());
        let served = Box::pin(serve_connection(site.clone(), io, address, seat, stop.clone()));
        clock::spawn(async move {
            futures::future::select(evicted, served).await;
            drop(counted);
        });
    }
}

async fn serve_connection(site: Arc<Site>, io: BoxIo, address: String, seat: Seat, stop: CancellationToken) {
    let (io, remote) = match stop.run_until_cancelled(site.acceptor.accept(io, address)).await {
        Some(Ok(accepted)) => accepted,
        Some(Err(error)) => return tracing::debug!(%error, "an HTTP connection ended before its first request"),
        None => return,
    };
    let connection = Arc::new(Connection { remote, seat });
    let respond = move |request: Request| front::respond(site.clone(), connection.clone(), request);
    let service = TowerToHyperService::new(Router::new().fallback(respond).layer(from_fn(crate::trace::http)));
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(HEAD_TIMEOUT).max_buf_size(MAX_HEAD_BYTES);
    let mut served = std::pin::pin!(builder.serve_connection(TokioIo::new(io), service));
    match stop.run_until_cancelled(&mut served).await {
        Some(Ok(())) => {}
        Some(Err(error)) => tracing::trace!(%error, "an HTTP connection failed"),
        None => {
            served.as_mut().graceful_shutdown();
            drop(clock::timeout(SHUTDOWN_GRACE, served).await);
        }
    }
}
