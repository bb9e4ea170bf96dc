//! Hung peers, which accept a connection and never respond: commands honour `--timeout` and try the other peers.

use crate::bad_input::process::without_hanging;
use crate::common::TIMEOUT;
use keystead::Grid;
use std::net::TcpListener;
use std::time::Duration;

/// A listener that never responds.
fn silent() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    (listener, address)
}

#[test]
fn a_command_gives_up_on_hung_peers() {
    let hung = [silent(), silent(), silent(), silent()];
    let endpoints: Vec<&str> = hung.iter().map(|(_, address)| address.as_str()).collect();
    let said = without_hanging(&["members", "--timeout", "1", "--endpoint", &endpoints.join(",")]);
    said.says(1, &["KS3003", "no peer answers"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hung_peer_leaves_time_for_the_next() {
    let peer = Grid::builder().listen("127.0.0.1:0").partitions(2).memory().start().await.expect("starts");
    peer.wait_ready(TIMEOUT).await.expect("serves");
    let (_hung, address) = silent();
    let said = without_hanging(&["members", "--timeout", "8", "--endpoint", &format!("{address},{}", peer.address())]);
    said.says(0, &[]);
    peer.shutdown().await;
}

/// Starts a proxy that forwards bytes until `silent` is set. It then behaves like a machine that lost power:
/// connections stay open and no data arrives.
async fn through(to: String, silent: tokio::sync::watch::Receiver<bool>) -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    keystead::clock::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let (to, mut silent) = (to.clone(), silent.clone());
            keystead::clock::spawn(async move {
                let mut peer = tokio::net::TcpStream::connect(to).await.expect("the peer");
                tokio::select! {
                    _ = tokio::io::copy_bidirectional(&mut client, &mut peer) => return,
                    _ = silent.wait_for(|silent| *silent) => {}
                }
                // Keep the connections open.
                std::future::pending::<()>().await;
            });
        }
    });
    address
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_that_falls_silent_costs_calls_about_jobs_a_part_of_their_time() {
    let peer = Grid::builder().listen("127.0.0.1:0").partitions(2).memory().start().await.expect("starts");
    peer.wait_ready(TIMEOUT).await.expect("serves");
    let (shut, silent) = tokio::sync::watch::channel(false);
    let first = through(peer.address().to_owned(), silent).await;
    let deadline = Duration::from_secs(4);
    let config = keystead::client::ClientConfig { deadline, ..Default::default() };
    let endpoints = vec![first, peer.address().to_owned()];
    let client = keystead::client::Client::connect(endpoints, config).await.expect("connects");
    for _ in 0..4 {
        client.jobs().await.expect("answers");
    }
    shut.send_replace(true);
    for _ in 0..4 {
        client.jobs().await.expect("another peer answers");
    }
    peer.shutdown().await;
}
