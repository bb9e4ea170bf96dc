//! Map TTLs and size limits. Expiry follows the partition's time, also across failover; the tests control the clocks.

use crate::common::{self, TIMEOUT, addresses, free_ports};
use keystead::Grid;
use keystead::client::{CallOptions, Client};
use keystead::clock::WallClock;
use keystead::config::Backend;
use keystead::error::Code;
use keystead::types::{Eviction, KeyCodec, MapOptions, MapSpec, Op, ReadLevel, ReplyBody, Value, ValueCodec};
use keystead_node::{GridService, Ports};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

const HOUR_MS: u64 = 3_600_000;

/// A wall clock that advances only when the test advances it.
#[derive(Clone)]
struct SetClock(Arc<AtomicU64>);

impl SetClock {
    fn new() -> Self {
        SetClock(Arc::new(AtomicU64::new(1_700_000_000_000)))
    }

    fn pass(&self, ms: u64) {
        self.0.fetch_add(ms, Ordering::SeqCst);
    }
}

impl WallClock for SetClock {
    fn unix_ms(&self) -> u64 {
        self.0.load(Ordering::SeqCst)
    }
}

async fn alone(clock: &SetClock) -> (Grid, Client) {
    let ports = Ports { clock: Arc::new(clock.clone()), ..Ports::with_backend(Backend::Memory, None) };
    let builder = Grid::builder().name("n1").listen("127.0.0.1:0").partitions(2).memory();
    let grid = builder.ports(ports).start().await.expect("starts");
    grid.wait_ready(TIMEOUT).await.expect("serves");
    let client = grid.client().await.expect("connects");
    (grid, client)
}

async fn create(client: &Client, map: &str, options: MapOptions) {
    let spec = MapSpec::new(map, KeyCodec::Utf8, ValueCodec::Utf8).options(options);
    client.create_map_as(&spec).await.expect("creates");
}

async fn text(client: &Client, map: &str, key: &str) -> Option<String> {
    let entry = client.get(map, key).await.expect("reads");
    entry.map(|entry| String::from_utf8(entry.value.data.to_vec()).expect("text"))
}

async fn local(client: &Client, map: &str, key: &str) -> Option<Value> {
    let op = Op::Get { map: map.to_owned(), key: key.to_owned().into() };
    let options = CallOptions { read: ReadLevel::Local, ..CallOptions::default() };
    match client.execute(op, options).await.expect("reads").body {
        ReplyBody::Entry(entry) => entry.map(|entry| entry.value),
        other => panic!("{other:?}"),
    }
}

/// A counter of a peer's metrics.
fn counter(grid: &Grid, name: &str) -> u64 {
    let text = grid.node().metrics();
    let line = text.lines().find(|line| line.starts_with(&format!("keystead_{name}_total ")));
    line.and_then(|line| line.rsplit(' ').next()).expect("the counter").parse().expect("a number")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_entry_is_there_until_its_time_and_never_after() {
    let clock = SetClock::new();
    let (grid, client) = alone(&clock).await;
    create(&client, "cache", MapOptions::default().ttl(Duration::from_millis(HOUR_MS))).await;
    create(&client, "kept", MapOptions::default()).await;
    let put = client.put("cache", "a", Value::utf8("1")).await.expect("puts");
    client.put("kept", "a", Value::utf8("1")).await.expect("puts");
    client.increment("cache", "n", 1).await.expect("begins");
    clock.pass(HOUR_MS - 1);
    assert_eq!(text(&client, "cache", "a").await.as_deref(), Some("1"));
    assert_eq!(client.increment("cache", "n", 1).await.expect("adds").value, 2);
    assert_eq!(local(&client, "cache", "a").await, Some(Value::utf8("1")));
    clock.pass(1);
    // An increment keeps the counter's original expiry.
    assert_eq!(client.increment("cache", "n", 1).await.expect("restarts the counter").value, 1);
    assert_eq!(text(&client, "cache", "a").await, None);
    assert_eq!(local(&client, "cache", "a").await, None);
    assert_eq!(text(&client, "kept", "a").await.as_deref(), Some("1"));
    let again = client.compare_and_set_revision("cache", "a", put.revision, Value::utf8("2")).await.expect("answers");
    assert!(!again.is_written(), "an expired entry has no revision");
    assert!(client.put_if_absent("cache", "a", Value::utf8("3")).await.expect("answers").is_written());
    assert_eq!(text(&client, "cache", "a").await.as_deref(), Some("3"));
    assert!(!client.delete("cache", "never").await.expect("answers").existed);

    client.put_with_ttl("kept", "b", Value::utf8("1"), Duration::from_secs(10)).await.expect("puts");
    clock.pass(9_999);
    let touched = client.touch("kept", "b", Some(Duration::from_secs(20))).await.expect("touches");
    assert!(touched.existed);
    clock.pass(19_999);
    let entry = client.get("kept", "b").await.expect("reads").expect("there");
    assert_eq!((entry.revision, entry.expires_ms), (touched.revision, clock.unix_ms() + 1));
    clock.pass(1);
    assert!(!client.touch("kept", "b", None).await.expect("answers").existed, "the entry has expired");
    assert_eq!(client.size("kept").await.expect("counts").entries, 1);
    let endless = client.put_with_ttl("kept", "b", Value::utf8("1"), Duration::MAX).await.expect_err("too long");
    assert_eq!(endless.code, Code::InvalidRequest);
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entries_expire_without_requests() {
    let builder = Grid::builder().name("n1").listen("127.0.0.1:0").partitions(2).memory();
    let grid = builder.start().await.expect("starts");
    grid.wait_ready(TIMEOUT).await.expect("serves");
    let client = grid.client().await.expect("connects");
    create(&client, "cache", MapOptions::default().ttl(Duration::from_millis(150))).await;
    for key in 0..100 {
        client.put("cache", format!("k{key}"), Value::utf8("v")).await.expect("puts");
    }
    common::until("background expiry", async || counter(&grid, "entries_expired") >= 100).await;
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_map_refuses_or_evicts() {
    let clock = SetClock::new();
    let (grid, client) = alone(&clock).await;
    // Two partitions: five entries each.
    create(&client, "strict", MapOptions::default().max_entries(10)).await;
    let keys: Vec<String> = (0..6).map(|key| format!("{{one}}{key}")).collect();
    for key in &keys[..5] {
        client.put("strict", key, Value::utf8("v")).await.expect("fits");
    }
    let refused = client.put("strict", &keys[5], Value::utf8("v")).await.expect_err("full");
    assert_eq!(refused.code, Code::MapFull);
    for part in ["5 of at most 5 entries", "limit is 10", "map \"strict\"", "delete entries"] {
        assert!(refused.to_string().contains(part), "{refused}");
    }
    client.put("strict", &keys[0], Value::utf8("again")).await.expect("an overwrite adds no entry");
    client.delete("strict", &keys[1]).await.expect("deletes");
    client.put("strict", &keys[5], Value::utf8("v")).await.expect("fits after the deletion");

    for (map, eviction) in [("lru", Eviction::Lru), ("lfu", Eviction::Lfu)] {
        create(&client, map, MapOptions::default().max_entries(10).eviction(eviction)).await;
        for key in &keys[..5] {
            client.put(map, key, Value::utf8("v")).await.expect("fits");
            clock.pass(10);
        }
        for _ in 0..200 {
            text(&client, map, &keys[0]).await.expect("still there");
        }
        clock.pass(10);
        client.put(map, &keys[5], Value::utf8("v")).await.expect("evicts an entry");
        assert_eq!(text(&client, map, &keys[1]).await, None, "{map}: the one that was idle for longest");
        for key in [0, 2, 3, 4, 5] {
            assert!(text(&client, map, &keys[key]).await.is_some(), "{map}: {key}");
        }
    }
    assert_eq!((counter(&grid, "entries_evicted"), counter(&grid, "writes_map_full")), (2, 1));

    create(&client, "bytes", MapOptions::default().max_bytes(2_000).eviction(Eviction::Lru)).await;
    for key in 0..50 {
        client.put("bytes", format!("{{one}}{key}"), Value::utf8("x".repeat(200))).await.expect("evicts an entry");
    }
    let mut left = 0;
    for key in 0..50 {
        left += usize::from(text(&client, "bytes", &format!("{{one}}{key}")).await.is_some());
    }
    assert_eq!(left, 4, "of 1,000 bytes a partition");
    let huge = client.put("bytes", "{one}0", Value::utf8("x".repeat(1_001))).await.expect_err("larger than all of it");
    assert_eq!(huge.code, Code::MapFull);
    grid.shutdown().await;
}

async fn start_with(clocks: &[SetClock], dir: &Path) -> Vec<Grid> {
    let seeds = addresses(&free_ports(3));
    let mut peers = Vec::new();
    for (at, clock) in clocks.iter().enumerate() {
        let ports = Ports { clock: Arc::new(clock.clone()), ..Ports::with_backend(Backend::Memory, None) };
        let builder = Grid::builder().name(&format!("n{}", at + 1)).listen(&seeds[at]).seeds(seeds.iter().cloned());
        let builder = builder.data(dir.join(format!("n{}", at + 1))).partitions(2).ports(ports);
        peers.push(builder.start().await.expect("starts"));
    }
    for peer in &peers {
        peer.wait_ready(TIMEOUT).await.expect("serves");
    }
    peers
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_with_a_slow_clock_shows_nothing_again_and_hides_nothing_early() {
    let dir = tempfile::tempdir().expect("a directory");
    let clocks = [SetClock::new(), SetClock::new(), SetClock::new()];
    let mut peers = start_with(&clocks, dir.path()).await;
    let client = peers[0].client().await.expect("connects");
    create(&client, "cache", MapOptions::default().ttl(Duration::from_millis(3_000))).await;
    client.put("cache", "{x}old", Value::utf8("1")).await.expect("puts");
    let explained = client.explain("{x}old", None).await.expect("explains").partition;
    let leader = peers.iter().position(|peer| {
        peer.node()
            .placement()
            .partitions
            .iter()
            .any(|(first, at, _)| *first == explained.first_slot && at == peer.address())
    });
    let leader = leader.expect("a peer leads it");
    clocks.iter().for_each(|clock| clock.pass(3_000));
    assert_eq!(text(&client, "cache", "{x}old").await, None);
    client.put("cache", "{x}new", Value::utf8("2")).await.expect("puts");
    let survivor = (leader + 1) % 3;
    let client = peers[survivor].client().await.expect("connects");
    // The next leader's clock is three seconds behind the partition's time.
    for clock in &clocks {
        clock.0.fetch_sub(3_000, Ordering::SeqCst);
    }
    peers.remove(leader).shutdown().await;
    assert_eq!(text(&client, "cache", "{x}old").await, None, "shown again");
    assert_eq!(text(&client, "cache", "{x}new").await.as_deref(), Some("2"));
    for clock in &clocks {
        clock.pass(5_000);
    }
    assert_eq!(text(&client, "cache", "{x}new").await.as_deref(), Some("2"), "hidden a second early");
    for clock in &clocks {
        clock.pass(1_000);
    }
    assert_eq!(text(&client, "cache", "{x}new").await, None);
    for peer in peers {
        peer.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn small_limits_are_accepted_and_doctor_states_their_bounds() {
    let grid = Grid::builder().listen("127.0.0.1:0").memory().partitions(4).start().await.expect("starts");
    grid.wait_ready(TIMEOUT).await.expect("serves");
    let client = grid.client().await.expect("connects");
    let small = MapOptions::default().max_entries(10).max_bytes(4_000).eviction(Eviction::Lru);
    create(&client, "small", small.clone()).await;
    create(&client, "exact", small.replicated()).await;
    create(&client, "large", MapOptions::default().max_entries(259).eviction(Eviction::Lru)).await;
    for (map, entries) in [("small", 12), ("exact", 10), ("large", 256)] {
        let put = |key| client.put(map, format!("k{key}"), Value::utf8("v"));
        futures::future::try_join_all((0..500).map(put)).await.expect("evicts an entry");
        assert_eq!(client.size(map).await.expect("counts").entries, entries, "{map}");
    }
    let findings = client.doctor().await.expect("answers").findings;
    let coarse = findings.iter().find(|finding| finding.kind == "coarse_map_limits").expect("a note");
    let is_stated = |text: &String| text.contains("small") && text.contains("between 3 and 12");
    assert!(matches!(&coarse.evidence[..], [only] if is_stated(only)), "{coarse:?}");
    grid.shutdown().await;
}

/// How many of these keys the map `cache` holds. Local reads do not count as use.
async fn held(client: &Client, keys: impl Iterator<Item = usize>) -> usize {
    let mut held = 0;
    for key in keys {
        held += usize::from(local(client, "cache", &format!("{{one}}{key}")).await.is_some());
    }
    held
}

async fn fill(client: &Client, keys: std::ops::Range<usize>) {
    for keys in Vec::from_iter(keys).chunks(500) {
        let entries = keys.iter().map(|key| (format!("{{one}}{key}"), Value::utf8("v")));
        client.put_many("cache", entries).await.expect("evicts entries");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_evicts_the_entries_that_nobody_has_used() {
    let dir = tempfile::tempdir().expect("a directory");
    let start = async || {
        let grid = Grid::builder().listen("127.0.0.1:0").partitions(1).data(dir.path()).start().await.expect("starts");
        grid.wait_ready(TIMEOUT).await.expect("serves");
        let client = grid.client().await.expect("connects");
        (grid, client)
    };
    let (grid, client) = start().await;
    create(&client, "cache", MapOptions::default().max_entries(400).eviction(Eviction::Lru)).await;
    fill(&client, 0..400).await;
    grid.shutdown().await;

    let (grid, client) = start().await;
    for key in (0..400).step_by(20) {
        text(&client, "cache", &format!("{{one}}{key}")).await.expect("is there");
    }
    for key in 400..500 {
        fill(&client, key..key + 1).await;
    }
    assert_eq!(held(&client, (0..400).step_by(20)).await, 20, "the entries that were read");
    assert!(held(&client, 400..500).await >= 90, "the new entries");
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cache_with_more_entries_than_are_tracked_keeps_no_old_ones() {
    let grid = Grid::builder().listen("127.0.0.1:0").memory().partitions(12).start().await.expect("starts");
    grid.wait_ready(TIMEOUT).await.expect("serves");
    let client = grid.client().await.expect("connects");
    // All keys are in one partition, which holds 24,000.
    create(&client, "cache", MapOptions::default().max_entries(12 * 24_000).eviction(Eviction::Lru)).await;
    fill(&client, 0..72_000).await;
    let (old, new) =
        (held(&client, (0..24_000).step_by(240)).await, held(&client, (62_000..72_000).step_by(100)).await);
    assert!(old <= 5 && new >= 90, "{old} of 100 old entries are left, and {new} of 100 new ones");
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_write_finds_its_victims_and_a_refused_one_forgets_no_use() {
    let (grid, client) = alone(&SetClock::new()).await;
    let options = MapOptions::default().max_entries(2_000).max_bytes(400_000).eviction(Eviction::Lru);
    create(&client, "cache", options).await;
    fill(&client, 0..1_000).await;
    let entries = (150..1_100).map(|key| (format!("{{one}}{key}"), Value::utf8("v")));
    client.put_many("cache", entries).await.expect("evicts 100 of the 150 others");

    for key in 150..160 {
        text(&client, "cache", &format!("{{one}}{key}")).await.expect("is there");
    }
    let huge = client.put("cache", "{one}huge", Value::utf8("x".repeat(200_001))).await;
    assert_eq!(huge.expect_err("larger than the share").code, Code::MapFull);
    fill(&client, 2_000..2_500).await;
    assert_eq!(held(&client, 150..160).await, 10, "the entries that were read");
    grid.shutdown().await;
}
