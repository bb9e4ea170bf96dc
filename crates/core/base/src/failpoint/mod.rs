//! Failpoints: named points at which a test can crash the process or inject a disk error.
//!
//! Without the feature `failpoints` every call is a no-op; with it, unarmed points do nothing. Firing is deterministic:
//! it depends on neither randomness nor time.

#[cfg(feature = "failpoints")]
mod armed;

#[cfg(not(feature = "failpoints"))]
mod unarmed;

#[cfg(feature = "failpoints")]
pub use armed::{arm, arm_from_environment, disarm, disk, is_armed, reach};
#[cfg(not(feature = "failpoints"))]
pub use unarmed::{disk, is_armed, reach};

/// All points, in the order of the write path; each crash point appears once in the sources.
#[cfg(any(test, feature = "failpoints"))]
pub const POINTS: &[&str] = &[
    // An executor batch with its session rows: before the proposal, and between the apply result and the responses.
    "batch-before-propose",
    "batch-before-answers",
    // The log: enqueueing an append, the write, the sync and the callback.
    "append-before-queue",
    "log-before-write",
    "log-half-written",
    "log-before-sync",
    "log-after-sync",
    "append-before-callback",
    "vote-before-save",
    "vote-after-save",
    "truncate-before-queue",
    "truncate-after-queue",
    "purge-before-queue",
    "purge-after-queue",
    "seal-before-write",
    "seal-after-write",
    // Segment rollover, removal and compaction.
    "roll-before-create",
    "roll-half-written",
    "roll-before-sync-dir",
    "roll-after-sync-dir",
    "segment-before-remove",
    "segment-after-remove",
    "move-before-write",
    "move-after-write",
    // Applying an entry.
    "apply-before",
    "apply-after",
    // Checkpoints, including the steps inside the backends.
    "checkpoint-before-rows",
    "checkpoint-after-rows",
    "file-before-trailer",
    "file-before-rename",
    "file-before-sync-dir",
    "run-before-rename",
    "run-before-sync-dir",
    "run-after-merge",
    "sled-between-chunks",
    "sled-before-meta",
    "sled-before-flush",
    "sled-before-publish",
    "sled-before-drop",
    // A partition on disk: its move there, and the commits of flushes and merges.
    "tree-before-first-flush",
    "tree-before-rename",
    "tree-before-sync-dir",
    "tree-after-merge",
    // Staging a received snapshot, and moving its rows into the database.
    "landing-after-file",
    "landed-after-rows",
    // A split or merge: in a child, in a parent, and in the meta group's leader.
    "repartition-piece",
    "repartition-before-seal",
    "repartition-after-seal",
    "repartition-before-commit",
    "repartition-after-commit",
    // A snapshot, sent and received.
    "snapshot-before-piece",
    "snapshot-before-end",
    "receive-before-piece",
    "receive-after-spool",
    "install-before-rows",
    "install-before-swap",
    "install-after-swap",
    // Proposing and applying membership changes; completing a move; removing a replica.
    "learner-before-ask",
    "learner-after-ask",
    "voters-before-ask",
    "voters-after-ask",
    "apply-joint",
    "apply-uniform",
    "moved-before-row",
    "moved-after-row",
    "replica-before-tombstone",
    "replica-before-remove",
    "replica-after-remove",
    // Atomic replacement of small files: the node identity.
    "identity-before-rename",
    "identity-before-sync-dir",
    // A full disk: armed with `return(full)`.
    "log-room",
    "state-room",
];

#[cfg(test)]
mod tests {
    use super::POINTS;
    use std::collections::BTreeMap;
    use std::path::Path;

    fn count(dir: &Path, found: &mut BTreeMap<String, usize>) {
        for entry in std::fs::read_dir(dir).expect("a directory").flatten() {
            let path = entry.path();
            if path.is_dir() {
                count(&path, found);
                continue;
            }
            let text = std::fs::read_to_string(&path).expect("a readable file");
            for call in ["failpoint::reach(\"", "failpoint::disk(\""] {
                for part in text.split(call).skip(1) {
                    let name = part.split('"').next().unwrap_or_default().to_owned();
                    *found.entry(name).or_default() += 1;
                }
            }
        }
    }

    #[test]
    fn each_point_stands_in_the_sources_and_no_other_does() {
        let mut found = BTreeMap::new();
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../grid");
        for dir in ["node", "partition", "raft", "storage"] {
            count(&root.join(dir).join("src"), &mut found);
        }
        let missing: Vec<_> = POINTS.iter().filter(|point| !found.contains_key(**point)).collect();
        let unknown: Vec<_> = found.keys().filter(|name| !POINTS.contains(&name.as_str())).collect();
        assert!(missing.is_empty() && unknown.is_empty(), "not in the sources {missing:?}, unknown {unknown:?}");
        let crashes = |name: &str| !name.ends_with("-room");
        let doubled: Vec<_> = found.iter().filter(|(name, count)| **count > 1 && crashes(name)).collect();
        assert!(doubled.is_empty(), "a step stands in one place: {doubled:?}");
    }
}
