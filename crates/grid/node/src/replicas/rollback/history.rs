//! A data directory's record of its own starts, and of the replica ids that it must not use. Pure.

use keystead_base::types::{GroupId, Incarnation, ReplicaId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The number of starts that are remembered. Other peers' records of earlier starts are ignored.
const MAX_STARTS: usize = 64;

/// An incarnation, and a position that its log is known to have reached.
pub(crate) type Sighting = (Incarnation, u64);

/// Part of the identity file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct History {
    /// The latest starts, oldest first, each with the log position at which it began.
    starts: Vec<(Incarnation, u64)>,
    /// The address of the latest start. If this directory is a copy, its original may still run there.
    pub(crate) address: Option<String>,
    /// Set while replicas are rebuilt.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) fence: Option<Fence>,
}

/// The replica ids that a lost part of the history may have used.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Fence {
    /// The replica of the meta group that the copy had.
    pub(super) meta: ReplicaId,
    /// The id of its replacement, once there is one. Ids are issued in order, so higher ones are unused.
    pub(super) below: Option<ReplicaId>,
    /// Only copies of their partitions: they have no votes to forget and nothing to be rebuilt from.
    pub(super) kept: BTreeSet<ReplicaId>,
}

impl History {
    pub(crate) fn is_empty(&self) -> bool {
        *self == History::default()
    }

    /// Whether the directory has never been started before.
    pub(super) fn is_first_start(&self) -> bool {
        self.starts.len() == 1 && self.fence.is_none() && self.starts[0].1 == 0
    }

    /// Records the last start of a directory that has no history yet, so that refused starts do not hide it.
    pub(crate) fn seed(&mut self, previous: Incarnation) {
        if self.starts.is_empty() && previous.0 > 0 {
            self.starts.push((previous, 0));
        }
    }

    /// Records a start. `previous` is the incarnation before it, for a directory that has no record yet.
    pub(super) fn begin(&mut self, previous: Incarnation, incarnation: Incarnation, position: u64) {
        let is_new = self.starts.is_empty() && previous.0 == 0;
        if self.starts.is_empty() && !is_new {
            self.starts.push((previous, 0));
        }
        self.starts.push((incarnation, if is_new { 0 } else { position }));
        self.starts.drain(..self.starts.len().saturating_sub(MAX_STARTS));
    }

    /// Whether a sighting is of something that this directory does not contain.
    pub(crate) fn lacks(&self, (incarnation, position): Sighting) -> bool {
        match self.starts.iter().position(|(own, _)| *own == incarnation) {
            Some(at) => self.starts.get(at + 1).is_some_and(|(_, next_began)| position > *next_began),
            None => self.starts.first().is_some_and(|(oldest, _)| *oldest < incarnation),
        }
    }

    /// Fences every replica id, and forgets the starts before `incarnation` so that the loss is handled once.
    pub(super) fn fence(&mut self, incarnation: Incarnation, meta: ReplicaId) {
        self.starts = vec![(incarnation, u64::MAX)];
        self.fence = Some(Fence { meta, below: None, kept: BTreeSet::new() });
    }

    pub(crate) fn is_rebuilding(&self) -> bool {
        self.fence.is_some()
    }

    /// Whether a replica must not run.
    pub(crate) fn is_fenced(&self, group: GroupId, replica: ReplicaId) -> bool {
        self.fence.as_ref().is_some_and(|fence| match group {
            GroupId::META => replica <= fence.meta,
            _ => fence.below.is_none_or(|below| replica < below) && !fence.kept.contains(&replica),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keystead_base::types::PartitionId;

    /// Started as 10 on an empty directory, as 20 at position 500, and as 40 at position 900.
    fn three_starts() -> History {
        let mut history = History::default();
        history.begin(Incarnation(0), Incarnation(10), 64);
        assert!(history.is_first_start());
        history.begin(Incarnation(10), Incarnation(20), 500);
        history.begin(Incarnation(20), Incarnation(40), 900);
        history
    }

    #[test]
    fn an_unknown_start_or_a_later_position_is_lacking() {
        let history = three_starts();
        let lacks = |start, position| history.lacks((Incarnation(start), position));
        assert!(!lacks(0, 0) && !lacks(10, 500) && !lacks(20, 900) && !lacks(40, u64::MAX));
        assert!(lacks(20, 901), "a copy taken while the peer ran");
        assert!(lacks(10, 501), "still noticed after another restart");
        assert!(lacks(30, 0), "a copy taken before a restart");
        assert!(lacks(50, 0), "another copy has been started since");
    }

    #[test]
    fn a_directory_without_a_record_knows_its_previous_incarnation() {
        let mut history = History::default();
        history.begin(Incarnation(3), Incarnation(1_000), 500);
        assert!(!history.is_first_start());
        assert!(!history.lacks((Incarnation(2), 0)) && !history.lacks((Incarnation(3), 0)));
        assert!(history.lacks((Incarnation(4), 0)));
    }

    #[test]
    fn a_fence_covers_ids_that_the_copy_never_had() {
        let (mut history, group) = (three_starts(), PartitionId(0).group());
        history.fence(Incarnation(40), 3);
        assert!(!history.lacks((Incarnation(30), 0)));
        assert!(history.is_fenced(GroupId::META, 3) && history.is_fenced(group, 1_000));
        history.fence = Some(Fence { meta: 3, below: Some(70), kept: [9].into() });
        assert!(history.is_fenced(group, 69));
        assert!(!history.is_fenced(GroupId::META, 70) && !history.is_fenced(group, 71) && !history.is_fenced(group, 9));
    }

    #[test]
    fn the_record_is_bounded_and_has_golden_bytes() {
        let mut history = three_starts();
        history.address = Some("h:1".to_owned());
        let json = |history: &History| serde_json::to_string(history).expect("encodes");
        assert_eq!(json(&history), r#"{"starts":[[10,0],[20,500],[40,900]],"address":"h:1"}"#);
        (41..200).for_each(|start| history.begin(Incarnation(start - 1), Incarnation(start), 900));
        assert_eq!(history.starts.len(), MAX_STARTS);
        history.fence(Incarnation(7), 3);
        let fenced =
            r#"{"starts":[[7,18446744073709551615]],"address":"h:1","fence":{"meta":3,"below":null,"kept":[]}}"#;
        assert_eq!(json(&history), fenced);
    }
}
