//! SQL, with its results as a stream of JSON lines. A reply is read only when the connection has room for it, and
//! dropping the response cancels the query.

use super::call::Call;
use super::reply::{self, Reply, error_json};
use super::values::Shown;
use axum::body::Body;
use futures::stream;
use grid_proto::keystead::v1::{self, sql_reply::Part};
use keystead_base::clock;
use keystead_base::error::{Code, Error};
use keystead_wire as wire;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Value, json};
use std::time::Duration;

/// An idle stream gets a line this often, so that proxies keep it open and a vanished client is noticed.
const HEARTBEAT: Duration = Duration::from_secs(2);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Script {
    script: String,
    #[serde(default)]
    parameters: Vec<Box<RawValue>>,
    session: Option<String>,
    #[serde(default)]
    as_text: bool,
}

#[derive(Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum Line {
    Start {
        tag: String,
        columns: Vec<Value>,
        updating: bool,
        bounded: bool,
        job: Option<String>,
        session: Option<String>,
        last: bool,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        warnings: Vec<String>,
        #[serde(skip_serializing_if = "Option::is_none")]
        row_count: Option<u64>,
    },
    Rows {
        rows: Vec<Row>,
    },
    End,
    Heartbeat,
    Done,
    Error {
        error: Value,
    },
}

#[derive(Serialize)]
struct Row {
    change: &'static str,
    values: Vec<Shown>,
}

impl Row {
    fn new(row: &v1::SqlRow, as_text: bool) -> serde_json::Result<Self> {
        let change = match row.change() {
            v1::SqlChange::Insert => "insert",
            v1::SqlChange::UpdateBefore => "update_before",
            v1::SqlChange::UpdateAfter => "update_after",
            v1::SqlChange::Delete => "delete",
        };
        let shown = |json: Box<RawValue>| {
            let is_kept = json.get() == "null" || json.get().starts_with('"');
            Shown::Json(json).quoted_if(as_text && !is_kept)
        };
        let values: Vec<Box<RawValue>> = serde_json::from_str(&row.values_json)?;
        Ok(Row { change, values: values.into_iter().map(shown).collect() })
    }
}

impl Line {
    fn of(reply: Option<v1::SqlReply>, as_text: bool) -> Self {
        match reply.map(|reply| reply.part) {
            Some(Some(Part::Start(start))) => {
                let v1::SqlStart { tag, columns, updating, bounded, job, session, last, warnings, row_count } = start;
                let columns = columns.iter().map(|each| json!({ "name": each.name, "type": each.r#type })).collect();
                Line::Start { tag, columns, updating, bounded, job, session, last, warnings, row_count }
            }
            Some(Some(Part::Rows(rows))) => match rows.rows.iter().map(|row| Row::new(row, as_text)).collect() {
                Ok(rows) => Line::Rows { rows },
                Err(error) => Line::failed(&Error::internal(format!("a row is not a JSON array: {error}"))),
            },
            Some(Some(Part::End(_))) => Line::End,
            Some(None) => Line::Heartbeat,
            None => Line::Done,
        }
    }

    fn failed(error: &Error) -> Self {
        Line::Error { error: error_json(error) }
    }

    fn encode(&self) -> serde_json::Result<Vec<u8>> {
        let mut bytes = serde_json::to_vec(self)?;
        // Unparsed JSON may have line breaks between its tokens.
        bytes.retain(|byte| *byte != b'\n');
        bytes.push(b'\n');
        Ok(bytes)
    }
}

pub(super) fn require_sql() -> Result<(), Error> {
    let error = || Error::new(Code::InvalidRequest, "this build of Keystead has no SQL");
    if cfg!(feature = "sql") { Ok(()) } else { Err(error().remedy("build it with the feature `sql`")) }
}

pub(super) async fn run(call: &Call) -> Reply {
    let Script { script, parameters, session, as_text } = call.json()?;
    require_sql()?;
    // `Sql.Execute` refuses an empty script, which here has no statements like any other blank one.
    let script = if script.is_empty() { " ".to_owned() } else { script };
    let parameters_json = parameters.iter().map(|json| json.get().to_owned()).collect();
    let request = v1::SqlRequest { script, parameters_json, session: session.unwrap_or_default() };
    let mut replies = call.sql().execute(call.request(request)).await?.into_inner();
    // Awaited before the head is sent, so that the first statement's error is also the HTTP status.
    let first = Line::of(replies.message().await?, as_text);
    let lines = stream::unfold(Some((Some(first), replies)), move |state| async move {
        let (first, mut replies) = state?;
        let line = match first {
            Some(first) => first,
            None => match clock::timeout(HEARTBEAT, replies.message()).await {
                Ok(Ok(reply)) => Line::of(reply, as_text),
                Ok(Err(status)) => Line::failed(&wire::error_from_status(&status)),
                Err(clock::Elapsed) => Line::Heartbeat,
            },
        };
        let is_last = matches!(line, Line::Done | Line::Error { .. });
        Some((line.encode(), (!is_last).then_some((None, replies))))
    });
    Ok(reply::content("application/x-ndjson", Body::from_stream(lines)))
}
