//! The directories of a grid that has split its partitions and lost a member. See `scripts/three-peers.sh`.

use crate::harness::{Archive, STARTS};

async fn forms_its_grid(directories: [&str; 3]) {
    let mut archive = Archive::unpack("83121e9-three-peers");
    for _ in 0..STARTS {
        archive.start_peers(&directories, &[]).await;
        archive.assert_probes("before").await;
        archive.assert_redis_replies("redis");
    }
    archive.assert_writes();
    archive.assert_probes("after").await;
}

#[tokio::test]
async fn three_peers_continue_from_their_logs() {
    forms_its_grid(["n1", "n2", "n3"]).await;
}

#[tokio::test]
async fn three_peers_continue_from_their_stored_rows() {
    forms_its_grid(["stopped/n1", "stopped/n2", "stopped/n3"]).await;
}
