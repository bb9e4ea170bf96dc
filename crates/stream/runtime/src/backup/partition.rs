//! The part of a backup or restore that a partition's leader does, and how the coordinator asks for it.
//!
//! A job lives in one run of the partition. After a failover, move, split or merge it starts again from its beginning.

use super::format::{DATA, DataFile, Row, encode_rows};
use super::{Activity, below};
use crate::cluster::Call;
use crate::runtime::Runtime;
use crate::savepoint::{Folder, RETRY_FOR, RETRY_PAUSE};
use bytes::Bytes;
use keystead_base::clock::{self, Instant, ThreadKind, run_on};
use keystead_base::error::{Code, Error, Result, Retry};
use keystead_base::types::{MapDescriptor, MapId, PartitionId, Slot, SlotRange, StoredValue, Value};
use keystead_partition::executor::{Commit, RunPort, backup as backed_up};
use keystead_partition::{Capture, rows};
use keystead_transactions::snapshots;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The first byte of these messages, which share a call with the queries of pipelines.
pub(crate) const MESSAGE_TAG: u8 = 0xB1;
const FILE_BYTES: usize = 4 << 20;
/// The rows that are read under one hold of the replica's lock.
const SCAN_BYTES: usize = 256 << 10;
const COMMIT_BYTES: usize = 512 << 10;
/// What a row adds to a log entry besides its bytes, at most.
const ROW_OVERHEAD: usize = 64;
const POLL: Duration = Duration::from_millis(500);

#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Job {
    /// Fails unless the partition has no entries.
    CheckEmpty,
    /// Writes the entries to files whose names begin with `id`.
    Save {
        url: String,
        id: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        snapshot: Option<u64>,
    },
    Load(Load),
}

/// Loads a partition's rows from a backup, once.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Load {
    pub url: String,
    pub files: Vec<DataFile>,
    /// Each map by its id in the backup.
    pub maps: Vec<(MapId, MapDescriptor)>,
    /// The map that marks the restore. A partition that is loaded has an entry in it.
    pub marker: MapId,
}

/// The files that a job wrote.
pub(super) type Done = Vec<DataFile>;

#[derive(Serialize, Deserialize)]
struct Message {
    /// The same for every poll of one attempt.
    attempt: u64,
    partition: PartitionId,
    job: Job,
    /// The slots that the job is for, unless those are all of the partition's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    slots: Option<SlotRange>,
}

impl Runtime {
    /// Has a job done for these slots, by whichever partitions have them by then.
    pub(super) async fn on_slots(&self, slots: SlotRange, job: Job) -> Result<Done> {
        let (mut left, mut done) = (Some(slots), Done::new());
        while let Some(open) = left {
            let (range, slots) = self.env.cluster.view().ranges_in(open).first().copied().ok_or_else(no_leader)?;
            let (attempt, job) = (self.env.random.next_u64(), job.clone());
            let message =
                Message { attempt, partition: range.id, job, slots: (slots != range.slots()).then_some(slots) };
            if let Some(files) = self.on_leader(message).await? {
                done.extend(files);
                left = open.intersect(SlotRange::new(slots.last.0 + 1, open.last.0));
            }
        }
        Ok(done)
    }

    /// Has a partition's leader do a job, through failovers and moves. `None` if the partition is retired.
    async fn on_leader(&self, mut message: Message) -> Result<Option<Done>> {
        let partition = message.partition;
        let mut failing_since = None;
        loop {
            let began = Instant::now();
            let error = match self.attempt(&message).await {
                Ok(done) => return Ok(Some(done)),
                Err(_) if self.env.cluster.view().is_retired(partition.group()) => return Ok(None),
                Err(error) => error,
            };
            // A long attempt does not use up the time for retries, but each later one does.
            let since = *failing_since.get_or_insert_with(Instant::now);
            if error.code.retry() == Retry::Never || began > since + RETRY_FOR {
                return Err(if error.place.is_empty() { error.at(format!("partition {partition}")) } else { error });
            }
            self.env.cluster.redirect(partition, error.leader.and_then(|leader| leader.parse().ok()));
            self.env.cluster.suspect_leader(partition);
            message.attempt = self.env.random.next_u64();
            clock::sleep(RETRY_PAUSE).await;
        }
    }

    async fn attempt(&self, message: &Message) -> Result<Done> {
        let (cluster, request) = (&self.env.cluster, encode(message)?);
        let leader = cluster.leader(message.partition).ok_or_else(no_leader)?;
        loop {
            let answer = match leader == cluster.me() {
                true => self.answer_backup(&request).await?,
                false => cluster.call(leader, Call::Query, request.clone(), POLL * 10).await?,
            };
            if let Some(outcome) = decode::<Result<Option<Done>>>(&answer)?.transpose() {
                return outcome;
            }
        }
    }

    /// Answers one poll of a coordinator.
    pub(crate) async fn answer_backup(&self, payload: &[u8]) -> Result<Bytes> {
        let (message, runtime): (Message, _) = (decode(payload)?, self.strong()?);
        let attempt = message.attempt;
        let work = move |_: Arc<Activity>| async move { Box::pin(runtime.lead(message)).await };
        encode(&self.backups.partitions.poll(attempt, POLL, work).await?.1.transpose())
    }

    async fn lead(&self, Message { attempt, partition, job, slots }: Message) -> Result<Done> {
        let cluster = &self.env.cluster;
        let port = cluster.run(partition).ok_or_else(|| Error {
            leader: cluster.leader(partition).map(|node| node.to_string()),
            ..Error::new(Code::NotLeader, "this peer does not lead the partition")
        })?;
        port.confirm_entries().await?;
        let slots = slots.or(cluster.view().range_of(partition).map(|range| range.slots())).ok_or_else(no_leader)?;
        match job {
            Job::CheckEmpty if port.rows.map_sizes().iter().all(|(_, size)| size.entries == 0) => Ok(Vec::new()),
            Job::CheckEmpty => Err(super::restore::not_empty("entries")),
            Job::Save { url, id, snapshot } => {
                let data = Folder::open(&self.env, &below(&url, DATA))?;
                let prefix = format!("{id}-{partition}-{attempt:016x}");
                let saved = match snapshot {
                    Some(snapshot) => self.save_snapshot((snapshot, slots), &data, &prefix).await,
                    None => self.save_rows((&port, slots), &data, &prefix).await,
                };
                // A replica that has moved away has lost its rows on disk, which is no reason to fail the backup.
                if saved.is_err() && port.has_ended() {
                    return Err(Error::new(Code::NoLeader, "the partition's leader has changed"));
                }
                saved
            }
            Job::Load(load) => self.load_rows(&port, (partition, slots), load).await.map(|()| Vec::new()),
        }
    }

    async fn save_rows(&self, (port, slots): (&RunPort, SlotRange), data: &Folder, prefix: &str) -> Result<Done> {
        let capture = Capture::begin(&port.rows, backed_up::is_saved);
        let (mut files, mut cursor) = (Vec::new(), None);
        loop {
            let replica = port.rows.clone();
            let scanned = run_on(&self.env.threads, ThreadKind::Bulk, move || {
                let (mut rows, mut bytes) = (Vec::new(), 0);
                loop {
                    let (found, next) = replica.scan_from(cursor.as_deref(), usize::MAX, SCAN_BYTES)?;
                    for (row, value) in found.into_iter().filter(|(row, _)| backed_up::is_saved(row)) {
                        bytes += row.len() + value.len();
                        rows.push((row, Some(value)));
                    }
                    cursor = next;
                    if cursor.is_none() || bytes >= FILE_BYTES {
                        return Ok::<_, Error>((rows, cursor));
                    }
                }
            });
            let rows: Vec<Row>;
            (rows, cursor) = scanned.await??;
            let changes = capture.take(if cursor.is_some() { FILE_BYTES } else { 0 })?;
            for mut rows in [rows, changes.into_iter().collect()] {
                rows.retain(|(row, _)| slots.contains(Slot(backed_up::slot_of(row))));
                add_file(&mut files, (data, prefix), rows).await?;
            }
            if cursor.is_none() {
                return Ok(files);
            }
        }
    }

    async fn save_snapshot(&self, (snapshot, slots): (u64, SlotRange), data: &Folder, prefix: &str) -> Result<Done> {
        let (links, mut files, mut cursor) = (self.links()?, Vec::new(), None);
        let (mut rows, mut bytes) = (Vec::new(), 0);
        loop {
            let found;
            (found, cursor) = snapshots::save(&*links, (snapshot, slots.first), cursor).await?;
            bytes += found.iter().map(|(row, value)| row.len() + value.len()).sum::<usize>();
            rows.extend(found.into_iter().map(|(row, value)| (row, Some(value))));
            if cursor.is_none() || bytes >= FILE_BYTES {
                add_file(&mut files, (data, prefix), std::mem::take(&mut rows)).await?;
                bytes = 0;
            }
            if cursor.is_none() {
                return Ok(files);
            }
        }
    }

    async fn load_rows(
        &self,
        port: &RunPort,
        (partition, slots): (PartitionId, SlotRange),
        Load { url, files, maps, marker }: Load,
    ) -> Result<()> {
        let (cluster, maps) = (&self.env.cluster, BTreeMap::from_iter(maps));
        let data = &Folder::open(&self.env, &below(&url, DATA))?;
        // A coordinator that was thought dead may ask late, and must not overwrite what has been written since.
        let loading = self.backups.loading.lock().entry(partition.0).or_default().clone();
        let _only_loader = loading.lock().await;
        commit(port, Vec::new(), true).await?;
        let loaded = rows::map_row(slots.first, marker, b"loaded");
        let is_loaded = port.rows.row_len(&loaded).is_some();
        cluster.refresh().await?;
        if is_loaded || cluster.view().map_by_id(marker).is_none() {
            return Ok(());
        }
        for file in files {
            let (mut restored, mut bytes) = (Vec::new(), 0);
            for (row, value) in file.read(data).await? {
                // Without a map, the row is one of a map that was dropped before the backup ended.
                let map = backed_up::map_of(&row).and_then(|id| maps.get(&id));
                let Some(map) = map.filter(|_| slots.contains(Slot(backed_up::slot_of(&row)))) else { continue };
                let size = ROW_OVERHEAD + row.len() + value.as_ref().map_or(0, Bytes::len);
                if bytes + size > COMMIT_BYTES && bytes > 0 {
                    commit(port, std::mem::take(&mut restored), true).await?;
                    bytes = 0;
                }
                bytes += size;
                restored.push((backed_up::in_map(&row, map.id), value));
            }
            commit(port, restored, true).await?;
        }
        commit(port, vec![(loaded, Some(StoredValue::new(0, Value::utf8("")).encode()))], false).await
    }
}

fn no_leader() -> Error {
    Error::new(Code::NoLeader, "no leader is known")
}

/// Writes the next file, unless there are no rows.
async fn add_file(files: &mut Done, (data, prefix): (&Folder, &str), rows: Vec<Row>) -> Result<()> {
    let slots = || rows.iter().map(|(row, _)| backed_up::slot_of(row));
    let Some((first, last)) = slots().min().zip(slots().max()) else { return Ok(()) };
    let name = format!("{prefix}-{}", files.len());
    let written = data.with(move |store| {
        let content = encode_rows(&rows);
        let file = DataFile::of(name, &content, first..=last);
        store.put(&file.name, content).map(|()| file)
    });
    files.push(written.await?);
    Ok(())
}

async fn commit(port: &RunPort, restored: Vec<Row>, is_restoring: bool) -> Result<()> {
    let (memory, since) = (port.rows.memory(), Instant::now());
    while memory.is_exhausted() || memory.is_stalled() {
        if since.elapsed() > RETRY_FOR {
            return Err(Error::new(Code::ConditionFailed, "the backup does not fit into this peer's memory limit")
                .remedy("raise the limit or add peers, and restore again"));
        }
        clock::sleep(RETRY_PAUSE).await;
    }
    port.commit(Commit { restored, is_restoring, ..Commit::default() }).await
}

fn encode(message: &impl Serialize) -> Result<Bytes> {
    let mut out = vec![MESSAGE_TAG];
    rmp_serde::encode::write_named(&mut out, message).map_err(|error| Error::internal(error.to_string()))?;
    Ok(out.into())
}

fn decode<T: serde::de::DeserializeOwned>(payload: &[u8]) -> Result<T> {
    let message =
        payload.strip_prefix(&[MESSAGE_TAG]).and_then(|body| keystead_base::types::msgpack::from_slice(body).ok());
    message.ok_or_else(|| Error::new(Code::ProtocolMismatch, "a message about a backup cannot be read"))
}
