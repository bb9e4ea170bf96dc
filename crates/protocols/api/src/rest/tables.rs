//! Rows for a table, as a webhook sends them, and its changes as server-sent events.

use super::call::Call;
use super::reply::{self, Failure, Reply, error_json, invalid};
use super::sql::require_sql;
use axum::body::Body;
use futures::stream;
use grid_proto::keystead::v1::{self, sql_reply::Part};
use keystead_base::error::{Error, Result};
use keystead_wire as wire;
use serde_json::json;
use serde_json::value::RawValue;
use std::fmt::Write;

/// How long an `Idempotency-Key` is remembered.
const KEY_SECONDS: u32 = 24 * 3_600;

fn header<'a>(call: &'a Call, name: &str) -> Result<Option<&'a str>> {
    let text = call.headers.get(name).map(|value| value.to_str().ok().filter(|text| !text.is_empty()));
    text.map(|text| text.ok_or_else(|| invalid(format!("the header {name} is empty or not ASCII")))).transpose()
}

pub(super) async fn push(call: &Call) -> Reply {
    require_sql()?;
    let rows = match call.body.trim_ascii_start() {
        [b'[', ..] => serde_json::from_slice::<Vec<&RawValue>>(&call.body),
        _ => serde_json::from_slice(&call.body).map(|row| vec![row]),
    };
    let rows = rows.map_err(|error| invalid(format!("the body is not a JSON object or array: {error}")))?;
    let numbered = (call.query.text("producer"), call.query.parsed("first", "a number")?);
    let (producer, first, remember_seconds) = match (numbered, header(call, "idempotency-key")?) {
        ((Some(producer), Some(first)), None) if !producer.is_empty() => (producer.to_owned(), first, 0),
        // No name in a query string can start so by accident.
        ((None, None), Some(key)) => (format!("\0{key}"), 0, KEY_SECONDS),
        ((None, None), None) => (String::new(), 0, 0),
        _ => return Err(invalid("give both producer and first, or the header Idempotency-Key, or neither").into()),
    };
    let request = v1::PushRowsRequest {
        table: call.name.clone(),
        producer,
        first,
        rows_json: rows.iter().map(|row| row.get().to_owned()).collect(),
        ignore_unknown: call.query.flag("ignore_unknown")?,
        remember_seconds,
        only_request: remember_seconds == KEY_SECONDS,
    };
    let v1::PushRowsReply { next, written } = call.tables().push(call.request(request)).await?.into_inner();
    reply::json(&json!({ "next": next, "written": written }))
}

/// Appends the event for a row of `SUBSCRIBE`: its operation, the table's columns, its key and its token.
fn write_event(out: &mut String, names: &[String], row: &v1::SqlRow) -> Option<()> {
    let values: Vec<&RawValue> = serde_json::from_str(&row.values_json).ok()?;
    let [op, columns @ .., key, token] = &values[..] else { return None };
    let text = |json: &RawValue| serde_json::from_str::<Option<String>>(json.get()).ok();
    if let Some(token) = text(token)? {
        writeln!(out, "id: {token}").ok()?;
    }
    let members = names.iter().skip(1).zip(columns).map(|(name, value)| format!("{}:{value}", json!(name)));
    let data = match key.get() {
        "null" => "{}".to_owned(),
        key => format!(r#"{{"key":{key},"row":{{{}}}}}"#, Vec::from_iter(members).join(",")),
    };
    write!(out, "event: {}\ndata: {data}\n\n", text(op)??).ok()
}

pub(super) async fn changes(call: &Call) -> Reply {
    require_sql()?;
    // A browser that reconnects repeats the URL, and adds the header.
    let token = header(call, "last-event-id")?.or(call.query.text("token"));
    let has_snapshot = call.query.parsed("snapshot", "true or false")?.unwrap_or(true);
    let script = wire::subscribe_statement(&call.name, token, has_snapshot);
    let mut replies =
        call.sql().execute(call.request(v1::SqlRequest { script, ..Default::default() })).await?.into_inner();
    let Some(v1::SqlReply { part: Some(Part::Start(start)) }) = replies.message().await? else {
        return Err(Failure::from(Error::internal("a subscription has no start")));
    };
    let names = Vec::from_iter(start.columns.into_iter().map(|column| column.name));
    let events = stream::unfold(Some((replies, names)), |state| async move {
        let ((mut replies, names), mut events) = (state?, String::new());
        let error = match replies.message().await.transpose()? {
            Ok(v1::SqlReply { part: Some(Part::Rows(page)) }) => {
                let written = page.rows.iter().try_for_each(|row| write_event(&mut events, &names, row));
                written.is_none().then(|| Error::internal("a subscription has a row of another form"))
            }
            Ok(_) => None,
            Err(status) => Some(wire::error_from_status(&status)),
        };
        // A browser has its own event named `error`.
        events.extend(error.as_ref().map(|error| format!("event: failure\ndata: {}\n\n", error_json(error))));
        Some((Ok::<_, std::convert::Infallible>(events), error.is_none().then_some((replies, names))))
    });
    let mut response = reply::content("text/event-stream", Body::from_stream(events));
    // Otherwise nginx holds the events back.
    response.headers_mut().insert("x-accel-buffering", http::HeaderValue::from_static("no"));
    Ok(response)
}
