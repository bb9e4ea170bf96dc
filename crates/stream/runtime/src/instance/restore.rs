//! Loads a shard's share of a savepoint before its instance starts, a few MiB at a time.
//!
//! A last commit marks the shard as restored. Until then a new leader begins again and writes the same rows.

use super::publish::{Refused, publish};
use super::{Instance, Stop};
use crate::exchange::Chunk;
use crate::savepoint::Folder;
use crate::stored::{self, OutboxRow, ProgressRow};
use keystead_base::clock;
use keystead_base::error::{Code, Error, Result};
use keystead_meta::pipelines::RestoreRow;
use keystead_partition::executor::Commit;
use keystead_stream::engine::Code as NodeCode;
use keystead_stream::engine::rows::Writes;
use keystead_stream::engine::savepoint::{NodeRows, Pending, Plan, Remainder, Restorer};
use keystead_stream::{BatchId, ErrorKind, Timestamp};
use std::sync::Arc;
use std::time::Duration;

const WAIT_FOR_MEMORY: Duration = Duration::from_millis(100);

pub(super) async fn load(instance: &Instance, restore: &RestoreRow) -> Result<(), Stop> {
    if stored::is_restored(&instance.endpoint.port.rows, instance.layout())? {
        return Ok(());
    }
    let loaded = Box::pin(load_all(instance, restore)).await;
    instance.gate.set_note(match &loaded {
        Err(Stop::Restart(error) | Stop::Fail(error)) => Some(format!("loading the savepoint: {}", error.brief())),
        Ok(()) => None,
    });
    loaded
}

async fn plan(instance: &Instance, restore: &RestoreRow, folder: &Folder) -> Result<Arc<Plan>> {
    let saved = folder.metadata().await?;
    if (saved.launch, saved.epoch) != (restore.launch, restore.epoch) {
        let error = Error::new(Code::ConditionFailed, "the savepoint has been replaced since the launch");
        return Err(error.at(folder.url()).remedy("cancel the pipeline and restore it again"));
    }
    let plan = Plan::new(saved, &instance.pipeline.dataflow, instance.layout().shards, restore.may_drop);
    plan.map(Arc::new).map_err(|error| folder.refusal(&error))
}

async fn load_all(instance: &Instance, restore: &RestoreRow) -> Result<(), Stop> {
    let (pipeline, layout, shard) = (&instance.pipeline, instance.layout(), instance.endpoint.shard);
    let folder = Folder::open(&pipeline.env, &restore.url)?;
    let plan = pipeline.plan.get_or_try_init(|| plan(instance, restore, &folder)).await?.clone();
    let rows_of = |node| NodeRows {
        timers: layout.id(node),
        progress: layout.progress(node),
        senders: layout.senders(node, shard),
    };
    let mut restorer = Restorer::new(plan.clone(), shard, (0..layout.graph.nodes.len()).map(rows_of).collect());
    for step in restorer.steps() {
        wait_for_memory(instance).await;
        let _permit = pipeline.env.transfers.acquire().await;
        let mut contents = Vec::new();
        for file in &step.files {
            contents.push(folder.read(file).await?);
        }
        let pieces;
        (pieces, restorer) = pipeline.pool.io(move || (restorer.take(&step, &contents), restorer)).await?;
        for writes in pieces.map_err(|error| folder.refusal(&error))? {
            commit(instance, writes).await?;
        }
    }
    let Remainder { pending, positions } = pipeline.pool.io(move || restorer.finish()).await?;
    let mut dead_letters = vec![0; layout.graph.nodes.len()];
    for pending in pending {
        let node = layout.graph.edges[pending.edge].to;
        dead_letters[node] += hand_over(instance, &plan, pending).await?;
    }
    for position in positions {
        let (mut writes, id, sender) = (Writes::default(), layout.progress(position.node), position.sender);
        stored::store_seen(id, sender, &position.seen, &mut writes)?;
        let refused = dead_letters[position.node];
        let mut progress = ProgressRow::restored(position);
        progress.events_in += refused;
        progress.store(id, sender, &mut writes)?;
        commit(instance, writes).await?;
    }
    let mut writes = Writes::default();
    stored::mark_restored(layout, &mut writes);
    Ok(commit(instance, writes).await?)
}

async fn commit(instance: &Instance, writes: Writes) -> Result<()> {
    instance.commit(Commit { writes, ..Commit::default() }).await
}

async fn wait_for_memory(instance: &Instance) {
    let memory = instance.endpoint.port.rows.memory();
    while memory.is_exhausted() || memory.is_stalled() {
        instance.gate.set_note(Some("loading the savepoint: the peer's memory limit is reached".to_owned()));
        clock::sleep(WAIT_FOR_MEMORY).await;
    }
}

/// Stores records that were in flight for their stage or subscription, or publishes them to their sink. Returns how
/// many of them became dead letters.
async fn hand_over(instance: &Instance, plan: &Plan, pending: Pending) -> Result<u64, Stop> {
    let (layout, receiver) = (instance.layout(), instance.endpoint.shard);
    let Pending { edge, origin, end, count, records } = pending;
    let node = layout.graph.edges[edge].to;
    let sender = if layout.is_external(node) { receiver } else { layout.inherited_sender(edge) };
    let chunks = vec![Chunk { edge, sender, receiver, after: 0, end, count, records }];
    let row = OutboxRow { end, floor: Timestamp::MIN, chunks };
    let (NodeCode::Sink(publisher), Some((shard, sealed))) = (&instance.pipeline.dataflow.code()[node], origin) else {
        let (mut writes, id) = (Writes::default(), layout.outbox(node));
        match layout.is_external(node) {
            true => row.store(id, &mut writes),
            false => row.store_as(&OutboxRow::inherited_key(id, edge, end), &mut writes),
        }
        commit(instance, writes).await?;
        return Ok(0);
    };
    let sink = layout.graph.nodes[node].uid.clone();
    let id = match sealed {
        // The old pipeline may have published it, so it keeps its id.
        Some(number) => BatchId {
            pipeline: plan.saved().pipeline.clone(),
            launch: plan.saved().launch,
            sink,
            partition: shard,
            number,
        },
        None => BatchId { pipeline: layout.name.clone(), launch: !layout.launch, sink, partition: shard, number: 0 },
    };
    let (mut batch, mut dead_letters) = (Arc::new(vec![row]), 0);
    loop {
        match publish(instance, publisher, &id, &batch).await? {
            Ok(None) => return Ok(dead_letters),
            Ok(Some(Refused { rest, letters, commit })) => {
                instance.commit(commit).await?;
                (batch, dead_letters) = (Arc::new(rest), dead_letters + letters);
            }
            Err(error) if error.kind() == ErrorKind::Unavailable => {
                return Err(Stop::Restart(crate::errors::coded(&error)));
            }
            Err(error) => return Err(instance.failure(node, &error)),
        }
    }
}
