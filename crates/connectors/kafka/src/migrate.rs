//! Reads the checkpoints of releases up to 0.1.2.
//!
//! They have up to three parts, each a tag and a list in positional MessagePack with an item for each partition. The
//! offsets come first. 0.1.2 added the origins and the skipped offsets, and left out each of these that had no value.

use crate::position::{Origin, Position};
use serde::Deserialize;

const OFFSETS: u8 = 1;
const ORIGINS: u8 = 2;
const SKIPPED: u8 = 3;

#[derive(Deserialize)]
struct Offsets {
    topic: String,
    partition: i32,
    offset: i64,
    end: i64,
    count: usize,
    stop: Option<i64>,
}

impl Offsets {
    fn into_position(self) -> Position {
        let Offsets { topic, partition, offset, end, count, stop } = self;
        Position { topic, partition, offset, end, count, stop, ..Position::default() }
    }
}

/// `None` if the bytes are not such a checkpoint.
pub(crate) fn positions(checkpoint: &[u8]) -> Option<Vec<Position>> {
    let mut rest = checkpoint.strip_prefix(&[OFFSETS])?;
    let offsets: Vec<Offsets> = rmp_serde::from_read(&mut rest).ok()?;
    let mut positions: Vec<Position> = offsets.into_iter().map(Offsets::into_position).collect();
    if let Some(part) = rest.strip_prefix(&[ORIGINS]) {
        rest = part;
        let origins: Vec<Option<Origin>> = rmp_serde::from_read(&mut rest).ok()?;
        for (position, origin) in positions.iter_mut().zip(origins) {
            position.origin = origin;
        }
    }
    if let Some(part) = rest.strip_prefix(&[SKIPPED]) {
        let skipped: Vec<Option<i64>> = rmp_serde::from_slice(part).ok()?;
        for (position, offset) in positions.iter_mut().zip(skipped) {
            position.skipped = offset;
        }
    }
    Some(positions)
}

#[cfg(test)]
mod tests {
    use crate::position::{Origin, Position, decode};

    #[test]
    fn a_checkpoint_opens_with_any_of_its_optional_parts() {
        let offsets = &b"\x01\x91\x96\xa1t\x01\x02\x05\x03\x08"[..];
        let known = Origin { servers: 7, topic_id: 9 };
        for (origin_part, origin) in [(&b""[..], None), (b"\x02\x91\x92\x07\x09", Some(known))] {
            for (skipped_part, skipped) in [(&b""[..], None), (b"\x03\x91\x02", Some(2))] {
                let expected = Position {
                    topic: "t".to_owned(),
                    partition: 1,
                    offset: 2,
                    end: 5,
                    count: 3,
                    stop: Some(8),
                    origin,
                    is_absent: false,
                    skipped,
                };
                assert_eq!(decode(&[offsets, origin_part, skipped_part].concat()).unwrap(), [expected]);
            }
        }
        assert!(decode(&offsets[..6]).is_err());
    }
}
