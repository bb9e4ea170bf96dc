//! Runs one `SELECT` up to its select list: the join, then groups, ranks, and the functions that return sets.

use super::aggregates::Gathered;
use super::binder::Calls;
use super::join::Join;
use super::rows::{Bound, ENTRY_BYTES, Row, Rows, Slot, values, weight};
use crate::{Result, Value};
use keystead_sql_streaming::budget::Held;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

pub(super) struct Selection {
    pub(super) join: Join,
    pub(super) group: Option<Vec<Bound>>,
    pub(super) having: Option<Bound>,
    pub(super) calls: Calls,
    /// The select list, and then the keys of `ORDER BY` and `DISTINCT ON`.
    pub(super) values: Vec<Bound>,
}

impl Selection {
    /// At least the first `wanted` rows.
    pub(super) fn rows(&self, wanted: usize) -> Result<Rows> {
        let mut rows = Rows::default();
        self.ranked(&mut || {
            let sets = self.calls.sets.iter().map(|(_, set)| (set.run)()).collect::<Result<Vec<_>>>()?;
            for at in 0..sets.iter().map(|set| set.len()).max().unwrap_or(1) {
                for ((slot, _), set) in self.calls.sets.iter().zip(&sets) {
                    slot.row.replace(set.get(at).cloned().unwrap_or_default());
                }
                rows.push(values(&self.values)?.into())?;
            }
            Ok(rows.len() < wanted)
        })?;
        // Nothing counts what stays in the slots.
        self.slots().chain(self.calls.sets.iter().map(|(slot, _)| slot)).for_each(|slot| drop(slot.row.take()));
        Ok(rows)
    }

    fn slots(&self) -> impl Iterator<Item = &Slot> {
        self.join.slots.iter().chain(self.calls.aggregates.iter().map(|(slot, _)| slot))
    }

    fn save(&self, held: &mut Held) -> Result<Vec<Row>> {
        let saved: Vec<Row> = self.slots().map(|slot| slot.row.borrow().clone()).collect();
        held.add(saved.iter().map(|row| ENTRY_BYTES + weight(row)).sum())?;
        Ok(saved)
    }

    fn restore(&self, saved: &[Row]) {
        self.slots().zip(saved).for_each(|(slot, row)| drop(slot.row.replace(row.clone())));
    }

    fn ranked(&self, visit: &mut dyn FnMut() -> Result<bool>) -> Result<()> {
        if self.calls.rankings.is_empty() {
            return self.grouped(visit);
        }
        let (mut all, mut ranks, mut held) = (Vec::new(), Vec::new(), Held::default());
        self.grouped(&mut || {
            all.push(self.save(&mut held)?);
            Ok(true)
        })?;
        for (_, ranking) in &self.calls.rankings {
            held.add(all.len() * size_of::<i64>())?;
            let keys = Rows::of(all.iter().map(|saved| {
                self.restore(saved);
                values(&ranking.keys)
            }))?;
            ranks.push(ranking.ranks(&keys));
        }
        for (at, saved) in all.iter().enumerate() {
            self.restore(saved);
            for ((slot, _), ranks) in self.calls.rankings.iter().zip(&ranks) {
                slot.row.replace([Value::Int(ranks[at])].into());
            }
            if !visit()? {
                break;
            }
        }
        Ok(())
    }

    /// Visits each group with its first row in the slots.
    fn grouped(&self, visit: &mut dyn FnMut() -> Result<bool>) -> Result<()> {
        let Some(keys) = &self.group else { return self.join.each(visit).map(drop) };
        let (aggregates, mut groups, mut held) = (&self.calls.aggregates, BTreeMap::new(), Held::default());
        let empty = || Vec::from_iter(aggregates.iter().map(|_| Gathered::default()));
        if keys.is_empty() {
            groups.insert(Vec::new(), (Vec::new(), empty()));
        }
        self.join.each(&mut || {
            let (_, gathered) = match groups.entry(values(keys)?) {
                Entry::Occupied(group) => group.into_mut(),
                Entry::Vacant(group) => {
                    held.add(weight(group.key()))?;
                    group.insert((self.save(&mut held)?, empty()))
                }
            };
            aggregates.iter().zip(gathered).try_for_each(|((_, call), gathered)| call.gather(gathered)).map(|()| true)
        })?;
        for (first, gathered) in groups.into_values() {
            self.restore(&first);
            for ((slot, call), gathered) in aggregates.iter().zip(gathered) {
                slot.row.replace([call.finish(gathered)?].into());
            }
            if self.having.as_ref().map_or(Ok(true), Bound::holds)? && !visit()? {
                break;
            }
        }
        Ok(())
    }
}
