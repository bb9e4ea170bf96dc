//! Secondary indexes, and the cached plans of small statements.

use super::{one_peer, refusal, rows, run, text};
use crate::pipeline_runtime::peers::Peers;
use keystead::client::{Json, TypedOptions};
use keystead::{Client, Grid};
use keystead_node::GridService;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// A comment keeps a statement out of the cache.
const PLANNED: &str = "/* planned in full */";
const COLUMNS: [&str; 6] = ["id", "g", "n", "d", "ts", "r"];
const TABLE: &str = "CREATE TABLE t (id BIGINT PRIMARY KEY, g TEXT, n INT, d NUMERIC(6, 2), ts TIMESTAMP(3), r DOUBLE)";
const INDEXES: &str =
    "CREATE INDEX ON t (g, ts DESC); CREATE INDEX ON t (n); CREATE INDEX ON t (d, id); CREATE INDEX ON t (r)";

fn cached_statements(grid: &Grid) -> u64 {
    let metrics = grid.node().metrics();
    let line = metrics.lines().find_map(|line| line.strip_prefix("keystead_sql_cached_statements_total "));
    line.expect("the metric").parse().expect("a number")
}

/// The model has a rank for each value. A greater rank has a greater value.
type Ranks = [Option<i64>; 6];

fn literal(column: usize, rank: Option<i64>) -> String {
    let Some(rank) = rank else { return "NULL".to_owned() };
    match COLUMNS[column] {
        // An index cuts the longer ones.
        "g" => format!("'{}{rank}'", "a".repeat(if rank < 4 { 200 } else { 0 }) + if rank < 4 { "" } else { "b''" }),
        "d" | "r" => format!("{:.2}", (rank - 4) as f64 / 4.0),
        "ts" => format!("TIMESTAMP '1969-12-31 23:59:59.99{rank}'"),
        "n" => (rank - 4).to_string(),
        _ => rank.to_string(),
    }
}

struct Model {
    rows: BTreeMap<i64, Ranks>,
    random: StdRng,
}

impl Model {
    fn rank(&mut self, column: usize) -> i64 {
        self.random.random_range(0..if column == 0 { 300 } else { 9 })
    }

    /// A random `WHERE`, and the rows that pass it.
    fn filter(&mut self, conditions: usize) -> (String, Vec<Ranks>) {
        let (mut parts, mut passing) = (Vec::new(), Vec::from_iter(self.rows.values().copied()));
        for _ in 0..conditions {
            let at = self.random.random_range(0..COLUMNS.len());
            let (a, b, kind) = (self.rank(at), self.rank(at), self.random.random_range(0..9));
            let [first, second] = [a, b].map(|rank| literal(at, Some(rank)));
            let (sql, holds): (_, &dyn Fn(i64) -> bool) = match kind {
                0..3 => (format!("= {first}"), &|it| it == a),
                3 => (format!("< {first}"), &|it| it < a),
                4 => (format!(">= {first}"), &|it| it >= a),
                5 => (format!("> {first}"), &|it| it > a),
                6 => (format!("BETWEEN {first} AND {second}"), &|it| (a..=b).contains(&it)),
                7 => (format!("IN ({first}, {second})"), &|it| it == a || it == b),
                _ => ("IS NULL".to_owned(), &|_| false),
            };
            passing.retain(|row| row[at].map_or(kind == 8, holds));
            parts.push(format!("{} {sql}", COLUMNS[at]));
        }
        (if parts.is_empty() { String::new() } else { format!("WHERE {}", parts.join(" AND ")) }, passing)
    }

    async fn write(&mut self, client: &Client) {
        let mut values = Vec::new();
        for _ in 0..40 {
            let row: Ranks = std::array::from_fn(|at| {
                let rank = self.rank(at);
                (at == 0 || self.random.random_bool(0.9)).then_some(rank)
            });
            if let std::collections::btree_map::Entry::Vacant(place) = self.rows.entry(row[0].expect("a key")) {
                place.insert(row);
                values.push(format!("({})", Vec::from_iter((0..6).map(|at| literal(at, row[at]))).join(", ")));
            }
        }
        run(client, &format!("INSERT INTO t VALUES {}", values.join(", "))).await;
        for is_update in [true, true, false] {
            let (at, (filter, passing)) = (self.random.random_range(1..6), self.filter(2));
            let rank = Some(self.rank(at));
            let set = format!("UPDATE t SET {} = {}", COLUMNS[at], literal(at, rank));
            let statement = format!("{} {filter}", if is_update { &set } else { "DELETE FROM t" });
            let count = client.sql(&statement).await.expect(&statement).row_count();
            assert_eq!(count, Some(passing.len() as u64), "{statement}");
            for mut row in passing {
                let id = row[0].expect("a key");
                row[at] = rank;
                if is_update {
                    self.rows.insert(id, row)
                } else {
                    self.rows.remove(&id)
                };
            }
        }
    }

    async fn check(&mut self, client: &Client, table: &str) {
        let conditions = self.random.random_range(0..3);
        let (filter, mut expected) = self.filter(conditions);
        let (at, is_descending, has_nulls_first) =
            (self.random.random_range(1..6), self.random.random_bool(0.5), self.random.random_bool(0.5));
        let (limit, offset) = (self.random.random_range(0..12), self.random.random_range(0..3));
        expected.sort_by_key(|row| {
            (row[at].is_some() == has_nulls_first, row[at].map(|rank| if is_descending { -rank } else { rank }), row[0])
        });
        let (direction, nulls) =
            (if is_descending { "DESC" } else { "" }, if has_nulls_first { "FIRST" } else { "LAST" });
        let order = format!("ORDER BY {} {direction} NULLS {nulls}, id", COLUMNS[at]);
        let all = Vec::from_iter(expected.iter().map(|row| (row[0].expect("a key"),)));
        let first = Vec::from_iter(all.iter().copied().skip(offset).take(limit));
        for start in ["SELECT".to_owned(), format!("SELECT {PLANNED}")] {
            let query = format!("{start} id FROM {table} {filter} {order}");
            assert_eq!(rows::<(i64,)>(client, &query).await, all, "{query}");
            let query = format!("{query} LIMIT {limit} OFFSET {offset}");
            assert_eq!(rows::<(i64,)>(client, &query).await, first, "{query}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn random_statements_over_indexes_equal_a_model() {
    let (grid, client) = one_peer(|builder| builder).await;
    let mut model = Model { rows: BTreeMap::new(), random: StdRng::seed_from_u64(46) };
    run(&client, TABLE).await;
    model.write(&client).await;
    run(&client, INDEXES).await;
    for _ in 0..10 {
        model.write(&client).await;
        for _ in 0..10 {
            model.check(&client, "t").await;
        }
    }
    assert!(cached_statements(&grid) > 100, "{}", cached_statements(&grid));
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_index_of_a_view_outlasts_a_kill_a_join_and_a_replacement() {
    let mut peers = Peers::start(3, |builder| builder).await;
    let client = peers.grid(0).client().await.expect("connects");
    let mut model = Model { rows: BTreeMap::new(), random: StdRng::seed_from_u64(7) };
    run(
        &client,
        &format!("{TABLE}; CREATE MATERIALIZED VIEW v AS SELECT * FROM t; {}", INDEXES.replace("ON t", "ON v")),
    )
    .await;
    for round in 0..4 {
        match round {
            1 => peers.kill(2),
            2 => peers.add(|builder| builder).await,
            3 => run(&client, "CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT *, n + 1 AS more FROM t").await,
            _ => {}
        }
        model.write(&client).await;
        run(&client, "FLUSH").await;
        for _ in 0..3 {
            model.check(&client, "v").await;
        }
    }
    assert_eq!(rows::<Value>(&client, "SHOW INDEXES FROM v").await.len(), 4);
    let replaced =
        client.sql("CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT id, g, n, d, ts FROM t").await.expect("replaced");
    assert_eq!(replaced.warnings(), ["the index v_r_idx no longer fits v, and was dropped"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn indexes_are_defined_explained_and_dropped() {
    let (grid, client) = one_peer(|builder| builder).await;
    run(
        &client,
        &format!("{TABLE}; {INDEXES}; CREATE INDEX IF NOT EXISTS t_n_idx ON t (g); ALTER TABLE t ADD l ARRAY<INT>"),
    )
    .await;
    let shown: Vec<[String; 4]> = rows(&client, "SHOW INDEXES").await;
    assert_eq!((shown.len(), &shown[1]), (4, &["t_g_ts_idx", "t", "g, ts", "ready"].map(str::to_owned)));
    for (query, path) in [
        (
            "g = 'a' ORDER BY ts DESC LIMIT 5",
            "searches the index t_g_ts_idx in every partition, for its first 5 rows\n",
        ),
        ("g = 'a' AND ts > NOW() - INTERVAL '1' HOUR AND n > 0", "searches the index t_g_ts_idx in every partition\n"),
        ("n = 1 OR n = 4294967296", "searches the index t_n_idx in every partition\n"),
        ("n = 1 AND id = 2", "reads 1 key\n"),
        ("CAST(n AS STRING) > '10' OR g = 'a'", "scans every partition, filters there\n"),
    ] {
        let plan = text(&client, &format!("EXPLAIN SELECT id FROM t WHERE {query}")).await;
        assert!(plan.ends_with(path), "{query}: {plan}");
    }
    for (statement, cause) in [
        ("CREATE INDEX t_n_idx ON t (g)", "named t_n_idx exists"),
        ("CREATE UNIQUE INDEX ON t (g)", "UNIQUE index is not supported"),
        ("CREATE INDEX ON t (LOWER(g))", "on an expression"),
        ("CREATE INDEX ON t (n) WHERE n > 0", "partial index"),
        ("CREATE INDEX ON t (l)", "`l` cannot be indexed"),
        ("CREATE INDEX ON t (n, n)", "different columns"),
        ("CREATE INDEX ON t (m)", "no column `m`"),
        ("CREATE VIEW plain AS SELECT n FROM t; CREATE INDEX ON plain (n)", "neither a stored table"),
        ("DROP INDEX t_n_idx, none", "there is no index none"),
    ] {
        let said = refusal(&client, statement).await;
        assert!(said.contains(cause), "{statement}: {said}");
    }
    run(&client, "DROP INDEX IF EXISTS t_n_idx, none").await;
    assert!(text(&client, "EXPLAIN SELECT id FROM t WHERE n = 1").await.contains("scans every partition"));
    run(&client, "DROP TABLE t CASCADE").await;
    assert_eq!(rows::<Value>(&client, "SHOW INDEXES").await.len(), 0);
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_index_finds_what_other_programs_write_and_any_number_of_rows() {
    let (grid, client) = one_peer(|builder| builder).await;
    let map = grid.map_with::<str, Value, Json>("people", TypedOptions::default()).await.expect("a map");
    map.put("ann", &json!({ "age": 30 })).await.expect("written");
    let declare = "CREATE TABLE people (name TEXT PRIMARY KEY, age INT) WITH ('connector' = 'keystead')";
    run(&client, &format!("{declare}; CREATE INDEX ON people (age)")).await;
    for (name, value) in [("bo", json!({ "age": "30" })), ("cy", json!(30)), ("di", json!({ "age": "31" }))] {
        map.put(name, &value).await.expect("written");
    }
    assert_eq!(text(&client, "SELECT name FROM people WHERE age = 30 ORDER BY name").await, "ann\nbo\ncy\n");

    let digits = "(VALUES (0), (1), (2), (3), (4), (5), (6), (7), (8), (9))";
    let many = format!(
        "SELECT a.n, b.n + c.n * 10 + d.n * 100 FROM {digits} a (n), {digits} b (n), {digits} c (n), {digits} d (n)"
    );
    run(&client, &format!("CREATE TABLE log (a INT, b INT); INSERT INTO log {many}; CREATE INDEX ON log (a)")).await;
    assert_eq!(rows::<(i64,)>(&client, "SELECT b FROM log WHERE a = 3").await.len(), 1_000);
    assert_eq!(rows::<(i64,)>(&client, "SELECT COUNT(*) FROM log WHERE a > 0").await, [(9_000,)]);
    assert_eq!(rows::<(i64,)>(&client, "SELECT a FROM log WHERE b = 999 ORDER BY a DESC LIMIT 2").await, [(9,), (8,)]);
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cached_write_does_what_a_planned_one_does() {
    let (grid, client) = one_peer(|builder| builder).await;
    let columns =
        ["SMALLINT", "BIGINT", "NUMERIC(5, 2)", "REAL", "DOUBLE", "VARCHAR(3)", "BOOLEAN", "DATE", "TIMESTAMP(3)"];
    let values = [
        "1",
        "-2",
        "2.0",
        "-2.0",
        "0.125",
        "-0.0",
        "32767",
        "99999999999999999999",
        "1e2",
        "'7'",
        "' t'",
        "'abcd'",
        "NULL",
        "TRUE",
        "DATE '2025-01-02'",
        "'2025-01-02 03:04:05.6789'",
        "'2025-01-02 03:04:05+01'::timestamp",
        "CAST(1.5 AS INT)",
        "$1",
        "$2::int",
        "'NaN'",
        "CAST('ab' AS CHAR)",
    ];
    let outcome = async |statement: String| {
        let result = client.sql_session().execute(&statement, &[json!(0.1), json!("3")]).await.ok()?;
        Some((result.row_count(), result.collect::<Value>().await.ok()?))
    };
    for (at, ty) in columns.iter().enumerate() {
        let create = |name| format!("CREATE TABLE {name}{at} (k INT PRIMARY KEY, c {ty});");
        run(&client, &(create("a") + &create("b"))).await;
        for (key, value) in values.iter().enumerate() {
            let statements = [
                format!("INSERT INTO @ VALUES ({key}, {value}) RETURNING c"),
                format!("UPDATE @ SET c = c + {value} WHERE k = 0 RETURNING c"),
                format!("SELECT c FROM @ WHERE k IN (0, {key}) AND c > 0 ORDER BY k"),
                format!("DELETE FROM @ WHERE k = {key} AND c >= {value} AND k > 0 RETURNING c"),
            ];
            for statement in statements.iter().filter(|it| at < 5 || it.starts_with(['I', 'D'])) {
                let planned = outcome(statement.replace('@', &format!("b{at} {PLANNED}"))).await;
                assert_eq!(outcome(statement.replace('@', &format!("a{at}"))).await, planned, "{ty}: {statement}");
            }
        }
    }
    assert!(cached_statements(&grid) > 100, "{}", cached_statements(&grid));
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cached_plan_follows_the_clock_and_what_another_peer_changes() {
    let peers = Peers::start(3, |builder| builder).await;
    let (first, second) =
        (peers.grid(0).client().await.expect("connects"), peers.grid(1).client().await.expect("connects"));
    let (insert, select) = ("INSERT INTO t (k) VALUES (1), (2)", "SELECT * FROM t WHERE k = 1");
    for default in ["5", "6"] {
        run(&first, &format!("DROP TABLE IF EXISTS t; CREATE TABLE t (k INT PRIMARY KEY, n INT DEFAULT {default})"))
            .await;
        run(&second, insert).await;
        assert_eq!(json!(rows::<Vec<i64>>(&second, select).await).to_string(), format!("[[1,{default}]]"));
    }
    run(&first, "ALTER TABLE t ADD ts TIMESTAMP; CREATE MATERIALIZED VIEW v AS SELECT k, n FROM t").await;
    assert_eq!(rows::<Vec<Value>>(&second, select).await[0].len(), 3);
    let touch = async || text(&second, "UPDATE t SET ts = NOW() WHERE k = 1 RETURNING CAST(ts AS STRING)").await;
    let before = touch().await;
    crate::common::until("the clock has advanced", async || touch().await > before).await;

    let of_view = async || second.sql("SELECT n FROM v WHERE k = 1").await.expect("answered").warnings().len();
    assert_eq!(of_view().await, 0);
    first.pipelines().get("view-v").pause().await.expect("paused");
    assert_eq!(of_view().await, 1);
    let temporary = "CREATE TEMPORARY VIEW t AS SELECT 1 AS k, 9 AS n";
    assert_eq!(rows::<(i64, i64)>(&second, &format!("{temporary}; {select}")).await, [(1, 9)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_statement_that_multiplies_its_values_is_left_to_the_budget_of_the_planner() {
    let (grid, client) = one_peer(|builder| builder).await;
    let (session, long) = (client.sql_session(), [json!("x".repeat(300_000))]);
    let insert = "CREATE TABLE t (k INT PRIMARY KEY, s TEXT); INSERT INTO t VALUES (1, $1), (2, $1), (3, $1), (4, $1)";
    session.execute(insert, &long).await.expect("written");
    let before = cached_statements(&grid);
    for query in [
        "SELECT k FROM t WHERE k = 1 AND s IN ($1, $1, $1, $1)",
        "SELECT s AS a, s AS b FROM t WHERE k = 1",
        "SELECT s FROM t WHERE k IN (1, 2, 3, 4)",
    ] {
        assert!(!session.execute(query, &long).await.expect("runs").collect::<Value>().await.expect("rows").is_empty());
        assert_eq!(cached_statements(&grid), before, "{query}");
    }
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_of_many_keys_is_left_to_the_planner() {
    let (grid, client) = one_peer(|builder| builder).await;
    let table = "CREATE TABLE t (a INT, b INT, n INT, PRIMARY KEY (a, b))";
    run(&client, &format!("{table}; INSERT INTO t VALUES (1, 1, 0), (17, 17, 0)")).await;
    for (last, cached) in [(16, 1), (17, 0)] {
        let (list, before) = (Vec::from_iter((1..=last).map(|n| n.to_string())).join(", "), cached_statements(&grid));
        run(&client, &format!("UPDATE t SET n = n + 1 WHERE a IN ({list}) AND b IN ({list})")).await;
        assert_eq!(cached_statements(&grid) - before, cached, "{last} times {last} keys");
    }
    assert_eq!(rows::<(i64,)>(&client, "SELECT n FROM t ORDER BY a").await, [(2,), (1,)]);
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn returning_ends_at_the_item_that_exceeds_the_budget() {
    let (grid, client) = one_peer(|builder| builder).await;
    let insert = "CREATE TABLE t (k INT PRIMARY KEY, n INT, s TEXT); INSERT INTO t VALUES (1, 0, $1)";
    client.sql_session().execute(insert, &[json!("x".repeat(500_000))]).await.expect("written");
    let items = String::from_iter((0..320).map(|at| format!("s || '{at}' || s AS c{at}, ")));
    let error = refusal(&client, &format!("DELETE FROM t WHERE k = 1 RETURNING {items} k / n")).await;
    assert!(error.contains("memory budget"), "{error}");
    assert_eq!(rows::<(i64,)>(&client, "SELECT k FROM t").await, [(1,)]);
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_without_an_order_have_each_row_once() {
    let (grid, client) = one_peer(|builder| builder.partitions(12)).await;
    let values = Vec::from_iter((0..200).map(|k| format!("({k})"))).join(", ");
    run(&client, &format!("CREATE TABLE t (k INT PRIMARY KEY); INSERT INTO t VALUES {values}")).await;
    let mut paged = std::collections::BTreeSet::new();
    for offset in (0..200).step_by(10) {
        paged.extend(rows::<(u32,)>(&client, &format!("SELECT k FROM t LIMIT 10 OFFSET {offset}")).await);
    }
    assert_eq!(paged.len(), 200);
    grid.shutdown().await;
}
