//! The `_metadata` file: `KSSP` | version (1 byte) | MessagePack with field names | XXH3 of all before (8, big-endian).
//!
//! Parts are in the order of their slots. Senders and receivers are [numbers of shards](crate::engine::Shards). A
//! part's number is named by its stages' positions. Version 1 has the same layout, and there the number is the index.

use super::damaged;
use super::data::Item;
use super::plan::is_source;
use crate::connector::Progress;
use crate::engine::output::INDEX_BITS;
use crate::engine::{Graph, Metrics, Role, Routing, Seen};
use crate::error::{Error, ErrorKind, Result};
use crate::time::Timestamp;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use xxhash_rust::xxh3::xxh3_64;

/// The name of the file that completes a savepoint.
pub const METADATA: &str = "_metadata";

const MAGIC: &[u8] = b"KSSP";
const VERSION: u8 = 2;
/// A partition is saved whole again after this many incremental files.
const MAX_DELTAS: usize = 16;

/// Why a savepoint was taken.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Purpose {
    /// On request, while the pipeline continues.
    #[default]
    Savepoint,
    /// As the pipeline's last act.
    Stop,
    /// Periodically. It may refer to files of earlier checkpoints.
    Checkpoint,
}

/// A consistent cut of one pipeline.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Metadata {
    /// The pipeline's name.
    pub pipeline: String,
    /// The registered code that it ran.
    pub kind: String,
    /// Its arguments, as JSON.
    pub arguments: String,
    /// Its graph. Nodes, states and edges elsewhere in the savepoint are indexes into it.
    pub graph: Graph,
    /// By `uid/name`: the versions of states that are above 1.
    pub versions: BTreeMap<String, u32>,
    /// Its launch.
    pub launch: u64,
    /// Numbers the cuts of the launch.
    pub epoch: u64,
    /// When the cut began, in Unix milliseconds.
    pub created_ms: u64,
    /// Why it was taken.
    pub purpose: Purpose,
    /// By partition.
    pub parts: Vec<Part>,
}

/// What one partition held at the cut.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Part {
    /// Files of the same content apply in this order.
    pub files: Vec<DataFile>,
    /// Of the splits, stages and sinks that had committed anything.
    pub positions: Vec<Position>,
    /// The channels that have records in the files.
    pub channels: Vec<Channel>,
    /// Of the states and timers that are not empty.
    pub sizes: Vec<Size>,
}

/// What a data file holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Content {
    /// Keyed state and timers.
    Keyed,
    /// Puts and deletes of keyed rows since the files before it.
    Delta,
    /// Rows that belong to the partition as a whole.
    Operator,
    /// Records that an earlier restore left for the partition to process.
    Inherited,
    /// Records that the partition has emitted and not yet deleted.
    Outbox,
}

/// A data file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataFile {
    /// The folder beside the savepoint's own that holds it, if an earlier checkpoint wrote it.
    pub folder: Option<String>,
    /// Its name in the folder.
    pub name: String,
    /// What it holds.
    pub content: Content,
    /// The first and last slot of its rows.
    pub slots: (u16, u16),
    /// Its length.
    pub bytes: u64,
    /// Its XXH3.
    pub checksum: u64,
}

/// How far a split, or a stage or sink in one partition, had come.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Position {
    /// The node.
    pub node: usize,
    /// The split, or the partition.
    pub sender: u32,
    /// A stage's input watermark, or a source's own.
    pub watermark: Timestamp,
    /// Whether the end of the input has been processed.
    pub ended: bool,
    /// A stage: the position of its next output. A sink or subscription: the end of what has been delivered.
    pub position: u64,
    /// Events in, records out, late events and dead letters. For a split the first is the number of its next event.
    pub counts: [u64; 4],
    /// The counters and gauges of user code.
    pub metrics: Metrics,
    /// A stage, by input and sender: every record below this position has been processed.
    pub marks: Vec<Vec<u64>>,
    /// A split: its reader's checkpoint.
    pub checkpoint: Option<Bytes>,
    /// A split: how far it has read.
    pub progress: Option<Progress>,
    /// A split: what was processed beyond its checkpoint before a restore.
    pub seen: Vec<Seen>,
    /// A sink: the number of batches that have been published.
    pub batches: u64,
    /// A sink: the end of the batch that is being published.
    pub sealed: Option<u64>,
}

impl Position {
    /// Before the first event.
    pub fn start(node: usize, sender: u32) -> Self {
        Position {
            node,
            sender,
            watermark: Timestamp::MIN,
            ended: false,
            position: 0,
            counts: [0; 4],
            metrics: Metrics::default(),
            marks: Vec::new(),
            checkpoint: None,
            progress: None,
            seen: Vec::new(),
            batches: 0,
            sealed: None,
        }
    }
}

/// The records of one sender for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Channel {
    /// The edge.
    pub edge: usize,
    /// The sender.
    pub sender: u32,
    /// The receiving partition.
    pub receiver: u32,
    /// The position after the last record.
    pub end: u64,
}

/// The size of a state, or of a node's timers, in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Size {
    /// The node.
    pub node: usize,
    /// The state, or the timers.
    pub item: Item,
    /// The bytes of its rows.
    pub bytes: u64,
}

impl DataFile {
    /// Checks a file's length and checksum.
    pub fn check(&self, content: Option<Bytes>) -> Result<Bytes> {
        let what = match content {
            None => "is missing".to_owned(),
            Some(it) if it.len() as u64 != self.bytes => format!("has {} bytes instead of {}", it.len(), self.bytes),
            Some(it) if xxh3_64(&it) != self.checksum => "has a wrong checksum".to_owned(),
            Some(it) => return Ok(it),
        };
        Err(damaged(format!("the savepoint is damaged: its file {:?} {what}", self.name)))
    }
}

impl Part {
    /// Whether the next checkpoint should be a delta on this part: restoring it must not take much longer.
    pub fn takes_delta(&self) -> bool {
        let of = |content| self.files.iter().filter(move |file| file.content == content).map(|file| file.bytes);
        let (whole, changed) = (of(Content::Keyed).sum::<u64>(), of(Content::Delta).sum::<u64>());
        changed <= whole && of(Content::Delta).count() < MAX_DELTAS + of(Content::Keyed).count()
    }

    /// Puts the keyed files of an earlier checkpoint, which is in `folder`, in front of this delta.
    pub fn build_on(&mut self, base: &Part, folder: &str) {
        let keyed = base.files.iter().filter(|file| file.content <= Content::Delta);
        let there = |file: &DataFile| file.folder.clone().or_else(|| Some(folder.to_owned()));
        self.files.splice(..0, keyed.map(|file| DataFile { folder: there(file), ..file.clone() }));
    }

    pub(super) fn position(&self, node: usize) -> Option<&Position> {
        self.positions.iter().find(|position| position.node == node)
    }
}

impl Metadata {
    /// The file's bytes.
    pub fn encode(&self) -> Result<Bytes> {
        let mut out = [MAGIC, &[VERSION]].concat();
        rmp_serde::encode::write_named(&mut out, self)?;
        out.extend(xxh3_64(&out).to_be_bytes());
        Ok(out.into())
    }

    /// Reads and checks a file.
    pub fn decode(bytes: &[u8]) -> Result<Metadata> {
        let wrong = |what: &str| damaged(format!("the savepoint is damaged: its file {METADATA} {what}"));
        let (content, checksum) = bytes.split_last_chunk().ok_or_else(|| wrong("is truncated"))?;
        let versioned = content.strip_prefix(MAGIC).and_then(<[u8]>::split_first);
        let (version, body) = versioned.ok_or_else(|| wrong("is not that of a Keystead savepoint"))?;
        if xxh3_64(content) != u64::from_be_bytes(*checksum) {
            return Err(wrong("is truncated or has a wrong checksum"));
        }
        if !(1..=VERSION).contains(version) {
            let cause = format!("the savepoint has format version {version}; this release reads up to {VERSION}");
            return Err(Error::new(ErrorKind::Invalid, cause).with_remedy("use the release that wrote it"));
        }
        let metadata: Metadata = rmp_serde::from_slice(body).map_err(|_| wrong("cannot be decoded"))?;
        metadata.check().map(|()| metadata)
    }

    /// Checks the indexes, and that no stage has processed a record which its sender has not emitted.
    pub fn check(&self) -> Result<()> {
        let (nodes, edges) = (&self.graph.nodes, &self.graph.edges);
        let has = |size: &Size| match (nodes.get(size.node), size.item) {
            (Some(node), Item::State(state)) => state < node.states.len(),
            (node, _) => node.is_some(),
        };
        let is_valid = |part: &Part| {
            part.positions.iter().all(|position| position.node < nodes.len())
                && part.channels.iter().all(|it| it.edge < edges.len() && (it.receiver as usize) < self.parts.len())
                && part.sizes.iter().all(has)
        };
        if self.parts.is_empty() || self.graph.check().is_err() || !self.parts.iter().all(is_valid) {
            return Err(damaged("the savepoint's parts do not fit its graph"));
        }
        let mut shards = Vec::from_iter((0..self.parts.len() as u32).map(|part| self.shard_of(part) as usize));
        shards.sort_unstable();
        if !shards.into_iter().eq(0..self.parts.len()) {
            return Err(damaged("the savepoint's parts are not those of its shards"));
        }
        for (at, edge) in edges.iter().enumerate().filter(|(_, edge)| nodes[edge.from].role == Role::Operator) {
            let sent = |part: &Part| part.position(edge.from).map_or(0, |sender| sender.position);
            let sent: Vec<u64> = self.by_shard().map(sent).collect();
            if self.parts.iter().any(|part| self.marks(part, at).iter().zip(&sent).any(|(mark, sent)| mark > sent)) {
                return Err(damaged(format!("the savepoint is not a consistent cut at stage {}", nodes[edge.to].uid)));
            }
        }
        Ok(())
    }

    /// The number of the shard that saved a part.
    fn shard_of(&self, part: u32) -> u32 {
        let is_stage = |position: &&Position| self.graph.nodes.get(position.node).is_some_and(|node| !is_source(node));
        let positions = self.parts.get(part as usize).into_iter().flat_map(|part| &part.positions);
        positions.filter(is_stage).map(|position| position.sender).next().unwrap_or(part)
    }

    /// The index of the part that a shard saved.
    pub(super) fn part_of(&self, shard: u32) -> u32 {
        std::iter::once(shard).chain(0..self.parts.len() as u32).find(|at| self.shard_of(*at) == shard).unwrap_or(shard)
    }

    fn by_shard(&self) -> impl Iterator<Item = &Part> {
        (0..self.parts.len() as u32).map(|shard| &self.parts[self.part_of(shard) as usize])
    }

    /// By sender: the position below which a partition has processed an edge's records.
    pub(super) fn marks<'a>(&self, part: &'a Part, edge: usize) -> &'a [u64] {
        let to = self.graph.edges[edge].to;
        let input = self.graph.inputs(to).position(|input| input == edge);
        part.position(to).zip(input).and_then(|(position, input)| position.marks.get(input)).map_or(&[], Vec::as_slice)
    }

    /// The position from which a channel's records are still in flight.
    pub(super) fn pending_from(&self, edge: usize, sender: u32, receiver: u32) -> u64 {
        let part = self.parts.get(self.part_of(receiver) as usize);
        let Some((to, part)) = self.graph.edges.get(edge).map(|edge| edge.to).zip(part) else { return u64::MAX };
        match self.graph.nodes[to].role {
            Role::Sink { .. } | Role::Subscription => part.position(to).map_or(0, |sink| sink.position),
            _ => self.marks(part, edge).get(sender as usize).copied().unwrap_or(0),
        }
    }

    /// A part's channels that have records in flight.
    pub(super) fn in_flight<'a>(&'a self, part: &'a Part) -> impl Iterator<Item = &'a Channel> {
        part.channels.iter().filter(|it| it.end > self.pending_from(it.edge, it.sender, it.receiver))
    }

    /// The edges that have records in flight.
    #[doc(hidden)]
    pub fn edges_in_flight(&self) -> BTreeSet<usize> {
        self.parts.iter().flat_map(|part| self.in_flight(part)).map(|channel| channel.edge).collect()
    }

    /// The positions of a node's splits, if it is a replayable source.
    pub(super) fn splits(&self, node: usize) -> impl Iterator<Item = Position> {
        let splits = if let Role::Source { splits, .. } = self.graph.nodes[node].role { splits } else { 0 };
        (0..splits).map(move |split| self.split(node, split))
    }

    pub(super) fn split(&self, node: usize, split: u32) -> Position {
        let mut positions = self.parts.iter().flat_map(|part| &part.positions);
        positions.find(|it| (it.node, it.sender) == (node, split)).cloned().unwrap_or(Position::start(node, split))
    }

    /// By edge: what its receivers have processed beyond a split's checkpoint, now or before earlier restores.
    pub(super) fn ahead(&self, split: &Position) -> Vec<(usize, Vec<u64>)> {
        let edges: Vec<usize> = self.graph.outputs(split.node).collect();
        let earlier = split.seen.iter().filter_map(|seen| Some((*edges.get(seen.port)?, seen.marks.clone())));
        let mark = |part: &Part, edge| self.marks(part, edge).get(split.sender as usize).copied().unwrap_or(0);
        let marks = |edge: usize| match self.graph.edges[edge].routing {
            Routing::Spread => self.by_shard().map(|part| mark(part, edge)).collect(),
            _ => Vec::from_iter(self.parts.iter().map(|part| mark(part, edge))),
        };
        let now = edges.iter().map(|edge| (*edge, marks(*edge)));
        let first = split.counts[0] << INDEX_BITS;
        earlier.chain(now).filter(|(_, marks)| marks.iter().any(|mark| *mark > first)).collect()
    }

    /// Whether an edge's receivers have processed events that its source will read again.
    #[doc(hidden)]
    pub fn is_ahead(&self, edge: usize) -> bool {
        self.splits(self.graph.edges[edge].from).any(|split| self.ahead(&split).iter().any(|(it, _)| *it == edge))
    }

    /// All data files.
    pub fn files(&self) -> impl Iterator<Item = &DataFile> {
        self.parts.iter().flat_map(|part| &part.files)
    }

    /// The bytes of each state that is not empty by `uid/name`, and of each stage's timers by `uid (timers)`.
    pub fn sizes(&self) -> BTreeMap<String, u64> {
        let mut sizes = BTreeMap::new();
        for size in self.parts.iter().flat_map(|part| &part.sizes) {
            *sizes.entry(self.name_of(size.node, size.item)).or_default() += size.bytes;
        }
        sizes
    }

    pub(super) fn name_of(&self, node: usize, item: Item) -> String {
        let node = &self.graph.nodes[node];
        match item {
            Item::State(state) => format!("{}/{}", node.uid, node.states[state].name),
            Item::Timers => format!("{} (timers)", node.uid),
            Item::Producers => format!("{} (producers)", node.uid),
        }
    }
}
