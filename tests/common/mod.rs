//! Grids on loopback for the integration tests.
#![allow(dead_code, missing_docs, clippy::disallowed_methods)]

pub mod load;
pub mod metadata;
pub mod process;

use keystead::Grid;
use keystead::clock::{self, Instant, WallClock};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Long enough for a loaded machine. Tests wait for a condition and never sleep for the whole timeout.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// Polls a condition that no event signals, such as the externally visible state of a peer or disk.
pub async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let give_up = Instant::now() + TIMEOUT;
    while !holds().await {
        assert!(Instant::now() < give_up, "timed out waiting for {what}");
        clock::sleep(Duration::from_millis(20)).await;
    }
}

/// Free loopback ports: TCP and UDP.
pub fn free_ports(count: usize) -> Vec<u16> {
    keystead_testkit::free_ports(count).expect("free ports")
}

/// The loopback addresses of these ports.
pub fn addresses(ports: &[u16]) -> Vec<String> {
    ports.iter().copied().map(keystead_testkit::loopback).collect()
}

/// Starts peer `at` of a grid, with its data below `dir`.
pub async fn start_peer(seeds: &[String], at: usize, dir: &Path, partitions: u32) -> Grid {
    Grid::builder()
        .name(&format!("n{}", at + 1))
        .listen(&seeds[at])
        .seeds(seeds.iter().take(3).cloned())
        .data(dir.join(format!("n{}", at + 1)))
        .partitions(partitions)
        .start()
        .await
        .expect("starts")
}

/// Starts three bootstrap peers and waits until they are ready.
pub async fn start_three(dir: &Path, partitions: u32) -> (Vec<String>, Vec<Grid>) {
    let seeds = addresses(&free_ports(3));
    let mut peers = Vec::new();
    for at in 0..3 {
        peers.push(start_peer(&seeds, at, dir, partitions).await);
    }
    for peer in &peers {
        peer.wait_ready(TIMEOUT).await.expect("serves");
    }
    (seeds, peers)
}

/// A clock plus an offset in milliseconds.
#[derive(Clone)]
pub struct Ahead(pub Arc<AtomicU64>, pub Arc<dyn WallClock>);

impl WallClock for Ahead {
    fn unix_ms(&self) -> u64 {
        self.1.unix_ms() + self.0.load(Ordering::SeqCst)
    }
}
