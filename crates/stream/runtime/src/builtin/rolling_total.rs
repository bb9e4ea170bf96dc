//! The kind `rolling-total`: for each row of some files, its key's total over the span that ends at the row.

use keystead_base::config::parse_duration;
use keystead_connectors::Decimal;
use keystead_files::{FileOptions, Files, ToFiles};
use keystead_stream::{
    Aggregate, Disorder, Error, ErrorPolicy, MapCodec, Pipeline, Result, Timestamp, ToMap, WatermarkGenerator,
};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

const MAX_DECIMALS: u32 = 12;

#[derive(Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Arguments {
    input: PathBuf,
    files: FileOptions,
    key: String,
    time: String,
    amount: String,
    quantity: Option<String>,
    decimals: u32,
    span: String,
    bucket: String,
    disorder: Option<String>,
    map: String,
    output: Option<PathBuf>,
    on_error: ErrorPolicy,
}

impl Default for Arguments {
    fn default() -> Self {
        Arguments {
            input: PathBuf::new(),
            files: FileOptions::default(),
            key: "key".to_owned(),
            time: "time".to_owned(),
            amount: "amount".to_owned(),
            quantity: None,
            decimals: 6,
            span: "7d".to_owned(),
            bucket: "1h".to_owned(),
            disorder: None,
            map: "rolling-total".to_owned(),
            output: None,
            on_error: ErrorPolicy::Stop,
        }
    }
}

/// A row as it is read. Its values are optional, because a row without a key needs none.
#[derive(Clone, Serialize, Deserialize)]
struct Row {
    row: u64,
    key: Option<String>,
    time: Option<Timestamp>,
    amount: Option<Decimal>,
    /// Not called `quantity`, so that a column of that name is read only on request.
    amount_factor: Option<Decimal>,
}

#[derive(Clone, Serialize, Deserialize)]
struct Sale {
    row: u64,
    key: String,
    time: Timestamp,
    /// The amount, in units of the last decimal place.
    units: i64,
}

#[derive(Clone, Serialize, Deserialize)]
struct Total {
    row: u64,
    key: String,
    time: Timestamp,
    total: Decimal,
}

pub(super) fn define(p: &Pipeline, arguments: Arguments) {
    if let Err(error) = try_define(p, arguments) {
        p.refuse(error);
    }
}

fn try_define(p: &Pipeline, arguments: Arguments) -> Result<()> {
    super::check_input(&arguments.input, &arguments.files)?;
    let duration = |name: &str, text: &str| parse_duration(text).map_err(|why| Error::failed(format!("{name}: {why}")));
    let (span, bucket) = (duration("span", &arguments.span)?, duration("bucket", &arguments.bucket)?);
    let disorder = arguments.disorder.as_deref().map(|text| duration("disorder", text)).transpose()?;
    if arguments.decimals > MAX_DECIMALS {
        return Err(Error::failed(format!("decimals: the limit is {MAX_DECIMALS}")));
    }
    p.on_error(arguments.on_error);

    let mut files = Files::<Row>::new(&arguments.input, arguments.files.clone())
        .row_number("row")
        .column("key", &arguments.key)
        .column("time", &arguments.time)
        .column("amount", &arguments.amount);
    if let Some(quantity) = &arguments.quantity {
        files = files.column("amount_factor", quantity);
    }
    let rows = p.source("rows", files);
    // A row that is skipped must not advance the watermark.
    let time = |row: &Row| row.time.filter(|_| key_of(row).is_some()).unwrap_or(Timestamp::MIN);
    let rows = match disorder.or(arguments.files.watch_ms.map(|_| span)) {
        Some(bound) => rows.event_time(time, Disorder::up_to(bound)),
        None => rows.event_time(time, AnyOrder),
    };

    let (sum, map, output) = (ExactSum(arguments.decimals), arguments.map.clone(), arguments.output.clone());
    let totals = rows
        .inspect(|row, metrics| {
            if key_of(row).is_none() {
                metrics.count("rows_without_key", 1);
            }
        })
        .filter(|row| key_of(row).is_some())
        .try_map(move |row| sale(&row, &arguments))
        .key_by(|sale| sale.key.clone())
        .rolling_with("totals", [span], bucket, sum, |sale: Sale, totals: &[Decimal]| Total {
            row: sale.row,
            key: sale.key,
            time: sale.time,
            total: totals[0],
        });
    totals.map(|total| (total.key, total.total.to_f64())).sink("map", ToMap::new(map).codec(MapCodec::Json));
    if let Some(directory) = output {
        totals.sink("files", ToFiles::csv(directory));
    }
    Ok(())
}

/// The key without surrounding spaces, and without the `.0` that data tools append to whole numbers.
fn key_of(row: &Row) -> Option<&str> {
    let key = row.key.as_deref()?.trim();
    let is_number = |whole: &&str| !whole.is_empty() && whole.bytes().all(|byte| byte.is_ascii_digit());
    let whole = key.strip_suffix(".0").or_else(|| key.strip_suffix(",0")).filter(is_number);
    Some(whole.unwrap_or(key)).filter(|key| !key.is_empty())
}

fn sale(row: &Row, arguments: &Arguments) -> Result<Sale> {
    let missing = |column: &str| {
        Error::failed(format!("the row has no value in the column {column:?}"))
            .with_remedy("correct the row, or set such rows aside with the error policy dead-letter")
    };
    let time = row.time.ok_or_else(|| missing(&arguments.time))?;
    let amount = row.amount.ok_or_else(|| missing(&arguments.amount))?;
    let amount = match &arguments.quantity {
        Some(column) => amount.checked_mul(row.amount_factor.ok_or_else(|| missing(column))?),
        None => Some(amount),
    };
    let units = amount.and_then(|amount| amount.round_to_units(arguments.decimals)).ok_or_else(too_large)?;
    Ok(Sale { row: row.row, key: key_of(row).unwrap_or_default().to_owned(), time, units })
}

fn too_large() -> Error {
    Error::failed("an amount or total has more than 18 digits, decimal places included")
        .with_remedy("lower the option `decimals`")
}

/// Holds the watermark until the input ends, so that no row is late and no key's state expires.
pub(super) struct AnyOrder;

impl<T> WatermarkGenerator<T> for AnyOrder {
    type State = ();

    fn on_event(&self, (): &mut (), _: &T, _: Timestamp) -> Option<Timestamp> {
        None
    }

    fn describe(&self) -> String {
        "any order".to_owned()
    }
}

/// Sums integer units, and gives the result with this many decimal places.
struct ExactSum(u32);

impl Aggregate<Sale> for ExactSum {
    type Acc = i64;
    type Out = Decimal;

    fn accumulator(&self) -> i64 {
        0
    }

    fn add(&self, total: &mut i64, sale: &Sale) -> Result<()> {
        self.merge(total, &sale.units)
    }

    fn merge(&self, total: &mut i64, units: &i64) -> Result<()> {
        *total = total.checked_add(*units).ok_or_else(too_large)?;
        Ok(())
    }

    fn result(&self, total: &i64) -> Result<Decimal> {
        Decimal::new((*total).into(), self.0).ok_or_else(too_large)
    }

    fn format() -> String {
        "sum<decimal>".to_owned()
    }
}
