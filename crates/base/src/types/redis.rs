//! How Redis commands and their data appear among the grid's types.
//!
//! [`Op`] and [`ValueCodec`] are released and cannot grow. So a batch of commands travels as a task with a reserved
//! name, and a collection is a MessagePack value with a reserved schema number.

use super::{KeyCodec, MapDescriptor, MapSpec, Op, TaskPayload, ValueCodec};
use bytes::Bytes;

/// The map that holds the keys.
pub const MAP: &str = "redis";
/// The task name of a batch that may write.
pub const WRITE_BATCH: &str = "keystead.redis";
/// The task name of a batch that only reads.
pub const READ_BATCH: &str = "keystead.redis-read";
/// The grid's format version from which Redis commands run.
pub const FORMAT_VERSION: u32 = 2;

/// The map as its first use creates it.
pub fn map_spec() -> MapSpec {
    MapSpec::new(MAP, KeyCodec::Bytes, ValueCodec::Bytes)
}

/// A batch or its reply as a payload. gRPC accepts only two codecs there, and never looks inside.
pub fn payload(data: Vec<u8>) -> TaskPayload {
    TaskPayload { codec: ValueCodec::Msgpack, data: data.into() }
}

impl Op {
    /// The encoded units, and whether they may write, if this is a batch of Redis commands.
    #[doc(hidden)]
    pub fn redis_batch(&self) -> Option<(&Bytes, bool)> {
        let (Op::Task { name, payload, .. } | Op::PartitionTask { name, payload, .. }) = self else { return None };
        (name == WRITE_BATCH || name == READ_BATCH).then_some((&payload.data, name == WRITE_BATCH))
    }
}

impl MapDescriptor {
    /// Whether this is the map `redis` with its own codecs. It then takes values of every codec.
    #[doc(hidden)]
    pub fn takes_any_codec(&self) -> bool {
        (self.key_codec, self.value_codec) == (KeyCodec::Bytes, ValueCodec::Bytes) && self.name == MAP
    }

    /// The codec in which tasks write Rust values.
    #[doc(hidden)]
    pub fn typed_codec(&self) -> ValueCodec {
        if self.takes_any_codec() { ValueCodec::Msgpack } else { self.value_codec }
    }
}
