//! What the grid and the operator of a [`Role::Follow`](super::Role::Follow) share.

use super::{Code, MapCodec, Operator, StateSpec, StateView, varint};
use crate::KeyFormat;
use crate::error::{Error, ErrorKind, Result};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// By their numbers in a stored version.
const CODECS: [MapCodec; 5] = [MapCodec::Bytes, MapCodec::Utf8, MapCodec::Json, MapCodec::Msgpack, MapCodec::I64];

/// How a source follows a map.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Follow {
    /// The map's name.
    pub map: String,
    /// Set if the map is an append-only table with this many shards. Removals are then no changes.
    pub shards: Option<u32>,
    /// A map without changes for this long stops holding the watermark back.
    pub idle_after_ms: Option<u64>,
    /// While no change is waiting, the watermark follows the clock at this distance.
    pub clock_lag_ms: Option<u64>,
    /// It emits each entry once and ends, instead of following changes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_bounded: bool,
}

impl Follow {
    /// Follows every change of a map.
    pub fn of(map: &str) -> Self {
        Follow { map: map.to_owned(), ..Follow::default() }
    }

    /// The node's only state, in which the grid keeps what the source has emitted.
    pub fn state(&self) -> StateSpec {
        let kind = match self.shards {
            _ if self.is_bounded => "scanned-slots/1",
            Some(_) => "followed-sequences/1",
            None => "followed-entries/1",
        };
        StateSpec { name: "followed".to_owned(), kind: kind.to_owned(), key: Some(KeyFormat::Bytes) }
    }

    /// The node's code. A query of its state gets only sizes, because a role on a pipeline is none on the map.
    pub fn code(create: impl Fn() -> Box<dyn Operator> + Send + Sync + 'static) -> Code {
        let size: StateView =
            Arc::new(|rows, _| Ok(rows.first().map(|(_, value)| rmp_serde::to_vec(&value.len())).transpose()?));
        Code::Operator { create: Arc::new(create), views: vec![size] }
    }
}

/// A change of one entry: the payload of each record that the operator gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct EntryChange<'a> {
    /// The entry's key.
    pub key: &'a [u8],
    /// The value that the source emitted last for this key.
    pub old: Option<(MapCodec, &'a [u8])>,
    /// `None` if the entry was removed.
    pub new: Option<(MapCodec, &'a [u8])>,
}

impl<'a> EntryChange<'a> {
    /// One version of an entry, as it is stored: codec (1) | data.
    pub fn version(codec: MapCodec, data: &[u8]) -> Vec<u8> {
        [&[CODECS.iter().take_while(|known| **known != codec).count() as u8], data].concat()
    }

    /// Appends the payload for two versions. That of a missing entry is empty.
    pub fn write(payload: &mut Vec<u8>, key: &[u8], old: &[u8], new: &[u8]) {
        [key, old, new].into_iter().for_each(|part| varint::put_bytes(payload, part));
    }

    /// Reads a record's payload.
    pub fn read(mut payload: &'a [u8]) -> Result<Self> {
        let version = |bytes: &'a [u8]| match bytes.split_first() {
            Some((codec, data)) => Some(Some((*CODECS.get(usize::from(*codec))?, data))),
            None => Some(None),
        };
        let mut next = || varint::take_bytes(&mut payload);
        let mut read = || Some(EntryChange { key: next()?, old: version(next()?)?, new: version(next()?)? });
        read().ok_or_else(|| Error::new(ErrorKind::Fatal, "a change of a map's entry is damaged"))
    }
}

#[cfg(test)]
mod tests {
    use super::super::Role;
    use super::*;

    #[test]
    fn the_stored_forms_keep_their_bytes() {
        assert_eq!(EntryChange::version(MapCodec::Json, b"{}"), b"\x02{}");
        assert_eq!(EntryChange::version(MapCodec::Bytes, b""), b"\x00");
        let stored = r#"{"role":"follow","map":"m","shards":2,"idle_after_ms":null,"clock_lag_ms":5}"#;
        let role = Role::Follow(Follow { shards: Some(2), clock_lag_ms: Some(5), ..Follow::of("m") });
        assert_eq!(serde_json::to_string(&role).unwrap(), stored);
        assert_eq!(serde_json::from_str::<Role>(stored).unwrap(), role);
    }
}
