//! The nodes of a harness, and how records and watermarks move between them.

use super::Setup;
use super::host::Maps;
use super::instance::{Instance, Queued, Surroundings};
use crate::connector::BatchId;
use crate::engine::{Code, Dataflow, Kind, MapCodec, MapValue, Output, Reader, Role, Section, publish_or_refuse};
use crate::error::{Error, ErrorKind, Result};
use crate::pipeline::Pipeline;
use crate::time::Timestamp;
use bytes::Bytes;

/// Runs a whole pipeline without a grid. Sources, stages and sinks are named by their uids.
///
/// The processing time starts at `Timestamp(0)`. A method returns an error where the pipeline would stop.
pub struct Harness {
    pub(super) dataflow: Dataflow,
    pub(super) setup: Setup,
    pub(super) now: Timestamp,
    pub(super) nodes: Vec<Running>,
    pub(super) maps: Maps,
    /// The source whose events may be waiting for a batch.
    pub(super) waiting: Option<usize>,
}

/// One node.
#[derive(Default)]
pub(super) struct Running {
    /// The watermark of its output, once it has one.
    pub(super) watermark: Option<Timestamp>,
    /// A stage has one per partition, a push source one in all.
    pub(super) instances: Vec<Instance>,
    pub(super) splits: Vec<Split>,
    /// What a sink or subscription has received.
    pub(super) received: Vec<Queued>,
    /// By partition: the batches that a sink has published.
    batches: Vec<u64>,
}

impl Running {
    pub(super) fn watermark(&self) -> Timestamp {
        self.watermark.unwrap_or(Timestamp::MIN)
    }
}

pub(super) struct Split {
    /// `None` until it is opened at the checkpoint.
    pub(super) reader: Option<Box<dyn Reader>>,
    pub(super) checkpoint: Option<Vec<u8>>,
    pub(super) out: Output,
    pub(super) items: u64,
    pub(super) has_ended: bool,
}

impl Harness {
    /// [`Setup::pipeline`] with the default setup.
    pub fn new(define: impl FnOnce(&Pipeline)) -> Result<Self> {
        Setup::default().pipeline(define)
    }

    pub(super) fn start(dataflow: Dataflow, setup: Setup) -> Result<Self> {
        let mut nodes = Vec::new();
        for (at, (node, code)) in dataflow.graph().nodes.iter().zip(dataflow.code()).enumerate() {
            let Setup { partitions, .. } = setup;
            let output =
                |part| Output::new(dataflow.ports(at), partitions, part % partitions, format!("{}/{part}", node.uid));
            let mut running = Running { batches: vec![0; partitions as usize], ..Running::default() };
            if let Role::Source { splits, .. } = node.role {
                let split =
                    |part| Split { reader: None, checkpoint: None, out: output(part), items: 0, has_ended: false };
                running.splits = (0..splits).map(split).collect();
            } else if let Code::Operator { create, .. } = code {
                for part in 0..if node.role == Role::Operator { partitions } else { 1 } {
                    running.instances.push(Instance::new(create.clone(), part, output(part))?);
                }
            }
            nodes.push(running);
        }
        Ok(Harness { dataflow, setup, now: Timestamp(0), nodes, maps: Maps::default(), waiting: None })
    }

    /// Processes and commits whatever is waiting. The methods that read results do this themselves.
    pub fn commit(&mut self) -> Result<()> {
        self.waiting = None;
        for at in 0..self.nodes.len() {
            let graph = self.dataflow.graph();
            let senders = graph.inputs(at).map(|edge| graph.edges[edge].from);
            let senders: Vec<usize> = senders.filter(|from| *from != at).collect();
            let Some(watermark) = senders.iter().map(|from| self.nodes[*from].watermark()).min() else {
                self.forward(at)?;
                continue;
            };
            if graph.loops(at) {
                self.run_loop(at, watermark == Timestamp::MAX)?;
                continue;
            }
            let is_split =
                |from: usize| matches!(graph.nodes[from].role, Role::Source { splits: 1, .. } | Role::Push { .. });
            let follows_split = matches!(senders[..], [from] if is_split(from));
            self.run_node(at, watermark, follows_split)?;
            let node = &mut self.nodes[at];
            node.watermark = Some(node.instances.first().map_or(watermark, |first| first.output_watermark(watermark)));
        }
        Ok(())
    }

    /// Gives a stage that loops its input, and once that has ended, runs all its supersteps.
    fn run_loop(&mut self, at: usize, has_input_ended: bool) -> Result<()> {
        self.run_node(at, Timestamp::MIN, false)?;
        if has_input_ended {
            while let Some(superstep) = self.nodes[at].instances.iter().filter_map(Instance::next_timer).min() {
                self.run_node(at, superstep, false)?;
            }
            self.run_node(at, Timestamp::MAX, false)?;
            self.nodes[at].watermark = Some(Timestamp::MAX);
        }
        Ok(())
    }

    /// Runs a node's instances, and passes on what they have committed even if one of them fails.
    pub(super) fn run_node(&mut self, at: usize, watermark: Timestamp, follows_split: bool) -> Result<()> {
        let (setup, loops) = (self.setup, self.dataflow.graph().loops(at));
        let around = Surroundings { setup, maps: &self.maps, now: self.now, watermark, follows_split, loops };
        let result = self.nodes[at].instances.iter_mut().try_for_each(|instance| instance.run(&around));
        self.forward(at)?;
        result.map_err(|error| match error.location() {
            "" => error.at(format!("stage {}", self.dataflow.graph().nodes[at].uid)),
            _ => error,
        })
    }

    /// Delivers a node's output.
    fn forward(&mut self, at: usize) -> Result<()> {
        let node = &mut self.nodes[at];
        let mut sections: Vec<Section> = node.splits.iter_mut().flat_map(|split| split.out.take()).collect();
        sections.extend(node.instances.iter_mut().flat_map(|instance| instance.sections.drain(..)));
        sections.iter().try_for_each(|section| self.deliver(at, section))
    }

    fn deliver(&mut self, from: usize, section: &Section) -> Result<()> {
        let graph = self.dataflow.graph();
        let Some(edge) = graph.outputs(from).nth(section.port) else { return Ok(()) };
        let to = graph.edges[edge].to;
        let mut records = Queued::read_all(section, graph.inputs(to).take_while(|input| *input != edge).count())?;
        let (receiver, partition) = (&mut self.nodes[to], section.receiver as usize);
        match (&graph.nodes[to].role, &self.dataflow.code()[to]) {
            (Role::Operator, _) => receiver.instances[partition].queue.extend(records),
            (Role::MapSink { map, codec, .. }, _) => {
                let entries = self.maps.entries.entry(map.clone()).or_default();
                for record in records.iter().map(Queued::record) {
                    let value = MapValue { codec: *codec, data: Bytes::copy_from_slice(record.payload) };
                    match record.kind {
                        Kind::Delete | Kind::UpdateBefore => entries.remove(record.scope.key),
                        Kind::Insert | Kind::UpdateAfter => entries.insert(record.scope.key.to_vec(), value),
                    };
                }
            }
            (_, Code::Sink(publisher)) => {
                let (pipeline, sink, number) =
                    ("test".to_owned(), graph.nodes[to].uid.clone(), receiver.batches[partition]);
                let id = BatchId { pipeline, launch: 1, sink, partition: section.receiver, number };
                loop {
                    let batch: Vec<_> = records.iter().map(Queued::record).collect();
                    let letters = publish_or_refuse(&**publisher, &id, &batch, graph.on_error)?;
                    if letters.is_empty() {
                        break;
                    }
                    records.retain(|queued| !letters.contains_key(&queued.record().position));
                    for (position, letter) in letters {
                        let key = format!("{}/{partition}/{position:020}", id.sink).into_bytes();
                        let value = MapValue { codec: MapCodec::Json, data: letter.into() };
                        self.maps.entries.entry(String::new()).or_default().insert(key, value);
                    }
                }
                receiver.batches[partition] += 1;
                receiver.received.extend(records);
            }
            _ => receiver.received.extend(records),
        }
        Ok(())
    }

    /// The index of the node `uid`, which must be `what` the test takes it for.
    pub(super) fn find(&self, uid: &str, what: &str, fits: impl Fn(&Role) -> bool) -> Result<usize> {
        let graph = self.dataflow.graph();
        graph.find(uid).filter(|at| fits(&graph.nodes[*at].role)).ok_or_else(|| {
            let known: Vec<&str> = graph.nodes.iter().filter(|node| fits(&node.role)).map(|node| &*node.uid).collect();
            Error::new(ErrorKind::Invalid, format!("the pipeline has no {what} {uid:?}"))
                .with_remedy(format!("use one of {known:?}"))
        })
    }
}
