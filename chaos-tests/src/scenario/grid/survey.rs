//! Observes moves and membership changes, and measures how long the changes overlap. It reads the running peers'
//! cluster metadata directly, so it does not affect the run.

use super::Records;
use super::shape::Shape;
use crate::machine::Life;
use crate::trace;
use keystead::clock::sleep;
use keystead::types::{GroupId, NodeId};
use keystead_meta::{MemberIntent, MetaView, PlacementRow};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Poll interval.
const EVERY: Duration = Duration::from_millis(5);

/// The newest cluster metadata on any running peer.
pub(super) fn facts(records: &Records) -> Option<Arc<MetaView>> {
    let nodes = records.nodes.borrow();
    let views = nodes.values().filter_map(std::sync::Weak::upgrade).map(|node| node.watch_facts().borrow().clone());
    views.max_by_key(|view| view.version)
}

fn partitions(view: &MetaView) -> impl Iterator<Item = &PlacementRow> {
    view.placement.iter().filter(|(group, _)| **group != GroupId::META).map(|(_, placed)| &placed.row)
}

/// How many partitions move right now.
pub(super) fn moving(records: &Records) -> usize {
    facts(records).map_or(0, |view| partitions(&view).filter(|row| row.is_moving()).count())
}

/// The membership change that affects a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Change {
    Joins,
    IsDrained,
    Dies,
}

/// When a change began, and when it was last seen in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Span {
    from: Duration,
    until: Duration,
}

/// The changes of a run, by peer.
#[derive(Clone, Debug, Default)]
pub(super) struct Changes {
    spans: BTreeMap<String, Span>,
    /// The maximum number of concurrent moves.
    pub(super) at_once: usize,
}

impl Changes {
    fn see(&mut self, name: &str, now: Duration) {
        self.spans.entry(name.to_owned()).or_insert(Span { from: now, until: now }).until = now;
    }

    /// How long all changes were in progress together; `None` if one never began or ended before another began.
    pub(super) fn overlap(&self, wanted: usize) -> Option<Duration> {
        let from = self.spans.values().map(|span| span.from).max()?;
        let until = self.spans.values().map(|span| span.until).min()?;
        (self.spans.len() == wanted && until > from).then(|| until - from)
    }
}

/// Whether a started change is still in progress, according to the metadata.
fn is_open(view: &MetaView, node: NodeId, change: Change) -> bool {
    let coming = || partitions(view).any(|row| row.learners.iter().any(|(_, at)| *at == node));
    let holds = || partitions(view).any(|row| row.all().any(|(_, at)| at == node));
    match change {
        // It is a member, and has nothing yet or gets more.
        Change::Joins => coming() || !holds(),
        Change::IsDrained => view.member(node).is_some_and(|row| row.intent == MemberIntent::Draining) && holds(),
        Change::Dies => holds(),
    }
}

/// Tracks the changes until the placement has converged.
pub(super) async fn watch(_life: Life, shape: Shape, records: Records) {
    let names = shape.names();
    let joins = names.iter().zip(&shape.starts_ms).filter(|(_, start_ms)| **start_ms > 0);
    let mut changes: Vec<(String, Change)> = joins.map(|(name, _)| (name.clone(), Change::Joins)).collect();
    changes.extend(shape.drained().into_iter().map(|name| (name, Change::IsDrained)));
    changes.extend(shape.dead().map(|name| (name, Change::Dies)));
    let mut seen = Changes::default();
    while !*records.settled.borrow() {
        sleep(EVERY).await;
        let Some(view) = facts(&records) else { continue };
        let now = trace::now();
        let moving = partitions(&view).filter(|row| row.is_moving()).count();
        seen.at_once = moving.max(seen.at_once);
        let has_begun = |name: &String, change: Change| change != Change::Dies || records.lost.borrow().contains(name);
        let mut open = 0;
        for (name, change) in changes.iter().filter(|(name, change)| has_begun(name, *change)) {
            let member = view.members.values().find(|member| member.row.name == *name);
            if member.is_some_and(|member| is_open(&view, member.row.node, *change)) {
                seen.see(name, now);
                open += 1;
            }
        }
        *records.open.borrow_mut() = open;
    }
    crate::event!("surveyor", "{seen:?}");
    *records.changes.borrow_mut() = seen;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_overlap_while_all_are_in_progress() {
        let mut changes = Changes::default();
        assert_eq!(changes.overlap(0), None);
        for (name, from, until) in [("n6", 10, 50), ("n7", 20, 40), ("n1", 5, 60)] {
            changes.see(name, Duration::from_millis(from));
            changes.see(name, Duration::from_millis(until));
        }
        assert_eq!(changes.overlap(3), Some(Duration::from_millis(20)));
        assert_eq!(changes.overlap(4), None, "one never began");
        changes.see("n2", Duration::from_millis(45));
        assert_eq!(changes.overlap(4), None, "it began when another was over");
    }
}
