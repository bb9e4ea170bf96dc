//! The value of a dead letter, and the dead letters of a batch that a sink refuses.

use super::{ErrorPolicy, Publisher, Record};
use crate::connector::BatchId;
use crate::error::{Error, ErrorKind, Result, contain};
use std::collections::BTreeMap;

/// The most bytes of each text in a dead letter.
const DEAD_LETTER_TEXT: usize = 64 << 10;

/// A dead letter as JSON.
#[doc(hidden)]
pub fn dead_letter(error: &Error, input: &str) -> String {
    let letter = serde_json::json!({
        "error": cut(error.cause()),
        "location": cut(error.location()),
        "input": cut(input),
        "truncated": input.len() > DEAD_LETTER_TEXT,
    });
    letter.to_string()
}

fn cut(text: &str) -> &str {
    let end = (0..=text.len().min(DEAD_LETTER_TEXT)).rfind(|end| text.is_char_boundary(*end));
    &text[..end.unwrap_or(0)]
}

/// Publishes a batch and returns nothing, or returns the dead letters of the records that the sink refuses, by position.
/// The caller stores those before it publishes the rest: a sink that finds a batch written no longer names them.
pub fn publish_or_refuse(
    publisher: &dyn Publisher,
    id: &BatchId,
    records: &[Record<'_>],
    policy: ErrorPolicy,
) -> Result<BTreeMap<u64, String>> {
    if records.is_empty() {
        return Ok(BTreeMap::new());
    }
    match contain(|| publisher.publish(id, records)) {
        Err(error) if error.kind() != ErrorKind::Unavailable && policy == ErrorPolicy::DeadLetter => {}
        published => return published.map(|()| BTreeMap::new()),
    }
    let letters: BTreeMap<u64, String> = contain(|| {
        let letter = |(at, reason): (usize, Error)| {
            let record = records.get(at)?;
            Some((record.position, dead_letter(&reason, &publisher.describe_refused(record))))
        };
        Ok(publisher.find_refused(id, records)?.into_iter().filter_map(letter).collect())
    })?;
    // With nothing to name, the cause may have passed meanwhile.
    if letters.is_empty() { contain(|| publisher.publish(id, records)).map(|()| letters) } else { Ok(letters) }
}
