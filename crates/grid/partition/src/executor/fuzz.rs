//! Fuzz target for deduplication records.

use super::answers::{decode, encode};
use keystead_base::error::{Code, Error};
use keystead_base::types::transaction::{Outcome, Transaction};
use keystead_base::types::{Cursor, MapId, Op, ReplyBody, Slot, StoredValue, Value};
use keystead_fuzz::Fuzz;

#[test]
fn kept_answer() {
    let stored = StoredValue::new(4, Value::utf8("text"));
    let next = Some(Cursor { map: MapId(1), slot: Slot(2), after: Some("k".into()) });
    let answers = [
        Ok(ReplyBody::Written { revision: 9, previous: Some(stored.clone()) }),
        Ok(ReplyBody::ConditionFailed(Some(stored.clone()))),
        Ok(ReplyBody::Transaction(Outcome::Committed(vec![None, Some(stored.clone())]))),
        Ok(ReplyBody::Page { entries: vec![("k".into(), stored)], next }),
        Ok(ReplyBody::Number { value: -1, revision: 3 }),
        Err(Error::new(Code::MapFull, "full").at("here").remedy("make room")),
    ];
    let mut seeds = answers.map(|answer| encode(&answer).expect("encodes")).to_vec();
    // A record that `migrate` converts.
    seeds.push(b"\x01\x81\xa2Ok\x81\xa4Task\x92\xa7msgpack\xc4\x0c\x81\xa7Refused\x92\x01\xc0".to_vec());
    let op = Op::Transaction(Transaction::default());
    Fuzz::new("kept_answer", seeds).run(|input| match decode(input, &op) {
        Ok(answer) => {
            let again = encode(&answer).expect("encodes");
            assert_eq!(decode(&again, &op), Ok(answer.clone()));
            format!("{:?}", answer.map(|body| std::mem::discriminant(&body)).map_err(|error| error.code))
        }
        Err(error) => {
            assert!(matches!(error.code, Code::UnknownFormat | Code::CorruptRow), "{error}");
            error.what
        }
    });
}
