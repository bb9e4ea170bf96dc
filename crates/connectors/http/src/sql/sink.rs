//! Writes inserted rows as requests. A record's payload is the row in the table's format.

use super::endpoint::{Side, codes};
use super::in_table;
use crate::{Endpoint, HttpWriter};
use keystead_connectors::sql::Table;
use keystead_connectors::sql::sink::{End, Mode, Target};
use keystead_formats::sql::{Field, Format};
use keystead_stream::engine::{Publisher, Record};
use keystead_stream::{BatchId, Error, Result};
use std::sync::Arc;
use std::time::Duration;

pub(super) const SIDE: Side = Side { prefix: "http.sink.", method: "insert-method", retries: "sink.max-retries" };
const MODE: &str = "http.sink.writer.request.mode";
/// Flink's numbers for what is not chosen here: a partition sends one request at a time.
const WITHOUT_EFFECT: [&str; 3] =
    ["sink.requests.max-inflight", "sink.requests.max-buffered", "http.sink.writer.thread-pool.size"];
pub(super) const OPTIONS: [&str; 12] = [
    MODE,
    "http.sink.request.batch.size",
    "sink.batch.max-size",
    "sink.flush-buffer.size",
    "sink.flush-buffer.timeout",
    "http.sink.error.code",
    "http.sink.error.code.exclude",
    "http.sink.refused-codes",
    "http.sink.idempotency-key.name",
    WITHOUT_EFFECT[0],
    WITHOUT_EFFECT[1],
    WITHOUT_EFFECT[2],
];
const USUAL_LINGER: Duration = Duration::from_millis(200);

pub(super) fn writer(table: &Table) -> Result<HttpWriter> {
    WITHOUT_EFFECT.iter().try_for_each(|name| table.number(name, 0, u64::MAX).map(drop))?;
    let format = table.required("format")?;
    let content_type = match format {
        "json" => "application/json",
        "csv" => "text/csv; charset=utf-8",
        _ => "application/octet-stream",
    };
    // Flink takes every status that is not listed for a success, which would lose rows at an unforeseen failure.
    let errors = codes(table, "http.sink.error.code")?.unwrap_or_default();
    let excluded = codes(table, "http.sink.error.code.exclude")?.unwrap_or_default();
    let endpoint = Endpoint::new(table.required("url")?)
        .header("Content-Type", content_type)
        .success_codes((200..300).filter(|status| !errors.contains(status)).chain(excluded));
    let mut writer = HttpWriter::new(SIDE.configure(table, endpoint)?);
    if table.choice(MODE, &["batch", "single"])? == Some("single") {
        writer = writer.single();
    } else if format != "json" {
        let cause = format!("a batch is a JSON array, which cannot hold the format '{format}'");
        return Err(table.invalid(cause).with_remedy(format!("add '{MODE}' = 'single'")));
    }
    let rows = |name| table.number(name, 1, 1_000_000);
    if let Some(rows) = rows("http.sink.request.batch.size")?.into_iter().chain(rows("sink.batch.max-size")?).min() {
        writer = writer.max_rows(rows as usize);
    }
    if let Some(bytes) = table.size("sink.flush-buffer.size")? {
        writer = writer.max_bytes(bytes as usize);
    }
    if let Some(codes) = codes(table, "http.sink.refused-codes")? {
        writer = writer.refused_codes(codes);
    }
    if let Some(name) = table.option("http.sink.idempotency-key.name") {
        writer = writer.key_header(name);
    }
    writer.validate().map(|()| writer).map_err(|error| in_table(table, &error))
}

pub(super) fn target(table: &Table) -> Result<Target> {
    let fields = Field::list(table, 0..table.physical().len(), &table.written());
    let encode = Format::new(table, "", &fields)?.encoder(fields);
    let (writer, linger) = (writer(table)?, table.duration("sink.flush-buffer.timeout")?.unwrap_or(USUAL_LINGER));
    let (label, publisher) = (writer.to_string(), Arc::new(Requests(writer)));
    Ok(Target { label, mode: Mode::Changes, encode, end: End::Publish { publisher, linger } })
}

struct Requests(HttpWriter);

fn rows<'a>(records: &[Record<'a>]) -> Vec<&'a [u8]> {
    records.iter().map(|record| record.payload).collect()
}

impl Publisher for Requests {
    fn publish(&self, id: &BatchId, records: &[Record<'_>]) -> Result<()> {
        self.0.publish(id, &rows(records))
    }

    fn find_refused(&self, id: &BatchId, records: &[Record<'_>]) -> Result<Vec<(usize, Error)>> {
        self.0.find_refused(id, &rows(records))
    }
}
