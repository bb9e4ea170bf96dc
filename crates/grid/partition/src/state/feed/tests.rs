//! Tests of the change feed's order, bounds and floor.

use super::{Compacted, Feed, FeedLimits, FeedPool};
use crate::entry::{Batch, RemovalCause, RowWrite};
use crate::rows;
use crate::rows::PartitionRow;
use crate::state::memory::Memory;
use keystead_base::types::{HybridTime, MapId, RunId, Slot, StoredValue, Value};
use proptest::prelude::*;
use std::sync::Arc;

pub(crate) const MAP: MapId = MapId(3);

/// A batch as an executor makes it: changes of entries, then time and revision.
pub(crate) fn batch(number: u64, changes: &[(u64, &str, Option<&str>)]) -> Batch {
    let row = |key: &str| rows::map_row(Slot(key.len() as u16 % 4), MAP, key.as_bytes());
    let mut writes: Vec<RowWrite> = changes
        .iter()
        .map(|(revision, key, value)| match value {
            Some(value) => {
                let stored = StoredValue::new(*revision, Value::utf8(*value));
                RowWrite::put(row(key), stored.encode())
            }
            None => RowWrite::remove(row(key), *revision, RemovalCause::Deleted),
        })
        .collect();
    let newest = changes.iter().map(|change| change.0).max().unwrap_or(0);
    for (which, value) in
        [(PartitionRow::Time, HybridTime::from_ms(1_000 + number).0), (PartitionRow::Revision, newest)]
    {
        writes.push(RowWrite::put(rows::partition_row(which), rows::encode_number(value)));
    }
    Batch { term: 1, run: RunId(1), number, writes }
}

fn pool(per_partition: usize, per_node: usize) -> Arc<FeedPool> {
    FeedPool::new(FeedLimits { per_partition, per_node }, Memory::new(None))
}

fn revisions(feed: &Feed, after: u64, max_bytes: usize) -> Result<(Vec<u64>, u64), Compacted> {
    let page = feed.read(after, max_bytes, |_| true)?;
    Ok((page.changes.iter().map(|change| change.revision).collect(), page.upto))
}

#[tokio::test(start_paused = true)]
async fn only_a_recently_watched_feed_keeps_more_than_its_share() {
    const SHARE: usize = 1 << 20;
    let pool = pool(64 << 20, 256 << 20);
    let feeds: Vec<Arc<Feed>> = (0..8).map(|_| pool.feed()).collect();
    let value = "v".repeat(100_000);
    let write = |feed: &Feed, revisions: std::ops::RangeInclusive<u64>, ms_apart: u64| {
        revisions.for_each(|revision| feed.append(&batch(revision * ms_apart, &[(revision, "a", Some(&value))])));
        let (floor, _, bytes) = feed.extent();
        (floor, bytes)
    };
    let (floor, bytes) = write(&feeds[0], 1..=40, 1_000);
    assert!(floor == 30 && bytes <= SHARE, "unwatched: {floor}, {bytes}");
    assert_eq!(write(&feeds[1], 1..=40, 10).0, 0, "the last two seconds stay");

    feeds[2].mark_watched();
    // Installing a snapshot does not clear the mark.
    feeds[2].reset(0);
    keystead_base::clock::sleep(std::time::Duration::from_secs(599)).await;
    assert_eq!(write(&feeds[2], 1..=40, 1_000).0, 0, "within the window");
    keystead_base::clock::sleep(std::time::Duration::from_secs(2)).await;
    assert_eq!(write(&feeds[2], 41..=41, 1_000).0, 31, "after the window");
}

#[test]
fn a_read_returns_later_changes_in_order_and_never_splits_a_revision() {
    let feed = pool(1 << 20, 1 << 20).feed();
    feed.reset(4);
    feed.append(&batch(1, &[(5, "a", Some("1")), (6, "a", Some("2")), (6, "b", Some("2"))]));
    feed.append(&batch(2, &[(7, "a", None)]));
    assert_eq!(revisions(&feed, 4, 1 << 20), Ok((vec![5, 6, 6, 7], 7)));
    assert_eq!(revisions(&feed, 5, 1), Ok((vec![6, 6], 6)), "both changes of revision 6, and no more");
    assert_eq!(revisions(&feed, 7, 1), Ok((vec![], 7)));
    assert_eq!(revisions(&feed, 9, 1), Ok((vec![], 9)), "a replica that is behind has nothing to say");
    assert_eq!(revisions(&feed, 3, 1), Err(Compacted(4)));
    let page = feed.read(4, 1 << 20, |row| row.ends_with(b"b\0\0")).expect("kept");
    assert_eq!((page.changes.len(), page.upto, page.changes[0].time_ms), (1, 7, 1_001));
    let last = feed.read(6, 1 << 20, |_| true).expect("kept");
    assert_eq!(last.changes[0].change, Err(RemovalCause::Deleted));
}

#[test]
fn the_oldest_go_at_a_partitions_bound() {
    let pool = pool(1_000, 1 << 20);
    let feed = pool.feed();
    for revision in 1..=100 {
        feed.append(&batch(revision, &[(revision, "key", Some("value"))]));
    }
    let (floor, head, bytes) = feed.extent();
    assert!(bytes <= 1_000 && bytes == pool.bytes(), "{bytes}");
    assert!(floor > 80 && head == 100, "{floor}");
    assert_eq!(revisions(&feed, floor - 1, 1), Err(Compacted(floor)));
    let (kept, upto) = revisions(&feed, floor, 1 << 20).expect("kept");
    assert_eq!((kept, upto), (((floor + 1)..=100).collect(), 100));
    drop(feed);
    assert_eq!(pool.bytes(), 0);
}

#[test]
fn the_largest_feed_is_trimmed_at_the_node_limit() {
    let pool = pool(1 << 20, 4_000);
    let (large, small) = (pool.feed(), pool.feed());
    for revision in 1..=100 {
        large.append(&batch(revision, &[(revision, "key", Some("value"))]));
    }
    assert!(large.extent().0 > 0 && pool.bytes() <= 4_000);
    let before = large.extent().0;
    for revision in 1..=5 {
        small.append(&batch(revision, &[(revision, "key", Some("value"))]));
    }
    assert_eq!(small.extent().0, 0, "the small one keeps all");
    assert!(large.extent().0 > before && pool.bytes() <= 4_000);
}

#[test]
fn a_replay_behind_a_fuzzy_checkpoint_lowers_the_floor() {
    let feed = pool(1 << 20, 1 << 20).feed();
    // The rows are already at revision 9; the log replay starts at revision 6.
    feed.reset(9);
    assert_eq!(revisions(&feed, 8, 1), Err(Compacted(9)));
    feed.append(&batch(1, &[(6, "a", Some("1")), (7, "b", None)]));
    assert_eq!(feed.extent().0, 5);
    assert_eq!(revisions(&feed, 5, 1 << 20).expect("kept").0, vec![6, 7]);
    // Later batches do not lower the floor.
    feed.append(&batch(2, &[(8, "a", Some("1"))]));
    feed.append(&batch(3, &[(10, "a", Some("1"))]));
    assert_eq!((feed.extent().0, feed.extent().1), (5, 10));
}

proptest! {
    #[test]
    fn pages_together_give_each_change_once(sizes in proptest::collection::vec(1usize..4, 1..40), max_bytes in 1usize..200) {
        let feed = pool(1 << 20, 1 << 20).feed();
        let (mut revision, mut expected) = (0, Vec::new());
        for (number, size) in sizes.iter().enumerate() {
            let keys = ["a", "bb", "ccc"];
            let mut changes = Vec::new();
            for key in keys.iter().take(*size) {
                // Every other change shares its revision with the one before.
                revision += u64::from(revision == 0 || changes.len() % 2 == 0);
                changes.push((revision, *key, (number % 3 != 0).then_some("value")));
            }
            expected.extend(changes.iter().map(|(revision, key, _)| (*revision, key.len())));
            feed.append(&batch(number as u64, &changes));
        }
        let (mut after, mut found) = (0, Vec::new());
        loop {
            let page = feed.read(after, max_bytes, |_| true).expect("kept");
            found.extend(page.changes.iter().map(|change| (change.revision, rows::map_key(&change.row).map_or(0, |key| key.len()))));
            prop_assert!(page.upto > after || page.upto == page.head);
            if page.upto == page.head && page.changes.is_empty() {
                break;
            }
            after = page.upto;
        }
        prop_assert_eq!(found, expected);
    }
}
