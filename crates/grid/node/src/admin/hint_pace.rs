//! Decides how many peers are asked each second for the leaders of the partitions that are not hosted here.

use keystead_base::types::NodeId;

/// The peers that are asked while leaders may be moving. A hint that is out of date costs a redirect.
const AFTER_A_CHANGE: usize = 3;

/// What the earlier rounds have seen.
#[derive(Default)]
pub(super) struct HintPace {
    version: u64,
    leaders: Vec<Option<NodeId>>,
    /// The peers that were asked since either of them changed.
    asked: usize,
}

impl HintPace {
    /// The peers to ask now, given the metadata's version and each partition's live leader. Once all members have been
    /// asked without news, one is enough, which keeps an idle grid cheap.
    pub(super) fn next(&mut self, version: u64, leaders: Vec<Option<NodeId>>, members: usize) -> usize {
        if self.version != version || self.leaders != leaders {
            *self = HintPace { version, leaders, asked: 0 };
        }
        if self.leaders.contains(&None) {
            return usize::MAX;
        }
        if self.asked >= members {
            return 1;
        }
        self.asked += AFTER_A_CHANGE;
        AFTER_A_CHANGE
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fewer_peers_are_asked_after_a_whole_turn_without_news() {
        let mut pace = HintPace::default();
        let mut rounds = |version, leader: Option<u64>| {
            [(); 5].map(|()| pace.next(version, vec![Some(NodeId(1)), leader.map(NodeId)], 8))
        };
        assert_eq!(rounds(1, Some(2)), [3, 3, 3, 1, 1]);
        assert_eq!(rounds(1, Some(2)), [1; 5]);
        assert_eq!(rounds(1, Some(3)), [3, 3, 3, 1, 1], "a leader has moved");
        assert_eq!(rounds(2, Some(3)), [3, 3, 3, 1, 1], "the metadata has changed");
        assert_eq!(rounds(2, None), [usize::MAX; 5], "a leader is lost");
    }
}
