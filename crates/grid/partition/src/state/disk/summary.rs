//! What a flush stores beside the rows, so that a start need not read them: the log position, and the sizes.
//!
//! The format is a version byte, and then [`Summary`] as MessagePack. A flush is not fuzzy, so both are exact.

use super::super::State;
use super::super::checkpoint::{Position, decode_meta, encode_meta};
use super::super::indexes::MapSize;
use super::OnDisk;
use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{MapId, msgpack};
use keystead_storage::lsm::Tree;
use serde::{Deserialize, Serialize};

const VERSION: u8 = 1;

#[derive(Serialize, Deserialize)]
pub(super) struct Summary {
    /// As a backend's checkpoint has it.
    position: Bytes,
    rows: u64,
    bytes: u64,
    expiring: u64,
    /// Id, entries and bytes.
    maps: Vec<(u32, u64, u64)>,
    /// Id, the slot number of a shard's own rows, entries and bytes.
    pipelines: Vec<(u32, Option<u16>, u64, u64)>,
}

impl Summary {
    pub(super) fn of(state: &State, disk: &OnDisk) -> Self {
        let pipelines = state.indexes.pipelines.iter();
        Summary {
            position: encode_meta(&state.position, 0),
            rows: disk.rows,
            bytes: disk.bytes,
            expiring: disk.expiring,
            maps: state.indexes.map_sizes().map(|(map, size)| (map.0, size.entries, size.bytes)).collect(),
            pipelines: pipelines.map(|((id, own), size)| (*id, *own, size.entries, size.bytes)).collect(),
        }
    }

    pub(super) fn encode(&self) -> Result<Bytes> {
        let mut out = vec![VERSION];
        let encoded = rmp_serde::encode::write(&mut out, self);
        encoded.map_err(|error| Error::internal(format!("cannot encode the summary of a flush: {error}")))?;
        Ok(out.into())
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self> {
        let bad = |what: String| Error::new(Code::UnknownFormat, format!("cannot read a partition on disk: {what}"));
        let body = bytes.strip_prefix(&[VERSION]).ok_or_else(|| bad(format!("version {:?}", bytes.first())))?;
        msgpack::from_slice(body).map_err(|error| bad(error.to_string()))
    }

    pub(super) fn position(&self) -> Result<Position> {
        decode_meta(&self.position)
    }

    /// Completes a state that has the kept rows.
    pub(super) fn restore(self, state: &mut State, tree: Tree) {
        let size = |entries, bytes| MapSize { entries, bytes };
        state.indexes.maps = self.maps.iter().map(|it| (MapId(it.0), size(it.1, it.2))).collect();
        state.indexes.pipelines = self.pipelines.iter().map(|it| ((it.0, it.1), size(it.2, it.3))).collect();
        let Summary { rows, bytes, expiring, .. } = self;
        state.disk = Some(Box::new(OnDisk { tree, rows, bytes, expiring, has_checkpoint: false }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_summary_has_golden_bytes() {
        let (maps, pipelines) = (vec![(4, 5, 6)], vec![(7, None, 8, 9), (7, Some(0xFFFF), 1, 300)]);
        let summary = Summary { position: Bytes::from_static(b"at"), rows: 1, bytes: 2, expiring: 3, maps, pipelines };
        let golden = b"\x01\x96\xc4\x02at\x01\x02\x03\x91\x93\x04\x05\x06\x92\x94\x07\xc0\x08\x09\x94\x07\xcd\xff\xff\x01\xcd\x01\x2c";
        assert_eq!(&summary.encode().unwrap()[..], golden);
        assert_eq!(&Summary::decode(golden).unwrap().encode().unwrap()[..], golden);
        assert_eq!(Summary::decode(b"\x02").err().map(|error| error.code), Some(Code::UnknownFormat));
    }
}
