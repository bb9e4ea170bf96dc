//! The JSON of maps, jobs, members, partitions and moves, as both the REST API and the command line print it.
//!
//! Scripts rely on the keys: add keys, but change none.

use crate::report::{MemberInfo, MemberState, MoveInfo, MoveStep, PartitionInfo, ReplicaInfo, ReplicaState};
use keystead_base::types::{JobInfo, JobState, MapDescriptor, ReplicaId};
use serde::Serialize;
use std::borrow::Cow;

/// A map and its options.
#[derive(Debug, Serialize)]
pub struct MapView<'a> {
    id: u32,
    name: &'a str,
    keys: &'static str,
    values: &'static str,
    schema: u32,
    ttl_ms: u64,
    max_entries: u64,
    max_bytes: u64,
    eviction: &'static str,
    replicated: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    entries: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    bytes: Option<u64>,
}

impl<'a> MapView<'a> {
    /// The map without its size.
    pub fn of(map: &'a MapDescriptor) -> Self {
        MapView {
            id: map.id.0,
            name: &map.name,
            keys: map.key_codec.name(),
            values: map.value_codec.name(),
            schema: map.schema,
            ttl_ms: map.options.ttl_ms,
            max_entries: map.options.max_entries,
            max_bytes: map.options.max_bytes,
            eviction: map.options.eviction.name(),
            replicated: map.options.replicated,
            entries: None,
            bytes: None,
        }
    }

    /// Adds the map's size.
    #[must_use]
    pub fn with_size(self, entries: u64, bytes: u64) -> Self {
        MapView { entries: Some(entries), bytes: Some(bytes), ..self }
    }
}

/// A background task without its outcome, which the REST API and the command line show differently.
#[derive(Debug, Serialize)]
pub struct JobView<'a> {
    id: String,
    name: &'a str,
    key: Cow<'a, str>,
    state: JobState,
    progress: f64,
    text: &'a str,
    attempt: u32,
    node: Option<String>,
    cancelling: bool,
    submitted_ms: u64,
    begun_ms: Option<u64>,
    ended_ms: Option<u64>,
    deadline_ms: u64,
}

impl<'a> JobView<'a> {
    /// The job, with 0 as the time of a start or an end that is still to come.
    pub fn of(job: &'a JobInfo) -> Self {
        JobView {
            id: job.id.to_string(),
            name: &job.name,
            key: String::from_utf8_lossy(&job.key),
            state: job.state,
            progress: f64::from(job.permille) / 1000.0,
            text: &job.text,
            attempt: job.attempt,
            node: job.node.map(|node| node.to_string()),
            cancelling: job.cancelling,
            submitted_ms: job.submitted_ms,
            begun_ms: Some(job.begun_ms),
            ended_ms: Some(job.ended_ms),
            deadline_ms: job.deadline_ms,
        }
    }

    /// Shows those times as `null` instead, as the REST API does.
    #[must_use]
    pub fn with_null_times(self) -> Self {
        let known = |time: Option<u64>| time.filter(|ms| *ms != 0);
        JobView { begun_ms: known(self.begun_ms), ended_ms: known(self.ended_ms), ..self }
    }
}

/// Whether a member's drain is complete. [`MemberState`] has no variant for this.
pub fn is_drained(member: &MemberInfo) -> bool {
    member.state == MemberState::Draining && member.replicas == 0 && member.leaders == 0
}

/// A member of the grid.
#[derive(Debug, Serialize)]
pub struct MemberView<'a> {
    name: &'a str,
    id: String,
    address: &'a str,
    zone: Option<&'a str>,
    state: MemberState,
    drained: bool,
    leaders: u32,
    replicas: u32,
    trouble: Option<&'a str>,
    tasks: &'a [String],
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    no_data: bool,
}

impl<'a> MemberView<'a> {
    /// The member.
    pub fn of(member: &'a MemberInfo) -> Self {
        MemberView {
            name: &member.name,
            id: member.id.to_string(),
            address: &member.address,
            zone: member.zone.as_deref(),
            state: member.state,
            drained: is_drained(member),
            leaders: member.leaders,
            replicas: member.replicas,
            trouble: member.trouble.as_deref(),
            tasks: &member.tasks,
            no_data: false,
        }
    }

    /// Says whether it was started with `--no-data`.
    #[must_use]
    pub fn without_data(self, no_data: bool) -> Self {
        MemberView { no_data, ..self }
    }
}

/// A partition and its replicas.
#[derive(Debug, Serialize)]
pub struct PartitionView<'a> {
    id: u32,
    first_slot: u16,
    last_slot: u16,
    leader: Option<&'a str>,
    replicas: Vec<ReplicaView<'a>>,
    term: u64,
    applied: u64,
    rows: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    bytes: Option<u64>,
    under_replicated: u32,
    parked: bool,
}

#[derive(Debug, Serialize)]
struct ReplicaView<'a> {
    replica: ReplicaId,
    node: String,
    name: &'a str,
    state: ReplicaState,
}

impl<'a> PartitionView<'a> {
    /// The partition without its bytes.
    pub fn of(partition: &'a PartitionInfo) -> Self {
        let replica = |replica: &'a ReplicaInfo| ReplicaView {
            replica: replica.replica,
            node: replica.node.to_string(),
            name: &replica.name,
            state: replica.state,
        };
        PartitionView {
            id: partition.id.0,
            first_slot: partition.first_slot,
            last_slot: partition.last_slot,
            leader: partition.leader.as_deref(),
            replicas: partition.replicas.iter().map(replica).collect(),
            term: partition.term,
            applied: partition.applied,
            rows: partition.rows,
            bytes: None,
            under_replicated: partition.under_replicated,
            parked: partition.parked,
        }
    }

    /// The partition with its bytes, as the REST API shows it.
    pub fn with_bytes(partition: &'a PartitionInfo) -> Self {
        PartitionView { bytes: Some(partition.bytes), ..Self::of(partition) }
    }
}

/// A move of a partition's replicas.
#[derive(Debug, Serialize)]
pub struct MoveView<'a> {
    partition: u32,
    why: &'static str,
    coming: &'a [String],
    leaving: &'a [String],
    from: Option<&'a str>,
    step: MoveStep,
    bytes_done: u64,
    bytes_total: u64,
    bytes_per_second: u64,
    seconds_left: Option<u64>,
    paused: bool,
}

impl<'a> MoveView<'a> {
    /// The move.
    pub fn of(one: &'a MoveInfo) -> Self {
        MoveView {
            partition: one.partition.0,
            why: one.why.name(),
            coming: &one.coming,
            leaving: &one.leaving,
            from: one.from.as_deref(),
            step: one.step,
            bytes_done: one.bytes.0,
            bytes_total: one.bytes.1,
            bytes_per_second: one.rate,
            seconds_left: one.seconds_left(),
            paused: one.paused,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keystead_base::types::{JobId, KeyCodec, MapId, MapOptions, NodeId, PartitionId, TaskPayload, ValueCodec};
    use keystead_meta::MoveReason;
    use serde_json::json;

    #[test]
    fn a_map_has_a_size_only_if_it_is_given() {
        let options = MapOptions { ttl_ms: 5, max_entries: 6, max_bytes: 7, ..MapOptions::default() };
        let (key_codec, value_codec) = (KeyCodec::I64, ValueCodec::Json);
        let map = MapDescriptor { id: MapId(3), name: "m".to_owned(), key_codec, value_codec, schema: 4, options };
        let mut expected = json!({
            "id": 3, "name": "m", "keys": "i64", "values": "json", "schema": 4, "ttl_ms": 5, "max_entries": 6,
            "max_bytes": 7, "eviction": "none", "replicated": false,
        });
        assert_eq!(json!(MapView::of(&map)), expected);
        (expected["entries"], expected["bytes"]) = (8.into(), 9.into());
        assert_eq!(json!(MapView::of(&map).with_size(8, 9)), expected);
    }

    #[test]
    fn a_running_job_ends_at_zero_or_null() {
        let job = JobInfo {
            id: JobId(0x1f),
            name: "rebuild".to_owned(),
            key: "k".into(),
            payload: TaskPayload { codec: ValueCodec::Json, data: "null".into() },
            state: JobState::Running,
            attempt: 2,
            node: Some(NodeId(7)),
            permille: 250,
            text: "busy".to_owned(),
            submitted_ms: 10,
            begun_ms: 11,
            ended_ms: 0,
            deadline_ms: 12,
            cancelling: false,
            outcome: None,
        };
        let mut expected = json!({
            "id": "000000000000001f", "name": "rebuild", "key": "k", "state": "running", "progress": 0.25,
            "text": "busy", "attempt": 2, "node": "0000000000000007", "cancelling": false, "submitted_ms": 10,
            "begun_ms": 11, "ended_ms": 0, "deadline_ms": 12,
        });
        assert_eq!(json!(JobView::of(&job)), expected);
        expected["ended_ms"] = json!(null);
        assert_eq!(json!(JobView::of(&job).with_null_times()), expected);
    }

    #[test]
    fn a_move_has_its_progress() {
        let one = MoveInfo {
            partition: PartitionId(2),
            why: MoveReason::Drained,
            coming: vec!["n3".to_owned()],
            leaving: vec!["n1".to_owned()],
            from: Some("n2".to_owned()),
            step: MoveStep::Copying,
            bytes: (30, 90),
            rate: 20,
            paused: false,
        };
        let expected = json!({
            "partition": 2, "why": "drained", "coming": ["n3"], "leaving": ["n1"], "from": "n2", "step": "copying",
            "bytes_done": 30, "bytes_total": 90, "bytes_per_second": 20, "seconds_left": 3, "paused": false,
        });
        assert_eq!(json!(MoveView::of(&one)), expected);
    }
}
