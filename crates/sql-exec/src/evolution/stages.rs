//! Finds the saved source or stage that each new one continues, and what is left over.

use super::meaning::{Definition, Meaning};
use super::terms::Id;
use super::{Comparison, Fate, IGNORE_FILTERS, Options, Output};
use crate::dataflow::{Route, is_stateless};
use crate::plan::{Join, JoinKind, JoinType, Node, Op, Rank, RankOrder};
use keystead_stream::Result;
use keystead_stream::engine::savepoint::Item;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::mem::discriminant;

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

/// What a node that starts empty can get of the rows from before the savepoint.
pub(super) struct Refill {
    /// The edges on which they are replayed.
    pub(super) edges: Vec<usize>,
    /// A producer of which some rows are missing.
    pub(super) gap: Option<usize>,
    /// The producers that may retract such rows.
    pub(super) retracting: Vec<usize>,
}

fn is_stateful(op: &Op) -> bool {
    !is_stateless(op) && !matches!(op, Op::Insert(_) | Op::Collect)
}

/// Whether the operator's result depends on neither the time nor the order of its input rows.
fn ignores_order(op: &Op) -> bool {
    const BY_ARRIVAL: [&str; 5] = ["first_value", "last_value", "any_value", "listagg", "array_agg"];
    match op {
        Op::Group(group) => !group.aggregates.iter().any(|call| BY_ARRIVAL.contains(&call.function.as_str())),
        Op::Rank(rank) => rank.window.is_none() && matches!(rank.order, RankOrder::Columns(_)),
        Op::Join(join) => join.kind == JoinKind::Regular,
        _ => false,
    }
}

/// Whether the node's operator implements `Replay`, and still has the rows that it has emitted.
pub(super) fn can_replay(op: &Op) -> bool {
    match op {
        Op::Rank(Rank { order: RankOrder::FirstByTime | RankOrder::FirstByArrival, .. }) => false,
        Op::Group(_) | Op::Normalize(_) | Op::Rank(Rank { window: None, .. }) => true,
        other => ignores_order(other),
    }
}

/// How sure it is that two scans read the same table: by name and options, by options alone, or by name alone.
fn likeness(old: &Node, new: &Node) -> Option<u8> {
    let (Op::Scan(a), Op::Scan(b)) = (&old.op, &new.op) else { return None };
    let (same_name, same_options) = (a.table.name == b.table.name, a.table.options == b.table.options);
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
        self.terms.named(label, [], text)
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
            self.report.errors.push((cause, "undo that change and compute it in a new job".to_owned()));
        }
        self.report.add(if refill.gap.is_none() && !refill.edges.is_empty() { Fate::Rebuilt } else { Fate::New }, what);
        self.starts.insert(new, Start::New { is_complete: refill.gap.is_none() });
        self.replays.extend(refill.edges);
        Ok(self.state(format!("new {new}"), node, self.new.definitions[&new].id))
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

    /// The inserts of the new plan into the tables that a saved node fed.
    pub(super) fn fed_now(&self, old: usize) -> BTreeSet<usize> {
        let was_fed = |saved: &[usize]| saved.iter().any(|insert| self.old.feeds[old].contains(insert));
        self.targets.iter().filter(|(_, saved)| was_fed(saved)).map(|(new, _)| *new).collect()
    }

    /// Has a stage computed again, if that gives the result that it had.
    fn rebuild(&mut self, new: usize) -> bool {
        let (op, refill) = (&self.new.node(new).op, self.refill(new, true));
        if refill.gap.is_some() || !ignores_order(op) {
            return false;
        }
        self.replays.extend(refill.edges);
        self.report.add(Fate::Rebuilt, self.describe_new(new));
        let width = self.new.input(new, 0).1.columns.len();
        if let (Op::Rank(_), Some(Definition { columns, keys, .. })) = (op, self.new.definitions.get_mut(&new)) {
            // Ties may be decided differently, so a place may get another row.
            for column in columns[..width].iter_mut().filter(|column| !keys.contains(column)) {
                *column = self.terms.of("ranked again", [*column]);
            }
        }
        true
    }

    /// Without `wants_all`, only rows that may be retracted are replayed.
    pub(super) fn refill(&self, consumer: usize, wants_all: bool) -> Refill {
        let mut refill = Refill { edges: Vec::new(), gap: None, retracting: Vec::new() };
        for route in self.new.routes_to(consumer) {
            let producer = self.new.node(route.producer);
            let is_complete = match self.starts[&route.producer] {
                Start::Rebuilt(_) => true,
                Start::New { is_complete } => is_complete,
                Start::Kept(_) if (wants_all || producer.updating) && self.is_replayable(route) => {
                    refill.edges.push(route.edge);
                    self.has_whole_result(producer)
                }
                Start::Kept(_) => {
                    refill.retracting.extend(producer.updating.then_some(route.producer));
                    false
                }
            };
            refill.gap = refill.gap.or((!is_complete).then_some(route.producer));
        }
        refill
    }

    /// Replayed rows have no event time, and come in the order of their keys.
    fn is_replayable(&self, route: &Route) -> bool {
        let (producer, consumer) = (self.new.node(route.producer), &self.new.node(route.consumer).op);
        let takes_them = match consumer {
            Op::Insert(_) => true,
            _ if self.retracts_unstored_rows(producer) => false,
            Op::Group(_) | Op::LookupJoin(_) if producer.updating => true,
            other => ignores_order(other),
        };
        let has_windows = route.steps.iter().any(|(at, _)| matches!(self.new.node(*at).op, Op::AssignWindows(_)));
        can_replay(&producer.op) && takes_them && !has_windows
    }

    /// An outer join emits a row whose key is `NULL` without storing it.
    fn retracts_unstored_rows(&self, node: &Node) -> bool {
        let Op::Join(join) = &node.op else { return false };
        let outer = match join.join_type {
            JoinType::Inner | JoinType::Semi => &[][..],
            JoinType::Left | JoinType::Anti => &node.inputs[..1],
            JoinType::Right => &node.inputs[1..],
            JoinType::Full => &node.inputs,
        };
        outer.iter().any(|side| self.new.node(*side).updating)
    }

    fn has_whole_result(&self, node: &Node) -> bool {
        match node.op {
            Op::Normalize(_) => true,
            Op::Join(Join { join_type, .. }) if join_type != JoinType::Inner => false,
            _ => self.old.plan.state_ttl_ms.is_none_or(|ttl| ttl == 0),
        }
    }

    /// Reports a saved node whose state a table no longer gets. Only that of a removed insert may go unasked.
    fn check_claimed(&mut self, old: usize) {
        let continues = |start: &Start| [Start::Kept(old), Start::Rebuilt(old)].contains(start);
        let successors: Vec<usize> = self.starts.iter().filter(|(_, it)| continues(it)).map(|(new, _)| *new).collect();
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
        let compared = super::compare((self.saved, self.old.plan), self.new.plan, options, self.functions);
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
