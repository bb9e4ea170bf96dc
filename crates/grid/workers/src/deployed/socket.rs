//! The Unix socket on which one deployed worker connects. Only the peer's system user can reach it, and it serves only
//! the worker protocol, so the worker needs no credentials.

use crate::functions::Checker;
use crate::link::{self, Link, MAX_MESSAGE_BYTES, Outgoing};
use grid_proto::keystead::v1;
use keystead_base::error::Result;
use keystead_net::grpc::{self, GrpcConfig, Routes};
use keystead_net::{BoxIo, Listener};
use keystead_wire as wire;
use parking_lot::Mutex;
use std::io;
use std::sync::Arc;
use tokio::net::UnixListener;
use tokio::sync::oneshot;
use tonic::{Request, Response, Status, Streaming};

struct Socket(UnixListener);

#[tonic::async_trait]
impl Listener for Socket {
    async fn accept(&mut self) -> io::Result<(BoxIo, String)> {
        Ok((Box::new(self.0.accept().await?.0), self.local_addr()))
    }

    fn local_addr(&self) -> String {
        "worker".to_owned()
    }
}

type Connected = oneshot::Sender<Result<Arc<Link>>>;

struct Service {
    peer: String,
    version: u32,
    sql: Option<Checker>,
    connected: Mutex<Option<Connected>>,
}

#[tonic::async_trait]
impl v1::workers_server::Workers for Service {
    type ServeStream = Outgoing;

    async fn serve(&self, request: Request<Streaming<v1::FromWorker>>) -> Result<Response<Outgoing>, Status> {
        let connected = self.connected.lock().take();
        let connected = connected.ok_or_else(|| wire::status(&link::violation("has connected twice")))?;
        let mut incoming = request.into_inner();
        let hello = link::hello(&mut incoming, self.sql.clone()).await;
        let opened =
            hello.map(|hello| Link::open(&self.peer, v1::WorkerHello { version: self.version, ..hello }, incoming));
        drop(connected.send(opened.as_ref().map(|(link, _)| link.clone()).map_err(Clone::clone)));
        opened.map(|(_, outgoing)| Response::new(outgoing)).map_err(|error| wire::status(&error))
    }
}

/// Serves the socket until the sender of `closed` is dropped.
pub(super) async fn serve(
    listener: UnixListener,
    (peer, version): (String, u32),
    sql: Option<Checker>,
    connected: Connected,
    closed: oneshot::Receiver<()>,
) {
    let service = Service { peer, version, sql, connected: Mutex::new(Some(connected)) };
    let service = v1::workers_server::WorkersServer::new(service).max_decoding_message_size(MAX_MESSAGE_BYTES);
    let config = GrpcConfig { keepalive: None, ..GrpcConfig::default() };
    grpc::serve(Box::new(Socket(listener)), Routes::new(service), config, async { closed.await.unwrap_or(()) }).await;
}
