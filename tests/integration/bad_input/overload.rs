//! Clients that overload a peer with thousands of streams or connections, or never read their responses. The peer must
//! enforce its limits, keep its memory bounded and serve other clients.

use crate::bad_input::process::{Peer, Start, at, wait_until};
use crate::common::{addresses, free_ports};
use bytes::Bytes;
use grid_proto::keystead::v1;
use std::io::Read;
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

/// Allowed growth of the peer's memory: far above the expected growth, far below the cost of accepting everything.
const GROWTH_MAX: u64 = 300 << 20;

fn start(dir: &Path, limits: &str) -> Peer {
    let config = dir.join("k.toml");
    std::fs::write(&config, format!("[limits]\n{limits}")).expect("writes");
    let address = addresses(&free_ports(1)).remove(0);
    let config = config.to_string_lossy().into_owned();
    let peer = Start { more: &["--config", &config], ..Start::new(&address, &[], &dir.join("n1")) }.spawn();
    peer.wait_ready();
    at(&peer.address, &["put", "m", "k", "v", "--timeout", "30"]).says(0, &[]);
    peer
}

async fn kv(address: &str) -> v1::kv_client::KvClient<Channel> {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).expect("an address");
    v1::kv_client::KvClient::new(endpoint.connect().await.expect("connects"))
}

fn code(status: &Status) -> Option<&str> {
    status.metadata().get("keystead-code").and_then(|code| code.to_str().ok())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ten_thousand_streams_are_refused_beyond_the_limit() {
    let dir = tempfile::tempdir().expect("a directory");
    let peer = start(dir.path(), "max_streams = 300");
    let before = peer.resident_bytes();
    let (mut open, mut asking, mut refused) = (Vec::new(), Vec::new(), 0);
    for _ in 0..20 {
        let client = kv(&peer.address).await;
        let asked = (0..500).map(|_| {
            let mut client = client.clone();
            // The request stream ends when its sender is dropped.
            let (sender, requests) = tokio::sync::mpsc::channel(1);
            asking.push(sender);
            async move { client.exchange(tokio_stream::wrappers::ReceiverStream::new(requests)).await }
        });
        for outcome in futures::future::join_all(asked).await {
            match outcome {
                Ok(stream) => open.push(stream),
                Err(status) => {
                    assert_eq!(code(&status), Some("KS3006"), "{status:?}");
                    assert!(status.message().contains("300 streams open, its limit"), "{status:?}");
                    refused += 1;
                }
            }
        }
    }
    assert_eq!((open.len(), refused), (300, 9_700));
    let growth = peer.resident_bytes().saturating_sub(before);
    println!("10,000 streams asked for: the peer grew by {} KiB", growth >> 10);
    assert!(growth < GROWTH_MAX, "grew by {growth} bytes");
    let unary = kv(&peer.address).await.get(get("k")).await.expect("others are served");
    assert!(unary.into_inner().entry.is_some());
    drop((open, asking));
    // Closing the streams frees capacity.
    wait_until("a free stream", || at(&peer.address, &["put", "m", "k", "w"]).status == Some(0));
    assert!(!peer.log().contains("panicked"), "{}", peer.log());
}

fn get(key: &str) -> v1::GetRequest {
    v1::GetRequest { map: "m".into(), key: Bytes::copy_from_slice(key.as_bytes()), ..Default::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ten_thousand_connections_are_refused_beyond_the_limit() {
    let dir = tempfile::tempdir().expect("a directory");
    let peer = start(dir.path(), "max_connections = 2");
    // Two active clients use up the connection limit.
    let mut old = [admitted(&peer).await, admitted(&peer).await];
    let before = peer.resident_bytes();
    // The other tests share this process's file descriptors.
    let open = std::fs::read_dir("/proc/self/fd").map_or(0, Iterator::count);
    let most = keystead_net::open_files_limit().unwrap_or(1024).saturating_sub(open + 300).min(10_000);
    let mut crowd: Vec<TcpStream> = Vec::with_capacity(most);
    for _ in 0..most {
        // The kernel may refuse the connection when its backlog is full.
        crowd.extend(TcpStream::connect(&peer.address).ok());
    }
    let growth = peer.resident_bytes().saturating_sub(before);
    println!("{} connections: the peer grew by {} KiB", crowd.len(), growth >> 10);
    assert!(growth < GROWTH_MAX, "grew by {growth} bytes");
    for client in &mut old {
        client.get(get("k")).await.expect("existing clients are served");
    }
    // These connections send no request, so the peer closes them all.
    wait_until("the idle connections to close", || crowd.iter().all(is_closed));
    // Even at its limit, the peer reports the reason to a new client.
    let words = wait_for_refusal(&peer).await;
    assert!(words.contains("2 connections, its limit") && words.contains("max_connections"), "{words}");
    drop(old);
    wait_until("a free connection", || at(&peer.address, &["get", "m", "k"]).out == "v\n");
    assert!(!peer.log().contains("panicked"), "{}", peer.log());
}

/// A client within the limit. The peer may not have noticed yet that the last command's connections are closed.
async fn admitted(peer: &Peer) -> v1::kv_client::KvClient<Channel> {
    let until = keystead::clock::Instant::now() + crate::common::TIMEOUT;
    loop {
        let mut client = kv(&peer.address).await;
        let Err(status) = client.get(get("k")).await else { return client };
        assert!(code(&status) == Some("KS3006") && keystead::clock::Instant::now() < until, "{status:?}");
        keystead::clock::sleep(Duration::from_millis(50)).await;
    }
}

fn is_closed(mut stream: &TcpStream) -> bool {
    stream.set_nonblocking(true).expect("a socket");
    let mut byte = [0; 64];
    loop {
        match stream.read(&mut byte) {
            Ok(0) => return true,
            Ok(_) => {}
            Err(error) => return error.kind() != std::io::ErrorKind::WouldBlock,
        }
    }
}

/// Retries until the peer reports, on one of its reserve connections, that it is at its limit.
async fn wait_for_refusal(peer: &Peer) -> String {
    let until = keystead::clock::Instant::now() + crate::common::TIMEOUT;
    loop {
        let endpoint = Endpoint::from_shared(format!("http://{}", peer.address)).expect("an address");
        if let Ok(channel) = endpoint.connect().await
            && let Err(status) = v1::kv_client::KvClient::new(channel).get(get("k")).await
            && code(&status) == Some("KS3006")
        {
            return status.message().to_owned();
        }
        assert!(keystead::clock::Instant::now() < until, "no refusal came");
        keystead::clock::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_reader_loses_its_stream_without_affecting_others() {
    let dir = tempfile::tempdir().expect("a directory");
    let peer = start(dir.path(), "slow_client_ms = 1000");
    let value = "x".repeat(100_000);
    at(&peer.address, &["put", "m", "large", &value]).says(0, &[]);
    let before = peer.resident_bytes();
    // Each of these clients would have 200 MB to read.
    let requests: Vec<v1::KvRequest> =
        (0..2_000).map(|id| v1::KvRequest { id, op: Some(v1::kv_request::Op::Get(get("large"))) }).collect();
    let mut slow = Vec::new();
    for _ in 0..10 {
        let batch = futures::stream::iter([v1::KvBatch { requests: requests.clone() }]);
        let asked = futures::StreamExt::chain(batch, futures::stream::pending());
        slow.push(kv(&peer.address).await.exchange(asked).await.expect("opens").into_inner());
    }
    wait_until("the end of the slow streams", || peer.log().matches("has not read a reply for 1000 ms").count() == 10);
    let growth = peer.resident_bytes().saturating_sub(before);
    println!("10 clients that read nothing: the peer grew by {} KiB", growth >> 10);
    assert!(growth < GROWTH_MAX, "grew by {growth} bytes");
    assert_eq!(at(&peer.address, &["get", "m", "k"]).out, "v\n");
    // A client that resumes reading gets the reason why its stream ended.
    let mut replies = slow.remove(0);
    let status = loop {
        match replies.message().await {
            Ok(Some(_)) => {}
            Ok(None) => panic!("it ended as if all were answered"),
            Err(status) => break status,
        }
    };
    assert_eq!(code(&status), Some("KS3006"), "{status:?}");
}
