//! Commits as SQL makes them: each scans one map and appends to lists of others, and some are staged. Others scan
//! nothing, and use the reservation that a conflict leaves.
//!
//! The simulated peers have no SQL, so a task beside each peer does this.

use super::{ALL_LISTS, LISTS, QUIET_FROM, Reads, Run, marks, place, with_mark};
use crate::checks::{Appending, Fate};
use crate::dice::Dice;
use crate::{tally, trace};
use bytes::Bytes;
use futures::TryStreamExt;
use futures::future::try_join_all;
use keystead::clock::sleep;
use keystead::error::{Code, Error, Result};
use keystead::types::{Condition, MapDescriptor, Op, ReplyBody, StoredValue};
use keystead_base::types::SlotRange;
use keystead_base::types::table::Change;
use keystead_node::Node;
use keystead_transactions::Named;
use keystead_transactions::limits::RESERVED_FOR;
use keystead_transactions::snapshots::{look, pages};
use keystead_transactions::tables::{Changes, Reservation, Seen, slot_in};
use std::rc::Rc;
use std::sync::Weak;
use std::time::Duration;

/// So many keys of this length are more than one part.
const PADDING: (usize, usize) = (900, 400);

/// The judge waits while this exists. A crash drops it.
struct Working(Rc<Run>);

impl Drop for Working {
    fn drop(&mut self) {
        self.0.working.set(self.0.working.get() - 1);
    }
}

fn map_of(node: &Node, list: usize) -> Result<MapDescriptor> {
    node.directory.view().map(place(list).0).cloned().ok_or_else(|| Error::new(Code::NotReady, "no map yet"))
}

/// Scans the map of one list, and reads and appends to others.
async fn prepare(
    node: &Node,
    dice: &mut Dice,
    (scanned, appends): (usize, &[usize]),
    mark: u64,
) -> Result<(Changes, Reads)> {
    let (links, map) = (node.snapshots.links(), &map_of(node, scanned)?);
    let snapshot = if dice.below(4) == 0 { Some(node.snapshots.take().await?) } else { None };
    let (id, mut changes, mut entries) = (snapshot.as_ref().map(|it| it.id), Changes::new(links.clone()), Vec::new());
    let scan = async |slot: SlotRange| {
        let (mark, _) = look(&**links, (id, slot), None).await?;
        let found = pages(links.clone(), (snapshot.clone(), slot), map.clone(), Bytes::new()).try_concat().await?;
        Ok::<_, Error>((slot, mark, found))
    };
    for (slot, mark, found) in try_join_all(links.partitions().into_iter().map(scan)).await? {
        changes.require(slot, Seen { map: map.id, mark, search: Named(None) });
        entries.extend(found);
    }
    let find = |list: usize| marks(entries.iter().find(|(key, _)| *key == place(list).1).map(|(_, it)| it.clone()));
    let mut reads = Reads::from_iter((LISTS + scanned % 2..ALL_LISTS).step_by(2).map(|list| (list, find(list))));
    for list in appends.iter().copied() {
        let (map, key) = (map_of(node, list)?, Bytes::from(place(list).1));
        let get = (map.clone(), Op::Get { map: map.name.clone(), key: key.clone() });
        let (_, Some(ReplyBody::Entry(entry))) =
            look(&**links, (id, SlotRange::only(slot_in(&map, &key))), Some(get)).await?
        else {
            return Err(Error::internal("a get has a reply of another kind"));
        };
        reads.push((list, append(&mut changes, &map, key, entry, mark)));
        for number in 0..if dice.below(16) == 0 { PADDING.0 } else { 0 } {
            changes.check(
                &map,
                format!("{}{number:0width$}", place(list).1, width = PADDING.1).into(),
                Condition::Absent,
            );
        }
    }
    Ok((changes, reads))
}

/// Adds a commit to the history, and returns whether it has taken effect.
async fn record(run: &Run, mut appending: Appending, commit: impl Future<Output = Result<bool>>) -> bool {
    let at = run.history.borrow().len();
    run.history.borrow_mut().push(appending.clone());
    let committed = commit.await;
    crate::event!("transaction", "{} of a table from {:?}: {committed:?}", appending.mark, appending.began);
    appending.fate = match committed {
        Ok(true) => Fate::Committed(trace::now()),
        Ok(false) => Fate::Refused,
        Err(_) => Fate::Unknown,
    };
    run.history.borrow_mut()[at] = appending;
    committed == Ok(true)
}

fn random_id(dice: &mut Dice) -> u128 {
    u128::from(dice.below(u64::MAX)) << 64 | u128::from(dice.below(u64::MAX))
}

/// Appends to two lists of one map. It first takes them for empty, so that it usually loses a round.
async fn append_as_statement(run: &Run, node: &Node, dice: &mut Dice) {
    let first = dice.index(LISTS);
    let appends = vec![first, (first + 2 + 2 * dice.index(LISTS / 2 - 1)) % LISTS];
    let Ok(map) = map_of(node, first) else { return };
    let mut reservation = None::<Reservation>;
    for _ in 0..2 {
        let (mark, began, is_second) = (run.marks.replace(run.marks.get() + 1), trace::now(), reservation.is_some());
        let (mut changes, mut reads) = (Changes::new(node.snapshots.links().clone()), Reads::new());
        for (list, key) in appends.iter().map(|list| (*list, Bytes::from(place(*list).1))) {
            let mut entries = reservation.iter().flat_map(|reserved| &reserved.entries);
            let entry = entries.find(|(other, _)| *other == key).and_then(|(_, entry)| entry.clone());
            reads.push((list, append(&mut changes, &map, key, entry, mark)));
        }
        let appending = Appending { mark, began, fate: Fate::Unknown, reads, appends: appends.clone() };
        let is_committed = record(run, appending, changes.commit_or_reserve(random_id(dice), &mut reservation)).await;
        tally::operations("commits after a reservation", usize::from(is_committed && is_second));
        // Some reservations are dropped, and some expire.
        match dice.below(8) {
            _ if reservation.is_none() => return,
            0 => return,
            1 => sleep(RESERVED_FOR - Duration::from_millis(dice.below(40))).await,
            _ => {}
        }
    }
}

/// Appends a mark to a list if its entry is still this one. Returns the marks before.
fn append(changes: &mut Changes, map: &MapDescriptor, key: Bytes, entry: Option<StoredValue>, mark: u64) -> Vec<u64> {
    let condition = entry.as_ref().map_or(Condition::Absent, |entry| Condition::Revision(entry.revision));
    let seen = marks(entry);
    changes.change(map, Change { key, condition, value: Some(with_mark(&seen, mark)) });
    seen
}

/// Runs beside one life of a peer.
pub(super) async fn run(run: Rc<Run>, name: String, life: impl std::fmt::Display) {
    run.working.set(run.working.get() + 1);
    let (mut dice, _working) = (Dice::new(run.seed, &format!("scans {name} {life}")), Working(run.clone()));
    while trace::now() < QUIET_FROM {
        sleep(Duration::from_millis(dice.below(200))).await;
        let Some(node) = run.records.nodes.borrow().get(&name).and_then(Weak::upgrade) else { continue };
        if dice.below(6) == 0 {
            append_as_statement(&run, &node, &mut dice).await;
        }
        let (own, mark, began) =
            (LISTS + dice.index(ALL_LISTS - LISTS), run.marks.replace(run.marks.get() + 1), trace::now());
        let others = [LISTS + (own - LISTS + 2) % (ALL_LISTS - LISTS), dice.index(LISTS)];
        let appends = Vec::from_iter([own].into_iter().chain(others.into_iter().filter(|_| dice.below(4) == 0)));
        // Faults may refuse any read.
        let Ok((changes, reads)) = prepare(&node, &mut dice, (own ^ 1, &appends), mark).await else { continue };
        let appending = Appending { mark, began, fate: Fate::Unknown, reads, appends };
        let is_committed = record(&run, appending, changes.commit(random_id(&mut dice))).await;
        tally::operations("commits after a scan", usize::from(is_committed));
    }
}
