//! The changes that a subscription delivers to the client: `{"kind":"+I","row":[...]}`.

use crate::data::json::{parse_json, write_json};
use crate::data::{Column, Row, SqlType, Value};
use keystead_stream::engine::Kind;
use keystead_stream::{Error, ErrorKind, Result};
use serde::Deserialize;
use serde_json::value::RawValue;

/// The uid of the subscription that has a query's result.
pub const RESULT: &str = "result";

/// In the order of the kinds' numbers.
const KINDS: [(Kind, &str); 4] =
    [(Kind::Insert, "+I"), (Kind::UpdateBefore, "-U"), (Kind::UpdateAfter, "+U"), (Kind::Delete, "-D")];

pub(super) fn encode_change(out: &mut Vec<u8>, kind: Kind, row: &[Value], types: &[SqlType]) {
    for part in [r#"{"kind":""#, KINDS[kind as usize].1, r#"","row":["#] {
        out.extend_from_slice(part.as_bytes());
    }
    for (at, (value, ty)) in row.iter().zip(types).enumerate() {
        if at > 0 {
            out.push(b',');
        }
        write_json(out, value, ty);
    }
    out.extend_from_slice(b"]}");
}

/// Decodes a payload of the subscription [`RESULT`], whose rows have these columns.
pub fn decode_change(payload: &[u8], columns: &[Column]) -> Result<(Kind, Row)> {
    #[derive(Deserialize)]
    struct Payload<'a> {
        kind: &'a str,
        #[serde(borrow)]
        row: Vec<&'a RawValue>,
    }
    let damaged = || Error::new(ErrorKind::Fatal, "a change of a query's result is damaged");
    let Payload { kind, row } = serde_json::from_slice(payload).map_err(|_| damaged())?;
    let (kind, _) = KINDS.iter().find(|(_, name)| *name == kind && row.len() == columns.len()).ok_or_else(damaged)?;
    let values = row.iter().zip(columns).map(|(json, column)| parse_json(json.get(), &column.ty));
    Ok((*kind, values.collect::<Result<_>>()?))
}
