//! Commits batches, each once.
//!
//! A table property holds the number of each shard's last batch. It changes in the commit that adds the rows, and that
//! commit requires the snapshot at which the property was read. So of two attempts at one batch, however late one
//! arrives, at most one succeeds. Unlike a snapshot's summary, a property outlives the expiry of snapshots.

use crate::client::Client;
use crate::layout::{Fitted, Layout};
use crate::manifests::{self, Draft};
use crate::warehouse::Warehouse;
use crate::{IcebergTable, RowChange, data_files, fatal};
use iceberg::spec::TableMetadata;
use keystead_stream::{BatchId, Error, ErrorKind, Result};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// Lost races before the pipeline is told to try again.
const ATTEMPTS: u32 = 20;

pub(crate) struct Batch {
    pub id: BatchId,
    pub changes: Vec<RowChange>,
    pub outcome: OnceLock<Result<()>>,
}

fn position_property(id: &BatchId) -> String {
    format!("keystead.position.v1.{}/{}/{:016x}/{}", id.pipeline, id.sink, id.launch, id.partition)
}

pub(crate) fn is_written(table: &TableMetadata, id: &BatchId) -> Result<bool> {
    let name = position_property(id);
    let damaged = |_| fatal(format!("the table's property {name} is not a number"), "restore its value");
    table.properties().get(&name).map_or(Ok(false), |last| Ok(last.parse::<u64>().map_err(damaged)? >= id.number))
}

pub(crate) struct Session {
    client: Client,
    pub warehouse: Warehouse,
}

impl Session {
    pub(crate) fn open(table: &IcebergTable) -> Result<Session> {
        Ok(Session { client: Client::connect(table)?, warehouse: Warehouse::default() })
    }

    pub(crate) fn load(&mut self, may_create: bool) -> Result<TableMetadata> {
        let mut loaded = self.client.load()?;
        if loaded.is_none() && may_create && !self.client.table.columns.is_empty() {
            self.client.create()?;
            loaded = self.client.load()?;
        }
        let (table, offered) =
            loaded.ok_or_else(|| fatal("the table does not exist", "create it, or correct its name"))?;
        self.warehouse.configure(&self.client.table.catalog.properties, &offered);
        Ok(table)
    }

    /// Commits batches as one snapshot. The result is that of all batches that have no outcome of their own by then.
    pub(crate) fn commit(&mut self, mut table: TableMetadata, batches: &[Arc<Batch>]) -> Result<()> {
        let mut kept: Option<(Vec<BatchId>, Draft)> = None;
        for attempt in 0..ATTEMPTS {
            let mut due = unwritten(&table, batches)?;
            if due.is_empty() {
                return Ok(());
            }
            let layout = Layout::of(&table, &self.client.table.key)?;
            let current = manifests::current(&self.warehouse, &table, &layout)?;
            let is_valid =
                |(ids, draft): &(Vec<BatchId>, Draft)| draft.layout == layout && due.iter().map(|it| &it.id).eq(ids);
            let mut draft = match kept.take().filter(is_valid) {
                Some((_, draft)) => draft,
                None => {
                    let changes = fit(&layout, &mut due);
                    if due.is_empty() {
                        return Ok(());
                    }
                    let files = data_files::write(&self.warehouse, &table, &layout, &changes)?;
                    Draft::new(&self.warehouse, &table, layout, files)?
                }
            };
            let (list, snapshot) = draft.snapshot(&self.warehouse, &table, current)?;
            let Some(refusal) = self.client.commit(&request(&table, &snapshot, &due)?)? else { return Ok(()) };
            if !matches!(refusal.status, 400 | 409) {
                // The commit may still be made, so its files stay.
                return Err(self.client.refusal(&refusal));
            }
            std::thread::sleep(Duration::from_millis(rand::random_range(0..50 << attempt.min(5))));
            let before = std::mem::replace(&mut table, self.load(false)?);
            // Some catalogues answer 400 when another branch has taken the sequence number.
            if refusal.status == 400 && table.last_sequence_number() == before.last_sequence_number() {
                return Err(self.client.refusal(&refusal));
            } else if table.uuid() != before.uuid() {
                continue;
            }
            // A gateway that repeats a request reports a conflict of the commit with itself.
            if table.last_sequence_number() > before.last_sequence_number() && !is_written(&table, &due[0].id)? {
                self.warehouse.discard(&list);
            }
            kept = Some((due.iter().map(|it| it.id.clone()).collect(), draft));
        }
        Err(Error::new(ErrorKind::Unavailable, format!("other writers have committed first {ATTEMPTS} times"))
            .with_remedy("if this lasts, commit less often"))
    }
}

/// The batches that the table lacks, each once. Those that it has get their outcome.
fn unwritten<'a>(table: &TableMetadata, batches: &'a [Arc<Batch>]) -> Result<Vec<&'a Batch>> {
    let mut due: Vec<&Batch> = Vec::new();
    for batch in batches.iter().filter(|it| it.outcome.get().is_none()) {
        if is_written(table, &batch.id)? {
            batch.outcome.set(Ok(())).ok();
        } else if due.iter().any(|it| it.id == batch.id) {
            batch.outcome.set(Err(Error::new(ErrorKind::Unavailable, "the batch is being committed already"))).ok();
        } else {
            due.push(batch);
        }
    }
    Ok(due)
}

/// The changes of the batches that fit the table. The others fail, and leave `due`.
fn fit(layout: &Layout, due: &mut Vec<&Batch>) -> Vec<Fitted> {
    let mut changes = Vec::new();
    for batch in &*due {
        match batch.changes.iter().map(|change| layout.fit(change)).collect::<Result<Vec<_>>>() {
            Ok(fitted) => changes.extend(fitted),
            Err(error) => drop(batch.outcome.set(Err(error))),
        }
    }
    due.retain(|batch| batch.outcome.get().is_none());
    changes
}

fn request(table: &TableMetadata, snapshot: &Value, batches: &[&Batch]) -> Result<Value> {
    let mut ids = Vec::from_iter(batches.iter().map(|it| &it.id));
    ids.sort_by_key(|id| id.number);
    let positions = BTreeMap::from_iter(ids.into_iter().map(|id| (position_property(id), id.number.to_string())));
    // The update replaces the whole reference, with its retention settings.
    let mut main = serde_json::to_value(table).map_err(crate::unsupported)?["refs"]["main"].take();
    for (name, value) in [("action", "set-snapshot-ref"), ("ref-name", "main"), ("type", "branch")] {
        main[name] = value.into();
    }
    main["snapshot-id"] = snapshot["snapshot-id"].clone();
    Ok(json!({
        "requirements": [
            { "type": "assert-table-uuid", "uuid": table.uuid().to_string() },
            { "type": "assert-ref-snapshot-id", "ref": "main", "snapshot-id": table.current_snapshot_id() },
            { "type": "assert-current-schema-id", "current-schema-id": table.current_schema_id() },
            { "type": "assert-default-spec-id", "default-spec-id": table.default_partition_spec_id() },
        ],
        "updates": [
            { "action": "add-snapshot", "snapshot": snapshot },
            main,
            { "action": "set-properties", "updates": positions },
        ],
    }))
}
