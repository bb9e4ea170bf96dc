//! The directories of a grid that has split its partitions and lost a member. See `scripts/three-peers.sh`.

use crate::harness::{Archive, STARTS, sorted_lines};

async fn forms_its_grid(directories: [&str; 3]) {
    let mut archive = Archive::unpack("83121e9-three-peers");
    for _ in 0..STARTS {
        archive.start_peers(&directories, &[]).await;
        archive.assert_probes("before").await;
        archive.assert_redis_replies("redis");
    }
    let answers = archive.run_writes();
    for (number, answer) in answers.iter().enumerate() {
        let released = archive.text(&format!("answers/{number}"));
        // A revision is a position in the log, which depends on the number of elections since the start.
        if released.starts_with("revision ") {
            assert!(answer.starts_with("revision "), "write {number}: {answer}");
        } else {
            assert_eq!(sorted_lines(answer), sorted_lines(&released), "write {number}");
        }
    }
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
