//! The log's disk usage stays bounded under sustained overwrites and shrinks when the peer is idle.

// The test drives real peers in real time.
#![allow(clippy::disallowed_methods, clippy::expect_used)]

use keystead::Grid;
use keystead::config::NodeConfig;
use keystead::types::{KeyCodec, Value, ValueCodec};
use std::path::Path;
use std::time::Duration;

const MIB: u64 = 1 << 20;
const VALUE_BYTES: u64 = 256 << 10;
const KEYS: u64 = 64;
const TIMEOUT: Duration = Duration::from_secs(120);

async fn start(data: &Path, limit: Option<u64>) -> Grid {
    let listen = "127.0.0.1:0".to_owned();
    let config = NodeConfig { listen, data: data.into(), partitions: 16, replicas: 1, ..NodeConfig::default() };
    // Only the log's size triggers checkpoints.
    let builder = Grid::builder().config(config).adjust(|settings| settings.housekeeping.checkpoint_bytes = u64::MAX);
    let peer =
        limit.into_iter().fold(builder, |builder, bytes| builder.log_limit(bytes)).start().await.expect("starts");
    peer.wait_ready(TIMEOUT).await.expect("serves");
    peer
}

fn log_bytes(data: &Path) -> u64 {
    let files = std::fs::read_dir(data.join("log")).expect("listed").flatten();
    files.filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum()
}

fn value(write: u64) -> Value {
    Value::utf8(format!("{write:08}").repeat(VALUE_BYTES as usize / 8))
}

/// Overwrites the keys round-robin at up to 25 MiB/s and returns the log's peak size.
async fn overwrite(peer: &Grid, data: &Path, writes: u64) -> u64 {
    let client = peer.client().await.expect("connects");
    client.create_map("m", KeyCodec::Utf8, ValueCodec::Utf8, 0).await.expect("creates");
    let mut greatest = 0;
    for write in 0..writes {
        let pace = tokio::time::sleep(Duration::from_millis(10));
        client.put("m", (write % KEYS).to_string(), value(write)).await.expect("puts");
        greatest = greatest.max(log_bytes(data));
        pace.await;
    }
    greatest
}

async fn has_the_last_values_after_a_restart(peer: Grid, data: &Path, writes: u64) {
    peer.shutdown().await;
    let peer = start(data, None).await;
    let client = peer.client().await.expect("connects");
    for write in writes - KEYS..writes {
        let found = client.get("m", (write % KEYS).to_string()).await.expect("reads");
        assert!(found.is_some_and(|found| found.value == value(write)), "write {write} is lost");
    }
    peer.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_stays_within_its_limit_under_overwrites() {
    let (dir, limit, writes) = (tempfile::tempdir().expect("a directory"), 192 * MIB, 280 * MIB / VALUE_BYTES);
    let peer = start(dir.path(), Some(limit)).await;
    let greatest = overwrite(&peer, dir.path(), writes).await;
    assert!(greatest <= limit, "the log had {} MiB", greatest / MIB);
    has_the_last_values_after_a_restart(peer, dir.path(), writes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_peer_gives_its_log_back() {
    let (dir, writes) = (tempfile::tempdir().expect("a directory"), 140 * MIB / VALUE_BYTES);
    let peer = start(dir.path(), None).await;
    overwrite(&peer, dir.path(), writes).await;
    let shrunk = async {
        while log_bytes(dir.path()) > 66 * MIB {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, shrunk).await.expect("the log shrinks to one segment");
    has_the_last_values_after_a_restart(peer, dir.path(), writes).await;
}

#[tokio::test]
async fn a_limit_that_is_too_small_is_refused() {
    let refused = Grid::builder().memory().listen("127.0.0.1:0").log_limit(MIB).start().await.err().expect("refused");
    assert!(refused.to_string().contains("at least 128 MiB"), "{refused}");
}
