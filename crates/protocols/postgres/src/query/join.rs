//! Orders the tables of a join, and runs it as nested loops that search a table where a condition allows.

use super::rows::{Bound, Origin, Row, Rows, Slot, Source, Uses};
use crate::{Error, Result};
use keystead_sql_streaming::budget;
use std::rc::Rc;

/// Tables and conditions in no particular order.
#[derive(Default)]
pub(super) struct Inputs {
    pub(super) items: Vec<Item>,
    pub(super) conditions: Vec<Condition>,
}

pub(super) struct Item {
    kind: Kind,
    /// The slots that must have their rows first.
    uses: Uses,
}

enum Kind {
    Table(Slot, Source<Rc<Rows>>),
    /// The side of an outer join that is `NULL` if nothing matches.
    Optional(Join),
}

pub(super) struct Condition {
    pub(super) test: Bound,
    pub(super) uses: Uses,
    /// The operands, if it is an equation.
    pub(super) sides: Vec<(Bound, Uses)>,
}

struct Step {
    kind: Kind,
    /// A column, and the value that it must have.
    search: Option<(usize, Bound)>,
    tests: Vec<Bound>,
}

pub(super) struct Join {
    /// The conditions that need none of its tables.
    tests: Vec<Bound>,
    steps: Vec<Step>,
    pub(super) slots: Vec<Slot>,
    /// The tables that are the same for all rows. If one is empty, so is the join.
    fixed: Vec<Source<Rc<Rows>>>,
}

impl Item {
    pub(super) fn table(slot: Slot, rows: Source<Rc<Rows>>, uses: Uses) -> Item {
        Item { kind: Kind::Table(slot, rows), uses }
    }

    pub(super) fn optional(inputs: Inputs) -> Result<Item> {
        let tested = inputs.conditions.iter().flat_map(|condition| &condition.uses);
        let mut uses: Uses = inputs.items.iter().flat_map(|item| &item.uses).chain(tested).copied().collect();
        let join = inputs.order()?;
        uses.retain(|id| join.slots.iter().all(|slot| slot.id != *id));
        Ok(Item { kind: Kind::Optional(join), uses })
    }

    fn slots(&self) -> &[Slot] {
        match &self.kind {
            Kind::Table(slot, _) => std::slice::from_ref(slot),
            Kind::Optional(join) => &join.slots,
        }
    }
}

impl Inputs {
    pub(super) fn add(&mut self, other: Inputs) {
        self.items.extend(other.items);
        self.conditions.extend(other.conditions);
    }

    /// How to search a table, and whether the key comes from another one.
    fn search(&self, item: &Item, pending: &Uses) -> Option<(bool, (usize, Bound))> {
        let Kind::Table(slot, _) = &item.kind else { return None };
        let pairs =
            self.conditions.iter().flat_map(|condition| condition.sides.iter().zip(condition.sides.iter().rev()));
        let searches = pairs.filter_map(|((column, _), (key, uses))| match column.origin {
            Origin::Column(id, at) if id == slot.id && uses.is_disjoint(pending) => {
                Some((!uses.is_empty(), (at, key.clone())))
            }
            _ => None,
        });
        // In the catalogue, the earlier columns identify a row.
        searches.min_by_key(|(is_joined, (at, _))| (!is_joined, *at))
    }

    fn take_tests(&mut self, pending: &Uses) -> Vec<Bound> {
        self.conditions
            .extract_if(.., |condition| condition.uses.is_disjoint(pending))
            .map(|ready| ready.test)
            .collect()
    }

    pub(super) fn order(mut self) -> Result<Join> {
        let slots: Vec<Slot> = self.items.iter().flat_map(Item::slots).cloned().collect();
        let mut pending: Uses = slots.iter().map(|slot| slot.id).collect();
        let mut join = Join { tests: self.take_tests(&pending), steps: Vec::new(), slots, fixed: Vec::new() };
        while !self.items.is_empty() {
            budget::check()?;
            let ready = self.items.iter().enumerate().filter(|(_, item)| item.uses.is_disjoint(&pending));
            let searches = ready.map(|(at, item)| (at, self.search(item, &pending)));
            let best = searches.rev().max_by_key(|(_, search)| search.as_ref().map(|(is_joined, _)| *is_joined));
            let (at, search) = best.ok_or_else(|| Error::unsupported("LATERAL in a RIGHT JOIN"))?;
            let item = self.items.remove(at);
            pending.retain(|id| item.slots().iter().all(|slot| slot.id != *id));
            if let Kind::Table(_, rows) = &item.kind
                && item.uses.is_empty()
            {
                join.fixed.push(rows.clone());
            }
            join.steps.push(Step {
                kind: item.kind,
                search: search.map(|(_, search)| search),
                tests: self.take_tests(&pending),
            });
        }
        Ok(join)
    }
}

impl Join {
    /// Calls `visit` with each combination of rows in the slots, until it returns false. Returns whether it never did.
    pub(super) fn each(&self, visit: &mut dyn FnMut() -> Result<bool>) -> Result<bool> {
        for rows in &self.fixed {
            match rows() {
                Ok(rows) if rows.is_empty() => return Ok(true),
                // `WHERE false` needs only the columns of a table that cannot be read.
                Err(Error::State("0A000", _)) if !self.tests.is_empty() => break,
                rows => drop(rows?),
            }
        }
        descend(&self.tests, &self.steps, visit)
    }
}

fn descend(tests: &[Bound], steps: &[Step], visit: &mut dyn FnMut() -> Result<bool>) -> Result<bool> {
    budget::check()?;
    for test in tests {
        if !test.holds()? {
            return Ok(true);
        }
    }
    let Some((step, rest)) = steps.split_first() else { return visit() };
    match &step.kind {
        Kind::Table(slot, rows) => {
            let rows = rows()?;
            let found = step.search.as_ref().map(|(column, key)| rows.find(*column, &key.value()?)).transpose()?;
            for row in found.as_deref().unwrap_or(&rows) {
                slot.row.replace(row.clone());
                if !descend(&step.tests, rest, visit)? {
                    return Ok(false);
                }
            }
            Ok(true)
        }
        Kind::Optional(join) => {
            let mut has_match = false;
            let goes_on = join.each(&mut || {
                has_match = true;
                descend(&step.tests, rest, visit)
            })?;
            if has_match {
                return Ok(goes_on);
            }
            join.slots.iter().for_each(|slot| drop(slot.row.replace(Row::default())));
            descend(&step.tests, rest, visit)
        }
    }
}
