//! The checkpoint of a Kafka split: a version byte, then its partitions as positional MessagePack.

use keystead_stream::{Error, ErrorKind, Result};
use serde::{Deserialize, Serialize};

const VERSION: u8 = 1;

/// Where a split is in one partition, and what the current round takes from it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Position {
    pub(super) topic: String,
    pub(super) partition: i32,
    /// The round has `count` messages from `offset` up to `end`, which is exclusive.
    pub(super) offset: i64,
    pub(super) end: i64,
    pub(super) count: usize,
    /// Where a bounded source ends, exclusive.
    pub(super) stop: Option<i64>,
}

impl Position {
    pub(super) fn has_ended(&self) -> bool {
        self.stop.is_some_and(|stop| self.offset >= stop)
    }
}

pub(super) fn encode(positions: &[Position]) -> Result<Vec<u8>> {
    let mut bytes = vec![VERSION];
    rmp_serde::encode::write(&mut bytes, positions)?;
    Ok(bytes)
}

pub(super) fn decode(bytes: &[u8]) -> Result<Vec<Position>> {
    bytes.strip_prefix(&[VERSION]).and_then(|rest| rmp_serde::from_slice(rest).ok()).ok_or_else(|| {
        Error::new(ErrorKind::Fatal, "the checkpoint was not written by this version of the Kafka source")
            .with_remedy("run the version that launched the pipeline, or launch it again")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checkpoint_has_golden_bytes() {
        let positions = [Position { topic: "t".to_owned(), partition: 1, offset: 2, end: 5, count: 3, stop: None }];
        let bytes = b"\x01\x91\x96\xa1t\x01\x02\x05\x03\xc0";
        assert_eq!(encode(&positions).unwrap(), bytes);
        assert_eq!(decode(bytes).unwrap(), positions);
        assert!(decode(&bytes[..6]).is_err());
    }
}
