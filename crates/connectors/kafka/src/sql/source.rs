//! Reads Kafka messages as rows.

use super::Spec;
use crate::{KafkaMessage, KafkaOffset, KafkaReader, KafkaTopics};
use keystead_connectors::sql::source::{BATCH_ROWS, Batch, BatchReader, Source, event_of};
use keystead_connectors::sql::{Table, changelog, options};
use keystead_formats::sql::columns::Columns;
use keystead_formats::sql::metadata::is_of_format;
use keystead_formats::sql::{Decoder, bad, located};
use keystead_sql_types::data::{SqlType, Value};
use keystead_stream::engine::Kind;
use keystead_stream::{LaneWatermarks, Next, Progress, Result, Timestamp};

fn splits(table: &Table) -> Result<u32> {
    Ok(table.number("scan.parallelism", 1, 1_024)?.unwrap_or(1) as u32)
}

pub(super) fn topics(table: &Table, spec: &Spec) -> Result<KafkaTopics> {
    let cluster = spec.cluster.clone();
    let start = match place(table, "startup", "earliest-offset")? {
        Some(start) => start,
        None if spec.is_upsert || table.option("properties.group.id").is_none() => KafkaOffset::Earliest,
        None => KafkaOffset::Group,
    };
    let mut topics = match (table.pattern("topic-pattern")?, table.option("topic")) {
        (Some(_), Some(_)) => return Err(table.invalid("the options 'topic' and 'topic-pattern' are both set")),
        (Some(pattern), None) => {
            KafkaTopics::matching(cluster, table.required("topic-pattern")?, move |name| pattern.is_match(name))
        }
        (None, _) => {
            let is_name = |name: &str| {
                let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
                is_plain && (1..250).contains(&name.len())
            };
            let expected = "names of letters, digits, `.`, `_` and `-`, separated by `;`";
            table.parsed("topic", expected, |names| names.split(';').map(str::trim).all(is_name).then_some(()))?;
            KafkaTopics::new(cluster, table.required("topic")?.split(';').map(str::trim))
        }
    };
    let is_unset = |name| table.option(name).is_none();
    if start == KafkaOffset::Group && is_unset("scan.startup.mode") && is_unset("properties.auto.offset.reset") {
        topics = topics.new_group_at_earliest();
    }
    topics = topics.start_at(start).splits(splits(table)?);
    if let Some(end) = place(table, "bounded", "unbounded")? {
        topics = topics.end_at(end);
    }
    if let Some(interval) = table.duration("scan.topic-partition-discovery.interval")? {
        topics = topics.discover_every(interval);
    }
    if let Some(silence) = table.duration(options::IDLE_TIMEOUT)?.filter(|silence| !silence.is_zero()) {
        topics = topics.idle_after(silence);
    }
    Ok(topics)
}

/// The place in the options `scan.<which>.*`. `first` is the mode that only this option has.
fn place(table: &Table, which: &str, first: &'static str) -> Result<Option<KafkaOffset>> {
    let name = |option: &str| format!("scan.{which}.{option}");
    let modes = [first, "latest-offset", "group-offsets", "timestamp", "specific-offsets"];
    Ok(match table.choice(&name("mode"), &modes)? {
        Some("earliest-offset") => Some(KafkaOffset::Earliest),
        Some("latest-offset") => Some(KafkaOffset::Latest),
        Some("group-offsets") => table.required("properties.group.id").map(|_| Some(KafkaOffset::Group))?,
        Some("timestamp") => {
            table.required(&name("timestamp-millis"))?;
            let millis = table.number(&name("timestamp-millis"), 0, u64::MAX >> 1)?;
            millis.map(|millis| KafkaOffset::Time(Timestamp(millis.cast_signed())))
        }
        Some("specific-offsets") => {
            table.required(&name("specific-offsets"))?;
            let pair = |text: &str| {
                let (partition, offset) = text.trim().strip_prefix("partition:")?.split_once(",offset:")?;
                Some((partition.parse().ok()?, offset.parse().ok().filter(|offset| *offset >= 0)?))
            };
            let expected = "like 'partition:0,offset:42;partition:1,offset:300'";
            let offsets =
                table.parsed(&name("specific-offsets"), expected, |text| text.split(';').map(pair).collect())?;
            offsets.map(KafkaOffset::Specific)
        }
        _ => None,
    })
}

pub(super) fn source(table: &Table, spec: Spec, read: &[usize]) -> Result<Source> {
    let (mut topics, splits, table, read) = (topics(table, &spec)?, splits(table)?, table.clone(), read.to_vec());
    if read.iter().any(|at| table.metadata_key(*at) == Some("headers")) {
        topics = topics.with_headers();
    }
    Ok(Source::new(topics.to_string(), splits, move |split, checkpoint| {
        let (reader, rows) = (topics.open(split, checkpoint)?, Rows::new(&table, &spec, &read));
        let columns = Columns::new(read.iter().map(|at| table.columns[*at].clone()));
        Ok(Reader { reader, rows, columns, messages: Vec::new(), used: 0, watermarks: LaneWatermarks::default() })
    }))
}

type Extract = fn(&KafkaMessage<'_>) -> Value;

/// Makes the rows of a message.
struct Rows {
    value: Decoder,
    /// Reads the columns that only the key has, if any of them is wanted.
    key: Option<Decoder>,
    /// Reads the whole key of a tombstone.
    deleted: Option<Decoder>,
    is_changelog: bool,
    /// Whether a message without a value is a row.
    keeps_empty: bool,
    metadata: Vec<(usize, Extract)>,
}

impl Rows {
    fn new(table: &Table, spec: &Spec, read: &[usize]) -> Rows {
        let outside: Vec<usize> =
            read.iter().map(|at| if spec.value.columns.contains(at) { usize::MAX } else { *at }).collect();
        let key = spec.key.as_ref().filter(|key| key.columns.iter().any(|at| outside.contains(at)));
        let extract = |at: usize| -> Option<Extract> {
            Some(match (table.metadata_key(at)?, &table.columns[at].ty) {
                (changelog::TOMBSTONE, _) => |message| Value::Bool(message.value.is_none()),
                (key, _) if key == changelog::UNFIT || is_of_format(table, key) => return None,
                ("topic", _) => |message| Value::Text(message.topic.to_owned()),
                ("partition", _) => |message| Value::Int(message.partition.into()),
                ("offset", _) => |message| Value::Int(message.offset),
                ("timestamp", _) => {
                    |message| message.timestamp.map_or(Value::Null, |ms| Value::timestamp(Timestamp(ms)))
                }
                (_, SqlType::Map(_, value)) if **value == SqlType::Bytes => {
                    |message| headers(message, |bytes| Value::Bytes(bytes.to_vec()))
                }
                _ => |message| headers(message, |bytes| Value::Text(String::from_utf8_lossy(bytes).into_owned())),
            })
        };
        Rows {
            value: spec.value.format.decoder(&spec.value.fields(table, read)),
            key: key.map(|key| key.format.decoder(&key.fields(table, &outside))),
            deleted: spec
                .key
                .as_ref()
                .filter(|_| spec.is_upsert || spec.value.format.is_changelog())
                .map(|key| key.format.decoder(&key.fields(table, read))),
            is_changelog: spec.value.format.is_changelog(),
            keeps_empty: spec.value.format.is_raw(),
            metadata: read.iter().enumerate().filter_map(|(slot, at)| Some((slot, extract(*at)?))).collect(),
        }
    }

    fn append(&mut self, message: &KafkaMessage<'_>, out: &mut Columns) -> Result<()> {
        let set_metadata =
            |out: &mut Columns| self.metadata.iter().for_each(|(slot, get)| out.set(*slot, get(message)));
        let mut rest = |out: &mut Columns| {
            set_metadata(out);
            self.key.as_mut().zip(message.key).map_or(Ok(()), |(decoder, key)| decoder.fill(key, out))
        };
        let (rows, has_key_format) = (out.rows(), self.deleted.is_some());
        let appended = match (message.value, &mut self.deleted) {
            (Some(value), _) => self.value.decode(value, out, rest),
            (None, decoder) if self.is_changelog => {
                let Some(key) = message.key else { return Ok(()) };
                let columns = |out: &mut Columns| {
                    set_metadata(out);
                    decoder.as_mut().map_or(Ok(()), |decoder| decoder.fill(key, out))
                };
                // With a key format, only that reads the key.
                self.value.try_tombstone(if has_key_format { b"{}" } else { key }, out, columns)
            }
            (None, Some(decoder)) => {
                set_metadata(out);
                let key = message.key.ok_or_else(|| bad("the message has neither a key nor a value"));
                key.and_then(|key| decoder.fill(key, out)).map(|()| out.end_unchecked_row(Kind::Delete))
            }
            (None, None) if self.keeps_empty => rest(out).and_then(|()| out.end_row(Kind::Insert)),
            (None, None) => Ok(()),
        };
        appended.inspect_err(|_| out.truncate(rows))
    }
}

/// The headers as a map. Of several with one name the last counts.
fn headers(message: &KafkaMessage<'_>, convert: fn(&[u8]) -> Value) -> Value {
    let named: std::collections::BTreeMap<_, _> = message.headers.iter().map(|(name, value)| (name, value)).collect();
    let entry = |(name, value): (&String, &Option<Vec<u8>>)| {
        [Value::Text(name.clone()), value.as_deref().map_or(Value::Null, convert)]
    };
    Value::List(named.into_iter().flat_map(entry).collect())
}

struct Reader {
    reader: KafkaReader,
    rows: Rows,
    columns: Columns,
    /// For each row of the last batch, how far its message is ahead of the reader.
    messages: Vec<usize>,
    /// The messages that have been returned or skipped, but not consumed.
    used: usize,
    watermarks: LaneWatermarks,
}

impl BatchReader for Reader {
    fn next(&mut self, now: Timestamp) -> Result<Next<Batch>> {
        self.messages.clear();
        while self.messages.is_empty() {
            self.reader.consume(std::mem::take(&mut self.used));
            if let Err(other) = event_of(self.reader.advance(now)?) {
                return Ok(other);
            }
            while let Some(message) = self.reader.peek(self.used).filter(|_| self.messages.len() < BATCH_ROWS) {
                match self.rows.append(&message, &mut self.columns) {
                    Ok(()) => self.messages.resize(self.columns.rows(), self.used),
                    Err(error) if self.messages.is_empty() => {
                        let error = located(error, &self.reader.location(self.used));
                        if !error.is_about_one_event() {
                            return Err(error);
                        }
                        self.used += 1;
                        return Ok(Next::Bad {
                            error,
                            text: self.rows.value.excerpt(message.value.or(message.key).unwrap_or_default()),
                        });
                    }
                    Err(_) => break,
                }
                self.used += 1;
            }
        }
        self.columns.finish().map(Next::Event)
    }

    fn continues_after(&self, row: usize) -> bool {
        matches!(self.messages.get(row..), Some([this, next, ..]) if this == next)
    }

    fn checkpoint(&self, taken: usize) -> Result<Vec<u8>> {
        self.reader.checkpoint(self.messages.get(taken).copied().unwrap_or(self.used))
    }

    fn watermark(&mut self, proposed: Timestamp) -> Timestamp {
        self.watermarks.advance(Some(self.reader.lane()), proposed)
    }

    fn location(&self, row: usize) -> String {
        self.reader.location(self.messages.get(row).copied().unwrap_or(0))
    }

    fn progress(&self) -> Option<Progress> {
        self.reader.progress()
    }
}
