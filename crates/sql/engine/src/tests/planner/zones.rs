//! Streaming queries in a session's time zone.

use super::{Script, assert_none, lines};
use keystead_sql_streaming::plan::Plan;
use keystead_stream::testing::Setup;
use keystead_stream::{Result, Timestamp};
use std::collections::BTreeMap;

const MINUTE: i64 = 60_000;
/// Berlin's summer time of 2025.
const SUMMER: std::ops::Range<i64> = 1_743_296_400_000..1_761_440_400_000;

fn in_berlin(tables: &str, query: &str) -> Result<Plan> {
    Script::default().plan(&format!("{tables}; SET 'table.local-time-zone' = 'Europe/Berlin'; {query}"))
}

#[test]
fn queries_give_their_rows_or_errors() {
    let (tables, cases) = include_str!("zones.sql").trim().split_once("\n\n").unwrap();
    assert_none(cases.split("\n\n").filter_map(|case| {
        let (query, expected) = case.split_once("\n--> ").unwrap();
        match in_berlin(tables, query).and_then(|plan| lines(&plan, Setup::batched())) {
            Ok(rows) => Some(rows.join(" | ").replace("2025-", "").replace(":00.000", "")).filter(|it| it != expected),
            Err(error) => Some(error.to_string()).filter(|error| !error.contains(expected)),
        }
        .map(|found| format!("{case}\n{found}"))
    }));
}

#[test]
fn in_utc_a_plan_does_not_tell_the_types_apart() {
    let table = |ty| format!("CREATE TABLE t (l {ty}(3), WATERMARK FOR l AS l) WITH ('connector' = 'datagen')");
    let query = "SELECT HOUR(l), window_time FROM TUMBLE(TABLE t, DESCRIPTOR(l), INTERVAL '1' DAY)";
    let in_utc = |ty| Script::default().plan(&format!("{}; {query}", table(ty))).unwrap();
    assert_eq!(in_utc("TIMESTAMP_LTZ"), in_utc("TIMESTAMP"));
    assert_eq!(in_berlin(&table("TIMESTAMP"), query).unwrap(), in_utc("TIMESTAMP"));
    let zoned = in_berlin(&table("TIMESTAMP_LTZ"), query).unwrap();
    let stored = serde_json::to_string(&zoned).unwrap();
    assert!(stored.contains(r#""scan.watermark.time-zone":"Europe/Berlin""#) && stored.contains("zone:local"));
}

/// The watermark follows each row, so a window that closed too early would lose rows.
#[test]
fn all_window_operators_agree_with_the_clocks_around_both_changes() {
    let times = [SUMMER.start, SUMMER.end].map(|change| (-6..6).map(move |step| change + step * 17 * MINUTE));
    let times = Vec::from_iter(times.into_iter().flatten().map(Timestamp));
    let table = format!(
        "CREATE TABLE t (ms BIGINT, l AS TO_TIMESTAMP_LTZ(ms, 3), WATERMARK FOR l AS l - INTERVAL '1' SECOND)
         WITH ('connector' = 'values', 'data' = '{}')",
        Vec::from_iter(times.iter().map(|time| time.0.to_string())).join(";")
    );
    for (function, step, size) in [("HOP", 30, 30), ("HOP", 20, 80), ("CUMULATE", 30, 240)] {
        let mut counts = BTreeMap::new();
        for Timestamp(time) in &times {
            let local = time / MINUTE + if SUMMER.contains(time) { 120 } else { 60 };
            for end in (local + 1..=local + size).filter(|end| end % step == 0) {
                let start = if function == "HOP" { end - size } else { (end - 1) / size * size };
                *counts.entry((start * 60, end * 60)).or_insert(0) += i64::from(start <= local);
            }
        }
        let counts = counts.into_iter().filter(|(_, count)| *count > 0);
        let expected = Vec::from_iter(counts.map(|((start, end), count)| format!("{start},{end},{count}")));
        for rows in [
            "w",
            "(SELECT *, ROW_NUMBER() OVER (PARTITION BY window_start, window_end ORDER BY ms) AS n FROM w) WHERE n < 99",
            "(SELECT a.* FROM w a JOIN w b ON a.window_start = b.window_start AND a.window_end = b.window_end AND a.ms = b.ms)",
        ] {
            let query = format!(
                "WITH w AS (SELECT * FROM {function}(TABLE t, DESCRIPTOR(l), INTERVAL '{step}' MINUTE, INTERVAL '{size}' MINUTE(3)))
                 SELECT EXTRACT(EPOCH FROM window_start), EXTRACT(EPOCH FROM window_end), COUNT(*)
                 FROM {rows} GROUP BY window_start, window_end"
            );
            assert_eq!(lines(&in_berlin(&table, &query).unwrap(), Setup::restoring()).unwrap(), expected, "{query}");
        }
    }
}
