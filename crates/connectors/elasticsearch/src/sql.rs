//! The connectors `elasticsearch` and `opensearch`, which write rows as documents.
//!
//! A record's payload is persisted. It has, in the row codec, the index and the id or `NULL`, and then the document.

use crate::{DocumentChange, Elasticsearch as Cluster, IndexWriter, check_id, check_index};
use chrono::DateTime;
use keystead_connectors::sql::options::suggestion;
use keystead_connectors::sql::sink::{Encode, End, Mode, Target};
use keystead_connectors::sql::{Access, Capabilities, Connector, Table, names};
use keystead_formats::sql::Field;
use keystead_formats::sql::json::{self, Style};
use keystead_formats::sql::json_writer;
use keystead_sql_types::data::text::to_text;
use keystead_sql_types::data::{SqlType, Value, codec};
use keystead_stream::engine::{Kind, Publisher, Record};
use keystead_stream::{BatchId, Error, ErrorKind, Result};
use std::sync::Arc;
use std::time::Duration;

const OPTIONS: [&str; 19] = [
    "hosts",
    "index",
    "format",
    "username",
    "password",
    "api-key",
    "ssl.ca-file",
    "document-id.key-delimiter",
    "failure-handler",
    "connection.path-prefix",
    "socket.timeout",
    "sink.delivery-guarantee",
    "sink.flush-on-checkpoint",
    "sink.bulk-flush.max-actions",
    "sink.bulk-flush.max-size",
    "sink.bulk-flush.interval",
    "sink.bulk-flush.backoff.strategy",
    "sink.bulk-flush.backoff.max-retries",
    "sink.bulk-flush.backoff.delay",
];
const USUAL_LINGER: Duration = Duration::from_secs(1);
/// The letters of Java's date patterns that an index's name may use.
const DATE_FIELDS: [(&str, &str); 4] = [("yyyy", "%Y"), ("MM", "%m"), ("dd", "%d"), ("HH", "%H")];

fn writer(table: &Table) -> Result<IndexWriter> {
    let prefix = table.option("connection.path-prefix").unwrap_or_default().trim_matches('/');
    let host = |host: &str| format!("{}/{prefix}", host.trim().trim_end_matches('/'));
    let mut cluster = Cluster::new(table.required("hosts")?.split(';').map(host));
    if table.option("username").or(table.option("password")).is_some() {
        cluster = cluster.login(table.required("username")?, table.required("password")?);
    }
    if let Some(key) = table.option("api-key") {
        cluster = cluster.api_key(key);
    }
    if let Some(path) = table.option("ssl.ca-file") {
        cluster = cluster.ca_file(path);
    }
    if let Some(timeout) = table.duration("socket.timeout")? {
        cluster = cluster.timeout(timeout);
    }
    cluster.validate().map_err(|error| table.invalid(error.cause()).with_remedy(error.remedy()))?;
    // Every batch is written before it counts as done, and is retried, whatever these say.
    table.choice("sink.delivery-guarantee", &["exactly-once", "at-least-once", "none"])?;
    table.flag("sink.flush-on-checkpoint")?;
    table.choice("sink.bulk-flush.backoff.strategy", &["EXPONENTIAL", "CONSTANT", "DISABLED", "NONE"])?;
    let retries = table.number("sink.bulk-flush.backoff.max-retries", 0, 100)?.unwrap_or(8) as u32;
    let pause = table.duration("sink.bulk-flush.backoff.delay")?.unwrap_or(Duration::from_millis(50));
    let mut writer = IndexWriter::new(cluster, table.required("index")?).backoff(retries, pause);
    if let Some(actions) = table.number("sink.bulk-flush.max-actions", 0, u32::MAX.into())? {
        writer = writer.max_actions(if actions == 0 { usize::MAX } else { actions as usize });
    }
    if let Some(bytes) = table.parsed("sink.bulk-flush.max-size", "a size such as '512kb' or '2mb'", size)? {
        writer = writer.max_bytes(if bytes == 0 { usize::MAX } else { bytes });
    }
    let handler = table.choice("failure-handler", &["fail", "ignore", "retry-rejected"])?;
    Ok(if handler == Some("ignore") { writer.skip_refused() } else { writer })
}

fn size(text: &str) -> Option<usize> {
    let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
    let unit = match unit.trim().to_ascii_lowercase().as_str() {
        "" | "b" => 1,
        "k" | "kb" => 1 << 10,
        "m" | "mb" => 1 << 20,
        _ => return None,
    };
    number.parse::<usize>().ok()?.checked_mul(unit)
}

/// A part of an index's name, such as `logs-{level}-{at|yyyy.MM}`.
enum Part {
    Text(String),
    Column(usize, SqlType),
    /// A column, the microseconds in its unit, and a `strftime` format.
    Time(usize, i64, String),
}

/// Where a row goes.
struct Address {
    index: Vec<Part>,
    key: Vec<(usize, SqlType)>,
    delimiter: String,
}

impl Address {
    fn new(table: &Table) -> Result<Address> {
        let refuse =
            |cause: &str, remedy: &str| table.invalid(format!("the option 'index' {cause}")).with_remedy(remedy);
        let (mut index, mut rest, mut example) = (Vec::new(), table.required("index")?, String::new());
        while let Some((text, after)) = rest.split_once('{') {
            let (field, after) = after.split_once('}').ok_or_else(|| refuse("has an open brace", "close it"))?;
            let (name, pattern) = field.split_once('|').map_or((field, None), |(name, it)| (name, Some(it)));
            let columns = table.physical();
            let at = columns.iter().position(|column| column.name == name).ok_or_else(|| {
                refuse("names an unknown column", &suggestion(name, columns.iter().map(|column| column.name.as_str())))
            })?;
            let format = pattern.map(strftime).map(|format| {
                format.ok_or_else(|| refuse("has an unknown date pattern", "use yyyy, MM, dd, HH, `-`, `.` and `_`"))
            });
            index.push(Part::Text(text.to_owned()));
            index.push(match (format.transpose()?, &columns[at].ty) {
                (None, ty) => Part::Column(at, ty.clone()),
                (Some(format), SqlType::Timestamp(_)) => Part::Time(at, 1, format),
                (Some(format), SqlType::Date) => Part::Time(at, 86_400_000_000, format),
                _ => return Err(refuse("has a date pattern for another type", "name a DATE or TIMESTAMP column")),
            });
            example.extend([text, "x"]);
            rest = after;
        }
        check_index(&(example + rest)).map_err(|error| refuse("cannot name an index", error.remedy()))?;
        index.push(Part::Text(rest.to_owned()));
        let key = table.primary_key.iter().map(|at| (*at, table.columns[*at].ty.clone())).collect();
        Ok(Address { index, key, delimiter: table.option("document-id.key-delimiter").unwrap_or("_").to_owned() })
    }

    /// Appends a row's index and id.
    fn write(&self, row: &[Value], out: &mut Vec<u8>) -> Result<()> {
        let text = |at: usize, ty: &SqlType| if row[at].is_null() { "null".to_owned() } else { to_text(&row[at], ty) };
        let part = |part: &Part| match part {
            Part::Text(text) => text.clone(),
            Part::Column(at, ty) => text(*at, ty),
            Part::Time(at, unit, format) => {
                let time = row[*at].as_int().and_then(|it| DateTime::from_timestamp_micros(it.checked_mul(*unit)?));
                time.map_or("null".to_owned(), |time| time.format(format).to_string())
            }
        };
        let index: String = self.index.iter().map(part).collect();
        check_index(&index)?;
        codec::put_value(out, &Value::Text(index));
        if self.key.is_empty() {
            codec::put_value(out, &Value::Null);
            return Ok(());
        }
        let id = self.key.iter().map(|(at, ty)| text(*at, ty)).collect::<Vec<_>>().join(&self.delimiter);
        check_id(&id)?;
        codec::put_value(out, &Value::Text(id));
        Ok(())
    }
}

fn strftime(mut pattern: &str) -> Option<String> {
    let mut format = String::new();
    while !pattern.is_empty() {
        let separators = [("-", "-"), (".", "."), ("_", "_")];
        let (java, ours) = DATE_FIELDS.into_iter().chain(separators).find(|(java, _)| pattern.starts_with(java))?;
        format.push_str(ours);
        pattern = &pattern[java.len()..];
    }
    Some(format)
}

pub struct Elasticsearch;

impl Connector for Elasticsearch {
    fn options(&self, _: &Table) -> Result<Vec<String>> {
        Ok([names(&OPTIONS), json::OPTIONS.iter().map(|option| format!("json.{option}")).collect()].concat())
    }

    fn capabilities(&self, table: &Table) -> Result<Capabilities> {
        self.target(table)?;
        Ok(Capabilities { insert: true, accepts_updates: !table.primary_key.is_empty(), ..Capabilities::default() })
    }

    fn target(&self, table: &Table) -> Result<Target> {
        table.choice("format", &["json"])?;
        let fields = Field::list(table, 0..table.physical().len(), &table.written());
        let (document, address) = (json_writer::encoder(&fields, Style::new(table, "json.")?), Address::new(table)?);
        let encode: Encode = Box::new(move |row, out| address.write(row, out).and_then(|()| document(row, out)));
        let mode = if table.primary_key.is_empty() {
            Mode::Changes
        } else {
            // The index is part of the key, so a row that moves to another index is deleted from the old one.
            let address = Address::new(table)?;
            Mode::Upserts(Box::new(move |row, out| address.write(row, out)))
        };
        let (writer, linger) = (writer(table)?, table.duration("sink.bulk-flush.interval")?.unwrap_or(USUAL_LINGER));
        let (label, publisher) = (writer.to_string(), Arc::new(Index(writer)));
        Ok(Target { label, mode, encode, end: End::Publish { publisher, linger } })
    }

    fn probe(&self, table: &Table, _: Access) -> Result<()> {
        writer(table)?.check()
    }
}

struct Index(IndexWriter);

fn change(record: &Record<'_>) -> Result<DocumentChange> {
    let mut bytes = record.payload;
    let (Value::Text(index), id) = (codec::take_value(&mut bytes)?, codec::take_value(&mut bytes)?) else {
        return Err(Error::new(ErrorKind::Fatal, "a document that waits for its index is damaged"));
    };
    let mut change = match id {
        Value::Text(id) if record.kind == Kind::Delete => DocumentChange::delete(id),
        Value::Text(id) => DocumentChange::upsert(id, bytes.to_vec()),
        _ => DocumentChange::append(bytes.to_vec()),
    };
    change.index = Some(index);
    Ok(change)
}

impl Publisher for Index {
    fn publish(&self, id: &BatchId, records: &[Record<'_>]) -> Result<()> {
        self.0.publish(id, &records.iter().map(change).collect::<Result<Vec<_>>>()?)
    }

    fn find_refused(&self, id: &BatchId, records: &[Record<'_>]) -> Result<Vec<(usize, Error)>> {
        self.0.find_refused(id, &records.iter().map(change).collect::<Result<Vec<_>>>()?)
    }

    fn describe_refused(&self, record: &Record<'_>) -> String {
        String::from_utf8_lossy(&change(record).ok().and_then(|change| change.json).unwrap_or_default()).into_owned()
    }
}
