//! Encodes deduplication records, and builds the errors for commands that this replica cannot execute.

use super::{BoxedJob, migrate};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{Op, ReplyBody, msgpack};
use keystead_raft::Leadership;

/// A deduplication record is this byte, then MessagePack of `Result<ReplyBody, Error>`.
const VERSION: u8 = 2;

pub(super) fn encode(answer: &Result<ReplyBody>) -> Result<Vec<u8>> {
    let mut out = Vec::with_capacity(64);
    out.push(VERSION);
    rmp_serde::encode::write(&mut out, answer)
        .map_err(|error| Error::internal(format!("cannot encode a reply: {error}")))?;
    Ok(out)
}

/// Reads the record of a write. `op` is its retry.
pub(super) fn decode(row: &[u8], op: &Op) -> Result<Result<ReplyBody>> {
    let read = |body| {
        msgpack::from_slice::<Result<ReplyBody>>(body)
            .map_err(|error| Error::new(Code::CorruptRow, format!("cannot read a deduplication record: {error}")))
    };
    match row {
        [VERSION, body @ ..] => read(body),
        [migrate::FIRST_ANSWER_VERSION, body @ ..] => Ok(read(body)?.map(|body| migrate::reply(body, op))),
        _ => {
            Err(Error::new(Code::UnknownFormat, format!("a deduplication record has format version {:?}", row.first())))
        }
    }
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
    use keystead_base::types::{Slot, table, transaction};

    #[test]
    fn kept_answers_have_golden_bytes() {
        let op = Op::Barrier { slot: Slot(0) };
        let table = ReplyBody::Table;
        let answers: [(ReplyBody, &[u8]); 8] = [
            (ReplyBody::Written { revision: 300, previous: None }, b"\xa7Written\x91\xcd\x01\x2c"),
            (
                ReplyBody::Transaction(transaction::Outcome::Refused(1, None)),
                b"\xabTransaction\x81\xa7Refused\x92\x01\xc0",
            ),
            (ReplyBody::Redis("ab".into()), b"\xa5Redis\xc4\x02ab"),
            (ReplyBody::Step("ab".into()), b"\xa4Step\xc4\x02ab"),
            (table(table::Outcome::Changed(vec![3])), b"\xa5Table\x81\xa7Changed\x91\x03"),
            (table(table::Outcome::First(3)), b"\xa5Table\x81\xa5First\x03"),
            (table(table::Outcome::Pushed([3, 4])), b"\xa5Table\x81\xa6Pushed\x92\x03\x04"),
            (table(table::Outcome::Mirrored(3)), b"\xa5Table\x81\xa8Mirrored\x03"),
        ];
        for (body, bytes) in answers {
            let answer = Ok(body);
            let row = encode(&answer).expect("encodes");
            assert_eq!(row, [b"\x02\x81\xa2Ok\x81", bytes].concat());
            assert_eq!(decode(&row, &op), Ok(answer));
        }
        let failed: Result<ReplyBody> = Err(Error::new(Code::TaskFailed, "no"));
        assert_eq!(decode(&encode(&failed).expect("encodes"), &op), Ok(failed));
        assert_eq!(decode(b"\x03", &op).expect_err("unknown").code, Code::UnknownFormat);
    }
}
