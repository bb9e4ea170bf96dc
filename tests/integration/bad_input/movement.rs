//! Removals and drains that must fail: the member is unknown, or no peer is left to take its replicas.

use crate::bad_input::process::{at, without_hanging};
use crate::common::{TIMEOUT, addresses, free_ports};
use keystead::Grid;

/// Starts one of two bootstrap peers.
async fn start(seeds: &[String], at: usize) -> Grid {
    let builder = Grid::builder().name(&format!("n{}", at + 1)).listen(&seeds[at]).seeds(seeds.iter().cloned());
    builder.partitions(2).memory().start().await.expect("starts")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_impossible_drain_fails_immediately() {
    let seeds = addresses(&free_ports(2));
    let peers = [start(&seeds, 0).await, start(&seeds, 1).await];
    for peer in &peers {
        peer.wait_ready(TIMEOUT).await.expect("serves");
    }
    for command in ["remove", "drain"] {
        let unknown = at(&seeds[0], &[command, "nobody"]);
        unknown.says(3, &["KS2006", "the grid has no member \"nobody\"", "`keystead members`"]);
    }
    let drained = without_hanging(&["drain", "n2", "--within", "3600", "--endpoint", &seeds[0]]);
    drained.says(1, &["no peer is left to take the 2 replicas", "start another peer", "`keystead drain n2 --undo`"]);
    let last = at(&seeds[0], &["drain", "n1"]);
    last.says(2, &["KS1001", "no other member is left to take over what this one holds"]);
    let undone = at(&seeds[0], &["drain", "n2", "--undo"]);
    assert!(undone.status == Some(0) && undone.out.contains("active"), "{undone:?}");
    for peer in peers {
        peer.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drained_peer_is_shown_as_drained_and_only_a_removal_that_leaves_too_few_warns() {
    let (seeds, mut peers) = (addresses(&free_ports(3)), Vec::new());
    for (number, listen) in (1..).zip(&seeds) {
        let builder = Grid::builder().name(&format!("n{number}")).listen(listen).seeds(seeds.iter().cloned());
        peers.push(builder.partitions(2).replicas(2).memory().start().await.expect("starts"));
    }
    for peer in &peers {
        peer.wait_ready(TIMEOUT).await.expect("serves");
    }
    at(&seeds[0], &["drain", "n3"]).says(0, &[]);
    let members = at(&seeds[0], &["members"]).out;
    assert!(members.contains("drained") && !members.contains("draining"), "{members}");
    let status = at(&seeds[0], &["rebalance", "status"]).out;
    assert!(status.contains("n3 is drained"), "{status}");
    let members = at(&seeds[0], &["members", "--json"]).out;
    assert!(members.matches("\"drained\":true").count() == 1 && members.contains("\"draining\""), "{members}");

    let spare = at(&seeds[0], &["remove", "n3"]);
    assert!(spare.status == Some(0) && !spare.err.contains("warning"), "{spare:?}");
    let needed = at(&seeds[0], &["remove", "n2", "--no-wait", "--json"]);
    needed.says(0, &["warning: without \"n2\" there are too few peers: 2 replicas will be missing"]);
    for peer in peers {
        peer.shutdown().await;
    }
}
