//! The options of partition commits: when a directory gets its success file.

use super::partitions::named_values;
use keystead_connectors::sql::Table;
use keystead_connectors::sql::options::printable;
use keystead_sql_types::data::{SqlType, Value};
use keystead_sql_types::expr::{Expr, RowEvaluator};
use keystead_sql_types::functions::Functions;
use keystead_stream::engine::TimeDomain;
use keystead_stream::{Error, Result, Timestamp};

const TRIGGER: &str = "sink.partition-commit.trigger";
const DELAY: &str = "sink.partition-commit.delay";
const ZONE: &str = "sink.partition-commit.watermark-time-zone";
const POLICY: &str = "sink.partition-commit.policy.kind";
const NAME: &str = "sink.partition-commit.success-file.name";
const EXTRACTOR: &str = "partition.time-extractor.kind";
const PATTERN: &str = "partition.time-extractor.timestamp-pattern";
const FORMATTER: &str = "partition.time-extractor.timestamp-formatter";
pub(super) const OPTIONS: [&str; 8] = [TRIGGER, DELAY, ZONE, POLICY, NAME, EXTRACTOR, PATTERN, FORMATTER];
const MAX_NAME_BYTES: usize = 64;

/// Whether an insert into this table needs the watermark.
pub(super) fn commits_by_watermark(table: &Table) -> bool {
    matches!(Commit::new(table), Ok(Some(Commit { time: Some(_), .. })))
}

pub(super) struct Commit {
    /// Of the success file.
    pub(super) name: String,
    delay_ms: i64,
    pattern: Option<String>,
    /// Reads the filled pattern as an event time. `None` if the clock triggers commits.
    time: Option<RowEvaluator>,
}

impl Commit {
    /// `None` without a policy or, as in Flink, without partitions.
    pub(super) fn new(table: &Table) -> Result<Option<Commit>> {
        let by_watermark = table.choice(TRIGGER, &["process-time", "partition-time"])? == Some("partition-time");
        let delay_ms = table.duration(DELAY)?.unwrap_or_default().as_millis() as i64;
        let is_plain = |name: &str| {
            name.len() <= MAX_NAME_BYTES
                && !matches!(name, "" | "." | "..")
                && !name.contains(|it: char| it == '/' || it.is_control())
        };
        let expected = format!("a file's name of at most {MAX_NAME_BYTES} bytes");
        let name = table.parsed(NAME, &expected, |name| is_plain(name).then(|| name.to_owned()))?;
        table.choice(EXTRACTOR, &["default"])?;
        let keys = table.column_list("partition.keys")?;
        if table.choice(POLICY, &["success-file"])?.is_none() || keys.is_empty() {
            return Ok(None);
        }
        let names_key = |rest: &str| keys.iter().any(|at| rest.starts_with(&table.columns[*at].name));
        let pattern = table.parsed(PATTERN, "text with a partition column behind each $", |pattern| {
            (!by_watermark || pattern.split('$').skip(1).all(names_key)).then(|| pattern.to_owned())
        })?;
        let time = by_watermark.then(|| time_reader(table)).transpose().map_err(|error| {
            table
                .invalid(format!("the time of a partition cannot be read: {}", error.cause()))
                .with_remedy(format!("check '{FORMATTER}' and '{ZONE}'"))
        })?;
        Ok(Some(Commit { name: name.unwrap_or_else(|| "_SUCCESS".to_owned()), delay_ms, pattern, time }))
    }

    /// When a directory that gets its first row now is committed.
    pub(super) fn due(&self, directories: &str, now: Timestamp) -> Result<(TimeDomain, Timestamp)> {
        let delayed = |time: Timestamp| Timestamp(time.0.saturating_add(self.delay_ms));
        let Some(reader) = &self.time else { return Ok((TimeDomain::Processing, delayed(now))) };
        let mut values = named_values(directories);
        let text = match &self.pattern {
            Some(pattern) => {
                // One column's name may start another's.
                values.sort_by_key(|(column, _)| std::cmp::Reverse(column.len()));
                values.iter().fold(pattern.clone(), |text, (column, value)| text.replace(&format!("${column}"), value))
            }
            None => values.into_iter().next().unwrap_or_default().1,
        };
        let time = reader.eval(&[Value::Text(text.clone())])?.event_time().ok_or_else(|| {
            Error::failed(format!(
                "the partition {} gives '{}', which is not a time",
                printable(directories),
                printable(&text)
            ))
            .with_remedy(format!("check '{PATTERN}' and '{FORMATTER}'"))
        })?;
        Ok((TimeDomain::Event, delayed(time)))
    }
}

fn time_reader(table: &Table) -> Result<RowEvaluator> {
    let (input, functions) = ([SqlType::String], Functions::default());
    let call = |name, arguments| Expr::call(name, arguments, &input, &functions);
    let text = |text: &str| Expr::Literal(Value::Text(text.to_owned()), SqlType::String);
    let mut time =
        call("to_timestamp", [Expr::Column(0)].into_iter().chain(table.option(FORMATTER).map(text)).collect())?;
    if let Some(zone) = table.option(ZONE) {
        let in_utc = call("convert_tz", vec![time.cast(&input, &SqlType::String)?, text(zone), text("UTC")])?;
        time = call("to_timestamp", vec![in_utc])?;
    }
    RowEvaluator::new(&time, &input, &functions)
}
