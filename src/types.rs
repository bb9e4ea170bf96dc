//! The grid's basic types: identifiers, slots, hybrid time, self-describing values, requests and replies. Plain data
//! and pure functions, without I/O, clocks or randomness.

pub use keystead_base::types::{
    AckLevel, Codec, Condition, Cursor, Eviction, GridId, GroupId, HybridTime, Incarnation, JobId, JobInfo, JobState,
    JobStep, Json, KeyCodec, MAX_ABANDONED_RANGES, MAX_AHEAD_MS, MAX_TTL_MS, MapDescriptor, MapId, MapOptions, MapSpec,
    Msgpack, NodeId, NumberRange, Numbers, Op, PartitionId, Plain, Position, ReadLevel, RemovalCause, ReplicaId, Reply,
    ReplyBody, Request, RunId, SLOTS, Schema, Served, SessionId, SessionStamp, Slot, SlotSet, StoredValue, Target,
    TaskPayload, Value, ValueCodec, WatchEvent, WatchKeys, WatchKind, WatchMessage, WatchRequest, WatchStart,
    WatchToken, affinity_of, check_ttl, msgpack, read_value, rewrite_value, slot_of, whole_ms, write_value,
};

pub(crate) use keystead_base::types::*;
