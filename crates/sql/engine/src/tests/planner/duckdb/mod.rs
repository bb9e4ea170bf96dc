//! Compares streaming and batch results with DuckDB's, for random queries that `oracle.py` writes as text.
//!
//! `KEYSTEAD_SQL_SEEDS=FIRST..END` picks the seeds. A seed gives the same tables and query in any range.

mod engines;
mod grid;
mod limits;

use super::assert_none;
use engines::{Engines, Table};
use keystead_stream::ErrorKind;
use keystead_stream::testing::Setup;
use serde::Deserialize;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

const HERE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/tests/planner/duckdb");
/// Of the streaming queries, and of the batch queries. Fewer than 300 seeds count as 300.
const MAX_REFUSED_PERCENT: usize = 5;

#[derive(Deserialize)]
struct Case {
    seed: u32,
    /// They replace those of the cases before.
    tables: Option<Vec<Table>>,
    query: String,
    is_ordered: bool,
    /// `None` for a query that only a batch can run.
    streaming: Option<Vec<String>>,
    batch: Vec<String>,
}

fn read(name: &str) -> String {
    std::fs::read_to_string(format!("{HERE}/{name}")).unwrap()
}

fn content(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'))
}

fn sorted(mut rows: Vec<String>) -> Vec<String> {
    rows.sort();
    rows
}

#[test]
fn random_queries_give_duckdbs_rows() {
    let python = std::env::var("KEYSTEAD_PYTHON").unwrap_or_else(|_| "python3".to_owned());
    let import = Command::new(&python).args(["-c", "import duckdb"]).output();
    if !keystead_testkit::require("duckdb", import.is_ok_and(|import| import.status.success())) {
        return;
    }
    let seeds = std::env::var("KEYSTEAD_SQL_SEEDS").unwrap_or_else(|_| "0..300".to_owned());
    let arguments = ["-B", &format!("{HERE}/oracle.py"), &seeds];
    let mut oracle = Command::new(python).args(arguments).stdout(Stdio::piped()).spawn().unwrap();
    let (refusals, mut engines) = (read("refusals.txt"), None);
    let (mut count, mut refused, mut problems) = (0, [0, 0], Vec::new());
    for line in BufReader::new(oracle.stdout.take().unwrap()).lines() {
        let Case { seed, tables, query, is_ordered, streaming, batch } = serde_json::from_str(&line.unwrap()).unwrap();
        engines = tables.map(|tables| Engines::new(&tables)).or(engines);
        let engines = engines.as_ref().unwrap();
        let setup = if seed % 8 == 0 { Setup::restoring() } else { Setup::batched().partitions(1 + seed % 2) };
        let order = |rows| if is_ordered { rows } else { sorted(rows) };
        let results = [
            streaming.map(|rows| ("streaming", engines.streaming(&query, setup), sorted(rows))),
            Some(("batch", engines.batch(&query).map(order), order(batch))),
        ];
        count += 1;
        for (result, refused) in results.into_iter().zip(&mut refused) {
            let Some((mode, result, expected)) = result else { continue };
            let is_known = |cause: &str| content(&refusals).any(|known| cause.contains(known));
            match result {
                Ok(rows) if rows == expected => {}
                Ok(rows) => {
                    problems.push(format!("seed {seed}, {mode}: {query}\n  gave {rows:?}\n  not  {expected:?}"))
                }
                Err(error) if error.kind == ErrorKind::Invalid && is_known(&error.cause) => *refused += 1,
                Err(error) => problems.push(format!("seed {seed}, {mode}: {query}\n  failed: {error}")),
            }
        }
    }
    eprintln!("seeds {seeds}: {count} queries; {} refused as streams, {} over maps", refused[0], refused[1]);
    let status = oracle.wait().unwrap();
    assert_none(problems);
    assert!(status.success() && count > 0, "the oracle failed");
    assert!(refused.iter().all(|refused| refused * 100 <= count.max(300) * MAX_REFUSED_PERCENT), "too many refusals");
}

fn fixed_tables() -> Engines {
    let table = |name: &str, data: &str| Table {
        name: name.to_owned(),
        columns: "id INT PRIMARY KEY, a INT, b BIGINT".to_owned(),
        data: data.to_owned(),
    };
    Engines::new(&[table("t", "1,1,1; 2,1,; 3,2,2; 4,,3"), table("u", "1,1,1; 2,1,; 3,3,2; 4,,")])
}

#[test]
fn a_batch_relies_on_no_false_order_or_uniqueness() {
    let engines = fixed_tables();
    let cases = [
        ("SELECT id FROM t WHERE NOT EXISTS (SELECT 1 FROM u WHERE u.a = t.id) ORDER BY id LIMIT 1", "2"),
        ("SELECT id FROM t WHERE id IN (SELECT a + 2 FROM u) ORDER BY id LIMIT 1", "3"),
        ("SELECT t.a, u.id FROM t JOIN u ON t.a = u.a ORDER BY t.a, u.id", "1,1 1,1 1,2 1,2"),
        ("SELECT a FROM (SELECT 1 a FROM t) x GROUP BY ROLLUP (a) ORDER BY a DESC", "1 null"),
        (
            "SELECT array_agg(id) OVER (ORDER BY id), ROW_NUMBER() OVER (ORDER BY id DESC) n FROM t ORDER BY n LIMIT 1",
            "[1,2,3,4],1",
        ),
        ("SELECT DISTINCT a FROM (SELECT a, UNNEST(ARRAY[2, 1]) z FROM (SELECT a FROM t WHERE a = 1 GROUP BY a))", "1"),
        (
            "SELECT z FROM (SELECT a, UNNEST(ARRAY[2, 1]) z FROM (SELECT DISTINCT a FROM t WHERE a = 1)) ORDER BY a, z",
            "1 2",
        ),
        (
            "SELECT COUNT(*) FROM (SELECT a, UNNEST(ARRAY[2, 1]) z FROM (SELECT a FROM t WHERE a = 1 GROUP BY a)) GROUP BY a, z",
            "1 1",
        ),
    ];
    assert_eq!(cases.map(|(query, _)| engines.batch(query).unwrap().join(" ")), cases.map(|(_, rows)| rows));
    let empty = "CREATE TEMPORARY TABLE e (id INT PRIMARY KEY) WITH ('connector' = 'keystead');";
    let least = "SELECT MIN(z) FROM (SELECT 1 z FROM e UNION ALL SELECT 2)";
    assert_eq!(engines.batch(&format!("{empty} {least}")).unwrap(), ["2"]);
}

#[test]
fn distinct_on_takes_positions_and_aliases() {
    let engines = fixed_tables();
    for query in ["SELECT DISTINCT ON (1) a FROM u", "SELECT DISTINCT ON (id) u.a AS id FROM u LEFT JOIN t USING (id)"]
    {
        assert_eq!(engines.batch(query).map(sorted).unwrap(), ["1", "3", "null"], "{query}");
    }
    assert!(engines.batch("SELECT DISTINCT ON (2) a FROM u").unwrap_err().cause.contains("DISTINCT ON"));
}

#[test]
fn fixed_queries_give_standard_rows() {
    let engines = fixed_tables();
    let mut problems = Vec::new();
    for line in content(&read("fixed.txt")) {
        let (query, expected) = line.split_once(" =>").unwrap();
        let results = [("streaming", engines.streaming(query, Setup::batched())), ("batch", engines.batch(query))];
        for (mode, result) in results {
            match (result.map(|rows| sorted(rows).join(" ")), expected.strip_prefix(" refused: ")) {
                (Ok(rows), None) if rows == expected.trim() => {}
                (Err(error), Some(cause)) if error.cause.contains(cause) => {}
                (other, _) => problems.push(format!("{line}\n  {mode}: {other:?}")),
            }
        }
    }
    assert_none(problems);
    let unread = "SELECT id FROM t WHERE EXISTS (SELECT ROW_NUMBER() OVER (ORDER BY id) FROM u WHERE u.a = t.id)";
    assert_eq!(engines.batch(unread).map(sorted).unwrap(), ["1", "3"]);
    let first = "SELECT DISTINCT ON (b) id FROM u WHERE u.a = t.a";
    assert_eq!(engines.batch(&format!("SELECT id FROM t WHERE id IN ({first})")).map(sorted).unwrap(), ["1", "2"]);
    let streamed = engines.streaming(&format!("SELECT id FROM t WHERE id IN ({first})"), Setup::batched());
    assert!(streamed.unwrap_err().cause.contains("DISTINCT ON"));
}
