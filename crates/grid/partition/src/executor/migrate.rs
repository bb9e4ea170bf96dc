//! Converts the deduplication records of releases 0.1.0 to 0.1.2, so that a write which is retried across the upgrade
//! gets its reply.
//!
//! Those releases stored the replies to transactions, Redis batches, table operations and steps as the payload of a
//! task's reply. Only the request tells which of them a record holds.

use keystead_base::types::table::{Action, Outcome};
use keystead_base::types::{Op, ReplyBody, msgpack};

/// The first byte of their records.
pub(super) const FIRST_ANSWER_VERSION: u8 = 1;

/// The reply to `op` in such a record. One that does not fit stays as it is: its number belongs to another write, which
/// the caller reports.
pub(super) fn reply(stored: ReplyBody, op: &Op) -> ReplyBody {
    let ReplyBody::Task(payload) = &stored else { return stored };
    let converted = match op {
        Op::Transaction(_) => msgpack::from_slice(&payload.data).ok().map(ReplyBody::Transaction),
        Op::Redis(_) => Some(ReplyBody::Redis(payload.data.clone())),
        Op::Table(op) => table_outcome(&payload.data, &op.action).map(ReplyBody::Table),
        Op::Step(_) | Op::Repartition(_) => Some(ReplyBody::Step(payload.data.clone())),
        _ => None,
    };
    converted.unwrap_or(stored)
}

/// Every write to a table replied with a list of numbers.
fn table_outcome(data: &[u8], action: &Action) -> Option<Outcome> {
    let numbers: Vec<u64> = msgpack::from_slice(data).ok()?;
    match (action, &numbers[..]) {
        (Action::Change(..), _) => Some(Outcome::Changed(numbers)),
        (Action::Append(..) | Action::Reserve(..), &[first]) => Some(Outcome::First(first)),
        (Action::Push(..), &[before, after]) => Some(Outcome::Pushed([before, after])),
        (Action::Mirror(..), &[copied]) => Some(Outcome::Mirrored(copied)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::executor::answers::decode;
    use keystead_base::types::redis::RedisBatch;
    use keystead_base::types::table::{Producer, Pushed, TableOp};
    use keystead_base::types::transaction::{self, Step, Transaction};
    use keystead_base::types::{MapId, Slot, TaskPayload, ValueCodec};

    /// Decodes the record of a task's reply with this payload.
    fn converted(payload: &[u8], op: Op) -> ReplyBody {
        let record = [b"\x01\x81\xa2Ok\x81\xa4Task\x92\xa7msgpack\xc4", &[payload.len() as u8][..], payload].concat();
        decode(&record, &op).expect("a record").expect("a reply")
    }

    fn task_reply(data: &'static [u8]) -> TaskPayload {
        TaskPayload { codec: ValueCodec::Msgpack, data: data.into() }
    }

    #[test]
    fn a_transaction_gets_its_outcome() {
        let outcomes: [(&[u8], _); 3] = [
            (b"\x81\xa7Refused\x92\x01\xc0", transaction::Outcome::Refused(1, None)),
            (b"\x81\xa9Committed\x92\xc0\xc0", transaction::Outcome::Committed(vec![None, None])),
            (b"\x81\xa8Answered\x92\xa7msgpack\xc4\x01\x07", transaction::Outcome::Answered(task_reply(b"\x07"))),
        ];
        for (payload, outcome) in outcomes {
            assert_eq!(converted(payload, Op::Transaction(Transaction::default())), ReplyBody::Transaction(outcome));
        }
    }

    #[test]
    fn a_write_to_a_table_gets_its_numbers() {
        let producer = Producer { id: "p".into(), keep_ms: 1, request: 0 };
        let outcomes: [(&[u8], _, _); 6] = [
            (b"\x90", Action::Change(Slot(0), Vec::new()), Outcome::Changed(Vec::new())),
            (b"\x91\x05", Action::Change(Slot(0), Vec::new()), Outcome::Changed(vec![5])),
            (b"\x91\x05", Action::Append("s".into(), Vec::new()), Outcome::First(5)),
            (b"\x91\x05", Action::Reserve("s".into(), 1), Outcome::First(5)),
            (b"\x91\x05", Action::Mirror("s".into(), MapId(1), "k".into()), Outcome::Mirrored(5)),
            (b"\x92\x05\x06", Action::Push(producer, Pushed::Begin(Slot(0))), Outcome::Pushed([5, 6])),
        ];
        for (payload, action, outcome) in outcomes {
            assert_eq!(converted(payload, Op::Table(TableOp { map: "t".into(), action })), ReplyBody::Table(outcome));
        }
    }

    #[test]
    fn a_redis_batch_and_a_step_get_their_bytes() {
        let answers = b"\x01\x04:1\r\n\0";
        let batch = Op::Redis(RedisBatch::for_key("k".into(), "".into()));
        assert_eq!(converted(answers, batch), ReplyBody::Redis(answers[..].into()));
        let step = Op::Step(Step { slot: Slot(0), is_read: false, is_once: true, message: "".into() });
        assert_eq!(converted(b"\x01\xc0", step), ReplyBody::Step(b"\x01\xc0"[..].into()));
    }

    #[test]
    fn other_replies_stay() {
        let task = Op::Task { name: "t".into(), key: "k".into(), payload: task_reply(b"\xc0"), id: 0 };
        let written = decode(b"\x01\x81\xa2Ok\x81\xa7Written\x91\xcd\x01\x2c", &task);
        assert_eq!(written, Ok(Ok(ReplyBody::Written { revision: 300, previous: None })));
        assert_eq!(converted(b"\x91\x05", task), ReplyBody::Task(task_reply(b"\x91\x05")));
        let of_another_write = converted(b"\x07", Op::Transaction(Transaction::default()));
        assert_eq!(of_another_write, ReplyBody::Task(task_reply(b"\x07")));
    }
}
