//! Types for watching a map: requests, events and resume tokens. Golden tests pin the token's encoding.
//!
//! A token holds the map and a [`Position`] per partition, but no peer or replica, so any replica can resume from it,
//! also after failovers and moves.

use crate::error::{Code, Error, Result};
use crate::types::{Incarnation, MapId, NodeId, PartitionId, Value};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Why a map entry was removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[repr(u8)]
pub enum RemovalCause {
    /// A command deleted it.
    Deleted = 0,
    /// It expired.
    Expired = 1,
    /// Its map had reached a limit.
    Evicted = 2,
}

impl RemovalCause {
    /// The cause with this number.
    pub fn from_number(number: u8) -> Option<Self> {
        [Self::Deleted, Self::Expired, Self::Evicted].into_iter().find(|cause| *cause as u8 == number)
    }

    /// Its name, as JSON spells it.
    pub fn name(self) -> &'static str {
        match self {
            RemovalCause::Deleted => "deleted",
            RemovalCause::Expired => "expired",
            RemovalCause::Evicted => "evicted",
        }
    }
}

/// The keys of a map to watch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum WatchKeys {
    /// All.
    #[default]
    All,
    /// Those that start with these bytes.
    Prefix(Bytes),
    /// One.
    Key(Bytes),
}

/// Where a watch begins.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum WatchStart {
    /// With future changes only.
    #[default]
    Now,
    /// With the existing entries, then the changes.
    Snapshot,
    /// Where another watch of the map ended.
    Token(WatchToken),
}

/// A request to watch a map's changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WatchRequest {
    /// The map.
    pub map: String,
    /// Which keys.
    pub keys: WatchKeys,
    /// The affinity that the writes used, if any.
    pub affinity: Option<Bytes>,
    /// Where it begins.
    pub start: WatchStart,
    /// If a position is compacted, restart that partition from its current entries (after a [`WatchKind::Reset`])
    /// instead of failing with `Compacted`.
    pub resnapshot: bool,
}

/// A watch's position in one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Position {
    /// Not started; begins with the changes after the first pull.
    Now,
    /// Begins with the existing entries.
    Begin,
    /// Entries whose rows are at or before `after` are known as of `revision`; the rest are still to be scanned.
    Scan {
        /// The scanned entries are current up to this revision.
        revision: u64,
        /// The scan's position.
        after: Bytes,
    },
    /// Everything up to this revision is known.
    Live {
        /// The partition's revision.
        revision: u64,
    },
}

/// The kind of an event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WatchKind {
    /// An existing entry, as part of the snapshot.
    Entry(Value),
    /// It was written.
    Put(Value),
    /// It was removed.
    Removed(RemovalCause),
    /// The partition restarts: discard its entries, and a new snapshot follows. Has no key.
    Reset,
}

/// One event. Within a partition they come in the order of their revisions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchEvent {
    /// Where it happened.
    pub partition: PartitionId,
    /// The key.
    pub key: Bytes,
    /// The revision of the change in its partition.
    pub revision: u64,
    /// The partition's time at the change, Unix milliseconds; 0 for an entry of the snapshot.
    pub time_ms: u64,
    /// The kind of event.
    pub kind: WatchKind,
}

/// A batch of events and the token after the last one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchMessage {
    /// The events; empty in a progress notification.
    pub events: Vec<WatchEvent>,
    /// The token to resume from after these events.
    pub token: WatchToken,
    /// Whether the snapshot is complete.
    pub live: bool,
}

/// A watch's position in a map.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WatchToken {
    /// The map; a later map of the same name has another id.
    pub map: MapId,
    /// Per partition.
    pub positions: BTreeMap<PartitionId, Position>,
    /// Set in a bound token.
    pub origin: Option<Origin>,
}

const VERSION: u8 = 1;

/// The gRPC metadata key with which a client asks for tokens that name their [`Origin`].
pub const BIND_TOKENS: &str = "keystead-bind-tokens";
/// An origin is stored as positions of partitions that cannot exist.
const ORIGIN: [PartitionId; 3] = [PartitionId(u32::MAX - 2), PartitionId(u32::MAX - 1), PartitionId(u32::MAX)];

/// The peer that issued a token, and how far its log was. Revisions repeat after a restore and in other grids; this
/// does not.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// The peer.
    pub node: NodeId,
    /// Its incarnation at that time.
    pub incarnation: Incarnation,
    /// How far its log was.
    pub log_position: u64,
}

fn put_number(out: &mut BytesMut, mut number: u64) {
    while number >= 0x80 {
        out.put_u8(number as u8 | 0x80);
        number >>= 7;
    }
    out.put_u8(number as u8);
}

fn take_number(input: &mut Bytes) -> Option<u64> {
    let mut number = 0u64;
    for shift in (0..64).step_by(7) {
        let byte = input.try_get_u8().ok()?;
        let bits = u64::from(byte & 0x7F);
        if bits << shift >> shift != bits {
            return None;
        }
        number |= bits << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

fn take_position(input: &mut Bytes) -> Option<Position> {
    Some(match input.try_get_u8().ok()? {
        0 => Position::Now,
        1 => Position::Begin,
        2 => {
            let revision = take_number(input)?;
            let length = usize::try_from(take_number(input)?).ok()?;
            let after = (length <= input.len()).then(|| input.split_to(length))?;
            Position::Scan { revision, after: Bytes::copy_from_slice(&after) }
        }
        3 => Position::Live { revision: take_number(input)? },
        _ => return None,
    })
}

impl Origin {
    fn to_positions(self) -> [(PartitionId, Position); 3] {
        let numbers = [self.node.0, self.incarnation.0, self.log_position];
        std::array::from_fn(|at| (ORIGIN[at], Position::Live { revision: numbers[at] }))
    }

    /// Removes an origin from the positions of an encoded token.
    fn take_from(positions: &mut BTreeMap<PartitionId, Position>) -> Option<Origin> {
        let [node, incarnation, log_position] = ORIGIN.map(|field| match positions.get(&field) {
            Some(Position::Live { revision }) => Some(*revision),
            _ => None,
        });
        let origin =
            Origin { node: NodeId(node?), incarnation: Incarnation(incarnation?), log_position: log_position? };
        positions.retain(|partition, _| !ORIGIN.contains(partition));
        Some(origin)
    }
}

impl WatchToken {
    /// Whether all snapshots are complete.
    pub fn is_live(&self) -> bool {
        !self.positions.values().any(|position| matches!(position, Position::Begin | Position::Scan { .. }))
    }

    /// The revision up to which a partition is known; `None` before its first pull.
    pub fn revision(&self, partition: PartitionId) -> Option<u64> {
        match self.positions.get(&partition)? {
            Position::Scan { revision, .. } | Position::Live { revision } => Some(*revision),
            Position::Now | Position::Begin => None,
        }
    }

    /// version (1) | map | count | per partition, ascending: number | 0 for now, 1 for the beginning, 2 and revision,
    /// length and row for a scan in progress, or 3 and revision. Numbers are LEB128 varints.
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(8 + self.positions.len() * 8);
        out.put_u8(VERSION);
        put_number(&mut out, u64::from(self.map.0));
        let origin = self.origin.map(Origin::to_positions);
        let origin = origin.as_slice().as_flattened();
        put_number(&mut out, (self.positions.len() + origin.len()) as u64);
        for (partition, position) in self.positions.iter().chain(origin.iter().map(|(field, number)| (field, number))) {
            put_number(&mut out, u64::from(partition.0));
            match position {
                Position::Now => out.put_u8(0),
                Position::Begin => out.put_u8(1),
                Position::Scan { revision, after } => {
                    out.put_u8(2);
                    put_number(&mut out, *revision);
                    put_number(&mut out, after.len() as u64);
                    out.put_slice(after);
                }
                Position::Live { revision } => {
                    out.put_u8(3);
                    put_number(&mut out, *revision);
                }
            }
        }
        out.freeze()
    }

    /// Reads what [`WatchToken::encode`] wrote.
    ///
    /// # Errors
    /// `InvalidToken`.
    pub fn decode(bytes: &Bytes) -> Result<Self> {
        let bad = |what: &str| Error::new(Code::InvalidToken, format!("a watch token of {} bytes {what}", bytes.len()));
        let mut input = bytes.clone();
        match input.try_get_u8() {
            Ok(VERSION) => {}
            Ok(other) => return Err(bad(&format!("is of version {other}"))),
            Err(_) => return Err(bad("is empty")),
        }
        let mut read = || {
            let map = MapId(u32::try_from(take_number(&mut input)?).ok()?);
            let mut positions = BTreeMap::new();
            for _ in 0..take_number(&mut input)? {
                let partition = PartitionId(u32::try_from(take_number(&mut input)?).ok()?);
                positions.insert(partition, take_position(&mut input)?);
            }
            let origin = Origin::take_from(&mut positions);
            input.is_empty().then_some(WatchToken { map, positions, origin })
        };
        read().ok_or_else(|| bad("cannot be read"))
    }

    /// The token as text: its bytes in hexadecimal.
    pub fn to_text(&self) -> String {
        hex::encode(self.encode())
    }

    /// Reads what [`WatchToken::to_text`] wrote.
    ///
    /// # Errors
    /// `InvalidToken`.
    pub fn from_text(text: &str) -> Result<Self> {
        let bytes =
            hex::decode(text).map_err(|_| Error::new(Code::InvalidToken, "the text is not a valid watch token"))?;
        WatchToken::decode(&bytes.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn position() -> impl Strategy<Value = Position> {
        prop_oneof![
            Just(Position::Now),
            Just(Position::Begin),
            (any::<u64>(), any::<Vec<u8>>())
                .prop_map(|(revision, after)| Position::Scan { revision, after: after.into() }),
            any::<u64>().prop_map(|revision| Position::Live { revision }),
        ]
    }

    #[test]
    fn a_token_has_golden_bytes() {
        let positions = [
            (PartitionId(0), Position::Now),
            (PartitionId(1), Position::Begin),
            (PartitionId(2), Position::Scan { revision: 300, after: Bytes::from_static(b"row") }),
            (PartitionId(200), Position::Live { revision: 5 }),
        ];
        let token = WatchToken { map: MapId(7), positions: positions.into(), origin: None };
        assert_eq!(&token.encode()[..], b"\x01\x07\x04\0\0\x01\x01\x02\x02\xac\x02\x03row\xc8\x01\x03\x05");
        assert_eq!(WatchToken::from_text(&token.to_text()), Ok(token));
    }

    #[test]
    fn an_origin_has_golden_bytes() {
        let origin = Origin { node: NodeId(4), incarnation: Incarnation(5), log_position: 6 };
        let token = WatchToken { map: MapId(7), positions: BTreeMap::new(), origin: Some(origin) };
        assert_eq!(token.to_text(), "010703fdffffff0f0304feffffff0f0305ffffffff0f0306");
        assert_eq!(WatchToken::from_text(&token.to_text()), Ok(token));
    }

    #[test]
    fn a_foreign_token_is_refused_with_its_code() {
        for bad in [&b""[..], b"\x02\x07\0", b"\x01\x07\x01", b"\x01\x07\0\0", b"\x01\x07\x01\0\x04"] {
            let error = WatchToken::decode(&Bytes::from_static(bad)).expect_err("refused");
            assert_eq!(error.code, Code::InvalidToken, "{bad:?}");
        }
        assert!(WatchToken::from_text("0").is_err() && WatchToken::from_text("zz").is_err());
    }

    proptest! {
        #[test]
        fn tokens_round_trip(map: u32, positions in proptest::collection::btree_map((0..ORIGIN[0].0).prop_map(PartitionId), position(), 0..9)) {
            let token = WatchToken { map: MapId(map), positions, origin: None };
            prop_assert_eq!(WatchToken::decode(&token.encode()).expect("reads back"), token.clone());
            prop_assert_eq!(WatchToken::from_text(&token.to_text()).expect("reads back"), token);
        }

        #[test]
        fn no_bytes_make_reading_a_token_panic(bytes: Vec<u8>) {
            let _ = WatchToken::decode(&Bytes::from(bytes));
        }
    }
}
