//! Peers that were told of the first user, and did not get it.

use super::harness::{Peer, assert_refused, bearer, until};
use keystead_testkit::http_get;
use std::fs;
use std::process::Command;
use std::time::Instant;
use tonic::{Code, Status};

const NOTE: &str = "users-expected";
const NOT_KNOWN: &str = "does not know the users yet";

/// The peer's own answer to a caller without credentials, once it listens.
async fn ask_anonymously(peer: &Peer) -> Result<(), Status> {
    until("the peer answers", async || match peer.connect().call("Access/WhoAmI", &None, ()).await {
        Err(status) if !status.message().contains("KS") => None,
        answer => Some(answer.map(drop)),
    })
    .await
}

async fn until_open(peer: &Peer) {
    until("the peer is open", async || ask_anonymously(peer).await.ok()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_that_missed_the_first_user_stays_closed_without_a_quorum() {
    let [mut first, mut second, mut third] = Peer::grid().await;
    let (data, before) = (third.data(), third.root().join("before"));
    third.kill();
    assert!(Command::new("cp").arg("-a").args([&data, &before]).status().expect("runs").success());
    third.start();
    third.ready().await;
    let (_, root) = first.secure().await;
    for peer in [&mut first, &mut second, &mut third] {
        peer.kill();
        assert!(peer.data().join(NOTE).exists(), "every member was told");
    }
    fs::remove_dir_all(&data).expect("removed");
    fs::rename(&before, &data).expect("renamed");

    // Without the note the peer opens, which shows how long that takes.
    let started = Instant::now();
    third.start();
    until_open(&third).await;
    let to_open = started.elapsed();

    third.kill();
    fs::write(data.join(NOTE), "").expect("written");
    let started = Instant::now();
    third.start();
    while started.elapsed() < to_open * 2 {
        assert_refused(ask_anonymously(&third).await, Code::Unavailable, NOT_KNOWN);
    }
    let metrics = http_get(&third.http, "/metrics").unwrap_or_default();
    assert!(!metrics.contains("keystead_ready"), "{metrics}");

    first.start();
    second.start();
    until("it has the user", async || third.connect().call("Access/WhoAmI", &bearer(&root), ()).await.ok()).await;
    assert_refused(ask_anonymously(&third).await, Code::Unauthenticated, "no credentials");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_grid_opens_again_when_the_announced_user_does_not_come() {
    let [mut peer] = Peer::grid().await;
    peer.kill();
    fs::write(peer.data().join(NOTE), "").expect("written");
    peer.start();
    assert_refused(ask_anonymously(&peer).await, Code::Unavailable, NOT_KNOWN);
    until_open(&peer).await;
    assert!(!peer.data().join(NOTE).exists());
}
