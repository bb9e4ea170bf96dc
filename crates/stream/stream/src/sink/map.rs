//! The sink that writes a stream of (key, value) to a map of the grid.

use super::IntoSink;
use crate::chain::Encode;
use crate::collector::Data;
use crate::engine::{Code, Kind, MapCodec, Role, Routing};
use crate::error::Result;
use crate::key::Key;
use crate::map_value;
use crate::stream::Stream;

/// Writes a stream of `(key, value)` to a map, exactly once. The map is created at the launch if it is missing.
#[derive(Clone, Debug)]
pub struct ToMap {
    map: String,
    codec: MapCodec,
}

impl ToMap {
    /// Writes to the map with this name. Values are MessagePack with field names, which typed maps read.
    pub fn new(map: impl Into<String>) -> Self {
        ToMap { map: map.into(), codec: MapCodec::Msgpack }
    }

    /// Chooses another codec. `Utf8` takes text, `I64` integers, and `Bytes` text or `Vec<u8>`.
    #[must_use]
    pub fn codec(self, codec: MapCodec) -> Self {
        ToMap { codec, ..self }
    }

    /// Takes a stream of `(key, Option<value>)` instead, in which `None` deletes the entry.
    pub fn deleting(self) -> ToMapDeleting {
        ToMapDeleting(self)
    }

    fn add<K: Key, T: Data>(self, uid: &str, stream: &Stream<T>, encode: impl Encode<T>) {
        let pipeline = stream.pipeline();
        if self.map.is_empty() {
            pipeline.refuse_stage(uid, "the map's name is empty", "pass a name to ToMap::new");
        }
        let label = format!("map {:?}", self.map);
        let role = Role::MapSink { map: self.map, key: K::FORMAT, codec: self.codec };
        let node = pipeline.add_node(uid, label, role, Vec::new(), Box::new(|_, _| Code::BuiltIn));
        stream.send_as(node, Routing::Keyed, encode);
    }
}

/// A [`ToMap`] that also deletes entries; see [`ToMap::deleting`].
#[derive(Clone, Debug)]
pub struct ToMapDeleting(ToMap);

impl<K: Key + Data, V: Data> IntoSink<(K, V), ()> for ToMap {
    fn attach(self, uid: &str, stream: &Stream<(K, V)>) {
        let codec = self.codec;
        self.add::<K, _>(uid, stream, move |entry: &(K, V), key: &mut Vec<u8>, value: &mut Vec<u8>| {
            entry.0.write(key);
            map_value::encode(codec, &entry.1, value)
        });
    }
}

impl<K: Key + Data, V: Data> IntoSink<(K, Option<V>), ()> for ToMapDeleting {
    fn attach(self, uid: &str, stream: &Stream<(K, Option<V>)>) {
        let changes = Changes(self.0.codec);
        self.0.add::<K, _>(uid, stream, changes);
    }
}

struct Changes(MapCodec);

impl<K: Key, V: Data> Encode<(K, Option<V>)> for Changes {
    fn kind(&self, change: &(K, Option<V>)) -> Kind {
        if change.1.is_some() { Kind::Insert } else { Kind::Delete }
    }

    fn encode(&self, change: &(K, Option<V>), key: &mut Vec<u8>, payload: &mut Vec<u8>) -> Result<()> {
        change.0.write(key);
        change.1.as_ref().map_or(Ok(()), |value| map_value::encode(self.0, value, payload))
    }
}
