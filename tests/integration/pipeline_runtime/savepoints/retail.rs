//! The retail job is stopped halfway with a savepoint on S3, and finished on another grid.

use super::{finished, has_taken, written};
use crate::pipeline_runtime::peers::Peers;
use keystead::GridBuilder;
use keystead::stream::*;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const HALF: u64 = 15_000;

#[derive(Clone, Serialize, Deserialize)]
struct Line {
    row: u64,
    customer: u64,
    invoice_date: Timestamp,
    quantity: Decimal,
    unit_price: Decimal,
}

fn pence(line: &Line) -> i64 {
    line.quantity.checked_mul(line.unit_price).and_then(|price| price.round_to_units(2)).expect("fits")
}

fn retail(builder: GridBuilder, url: &str) -> GridBuilder {
    builder.savepoint_dir(url).pipeline("retail", |p, (input, out, dawdles): (PathBuf, PathBuf, bool)| {
        let lines = Files::<Line>::csv(input).column("customer", "CustomerID").skip_if_empty("customer");
        p.source("lines", lines.row_number("row"))
            .event_time(|line| line.invoice_date, Disorder::none())
            .inspect(move |line, _| {
                if dawdles && line.row > HALF {
                    std::thread::sleep(Duration::from_millis(4));
                }
            })
            .key_by(|line| line.customer)
            .rolling_with("week", [7 * DAY], HOUR, sum(pence), |line: Line, totals: &[i64]| {
                (line.row, line.customer, totals[0])
            })
            .sink("totals", ToFiles::json(out));
    })
}

#[tokio::test]
async fn the_retail_job_moves_to_another_grid_through_s3() {
    let shared = Path::new(env!("CARGO_MANIFEST_DIR")).join("../shared");
    let (input, out) = (shared.join("data/retail.csv"), tempfile::tempdir().expect("a directory"));
    let Some(url) = keystead_testkit::require_server("KEYSTEAD_TEST_S3") else { return };
    if !keystead_testkit::require("shared", input.exists()) {
        return;
    }
    let url = url.replacen('?', "/retail?", 1);
    let first = Peers::start(1, |builder| retail(builder, &url).partitions(8)).await;
    let running = first.client().await.pipelines().launch("retail", &(&input, out.path(), true)).await;
    let running = running.expect("launches");
    has_taken(&running, "week", HALF * 9 / 10).await;
    let saved = running.stop_with_savepoint(None).await.expect("stops");
    assert!(saved.url.starts_with("s3://") && !saved.url.contains("secret") && saved.sources["lines"] < 25_000);
    drop(first);

    let second = Peers::start(3, |builder| retail(builder, &url).partitions(5)).await;
    let pipelines = second.client().await.pipelines();
    assert!(pipelines.savepoints(None).await.expect("lists").contains(&saved));
    let restore = Restore::from_savepoint(&saved.url).kind("retail", json!((&input, out.path(), false)));
    finished(&pipelines.restore(&restore).await.expect("restores")).await;
    pipelines.dispose_savepoint(&saved.url).await.expect("deletes");
    assert!(pipelines.savepoints(None).await.expect("lists").iter().all(|other| other.url != saved.url));

    let reference = Command::new("python3").arg(shared.join("reference/rolling_total.py")).output().expect("runs");
    let reference = String::from_utf8(reference.stdout).expect("text");
    let rows = reference.lines().skip(1).map(|line| serde_json::from_str(&format!("[{line}]")).expect("numbers"));
    let (rows, found): (Vec<(u64, u64, i64)>, Vec<_>) = (rows.collect(), written(out.path()));
    assert_eq!((rows.len(), found.len()), (28_000, 28_000));
    assert_eq!(rows.iter().zip(&found).find(|(wanted, found)| wanted != found), None);
}
