//! Encodes deduplication records, and builds the errors for commands that this replica cannot execute.

use super::BoxedJob;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::ReplyBody;
use keystead_raft::Leadership;

/// A deduplication record: version (1), then MessagePack of `Result<ReplyBody, Error>`.
const VERSION: u8 = 1;

pub(super) fn encode(answer: &Result<ReplyBody>) -> Result<Vec<u8>> {
    let mut out = Vec::with_capacity(64);
    out.push(VERSION);
    rmp_serde::encode::write(&mut out, answer)
        .map_err(|error| Error::internal(format!("cannot encode a reply: {error}")))?;
    Ok(out)
}

pub(super) fn decode(row: &[u8]) -> Result<Result<ReplyBody>> {
    let body = row.strip_prefix(&[VERSION]).ok_or_else(|| {
        Error::new(Code::UnknownFormat, format!("a deduplication record has format version {:?}", row.first()))
    })?;
    keystead_base::types::msgpack::from_slice(body)
        .map_err(|error| Error::new(Code::CorruptRow, format!("cannot read a deduplication record: {error}")))
}

/// The error for a replica that does not lead, with the leader if known.
pub(super) fn not_leader_error(now: &Leadership) -> Error {
    match now.leader {
        Some((_, node)) if !now.is_me => {
            Error::new(Code::NotLeader, "this peer does not lead the partition").leader(node.to_string())
        }
        _ => Error::new(Code::NoLeader, "the partition has no leader at the moment"),
    }
}

/// Rejects a command. A write that was already proposed gets `OutcomeUnknown`, because it may still take effect.
pub(super) fn refuse(job: BoxedJob, why: Error) {
    let error = match job.flown {
        true => Error { leader: why.leader, ..lost() },
        false => why,
    };
    job.reply.deliver(Err(error), job.request);
}

/// The error for a proposed write whose outcome is unknown.
pub(super) fn lost() -> Error {
    Error::new(Code::OutcomeUnknown, "leadership was lost while the write was in flight")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kept_answers_have_golden_bytes() {
        let answer = Ok(ReplyBody::Written { revision: 300, previous: None });
        let row = encode(&answer).expect("encodes");
        assert_eq!(&row[..], b"\x01\x81\xa2Ok\x81\xa7Written\x91\xcd\x01\x2c");
        assert_eq!(decode(&row), Ok(answer));
        let failed: Result<ReplyBody> = Err(Error::new(Code::TaskFailed, "no"));
        assert_eq!(decode(&encode(&failed).expect("encodes")), Ok(failed));
        assert!(decode(b"\x02").is_err());
    }
}
