//! Takes a producer's numbered rows, each a JSON object.

use crate::assign::in_column;
use crate::store::{Batch, Change, Expected, RESEND_FROM};
use crate::writer::Work;
use crate::{Need, Target, Writer, bad, check_offset};
use keystead_formats::sql::json::read_json;
use keystead_sql_streaming::data::Value;
use keystead_sql_streaming::data::text::quoted;
use keystead_stream::{Error, ErrorKind, Result};
use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed, xxh3_128};

const MAX_ROWS: usize = 10_000;
const MAX_PRODUCER_BYTES: usize = 256;
const MAX_REMEMBER_SECONDS: u32 = 30 * 24 * 3_600;

/// Rows for a table.
#[derive(Clone, Debug, Default)]
pub struct Push {
    /// The table's name.
    pub table: String,
    /// Without one, the rows have no numbers.
    pub producer: String,
    /// The number of the first row.
    pub first: u64,
    /// JSON objects.
    pub rows: Vec<String>,
    /// Whether members that are not columns are skipped.
    pub ignores_unknown: bool,
    /// 0 is the most.
    pub remember_seconds: u32,
    /// Whether the producer's name stands for these rows alone.
    pub is_only_request: bool,
}

/// The members of an object, in order and with repeats.
struct Members;

impl<'de> Visitor<'de> for Members {
    type Value = Vec<(String, &'de RawValue)>;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect()
    }
}

impl Push {
    fn row(&self, json: &str, target: &Target) -> Result<Vec<Option<Value>>> {
        let (mut parser, columns) = (serde_json::Deserializer::from_str(json), target.table.physical());
        let members = parser.deserialize_map(Members).and_then(|members| parser.end().map(|()| members));
        let members = members
            .map_err(|_| bad(format!("{} is not a JSON object", quoted(json))).with_remedy("send one for each row"))?;
        let mut row = vec![None; columns.len()];
        for (name, json) in members {
            let Some(at) = target.position(&name) else {
                if self.ignores_unknown {
                    continue;
                }
                let cause = format!("`{}` has no column {}", self.table, quoted(&name));
                return Err(bad(cause).with_remedy("add the column, leave the member out, or set ignore_unknown"));
            };
            let (json, column) = (json.get().as_bytes(), &columns[at]);
            let value = read_json(json, &column.ty).map_err(|error| in_column(&error, column))?;
            check_offset(json, column, &target.table)?;
            if row[at].replace(value).is_some() {
                return Err(bad(format!("the column `{name}` is given twice")).with_remedy("give it once"));
            }
        }
        // A default would give a repeated row another key, and so another partition.
        match target.table.primary_key.iter().find(|at| row[**at].is_none() && !self.producer.is_empty()) {
            Some(at) => {
                Err(bad(format!("the key column `{}` is missing", columns[*at].name)).with_remedy("give it a value"))
            }
            None if row.iter().all(Option::is_none) => {
                Err(bad(format!("the row has no column of `{}`", self.table))
                    .with_remedy("check the names of its members"))
            }
            None => Ok(row),
        }
    }

    fn check_limits(&self) -> Result<()> {
        let (kind, cause) = if self.rows.len() > MAX_ROWS {
            (ErrorKind::TooLarge, format!("a push has at most {MAX_ROWS} rows"))
        } else if self.producer.len() > MAX_PRODUCER_BYTES {
            (ErrorKind::Invalid, format!("a producer's name has at most {MAX_PRODUCER_BYTES} bytes"))
        } else if self.remember_seconds > MAX_REMEMBER_SECONDS {
            (ErrorKind::Invalid, format!("a producer is remembered for at most {MAX_REMEMBER_SECONDS} seconds"))
        } else if self.first > i64::MAX.unsigned_abs() || self.producer.is_empty() && self.first > 0 {
            (ErrorKind::Invalid, "only a producer's rows have numbers, and these are below 2^63".to_owned())
        } else {
            return Ok(());
        };
        Err(Error::new(kind, cause).with_remedy("correct the request"))
    }

    /// Writes through a writer that replaces rows and has all fallbacks. Returns the producer's next number, and how many
    /// rows were new.
    pub fn run(&self, mut writer: Writer) -> Work<'_, [u64; 2]> {
        Box::pin(async move {
            self.check_limits()?;
            let target = writer.edit.target().clone();
            let located = |at: usize| move |error: Error| error.at(format!("row {}", at + 1));
            let rows = self.rows.iter().enumerate().map(|(at, json)| self.row(json, &target).map_err(located(at)));
            let rows = rows.collect::<Result<Vec<_>>>()?;
            if self.producer.is_empty() {
                writer.is_atomic = false;
                writer.propose(rows).await?;
                return writer.commit().await.map(|_| [0, writer.edit.count()]);
            }
            let change = |(at, row): (usize, Vec<Value>)| {
                let (key, value) = target.entry_of(&row).map_err(located(at))?;
                Ok(Change { key, expected: Expected::Any, value: Some(value) })
            };
            let producer = xxh3_128(self.producer.as_bytes());
            let seconds = if self.remember_seconds == 0 { MAX_REMEMBER_SECONDS } else { self.remember_seconds };
            let batch = Batch {
                producer,
                keep_ms: u64::from(seconds) * 1_000,
                request: match self.is_only_request {
                    true => self.rows.iter().fold(0, |hash, row| xxh3_64_with_seed(row.as_bytes(), hash)) | 1,
                    false => 0,
                },
                hashes: self.rows.iter().map(|row| xxh3_64(row.as_bytes()) as u32).collect(),
                shard: target.shards.map(|shards| producer as u32 % shards),
                first: self.first,
                rows: writer.complete(rows).await?.enumerate().map(change).collect::<Result<_>>()?,
            };
            let store = writer.gate.open(Need::Write(target.map()))?;
            let [before, after] = store.push(target.map(), target.format.formats().1, batch).await?;
            if before < self.first {
                let cause = format!("the producer's next row is number {before}, but these start at {}", self.first);
                return Err(Error::new(ErrorKind::Invalid, cause)
                    .with_remedy("resend from there")
                    .with_code(Some(RESEND_FROM)));
            }
            Ok([after, after - before])
        })
    }
}
