//! A peer that crashed amid a write, a transaction or a split recovers as its release did. See `scripts/crashes.sh`.

use crate::harness::{Archive, STARTS};

async fn recovers(case: &str) {
    let mut archive = Archive::unpack("83121e9-crashes");
    for _ in 0..STARTS {
        archive.start(&format!("cases/{case}/data")).await;
        archive.assert_probes(&format!("cases/{case}/before")).await;
    }
    // A lock that had stayed would make these fail.
    archive.run_writes();
    archive.assert_probes(&format!("cases/{case}/after")).await;
}

#[tokio::test]
async fn an_unapplied_write_is_applied() {
    recovers("unapplied").await;
}

#[tokio::test]
async fn a_transaction_without_a_decision_is_aborted() {
    recovers("prepared").await;
}

#[tokio::test]
async fn a_decided_transaction_is_completed() {
    recovers("decided").await;
}

#[tokio::test]
async fn a_decided_transaction_writes_its_staged_rows() {
    recovers("staged").await;
}

#[tokio::test]
async fn a_partition_that_was_sealed_for_a_split_serves_again() {
    recovers("sealed").await;
}
