//! The meta rows of pipelines, and which members can run them. Pure: rows in, row changes out.

use super::codec::{Extra, Row};
use super::planner::RowChange;
use super::rows::MemberRow;
use super::view::{MetaView, Versioned, put, read};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{Condition, NodeId};
use keystead_stream::engine::{Follow, Graph, Role};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Every peer keeps all meta rows decoded, so their number is limited.
const MAX_PIPELINES: usize = 256;

const PREFIX: &str = "pipeline/";
const IDS: &str = "pipeline-ids";
/// The field of a member's row that holds its [`Capabilities`].
const CAPABILITIES: &str = "capabilities";

/// Whether a pipeline processes events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum PipelineState {
    /// It processes events.
    #[default]
    Running,
    /// It was paused, and can be resumed.
    Paused,
    /// It stopped in front of an error, and can be resumed.
    Failed,
    /// Its bounded input has been processed. Its state and unacknowledged output stay until it is cancelled.
    Finished,
}

impl PipelineState {
    /// Its name, as commands print it.
    pub fn name(self) -> &'static str {
        match self {
            PipelineState::Running => "running",
            PipelineState::Paused => "paused",
            PipelineState::Failed => "failed",
            PipelineState::Finished => "finished",
        }
    }
}

/// The row `pipeline/<name>`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PipelineRow {
    pub name: String,
    pub kind: String,
    pub arguments: serde_json::Value,
    pub graph: Graph,
    /// Random; distinguishes launches under the same name.
    pub launch: u64,
    /// The ids of its rows in the partitions.
    pub ids: std::ops::Range<u32>,
    pub state: PipelineState,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<Error>,
    pub launched_ms: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finished_ms: Option<u64>,
    /// By `uid/name`: the versions of the states that have migrations.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub state_versions: BTreeMap<String, u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<RestoreRow>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checkpoints: Option<CheckpointsRow>,
    /// The number of its shards, unless that is the grid's first number of partitions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shards: Option<u32>,
    /// The numbers that it had before its shards were split, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_shards: Vec<u32>,
    /// The number that its shards are being split to. It does not run meanwhile.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub splitting_to: Option<u32>,
    /// Records that were forwarded before its last split may still look up their old shard's keys.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_former_shards: bool,
    #[serde(flatten)]
    pub extra: Extra,
}

impl PipelineRow {
    /// The fields that a split of its shards changes.
    pub fn split_phase(&self) -> (Option<u32>, Option<u32>, bool) {
        (self.shards, self.splitting_to, self.needs_former_shards)
    }

    /// The maps that its sources follow.
    pub fn followed_maps(&self) -> impl Iterator<Item = &str> {
        self.map_sources().filter(|source| !source.is_bounded).map(|source| &*source.map)
    }

    /// Its sources that follow a map, or read one once.
    pub fn map_sources(&self) -> impl Iterator<Item = &Follow> {
        self.graph.nodes.iter().filter_map(|node| if let Role::Follow(it) = &node.role { Some(it) } else { None })
    }

    /// The maps that its sinks write, without that of its dead letters.
    pub fn written_maps(&self) -> impl Iterator<Item = &str> {
        self.graph.nodes.iter().filter_map(|node| match &node.role {
            Role::MapSink { map, .. } if !map.is_empty() => Some(map.as_str()),
            _ => None,
        })
    }
}

/// The savepoint that a pipeline was launched from. Its URL may hold secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreRow {
    pub url: String,
    /// The cut that was verified at the launch.
    pub launch: u64,
    pub epoch: u64,
    pub may_drop: bool,
}

/// A pipeline's schedule of checkpoints. Its directory may hold secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckpointsRow {
    pub directory: String,
    pub interval_ms: u64,
    pub keep: u32,
}

/// The row `pipeline-ids`. Ids are never issued twice.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct IdsRow {
    next: u32,
    #[serde(flatten)]
    extra: Extra,
}

impl Row for PipelineRow {}
impl Row for IdsRow {}

/// What a member reports about its code.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Capabilities {
    /// The kinds of pipeline that it can run.
    pub pipelines: Vec<String>,
}

impl Capabilities {
    fn of(member: &MemberRow) -> Capabilities {
        member.extra.get(CAPABILITIES).and_then(|json| Capabilities::deserialize(json).ok()).unwrap_or_default()
    }

    /// As extra fields of a member's row.
    pub fn to_extra(&self) -> Extra {
        Extra::from_iter(serde_json::to_value(self).map(|json| (CAPABILITIES.to_owned(), json)))
    }
}

/// The pipelines of a grid.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pipelines {
    rows: BTreeMap<String, Versioned<PipelineRow>>,
    ids: Option<Versioned<IdsRow>>,
}

impl Pipelines {
    /// Applies a meta row if it belongs to pipelines.
    pub(super) fn set(&mut self, key: &str, revision: u64, bytes: Option<&[u8]>) -> Result<()> {
        if let Some(name) = key.strip_prefix(PREFIX) {
            put(&mut self.rows, name.to_owned(), read(key, revision, bytes)?);
        } else if key == IDS {
            self.ids = read(key, revision, bytes)?;
        }
        Ok(())
    }

    pub fn get(&self, name: &str) -> Option<&Versioned<PipelineRow>> {
        self.rows.get(name)
    }

    pub fn all(&self) -> impl Iterator<Item = &Versioned<PipelineRow>> {
        self.rows.values()
    }

    /// Whether a pipeline has ever been launched.
    pub fn were_used(&self) -> bool {
        self.ids.is_some()
    }

    /// Whether an id belonged to a pipeline that was cancelled. An id is issued together with its pipeline's row, so
    /// a view that is out of date never takes a live id for a cancelled one.
    pub fn is_cancelled(&self, id: u32) -> bool {
        self.ids.as_ref().is_some_and(|ids| id < ids.row.next) && !self.all().any(|each| each.row.ids.contains(&id))
    }
}

impl MetaView {
    /// Whether a member can run every unfinished pipeline that some member which `counts` can run.
    pub(super) fn runs_pipelines(&self, member: &MemberRow, counts: impl Fn(NodeId) -> bool) -> bool {
        let can_run = |member: &MemberRow, kind: &String| Capabilities::of(member).pipelines.contains(kind);
        let others = || self.data_members().filter(|other| counts(other.node));
        let mut unfinished = self.pipelines.all().filter(|each| each.row.state != PipelineState::Finished);
        unfinished.all(|each| can_run(member, &each.row.kind) || !others().any(|other| can_run(other, &each.row.kind)))
    }

    /// The members without data that take work and can run a kind of pipeline.
    pub fn readers_of<'a>(&'a self, kind: &'a String) -> impl Iterator<Item = NodeId> + 'a {
        self.offered_without_data().filter(|row| Capabilities::of(row).pipelines.contains(kind)).map(|row| row.node)
    }
}

pub(super) fn change<R: Row>(key: String, revision: Option<u64>, row: Option<&R>) -> Result<RowChange> {
    let condition = revision.map_or(Condition::Absent, Condition::Revision);
    Ok(RowChange { key, condition, value: row.map(R::encode).transpose()? })
}

/// Adds a pipeline and issues as many ids as `row.ids` spans. No changes if it exists with this kind and arguments.
///
/// # Errors
/// `ConditionFailed` when the name is taken; `Overloaded` at the limit.
pub fn launch(view: &MetaView, row: &PipelineRow) -> Result<Vec<RowChange>> {
    let name = &row.name;
    if let Some(Versioned { row: present, .. }) = view.pipelines.get(name) {
        if (&present.kind, &present.arguments) == (&row.kind, &row.arguments) {
            return Ok(Vec::new());
        }
        let what = format!("a pipeline {name:?} exists with another kind or other arguments");
        let remedy = format!("choose another name, or run `keystead pipeline cancel {name}` first");
        return Err(Error::new(Code::ConditionFailed, what).remedy(remedy));
    }
    let issuer = view.pipelines.ids.as_ref();
    let mut ids = issuer.map(|ids| ids.row.clone()).unwrap_or_default();
    let first = ids.next;
    let end = first.checked_add(row.ids.len() as u32).filter(|_| view.pipelines.rows.len() < MAX_PIPELINES);
    ids.next = end.ok_or_else(|| {
        Error::new(Code::Overloaded, format!("a grid holds at most {MAX_PIPELINES} pipelines"))
            .remedy("cancel pipelines that have finished")
    })?;
    let shards = Some(view.shards_at_launch()).filter(|shards| *shards != view.first_partitions());
    let row = PipelineRow { ids: first..ids.next, shards, ..row.clone() };
    Ok(vec![
        crate::partitions::guard(view)?,
        change(format!("{PREFIX}{name}"), None, Some(&row))?,
        change(IDS.to_owned(), issuer.map(|ids| ids.revision), Some(&ids))?,
    ])
}

/// Replaces a pipeline's row, or deletes it.
pub fn replace(present: &Versioned<PipelineRow>, row: Option<&PipelineRow>) -> Result<Vec<RowChange>> {
    Ok(vec![change(format!("{PREFIX}{}", present.row.name), Some(present.revision), row)?])
}

/// Stores a pipeline under the name of `row`. That cancels the pipeline which has the name.
pub fn rename(view: &MetaView, present: &Versioned<PipelineRow>, row: &PipelineRow) -> Result<Vec<RowChange>> {
    let revision = view.pipelines.get(&row.name).map(|old| old.revision);
    Ok([replace(present, None)?, vec![change(format!("{PREFIX}{}", row.name), revision, Some(row))?]].concat())
}

#[cfg(test)]
pub(crate) mod tests;
