//! The envelope of Debezium's change events: the row before and after, and the operation.

use super::{bad, json, scalar};
use crate::tables::options::printable;
use keystead_stream::Result;
use keystead_stream::engine::Kind;

pub(super) const OPTIONS: [&str; 5] = [
    "schema-include",
    "ignore-parse-errors",
    "timestamp-format.standard",
    "encode.decimal-as-plain-number",
    "encode.ignore-null-fields",
];

/// Calls `each` for the one or two rows of a change event.
pub(super) fn unwrap(message: &[u8], has_schema: bool, mut each: impl FnMut(Kind, &[u8]) -> Result<()>) -> Result<()> {
    let text = scalar::utf8(message)?;
    let envelope = if has_schema { parts(&text, ["payload"])?[0].unwrap_or("{}") } else { &text };
    let [before, after, operation] = parts(envelope, ["before", "after", "op"])?;
    let before = || {
        before.map(str::as_bytes).ok_or_else(|| {
            bad("an update or delete has no row in 'before'")
                .with_remedy("for PostgreSQL, set REPLICA IDENTITY FULL on the captured table")
        })
    };
    let after = || after.map(str::as_bytes).ok_or_else(|| bad("an insert or update has no row in 'after'"));
    match operation.map(|operation| operation.trim_matches('"')) {
        Some("c" | "r") => each(Kind::Insert, after()?),
        Some("u") => each(Kind::UpdateBefore, before()?).and_then(|()| each(Kind::UpdateAfter, after()?)),
        Some("d") => each(Kind::Delete, before()?),
        Some(other) => Err(bad(format!("the operation '{}' is not one of c, r, u and d", printable(other)))),
        None => Err(bad("the change event has no 'op'").with_remedy("check the option 'debezium-json.schema-include'")),
    }
}

/// The members with these names, unless they are null.
fn parts<'a, const N: usize>(object: &'a str, names: [&str; N]) -> Result<[Option<&'a str>; N]> {
    let mut parts = [None; N];
    json::members(object, |name, json| {
        if let Some(at) = names.iter().position(|wanted| *wanted == name) {
            parts[at] = Some(json).filter(|json| *json != "null");
        }
        Ok(())
    })?;
    Ok(parts)
}

/// Appends a change event. As in Flink, an update is a delete and an insert.
pub(super) fn wrap(out: &mut Vec<u8>, kind: Kind, row: &[u8]) {
    let (start, end) = match kind {
        Kind::Insert | Kind::UpdateAfter => (r#"{"before":null,"after":"#, r#","op":"c"}"#),
        Kind::Delete | Kind::UpdateBefore => (r#"{"before":"#, r#","after":null,"op":"d"}"#),
    };
    [start.as_bytes(), row, end.as_bytes()].iter().for_each(|part| out.extend_from_slice(part));
}
