//! A new peer that one leader cannot reach, while all other links work.

use super::*;
use keystead::config::Backend;
use keystead::net::{BoxIo, Listener, Network, TcpNetwork};
use keystead::node::Ports;
use std::io;

/// TCP, except that one address cannot be reached.
struct Blocked(String);

#[async_trait::async_trait]
impl Network for Blocked {
    async fn connect(&self, address: &str) -> io::Result<BoxIo> {
        if address == self.0 {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        TcpNetwork.connect(address).await
    }

    async fn listen(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        TcpNetwork.listen(address).await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_move_to_a_peer_that_its_leader_cannot_reach_is_abandoned_and_then_completed_by_another() {
    let listen = addresses(&free_ports(4));
    let mut peers = Vec::new();
    for (at, address) in listen.iter().enumerate() {
        let mut ports = Ports::with_backend(Backend::Memory, None);
        if at == 2 {
            ports.network = Arc::new(Blocked(listen[3].clone()));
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
