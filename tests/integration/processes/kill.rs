//! Acknowledged writes survive a SIGKILL of all peer processes.

use crate::common::{self, TIMEOUT, addresses, free_ports};
use keystead::client::{Client, ClientConfig};
use keystead::clock;
use keystead::types::{KeyCodec, Value, ValueCodec};
use keystead_testkit::{PeerProcess, StartOptions};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

fn start(seeds: &[String], at: usize, dir: &Path) -> PeerProcess {
    let name = format!("n{}", at + 1);
    let data = dir.join(&name);
    let mut command = Command::new(env!("CARGO_BIN_EXE_keystead"));
    StartOptions { name: Some(&name), listen: &seeds[at], http: None, seeds, data: &data }.apply(&mut command);
    PeerProcess::spawn(command.args(["--partitions", "8"]), &data.with_extension("log")).expect("a peer starts")
}

async fn connect(seeds: &[String]) -> Client {
    let until = clock::Instant::now() + TIMEOUT;
    loop {
        match Client::connect(seeds.to_vec(), ClientConfig::default()).await {
            Ok(client) => return client,
            Err(error) => assert!(clock::Instant::now() < until, "{error}"),
        }
        clock::sleep(Duration::from_millis(50)).await;
    }
}

/// Retries until the grid responds; it may be bootstrapping or electing leaders.
async fn eventually<T, F: Future<Output = keystead::error::Result<T>>>(what: &str, attempt: impl Fn() -> F) -> T {
    let until = clock::Instant::now() + TIMEOUT;
    loop {
        match attempt().await {
            Ok(done) => return done,
            Err(error) => assert!(clock::Instant::now() < until, "{what}: {error}"),
        }
        clock::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_writes_survive_killing_all_peers() {
    let dir = tempfile::tempdir().expect("a directory");
    let seeds = addresses(&free_ports(3));
    let mut peers: Vec<PeerProcess> = (0..3).map(|at| start(&seeds, at, dir.path())).collect();
    let client = connect(&seeds).await;
    eventually("the map", || client.create_map("m", KeyCodec::Utf8, ValueCodec::Utf8, 0)).await;

    // Eight writers, each with its own keys, run until the grid is killed.
    let stop = Arc::new(AtomicBool::new(false));
    let total = Arc::new(AtomicU64::new(0));
    let writers: Vec<_> = (0..8)
        .map(|writer| {
            let (client, stop, total) = (client.clone(), stop.clone(), total.clone());
            clock::spawn(async move {
                let mut acknowledged = 0u64;
                while !stop.load(Ordering::Relaxed) {
                    let put =
                        client.put("m", format!("{writer}-{acknowledged}"), Value::utf8(acknowledged.to_string()));
                    match clock::timeout(Duration::from_secs(2), put).await {
                        Ok(Ok(_)) => acknowledged += 1,
                        _ if stop.load(Ordering::Relaxed) => break,
                        _ => continue,
                    }
                    total.fetch_add(1, Ordering::Relaxed);
                }
                acknowledged
            })
        })
        .collect();
    common::until("the writers' progress", async || total.load(Ordering::Relaxed) >= 500).await;
    for peer in &mut peers {
        peer.start_kill();
    }
    stop.store(true, Ordering::Relaxed);
    drop(peers);
    let mut acknowledged = Vec::new();
    for writer in writers {
        acknowledged.push(writer.await.expect("the writer ends"));
    }

    let _peers: Vec<PeerProcess> = (0..3).map(|at| start(&seeds, at, dir.path())).collect();
    let client = connect(&seeds).await;
    eventually("the grid", || client.get("m", "0-0")).await;
    for (writer, count) in acknowledged.iter().enumerate() {
        for number in 0..*count {
            let found = client.get("m", format!("{writer}-{number}")).await.expect("gets");
            assert_eq!(
                found.map(|entry| entry.value),
                Some(Value::utf8(number.to_string())),
                "{writer}-{number} is lost"
            );
        }
    }
}
