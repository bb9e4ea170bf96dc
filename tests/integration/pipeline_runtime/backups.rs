//! Backups of the whole grid: restored whole on other grids, consistent under load, and refused when they must be.

use crate::common::until;
use crate::pipeline_runtime::peers::{Peers, report_until, stage};
use futures::TryStreamExt;
use keystead::GridBuilder;
use keystead::client::Client;
use keystead::error::Code;
use keystead::stream::{Generator, PipelineState, ToMap, count};
use keystead::types::{KeyCodec, MapOptions, MapSpec, Value, ValueCodec};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

const EVENTS: u64 = 4_000;
const KEYS: u64 = 40;

fn counting(partitions: u32) -> impl Fn(GridBuilder) -> GridBuilder {
    move |builder| {
        builder.partitions(partitions).pipeline("counting", |p, (): ()| {
            let ids = p.source("ids", Generator::new(Some(EVENTS), |id| id).rate(400));
            ids.key_by(|id| id % KEYS).aggregate("count", count()).sink("counts", ToMap::new("counts"));
        })
    }
}

/// Each entry's value and expiry.
async fn entries(client: &Client, map: &str) -> BTreeMap<Vec<u8>, (Value, u64)> {
    let entries = client.scan(map, "").map_ok(|(key, entry)| (key.to_vec(), (entry.value, entry.expires_ms)));
    entries.try_collect().await.expect("scans")
}

fn text_map(name: &str) -> MapSpec {
    MapSpec::new(name, KeyCodec::Utf8, ValueCodec::Utf8)
}

#[tokio::test]
async fn a_grid_is_restored_whole_on_other_partitions_through_kills_and_a_join() {
    let dir = tempfile::tempdir().expect("a directory");
    let url = dir.path().to_str().expect("UTF-8");
    let mut first = Peers::start(3, counting(8)).await;
    let client = first.client().await;
    // A map that is dropped again gives the others ids that the new grid will not.
    client.create_map_as(&text_map("gone")).await.expect("creates");
    client.drop_map("gone").await.expect("drops");
    let options = MapOptions { ttl_ms: 3_600_000, max_entries: 10_000, ..MapOptions::default() };
    for spec in [text_map("sessions").schema(3).options(options), text_map("empty"), text_map("plain")] {
        client.create_map_as(&spec).await.expect("creates");
    }
    let put = |number: u32| {
        let value = Value::utf8(number.to_string().repeat(500));
        client.put("plain", format!("k{number}"), value)
    };
    futures::future::try_join_all((0..500).map(put)).await.expect("puts");
    client.put("sessions", "s", Value { schema: 3, ..Value::utf8("open") }).await.expect("puts");
    let running = client.pipelines().launch("counting", &()).await.expect("launches");
    report_until(&running, "events", |report| stage(report, "count").events_in >= 200).await;
    let (plain, sessions) = (entries(&client, "plain").await, entries(&client, "sessions").await);

    let kill = async {
        until("the first file", async || dir.path().join("pipelines").exists()).await;
        first.kill(0);
    };
    let backups = client.backups();
    let saved = tokio::join!(backups.create(url), kill).0.expect("saves");
    assert_eq!(saved.maps, ["counts", "empty", "plain", "sessions"]);
    assert_eq!(saved.pipelines, ["counting"]);
    drop(first);

    let mut second = Peers::start(3, counting(5)).await;
    let client = second.client().await;
    let faults = async {
        until("the first map", async || client.maps().await.is_ok_and(|maps| !maps.is_empty())).await;
        second.kill(1);
        second.add(counting(5)).await;
    };
    let backups = client.backups();
    assert_eq!(tokio::join!(backups.restore(url), faults).0, Ok(saved.clone()));
    assert_eq!((entries(&client, "plain").await, entries(&client, "sessions").await), (plain, sessions));
    let maps = client.maps().await.expect("lists");
    assert_eq!(Vec::from_iter(maps.iter().map(|map| map.name.clone())), saved.maps);
    assert_eq!((maps[3].schema, maps[3].options.ttl_ms, maps[3].options.max_entries), (3, 3_600_000, 10_000));

    let running = client.pipelines().get("counting");
    report_until(&running, "the end", |report| report.info.state == PipelineState::Finished).await;
    let counts: Vec<(u64, u64)> = running.state("count").scan().collect().await.expect("scans");
    assert_eq!(BTreeMap::from_iter(counts), (0..KEYS).map(|key| (key, EVENTS / KEYS)).collect());
    let written = Vec::from_iter(entries(&client, "counts").await.into_values());
    assert_eq!(written, vec![written[0].clone(); KEYS as usize]);
}

#[tokio::test]
async fn a_partition_is_saved_as_of_one_moment_while_it_is_written() {
    let dir = tempfile::tempdir().expect("a directory");
    let url = dir.path().to_str().expect("UTF-8");
    let first = Peers::start(1, counting(1)).await;
    let client = first.client().await;
    client.create_map_as(&text_map("m")).await.expect("creates");
    // Several files lie between the first and the last key of the slot.
    for number in 0..100 {
        client.put("m", format!("{{s}}filler{number}"), Value::utf8("x".repeat(200_000))).await.expect("puts");
    }
    let (is_saved, rounds) = (Cell::new(false), Cell::new(0_u32));
    let write = async {
        while !is_saved.get() {
            let round = rounds.get() + 1;
            let value = Value::utf8(round.to_string());
            let both = client.transaction("m").put("{s}a", value.clone()).put("{s}z", value.clone());
            let moved = both.delete(format!("{{s}}b{}", round - 1)).put(format!("{{s}}b{round}"), value);
            moved.commit().await.expect("commits");
            rounds.set(round);
        }
    };
    let save = async {
        until("a write", async || rounds.get() > 0).await;
        let before = rounds.get();
        client.backups().create(url).await.expect("saves");
        is_saved.set(true);
        before
    };
    let before = tokio::join!(write, save).1;

    let second = Peers::start(1, counting(3)).await;
    let client = second.client().await;
    client.backups().restore(url).await.expect("restores");
    let mut restored = entries(&client, "m").await;
    assert_eq!(restored.len(), 103);
    restored.retain(|key, _| !key.starts_with(b"{s}filler"));
    let round = String::from_utf8_lossy(&restored[&b"{s}a"[..]].0.data).into_owned();
    let keys = ["{s}a".to_owned(), format!("{{s}}b{round}"), "{s}z".to_owned()];
    assert_eq!(restored, keys.map(|key| (key.into_bytes(), (Value::utf8(&round), 0))).into());
    assert!(round.parse::<u32>().expect("a number") >= before);
}

#[tokio::test]
async fn a_used_folder_a_used_grid_and_a_damaged_backup_are_refused() {
    let dir = tempfile::tempdir().expect("a directory");
    let url = dir.path().to_str().expect("UTF-8");
    let (used, empty) = (Peers::start(1, counting(2)).await, Peers::start(1, counting(2)).await);
    let (used, empty) = (used.client().await, empty.client().await);
    let code = |outcome: keystead::error::Result<_>| outcome.map(drop).map_err(|error| error.code);
    assert_eq!(code(empty.backups().restore(url).await), Err(Code::NoSuchJob));

    used.create_map_as(&text_map("m")).await.expect("creates");
    used.put_with_ttl("m", "k", Value::utf8("v"), Duration::from_secs(3_600)).await.expect("puts");
    let saved = used.backups().create(url).await;
    assert_eq!((saved.is_ok(), used.backups().verify(url).await), (true, saved));
    assert_eq!(code(used.backups().create(url).await), Err(Code::ConditionFailed));
    assert_eq!(code(used.backups().restore(url).await), Err(Code::ConditionFailed));

    let file =
        std::fs::read_dir(dir.path().join("maps")).expect("lists").next().expect("a file").expect("reads").path();
    let content = std::fs::read(&file).expect("reads");
    for damaged in [&content[..content.len() - 1], &[&content[..content.len() - 1], b"w"].concat()] {
        std::fs::write(&file, damaged).expect("writes");
        assert_eq!(code(empty.backups().verify(url).await), Err(Code::CorruptRow));
        assert_eq!(code(empty.backups().restore(url).await), Err(Code::CorruptRow));
    }
    assert_eq!(empty.maps().await, Ok(Vec::new()));
}
