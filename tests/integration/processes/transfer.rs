//! `export`, `import`, `put --value-file`, `incr --ttl`, and options before the command.

use crate::common::TIMEOUT;
use keystead::types::Value;
use keystead::{Grid, clock};
use std::io::{Seek, Write};
use std::process::Output;
use tokio::process::Command;

async fn peer() -> Grid {
    let peer = Grid::builder().partitions(4).listen("127.0.0.1:0").memory().start().await.expect("starts");
    peer.wait_ready(TIMEOUT).await.expect("serves");
    peer
}

/// Runs a command line, whose words have no spaces, with this standard input.
async fn run(peer: &Grid, line: &str, input: &[u8]) -> Output {
    let mut stdin = tempfile::tempfile().expect("a file");
    stdin.write_all(input).and_then(|()| stdin.rewind()).expect("writes");
    let mut command = Command::new(env!("CARGO_BIN_EXE_keystead"));
    command.args(["--endpoint", peer.address()]).args(line.split(' ')).stdin(stdin).kill_on_drop(true);
    clock::timeout(TIMEOUT, command.output()).await.expect("ends").expect("runs")
}

async fn piped(peer: &Grid, line: &str, input: &[u8]) -> String {
    let output = run(peer, line, input).await;
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).expect("text")
}

async fn out(peer: &Grid, line: &str) -> String {
    piped(peer, line, b"").await
}

async fn number(peer: &Grid, line: &str, field: &str) -> Option<u64> {
    serde_json::from_str::<serde_json::Value>(&out(peer, line).await).expect("JSON")[field].as_u64()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_formats_keep_values_affinities_and_times_to_live() {
    let peer = peer().await;
    piped(&peer, "put m text --value-file -", b" a,\"b\"\n").await;
    out(&peer, "put m formula =1+1").await;
    out(&peer, "put m brief x --ttl 1h").await;
    let affinities = ["a", "b", "c", "d", "e", "f"];
    for affinity in affinities {
        out(&peer, &format!("put m text {affinity} --affinity {affinity}")).await;
    }
    let client = peer.client().await.expect("connects");
    client.put_many("m", (0..600).map(|at| (format!("k{at}"), Value::utf8("v")))).await.expect("puts");

    for format in ["jsonl", "csv"] {
        let file = out(&peer, &format!("export m --format {format}")).await;
        assert_eq!(file.contains("\"'=1+1\""), format == "csv");
        let said = piped(&peer, &format!("import {format} - --format {format}"), file.as_bytes()).await;
        assert_eq!(said, "609 entries imported\n");
        assert_eq!(client.size(format).await.expect("counts").entries, 609);
        assert_eq!(out(&peer, &format!("get {format} text")).await, " a,\"b\"\n\n");
        assert_eq!(out(&peer, &format!("get {format} formula")).await, "=1+1\n");
        for affinity in affinities {
            assert_eq!(out(&peer, &format!("get {format} text --affinity {affinity}")).await.trim(), affinity);
        }
        let ttl_ms = number(&peer, &format!("--json get {format} brief"), "ttl_ms").await;
        assert!(ttl_ms.is_some_and(|ttl_ms| ttl_ms < 7_200_000), "{ttl_ms:?}");
        assert_eq!(number(&peer, &format!("--json get {format} text"), "ttl_ms").await, None);
    }
    peer.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_recreates_a_binary_map_and_names_a_bad_line() {
    let peer = peer().await;
    out(&peer, "create-map m --keys i64 --values bytes").await;
    piped(&peer, "put m -7 --value-file -", b"\xff\0\n").await;
    let file = out(&peer, "export m").await + "{\"key\":1}\n";
    let output = run(&peer, "import copy -", file.as_bytes()).await;
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(2) && said.contains("line 3") && said.contains("the 1 entries"), "{said}");
    assert_eq!(run(&peer, "get copy -7", b"").await.stdout, b"\xff\0\n");
    assert_eq!(out(&peer, "export copy").await, out(&peer, "export m").await);
    assert_eq!(run(&peer, "export m --format csv", b"").await.status.code(), Some(1));
    assert_eq!(run(&peer, "put m 1 v --value-file -", b"").await.status.code(), Some(2));
    peer.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_counter_gets_its_time_to_live_once() {
    let peer = peer().await;
    assert_eq!(out(&peer, "incr hits a --ttl 1h").await, "1\n");
    let expires_ms = number(&peer, "--json get hits a", "expires_ms").await;
    assert!(expires_ms.is_some());
    for (delta, sum) in [(-1, "0\n"), (5, "5\n")] {
        assert_eq!(out(&peer, &format!("incr hits a {delta} --ttl 9h")).await, sum);
        assert_eq!(number(&peer, "--json get hits a", "expires_ms").await, expires_ms);
    }
    peer.shutdown().await;
}
