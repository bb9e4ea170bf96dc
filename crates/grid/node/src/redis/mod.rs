//! The Redis protocol on a peer: the listener, and the way from its connections to the partitions' leaders. The
//! protocol and the commands are in the crate `keystead-resp`.

mod changes;
mod connection;
mod dispatch;
mod login;
mod peers;
mod settings;
mod turns;

pub use dispatch::decode_answers;
pub(crate) use peers::Peers;

use super::{GridService, Node};
use dispatch::LaneTable;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use keystead_base::flow::Backoff;
use keystead_base::types::{MapSpec, redis};
use keystead_net::{Listener, Lobby, next_connection};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio_util::sync::CancellationToken;

/// How long a command waits for a leader. A failover takes a small part of this.
const DEADLINE: Duration = Duration::from_secs(15);

/// How often a peer checks its contact with the partitions, and after how many such checks it reads the settings again.
const CHECK_EVERY: Duration = Duration::from_secs(1);
const CHECKS_PER_REFRESH: u64 = 5;

/// What the connections of one listener share.
struct Server {
    node: Arc<Node>,
    port: u16,
    started: Instant,
    connections: AtomicUsize,
    /// Those of the newest partitions.
    lanes: Mutex<Option<Arc<LaneTable>>>,
    preparing: tokio::sync::Mutex<()>,
    /// When the settings were last read.
    refreshed: Mutex<Option<Instant>>,
    /// Differs with each start.
    run_id: u64,
}

/// Serves the Redis protocol until `stop` is cancelled.
pub fn serve(node: Arc<Node>, mut listener: Box<dyn Listener>, stop: CancellationToken) {
    let address = listener.local_addr();
    let port = node.redis.listen_at(&address);
    let (started, connections, lanes, preparing) = (Instant::now(), 0.into(), Mutex::default(), Default::default());
    let (refreshed, run_id) = (Mutex::default(), node.hosting.parts.ports.random.next_u64());
    let server = Arc::new(Server { node, port, started, connections, lanes, preparing, refreshed, run_id });
    clock::spawn(stop.clone().run_until_cancelled_owned(server.clone().keep_up()));
    clock::spawn(async move {
        let lobby = Lobby::default();
        while let Some((mut io, from)) = stop.run_until_cancelled(next_connection(&mut *listener, "redis")).await {
            if server.connections.load(Ordering::Relaxed) >= server.max_connections() && !lobby.make_room() {
                let refusal = io.write_all(b"-ERR max number of clients reached\r\n");
                let _ = clock::timeout(Duration::from_millis(10), refusal).await;
            } else {
                let seat = (!server.node.access.is_open()).then(|| lobby.enter(&from));
                connection::start(&server, io, from, seat, stop.clone());
            }
        }
        server.node.redis.hub.close_all();
    });
}

fn name_is_taken(map: &str) -> Error {
    Error::new(Code::WrongCodec, format!("the map {map:?} holds other data, so Redis clients cannot use it"))
        .remedy("export that map, import it under another name, and drop it")
}

impl Server {
    fn max_connections(&self) -> usize {
        self.node.settings.peer.grpc.max_connections
    }

    /// Repairs what a lost message or a new database leaves behind.
    async fn keep_up(self: Arc<Self>) {
        let peers = &self.node.redis;
        for round in 0..u64::MAX {
            clock::sleep(CHECK_EVERY).await;
            if self.connections.load(Ordering::Relaxed) > 0 {
                peers.start_watches();
                Box::pin(peers.check_contact()).await;
                if round.is_multiple_of(CHECKS_PER_REFRESH) {
                    self.refresh().await;
                }
            }
        }
    }

    /// Reads the settings, unless that takes long or has just been done.
    async fn refresh(&self) {
        if self.refreshed.lock().is_none_or(|at| at.elapsed() >= CHECK_EVERY) {
            let _ = clock::timeout(CHECK_EVERY, self.refresh_notifications()).await;
            *self.refreshed.lock() = Some(Instant::now());
        }
    }

    /// The lanes, once the grid has the maps that Redis commands need. The first command creates them, so
    /// a listener that is never used changes nothing.
    async fn prepared(&self, database: u8) -> Result<Arc<LaneTable>> {
        let is_prepared = || {
            let view = self.node.directory.view();
            view.map(redis::MAP).is_some() && (database == 0 || view.map(&redis::map_of(database)).is_some())
        };
        if !is_prepared() {
            let deadline = Instant::now() + DEADLINE;
            let _one = self.preparing.lock().await;
            let mut backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(200));
            while !is_prepared() {
                match Box::pin(self.prepare(database)).await {
                    Ok(()) => break,
                    Err(error) if Instant::now() >= deadline || error.code == Code::ShuttingDown => return Err(error),
                    Err(_) => clock::sleep(backoff.next_delay()).await,
                }
            }
        }
        if database != 0 && !self.node.redis.has_database(database) {
            return Err(name_is_taken(&redis::map_of(database)));
        }
        let random = &*self.node.hosting.parts.ports.random;
        let (view, mut lanes) = (self.node.directory.view(), self.lanes.lock());
        // A connection waits for its units before it sends more, so it can change to other lanes between rounds.
        lanes.take_if(|lanes| lanes.generation < view.generation());
        Ok(lanes.get_or_insert_with(|| Arc::new(LaneTable::new(&view, random))).clone())
    }

    async fn prepare(&self, database: u8) -> Result<()> {
        self.node.meta_store.catch_up().await?;
        for name in [0, database].map(redis::map_of) {
            if self.node.directory.view().map(&name).is_none() {
                let schema = if name == redis::MAP { 0 } else { redis::OWN_SCHEMA };
                self.node.ensure_map(MapSpec { name, schema, ..redis::map_spec() }).await?;
            }
        }
        self.node.meta_store.catch_up().await
    }
}
