//! At most one leader per group and term.
//!
//! Source: Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm" (USENIX ATC
//! 2014), figure 3: Election Safety.

use super::Violation;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Debug, Default)]
struct Seen {
    leaders: BTreeMap<(u32, u64), String>,
    violations: Vec<Violation>,
}

/// Records each leadership that a node reports. Clones share the log, which survives node crashes.
#[derive(Clone, Debug, Default)]
pub struct LeaderLog {
    seen: Arc<Mutex<Seen>>,
}

impl LeaderLog {
    /// `node` says that it leads `group` in `term`.
    pub fn leader_observed(&self, group: u32, term: u64, node: &str) {
        let mut seen = self.seen.lock();
        match seen.leaders.get(&(group, term)) {
            Some(known) if known == node => {}
            Some(known) => {
                let what = format!("group {group}, term {term}: both {known} and {node} lead");
                seen.violations.push(Violation { check: "one leader per term", what });
            }
            None => {
                crate::event!(node, "leads group {group} in term {term}");
                seen.leaders.insert((group, term), node.to_owned());
            }
        }
    }

    /// The last known leader of one group, selected by `number`.
    pub fn leader(&self, number: u64) -> Option<String> {
        let seen = self.seen.lock();
        let newest: BTreeMap<u32, &String> = seen.leaders.iter().map(|((group, _), node)| (*group, node)).collect();
        let chosen = number.checked_rem(newest.len() as u64)?;
        newest.into_values().nth(chosen as usize).cloned()
    }

    /// The node that has led this group last.
    pub fn leader_of(&self, group: u32) -> Option<String> {
        let seen = self.seen.lock();
        seen.leaders.range((group, 0)..=(group, u64::MAX)).next_back().map(|(_, node)| node.clone())
    }

    /// The violations so far.
    pub fn violations(&self) -> Vec<Violation> {
        self.seen.lock().violations.clone()
    }

    /// How many leaderships there were.
    pub fn leaderships(&self) -> usize {
        self.seen.lock().leaders.len()
    }
}
