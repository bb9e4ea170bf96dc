//! A peer that others cannot reach, while its own connections work.

use super::*;
use futures::TryStreamExt;
use keystead::config::Backend;
use keystead::types::WatchRequest;
use keystead_net::{BoxIo, Listener, Network, TcpNetwork};
use keystead_node::Ports;
use std::io;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_util::sync::CancellationToken;

/// TCP, except that one address cannot be reached once the token is cancelled.
struct Blocked(String, CancellationToken);

#[async_trait::async_trait]
impl Network for Blocked {
    async fn connect(&self, address: &str) -> io::Result<BoxIo> {
        if address != self.0 {
            return TcpNetwork.connect(address).await;
        }
        if self.1.is_cancelled() {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        let mut socket = TcpNetwork.connect(address).await?;
        let (near, mut far) = tokio::io::duplex(64 << 10);
        let relay = async move { tokio::io::copy_bidirectional(&mut far, &mut socket).await };
        clock::spawn(self.1.clone().run_until_cancelled_owned(relay));
        Ok(Box::new(near))
    }

    async fn listen(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        TcpNetwork.listen(address).await
    }
}

/// TCP, except that it relays nothing from n3 to one address: it closes a connection whose handshake has that name.
struct NoRelay(String);

#[async_trait::async_trait]
impl Network for NoRelay {
    async fn connect(&self, address: &str) -> io::Result<BoxIo> {
        let mut socket = TcpNetwork.connect(address).await?;
        if address != self.0 {
            return Ok(socket);
        }
        let (near, mut far) = tokio::io::duplex(64 << 10);
        clock::spawn(async move {
            let mut first = Vec::with_capacity(4096);
            far.read_buf(&mut first).await?;
            if !first.windows(3).any(|name| name == b"\x02n3") {
                socket.write_all(&first).await?;
                tokio::io::copy_bidirectional(&mut far, &mut socket).await?;
            }
            io::Result::Ok(())
        });
        Ok(Box::new(near))
    }

    async fn listen(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        TcpNetwork.listen(address).await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_move_to_a_peer_that_its_leader_cannot_reach_is_abandoned_and_then_completed_by_another() {
    let (listen, cut) = (addresses(&free_ports(4)), CancellationToken::new());
    cut.cancel();
    let mut peers = Vec::new();
    for (at, address) in listen.iter().enumerate() {
        let mut ports = Ports::with_backend(Backend::Memory, None);
        if at == 2 {
            ports.network = Arc::new(Blocked(listen[3].clone(), cut.clone()));
        } else {
            ports.network = Arc::new(NoRelay(listen[3].clone()));
        }
        if at == 3 {
            let is_even = |all: &[PartitionInfo]| have_replicas(all, 3) && shares(all).1.len() == 3;
            until(&peers[0], "every bootstrap peer leads", is_even).await;
        }
        let builder = peer(&format!("n{}", at + 1), address, &listen[..3], Path::new("")).memory().ports(ports);
        let builder = builder.adjust(|settings| settings.movement.abandon_after = Duration::from_secs(1));
        peers.push(builder.start().await.expect("starts"));
    }
    // Every partition now needs a replica on n4, those that n3 leads included.
    peers[0].client().await.expect("connects").drain_member("n2", false).await.expect("drains");
    let abandoned = async || {
        let metrics = peers[2].node().metrics();
        metrics.lines().filter_map(|line| line.strip_prefix("keystead_moves_abandoned_total ")).any(|sum| sum != "0")
    };
    common::until("a move that n3 abandons", abandoned).await;
    let is_drained = |all: &[PartitionInfo]| !is_moving(all) && !shares(all).0.contains_key("n2");
    let partitions = until(&peers[0], "n2 is drained", is_drained).await;
    assert_eq!(shares(&partitions).0["n4"], PARTITIONS as usize);
    for peer in peers {
        peer.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_that_has_not_heard_of_its_removal_sends_watches_elsewhere() {
    // The peer also asks periodically whether it is a member, and may thus stop before any watch is refused.
    for _ in 0..5 {
        let error = error_of_a_watch_on_a_removed_peer().await;
        assert_eq!(error.code, Code::ShuttingDown, "a client must go on to another peer: {error}");
        if error.what.contains("(n4) was removed") {
            return;
        }
    }
    panic!("no other peer refused a watch");
}

async fn error_of_a_watch_on_a_removed_peer() -> keystead::error::Error {
    let (listen, cut) = (addresses(&free_ports(4)), CancellationToken::new());
    let mut peers: Vec<Grid> = Vec::new();
    for (at, address) in listen.iter().enumerate() {
        if at == 3 {
            until(&peers[0], "the grid has bootstrapped", |all| have_replicas(all, 3)).await;
            // n4 must hold no partition, so that it asks the others where a watch starts.
            peers[0].node().pause(Some(("test".to_owned(), false))).await.expect("pauses");
        }
        let mut ports = Ports::with_backend(Backend::Memory, None);
        ports.network = Arc::new(Blocked(listen[3].clone(), cut.clone()));
        let builder = peer(&format!("n{}", at + 1), address, &listen[..3], Path::new("")).memory().ports(ports);
        peers.push(builder.start().await.expect("starts"));
    }
    peers[3].wait_ready(TIMEOUT).await.expect("serves");
    peers[3].map::<str, u64>("m").await.expect("opens");
    let watch = async || {
        let request = WatchRequest { map: "m".to_owned(), ..WatchRequest::default() };
        peers[3].node().watch(request).await?.try_next().await
    };
    watch().await.expect("starts");

    // From here on, n4 receives no metadata.
    cut.cancel();
    peers[0].client().await.expect("connects").remove_member("n4").await.expect("is accepted");
    peers[0].node().pause(None).await.expect("resumes");
    let refused = async {
        loop {
            match watch().await {
                Ok(_) => clock::sleep(Duration::from_millis(20)).await,
                Err(error) => return error,
            }
        }
    };
    let error = clock::timeout(TIMEOUT, refused).await.expect("the others refuse n4");
    for peer in peers {
        peer.shutdown().await;
    }
    error
}
