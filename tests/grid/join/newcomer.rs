//! A joining peer forwards requests for partitions it is still receiving, so clients do not wait for the snapshot
//! transfer.

use super::*;
use keystead::types::{AckLevel, ReadLevel, ReplyBody, Request};

/// Transfer rate in bytes per second, low enough that a transfer stays in flight throughout the test.
const RATE: u64 = 128 << 10;
/// Entries of 8 KiB: a megabyte for each partition.
const ENTRIES: usize = 128 * PARTITIONS as usize;

async fn slow(name: &str, listen: &str, seeds: &[String], dir: &Path) -> Grid {
    let slowly = peer(name, listen, seeds, dir).adjust(|settings| {
        settings.movement.settle = Duration::from_millis(200);
        (settings.budget.least, settings.budget.most) = (RATE, RATE);
    });
    slowly.start().await.expect("starts")
}

#[tokio::test]
async fn a_joining_peer_forwards_requests_during_its_snapshot_transfers() {
    let dir = tempfile::tempdir().expect("a directory");
    let seeds = addresses(&free_ports(3));
    let mut peers = Vec::new();
    for (at, listen) in seeds.iter().enumerate() {
        peers.push(slow(&format!("n{}", at + 1), listen, &seeds, dir.path()).await);
    }
    for peer in &peers {
        peer.wait_ready(TIMEOUT).await.expect("serves");
    }
    let client = peers[0].client().await.expect("connects");
    client.create_map("m", KeyCodec::Utf8, ValueCodec::Utf8, 0).await.expect("creates");
    let value = "v".repeat(8 << 10);
    let keys: Vec<String> = (0..ENTRIES).map(|number| format!("k{number}")).collect();
    client.put_many("m", keys.iter().map(|key| (key.clone(), Value::utf8(value.clone())))).await.expect("written");

    let newcomer = slow("n4", &addresses(&free_ports(1))[0], &seeds, dir.path()).await;
    let comes = |partition: &PartitionInfo| {
        partition.replicas.iter().any(|replica| replica.name == "n4" && replica.state == ReplicaState::Coming)
    };
    until(&peers[0], "the joining peer is receiving partitions", |partitions| partitions.iter().any(comes)).await;
    // Also pause the transfers in flight, so that none completes during the reads.
    client.pause_rebalance("a-test", true).await.expect("pauses");
    let coming = client.partitions().await.expect("partitions").iter().filter(|partition| comes(partition)).count();
    assert!(coming > 0, "all transfers completed before the pause");
    for key in keys.iter().step_by(16) {
        let op = Op::Get { map: "m".into(), key: key.clone().into() };
        let (read, ack, deadline_ms) = (ReadLevel::Linearizable, AckLevel::default(), 10_000);
        let request = Request { affinity: None, op, read, ack, stamp: None, deadline_ms };
        let reply = newcomer.node().execute(request, 0).await.expect("is forwarded");
        assert!(matches!(reply.body, ReplyBody::Entry(Some(_))), "{key}: {:?}", reply.body);
    }
    newcomer.shutdown().await;
    for peer in peers {
        peer.shutdown().await;
    }
}
