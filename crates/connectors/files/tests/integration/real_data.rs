//! Public data sets in `../shared/data`, compared with figures that Python's standard library gives for them.

use crate::support::*;
use keystead_connectors::Decimal;
use keystead_files::Files;
use keystead_stream::Timestamp;
use serde::Deserialize;
use std::path::{Path, PathBuf};

fn data(name: &str) -> Option<PathBuf> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../../shared/data").join(name);
    keystead_testkit::require("shared", path.exists()).then_some(path)
}

/// The number of rows and the sum of each column.
fn sums<const N: usize>(rows: impl Iterator<Item = [i64; N]>) -> (usize, [i64; N]) {
    rows.fold((0, [0; N]), |(count, sums), row| (count + 1, std::array::from_fn(|at| sums[at] + row[at])))
}

#[test]
fn retail() {
    #[derive(Deserialize)]
    struct Line {
        row: i64,
        key: i64,
        invoice_date: Timestamp,
        quantity: Decimal,
        unit_price: Decimal,
    }
    let Some(path) = data("retail.csv") else { return };
    let files = Files::<Line>::csv(path).column("key", "CustomerID").skip_if_empty("key").row_number("row");
    let pence = |line: &Line| line.quantity.checked_mul(line.unit_price).unwrap().round_to_units(2).unwrap();
    let lines = events(&files).unwrap();
    assert_eq!(
        sums(lines.iter().map(|line| [line.row, line.key, line.invoice_date.0, pence(line)])),
        (28_000, [422_743_538, 428_175_151, 36_687_259_366_860_000, 55_593_910])
    );
}

#[test]
fn reviews() {
    #[derive(Deserialize)]
    struct Review {
        vendor: i64,
        date: Timestamp,
    }
    let Some(path) = data("reviews.csv.gz") else { return };
    let reviews = events(&Files::<Review>::csv(path)).unwrap();
    assert_eq!(
        sums(reviews.iter().map(|review| [review.vendor, review.date.0])),
        (578_805, [35_101_784, 674_899_610_955_960_000])
    );
}

#[test]
fn web_log() {
    #[derive(Deserialize)]
    struct Request {
        ts: Timestamp,
        body_size: Option<i64>,
    }
    let Some(path) = data("apache_logs.jsonl.gz") else { return };
    let requests = events(&Files::<Request>::json(path)).unwrap();
    assert_eq!(
        sums(requests.iter().map(|request| [request.ts.0, request.body_size.unwrap_or(0)])),
        (10_000, [14_320_064_200_266_000, 2_747_282_740])
    );
}
