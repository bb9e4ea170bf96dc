//! Transports on one network, with a handler that responds by kind.

use super::*;

pub(super) const ECHO: u8 = 1;
pub(super) const NEVER: u8 = 2;
pub(super) const FAIL: u8 = 3;
pub(super) const HELD: u8 = 4;
pub(super) const WHO: u8 = 5;

/// Responds by kind and counts concurrent `HELD` calls.
pub(super) struct Handler {
    pub(super) gate: Semaphore,
    pub(super) running: AtomicUsize,
    pub(super) most: AtomicUsize,
}

#[async_trait::async_trait]
impl PeerHandler for Handler {
    async fn handle(&self, from: &PeerIdentity, frame: IncomingFrame) -> Result<Bytes> {
        match frame.kind {
            ECHO => Ok(frame.payload),
            RELAY if from.grid.is_some() => Ok(Bytes::new()),
            RELAY => Err(Error::new(Code::ForeignGrid, "no member")),
            NEVER => std::future::pending().await,
            FAIL => Err(Error::new(Code::NotLeader, "not here").at("there").leader("n9:1")),
            WHO => Ok(format!("{} {:?} {}", from.node, from.grid, frame.group).into()),
            _ => {
                let running = self.running.fetch_add(1, SeqCst) + 1;
                self.most.fetch_max(running, SeqCst);
                self.gate.acquire().await.expect("open").forget();
                self.running.fetch_sub(1, SeqCst);
                Ok(Bytes::new())
            }
        }
    }
}

#[derive(Clone, Default)]
pub(super) struct Book(pub(super) Arc<Mutex<BTreeMap<NodeId, String>>>);

impl Book {
    pub(super) fn set(&self, node: u64, address: &str) {
        self.0.lock().expect("lock").insert(NodeId(node), address.to_owned());
    }
}

impl AddressBook for Book {
    fn address_of(&self, node: NodeId) -> Option<String> {
        self.0.lock().expect("lock").get(&node).cloned()
    }

    fn relays_to(&self, node: NodeId) -> Vec<NodeId> {
        let is_relay = |other: &NodeId| *other != node && other.0 >= routes::FIRST_RELAY;
        self.0.lock().expect("lock").keys().copied().filter(is_relay).collect()
    }
}

pub(super) struct Peer {
    pub(super) transport: Arc<PeerTransport>,
    pub(super) identity: Arc<Mutex<PeerIdentity>>,
    pub(super) handler: Arc<Handler>,
    pub(super) address: String,
    pub(super) server: JoinHandle<()>,
    pub(super) stop: tokio::sync::oneshot::Sender<()>,
}

impl Peer {
    pub(super) async fn stop(self) {
        self.transport.shutdown();
        drop(self.stop);
        self.server.await.expect("server");
    }
}

/// A grid of peers on one network.
pub(super) struct Fixture {
    pub(super) network: Arc<dyn Network>,
    pub(super) book: Book,
    pub(super) host: &'static str,
    pub(super) config: PeerConfig,
}

impl Fixture {
    pub(super) fn tcp() -> Self {
        Fixture {
            network: Arc::new(TcpNetwork),
            book: Book::default(),
            host: "127.0.0.1:0",
            config: PeerConfig::default(),
        }
    }

    pub(super) fn memory() -> (Self, MemoryNetwork) {
        let memory = MemoryNetwork::default();
        let config = PeerConfig {
            grpc: grpc::GrpcConfig { keepalive: None, ..Default::default() },
            stall_after: Duration::from_millis(50),
            ..Default::default()
        };
        (Fixture { network: Arc::new(memory.clone()), book: Book::default(), host: "m:0", config }, memory)
    }

    pub(super) async fn peer(&self, node: u64, grid: Option<u128>) -> Peer {
        let identity = PeerIdentity {
            grid: grid.map(GridId),
            node: NodeId(node),
            incarnation: Incarnation(1),
            name: format!("n{node}").into(),
        };
        let identity = Arc::new(Mutex::new(identity));
        let me = identity.clone();
        let transport = PeerTransport::new(
            Arc::new(move || me.lock().expect("lock").clone()),
            self.network.clone(),
            Arc::new(self.book.clone()),
            self.config.clone(),
        );
        let handler =
            Arc::new(Handler { gate: Semaphore::new(0), running: AtomicUsize::new(0), most: AtomicUsize::new(0) });
        let listener = self.network.listen(self.host).await.expect("listen");
        let address = listener.local_addr();
        self.book.set(node, &address);
        let services =
            grpc::Services { routes: grpc::Routes::default(), raw: Some(transport.service(handler.clone())) };
        let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
        let shutdown = async move { drop(stopped.await) };
        let server = clock::spawn(grpc::serve(listener, services, self.config.grpc.clone(), shutdown));
        Peer { transport, identity, handler, address, server, stop }
    }
}

pub(super) const GRID: Option<u128> = Some(7);
pub(super) const WAIT: Duration = Duration::from_secs(5);

pub(super) async fn call(from: &Peer, to: u64, kind: u8, payload: &'static [u8], wait: Duration) -> Result<Bytes> {
    from.transport.call(NodeId(to), Lane::Append, GroupId(3), kind, Bytes::from_static(payload), wait).await
}

pub(super) fn code(result: Result<Bytes>) -> Code {
    result.expect_err("refused").code
}
