//! Random streaming queries over changelogs, against the answer that DataFusion computes from the final tables.
//!
//! The reference session has none of our functions, so the two sides share only DataFusion's front end.

use super::run;
use crate::Settings;
use crate::catalog::Catalog;
use datafusion::prelude::{SessionConfig, SessionContext};
use keystead_sql_streaming::dataflow::testing;
use keystead_sql_streaming::tables::Connectors;
use keystead_sql_syntax::{self as syntax, Statement};
use keystead_sql_types::data::{Column, Row, SqlType, Value, arrow};
use keystead_sql_types::functions::Functions;
use keystead_stream::Result;
use keystead_stream::testing::Setup;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

const TABLES: [&str; 3] = ["t0", "t1", "t2"];
/// Every table and subquery has these `BIGINT` columns.
const COLUMNS: [&str; 3] = ["a", "b", "c"];

struct Generator {
    rng: StdRng,
    aliases: usize,
}

impl Generator {
    fn pick(&mut self, choices: &[&'static str]) -> &'static str {
        choices.choose(&mut self.rng).unwrap()
    }

    fn column(&mut self) -> &'static str {
        self.pick(&COLUMNS)
    }

    /// A changelog as the `values` connector reads it, and the rows that it leaves.
    fn table(&mut self, is_updating: bool) -> (String, Vec<Row>) {
        let (mut lines, mut rows) = (Vec::new(), Vec::<Row>::new());
        let mut line = |kind: &str, row: &Row| {
            let cells = row.iter().map(|value| value.as_int().map_or(String::new(), |number| number.to_string()));
            lines.push(is_updating.then(|| kind.to_owned()).into_iter().chain(cells).collect::<Vec<_>>().join(","));
        };
        for _ in 0..self.rng.random_range(1..30) {
            let mut kind = "+I";
            if is_updating && !rows.is_empty() && self.rng.random_bool(0.45) {
                let old = rows.swap_remove(self.rng.random_range(0..rows.len()));
                if self.rng.random_bool(0.5) {
                    line("-D", &old);
                    continue;
                }
                line("-U", &old);
                kind = "+U";
            }
            let value = |values| {
                if self.rng.random_ratio(1, 8) { Value::Null } else { Value::Int(self.rng.random_range(0..values)) }
            };
            rows.push([4, 5, 9].map(value).to_vec());
            line(kind, &rows[rows.len() - 1]);
        }
        (lines.join(";"), rows)
    }

    fn condition(&mut self) -> String {
        match self.rng.random_range(0..5) {
            0 => format!("{} IS NOT NULL", self.column()),
            1 => format!("{} <> {}", self.column(), self.column()),
            2 => format!("({} IS NULL OR {} > 1)", self.column(), self.column()),
            _ => format!("{} {} {}", self.column(), self.pick(&["<", ">=", "<>"]), self.rng.random_range(1..4)),
        }
    }

    fn aggregate(&mut self) -> String {
        let call = match self.pick(&["COUNT(", "SUM(", "MIN(", "MAX(", "COUNT(DISTINCT ", "SUM(DISTINCT ", "*"]) {
            "*" => "COUNT(*)".to_owned(),
            function => format!("{function}{})", self.column()),
        };
        if self.rng.random_ratio(1, 4) { format!("{call} FILTER (WHERE {})", self.condition()) } else { call }
    }

    /// A table or subquery, and its alias.
    fn relation(&mut self, depth: u32) -> (String, String) {
        self.aliases += 1;
        let alias = format!("r{}", self.aliases);
        let relation = if depth == 0 { self.pick(&TABLES).to_owned() } else { format!("({})", self.query(depth)) };
        (format!("{relation} AS {alias}"), alias)
    }

    fn query(&mut self, depth: u32) -> String {
        let (from, left) = self.relation(depth - 1);
        let other_depth = self.rng.random_range(0..depth);
        match self.rng.random_range(0..12) {
            0 => format!(
                "SELECT {} AS a, b + {} AS b, c FROM {from} WHERE {}",
                self.column(),
                self.column(),
                self.condition()
            ),
            1 => format!("SELECT DISTINCT a, b, {} AS c FROM {from}", self.column()),
            2..=3 => {
                let (key, b, c) = (self.column(), self.aggregate(), self.aggregate());
                let having = self.pick(&["", "", " HAVING COUNT(*) > 1", " HAVING COUNT(*) < 4"]);
                format!("SELECT {left}.{key} AS a, {b} AS b, {c} AS c FROM {from} GROUP BY {left}.{key}{having}")
            }
            4 => format!("SELECT a, b, {} AS c FROM {from} GROUP BY a, b", self.aggregate()),
            // Without the condition, a batch query has a row for empty input and a streaming query has none.
            5 => {
                let calls = [(); 3].map(|()| self.aggregate());
                format!(
                    "SELECT {} AS a, {} AS b, {} AS c FROM {from} HAVING COUNT(*) > 0",
                    calls[0], calls[1], calls[2]
                )
            }
            // Only equal rows tie, so the result does not depend on the order of arrival.
            6..=7 => {
                let mut direction =
                    || self.pick(&["ASC NULLS FIRST", "ASC NULLS LAST", "DESC NULLS FIRST", "DESC NULLS LAST"]);
                let order = format!("c {}, b {}, a {}", direction(), direction(), direction());
                let partition = self.pick(&["", "PARTITION BY a ", "PARTITION BY b "]);
                let (third, range) = (self.pick(&["c", "n"]), self.pick(&["= 1", "<= 2", "< 5", "BETWEEN 2 AND 3"]));
                let numbered =
                    format!("SELECT a, b, c, ROW_NUMBER() OVER ({partition}ORDER BY {order}) AS n FROM {from}");
                format!("SELECT a, b, CAST({third} AS BIGINT) AS c FROM ({numbered}) AS n{left} WHERE n {range}")
            }
            8..=10 => {
                let ((other, right), kind) =
                    (self.relation(other_depth), self.pick(&["INNER", "LEFT", "RIGHT", "FULL"]));
                let mut on = format!("{left}.{} = {right}.{}", self.column(), self.column());
                if self.rng.random_ratio(1, 3) {
                    on += &format!(" AND {left}.{} <= {right}.{}", self.column(), self.column());
                }
                let (b, c) = (self.column(), self.column());
                format!(
                    "SELECT {left}.a AS a, {right}.{b} AS b, COALESCE({left}.{c}, {right}.c) AS c FROM {from} {kind} JOIN {other} ON {on}"
                )
            }
            _ => format!("SELECT a, b, c FROM {from} UNION ALL SELECT a, b, c FROM {}", self.relation(other_depth).0),
        }
    }
}

fn stream(script: &str, setup: Setup) -> Result<Vec<Row>> {
    let (mut catalog, functions, mut changes) = (Catalog::default(), Functions::default(), Vec::new());
    for statement in syntax::parse(script)? {
        if let Statement::Create(create) = &statement {
            let entry = crate::define(create, &catalog, &functions, Connectors::default())?;
            catalog.entries.insert(create.name.text.clone(), entry);
        } else {
            let plan = crate::plan(&statement, &catalog, &Settings::default(), &functions, &[], Connectors::default())?;
            changes = run(&plan, &functions, setup)?;
        }
    }
    Ok(testing::apply(changes))
}

async fn batch(query: &str, tables: &[Vec<Row>]) -> Result<Vec<Row>> {
    let session = SessionContext::new_with_config(SessionConfig::new().with_target_partitions(1));
    let columns = COLUMNS.map(|name| Column::new(name, SqlType::BigInt));
    for (name, rows) in TABLES.into_iter().zip(tables) {
        session.register_batch(name, arrow::to_batch(&columns, rows)?)?;
    }
    let mut rows = Vec::new();
    for batch in session.sql(query).await?.collect().await? {
        rows.extend(arrow::to_rows(&batch)?);
    }
    rows.sort();
    Ok(rows)
}

fn compare(seeds: std::ops::Range<u64>) {
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let (mut failures, mut with_rows) = (Vec::new(), 0);
    for seed in seeds.clone() {
        let mut generator = Generator { rng: StdRng::seed_from_u64(seed), aliases: 0 };
        let (mut script, mut tables) = (String::new(), Vec::new());
        for (name, is_updating) in TABLES.into_iter().zip([false, true, true]) {
            let (data, rows) = generator.table(is_updating);
            let options = format!("'connector' = 'values', 'changelog' = '{is_updating}', 'data' = '{data}'");
            script += &format!("CREATE TABLE {name} (a BIGINT, b BIGINT, c BIGINT) WITH ({options});\n");
            tables.push(rows);
        }
        let query = generator.query(1 + (seed % 3) as u32);
        script += &query;
        let expected = runtime.block_on(batch(&query, &tables)).unwrap_or_else(|error| panic!("{query}: {error}"));
        with_rows += u64::from(!expected.is_empty());
        let setup = Setup::both()[seed as usize % 2].partitions([1, 2, 3, 7][seed as usize / 2 % 4]);
        let found = keystead_stream::engine::contain(|| stream(&script, setup));
        if found.as_ref() != Ok(&expected) {
            failures.push(format!("seed {seed}, {setup:?}\n{script}\nexpected {expected:?}\nfound {found:?}"));
        }
    }
    failures.sort_by_key(String::len);
    assert!(
        failures.is_empty(),
        "{} queries differ:\n{}",
        failures.len(),
        failures[..failures.len().min(5)].join("\n\n")
    );
    assert!(with_rows * 4 > (seeds.end - seeds.start) * 3, "only {with_rows} queries have rows");
}

/// DataFusion's recursion needs a large stack in a debug build.
fn compare_on_large_stack(seeds: std::ops::Range<u64>) {
    std::thread::Builder::new().stack_size(64 << 20).spawn(|| compare(seeds)).unwrap().join().unwrap();
}

#[test]
fn random_queries_agree_with_batch_answers() {
    compare_on_large_stack(0..120);
}

#[test]
#[ignore = "takes minutes"]
fn many_random_queries_agree_with_batch_answers() {
    compare_on_large_stack(120..3_000);
}
