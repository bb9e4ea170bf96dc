//! Gossip over mutually authenticated connections, called links.
//!
//! The dialling peer sends [`OPENING`]; then both sides send messages, each after its length as two little-endian
//! bytes. Links are lossy like UDP: every link has its own task and queue, and a message that finds a queue full is
//! dropped, so a dead peer delays no other.

use crate::grpc::{GatedIo, RawService};
use crate::membership::Links;
use crate::{BoxIo, Network};
use bytes::{BufMut, Bytes};
use futures::StreamExt;
use keystead_base::clock::{self, Instant};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::sync::mpsc;
use tokio_util::codec::{FramedRead, LengthDelimitedCodec};

/// The dialling peer's preamble.
const OPENING: &[u8] = b"KSGOSS1\n";
/// The most links, dialled and accepted together.
const MAX_LINKS: usize = 2048;
/// Messages that wait to be sent on one link.
const SEND_QUEUE: usize = 8;
/// Received messages that wait to be processed.
const RECEIVE_QUEUE: usize = 256;
/// Timeout for connecting, for a write, and for the answer to a request. A new connection recovers from a network
/// partition sooner than TCP's retransmissions do.
const STALL_TIMEOUT: Duration = Duration::from_secs(3);
/// A link without traffic is closed after this.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

type Received = (SocketAddr, Bytes);

struct Outgoing {
    message: Vec<u8>,
    is_request: bool,
}

/// A peer's gossip links.
pub(super) struct GossipLinks {
    network: Arc<dyn Network>,
    /// The send queue of each link, by the address of its other end. `None` once gossip has stopped.
    queues: Mutex<Option<BTreeMap<SocketAddr, mpsc::Sender<Outgoing>>>>,
    deliver: mpsc::Sender<Received>,
    received: tokio::sync::Mutex<mpsc::Receiver<Received>>,
}

impl GossipLinks {
    /// `network` must authenticate the peers that it dials.
    pub(super) fn new(network: Arc<dyn Network>) -> Arc<Self> {
        let (deliver, received) = mpsc::channel(RECEIVE_QUEUE);
        Arc::new(GossipLinks { network, queues: Mutex::new(Some(BTreeMap::new())), deliver, received: received.into() })
    }

    /// Registers a link; `None` at the limit or after gossip has stopped.
    fn add(&self, address: SocketAddr) -> Option<mpsc::Receiver<Outgoing>> {
        let mut queues = self.queues.lock();
        let queues = queues.as_mut()?;
        queues.retain(|_, queue| !queue.is_closed());
        (queues.len() < MAX_LINKS).then(|| {
            let (sender, queue) = mpsc::channel(SEND_QUEUE);
            queues.insert(address, sender);
            queue
        })
    }

    fn dial(&self, to: SocketAddr) {
        let Some(queue) = self.add(to) else { return };
        let (network, deliver) = (self.network.clone(), self.deliver.clone());
        clock::spawn(async move {
            let link = async {
                let io = in_time(network.connect(&to.to_string())).await?;
                run(io, OPENING, to, queue, deliver).await
            };
            if let Err(error) = link.await {
                tracing::debug!(%error, %to, "a gossip link ended");
            }
        });
    }
}

#[async_trait::async_trait]
impl Links for GossipLinks {
    fn reaches(&self, to: SocketAddr) -> bool {
        self.queues.lock().as_ref().and_then(|queues| queues.get(&to)).is_some_and(|queue| !queue.is_closed())
    }

    fn send(&self, to: SocketAddr, message: &[u8], is_request: bool) {
        if is_request && !self.reaches(to) {
            self.dial(to);
        }
        if let Some(queue) = self.queues.lock().as_ref().and_then(|queues| queues.get(&to)) {
            drop(queue.try_send(Outgoing { message: message.to_vec(), is_request }));
        }
    }

    async fn receive(&self) -> Option<Received> {
        self.received.lock().await.recv().await
    }

    fn close(&self) {
        self.queues.lock().take();
    }
}

/// Serves a link that an authenticated peer has dialled.
pub(super) struct Dialled {
    pub(super) links: Arc<GossipLinks>,
    pub(super) from: SocketAddr,
}

#[async_trait::async_trait]
impl RawService for Dialled {
    fn opening(&self) -> &'static [u8] {
        OPENING
    }

    async fn serve(&self, io: GatedIo) {
        let Some(queue) = self.links.add(self.from) else { return };
        if let Err(error) = run(Box::new(io), b"", self.from, queue, self.links.deliver.clone()).await {
            tracing::debug!(%error, from = %self.from, "a gossip link ended");
        }
    }
}

async fn in_time<T>(operation: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    clock::timeout(STALL_TIMEOUT, operation).await.unwrap_or_else(|clock::Elapsed| Err(io::ErrorKind::TimedOut.into()))
}

/// Exchanges messages until the link fails, stalls or is idle. `opening` goes with the first message.
async fn run(
    io: BoxIo,
    opening: &[u8],
    other: SocketAddr,
    mut queue: mpsc::Receiver<Outgoing>,
    deliver: mpsc::Sender<Received>,
) -> io::Result<()> {
    let codec = LengthDelimitedCodec::builder().little_endian().length_field_type::<u16>().new_codec();
    let mut frames = FramedRead::new(io, codec);
    let mut buffer = opening.to_vec();
    let mut deadline = Instant::now() + IDLE_TIMEOUT;
    loop {
        tokio::select! {
            biased;
            frame = frames.next() => {
                let Some(frame) = frame else { return Ok(()) };
                drop(deliver.try_send((other, frame?.freeze())));
                deadline = Instant::now() + IDLE_TIMEOUT;
            }
            () = clock::sleep_until(deadline) => return Err(io::ErrorKind::TimedOut.into()),
            outgoing = queue.recv() => {
                let Some(Outgoing { message, is_request }) = outgoing else { return Ok(()) };
                // A longer message would not fit into a datagram either.
                let Ok(length) = u16::try_from(message.len()) else { continue };
                buffer.put_u16_le(length);
                buffer.extend(message);
                let io = frames.get_mut();
                in_time(async {
                    io.write_all(&buffer).await?;
                    io.flush().await
                })
                .await?;
                buffer.clear();
                if is_request {
                    deadline = deadline.min(Instant::now() + STALL_TIMEOUT);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Listener;
    use tokio::io::{AsyncReadExt, DuplexStream, duplex};

    const ALIVE: &str = "10.0.0.1:1";
    const DEAD: &str = "10.0.0.2:1";

    /// Hands out the far end of each connection to [`ALIVE`]. Other connection attempts hang.
    struct Scripted(mpsc::UnboundedSender<DuplexStream>);

    #[async_trait::async_trait]
    impl Network for Scripted {
        async fn connect(&self, address: &str) -> io::Result<BoxIo> {
            if address != ALIVE {
                std::future::pending::<()>().await;
            }
            let (near, far) = duplex(1 << 16);
            self.0.send(far).unwrap();
            // Buffers like TLS, so that a missing flush shows.
            Ok(Box::new(tokio::io::BufWriter::new(near)))
        }

        async fn listen(&self, _address: &str) -> io::Result<Box<dyn Listener>> {
            Err(io::ErrorKind::Unsupported.into())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_dead_peer_delays_no_other_and_a_stalled_link_is_replaced() {
        let (sender, mut connections) = mpsc::unbounded_channel();
        let links = GossipLinks::new(Arc::new(Scripted(sender)));
        let (alive, dead): (SocketAddr, SocketAddr) = (ALIVE.parse().unwrap(), DEAD.parse().unwrap());
        links.send(alive, b"an answer does not dial", false);
        for _ in 0..10 * SEND_QUEUE {
            links.send(dead, b"lost", true);
        }
        links.send(alive, b"syn", true);
        let mut far = connections.recv().await.unwrap();
        let mut bytes = [0; 13];
        far.read_exact(&mut bytes).await.unwrap();
        assert_eq!(&bytes, b"KSGOSS1\n\x03\0syn");
        far.write_all(b"\x02\0ok").await.unwrap();
        assert_eq!(links.receive().await, Some((alive, Bytes::from("ok"))));
        assert!(links.reaches(dead), "the other attempt still hangs");

        clock::sleep(2 * STALL_TIMEOUT).await;
        assert!(links.reaches(alive) && !links.reaches(dead));
        links.send(alive, b"unanswered", true);
        clock::sleep(2 * STALL_TIMEOUT).await;
        assert!(!links.reaches(alive));
        links.send(alive, b"syn", true);
        let mut far = connections.recv().await.unwrap();

        links.close();
        let mut rest = Vec::new();
        far.read_to_end(&mut rest).await.unwrap();
        assert_eq!(rest, bytes);
    }
}
