//! Creating a grid from seed lists as operators write them, and correcting a bootstrap that is stuck.

use crate::common::{TIMEOUT, addresses, free_ports, until};
use keystead::config::Backend;
use keystead::{Grid, GridBuilder};
use keystead_net::{BoxIo, Listener, Network, TcpNetwork};
use keystead_node::{GridService, Ports};
use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// A peer with the default name and partition count.
fn peer(address: &str, seeds: &[&str], dir: &Path) -> GridBuilder {
    let data = dir.join(address.replace(':', "-"));
    Grid::builder().listen(address).seeds(seeds.iter().copied()).data(data)
}

async fn start(builder: GridBuilder) -> Grid {
    builder.start().await.expect("starts")
}

/// Waits until all peers list each other under distinct names; returns the partition count.
async fn one_grid(peers: &[Grid]) -> usize {
    for peer in peers {
        peer.wait_ready(TIMEOUT).await.expect("serves");
        until("one grid", async || {
            let view = peer.node().watch_facts().borrow().clone();
            BTreeSet::from_iter(view.members.values().map(|member| &member.row.name)).len() == peers.len()
        })
        .await;
    }
    peers[0].node().partitions().await.expect("partitions").len()
}

async fn waits_because(peer: &Grid, words: &str) {
    until(words, async || peer.wait_ready(Duration::ZERO).await.is_err_and(|error| error.what.contains(words))).await;
}

async fn stop(peers: Vec<Grid>) {
    futures::future::join_all(peers.into_iter().map(Grid::shutdown)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn seeds_in_any_order_with_blanks_or_without_the_own_address_form_one_grid() {
    let dir = tempfile::tempdir().expect("a directory");
    let [a, b, c]: [String; 3] = addresses(&free_ports(3)).try_into().expect("three");
    let peers = vec![
        start(peer(&a, &[&a, &format!(" {b}"), &c, ""], dir.path())).await,
        start(peer(&b, &[&b, &b, &c, &a], dir.path())).await,
        start(peer(&c, &[&b, &a], dir.path())).await,
    ];
    assert_eq!(one_grid(&peers).await, 3, "three founders start with three partitions");
    stop(peers).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_groups_that_each_list_themselves_first_form_one_grid() {
    let dir = tempfile::tempdir().expect("a directory");
    let all = addresses(&free_ports(6));
    let mut peers = Vec::new();
    for (at, address) in all.iter().enumerate() {
        let mut seeds: Vec<&str> = all.iter().map(String::as_str).collect();
        seeds.rotate_left(at / 3 * 3);
        peers.push(start(peer(address, &seeds, dir.path()).partitions(1)).await);
        if at == 2 {
            waits_because(&peers[0], "all but two of the seeds").await;
        }
    }
    one_grid(&peers).await;
    stop(peers).await;
}

/// TCP on which every name has these addresses.
struct Dns(Vec<String>);

#[async_trait::async_trait]
impl Network for Dns {
    async fn connect(&self, address: &str) -> io::Result<BoxIo> {
        TcpNetwork.connect(address).await
    }

    async fn listen(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        TcpNetwork.listen(address).await
    }

    async fn resolve(&self, _name: &str) -> io::Result<Vec<String>> {
        Ok(self.0.clone())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_name_with_several_addresses_forms_one_grid() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut all = addresses(&free_ports(3));
    let mut peers = Vec::new();
    for _ in 0..3 {
        // Each peer's resolver puts the peer's own address first.
        let ports = Ports { network: Arc::new(Dns(all.clone())), ..Ports::with_backend(Backend::Sled, None) };
        let name = all[0].replace("127.0.0.1", "localhost");
        peers.push(start(peer(&all[0], &[&name], dir.path()).ports(ports).partitions(2)).await);
        if let [alone] = &peers[..] {
            waits_because(alone, "does not answer").await;
        }
        all.rotate_left(1);
    }
    one_grid(&peers).await;
    stop(peers).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stuck_bootstrap_follows_corrected_options_and_the_partition_count_needs_no_repeating() {
    let dir = tempfile::tempdir().expect("a directory");
    let [a, b, c, d]: [String; 4] = addresses(&free_ports(4)).try_into().expect("four");
    let founder = |address: &str| peer(address, &[&a, &b, &c], dir.path());
    let first = start(founder(&a).partitions(2)).await;
    let second = start(founder(&b)).await;
    let third = start(founder(&c).partitions(3)).await;
    waits_because(&first, "with partitions 2, and").await;
    third.shutdown().await;

    // The first two persist a record that the third refuses.
    let third = start(founder(&c).replicas(2)).await;
    waits_because(&first, "with replicas 3, this peer was started with 2").await;
    stop(vec![first, second, third]).await;

    let corrected = |address: &str| peer(address, &[&b, &c, &a], dir.path()).replicas(2);
    let mut peers =
        vec![start(corrected(&a)).await, start(corrected(&b)).await, start(corrected(&c).partitions(3)).await];
    assert_eq!(one_grid(&peers).await, 3);

    peers.pop().expect("the third").shutdown().await;
    peers.push(start(corrected(&c)).await);
    peers.push(start(corrected(&d).partitions(64)).await);
    peers.reverse();
    assert_eq!(one_grid(&peers).await, 3);
    stop(peers).await;
}
