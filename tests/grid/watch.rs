//! Watches and replicated maps on three peers in one process.

use crate::common::{self, TIMEOUT, start_peer, start_three};
use keystead::client::{Client, TypedChange, Watch};
use keystead::clock;
use keystead::error::Code;
use keystead::types::{
    KeyCodec, MapOptions, MapSpec, PartitionId, Value, ValueCodec, WatchEvent, WatchKind, WatchMessage, WatchToken,
};
use keystead::{Grid, types::RemovalCause};
use std::collections::BTreeMap;
use std::path::Path;

async fn client(peer: &Grid) -> Client {
    peer.client().await.expect("connects")
}

/// The next message; panics on timeout.
async fn next(watch: &mut Watch) -> WatchMessage {
    clock::timeout(TIMEOUT, watch.next()).await.expect("a message in time").expect("the watch continues")
}

/// Reads messages until `count` events have arrived. Progress marks do not count.
async fn changes(watch: &mut Watch, count: usize) -> Vec<WatchEvent> {
    let mut found = Vec::new();
    while found.len() < count {
        found.extend(next(watch).await.events);
    }
    found
}

/// A consumer's view of the map. Asserts that each change arrives once and in order.
#[derive(Default)]
struct Seen {
    entries: BTreeMap<String, String>,
    newest: BTreeMap<PartitionId, u64>,
    changes: usize,
    resets: usize,
}

impl Seen {
    fn take(&mut self, event: &WatchEvent) {
        let key = String::from_utf8_lossy(&event.key).into_owned();
        let text = |value: &Value| String::from_utf8_lossy(&value.data).into_owned();
        match &event.kind {
            WatchKind::Entry(value) => {
                assert!(self.entries.insert(key, text(value)).is_none(), "an entry of the snapshot came twice");
            }
            WatchKind::Reset => {
                self.resets += 1;
                self.entries.clear();
            }
            change => {
                let newest = self.newest.entry(event.partition).or_default();
                assert!(event.revision > *newest, "revision {} after {newest}: {event:?}", event.revision);
                *newest = event.revision;
                self.changes += 1;
                match change {
                    WatchKind::Put(value) => drop(self.entries.insert(key, text(value))),
                    _ => drop(self.entries.remove(&key)),
                }
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_change_comes_once_and_in_order_while_leaders_die() {
    let dir = tempfile::tempdir().expect("a directory");
    let (seeds, mut peers) = start_three(dir.path(), 4).await;
    let (writer, watcher) = (client(&peers[0]).await, client(&peers[1]).await);
    writer.create_map("m", KeyCodec::Utf8, ValueCodec::Utf8, 0).await.expect("creates");
    let mut watch = watcher.watch("m").start();
    let first = next(&mut watch).await;
    assert!(first.live && first.events.is_empty() && first.token.positions.len() == 4);

    const KEYS: usize = 10;
    const WRITES: usize = 300;
    let writing = clock::spawn(async move {
        for at in 0..WRITES {
            writer.put("m", format!("k{}", at % KEYS), Value::utf8(at.to_string())).await.expect("puts");
        }
        writer
    });
    let mut last: BTreeMap<String, usize> = BTreeMap::new();
    let mut seen = Seen::default();
    let mut killed = false;
    while seen.changes < WRITES {
        for event in next(&mut watch).await.events {
            seen.take(&event);
            let key = String::from_utf8_lossy(&event.key).into_owned();
            let at: usize = seen.entries[&key].parse().expect("a number");
            // Each write must directly follow the previous write of its key.
            assert_eq!(at, last.get(&key).map_or_else(|| key[1..].parse().expect("a number"), |before| before + KEYS));
            last.insert(key, at);
        }
        if !killed && seen.changes > WRITES / 3 {
            killed = true;
            // Stop the peer that serves the watch, which also leads some partitions.
            peers.remove(1).shutdown().await;
        }
    }
    assert!(killed && seen.changes == WRITES);
    let writer = writing.await.expect("wrote");
    for key in 0..KEYS {
        writer.delete("m", format!("k{key}")).await.expect("deletes");
    }
    changes(&mut watch, KEYS).await.iter().for_each(|event| seen.take(event));
    assert!(seen.entries.is_empty() && seen.changes == WRITES + KEYS, "{:?}", seen.entries);

    // An old token also works at a peer that has just restarted: other peers have the older changes.
    let back = start_peer(&seeds, 1, dir.path(), 4).await;
    back.wait_ready(TIMEOUT).await.expect("serves again");
    let mut again = client(&back).await.watch("m").from(first.token).start();
    let mut replayed = Seen::default();
    changes(&mut again, WRITES + KEYS).await.iter().for_each(|event| replayed.take(event));
    assert!(replayed.entries.is_empty() && replayed.changes == WRITES + KEYS);
    back.shutdown().await;
    for peer in peers {
        peer.shutdown().await;
    }
}

async fn small_history(dir: &Path) -> Grid {
    let limits = keystead::config::Limits {
        feed_bytes_per_partition: 4_000,
        watch_progress_ms: 20,
        watch_message_bytes: 300,
        ..Default::default()
    };
    alone(dir, limits).await
}

async fn alone(dir: &Path, limits: keystead::config::Limits) -> Grid {
    let config = keystead::config::NodeConfig { limits, ..Default::default() };
    let peer = Grid::builder().config(config).listen("127.0.0.1:0").partitions(2).data(dir);
    let peer = peer.start().await.expect("starts");
    peer.wait_ready(TIMEOUT).await.expect("serves");
    peer
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_compacted_token_fails_and_resumes_with_a_snapshot() {
    let dir = tempfile::tempdir().expect("a directory");
    let peer = small_history(dir.path()).await;
    let client = client(&peer).await;
    client.create_map("m", KeyCodec::Utf8, ValueCodec::Utf8, 0).await.expect("creates");
    let mut watch = client.watch("m").start();
    let start: WatchToken = next(&mut watch).await.token;
    drop(watch);
    for at in 0..400 {
        client.put("m", format!("k{}", at % 50), Value::utf8(at.to_string())).await.expect("puts");
    }
    let mut late = client.watch("m").from(start.clone()).start();
    let error = loop {
        match clock::timeout(TIMEOUT, late.next()).await.expect("an end in time") {
            Ok(message) => assert!(message.events.is_empty(), "there is a gap before {message:?}"),
            Err(error) => break error,
        }
    };
    assert_eq!(error.code, Code::Compacted);
    assert!(error.to_string().contains("KS7001"), "{error}");

    // With a snapshot the same token works: each partition is reset and ends up with the current entries.
    let mut late = client.watch("m").from(start).snapshot().start();
    let mut seen = Seen::default();
    while seen.resets < 2 || seen.entries.len() < 50 {
        for event in next(&mut late).await.events {
            match event.kind {
                // The two partitions may be reset at different times, and a reset discards only that partition's
                // entries.
                WatchKind::Reset => seen.resets += 1,
                _ => seen.take(&event),
            }
        }
    }
    for at in 350..400 {
        assert_eq!(seen.entries[&format!("k{}", at % 50)], at.to_string());
    }
    client.delete("m", "k7").await.expect("deletes");
    let gone = changes(&mut late, 1).await;
    assert_eq!(gone[0].kind, WatchKind::Removed(RemovalCause::Deleted));

    // After a restart, log replay rebuilds the change feed and the watch resumes.
    let token = late.token().expect("a token").clone();
    drop((late, client));
    peer.shutdown().await;
    let peer = small_history(dir.path()).await;
    let again = self::client(&peer).await;
    again.put("m", "after", Value::utf8("restart")).await.expect("puts");
    let mut on = again.watch("m").from(token).start();
    let found = changes(&mut on, 1).await;
    assert_eq!((&found[0].key[..], found.len()), (&b"after"[..], 1));
    peer.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_passes_over_into_changes_under_load() {
    let dir = tempfile::tempdir().expect("a directory");
    let peer = small_history(dir.path()).await;
    let client = client(&peer).await;
    client.create_map("m", KeyCodec::Utf8, ValueCodec::Utf8, 0).await.expect("creates");
    client.create_map("other", KeyCodec::Utf8, ValueCodec::Utf8, 0).await.expect("creates");
    for at in 0..300 {
        client.put("m", format!("k{at}"), Value::utf8("before")).await.expect("puts");
    }
    let mut watch = client.watch("m").prefix("k").snapshot().start();
    let mut seen = Seen::default();
    let writer = client.clone();
    let writing = clock::spawn(async move {
        for at in 0..300 {
            writer.put("other", format!("k{at}"), Value::utf8("x")).await.expect("puts");
            match at % 3 {
                0 => drop(writer.delete("m", format!("k{at}")).await.expect("deletes")),
                _ => drop(writer.put("m", format!("k{at}"), Value::utf8("during")).await.expect("puts")),
            }
        }
        writer.put("m", "k-end", Value::utf8("end")).await.expect("puts");
    });
    while !seen.entries.contains_key("k-end") {
        for event in next(&mut watch).await.events {
            seen.take(&event);
        }
    }
    writing.await.expect("wrote");
    // Events of the other partition may still be in flight.
    while seen.entries.len() != 201 || seen.entries.values().filter(|value| **value == "during").count() != 200 {
        for event in next(&mut watch).await.events {
            seen.take(&event);
        }
    }
    assert_eq!(seen.resets, 0);
    peer.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_without_replicas_serves_watches() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut seeds, peers) = start_three(dir.path(), 4).await;
    let writer = client(&peers[0]).await;
    let map = peers[0].map::<str, u64>("typed").await.expect("opens");
    seeds.extend(common::addresses(&common::free_ports(1)));
    let joiner = start_peer(&seeds, 3, dir.path(), 4).await;
    joiner.wait_ready(TIMEOUT).await.expect("serves");
    map.put("a", &1).await.expect("puts");
    let through = client(&joiner).await;
    let mut typed = through.watch("typed").snapshot().typed::<String, u64>();
    let mut event =
        async || clock::timeout(TIMEOUT, typed.next()).await.expect("in time").expect("the watch continues").change;
    assert_eq!(event().await, TypedChange::Entry("a".to_owned(), 1));
    map.put("a", &2).await.expect("puts");
    assert_eq!(event().await, TypedChange::Put("a".to_owned(), 2));
    map.delete("a").await.expect("deletes");
    assert_eq!(event().await, TypedChange::Removed("a".to_owned(), RemovalCause::Deleted));
    // A single-key watch, then the error cases.
    let mut one = through.watch("typed").key("b").start();
    next(&mut one).await;
    map.put("c", &3).await.expect("puts");
    map.put("b", &4).await.expect("puts");
    assert_eq!(&changes(&mut one, 1).await[0].key[..], b"b");
    let none = through.watch("none").start().next().await.expect_err("there is no such map");
    assert_eq!(none.code, Code::NoSuchMap);
    writer.create_map("m", KeyCodec::Utf8, ValueCodec::Utf8, 0).await.expect("creates");
    let foreign = through.watch("m").from(one.token().expect("a token").clone()).start().next().await;
    assert_eq!(foreign.expect_err("refused").code, Code::InvalidToken);
    joiner.shutdown().await;
    for peer in peers {
        peer.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_end_of_a_snapshot_is_told_though_no_entry_comes_with_it() {
    let dir = tempfile::tempdir().expect("a directory");
    // Rule out a progress report, which would mask the failure.
    let limits = keystead::config::Limits { watch_progress_ms: 600_000, ..Default::default() };
    let peer = alone(dir.path(), limits).await;
    let client = client(&peer).await;
    client.create_map("m", KeyCodec::Utf8, ValueCodec::Utf8, 0).await.expect("creates");
    assert!(next(&mut client.watch("m").snapshot().start()).await.live);
    peer.shutdown().await;
}

/// Two of the three peers are followers, which learn of a commit later than the writer.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_begins_behind_what_was_acknowledged_on_every_peer() {
    let dir = tempfile::tempdir().expect("a directory");
    let (_, peers) = start_three(dir.path(), 4).await;
    let writer = client(&peers[0]).await;
    writer.create_map("m", KeyCodec::Utf8, ValueCodec::Utf8, 0).await.expect("creates");
    let put = async |text: &str| writer.put("m", "k", Value::utf8(text)).await.expect("puts");
    for peer in &peers {
        let through = client(peer).await;
        put("there").await;
        let mut snapshot = through.watch("m").snapshot().start();
        assert_eq!(changes(&mut snapshot, 1).await[0].kind, WatchKind::Entry(Value::utf8("there")));
        put("before").await;
        let mut from_now = through.watch("m").start();
        assert!(next(&mut from_now).await.events.is_empty());
        put("after").await;
        assert_eq!(changes(&mut from_now, 1).await[0].kind, WatchKind::Put(Value::utf8("after")));
    }
    for peer in peers {
        peer.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replicated_map_is_on_every_peer() {
    let dir = tempfile::tempdir().expect("a directory");
    let seeds = common::addresses(&common::free_ports(3));
    let mut peers = Vec::new();
    for at in 0..3 {
        let peer = Grid::builder()
            .name(&format!("n{}", at + 1))
            .listen(&seeds[at])
            .seeds(seeds.iter().cloned())
            .data(dir.path().join(format!("n{}", at + 1)))
            .partitions(8)
            .task("enrich", |context, input: String| {
                let rate: Option<String> = context.replicated("rates").get(input.as_bytes())?;
                let rate = rate.unwrap_or_default();
                let key = context.key().to_vec();
                context.put("enriched", &key, &rate)?;
                Ok(rate)
            });
        peers.push(peer.start().await.expect("starts"));
    }
    for peer in &peers {
        peer.wait_ready(TIMEOUT).await.expect("serves");
    }
    let client = client(&peers[0]).await;
    let options = MapOptions::default().replicated();
    let spec = MapSpec::new("rates", KeyCodec::Utf8, ValueCodec::Utf8).options(options);
    client.create_map_as(&spec).await.expect("creates");
    client.create_map("enriched", KeyCodec::Utf8, ValueCodec::Msgpack, 0).await.expect("creates");
    let mut newest = 0;
    for at in 0..50 {
        let written = client.put("rates", format!("k{at}"), Value::utf8(format!("rate {at}"))).await.expect("puts");
        // All keys are in one partition, so they share one revision sequence.
        assert!(written.revision > newest);
        newest = written.revision;
    }
    for peer in &peers {
        // Read each peer's local replica once it includes the last write.
        let found = peer.get_local("rates", "k49", newest, TIMEOUT).await.expect("reads");
        assert!(found.revision >= newest);
        assert_eq!(found.entry.expect("is there").value, Value::utf8("rate 49"));
        let none = peer.get_local("rates", "none", 0, TIMEOUT).await.expect("reads");
        assert_eq!((none.entry, none.revision >= newest), (None, true));
    }
    // A regular read returns the same value.
    assert_eq!(client.get("rates", "k7").await.expect("gets").expect("is there").value, Value::utf8("rate 7"));
    // Tasks read the local replica, whichever partition their key is in.
    for at in 0..20 {
        let rate: String = client.submit("enrich", format!("event {at}"), &format!("k{at}")).await.expect("runs");
        assert_eq!(rate, format!("rate {at}"));
    }
    let deleted = client.delete("rates", "k1").await.expect("deletes");
    assert!(deleted.existed && deleted.revision > newest);
    let gone = client.get_local("rates", "k1", deleted.revision).await.expect("reads");
    assert_eq!(gone.entry, None);
    let plain = peers[0].get_local("enriched", "x", 0, TIMEOUT).await.expect_err("is not replicated");
    assert_eq!(plain.code, Code::NoLocalCopy);
    for peer in peers {
        peer.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_resumes_on_a_replica_that_it_never_read_from() {
    // With eight partitions, an unwatched one keeps 1 MiB.
    const WRITES: usize = 12;
    let dir = tempfile::tempdir().expect("a directory");
    let (_, mut peers) = start_three(dir.path(), 8).await;
    let (first, other) = (client(&peers[0]).await, client(&peers[1]).await);
    first.create_map("m", KeyCodec::Utf8, ValueCodec::Utf8, 0).await.expect("creates");
    let mut watch = first.watch("m").start();
    let token = next(&mut watch).await.token;
    drop(watch);
    peers.remove(0).shutdown().await;

    for _ in 1..WRITES {
        other.put("m", "k", Value::utf8("v".repeat(400_000))).await.expect("puts");
    }
    // The last two seconds are kept in any case.
    clock::sleep(std::time::Duration::from_millis(2_100)).await;
    other.put("m", "k", Value::utf8("last")).await.expect("puts");
    let mut resumed = other.watch("m").from(token).start();
    let events = changes(&mut resumed, WRITES).await;
    assert!(events.len() == WRITES && events.iter().all(|event| matches!(event.kind, WatchKind::Put(_))));
    for peer in peers {
        peer.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shutdown_sends_a_read_that_waits_for_a_revision_to_another_peer() {
    let peer = Grid::builder().listen("127.0.0.1:0").memory().start().await.unwrap();
    peer.wait_ready(TIMEOUT).await.unwrap();
    let spec = MapSpec::new("rates", KeyCodec::Utf8, ValueCodec::Utf8).options(MapOptions::default().replicated());
    client(&peer).await.create_map_as(&spec).await.unwrap();
    peer.get_local("rates", "k", 0, TIMEOUT).await.unwrap();
    let (read, ()) = tokio::join!(peer.get_local("rates", "k", u64::MAX, TIMEOUT), peer.node().shutdown());
    assert_eq!(read.unwrap_err().code, Code::ShuttingDown);
}
