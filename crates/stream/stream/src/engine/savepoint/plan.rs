//! Matches a savepoint to new code by uid and state name, and decides where each split and stage continues.

use super::data::{Entry, Item, Row, entries};
use super::mapping::{Mapping, Origin};
use super::metadata::{Metadata, Position};
use super::schema::Schema;
use super::{damaged, refused};
use crate::engine::output::INDEX_BITS;
use crate::engine::{Dataflow, ErrorPolicy, Graph, Node, Role, Routing, Seen, StateSpec, record::SLOTS};
use crate::error::{Error, Result, contain};
use crate::time::Timestamp;
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::mem::discriminant;

const DRAIN: &str = "take the savepoint with `keystead pipeline stop --savepoint`, which lets the pipeline drain first";
/// The sub-key of the header of a list or map.
pub(super) const HEADER: &[u8] = &[0xFF];

/// How a state's rows are laid out and redistributed, as far as its kind tells.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::engine) enum Form {
    /// A process function's value, behind a stamp.
    Value,
    /// A process function's keyed list or map: a header, and elements behind stamps.
    Elements,
    SplitList,
    UnionList,
    Broadcast,
    /// Only its operator knows.
    Opaque,
}

impl Form {
    pub fn of(state: &StateSpec) -> Form {
        match state.kind.split(['/', '+']).next().unwrap_or_default() {
            "value" | "reducing" | "aggregating" => Form::Value,
            "list" | "map" => Form::Elements,
            "operator-list" => Form::SplitList,
            "operator-union-list" => Form::UnionList,
            "broadcast" => Form::Broadcast,
            _ => Form::Opaque,
        }
    }
}

/// A saved state that the new code has too.
pub(super) struct Match {
    pub index: usize,
    pub form: Form,
    version: u32,
    schema: Schema,
}

/// How a savepoint is restored into one dataflow on one number of partitions.
pub struct Plan {
    pub(super) saved: Metadata,
    pub(super) graph: Graph,
    pub(super) partitions: u32,
    pub(super) origins: Mapping,
    is_mapped: bool,
    /// By saved node and state, if they were matched by name.
    pub(super) states: Vec<Vec<Option<Match>>>,
    /// The saved edges that have records in flight.
    in_flight: BTreeSet<usize>,
    dropped: BTreeSet<String>,
}

impl Plan {
    /// Matches a savepoint to a dataflow. State that the dataflow lacks is refused unless `may_drop`.
    pub fn new(saved: Metadata, dataflow: &Dataflow, partitions: u32, may_drop: bool) -> Result<Plan> {
        let mapping = dataflow.mapper.as_ref().map(|map| map(&saved, may_drop)).transpose()?.flatten();
        let (graph, is_mapped) = (dataflow.graph().clone(), mapping.is_some());
        let origins = mapping.map_or_else(|| match_by_uid(&saved.graph, &graph), Ok)?;
        let mut states = Vec::new();
        for (old, node) in saved.graph.nodes.iter().enumerate() {
            let new = origins.nodes_from(old).next().filter(|_| !is_mapped).map(|(new, _)| &graph.nodes[new]);
            let one = |state| new.map_or(Ok(None), |new| match_state(&saved, state, new, dataflow));
            states.push(node.states.iter().map(one).collect::<Result<_>>()?);
        }
        let (in_flight, dropped) = (saved.edges_in_flight(), BTreeSet::new());
        let mut plan = Plan { saved, graph, partitions, origins, is_mapped, states, in_flight, dropped };
        plan.dropped = plan.unmatched();
        if !may_drop && !is_mapped && !plan.dropped.is_empty() {
            let names = Vec::from_iter(plan.dropped.iter().map(String::as_str)).join(", ");
            let remedy = "keep the uids and state names, or drop it with --allow-non-restored-state";
            return Err(refused(format!("the savepoint has state that the pipeline lacks: {names}"), remedy));
        }
        plan.splits().try_for_each(|(new, split)| plan.check_replay(new, &split))?;
        Ok(plan)
    }

    /// Whether a node of the dataflow continues a saved one.
    #[doc(hidden)]
    pub fn continues(&self, node: usize) -> bool {
        self.origins.nodes[node].is_some()
    }

    /// The savepoint.
    pub fn saved(&self) -> &Metadata {
        &self.saved
    }

    /// What the savepoint has and the dataflow lacks.
    pub fn dropped(&self) -> &BTreeSet<String> {
        &self.dropped
    }

    fn unmatched(&self) -> BTreeSet<String> {
        let (saved, mut names) = (&self.saved, BTreeSet::new());
        let uid = |node: usize| &saved.graph.nodes[node].uid;
        let is_gone = |node: usize| self.origins.nodes_from(node).next().is_none();
        for size in saved.parts.iter().flat_map(|part| &part.sizes) {
            if is_gone(size.node) || self.new_item(size.node, size.item).is_none() {
                names.insert(saved.name_of(size.node, size.item));
            }
        }
        for position in saved.parts.iter().flat_map(|part| &part.positions) {
            if is_gone(position.node) && is_source(&saved.graph.nodes[position.node]) {
                names.insert(format!("{} (source position)", uid(position.node)));
            }
        }
        for edge in self.in_flight.iter().filter(|edge| !self.origins.edges.contains(&Some(**edge))) {
            let edge = saved.graph.edges[*edge];
            names.insert(format!("{} to {} (records in flight)", uid(edge.from), uid(edge.to)));
        }
        names
    }

    /// What a saved node's item is in the nodes that continue it.
    pub(super) fn new_item(&self, node: usize, item: Item) -> Option<Item> {
        match item {
            Item::State(state) if !self.is_mapped => Some(Item::State(self.matched(node, state)?.index)),
            other => Some(other),
        }
    }

    pub(super) fn is_rescaled(&self) -> bool {
        self.saved.parts.len() != self.partitions as usize
    }

    /// The new partition that takes over what belongs to a saved partition as a whole.
    pub(super) fn heir(&self, old: u32) -> u32 {
        (u64::from(old) * u64::from(self.partitions) / self.saved.parts.len() as u64) as u32
    }

    /// The saved partition whose copy of broadcast state a new partition gets.
    pub(super) fn donor(&self, new: u32) -> u32 {
        (u64::from(new) * self.saved.parts.len() as u64 / u64::from(self.partitions)) as u32
    }

    /// Checks that the rows of a data file can be restored: the new code reads their values, after its migrations.
    pub fn verify(&self, file: &[u8]) -> Result<()> {
        for entry in entries(file) {
            let Entry::Row(row) = entry? else { continue };
            self.origins.nodes_from(row.node).try_for_each(|(_, origin)| origin.apply(&row, |_| true, |_| ()))?;
            let Item::State(state) = row.item else { continue };
            let Some(matched) = self.matched(row.node, state) else { continue };
            let is_movable = row.scope.slot < SLOTS
                || matches!(matched.form, Form::SplitList | Form::UnionList | Form::Broadcast)
                || is_source(&self.saved.graph.nodes[row.node]);
            if self.is_rescaled() && !is_movable {
                let name = self.saved.name_of(row.node, row.item);
                let remedy = format!("restore it on a grid with {} partitions", self.saved.parts.len());
                return Err(refused(format!("state {name} belongs to partitions and cannot be divided"), &remedy));
            }
            self.value(&row, true)?;
        }
        Ok(())
    }

    pub(super) fn matched(&self, node: usize, state: usize) -> Option<&Match> {
        self.states.get(node)?.get(state)?.as_ref()
    }

    /// A row's value as the new code stores it.
    pub(super) fn value<'a>(&self, row: &Row<'a>, checks: bool) -> Result<Option<Cow<'a, [u8]>>> {
        let matched = if let Item::State(state) = row.item { self.matched(row.node, state) } else { None };
        let (Some(value), Some(Match { form, version, schema, .. })) = (row.value, matched) else {
            return Ok(row.value.map(Cow::Borrowed));
        };
        let is_header = !matches!(form, Form::Value | Form::Broadcast) && row.sub == HEADER;
        let Some(check) = schema.check.filter(|_| !is_header && (checks || *version < schema.version())) else {
            return Ok(Some(Cow::Borrowed(value)));
        };
        let stamp = if *form == Form::Broadcast { 0 } else { 1 + 8 * usize::from(value.first() == Some(&1)) };
        let (stamp, body) = value.split_at_checked(stamp).ok_or_else(|| damaged("a saved value is truncated"))?;
        let converted = contain(|| {
            let mut body = Cow::Borrowed(body);
            for (_, migration) in schema.migrations.range(*version..) {
                body = migration(&body)?.into();
            }
            check(&body).map(|()| [stamp, &body].concat())
        });
        converted.map(|value| Some(value.into())).map_err(|error| {
            let name = self.saved.name_of(row.node, row.item);
            let remedy = "give new fields a default, or register a migration with `Pipeline::migrate_state`";
            refused(format!("a value of state {name} does not fit its new type: {}", error.cause()), remedy)
        })
    }

    /// The saved positions of the splits of replayable sources, each with the new node that continues it.
    fn splits(&self) -> impl Iterator<Item = (usize, Position)> {
        let nodes = self.origins.nodes.iter().enumerate().filter_map(|(new, old)| Some((new, old.as_ref()?.node)));
        nodes.flat_map(|(new, old)| self.saved.splits(old).map(move |split| (new, split)))
    }

    /// Other outputs number an event's records differently, so a replay can then skip only whole events, by key.
    fn check_replay(&self, new: usize, split: &Position) -> Result<()> {
        let old = &self.saved.graph;
        let origins: Vec<Option<usize>> = self.graph.outputs(new).map(|edge| self.origins.edges[edge]).collect();
        // A new error policy adds the last output, which only an event that used to fail writes to.
        let gains_dead_letters = (old.on_error, self.graph.on_error) == (ErrorPolicy::Stop, ErrorPolicy::DeadLetter);
        let outputs = origins.len().saturating_sub(usize::from(gains_dead_letters));
        if old.outputs(split.node).map(Some).eq(origins[..outputs].iter().copied()) {
            return Ok(());
        }
        let first = split.counts[0] << INDEX_BITS;
        let is_within_event = |mark: &u64| *mark > first && !mark.is_multiple_of(1 << INDEX_BITS);
        for (edge, marks) in self.saved.ahead(split).into_iter().filter(|(edge, _)| origins.contains(&Some(*edge))) {
            if old.edges[edge].routing == Routing::Spread || marks.iter().any(is_within_event) {
                let uid = &old.nodes[split.node].uid;
                return Err(refused(format!("source {uid} has other outputs, and had events in flight"), DRAIN));
            }
        }
        Ok(())
    }

    /// Where a split of a new node, or a stage or sink in a new partition, continues; `None` for a node that is new.
    pub(super) fn position(&self, new: usize, sender: u32) -> Option<Position> {
        let old = self.origins.nodes[new].as_ref()?.node;
        if is_source(&self.graph.nodes[new]) {
            let split = self.saved.split(old, sender);
            let is_replayed = matches!(self.graph.nodes[new].role, Role::Source { .. });
            let seen = self.saved.ahead(&split).into_iter().filter(|_| is_replayed).flat_map(|(old, marks)| {
                // The receivers of a broadcast skip by their own marks.
                let skips = move |(_, edge): &(usize, usize)| {
                    self.origins.edges[*edge] == Some(old) && self.graph.edges[*edge].routing != Routing::Broadcast
                };
                let ports = self.graph.outputs(new).enumerate().filter(skips);
                ports.map(move |(port, _)| Seen { port, marks: marks.clone() })
            });
            return Some(Position { node: new, seen: seen.collect(), ..split });
        }
        let start = Position::start(new, sender);
        let all: Vec<&Position> = self.saved.parts.iter().map(|part| part.position(old).unwrap_or(&start)).collect();
        let mut position = start.clone();
        for (_, saved) in (0..).zip(&all).filter(|(partition, _)| self.heir(*partition) == sender) {
            position.counts.iter_mut().zip(saved.counts).for_each(|(sum, count)| *sum += count);
            position.metrics.add(&saved.metrics);
        }
        // An announced watermark holds for all partitions. One that records carry holds only up to those records.
        let watermarks = all.iter().map(|saved| saved.watermark);
        position.watermark = if self.awaits_one_split(old) { watermarks.min()? } else { watermarks.max()? };
        position.ended = if self.is_rescaled() { all.iter().all(|it| it.ended) } else { all[sender as usize].ended };
        // A stage whose input had ended may get rows again, and the pipeline must wait for them.
        if self.is_mapped && position.watermark == Timestamp::MAX {
            (position.watermark, position.ended) = (Timestamp::MIN, false);
        }
        position.marks = self.graph.inputs(new).map(|edge| self.broadcast_marks(edge, sender)).collect();
        Some(position)
    }

    /// Whether a saved stage takes its watermark from the records of one split, and has not processed all it sent.
    fn awaits_one_split(&self, node: usize) -> bool {
        let graph = &self.saved.graph;
        let [edge] = graph.inputs(node).collect::<Vec<_>>()[..] else { return false };
        let from = graph.edges[edge].from;
        match graph.nodes[from].role {
            Role::Source { splits: 1, .. } => self.saved.is_ahead(edge),
            Role::Push { .. } => self.in_flight.contains(&edge),
            _ => false,
        }
    }

    /// A copy of broadcast state continues at the events that its donor had not seen.
    fn broadcast_marks(&self, new_edge: usize, partition: u32) -> Vec<u64> {
        let edge = self.graph.edges[new_edge];
        let is_replayed = matches!(self.graph.nodes[edge.from].role, Role::Source { .. });
        let old = self.origins.edges[new_edge].filter(|_| is_replayed && edge.routing == Routing::Broadcast);
        old.map_or(Vec::new(), |old| self.saved.marks(&self.saved.parts[self.donor(partition) as usize], old).to_vec())
    }
}

pub(super) fn is_source(node: &Node) -> bool {
    matches!(node.role, Role::Source { .. } | Role::Push { .. })
}

fn match_by_uid(old: &Graph, new: &Graph) -> Result<Mapping> {
    let mut mapping = Mapping { nodes: vec![None; new.nodes.len()], edges: Vec::new() };
    for (at, node) in old.nodes.iter().enumerate() {
        if let Some(new) = match_node(node, new)? {
            mapping.nodes[new] = Some(Origin::unchanged(at));
        }
    }
    mapping.match_edges(old, new);
    Ok(mapping)
}

/// The new node with the same uid and role.
fn match_node(node: &Node, graph: &Graph) -> Result<Option<usize>> {
    let same_role = |new: &usize| discriminant(&graph.nodes[*new].role) == discriminant(&node.role);
    let new = graph.find(&node.uid).filter(same_role);
    match (&node.role, new.map(|new| &graph.nodes[new].role)) {
        (Role::Source { splits: had, .. }, Some(Role::Source { splits, .. })) if had != splits => {
            let cause = format!("source {} had {had} splits and now has {splits}", node.uid);
            Err(refused(cause, "keep the number of splits, or give the source another uid"))
        }
        _ => Ok(new),
    }
}

fn match_state(saved: &Metadata, state: &StateSpec, node: &Node, dataflow: &Dataflow) -> Result<Option<Match>> {
    let Some(index) = node.states.iter().position(|new| new.name == state.name) else { return Ok(None) };
    let (name, new) = (format!("{}/{}", node.uid, state.name), &node.states[index]);
    let mismatch = |what: String, remedy: &str| -> Error { refused(format!("state {name} {what}"), remedy) };
    const RENAME: &str = "keep it as it was, or rename it and drop the old one with --allow-non-restored-state";
    if new.kind != state.kind {
        return Err(mismatch(format!("was of kind {:?} and is now of kind {:?}", state.kind, new.kind), RENAME));
    }
    if new.key != state.key {
        return Err(mismatch("has keys of another type".to_owned(), RENAME));
    }
    let schema = dataflow.schemas.0.get(&name).cloned().unwrap_or_default();
    let (version, wanted) = (saved.versions.get(&name).copied().unwrap_or(1), schema.version());
    if version > wanted || (version..wanted).any(|from| !schema.migrations.contains_key(&from)) {
        let what = format!("was saved in version {version}, and no migrations lead from there to version {wanted}");
        return Err(mismatch(what, "keep a migration for every version since, or use the code that wrote it"));
    }
    Ok(Some(Match { index, form: Form::of(state), version, schema }))
}
