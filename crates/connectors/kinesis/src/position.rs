//! The checkpoint of the Kinesis source: how far each shard has been read, and the round that is committed.

use keystead_stream::{Error, ErrorKind, Result, Timestamp};
use serde::{Deserialize, Serialize};

/// The first byte of a checkpoint. The rest is [`Checkpoint`] as positional MessagePack.
const VERSION: u8 = 1;

/// Where the next record of a shard is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Cursor {
    Oldest,
    /// The first to arrive at or after a time, in Unix milliseconds.
    Time(i64),
    At(String),
    After(String),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Position {
    pub shard: String,
    pub parents: Vec<String>,
    pub cursor: Cursor,
    /// The records from the cursor on that belong to the committed round.
    pub count: usize,
    /// Whether the shard has no record after those.
    pub has_ended: bool,
    /// No record that the source wants and has not fetched arrived before this time.
    pub read_until: Timestamp,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Checkpoint {
    /// Tells the stream from a later one with its name.
    pub created: i64,
    pub positions: Vec<Position>,
}

impl Checkpoint {
    pub fn encode(&self) -> Result<Vec<u8>> {
        let mut bytes = vec![VERSION];
        rmp_serde::encode::write(&mut bytes, self)?;
        Ok(bytes)
    }

    pub fn decode(bytes: &[u8]) -> Result<Checkpoint> {
        bytes.strip_prefix(&[VERSION]).and_then(|rest| rmp_serde::from_slice(rest).ok()).ok_or_else(|| {
            Error::new(ErrorKind::Fatal, "the checkpoint was not written by this version of the Kinesis source")
                .with_remedy("run the version that launched the pipeline, or launch it again")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_bytes_stay_readable() {
        let (shard, parents, cursor) = ("s".to_owned(), vec!["p".to_owned()], Cursor::At("7".to_owned()));
        let position = Position { shard, parents, cursor, count: 2, has_ended: true, read_until: Timestamp(9) };
        let checkpoint = Checkpoint { created: 5, positions: vec![position] };
        let bytes = b"\x01\x92\x05\x91\x96\xA1s\x91\xA1p\x81\xA2At\xA17\x02\xC3\x09";
        assert_eq!(checkpoint.encode(), Ok(bytes.to_vec()));
        assert_eq!(Checkpoint::decode(bytes), Ok(checkpoint));
        assert!(Checkpoint::decode(&bytes[..9]).is_err());
    }
}
