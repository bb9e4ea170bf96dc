//! The connector `datagen`. Each value follows from its column and its row's number, so a replay repeats it.

use crate::data::{Column, SqlType, Value, multiset};
use crate::tables::{Capabilities, Table};
use keystead_connectors::sql::source::{BATCH_ROWS, Batch, BatchReader, Source};
use keystead_connectors::sql::{Connector, names};
use keystead_formats::sql::columns::Columns;
use keystead_formats::sql::scalar;
use keystead_stream::engine::Kind;
use keystead_stream::{Error, ErrorKind, Next, Progress, Result, Timestamp};
use keystead_util::{SplitMix, mix};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

const DAY_MILLIS: i64 = 86_400_000;
/// The clock is read again after a second's rows, or after this many.
const ROUND_ROWS: u64 = 1 << 18;
const MAX_LENGTH: u64 = 1 << 16;
/// Bounds the values in one row, whose nested lengths multiply.
const MAX_ROW_SIZE: u64 = 1 << 18;

/// Makes the values of one column, element or field.
struct Generator {
    ty: SqlType,
    null_rate: f64,
    rule: Rule,
}

enum Rule {
    /// From the first to the last number.
    Sequence(i64, i64),
    Integer(i128, i128),
    Float(f64, f64),
    /// The row's time, less up to this many milliseconds.
    Time(u64),
    /// The least and the most characters or bytes.
    Text(u64, u64),
    /// This many values of each generator in turn.
    List(u64, Vec<Generator>),
}

impl Generator {
    /// Reads the options `fields.<path>.*`, and adds their names to `known`.
    fn new(table: &Table, path: &str, ty: &SqlType, known: &mut Vec<String>) -> Result<Generator> {
        let name = |option: &str| format!("fields.{path}.{option}");
        let mut allow = |options: &[&str]| known.extend(options.iter().map(|option| name(option)));
        allow(&["kind", "null-rate"]);
        let rate = |text: &str| text.parse().ok().filter(|rate| (0.0..=1.0).contains(rate));
        let null_rate = table.parsed(&name("null-rate"), "a number from 0 to 1", rate)?.unwrap_or(0.0);
        let bound = |option: &str, ty: &SqlType| {
            table.parsed(&name(option), &format!("a valid {ty}"), |text| scalar::parse(text.as_bytes(), ty).ok())
        };
        let length = |usual| Ok::<_, Error>(table.number(&name("length"), 0, MAX_LENGTH)?.unwrap_or(usual));
        let rule = match ty {
            _ if table.choice(&name("kind"), &["random", "sequence"])? == Some("sequence") => {
                allow(&["start", "end"]);
                if !ty.is_numeric() && *ty != SqlType::String {
                    return Err(table.invalid(format!("the {ty} column {path:?} cannot be a sequence")));
                }
                let end = |option: &str| {
                    let text = table.required(&name(option))?;
                    bound(option, ty).and(bound(option, &SqlType::BigInt))?;
                    Ok::<_, Error>(scalar::parse(text.as_bytes(), &SqlType::BigInt)?.as_int().unwrap_or(0))
                };
                Rule::Sequence(end("start")?, end("end")?)
            }
            SqlType::Timestamp(_) | SqlType::Date | SqlType::Time => {
                allow(&["max-past"]);
                Rule::Time(table.duration(&name("max-past"))?.map_or(0, |past| past.as_millis().min(1 << 45) as u64))
            }
            SqlType::String | SqlType::Bytes => {
                allow(&["length", "var-len"]);
                let most = length(100)?;
                Rule::Text(if table.flag(&name("var-len"))? == Some(true) { most.min(1) } else { most }, most)
            }
            SqlType::Array(element) | SqlType::Multiset(element) => {
                allow(&["length"]);
                Rule::List(length(3)?, vec![Generator::new(table, &format!("{path}.element"), element, known)?])
            }
            SqlType::Map(key, value) => {
                allow(&["length"]);
                let key = Generator::new(table, &format!("{path}.key"), key, known)?;
                Rule::List(length(3)?, vec![key, Generator::new(table, &format!("{path}.value"), value, known)?])
            }
            SqlType::Row(fields) => {
                let field = |field: &Column| Generator::new(table, &format!("{path}.{}", field.name), &field.ty, known);
                Rule::List(1, fields.iter().map(field).collect::<Result<_>>()?)
            }
            SqlType::Float | SqlType::Double => {
                allow(&["min", "max"]);
                let number = |value, usual| if let Some(Value::Float(number)) = value { number } else { usual };
                let most = if *ty == SqlType::Float { f32::MAX.into() } else { f64::MAX };
                Rule::Float(number(bound("min", ty)?, 0.0), number(bound("max", ty)?, most))
            }
            _ => {
                allow(&["min", "max"]);
                let (least, most) = match ty {
                    SqlType::Decimal(precision, _) => (0, 10_i128.pow((*precision).min(38).into()) - 1),
                    SqlType::TinyInt => (i8::MIN.into(), i8::MAX.into()),
                    SqlType::SmallInt => (i16::MIN.into(), i16::MAX.into()),
                    SqlType::Int => (i32::MIN.into(), i32::MAX.into()),
                    SqlType::BigInt => (i64::MIN.into(), i64::MAX.into()),
                    SqlType::Boolean | SqlType::Null => (0, 1),
                    _ => (0, 100_000),
                };
                let number = |value, usual| match value {
                    Some(Value::Int(number)) => i128::from(number),
                    Some(Value::Decimal(digits)) => digits,
                    _ => usual,
                };
                Rule::Integer(number(bound("min", ty)?, least), number(bound("max", ty)?, most))
            }
        };
        let is_empty = match rule {
            Rule::Sequence(start, end) => start > end,
            Rule::Integer(least, most) => least > most,
            Rule::Float(least, most) => !(least..=most).contains(&least),
            _ => false,
        };
        if is_empty {
            return Err(table.invalid(format!("the range of {path:?} is empty")).with_remedy("swap its two bounds"));
        }
        Ok(Generator { ty: ty.clone(), null_rate, rule })
    }

    fn parts(&self) -> &[Generator] {
        if let Rule::List(_, parts) = &self.rule { parts } else { &[] }
    }

    fn uses_clock(&self) -> bool {
        matches!(self.rule, Rule::Time(_)) || self.parts().iter().any(Generator::uses_clock)
    }

    /// The number of rows after which a sequence has ended.
    fn rows(&self) -> Option<u64> {
        let Rule::Sequence(start, end) = self.rule else {
            return self.parts().iter().filter_map(Generator::rows).min();
        };
        Some(end.abs_diff(start).saturating_add(1))
    }

    fn size(&self) -> u64 {
        match &self.rule {
            Rule::Text(_, most) => most + 1,
            Rule::List(count, parts) => {
                parts.iter().fold(1, |sum, part| part.size().saturating_mul(*count).saturating_add(sum))
            }
            _ => 1,
        }
    }

    fn value(&self, row: u64, time: Timestamp, random: &mut Random) -> Result<Value> {
        if self.null_rate > 0.0 && random.fraction() < self.null_rate {
            return Ok(Value::Null);
        }
        Ok(match (&self.rule, &self.ty) {
            (Rule::Sequence(start, _), ty) if ty.is_integer() => Value::Int(start.wrapping_add_unsigned(row)),
            (Rule::Sequence(start, _), ty) => {
                scalar::parse(start.wrapping_add_unsigned(row).to_string().as_bytes(), ty)?
            }
            (Rule::Integer(least, most), ty) => {
                let bits = u128::from(random.next()) << 64 | u128::from(random.next());
                let number = least.wrapping_add_unsigned(bits % (most.abs_diff(*least) + 1));
                match ty {
                    SqlType::Decimal(..) => Value::Decimal(number),
                    SqlType::Boolean => Value::Bool(number == 1),
                    SqlType::Null => Value::Null,
                    _ => Value::Int(number as i64),
                }
            }
            (Rule::Float(least, most), ty) => {
                let share = random.fraction();
                let number = (least * (1.0 - share) + most * share).clamp(*least, *most);
                Value::Float(if *ty == SqlType::Float { (number as f32).into() } else { number })
            }
            (Rule::Time(past), ty) => {
                let millis = time.0.saturating_sub_unsigned(random.up_to(*past));
                Value::Int(match ty {
                    SqlType::Timestamp(0) => millis.div_euclid(1_000) * 1_000_000,
                    SqlType::Timestamp(_) => millis * 1_000,
                    SqlType::Date => millis.div_euclid(DAY_MILLIS),
                    _ => millis.rem_euclid(DAY_MILLIS) * 1_000,
                })
            }
            (Rule::Text(least, most), ty) => {
                let length = (least + random.up_to(most - least)) as usize;
                let bytes = std::iter::repeat_with(|| random.next().to_le_bytes()).flatten().take(length);
                match ty {
                    SqlType::Bytes => Value::Bytes(bytes.collect()),
                    _ => {
                        Value::Text(bytes.map(|byte| char::from(b"0123456789abcdef"[usize::from(byte & 15)])).collect())
                    }
                }
            }
            (Rule::List(count, parts), SqlType::Multiset(_)) => {
                let mut entries = Vec::new();
                for _ in 0..*count {
                    let element = parts[0].value(row, time, random)?;
                    let times = Value::Int((!element.is_null()).into());
                    entries.extend([element, times]);
                }
                multiset::from_entries(&entries)?
            }
            (Rule::List(count, parts), ty) => {
                let mut values = Vec::new();
                for _ in 0..*count {
                    let entry = parts.iter().map(|part| part.value(row, time, random)).collect::<Result<Vec<_>>>()?;
                    let is_taken = || entry[0].is_null() || values.iter().step_by(2).any(|key| *key == entry[0]);
                    if !matches!(ty, SqlType::Map(..)) || !is_taken() {
                        values.extend(entry);
                    }
                }
                Value::List(values)
            }
        })
    }
}

struct Random(SplitMix);

impl Random {
    fn next(&mut self) -> u64 {
        self.0.next_u64()
    }

    fn up_to(&mut self, most: u64) -> u64 {
        self.next() % (most + 1)
    }

    fn fraction(&mut self) -> f64 {
        (self.next() >> 11) as f64 / (1_u64 << 53) as f64
    }
}

struct Spec {
    /// The generator and the seed of each column.
    generators: Vec<(Generator, u64)>,
    rows: Option<u64>,
    per_second: u64,
    splits: u64,
    known: Vec<String>,
}

impl Spec {
    fn new(table: &Table) -> Result<Spec> {
        let mut known = names(&["rows-per-second", "number-of-rows", "scan.parallelism"]);
        let mut generators = Vec::new();
        for column in table.physical() {
            let generator = Generator::new(table, &column.name, &column.ty, &mut known)?;
            if generator.null_rate > 0.0 && !column.nullable {
                return Err(table.invalid(format!("the column {:?} is NOT NULL, but has a null rate", column.name)));
            }
            generators.push((generator, xxh3_64(format!("{}.{}", table.name, column.name).as_bytes())));
        }
        if generators.iter().fold(0, |sum, (generator, _)| generator.size().saturating_add(sum)) > MAX_ROW_SIZE {
            let cause = format!("a row would have more than {MAX_ROW_SIZE} characters and elements");
            return Err(table.invalid(cause).with_remedy("lower the lengths"));
        }
        let sequences = generators.iter().filter_map(|(generator, _)| generator.rows());
        let rows = sequences.chain(table.number("number-of-rows", 0, u64::MAX >> 1)?).min();
        let per_second = table.number("rows-per-second", 1, u64::MAX >> 1)?.unwrap_or(10_000);
        let splits = table.number("scan.parallelism", 1, 1_024)?.unwrap_or(1);
        Ok(Spec { generators, rows, per_second, splits, known })
    }
}

pub(super) struct Datagen;

impl Connector for Datagen {
    fn options(&self, table: &Table) -> Result<Vec<String>> {
        Spec::new(table).map(|spec| spec.known)
    }

    fn capabilities(&self, table: &Table) -> Result<Capabilities> {
        Ok(Capabilities { scan: true, bounded: Spec::new(table)?.rows.is_some(), ..Capabilities::default() })
    }

    fn source(&self, table: &Table, read: &[usize]) -> Result<Source> {
        let (spec, read) = (Arc::new(Spec::new(table)?), read.to_vec());
        let columns: Vec<Column> = read.iter().map(|at| table.columns[*at].clone()).collect();
        let label = format!("generator of {} rows per second", spec.per_second);
        Ok(Source::new(label, spec.splits as u32, move |split, checkpoint| {
            let damaged = |_| Error::new(ErrorKind::Fatal, "the checkpoint of a generated table is damaged");
            let position: Position =
                checkpoint.map(rmp_serde::from_slice).transpose().map_err(damaged)?.unwrap_or_default();
            let (spec, read, columns) = (Arc::clone(&spec), read.clone(), Columns::new(columns.clone()));
            Ok(Reader { spec, read, columns, split: split.into(), position, batch: 0 })
        }))
    }
}

/// The checkpoint. The rows of a round are evenly spaced from its start, which is committed if a column depends on it.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
struct Position {
    /// The split's rows before the last batch.
    done: u64,
    round: (u64, u64),
    started: Timestamp,
}

struct Reader {
    spec: Arc<Spec>,
    read: Vec<usize>,
    columns: Columns,
    split: u64,
    position: Position,
    /// The rows in the last batch.
    batch: u64,
}

impl Reader {
    /// The number of a row of this split among those of all splits.
    fn number(&self, row: u64) -> u64 {
        row * self.spec.splits + self.split
    }

    fn total(&self) -> Option<u64> {
        self.spec.rows.map(|rows| rows.saturating_sub(self.split).div_ceil(self.spec.splits))
    }

    fn time_of(&self, row: u64) -> Timestamp {
        let millis = (row - self.position.round.0) * self.spec.splits * 1_000 / self.spec.per_second;
        Timestamp(self.position.started.0.saturating_add_unsigned(millis))
    }
}

impl BatchReader for Reader {
    fn next(&mut self, now: Timestamp) -> Result<Next<Batch>> {
        self.position.done += std::mem::take(&mut self.batch);
        let (spec, done, total) = (Arc::clone(&self.spec), self.position.done, self.total().unwrap_or(u64::MAX));
        if done >= total {
            return Ok(Next::End);
        }
        if done >= self.position.round.1 {
            // A short delay is caught up with, to keep the rate. After a longer one the time jumps.
            let started = if done == 0 { now } else { self.time_of(done).max(Timestamp(now.0.saturating_sub(200))) };
            let end = done + (spec.per_second / spec.splits).clamp(1, ROUND_ROWS);
            self.position = Position { done, round: (done, end), started };
            if self.read.iter().any(|at| spec.generators[*at].0.uses_clock()) {
                return Ok(Next::Commit);
            }
        }
        let size: u64 = self.read.iter().map(|at| spec.generators[*at].0.size()).sum();
        let most = (8 * MAX_ROW_SIZE / size.max(1)).min(BATCH_ROWS as u64);
        for row in done..(done + most).min(total).min(self.position.round.1) {
            let (number, time) = (self.number(row), self.time_of(row));
            if time > now {
                break;
            }
            for (slot, at) in self.read.iter().enumerate() {
                let (generator, seed) = &spec.generators[*at];
                let mut random = Random(SplitMix(seed ^ mix(number)));
                self.columns.set(slot, generator.value(number, time, &mut random)?);
            }
            self.columns.end_unchecked_row(Kind::Insert);
            self.batch += 1;
        }
        if self.batch == 0 { Ok(Next::Pending) } else { self.columns.finish().map(Next::Event) }
    }

    fn checkpoint(&self, taken: usize) -> Result<Vec<u8>> {
        Ok(rmp_serde::to_vec(&Position { done: self.position.done + self.batch.min(taken as u64), ..self.position })?)
    }

    fn location(&self, row: usize) -> String {
        format!("generated row {}", self.number(self.position.done + row as u64) + 1)
    }

    fn progress(&self) -> Option<Progress> {
        self.total().map(|total| Progress { done: self.position.done + self.batch, total })
    }
}
