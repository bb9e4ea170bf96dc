//! Writes rows as Kafka messages.
//!
//! A record's payload is persisted. It has, in the row codec, the timestamp and the headers. Then come the key and the
//! value, each as a byte that says whether it is present, its length in four bytes, and its content.

use super::{Part, Spec};
use crate::{Delivery, KafkaRecord, KafkaWriter};
use keystead_connectors::sql::Table;
use keystead_connectors::sql::sink::{Encode, End, Mode, Target};
use keystead_formats::sql::Format;
use keystead_sql_types::data::{Value, codec};
use keystead_stream::engine::{Kind, Publisher, Record};
use keystead_stream::{BatchId, Error, ErrorKind, Result};
use std::sync::Arc;

pub(super) fn writer(table: &Table, spec: &Spec) -> Result<KafkaWriter> {
    let mut writer = KafkaWriter::new(spec.cluster.clone(), table.required("topic")?.trim());
    let guarantee = table.choice("sink.delivery-guarantee", &["exactly-once", "at-least-once", "none"])?;
    if guarantee.is_some_and(|guarantee| guarantee != "exactly-once") {
        writer = writer.delivery(Delivery::AtLeastOnce);
    }
    if let Some(prefix) = table.option("sink.transactional-id-prefix") {
        writer = writer.transactional_id_prefix(prefix);
    }
    let partitioners: &[_] = if spec.is_upsert { &["default"] } else { &["default", "fixed"] };
    Ok(if table.choice("sink.partitioner", partitioners)? == Some("fixed") {
        writer.fixed_partitions()
    } else {
        writer
    })
}

/// Appends a key or value. One that is a raw `NULL` is absent.
fn framed(table: &Table, part: Option<&Part>) -> Encode {
    let fields = part.map(|part| part.fields(table, &table.written())).unwrap_or_default();
    let raw = fields.first().and_then(|field| field.slot).filter(|_| part.is_some_and(|part| part.format.is_raw()));
    let encode = part.map(|part| part.format.encoder(fields));
    Box::new(move |row, out| {
        let Some(encode) = encode.as_ref().filter(|_| raw.is_none_or(|slot| !row[slot].is_null())) else {
            out.push(0);
            return Ok(());
        };
        out.extend_from_slice(&[1, 0, 0, 0, 0]);
        let start = out.len();
        encode(row, out)?;
        let length = (out.len() - start) as u32;
        out[start - 4..start].copy_from_slice(&length.to_le_bytes());
        Ok(())
    })
}

fn unframed<'a>(bytes: &mut &'a [u8]) -> Result<Option<&'a [u8]>> {
    let mut take = || {
        if *bytes.split_off_first()? == 0 {
            return Some(None);
        }
        let length = u32::from_le_bytes(bytes.split_off(..4)?.try_into().ok()?);
        bytes.split_off(..length as usize).map(Some)
    };
    take().ok_or_else(|| Error::new(ErrorKind::Fatal, "a message that waits for Kafka is damaged"))
}

pub(super) fn target(table: &Table, spec: &Spec) -> Result<Target> {
    let slot = |key| table.written().iter().position(|at| table.metadata_key(*at) == Some(key));
    let metadata = [slot("timestamp"), slot("headers")];
    let (key, value) = (framed(table, spec.key.as_ref()), framed(table, Some(&spec.value)));
    let encode: Encode = Box::new(move |row, out| {
        if metadata[0].and_then(|slot| row[slot].as_int()).is_some_and(|micros| micros < 0) {
            return Err(Error::failed("Kafka takes no timestamp before 1970"));
        }
        metadata.iter().for_each(|slot| codec::put_value(out, slot.map_or(&Value::Null, |slot| &row[slot])));
        key(row, out)?;
        value(row, out)
    });
    // A batch closes at a size in bytes.
    table.number("sink.buffer-flush.max-rows", 0, u64::MAX)?;
    let (writer, linger) = (writer(table, spec)?, table.duration("sink.buffer-flush.interval")?.unwrap_or_default());
    let label = writer.to_string();
    let key = spec.key.as_ref().map(|key| key.format.clone());
    let publisher = Arc::new(Topic { writer, key, format: spec.value.format.clone(), is_upsert: spec.is_upsert });
    let mode = if spec.is_upsert { Mode::Upserts(framed(table, spec.key.as_ref())) } else { Mode::Changes };
    Ok(Target { label, mode, encode, end: End::Publish { publisher, linger } })
}

struct Topic {
    writer: KafkaWriter,
    key: Option<Format>,
    format: Format,
    is_upsert: bool,
}

impl Topic {
    fn messages(&self, records: &[Record<'_>]) -> Result<Vec<KafkaRecord>> {
        records.iter().map(|record| self.message(record, Format::message)).collect()
    }

    fn message(&self, record: &Record<'_>, encode: fn(&Format, Kind, &[u8]) -> Result<Vec<u8>>) -> Result<KafkaRecord> {
        let mut bytes = record.payload;
        let (timestamp, headers) = (codec::take_value(&mut bytes)?, codec::take_value(&mut bytes)?);
        let (key, row) = (unframed(&mut bytes)?, unframed(&mut bytes)?);
        let row = row.filter(|_| !self.is_upsert || record.kind != Kind::Delete);
        let key = key.map(|key| self.key.as_ref().map_or_else(|| Ok(key.to_vec()), |it| encode(it, record.kind, key)));
        let value = row.map(|row| encode(&self.format, record.kind, row));
        let mut message = KafkaRecord::new(key.transpose()?, value.transpose()?);
        message.timestamp = timestamp.event_time().map(|time| time.0);
        if let Value::List(entries) = headers {
            let header = |entry: &[Value]| match entry {
                [Value::Text(name), Value::Bytes(value)] => Some((name.clone(), Some(value.clone()))),
                [Value::Text(name), Value::Text(value)] => Some((name.clone(), Some(value.clone().into_bytes()))),
                [Value::Text(name), _] => Some((name.clone(), None)),
                _ => None,
            };
            message.headers = entries.chunks(2).filter_map(header).collect();
        }
        Ok(message)
    }
}

impl Publisher for Topic {
    fn publish(&self, id: &BatchId, records: &[Record<'_>]) -> Result<()> {
        self.writer.publish(id, &self.messages(records)?)
    }

    fn find_refused(&self, id: &BatchId, records: &[Record<'_>]) -> Result<Vec<(usize, Error)>> {
        self.writer.find_refused(id, &self.messages(records)?)
    }

    fn describe_refused(&self, record: &Record<'_>) -> String {
        let as_text = |format: &Format, kind, row: &[u8]| {
            let mut text = Vec::new();
            format.wrap(&mut text, kind, row);
            Ok(text)
        };
        let KafkaRecord { key, value, timestamp, .. } = self.message(record, as_text).unwrap_or_default();
        let [key, value] = [&key, &value].map(|part| part.as_deref().map(String::from_utf8_lossy));
        serde_json::json!({ "key": key, "timestamp": timestamp, "value": value }).to_string()
    }
}
