//! How Redis commands and their data appear among the grid's types.
//!
//! Commands travel as a [`RedisBatch`]. A collection is stored as a MessagePack value with a reserved schema number.

use super::footprint::{Access, Argument, Footprint, Keys};
use super::{KeyCodec, MapDescriptor, MapSpec, Slot, ValueCodec};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The map that holds the keys.
pub const MAP: &str = "redis";

/// The number of databases.
pub const DATABASES: u8 = 16;

/// The schema number that marks the maps of the other databases than 0, and that of the settings. A user's map may
/// have one of their names.
pub const OWN_SCHEMA: u32 = 6_379_000;

/// The map that holds a database's keys.
pub fn map_of(database: u8) -> String {
    if database == 0 { MAP.to_owned() } else { format!("{MAP}-db{database}") }
}

/// The map of database 0, as its first use creates it.
pub fn map_spec() -> MapSpec {
    MapSpec::new(MAP, KeyCodec::Bytes, ValueCodec::Bytes)
}

/// Redis commands for one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RedisBatch {
    /// Where it runs, and the slots that it may touch.
    pub scope: Scope,
    /// The database of its keys.
    pub database: u8,
    /// Whether its commands may write.
    pub writes: bool,
    /// Whether the leader may pass over a unit, with an empty answer, and go on with those of other slots.
    pub defers: bool,
    /// The encoded units.
    pub units: Bytes,
}

/// The slots of a [`RedisBatch`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Scope {
    /// The slot of this key.
    Key(Bytes),
    /// The first and the last slot of a partition.
    Slots(Slot, Slot),
}

impl RedisBatch {
    /// A batch as a gRPC client sends it: writes to one key of database 0, in order.
    pub fn for_key(key: Bytes, units: Bytes) -> Self {
        RedisBatch { scope: Scope::Key(key), database: 0, writes: true, defers: false, units }
    }

    #[inline]
    pub(super) fn footprint(&self) -> Footprint<'_> {
        let keys = match &self.scope {
            Scope::Key(key) => Keys::SlotOf(key),
            Scope::Slots(first, _) => Keys::Partition(*first),
        };
        let access = if self.writes { Access::Write } else { Access::Read };
        Footprint { name: "redis", map: Some(MAP), keys, access, argument: Argument::Opaque(self.units.len()) }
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
