//! The rows of locks, decisions and staged parts. All are partition-wide, so that a new
//! leader finds them in one scan, and the first two name the slot to which they belong.
//!
//! | table | row | value |
//! |---|---|---|
//! | 21 | partition-wide, 21, 0, the slot | the claim and the token |
//! | 22 | partition-wide, 22, 0, the claim's home, run and number | the message [`Finish`](crate::Message::Finish) |
//! | 23 | partition-wide, 23, 0, the commit's id, the part's number | when it expires, and the encoded [`Part`](crate::tables::Part) |

use crate::messages::{ClaimId, decode, encode};
use bytes::Bytes;
use keystead_base::error::Result;
use keystead_base::types::{HybridTime, Slot};

/// The prefix of the rows of locks.
pub const LOCKS: &[u8] = &[0xff, 0xff, 21, 0, 0, 0, 0];
/// The prefix of the rows of decisions.
pub const DECISIONS: &[u8] = &[0xff, 0xff, 22, 0, 0, 0, 0];
/// The prefix of the rows of staged parts.
pub const STAGED: &[u8] = &[0xff, 0xff, 23, 0, 0, 0, 0];

/// The slot with which a row begins.
pub fn slot_of(row: &[u8]) -> Slot {
    Slot(row.first_chunk().map_or(u16::MAX, |slot| u16::from_be_bytes(*slot)))
}

/// The slots of rows that are in order.
pub fn slots_of(rows: &[Bytes]) -> Vec<Slot> {
    let mut slots = Vec::from_iter(rows.iter().map(|row| slot_of(row)));
    slots.dedup();
    slots
}

/// The row of a slot's lock.
pub fn lock_row(slot: Slot) -> Bytes {
    [LOCKS, &slot.0.to_be_bytes()].concat().into()
}

/// The value of a lock's row.
pub fn lock_value(claim: ClaimId, token: HybridTime) -> Bytes {
    encode(&(claim, token))
}

/// Reads a lock's row.
///
/// # Errors
/// `UnknownFormat`.
pub fn read_lock(row: &[u8], value: &[u8]) -> Result<(Slot, ClaimId, HybridTime)> {
    let (claim, token) = decode(value)?;
    Ok((slot_of(row.get(LOCKS.len()..).unwrap_or_default()), claim, token))
}

/// The row of a claim's decision.
pub fn decision_row(claim: ClaimId) -> Bytes {
    [DECISIONS, &claim.home.0.to_be_bytes(), &claim.run.0.to_be_bytes(), &claim.number.to_be_bytes()].concat().into()
}

/// The row of one part of a large commit.
pub fn staged_row(id: u128, number: u32) -> Bytes {
    [STAGED, &id.to_be_bytes(), &number.to_be_bytes()].concat().into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Appended, Finish, Message, Writes};
    use keystead_base::types::{RunId, StoredValue, Value, ValueCodec};

    const CLAIM: ClaimId = ClaimId { home: Slot(258), run: RunId(3), number: 4 };

    #[test]
    fn a_lock_has_golden_bytes() {
        let (row, value) = (lock_row(Slot(513)), lock_value(CLAIM, HybridTime(5)));
        assert_eq!(&row[..], b"\xff\xff\x15\0\0\0\0\x02\x01");
        assert_eq!(value, Bytes::from_static(b"\x01\x92\x93\xcd\x01\x02\x03\x04\x05"));
        assert_eq!(read_lock(&row, &value), Ok((Slot(513), CLAIM, HybridTime(5))));
        assert!(read_lock(&row, b"\x02\x92").is_err());
    }

    #[test]
    fn a_decision_has_golden_bytes() {
        assert_eq!(&decision_row(CLAIM)[..], b"\xff\xff\x16\0\0\0\0\x01\x02\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\x04");
        let value = Value { codec: ValueCodec::Utf8, schema: 0, data: "v".into() };
        let writes = Writes {
            entries: vec![("a".into(), Some(StoredValue { revision: 0, value, expires_ms: 9 })), ("b".into(), None)],
            pages: vec![("p".into(), Some("q".into()))],
            appended: vec![Appended { slot: Slot(7), key: "k".into(), id: 1, fields: "f".into() }],
            tables: Vec::new(),
        };
        let (token, time) = (HybridTime(5), HybridTime(6));
        let finish = Message::Finish(Finish { claim: CLAIM, slot: Slot(7), token, time, writes: vec![writes] });
        let golden = Bytes::from_static(
            b"\x01\x81\xa6Finish\x95\x93\xcd\x01\x02\x03\x04\x07\x05\x06\x91\x93\x92\x92\xc4\x01a\x93\x00\x93\xa4utf8\x00\xc4\x01v\x09\
              \x92\xc4\x01b\xc0\x91\x92\xc4\x01p\xc4\x01q\x91\x94\x07\xc4\x01k\xc4\x10\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x01\xc4\x01f",
);
        assert_eq!(encode(&finish), golden);
        assert_eq!(decode::<Message>(&golden), Ok(finish));
    }
}
