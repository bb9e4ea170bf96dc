//! Finds the saved source or stage that each new one continues, and what is left over.

use super::meaning::{Definition, Meaning};
use super::terms::Id;
use super::{Comparison, Fate, IGNORE_FILTERS, Options, Output};
use crate::dataflow::is_stateless;
use crate::plan::{Node, Op};
use crate::tables::changelog::source_options;
use keystead_stream::Result;
use keystead_stream::engine::savepoint::Item;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::mem::discriminant;

const NEW_JOB: &str = "undo that change and compute it in a new job";

/// How a source or stage of the new plan begins.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Start {
    /// With the state of this saved node.
    Kept(usize),
    /// Empty, but its input is replayed, so it comes to the result of this saved node.
    Rebuilt(usize),
    /// Empty; it may still get all the rows from before the savepoint.
    New { is_complete: bool },
}

fn is_stateful(op: &Op) -> bool {
    !is_stateless(op) && !matches!(op, Op::Insert(_) | Op::Collect)
}

/// How sure it is that two scans read the same table: by name and options, by options alone, or by name alone.
fn likeness(old: &Node, new: &Node) -> Option<u8> {
    let (Op::Scan(a), Op::Scan(b)) = (&old.op, &new.op) else { return None };
    let (same_name, same_options) =
        (a.table.name == b.table.name, source_options(&a.table) == source_options(&b.table));
    let is_alike = a.table.connector() == b.table.connector() && old.updating == new.updating;
    Some(u8::from(same_name) + 2 * u8::from(same_options)).filter(|likeness| is_alike && *likeness > 0)
}

impl Comparison<'_> {
    pub(super) fn match_stages(&mut self) -> Result<()> {
        let ignores_filters = self.options.ignores_filters;
        for (at, node) in self.old.plan.nodes.iter().enumerate() {
            let mut meaning = Meaning::of_next(&mut self.terms, self.old.plan, &self.old.rows, ignores_filters);
            let rows = if is_stateful(&node.op) {
                self.old.definitions.insert(at, meaning.define());
                let state = self.saved_state(at);
                Meaning::of_next(&mut self.terms, self.old.plan, &self.old.rows, ignores_filters)
                    .output(&self.old.definitions[&at], state)
            } else {
                meaning.stateless()
            };
            self.old.rows.push(rows);
        }
        for (at, node) in self.new.plan.nodes.iter().enumerate() {
            let mut meaning = Meaning::of_next(&mut self.terms, self.new.plan, &self.new.rows, ignores_filters);
            let rows = if is_stateful(&node.op) {
                self.new.definitions.insert(at, meaning.define());
                let state = self.start(at)?;
                Meaning::of_next(&mut self.terms, self.new.plan, &self.new.rows, ignores_filters)
                    .output(&self.new.definitions[&at], state)
            } else {
                meaning.stateless()
            };
            self.new.rows.push(rows);
        }
        // Stages come first, because they say more about a mismatch than their sources do.
        let (stages, sources): (Vec<usize>, Vec<usize>) =
            self.old.definitions.keys().partition(|at| !self.old.node(**at).inputs.is_empty());
        stages.into_iter().chain(sources).for_each(|old| self.check_claimed(old));
        Ok(())
    }

    fn state(&mut self, label: String, node: &Node, definition: Id) -> Id {
        let text = self.terms.text(definition);
        let text = if node.inputs.is_empty() { text.to_owned() } else { format!("({text})") };
        self.terms.named(label, [definition], text)
    }

    pub(super) fn saved_state(&mut self, old: usize) -> Id {
        self.state(format!("saved {old}"), self.old.node(old), self.old.definitions[&old].id)
    }

    /// Decides how a node begins, and returns the identity of its state.
    fn start(&mut self, new: usize) -> Result<Id> {
        if let Some(old) = self.candidate(new) {
            let start = match self.keep(old, new)? {
                Ok(()) => Some(Start::Kept(old)),
                Err(misfit) => {
                    self.misfits.insert(old, misfit);
                    self.rebuild(new).then_some(Start::Rebuilt(old))
                }
            };
            if let Some(start) = start {
                self.starts.insert(new, start);
                return Ok(self.saved_state(old));
            }
        }
        let (node, refill) = (self.new.node(new), self.refill(new, self.options.output != Output::Tables));
        let what = self.describe_new(new);
        if let Some(producer) = refill.retracting.first() {
            let from = self.terms.text(self.new.definitions[producer].id);
            let cause = format!("{what} would start without state, but {from} retracts rows from before the savepoint");
            self.report.errors.push((cause, NEW_JOB.to_owned()));
        }
        let ended = self.new.routes_to(new).find(|it| !refill.edges.contains(&it.edge) && self.has_ended(it.producer));
        if let (Op::Join(_), Some(ended)) = (&node.op, ended) {
            let cause =
                format!("{what} would start without state, but {} has ended", self.describe_new(ended.producer));
            self.report.errors.push((cause, NEW_JOB.to_owned()));
        }
        self.report.add(if refill.gap.is_none() && !refill.edges.is_empty() { Fate::Rebuilt } else { Fate::New }, what);
        self.starts.insert(new, Start::New { is_complete: refill.gap.is_none() });
        self.replays.extend(refill.edges);
        Ok(self.state(format!("new {new}"), node, self.new.definitions[&new].id))
    }

    /// Whether a node continues one that will emit nothing more.
    fn has_ended(&self, new: usize) -> bool {
        let Start::Kept(old) = self.starts[&new] else { return false };
        let positions = self.saved.parts.iter().flat_map(|part| &part.positions);
        let own = positions.filter(|position| position.node == self.old.layout.places[&old].start);
        matches!(self.old.node(old).op, Op::Values(_)) || own.map(|position| position.ended).min() == Some(true)
    }

    /// The saved node that computes the same. An added insert takes no state of one that continues.
    fn candidate(&self, new: usize) -> Option<usize> {
        let (node, wanted) = (self.new.node(new), &self.new.definitions[&new]);
        let rank = |(old, saved): (&usize, &Definition)| {
            let shared = wanted.calls.iter().filter(|call| saved.calls.contains(call)).count();
            let fed = self.fed_now(*old);
            let shared_sinks = fed.intersection(&self.new.feeds[new]).count();
            let likeness = match likeness(self.old.node(*old), node) {
                Some(own) => {
                    let best =
                        self.new.plan.nodes.iter().filter_map(|other| likeness(self.old.node(*old), other)).max();
                    best.filter(|best| *best == own)?
                }
                None if matches!(node.op, Op::Scan(_)) || saved.id != wanted.id => return None,
                None if saved.ignored != wanted.ignored && self.has_twin(*old) => return None,
                // A table's rows are no insert's own.
                None if matches!(node.op, Op::Normalize(_)) => 0,
                None if shared_sinks > 0 || fed.is_empty() && (shared > 0 || saved.calls.is_empty()) => 0,
                None => return None,
            };
            let is_free = !self.starts.values().any(|start| *start == Start::Kept(*old));
            let has_same_columns = saved.columns == wanted.columns;
            let columns = wanted.columns.iter().filter(|column| saved.columns.contains(column)).count();
            Some((likeness, shared_sinks, shared, columns, has_same_columns, is_free, Reverse(*old)))
        };
        self.old.definitions.iter().filter_map(rank).max().map(|(.., Reverse(old))| old)
    }

    /// Whether only its filters tell a saved stage from another that feeds the same table.
    fn has_twin(&self, old: usize) -> bool {
        let is_twin = |(other, definition): (&usize, &Definition)| {
            *other != old
                && definition.id == self.old.definitions[&old].id
                && !self.fed_now(*other).is_disjoint(&self.fed_now(old))
        };
        self.old.definitions.iter().any(is_twin)
    }

    /// The inserts of the new plan into the tables that a saved node fed.
    pub(super) fn fed_now(&self, old: usize) -> BTreeSet<usize> {
        let was_fed = |saved: &[usize]| saved.iter().any(|insert| self.old.feeds[old].contains(insert));
        self.targets.iter().filter(|(_, saved)| was_fed(saved)).map(|(new, _)| *new).collect()
    }

    /// Reports a saved node whose state a table no longer gets. Only that of a removed insert may go unasked.
    fn check_claimed(&mut self, old: usize) {
        let continues = |start: &Start| [Start::Kept(old), Start::Rebuilt(old)].contains(start);
        let successors: Vec<usize> = self.starts.iter().filter(|(_, it)| continues(it)).map(|(new, _)| *new).collect();
        if successors
            .windows(2)
            .any(|pair| self.new.definitions[&pair[0]].ignored != self.new.definitions[&pair[1]].ignored)
        {
            let cause =
                format!("the state of {} would continue behind several filters", self.describe_new(successors[0]));
            self.report.errors.push((cause, format!("RESET '{IGNORE_FILTERS}'")));
        }
        let reached = successors.iter().flat_map(|new| &self.new.feeds[*new]);
        let served: BTreeSet<&Vec<usize>> = reached.filter_map(|insert| self.targets.get(insert)).collect();
        let deprived = self.fed_now(old).into_iter().find(|insert| !served.contains(&self.targets[insert]));
        if deprived.is_none() && !successors.is_empty() {
            return;
        }
        let (node, place) = (self.old.node(old), self.old.layout.places[&old].start);
        let what = self.describe(node, &self.old.definitions[&old]);
        let has_state = node.inputs.is_empty() || self.is_stored(place, |_| true);
        if has_state && (deprived.is_some() || self.targets.is_empty()) {
            let cause = format!("the savepoint has the state of {what}, but {}", self.mismatch(old, deprived));
            self.report.losses.push(cause);
        }
        self.report.add(Fate::Dropped, what);
    }

    fn mismatch(&self, old: usize, insert: Option<usize>) -> String {
        let replaces = |(new, start): &(&usize, &Start)| {
            **start != Start::Kept(old)
                && discriminant(&self.new.node(**new).op) == discriminant(&self.old.node(old).op)
                && insert.is_none_or(|insert| self.new.feeds[**new].contains(&insert))
        };
        let replacement = self.starts.iter().filter(replaces).min_by_key(|(_, it)| !matches!(it, Start::New { .. }));
        let was = self.describe(self.old.node(old), &self.old.definitions[&old]);
        match (self.misfits.get(&old), replacement.map(|(new, _)| self.describe_new(*new))) {
            (Some(misfit), _) => misfit.clone(),
            (None, None) => "the query has nothing like it".to_owned(),
            (None, Some(now)) if now == was => "its input, parameters or types have changed".to_owned(),
            (None, Some(now)) => format!("the query has {now}"),
        }
    }

    /// Names the setting for changed filters in a refusal that it would avoid.
    pub(super) fn suggest_ignoring_filters(&mut self) {
        let Some(loss) = self.report.losses.first_mut().filter(|_| !self.options.ignores_filters) else { return };
        let options = Options { ignores_filters: true, ..self.options };
        let compared =
            super::compare((self.saved, self.old.plan), self.new.plan, options, self.functions, self.connectors);
        if compared.is_ok_and(|(report, _)| report.losses.is_empty() && report.errors.is_empty()) {
            *loss += &format!(" (SET '{IGNORE_FILTERS}' = 'true' keeps the state, and filters only later rows)");
        }
    }

    /// Whether a node of the saved graph has rows.
    pub(super) fn is_stored(&self, node: usize, counts: impl Fn(Item) -> bool) -> bool {
        self.saved.parts.iter().flat_map(|part| &part.sizes).any(|size| size.node == node && counts(size.item))
    }

    fn describe(&self, node: &Node, definition: &Definition) -> String {
        let text = self.terms.text(definition.id);
        match &definition.calls[..] {
            _ if node.inputs.is_empty() => format!("the scan of {text}"),
            [] => text.to_owned(),
            calls => format!("{} {text}", self.terms.list(calls, ", ")),
        }
    }

    pub(super) fn describe_new(&self, new: usize) -> String {
        self.describe(self.new.node(new), &self.new.definitions[&new])
    }
}
