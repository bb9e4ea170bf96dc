//! How Redis commands and their data appear among the grid's types.
//!
//! [`Op`] and [`ValueCodec`] are released and cannot grow. So between processes a [`RedisBatch`] is a task with a
//! reserved name, and a collection is a MessagePack value with a reserved schema number.

use super::footprint::{Access, Argument, Footprint, Keys};
use super::{KeyCodec, MapDescriptor, MapSpec, Op, Operation, Slot, TaskPayload, ValueCodec};
use bytes::Bytes;

/// The map that holds the keys.
pub const MAP: &str = "redis";
/// The task name of a batch that may write.
pub const WRITE_BATCH: &str = "keystead.redis";
/// The task name of a batch that only reads.
pub const READ_BATCH: &str = "keystead.redis-read";
/// The grid's format version from which Redis commands run.
pub const FORMAT_VERSION: u32 = 2;

/// The number of databases.
pub const DATABASES: u8 = 16;

/// The schema number that marks the maps of the other databases than 0, and that of the settings. Earlier releases let
/// users give these names to maps of their own.
pub const OWN_SCHEMA: u32 = 6_379_000;

/// The map that holds a database's keys.
pub fn map_of(database: u8) -> String {
    if database == 0 { MAP.to_owned() } else { format!("{MAP}-db{database}") }
}

/// The map of database 0, as its first use creates it.
pub fn map_spec() -> MapSpec {
    MapSpec::new(MAP, KeyCodec::Bytes, ValueCodec::Bytes)
}

/// A batch or its reply as a payload. gRPC accepts only two codecs there, and never looks inside.
pub fn payload(data: Vec<u8>) -> TaskPayload {
    TaskPayload { codec: ValueCodec::Msgpack, data: data.into() }
}

/// Redis commands for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RedisBatch {
    /// Where it runs, and the slots that it may touch.
    pub scope: Scope,
    /// Whether its commands may write.
    pub writes: bool,
    /// The encoded units.
    pub units: TaskPayload,
    /// The id for cancellation; 0 if it cannot be cancelled.
    pub id: u64,
}

/// The slots of a [`RedisBatch`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scope {
    /// The slot of this key. Clients send such batches through the `Tasks` service.
    Key(Bytes),
    /// The first and the last slot of a partition.
    Slots(Slot, Slot),
}

impl RedisBatch {
    /// The id of a batch whose sender takes an empty answer to mean that the unit is deferred. Senders of release 0.1.1
    /// do not, and its leaders ignore the id.
    pub const DEFERRING: u64 = u64::MAX;

    /// Whether the leader may pass over a unit and go on with those of other slots.
    pub fn defers(&self) -> bool {
        self.id == RedisBatch::DEFERRING
    }

    /// Turns a task with a reserved name into a batch, and wraps any other operation.
    #[inline]
    pub(super) fn recognise(op: Op) -> Operation {
        let is_reserved = |name: &str| name == WRITE_BATCH || name == READ_BATCH;
        let (name, scope, units, id) = match op {
            Op::Task { name, key, payload, id } if is_reserved(&name) => (name, Scope::Key(key), payload, id),
            Op::PartitionTask { name, slots: (first, last), payload, id } if is_reserved(&name) => {
                (name, Scope::Slots(first, last), payload, id)
            }
            op => return Operation::Basic(op),
        };
        Operation::Redis(RedisBatch { scope, writes: name == WRITE_BATCH, units, id })
    }

    /// The task that stands for this batch between processes.
    pub fn into_task(self) -> Op {
        let RedisBatch { scope, writes, units: payload, id } = self;
        let name = if writes { WRITE_BATCH } else { READ_BATCH }.to_owned();
        match scope {
            Scope::Key(key) => Op::Task { name, key, payload, id },
            Scope::Slots(first, last) => Op::PartitionTask { name, slots: (first, last), payload, id },
        }
    }

    #[inline]
    pub(super) fn footprint(&self) -> Footprint<'_> {
        let (name, keys) = match &self.scope {
            Scope::Key(key) => ("task", Keys::SlotOf(key)),
            Scope::Slots(first, _) => ("partition_task", Keys::Partition(*first)),
        };
        let access = if self.writes { Access::Write } else { Access::Read };
        Footprint { name, map: Some(MAP), keys, access, argument: Argument::Opaque(self.units.data.len()) }
    }
}

impl MapDescriptor {
    /// Whether the map holds the keys of a Redis database.
    #[doc(hidden)]
    pub fn is_redis_database(&self) -> bool {
        self.name == MAP || self.schema == OWN_SCHEMA && (1..DATABASES).any(|number| map_of(number) == self.name)
    }

    /// Whether this is the map of a Redis database, with its own codecs. It then takes values of every codec.
    #[doc(hidden)]
    pub fn takes_any_codec(&self) -> bool {
        (self.key_codec, self.value_codec) == (KeyCodec::Bytes, ValueCodec::Bytes) && self.is_redis_database()
    }

    /// The codec in which tasks write Rust values.
    #[doc(hidden)]
    pub fn typed_codec(&self) -> ValueCodec {
        if self.takes_any_codec() { ValueCodec::Msgpack } else { self.value_codec }
    }
}
