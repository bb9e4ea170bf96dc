//! Peers with a memory limit, tested through the client: state several times the limit, restarts, and the error when
//! nothing more can be evicted from RAM.
#![allow(clippy::disallowed_methods)]

use crate::common::{TIMEOUT, addresses, free_ports};
use keystead::Grid;
use keystead::client::{CallOptions, Client};
use keystead::config::Backend;
use keystead::error::Code;
use keystead::types::{Eviction, KeyCodec, MapOptions, MapSpec, Op, ReadLevel, ReplyBody, Value, ValueCodec};
use keystead_node::{NodeSettings, Ports};
use keystead_partition::MemoryLimit;
use std::os::unix::fs::FileExt;
use std::path::Path;

const MAP: &str = "large";
const LIMIT: u64 = 2 << 20;

fn value(number: u32, version: u8) -> Value {
    let word = number.wrapping_mul(0x9E37_79B9) ^ u32::from(version);
    Value::bytes(word.to_le_bytes().repeat(256))
}

fn key(number: u32) -> String {
    format!("key-{number}")
}

async fn start(seeds: &[String], at: usize, dir: &Path) -> Grid {
    start_with(seeds, at, dir, |_| ()).await
}

/// A new replica then needs a snapshot of several chunks.
fn short_log(settings: &mut NodeSettings) {
    let housekeeping = &mut settings.housekeeping;
    (housekeeping.checkpoint_bytes, housekeeping.replay_bytes, housekeeping.keep_entries) = (128 << 10, 0, 5);
    settings.raft_network.snapshot_chunk_bytes = 32 << 10;
}

async fn start_with(seeds: &[String], at: usize, dir: &Path, adjust: fn(&mut NodeSettings)) -> Grid {
    let founders = if seeds.len() == 1 { Vec::new() } else { seeds.to_vec() };
    Grid::builder()
        .name(&format!("n{at}"))
        .listen(&seeds[at])
        .seeds(founders)
        .data(dir.join(format!("n{at}")))
        .partitions(4)
        // The limit is below the configuration's minimum, so set it directly on the backend and the node.
        .ports(Ports::with_backend(Backend::Sled, Some(LIMIT)))
        .adjust(move |settings| {
            settings.memory = MemoryLimit::from(Some(LIMIT));
            adjust(settings);
        })
        .start()
        .await
        .expect("starts")
}

async fn write(client: &Client, numbers: std::ops::Range<u32>, version: u8) {
    for first in numbers.clone().step_by(100) {
        let chunk = first..(first + 100).min(numbers.end);
        let entries: Vec<_> = chunk.map(|number| (key(number), value(number, version))).collect();
        client.put_many(MAP, entries).await.expect("acknowledged");
    }
}

async fn check(client: &Client, numbers: std::ops::Range<u32>, version: impl Fn(u32) -> u8) {
    for first in numbers.clone().step_by(100) {
        let chunk = first..(first + 100).min(numbers.end);
        let keys: Vec<_> = chunk.clone().map(key).collect();
        let found = client.get_many(MAP, &keys).await.expect("read");
        for (number, found) in chunk.zip(found) {
            assert_eq!(found.map(|stored| stored.value), Some(value(number, version(number))), "{}", key(number));
        }
    }
}

fn metric(grid: &Grid, name: &str) -> u64 {
    use keystead_node::GridService;
    let text = grid.node().metrics();
    let line = text.lines().find_map(|line| line.strip_prefix(&format!("keystead_{name} ")));
    line.and_then(|number| number.parse().ok()).unwrap_or_else(|| panic!("no metric {name}:\n{text}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_state_four_times_the_limit_is_served_from_disk_and_survives_a_restart() {
    let dir = tempfile::tempdir().expect("a directory");
    let seeds = addresses(&free_ports(1));
    let grid = start(&seeds, 0, dir.path()).await;
    grid.wait_ready(TIMEOUT).await.expect("serves");
    let client = grid.client().await.expect("connects");
    client.create_map(MAP, KeyCodec::Utf8, ValueCodec::Bytes, 0).await.expect("created");
    let entries = (4 * LIMIT / 1024) as u32;
    write(&client, 0..entries, 0).await;
    write(&client, 0..entries / 8, 1).await;
    let version = |number| u8::from(number < entries / 8);
    check(&client, 0..entries, version).await;
    assert!(metric(&grid, "rows_cold") > u64::from(entries) / 2, "most values are only on disk");
    assert!(metric(&grid, "memory_used_bytes") < LIMIT, "{}", metric(&grid, "memory_used_bytes"));
    assert!(metric(&grid, "memory_cold_reads_total") > 0);
    // A single local read from the applied state.
    let keys: Vec<_> = (0..50).map(|number| key(number * 100).into()).collect();
    let op = Op::GetMany { map: MAP.to_owned(), keys };
    let options = CallOptions { read: ReadLevel::Local, ..CallOptions::default() };
    let ReplyBody::Entries(found) = client.execute(op, options).await.expect("read").body else { panic!("no entries") };
    for (number, found) in (0..50).zip(found) {
        assert_eq!(found.map(|stored| stored.value), Some(value(number * 100, version(number * 100))));
    }
    drop(client);
    grid.shutdown().await;

    let grid = start(&seeds, 0, dir.path()).await;
    grid.wait_ready(TIMEOUT).await.expect("serves again");
    let client = grid.client().await.expect("connects");
    assert!(metric(&grid, "memory_used_bytes") < LIMIT);
    check(&client, 0..entries, version).await;
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn three_peers_keep_within_their_limits_and_the_survivors_have_everything() {
    let dir = tempfile::tempdir().expect("a directory");
    let seeds = addresses(&free_ports(3));
    let mut peers = Vec::new();
    for at in 0..3 {
        peers.push(start(&seeds, at, dir.path()).await);
    }
    for peer in &peers {
        peer.wait_ready(TIMEOUT).await.expect("serves");
    }
    let client = peers[0].client().await.expect("connects");
    client.create_map(MAP, KeyCodec::Utf8, ValueCodec::Bytes, 0).await.expect("created");
    let entries = (4 * LIMIT / 1024) as u32;
    write(&client, 0..entries, 0).await;
    drop(client);
    peers.remove(0).shutdown().await;
    let client = peers[0].client().await.expect("connects");
    write(&client, 0..100, 1).await;
    check(&client, 0..entries, |number| u8::from(number < 100)).await;
    for peer in &peers {
        assert!(metric(peer, "rows_cold") > 0);
        assert!(metric(peer, "memory_used_bytes") < LIMIT, "{}", metric(peer, "memory_used_bytes"));
    }
    for peer in peers {
        peer.shutdown().await;
    }
}

/// Their keys alone would take more than the limit.
const SMALL_ENTRIES: u32 = 20_000;

fn small(number: u32) -> Value {
    Value::bytes(number.to_le_bytes().repeat(5))
}

async fn has_small_entries(client: &Client) {
    for first in (0..SMALL_ENTRIES).step_by(500) {
        let found = client.get_many(MAP, &Vec::from_iter((first..first + 500).map(key))).await.expect("read");
        for (number, found) in (first..).zip(found) {
            assert_eq!(found.map(|stored| stored.value), (number != 7).then(|| small(number)), "{}", key(number));
        }
    }
    assert_eq!(client.size(MAP).await.expect("sized").entries, u64::from(SMALL_ENTRIES) - 1);
}

async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = std::time::Instant::now() + TIMEOUT;
    while !holds() {
        assert!(std::time::Instant::now() < deadline, "timed out: {what}");
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_beyond_the_limit_move_to_disk_and_damaged_files_are_rebuilt_from_other_peers() {
    let dir = tempfile::tempdir().expect("a directory");
    let seeds = addresses(&free_ports(3));
    let peers = futures::future::join_all((0..3).map(|at| start_with(&seeds, at, dir.path(), short_log))).await;
    for peer in &peers {
        peer.wait_ready(TIMEOUT).await.expect("serves");
    }
    let client = peers[0].client().await.expect("connects");
    client.create_map(MAP, KeyCodec::Utf8, ValueCodec::Bytes, 0).await.expect("created");
    for first in (0..SMALL_ENTRIES).step_by(500) {
        let entries = Vec::from_iter((first..first + 500).map(|number| (key(number), small(number))));
        client.put_many(MAP, entries).await.expect("acknowledged");
    }
    assert!(client.delete(MAP, key(7)).await.expect("deleted").existed);
    until("moved", || peers.iter().all(|peer| metric(peer, "on_disk_replicas") == 4)).await;
    assert!(peers.iter().all(|peer| metric(peer, "memory_used_bytes") < LIMIT));

    let files = |extension: &str| {
        let files = std::fs::read_dir(dir.path().join("n0/trees")).expect("listed").flatten().map(|it| it.path());
        Vec::from_iter(files.filter(|path| path.extension().is_some_and(|it| it == extension)))
    };
    // A manifest is named after its replica's id, and a rebuilt replica has a new one.
    let manifests = files("manifest");
    // A merge may remove a file meanwhile.
    let damage = |path| std::fs::File::options().write(true).open(path)?.write_all_at(&[0xAB; 64], 16);
    assert!(files("run").into_iter().flat_map(damage).count() > 0);
    // Every replica looks up the rows that these replace, so followers find the damage too.
    for first in (500..SMALL_ENTRIES).step_by(500) {
        let entries = Vec::from_iter((first..first + 500).map(|number| (key(number), small(number))));
        client.put_many(MAP, entries).await.expect("acknowledged");
    }
    has_small_entries(&client).await;
    until("a replica discarded", || manifests.iter().any(|manifest| !manifest.exists())).await;
    until("rebuilt", || peers.iter().all(|peer| metric(peer, "rows") >= u64::from(SMALL_ENTRIES) - 1)).await;
    has_small_entries(&client).await;
    until("files sent", || metric(&peers[0], "on_disk_received_bytes_total") > 0).await;
    for peer in peers {
        peer.shutdown().await;
    }
}

/// Starts a single-peer grid with an empty map. All its state stays in RAM, up to [`LIMIT`].
async fn all_in_ram() -> (Grid, Client) {
    let grid = Grid::builder()
        .listen("127.0.0.1:0")
        .partitions(2)
        .memory()
        .adjust(|settings| settings.memory = MemoryLimit::from(Some(LIMIT)))
        .start()
        .await
        .expect("starts");
    grid.wait_ready(TIMEOUT).await.expect("serves");
    let client = grid.client().await.expect("connects");
    client.create_map(MAP, KeyCodec::Utf8, ValueCodec::Bytes, 0).await.expect("created");
    (grid, client)
}

#[tokio::test(flavor = "multi_thread")]
async fn memory_at_its_limit_refuses_writes_with_a_code_and_reads_and_deletions_go_on() {
    let (grid, client) = all_in_ram().await;
    let mut written = 0;
    let refused = loop {
        match client.put(MAP, key(written), value(written, 0)).await {
            Ok(_) => written += 1,
            Err(error) => break error,
        }
        assert!(u64::from(written) < 2 * LIMIT / 1024, "nothing was refused");
    };
    assert_eq!(refused.code, Code::MemoryFull, "{refused}");
    assert!(refused.what.contains("memory limit of 2 MiB is reached"), "{refused}");
    assert!(refused.remedy.contains("--memory-limit"), "{refused}");
    assert!(u64::from(written) > LIMIT / 2048, "refused too early: after {written}");
    check(&client, 0..written, |_| 0).await;
    for number in 0..written / 4 {
        assert!(client.delete(MAP, key(number)).await.expect("deleted").existed);
    }
    let until = std::time::Instant::now() + TIMEOUT;
    while let Err(error) = client.put(MAP, key(0), value(0, 1)).await {
        assert_eq!(error.code, Code::MemoryFull, "{error}");
        assert!(std::time::Instant::now() < until, "writes are still refused although memory is free");
    }
    assert!(metric(&grid, "memory_refused_writes_total") > 0);
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn memory_at_its_limit_lets_a_map_that_evicts_exchange_its_entries() {
    const KEPT: u32 = 100;
    let (grid, client) = all_in_ram().await;
    // The map stays far below its own limit.
    let options = MapOptions::default().max_entries(1 << 30).eviction(Eviction::Lru);
    let cache = MapSpec { options: Some(options), ..MapSpec::new("cache", KeyCodec::Utf8, ValueCodec::Bytes) };
    client.create_map_as(&cache).await.expect("created");
    let cached = |number: u32| format!("c-{number:04}");
    for number in 0..KEPT {
        client.put("cache", cached(number), value(number, 0)).await.expect("there is memory");
    }
    let mut written = 0;
    for number in KEPT..2 * KEPT {
        // Refill to the limit each time, because other memory use fluctuates.
        let refused = loop {
            match client.put(MAP, key(written), value(written, 0)).await {
                Ok(_) => written += 1,
                Err(error) => break error,
            }
            assert!(u64::from(written) < 2 * LIMIT / 1024, "nothing was refused");
        };
        assert_eq!(refused.code, Code::MemoryFull, "{refused}");
        client.put("cache", cached(number), value(number, 0)).await.expect("evicts another entry");
        let found = client.get("cache", cached(number)).await.expect("read").expect("is there");
        assert_eq!(found.value, value(number, 0));
    }
    let evicted = metric(&grid, "entries_evicted_total");
    assert!(evicted > 0, "nothing was evicted");
    assert_eq!(client.size("cache").await.expect("sized").entries, u64::from(2 * KEPT) - evicted);
    grid.shutdown().await;
}
