//! Computes the rows of one new partition from the files of a savepoint, a file at a time.
//!
//! The result depends only on the savepoint, so a new leader can begin again and write over what is there.

use super::damaged;
use super::data::{Entry, Item, Row, entries};
use super::metadata::{Content, DataFile, Position};
use super::plan::{Form, HEADER, Match, Plan, is_source};
use crate::engine::rows::{self, Table, Writes};
use crate::engine::{Cursor, Kind, Record, Role, Routing, Scope, TimeDomain, partition_of, record::SLOTS, varint};
use crate::error::Result;
use crate::time::Timestamp;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Writes and records are divided into pieces of about this size.
const PIECE_BYTES: usize = 512 << 10;
/// A timer's sub-key is domain (1), time (8) and tag.
const TAG_AT: usize = 9;

/// Where a node of the new pipeline has its rows.
#[derive(Clone, Debug)]
pub struct NodeRows {
    /// The id of its timers; those of its states follow.
    pub timers: u32,
    /// The id of its progress rows.
    pub progress: u32,
    /// Its splits in this partition, or the partition itself.
    pub senders: Vec<u32>,
}

/// Files of one saved partition that are read together.
#[derive(Clone, Debug)]
pub struct Step {
    part: u32,
    /// One file, or all with the partition's operator state.
    pub files: Vec<DataFile>,
}

/// Records that were in flight at the cut.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pending {
    /// The new edge.
    pub edge: usize,
    /// For a sink: the saved partition, and the number of the batch if it was sealed.
    pub origin: Option<(u32, Option<u64>)>,
    /// The position after the last record. Positions are new, and rise per edge.
    pub end: u64,
    /// The number of records.
    pub count: u32,
    /// The records.
    pub records: Bytes,
}

/// What is known once all files have been read.
#[derive(Debug, Default)]
pub struct Remainder {
    /// The input of stages, and the undelivered output of sinks and subscriptions, in order.
    pub pending: Vec<Pending>,
    /// Where the splits and stages of the partition continue.
    pub positions: Vec<Position>,
}

/// A record in flight, and what orders it: those of earlier restores come first.
struct Held {
    order: (bool, u32, i128),
    kind: Kind,
    slot: u16,
    time: Timestamp,
    watermark: Timestamp,
    key: Vec<u8>,
    payload: Vec<u8>,
}

/// A new edge and [`Pending::origin`].
type Group = (usize, Option<(u32, Option<u64>)>);

/// Restores one partition.
pub struct Restorer {
    plan: Arc<Plan>,
    partition: u32,
    nodes: Vec<NodeRows>,
    /// Whether some keys change, so that any saved partition may hold rows of this one.
    moves_keys: bool,
    /// By saved node and state: the elements of an operator list that were read, and that were kept.
    lists: BTreeMap<(usize, usize), (u64, u64)>,
    held: BTreeMap<Group, Vec<Held>>,
    writes: Vec<Writes>,
}

impl Restorer {
    /// `nodes` has an entry for each node of the new graph.
    pub fn new(plan: Arc<Plan>, partition: u32, nodes: Vec<NodeRows>) -> Self {
        let moves_keys = plan.origins.nodes.iter().flatten().any(|origin| origin.rekey.is_some());
        Restorer {
            plan,
            partition,
            nodes,
            moves_keys,
            lists: BTreeMap::new(),
            held: BTreeMap::new(),
            writes: Vec::new(),
        }
    }

    /// The files that this partition needs, in the order in which it takes them.
    pub fn steps(&self) -> Vec<Step> {
        let (plan, mut steps) = (&*self.plan, Vec::new());
        let is_list = |form| form == Form::UnionList || form == Form::SplitList && plan.is_rescaled();
        let needs_all = plan.states.iter().flatten().flatten().any(|state| is_list(state.form))
            || (0..self.nodes.len()).any(|node| self.hosts_push(node));
        let of = |slot: u16| partition_of(slot.min(SLOTS - 1), plan.partitions);
        for (part, saved) in (0..).zip(&plan.saved.parts) {
            let has_records = plan.saved.in_flight(saved).next().is_some();
            let is_needed = |file: &&DataFile| match file.content {
                Content::Keyed | Content::Delta if self.moves_keys => true,
                Content::Keyed | Content::Delta => (of(file.slots.0)..=of(file.slots.1)).contains(&self.partition),
                Content::Operator => needs_all || self.overlaps(part),
                Content::Inherited | Content::Outbox => has_records,
            };
            let (whole, single): (Vec<_>, Vec<_>) =
                saved.files.iter().filter(is_needed).cloned().partition(|file| file.content == Content::Operator);
            steps.extend(single.into_iter().map(|file| Step { part, files: vec![file] }));
            steps.extend((!whole.is_empty()).then_some(Step { part, files: whole }));
        }
        steps
    }

    fn hosts_push(&self, node: usize) -> bool {
        matches!(self.plan.graph.nodes[node].role, Role::Push { .. }) && !self.nodes[node].senders.is_empty()
    }

    /// Whether a saved partition had some of this one's slots, or passes something on to it.
    fn overlaps(&self, part: u32) -> bool {
        let (plan, old) = (&*self.plan, self.plan.saved.parts.len() as u32);
        let first_slot = |partition: u32| (u64::from(partition) * u64::from(SLOTS) / u64::from(plan.partitions)) as u16;
        let (first, last) = (first_slot(self.partition), first_slot(self.partition + 1) - 1);
        (partition_of(first, old)..=partition_of(last, old)).contains(&part)
            || self.moves_keys
            || plan.heir(part) == self.partition
            || plan.donor(self.partition) == part
    }

    /// Takes the checked contents of a step's files, and returns the writes to commit, in order.
    pub fn take(&mut self, step: &Step, contents: &[Bytes]) -> Result<Vec<Writes>> {
        let mut lists: BTreeMap<(usize, usize), Vec<Row<'_>>> = BTreeMap::new();
        for (file, content) in step.files.iter().zip(contents) {
            for entry in entries(content) {
                match entry? {
                    Entry::Row(row) => match (row.item, self.form(&row)) {
                        (Item::State(state), Form::SplitList | Form::UnionList) => {
                            lists.entry((row.node, state)).or_default().push(row);
                        }
                        _ => self.row(step.part, &row)?,
                    },
                    Entry::Records { edge, sender, receiver, records } => {
                        for new in 0..self.plan.graph.edges.len() {
                            if self.plan.origins.edges[new] == Some(edge) {
                                self.records(file.content == Content::Outbox, new, (edge, sender, receiver), records)?;
                            }
                        }
                    }
                }
            }
        }
        lists.into_iter().try_for_each(|(list, rows)| self.list(step.part, list, &rows))?;
        Ok(std::mem::take(&mut self.writes))
    }

    fn form(&self, row: &Row<'_>) -> Form {
        let matched = if let Item::State(state) = row.item { self.plan.matched(row.node, state) } else { None };
        matched.map_or(Form::Opaque, |matched| matched.form)
    }

    fn row(&mut self, part: u32, row: &Row<'_>) -> Result<()> {
        let plan = &*self.plan;
        let Some((node, _)) = plan.origins.nodes_from(row.node).next() else { return Ok(()) };
        let is_list = |state: &Match| matches!(state.form, Form::SplitList | Form::UnionList);
        let is_mine = match row.item {
            _ if is_source(&plan.graph.nodes[node]) => self.hosts_push(node),
            _ if row.scope.slot < SLOTS => {
                self.moves_keys || partition_of(row.scope.slot, plan.partitions) == self.partition
            }
            // A timer may be the one that flushes list elements, which go anywhere.
            Item::Timers if plan.is_rescaled() && plan.states[row.node].iter().flatten().any(is_list) => true,
            Item::Timers => self.overlaps(part),
            _ => plan.donor(self.partition) == part,
        };
        match row.item {
            _ if !is_mine => Ok(()),
            Item::Timers => self.timer_sub(row).map_or(Ok(()), |sub| self.write(&Row { sub: &sub, ..*row })),
            _ => self.write(row),
        }
    }

    /// The tag of a process function's cleanup timer names a state by index, and a sweep's holds a row key.
    fn timer_sub(&self, row: &Row<'_>) -> Option<Vec<u8>> {
        let is_processing = row.sub.first() == Some(&(TimeDomain::Processing as u8));
        let Some(&[state, chore, ..]) = row.sub.get(TAG_AT..).filter(|_| is_processing) else {
            return Some(row.sub.to_vec());
        };
        let saved = self.plan.saved.graph.nodes[row.node].states.get(usize::from(state));
        if saved.is_none_or(|saved| Form::of(saved) == Form::Opaque) {
            return Some(row.sub.to_vec());
        }
        Some([&row.sub[..TAG_AT], &[self.plan.matched(row.node, state.into())?.index as u8, chore]].concat())
    }

    /// Writes a saved row to each node that continues its own, unless its key belongs to another partition.
    fn write(&mut self, row: &Row<'_>) -> Result<()> {
        let plan = &*self.plan;
        let Some(item) = plan.new_item(row.node, row.item) else { return Ok(()) };
        let value = plan.value(row, false)?;
        for (node, origin) in plan.origins.nodes_from(row.node) {
            let is_mine = |scope: Scope<'_>| {
                scope.slot >= SLOTS
                    || is_source(&plan.graph.nodes[node])
                    || partition_of(scope.slot, plan.partitions) == self.partition
            };
            let row = Row { item, value: value.as_deref(), ..*row };
            origin.apply(&row, is_mine, |row| append(&mut self.writes, &self.nodes[node], row))?;
        }
        Ok(())
    }

    /// Appends this partition's share of a saved partition's operator list. `state::elements` describes the rows.
    fn list(&mut self, part: u32, list: (usize, usize), rows: &[Row<'_>]) -> Result<()> {
        let header = rows.last().filter(|row| row.sub == HEADER).and_then(|row| row.value);
        let generation = header.map_or(Some(0), |header| u32::try_from(varint::take(&mut header.get(1..)?)?).ok());
        let generation = generation.ok_or_else(|| damaged("a saved list has a damaged header"))?.to_be_bytes();
        let (mut read, mut kept) = self.lists.get(&list).copied().unwrap_or_default();
        for row in rows.iter().filter(|row| row.sub.starts_with(&generation)) {
            let is_mine = match self.form(row) {
                Form::UnionList => true,
                _ if self.plan.is_rescaled() => read % u64::from(self.plan.partitions) == u64::from(self.partition),
                _ => part == self.partition,
            };
            if is_mine {
                self.write(&Row { sub: &[&[0; 4][..], &kept.to_be_bytes()].concat(), ..*row })?;
            }
            (read, kept) = (read + 1, kept + u64::from(is_mine));
        }
        self.lists.insert(list, (read, kept));
        let mut header = vec![0, 0];
        varint::put(&mut header, kept);
        rows.first()
            .filter(|_| kept > 0)
            .map_or(Ok(()), |row| self.write(&Row { sub: HEADER, value: Some(&header), ..*row }))
    }

    fn records(
        &mut self,
        is_outbox: bool,
        new: usize,
        (edge, sender, receiver): (usize, u32, u32),
        records: &[u8],
    ) -> Result<()> {
        let (plan, mut cursor) = (&*self.plan, Cursor::default());
        let (from, ends) = (plan.saved.pending_from(edge, sender, receiver), plan.graph.edges[new]);
        let part = plan.saved.part_of(receiver);
        let sink = plan.saved.parts.get(part as usize).and_then(|it| it.position(plan.saved.graph.edges[edge].to));
        let is_pushed = matches!(plan.graph.nodes[ends.from].role, Role::Push { .. });
        while let Some(record) = cursor.read(records)? {
            let Record { kind, position, scope, time, watermark, payload } = record;
            let is_mine = match ends.routing {
                Routing::Keyed => partition_of(scope.slot, plan.partitions) == self.partition,
                Routing::Broadcast => plan.donor(self.partition) == part,
                Routing::Forward if is_pushed => self.hosts_push(ends.from),
                _ => plan.heir(part) == self.partition,
            };
            if position < from || !is_mine {
                continue;
            }
            let sealed = sink.filter(|sink| sink.sealed.is_some_and(|end| position < end)).map(|sink| sink.batches);
            let origin = matches!(plan.graph.nodes[ends.to].role, Role::Sink { .. }).then_some((receiver, sealed));
            // Inherited records were renumbered in each partition, but their watermarks still tell their order.
            let order = (is_outbox, sender, if is_outbox { position.into() } else { watermark.0.into() });
            let (key, payload) = (scope.key.to_vec(), payload.to_vec());
            let held = Held { order, kind, slot: scope.slot, time, watermark, key, payload };
            self.held.entry((new, origin)).or_default().push(held);
        }
        Ok(())
    }

    /// Ends the restore, after all steps.
    pub fn finish(self) -> Remainder {
        let (plan, mut remainder) = (&*self.plan, Remainder::default());
        let mut groups = Vec::from_iter(self.held);
        // A sealed batch precedes the output behind it.
        groups.sort_by_key(|((edge, origin), _)| (*edge, origin.map(|(part, sealed)| (part, sealed.is_none()))));
        for ((edge, origin), mut held) in groups {
            held.sort_by_key(|held| held.order);
            let (mut cursor, mut records, mut first) = (Cursor::default(), Vec::new(), 0);
            for (position, Held { kind, slot, time, watermark, key, payload, .. }) in (0..).zip(&held) {
                let (kind, scope, time, watermark) = (*kind, Scope { slot: *slot, key }, *time, *watermark);
                cursor.write(&mut records, &Record { kind, position, scope, time, watermark, payload });
                // A batch stays whole, and so does an update.
                let is_full = records.len() >= PIECE_BYTES && origin.is_none() && kind != Kind::UpdateBefore;
                let end = position + 1;
                if is_full || end == held.len() as u64 {
                    let (count, records) = ((end - first) as u32, std::mem::take(&mut records).into());
                    remainder.pending.push(Pending { edge, origin, end, count, records });
                    (cursor, first) = (Cursor::default(), end);
                }
            }
        }
        for (node, rows) in self.nodes.iter().enumerate() {
            for mut position in rows.senders.iter().filter_map(|sender| plan.position(node, *sender)) {
                // A subscription's new output must follow what it inherits.
                let sent = remainder.pending.iter().filter(|pending| plan.graph.edges[pending.edge].from == node);
                position.position = sent.map(|pending| pending.end).fold(position.position, u64::max);
                remainder.positions.push(position);
            }
        }
        remainder
    }
}

fn append(pieces: &mut Vec<Writes>, node: &NodeRows, row: &Row<'_>) {
    let (table, id) = match row.item {
        Item::Timers => (Table::Timer, node.timers),
        Item::Producers => (Table::Progress, node.progress),
        Item::State(state) => (Table::State, node.timers + 1 + state as u32),
    };
    let key = rows::key(table, id, row.scope, row.sub);
    let mut writes = pieces.pop_if(|writes| writes.as_bytes().len() < PIECE_BYTES).unwrap_or_default();
    match row.value {
        Some(value) => writes.put(&key, value),
        None => writes.delete(&key),
    }
    pieces.push(writes);
}
