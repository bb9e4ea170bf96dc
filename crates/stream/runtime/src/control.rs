//! Handles client calls: launches pipelines and changes their state in the metadata. Forwards queries to `query`.

use super::host::value_codec;
use super::layout::Layout;
use super::runtime::Runtime;
use super::service::{PipelineService, Push, StateKey};
use super::{BackupAction, BackupStatus, Checkpoints, SavepointInfo, SavepointStatus, SavepointWork};
use bytes::Bytes;
use futures::future::BoxFuture;
use keystead_base::clock::Instant;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{KeyCodec, MapSpec, redis};
use keystead_connectors::store::redact;
use keystead_meta::pipelines::{self, PipelineRow, PipelineState};
use keystead_meta::{self as meta, MetaView, Versioned};
use keystead_stream::KeyFormat;
use keystead_stream::engine::Role;
use keystead_wire::report::{OutputPage, PipelineInfo, PipelineReport, StatePage};
use std::time::Duration;

/// Arguments and graph are stored in the metadata, which every peer keeps in memory.
const MAX_DEFINITION_BYTES: usize = 256 << 10;
/// The name leaves room for the suffix of its map of dead letters.
const MAX_NAME_BYTES: usize = 100;
const MAX_MAP_NAME_BYTES: usize = 128;
/// Starts the error of a cancellation's reply, which tells it from the one with which the pipeline had failed.
const LEFT_BEHIND: &str = "a replication slot may be left";

#[async_trait::async_trait]
#[keystead_macros::outline]
impl PipelineService for Runtime {
    fn kinds(&self) -> Vec<String> {
        self.kinds.keys().cloned().collect()
    }

    async fn launch(&self, name: &str, kind: &str, arguments: serde_json::Value) -> Result<PipelineInfo> {
        let row = self.define(name, kind, arguments)?;
        self.launch_row(&row, &|_| Ok(())).await?;
        let launched = find(&self.env.cluster.view(), name)?.row.clone();
        self.wait_until_following(&launched).await?;
        Ok(info(&launched))
    }

    async fn list(&self) -> Result<Vec<PipelineInfo>> {
        self.env.cluster.refresh().await?;
        Ok(self.env.cluster.view().pipelines.all().map(|each| info(&each.row)).collect())
    }

    async fn show(&self, name: &str) -> Result<PipelineReport> {
        let row = self.current(name).await?;
        Ok(self.report(&row, info(&row)).await)
    }

    async fn pause(&self, name: &str) -> Result<PipelineInfo> {
        self.env.cluster.refresh().await?;
        self.set_state(name, PipelineState::Paused).await
    }

    async fn resume(&self, name: &str) -> Result<PipelineInfo> {
        self.env.cluster.refresh().await?;
        let row = find(&self.env.cluster.view(), name)?.row.clone();
        if row.state != PipelineState::Finished {
            self.create_maps(&row).await?;
        }
        self.set_state(name, PipelineState::Running).await
    }

    async fn cancel(&self, name: &str) -> Result<PipelineInfo> {
        self.remove(name, false).await
    }

    async fn get_state(&self, name: &str, state: &str, key: StateKey, timeout: Duration) -> Result<StatePage> {
        self.get(&self.current(name).await?, state, key, Instant::now() + timeout).await
    }

    async fn scan_state(
        &self,
        name: &str,
        state: &str,
        cursor: Option<Bytes>,
        limit: usize,
        timeout: Duration,
    ) -> Result<StatePage> {
        self.scan(&self.current(name).await?, state, cursor, limit, Instant::now() + timeout).await
    }

    async fn push(&self, name: &str, source: &str, push: Push, timeout: Duration) -> Result<u64> {
        self.push_to(&self.current(name).await?, source, push, Instant::now() + timeout).await
    }

    async fn poll(&self, name: &str, sink: &str, token: Option<Bytes>, wait: Duration) -> Result<OutputPage> {
        self.read_output(&self.current(name).await?, sink, token, Instant::now() + wait).await
    }

    async fn acknowledge(&self, name: &str, sink: &str, token: Bytes, timeout: Duration) -> Result<()> {
        self.acknowledge_output(&self.current(name).await?, sink, &token, Instant::now() + timeout).await
    }

    async fn savepoint(&self, id: &str, work: SavepointWork, wait: Duration) -> Result<SavepointStatus> {
        self.operate(id, work, wait).await
    }

    async fn backup(&self, id: &str, action: BackupAction, url: &str, wait: Duration) -> Result<BackupStatus> {
        self.operate_backup(id, action, url, wait).await
    }

    async fn savepoints(&self, directory: Option<&str>) -> Result<Vec<SavepointInfo>> {
        self.list_savepoints(directory).await
    }

    async fn set_checkpoints(&self, name: &str, checkpoints: Option<Checkpoints>) -> Result<PipelineInfo> {
        self.schedule_checkpoints(name, checkpoints).await?;
        Ok(info(&find(&self.env.cluster.view(), name)?.row))
    }
}

impl Runtime {
    /// Cancels a pipeline. `keeps_saved` is for taking back a restore: the savepoint's replication slots then stay.
    pub fn remove<'a>(&'a self, name: &'a str, keeps_saved: bool) -> BoxFuture<'a, Result<PipelineInfo>> {
        Box::pin(async move {
            let cluster = &self.env.cluster;
            cluster.refresh().await?;
            let mut row = find(&cluster.view(), name)?.row.clone();
            // First, so that a cancellation which is cut short can be repeated.
            if let Err(error) = self.release_resources(&row, keeps_saved).await {
                tracing::warn!(pipeline = name, %error, "a cancelled pipeline may have left its replication slot");
                row.error = Some(Error { what: format!("{LEFT_BEHIND}: {}", error.what), ..error });
            }
            let remove = |view: &MetaView| {
                let present = view.pipelines.get(name).filter(|each| each.row.launch == row.launch);
                present.map_or(Ok(Vec::new()), |present| pipelines::replace(present, None))
            };
            cluster.change(&remove).await?;
            Ok(info(&row))
        })
    }

    /// Stores a new pipeline's row, provided that the metadata passes `check`.
    pub(super) async fn launch_row(
        &self,
        row: &PipelineRow,
        check: &(dyn Fn(&MetaView) -> Result<()> + Sync),
    ) -> Result<()> {
        let cluster = &self.env.cluster;
        cluster.refresh().await?;
        let plan = |view: &MetaView| check(view).and_then(|()| pipelines::launch(view, row));
        if !plan(&cluster.view())?.is_empty() {
            // A restored pipeline may have read its bounded sources to their end.
            for source in row.map_sources().filter(|_| row.restore.is_none()) {
                followed_map(&cluster.view(), &source.map)?;
            }
            self.create_maps(row).await?;
            cluster.change(&plan).await?;
        }
        Ok(())
    }

    /// A pipeline's row, at least as new as this call.
    async fn current(&self, name: &str) -> Result<PipelineRow> {
        self.env.cluster.refresh().await?;
        Ok(find(&self.env.cluster.view(), name)?.row.clone())
    }

    /// The row of a new pipeline.
    pub(super) fn define(&self, name: &str, kind: &str, arguments: serde_json::Value) -> Result<PipelineRow> {
        check_name("pipeline", name, MAX_NAME_BYTES)?;
        let dataflow = self.build(kind, &arguments)?;
        let graph = dataflow.graph().clone();
        let row = PipelineRow {
            name: name.to_owned(),
            kind: kind.to_owned(),
            arguments,
            ids: 0..Layout::id_count(&graph),
            graph,
            launch: self.env.random.next_u64(),
            state: PipelineState::Running,
            error: None,
            launched_ms: self.env.clock.unix_ms(),
            finished_ms: None,
            state_versions: dataflow.state_versions(),
            restore: None,
            checkpoints: None,
            shards: None,
            former_shards: Vec::new(),
            splitting_to: None,
            needs_former_shards: false,
            extra: Default::default(),
        };
        let bytes = meta::Row::encode(&row)?;
        if bytes.len() > MAX_DEFINITION_BYTES {
            let what = format!("arguments and plan have {} bytes; the limit is {MAX_DEFINITION_BYTES}", bytes.len());
            return Err(Error::new(Code::TooLarge, what).remedy("keep large data in a map, and look it up"));
        }
        // A row that cannot be read back, being nested too deeply, would stop the metadata on every peer.
        <PipelineRow as meta::Row>::decode(&bytes).map_err(|error| {
            Error::new(Code::InvalidRequest, format!("the arguments cannot be stored: {}", error.what))
                .remedy("nest them less deeply")
        })
    }

    /// Creates the maps that a pipeline writes, or checks that they take what it writes. Those that it follows must exist.
    pub(super) async fn create_maps(&self, row: &PipelineRow) -> Result<()> {
        let layout = Layout::of_ids(row);
        row.followed_maps().try_for_each(|map| followed_map(&self.env.cluster.view(), map).map(drop))?;
        for (node, sink) in row.graph.nodes.iter().enumerate() {
            let (Role::MapSink { key, codec, .. }, Some(name)) = (&sink.role, layout.map_name(node)) else { continue };
            let create = |view: &MetaView| new_sink_map(view, &name, (*key, *codec));
            self.env.cluster.change(&create).await.map_err(|error| super::errors::in_stage(error, &sink.uid))?;
        }
        Ok(())
    }

    async fn set_state(&self, name: &str, state: PipelineState) -> Result<PipelineInfo> {
        let plan = |view: &MetaView| {
            let present = find(view, name)?;
            match (present.row.state, state) {
                (now, wanted) if now == wanted => Ok(Vec::new()),
                (now @ PipelineState::Finished, _) | (now @ PipelineState::Failed, PipelineState::Paused) => {
                    let remedy = format!("`keystead pipeline show {name}` says more");
                    Err(Error::new(Code::ConditionFailed, format!("pipeline {name:?} has {}", now.name()))
                        .remedy(remedy))
                }
                _ => pipelines::replace(present, Some(&PipelineRow { state, error: None, ..present.row.clone() })),
            }
        };
        self.env.cluster.change(&plan).await?;
        Ok(info(&find(&self.env.cluster.view(), name)?.row))
    }
}

/// What the user must know of a cancellation's reply.
pub fn cancel_warning(cancelled: &PipelineInfo) -> Option<String> {
    let Error { what, place, remedy, .. } = cancelled.error.as_ref().filter(|it| it.what.starts_with(LEFT_BEHIND))?;
    Some(if place.is_empty() { format!("{what}; {remedy}") } else { format!("{what} ({place}); {remedy}") })
}

pub(super) fn find<'a>(view: &'a MetaView, name: &str) -> Result<&'a Versioned<PipelineRow>> {
    view.pipelines.get(name).ok_or_else(|| no_such_pipeline(name))
}

/// The codec of a map whose keys have this format.
pub fn key_codec(format: KeyFormat) -> KeyCodec {
    match format {
        KeyFormat::Utf8 | KeyFormat::Json => KeyCodec::Utf8,
        KeyFormat::I64 => KeyCodec::I64,
        _ => KeyCodec::Bytes,
    }
}

/// Creates a map for entries in these formats, or checks that it takes them.
pub fn new_sink_map(
    view: &MetaView,
    name: &str,
    (key, value): (KeyFormat, keystead_stream::MapCodec),
) -> Result<Vec<meta::RowChange>> {
    check_name("map", name, MAX_MAP_NAME_BYTES)?;
    let spec = match view.map(name) {
        None if name == redis::MAP && key != KeyFormat::I64 => redis::map_spec(),
        present => MapSpec::new(name, key_codec(key), value_codec(value)).schema(present.map_or(0, |map| map.schema)),
    };
    Ok(meta::new_map(view, &spec)?.changes)
}

pub(super) fn followed_map(view: &MetaView, name: &str) -> Result<keystead_base::types::MapId> {
    let missing = || Error::new(Code::NoSuchMap, format!("there is no map {name:?} to read")).remedy("create it first");
    view.map(name).map(|map| map.id).ok_or_else(missing)
}

pub(super) fn no_such_pipeline(name: &str) -> Error {
    Error::new(Code::NoSuchJob, format!("there is no pipeline {name:?}")).remedy("`keystead pipeline list` shows them")
}

fn check_name(what: &str, name: &str, max_bytes: usize) -> Result<()> {
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.:".contains(&byte));
    if is_plain && (1..=max_bytes).contains(&name.len()) {
        return Ok(());
    }
    let remedy = format!("use 1 to {max_bytes} letters, digits, '-', '_', '.' or ':'");
    Err(Error::new(Code::InvalidName, format!("{:?} is not a valid {what} name", super::errors::cut(name)))
        .remedy(remedy))
}

pub(super) fn info(row: &PipelineRow) -> PipelineInfo {
    let mut info = PipelineInfo::default();
    info.name = row.name.clone();
    info.kind = row.kind.clone();
    info.arguments = redacted(&row.arguments);
    info.state = row.state;
    info.error = row.error.clone();
    info.launched_ms = row.launched_ms;
    info.finished_ms = row.finished_ms;
    info.plan = row.graph.to_string();
    info.restored_from = row.restore.as_ref().map(|restore| redact(&restore.url));
    info.checkpoints = row.checkpoints.as_ref().map(|schedule| {
        let every = Checkpoints::every(Duration::from_millis(schedule.interval_ms));
        every.directory(redact(&schedule.directory)).keep(schedule.keep)
    });
    info
}

/// Hides the arguments whose names start with `secret_`, and the credentials in the URLs of object stores.
pub(super) fn redacted(arguments: &serde_json::Value) -> serde_json::Value {
    use serde_json::Value;
    let mut shown = arguments.clone();
    let mut open = vec![&mut shown];
    while let Some(value) = open.pop() {
        match value {
            Value::Object(fields) => open.extend(fields.values_mut()),
            Value::Array(items) => open.extend(items),
            Value::String(url)
                if url.contains("://") && url.contains('?') && keystead_connectors::store::validate(url).is_ok() =>
            {
                *url = redact(url)
            }
            _ => {}
        }
    }
    let fields = shown.as_object_mut().into_iter().flatten();
    fields.filter(|(name, _)| name.starts_with("secret_")).for_each(|(_, value)| *value = "******".into());
    shown
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    #[test]
    fn a_stores_credentials_are_not_shown() {
        let with = |url: &str| json!({ "input": [{ "path": url }], "page": "https://example.com/?key=1" });
        assert_eq!(super::redacted(&with("s3://b/k?region=eu&secret_access_key=hush")), with("s3://b/k?region=eu"));
    }
}
