//! Command output: lossless, escaped, and ended by a closed pipe.

use super::cli::{begun, command, json, out, peer, refused};
use crate::common::TIMEOUT;
use keystead::clock;
use keystead::types::{KeyCodec, Value, ValueCodec};
use std::process::Stdio;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_json_numbers_keep_their_digits() {
    let peer = peer(1).await;
    let stored = r#"{"amount":1234567890.123456789012,"id":123456789012345678901234567890}"#;
    out(&peer, &["create-map", "m", "--values", "json"]).await;
    out(&peer, &["put", "m", "k", stored]).await;
    let (_, said) = refused(&peer, &["put", "m", "k", "1", "--if-absent"]).await;
    assert!(said.contains(stored), "{said}");
    for line in [
        "scan m",
        "scan m --json",
        "get m k --json",
        "watch m --snapshot --count 1",
        "watch m --snapshot --count 1 --json",
        "delete m k --previous --json",
    ] {
        let printed = out(&peer, &line.split(' ').collect::<Vec<_>>()).await;
        assert!(printed.contains(stored), "{line}: {printed}");
    }
    peer.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn binary_keys_and_values_can_be_read_back() {
    let peer = peer(1).await;
    let client = peer.client().await.expect("connects");
    client.create_map("m", KeyCodec::Bytes, ValueCodec::Bytes, 0).await.expect("creates");
    client.put("m", b"a \xfe", Value::bytes(b"\xff\\n\n ".to_vec())).await.expect("puts");
    assert_eq!(out(&peer, &["scan", "m"]).await, "a \\xfe\t\\xff\\\\n\\n \n");
    let event = out(&peer, &["watch", "m", "--snapshot", "--count", "1"]).await;
    assert_eq!(event, "entry a\\x20\\xfe \\xff\\\\n\\n \n");
    for arguments in [&["scan", "m", "--json"][..], &["watch", "m", "--snapshot", "--count", "1", "--json"]] {
        let entry = json(&out(&peer, arguments).await);
        assert_eq!(entry["key_base64"], "YSD+");
        assert_eq!(entry["value_base64"], "/1xuCiA=");
    }
    peer.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_that_follow_the_grid_end_when_their_reader_goes_away() {
    let peer = peer(1).await;
    out(&peer, &["put", "m", "k", "v"]).await;
    let (watch, lines) = begun(&peer, &["watch", "m", "--tokens"]).await;
    drop(lines);
    let mut status =
        command(&peer, &["rebalance", "status", "--watch"]).stdout(Stdio::piped()).spawn().expect("starts");
    drop(status.stdout.take());
    for mut child in [watch, status] {
        assert!(clock::timeout(TIMEOUT, child.wait()).await.expect("ends").expect("has a status").success());
    }
    peer.shutdown().await;
}
