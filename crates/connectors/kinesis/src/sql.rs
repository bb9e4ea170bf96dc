//! The connector `kinesis`.
//!
//! The payload of a sink's record is persisted. It has, in the row codec, the partition key or `NULL`, and then the
//! data.

use crate::{
    Kinesis as Stream, KinesisMessage, KinesisReader, KinesisRecord, KinesisShards, KinesisStart, KinesisWriter,
};
use keystead_connectors::sql::sink::{Encode, End, Mode, Target};
use keystead_connectors::sql::source::{BATCH_ROWS, Batch, BatchReader, Source, event_of};
use keystead_connectors::sql::{Access, Capabilities, Connector, Metadata, Table, changelog, names, options};
use keystead_formats::sql::columns::Columns;
use keystead_formats::sql::metadata::is_of_format;
use keystead_formats::sql::{Decoder, Field, Format, located, scalar};
use keystead_sql_types::data::text::to_text;
use keystead_sql_types::data::{SqlType, Value, codec};
use keystead_stream::engine::{Publisher, Record};
use keystead_stream::{BatchId, LaneWatermarks, Next, Result, Timestamp};
use std::sync::Arc;

const OPTIONS: [&str; 14] = [
    "aws.region",
    "aws.endpoint",
    "aws.credentials.provider",
    KEY_ID,
    SECRET_KEY,
    SESSION_TOKEN,
    "partition.keys",
    "sink.partitioner",
    "sink.partitioner-field-delimiter",
    "sink.batch.max-size",
    "sink.flush-buffer.timeout",
    "sink.preserve-order",
    "source.shard.discovery.interval",
    "source.shard.get-records.max-record-count",
];
const KEY_ID: &str = "aws.credentials.basic.accesskeyid";
const SECRET_KEY: &str = "aws.credentials.basic.secretkey";
const SESSION_TOKEN: &str = "aws.credentials.basic.sessiontoken";
/// Options that Flink has renamed: the current name and the earlier one.
const STREAM: [&str; 2] = ["stream.arn", "stream"];
const POSITION: [&str; 2] = ["source.init.position", "scan.stream.initpos"];
const TIMESTAMP: [&str; 2] = ["source.init.timestamp", "scan.stream.initpos-timestamp"];

/// The name under which a table has a renamed option.
fn name_of(table: &Table, [current, earlier]: [&'static str; 2]) -> Result<&'static str> {
    match (table.option(current), table.option(earlier)) {
        (Some(_), Some(_)) => Err(table.invalid(format!("the options '{current}' and '{earlier}' are both set"))),
        (None, Some(_)) => Ok(earlier),
        _ => Ok(current),
    }
}

fn stream(table: &Table) -> Result<Stream> {
    let mut stream = Stream::new(table.required(name_of(table, STREAM)?)?);
    if let Some(region) = table.option("aws.region") {
        stream = stream.region(region);
    }
    if let Some(endpoint) = table.option("aws.endpoint") {
        stream = stream.endpoint(endpoint);
    }
    let provider = table.choice("aws.credentials.provider", &["AUTO", "BASIC", "ENV_VAR"])?;
    let has_keys = [KEY_ID, SECRET_KEY, SESSION_TOKEN].iter().any(|name| table.option(name).is_some());
    if provider == Some("BASIC") || (has_keys && provider != Some("ENV_VAR")) {
        stream = stream.keys(table.required(KEY_ID)?, table.required(SECRET_KEY)?);
        if let Some(token) = table.option(SESSION_TOKEN) {
            stream = stream.session_token(token);
        }
    }
    stream.validate().map_err(|error| table.invalid(error.cause()).with_remedy(error.remedy()))?;
    Ok(stream)
}

fn shards(table: &Table) -> Result<KinesisShards> {
    let start = match table.choice(name_of(table, POSITION)?, &["LATEST", "TRIM_HORIZON", "AT_TIMESTAMP"])? {
        Some("TRIM_HORIZON") => KinesisStart::Oldest,
        Some("AT_TIMESTAMP") => {
            let name = name_of(table, TIMESTAMP)?;
            table.required(name)?;
            let time =
                table.parsed(name, "like '2024-01-31T08:00:00.000Z', or seconds since 1970", |text| {
                    match text.parse::<f64>() {
                        Ok(seconds) => {
                            (0.0..1e11).contains(&seconds).then(|| Timestamp((seconds * 1e3).round() as i64))
                        }
                        Err(_) => scalar::parse(text.as_bytes(), &SqlType::Timestamp(3)).ok()?.event_time(),
                    }
                })?;
            time.map_or(KinesisStart::Latest, KinesisStart::Time)
        }
        _ => KinesisStart::Latest,
    };
    let mut shards = KinesisShards::new(stream(table)?).start_at(start);
    if let Some(interval) = table.duration("source.shard.discovery.interval")? {
        shards = shards.discover_every(interval);
    }
    if let Some(records) = table.number("source.shard.get-records.max-record-count", 2, 10_000)? {
        shards = shards.page_records(records as usize);
    }
    if let Some(silence) = table.duration(options::IDLE_TIMEOUT)?.filter(|silence| !silence.is_zero()) {
        shards = shards.idle_after(silence);
    }
    Ok(shards)
}

fn writer(table: &Table) -> Result<KinesisWriter> {
    let mut writer = KinesisWriter::new(stream(table)?);
    if let Some(records) = table.number("sink.batch.max-size", 1, 500)? {
        writer = writer.request_records(records as usize);
    }
    if table.flag("sink.preserve-order")? == Some(true) {
        writer = writer.ordered();
    }
    let partitioner = table.choice("sink.partitioner", &["random", "fixed"])?;
    if partitioner.is_some() && table.option("partition.keys").is_some() {
        return Err(table.invalid("a partitioned table takes no 'sink.partitioner'").with_remedy("remove one of them"));
    }
    Ok(if partitioner == Some("fixed") { writer.fixed_keys() } else { writer })
}

fn fields(table: &Table, slots: &[usize]) -> Vec<Field> {
    Field::list(table, 0..table.physical().len(), slots)
}

fn format(table: &Table) -> Result<Format> {
    Format::new(table, "", &fields(table, &[]))
}

pub struct Kinesis;

impl Connector for Kinesis {
    fn options(&self, table: &Table) -> Result<Vec<String>> {
        Ok([names(&OPTIONS), names(&[STREAM, POSITION, TIMESTAMP].concat()), Format::options(table, "")?].concat())
    }

    fn capabilities(&self, table: &Table) -> Result<Capabilities> {
        shards(table)?;
        self.target(table)?;
        let updating = format(table)?.is_changelog();
        if !updating && !table.primary_key.is_empty() {
            return Err(table.invalid("the stream's records are all inserts, so it has no primary key"));
        }
        // The sink may repeat records, which would corrupt a changelog.
        Ok(Capabilities { scan: true, insert: !updating, updating, ..Capabilities::default() })
    }

    fn metadata(&self) -> Vec<Metadata> {
        let text = |key| Metadata { key, ty: ("STRING", |ty| *ty == SqlType::String), is_writable: false };
        let is_time = |ty: &SqlType| matches!(ty, SqlType::Timestamp(_));
        let time = Metadata { key: "timestamp", ty: ("TIMESTAMP(3)", is_time), is_writable: false };
        vec![time, text("shard-id"), text("sequence-number"), text("partition-key")]
    }

    fn source(&self, table: &Table, read: &[usize]) -> Result<Source> {
        let extract = |at: usize| -> Option<Extract> {
            Some(match table.metadata_key(at)? {
                key if key == changelog::UNFIT || is_of_format(table, key) => return None,
                "timestamp" => |message| message.arrival.map_or(Value::Null, Value::timestamp),
                "shard-id" => |message| Value::Text(message.shard.to_owned()),
                "sequence-number" => |message| Value::Text(message.sequence_number.to_owned()),
                _ => |message| Value::Text(message.partition_key.to_owned()),
            })
        };
        let metadata: Vec<_> = read.iter().enumerate().filter_map(|(slot, at)| Some((slot, extract(*at)?))).collect();
        let columns: Vec<_> = read.iter().map(|at| table.columns[*at].clone()).collect();
        let (shards, format, fields) = (shards(table)?, format(table)?, fields(table, read));
        Ok(Source::new(shards.to_string(), 1, move |_, checkpoint| {
            Ok(Reader {
                reader: shards.open(checkpoint)?,
                decoder: format.decoder(&fields),
                metadata: metadata.clone(),
                columns: Columns::new(columns.iter().cloned()),
                records: Vec::new(),
                used: 0,
                watermarks: LaneWatermarks::default(),
            })
        }))
    }

    fn target(&self, table: &Table) -> Result<Target> {
        let data = format(table)?.encoder(fields(table, &table.written()));
        let keys = table.column_list("partition.keys")?.into_iter().map(|at| (at, table.columns[at].ty.clone()));
        let keys: Vec<(usize, SqlType)> = keys.collect();
        let delimiter = table.option("sink.partitioner-field-delimiter").unwrap_or("|").to_owned();
        let encode: Encode = Box::new(move |row, out| {
            let parts: Vec<String> = keys.iter().map(|(at, ty)| to_text(&row[*at], ty)).collect();
            let key = (!parts.is_empty()).then(|| parts.join(&delimiter));
            codec::put_value(out, &key.clone().map_or(Value::Null, Value::Text));
            let start = out.len();
            data(row, out)?;
            KinesisRecord::check(key.as_deref(), out.len() - start)
        });
        let (writer, linger) = (writer(table)?, table.duration("sink.flush-buffer.timeout")?.unwrap_or_default());
        let (label, publisher) = (writer.to_string(), Arc::new(Records(writer, format(table)?)));
        Ok(Target { label, mode: Mode::Changes, encode, end: End::Publish { publisher, linger } })
    }

    fn probe(&self, table: &Table, access: Access) -> Result<()> {
        if access == Access::Read { shards(table)?.check() } else { writer(table)?.check() }?;
        format(table)?.probe(table, access)
    }
}

struct Records(KinesisWriter, Format);

impl Publisher for Records {
    fn publish(&self, id: &BatchId, records: &[Record<'_>]) -> Result<()> {
        let record = |record: &Record<'_>| -> Result<KinesisRecord> {
            let mut bytes = record.payload;
            let key = if let Value::Text(key) = codec::take_value(&mut bytes)? { Some(key) } else { None };
            Ok(KinesisRecord::new(key, self.1.message(record.kind, bytes)?))
        };
        self.0.publish(id, &records.iter().map(record).collect::<Result<Vec<_>>>()?)
    }
}

type Extract = fn(&KinesisMessage<'_>) -> Value;

struct Reader {
    reader: KinesisReader,
    decoder: Decoder,
    metadata: Vec<(usize, Extract)>,
    columns: Columns,
    /// For each row of the last batch, how far its record is ahead of the reader.
    records: Vec<usize>,
    /// The records that have been returned or skipped, but not consumed.
    used: usize,
    watermarks: LaneWatermarks,
}

impl BatchReader for Reader {
    fn next(&mut self, now: Timestamp) -> Result<Next<Batch>> {
        self.records.clear();
        while self.records.is_empty() {
            self.reader.consume(std::mem::take(&mut self.used));
            if let Err(other) = event_of(self.reader.advance(now)?) {
                return Ok(other);
            }
            while let Some(message) = self.reader.peek(self.used).filter(|_| self.records.len() < BATCH_ROWS) {
                let set_metadata = |out: &mut Columns| {
                    self.metadata.iter().for_each(|(slot, get)| out.set(*slot, get(&message)));
                    Ok(())
                };
                match self.decoder.decode(message.data, &mut self.columns, set_metadata) {
                    Ok(()) => self.records.resize(self.columns.rows(), self.used),
                    Err(error) if self.records.is_empty() => {
                        let error = located(error, &self.reader.location(self.used));
                        if !error.is_about_one_event() {
                            return Err(error);
                        }
                        self.used += 1;
                        return Ok(Next::Bad { error, text: self.decoder.excerpt(message.data) });
                    }
                    Err(_) => break,
                }
                self.used += 1;
            }
        }
        self.columns.finish().map(Next::Event)
    }

    fn continues_after(&self, row: usize) -> bool {
        matches!(self.records.get(row..), Some([this, next, ..]) if this == next)
    }

    fn checkpoint(&self, taken: usize) -> Result<Vec<u8>> {
        self.reader.checkpoint(self.records.get(taken).copied().unwrap_or(self.used))
    }

    fn watermark(&mut self, proposed: Timestamp) -> Timestamp {
        self.watermarks.advance(Some(self.reader.lane()), proposed)
    }

    fn location(&self, row: usize) -> String {
        self.reader.location(self.records.get(row).copied().unwrap_or(0))
    }
}
