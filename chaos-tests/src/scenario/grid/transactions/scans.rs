//! Commits as SQL makes them: each scans one map and appends to lists of others, and some are staged.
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
use keystead::node::Node;
use keystead::types::{Condition, MapDescriptor, Op, ReplyBody, Slot};
use keystead_base::types::table::Change;
use keystead_transactions::Named;
use keystead_transactions::snapshots::{look, pages};
use keystead_transactions::tables::{Changes, Seen, slot_in};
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
    let scan = async |slot: Slot| {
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
        let get = (map.clone(), Op::Get { map: map.name.clone(), key: key.clone() }.into());
        let (_, Some(ReplyBody::Entry(entry))) = look(&**links, (id, slot_in(&map, &key)), Some(get)).await? else {
            return Err(Error::internal("a get has a reply of another kind"));
        };
        let condition = entry.as_ref().map_or(Condition::Absent, |entry| Condition::Revision(entry.revision));
        let seen = marks(entry);
        changes.change(&map, Change { key, condition, value: Some(with_mark(&seen, mark)) });
        reads.push((list, seen));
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

/// Runs beside one life of a peer.
pub(super) async fn run(run: Rc<Run>, name: String, life: impl std::fmt::Display) {
    run.working.set(run.working.get() + 1);
    let (mut dice, _working) = (Dice::new(run.seed, &format!("scans {name} {life}")), Working(run.clone()));
    while trace::now() < QUIET_FROM {
        sleep(Duration::from_millis(dice.below(200))).await;
        let Some(node) = run.records.nodes.borrow().get(&name).and_then(Weak::upgrade) else { continue };
        let (own, mark, began) =
            (LISTS + dice.index(ALL_LISTS - LISTS), run.marks.replace(run.marks.get() + 1), trace::now());
        let others = [LISTS + (own - LISTS + 2) % (ALL_LISTS - LISTS), dice.index(LISTS)];
        let appends = Vec::from_iter([own].into_iter().chain(others.into_iter().filter(|_| dice.below(4) == 0)));
        // Faults may refuse any read.
        let Ok((changes, reads)) = prepare(&node, &mut dice, (own ^ 1, &appends), mark).await else { continue };
        let at = run.history.borrow().len();
        run.history.borrow_mut().push(Appending { mark, began, fate: Fate::Unknown, reads, appends });
        let committed = changes.commit(u128::from(dice.below(u64::MAX)) << 64 | u128::from(dice.below(u64::MAX))).await;
        crate::event!("transaction", "{mark} that scans beside {own} from {began:?}: {committed:?}");
        tally::operations("commits after a scan", usize::from(committed == Ok(true)));
        run.history.borrow_mut()[at].fate = match committed {
            Ok(true) => Fate::Committed(trace::now()),
            Ok(false) => Fate::Refused,
            Err(_) => Fate::Unknown,
        };
    }
}
