//! Moves the state of a harness into another dataflow, through the files and the restore of a real savepoint.

use super::Setup;
use super::instance::STAGE_ID;
use super::run::Harness;
use crate::engine::savepoint::{Item, Metadata, NodeRows, PartWriter, Plan, Position, Restorer, Size};
use crate::engine::{Dataflow, rows};
use crate::error::Result;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::Arc;

/// More than the ids that one node's timers and states can have.
const IDS_PER_NODE: u32 = 128;

impl Harness {
    /// The metadata and files of a savepoint. Nothing is in flight in it. Push sources are not saved.
    #[doc(hidden)]
    pub fn savepoint(&mut self) -> Result<(Metadata, BTreeMap<String, Bytes>)> {
        self.commit()?;
        let (mut parts, mut files) = (Vec::new(), BTreeMap::new());
        for partition in 0..self.setup.partitions {
            let mut writer = PartWriter::new(0, partition, false, usize::MAX);
            for (node, running) in self.nodes.iter_mut().enumerate() {
                for (sender, split) in (0..).zip(&mut running.splits).filter(|_| partition == 0) {
                    let open = split.reader.as_mut().map(|reader| reader.checkpoint()).transpose()?;
                    writer.part.positions.push(Position {
                        checkpoint: open.or_else(|| split.checkpoint.clone()).map(Bytes::from),
                        counts: [split.items, 0, 0, 0],
                        watermark: split.out.watermark(),
                        ..Position::start(node, sender)
                    });
                }
                let Some(instance) = running.instances.get(partition as usize) else { continue };
                let position = Position { watermark: instance.watermark(), ..Position::start(node, partition) };
                writer.part.positions.push(position);
                for (row, value) in &instance.host.rows {
                    let Some((id, (scope, sub))) = rows::id_of(row).zip(rows::split(row)) else { continue };
                    let item = (id as usize).checked_sub(STAGE_ID as usize + 1).map_or(Item::Timers, Item::State);
                    writer.row(node, item, scope, sub, Some(value));
                    writer.part.sizes.push(Size { node, item, bytes: (row.len() + value.len()) as u64 });
                }
            }
            writer.finish();
            files.extend(writer.take_files());
            parts.push(writer.part);
        }
        Ok((Metadata { graph: self.dataflow.graph().clone(), parts, ..Metadata::default() }, files))
    }

    /// A harness that continues from a savepoint of this one, with a copy of its maps.
    #[doc(hidden)]
    pub fn continue_with(&mut self, dataflow: Dataflow, setup: Setup, may_drop: bool) -> Result<Harness> {
        let (saved, files) = self.savepoint()?;
        let plan = Arc::new(Plan::new(saved, &dataflow, setup.partitions, may_drop)?);
        files.values().try_for_each(|file| plan.verify(file))?;
        let mut next = Harness::start(dataflow, setup)?;
        (next.now, next.maps.entries) = (self.now, self.maps.entries.clone());
        (0..setup.partitions).try_for_each(|partition| next.load(&plan, partition, &files))?;
        Ok(next)
    }

    fn load(&mut self, plan: &Arc<Plan>, partition: u32, files: &BTreeMap<String, Bytes>) -> Result<()> {
        let nodes = (0..).zip(&self.nodes).map(|(node, running)| NodeRows {
            timers: node * IDS_PER_NODE,
            progress: u32::MAX,
            senders: match running.splits.len() as u32 {
                0 => vec![partition],
                splits => (0..splits).collect(),
            },
        });
        let mut restorer = Restorer::new(plan.clone(), partition, nodes.collect());
        for step in restorer.steps() {
            let contents: Vec<Bytes> = step.files.iter().map(|file| files[&file.name].clone()).collect();
            for (row, value) in restorer.take(&step, &contents)?.iter().flat_map(rows::Writes::iter) {
                let (Some(id), Some((scope, sub)), Some(value)) = (rows::id_of(row), rows::split(row), value) else {
                    continue;
                };
                let (node, offset) = (id / IDS_PER_NODE, id % IDS_PER_NODE);
                let table = if offset == 0 { rows::Table::Timer } else { rows::Table::State };
                let row = Bytes::copy_from_slice(&rows::key(table, STAGE_ID + offset, scope, sub));
                let instance = &mut self.nodes[node as usize].instances[partition as usize];
                instance.host.rows.insert(row, Bytes::copy_from_slice(value));
            }
        }
        for position in restorer.finish().positions {
            let (running, sender) = (&mut self.nodes[position.node], position.sender as usize);
            if let Some(split) = running.splits.get_mut(sender) {
                (split.checkpoint, split.items) = (position.checkpoint.map(Vec::from), position.counts[0]);
                split.out.advance_watermark(position.watermark);
            } else if let Some(instance) = running.instances.get_mut(sender) {
                instance.reload(position.watermark)?;
            }
        }
        Ok(())
    }
}
