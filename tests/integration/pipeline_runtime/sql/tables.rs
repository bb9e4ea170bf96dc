//! Tables of the grid: the statements that define and write them.

use super::{one_peer, pipelines, refusal, rows, run, sorted, text};
use crate::common::until;
use crate::pipeline_runtime::peers::Peers;
use keystead::Client;
use keystead::client::{Json, TypedOptions};
use serde_json::{Value, json};

const STOCK: &str = "CREATE TABLE stock (item TEXT PRIMARY KEY, pieces INT NOT NULL DEFAULT 1, price NUMERIC(6, 2));";

async fn count(client: &Client, statement: &str) -> Option<u64> {
    client.sql(statement).await.unwrap_or_else(|error| panic!("{statement}: {error}")).row_count()
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_report_their_rows_and_need_no_pipeline() {
    let (grid, client) = one_peer(|builder| builder).await;
    run(&client, STOCK).await;
    let upsert = "ON CONFLICT (item) DO UPDATE SET pieces = stock.pieces + EXCLUDED.pieces";
    let cases = [
        ("INSERT INTO stock VALUES ('a', 2, 1.5), ('b', DEFAULT, NULL), ('c', -3, '2')".to_owned(), 3),
        ("INSERT INTO stock (item) VALUES ('a'), ('d'), ('d') ON CONFLICT DO NOTHING".to_owned(), 1),
        (format!("INSERT INTO stock VALUES ('a', 5), ('c', 5), ('e', 5) {upsert} WHERE stock.pieces > 0"), 2),
        ("UPDATE stock s SET price = s.pieces, pieces = 9 WHERE price IS NULL".to_owned(), 3),
        ("UPDATE stock SET pieces = 0 WHERE item = 'a' AND pieces < 0".to_owned(), 0),
        ("DELETE FROM stock WHERE pieces = (SELECT MIN(pieces) FROM stock)".to_owned(), 1),
        ("DELETE FROM stock WHERE item IN ('d', 'z')".to_owned(), 1),
        ("INSERT INTO stock SELECT item || '2', pieces, price FROM stock WHERE item = 'e'".to_owned(), 1),
    ];
    for (statement, expected) in cases {
        assert_eq!(count(&client, &statement).await, Some(expected), "{statement}");
    }
    let all: Vec<(String, i64, String)> = sorted(&client, "DELETE FROM stock RETURNING *").await;
    assert_eq!(json!(all), json!([["a", 7, "1.50"], ["b", 9, "1.00"], ["e", 9, "5.00"], ["e2", 9, "5.00"]]));
    assert!(!grid.node().directory.view().pipelines.were_used(), "{:?}", pipelines(&client).await);
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_statement_with_a_bad_row_names_it_and_writes_nothing() {
    let (grid, client) = one_peer(|builder| builder).await;
    run(&client, &format!("{STOCK} INSERT INTO stock VALUES ('a', 1), ('b', 0); CREATE TABLE log (n INT)")).await;
    let cases = [
        ("INSERT INTO stock VALUES ('x', 1), ('a', 1)", "duplicate key: item = \"a\""),
        ("INSERT INTO stock VALUES ('a', 1)", "duplicate key"),
        ("INSERT INTO stock VALUES ('x', 1), ('x', 2)", "duplicate key"),
        ("INSERT INTO stock VALUES ('x', 1), ('y', NULL)", "`pieces` is NOT NULL"),
        ("INSERT INTO stock VALUES ('x', 1), ('y', 1.5)", "`pieces`: '1.5' is not a valid INT"),
        ("INSERT INTO stock VALUES ('x', 1, 10000)", "`price`"),
        ("INSERT INTO stock VALUES ('x', 1) ON CONFLICT (pieces) DO NOTHING", "must name the primary key"),
        ("UPDATE stock SET pieces = 5 / pieces", "zero"),
        ("UPDATE stock SET item = 'c' WHERE item = 'a'", "cannot change a primary key"),
        ("UPDATE stock SET pieces = 2 FROM log", "expected one expression"),
        ("DELETE FROM stock WHERE pieces = 1 LIMIT 0", "expected one expression"),
        ("DELETE FROM stock WHERE peices = 1", "pieces"),
        ("DELETE FROM log", "append-only"),
        ("ALTER TABLE stock ADD COLUMN n INT DEFAULT 1", "takes no NOT NULL, DEFAULT or key"),
        ("CREATE TABLE other (n INT UNIQUE)", "UNIQUE is not supported"),
        ("CREATE OR REPLACE TABLE stock (n INT)", "exists"),
    ];
    for (statement, cause) in cases {
        let said = refusal(&client, statement).await;
        assert!(said.contains(cause), "{statement}: {said}");
    }
    let left: Vec<(String, i64)> = sorted(&client, "SELECT item, pieces FROM stock").await;
    assert_eq!(json!(left), json!([["a", 1], ["b", 0]]));
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_gains_a_column_and_is_dropped_with_its_rows() {
    let (grid, client) = one_peer(|builder| builder).await;
    let create = "CREATE TABLE t (id SERIAL PRIMARY KEY, r REAL DEFAULT 0.5, twice AS id * 2)";
    run(&client, &format!("{create}; INSERT INTO t (r) VALUES (1); ALTER TABLE t ADD note TEXT")).await;
    let insert = "INSERT INTO t (note) VALUES ('n') RETURNING twice, r";
    assert_eq!(rows::<(i64, f64)>(&client, insert).await, [(4, 0.5)]);
    assert_eq!(
        sorted::<(i64, Option<String>)>(&client, "SELECT id, note FROM t").await,
        [(1, None), (2, Some("n".into()))]
    );

    let shown = text(&client, "SHOW CREATE TABLE t").await;
    run(&client, &format!("DROP TABLE t; {shown}")).await;
    assert_eq!(text(&client, "SHOW CREATE TABLE t").await, shown);
    assert_eq!(rows::<(i64, f64)>(&client, insert).await, [(2, 0.5)]);
    assert_eq!(rows::<(i64,)>(&client, "TRUNCATE t; SELECT COUNT(*) FROM t").await, [(0,)]);

    run(&client, "CREATE TABLE brief (n INT) WITH ('retention' = '200 ms'); INSERT INTO brief VALUES (1), (1)").await;
    until("the rows expire", async || rows::<(i64,)>(&client, "SELECT n FROM brief").await.is_empty()).await;
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_update_loses_no_field_that_the_table_does_not_declare() {
    let (grid, client) = one_peer(|builder| builder).await;
    let map = grid.map_with::<str, Value, Json>("people", TypedOptions::default()).await.expect("a map");
    map.put("ann", &json!({ "age": 30, "city": "Ulm" })).await.expect("written");
    assert!(
        refusal(&client, "CREATE TABLE people (name TEXT PRIMARY KEY)").await.contains("a map named people exists")
    );
    run(&client, "CREATE TABLE people (name TEXT PRIMARY KEY, age INT) WITH ('connector' = 'keystead')").await;
    assert!(refusal(&client, "UPDATE people SET age = 31").await.contains("'city', which the update would lose"));
    run(&client, "ALTER TABLE people ADD city TEXT; UPDATE people SET age = 31; DROP TABLE people").await;
    assert_eq!(map.get("ann").await.expect("read"), Some(json!({ "age": 31, "city": "Ulm" })));
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_writes_take_effect_once_through_a_kill() {
    let mut peers = Peers::start(3, |builder| builder).await;
    let client = peers.grid(0).client().await.expect("connects");
    run(&client, &format!("{STOCK} CREATE TABLE log (n SERIAL) WITH ('shards' = '8')")).await;
    let script = "INSERT INTO stock VALUES ('a'), ('b'), ('c'), ('d') ON CONFLICT (item) DO UPDATE SET pieces = stock.pieces + 1;
        INSERT INTO log VALUES (DEFAULT)";
    let writers = futures::future::join_all((0..4).map(async |_| {
        for _ in 0..10 {
            run(&client, script).await;
        }
    }));
    let kill = async {
        until("writes have begun", async || rows::<(i64,)>(&client, "SELECT n FROM log").await.len() > 4).await;
        peers.kill(2);
    };
    tokio::join!(writers, kill);
    assert_eq!(rows::<(i64,)>(&client, "SELECT pieces FROM stock").await, [(40,); 4]);
    assert_eq!(sorted::<(i64,)>(&client, "SELECT n FROM log").await, Vec::from_iter((1..=40).map(|n| (n,))));
}

#[tokio::test(flavor = "multi_thread")]
async fn statements_of_many_rows_and_of_one_all_succeed_on_the_same_rows() {
    let (grid, client) = one_peer(|builder| builder).await;
    let values = Vec::from_iter((0..100).map(|id| format!("({id}, 0, 0)"))).join(", ");
    run(&client, &format!("CREATE TABLE t (id INT PRIMARY KEY, small INT, large INT); INSERT INTO t VALUES {values}"))
        .await;
    let is_done = std::cell::Cell::new(false);
    let small = futures::future::join_all((0..8).map(async |id| {
        let mut count = 0;
        while !is_done.get() {
            run(&client, &format!("UPDATE t SET small = small + 1 WHERE id = {id}")).await;
            count += 1;
        }
        count
    }));
    let large = async {
        for _ in 0..5 {
            run(&client, "UPDATE t SET large = large + 1").await;
            // This loses its first round, and then has nothing to write.
            assert!(client.sql("INSERT INTO t VALUES (0, 0, 0), (1000, 0, 0)").await.is_err());
        }
        is_done.set(true);
    };
    let (counts, ()) = tokio::join!(small, large);
    let expected = (counts.into_iter().sum(), 500);
    assert_eq!(rows::<(i64, i64)>(&client, "SELECT SUM(small), SUM(large) FROM t").await, [expected]);
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn scripts_give_their_results_or_errors() {
    check_cases(include_str!("table_cases.sql")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn databases_alterations_and_copies_give_their_results_or_errors() {
    let directory = tempfile::tempdir().expect("a directory");
    check_cases(&include_str!("catalog_cases.sql").replace("DIRECTORY", &directory.path().to_string_lossy())).await;
}

async fn check_cases(cases: &str) {
    let ((grid, client), mut wrong) = (one_peer(|builder| builder).await, Vec::new());
    for case in cases.trim().split("\n\n") {
        let (script, expected) = case.split_once("\n-- => ").expect("a result");
        let answer = async {
            let result = client.sql(script).await?;
            if expected.starts_with("warning: ") {
                return Ok(format!("warning: {}", result.warnings().join("\n")));
            }
            result.collect::<Vec<Value>>().await.map(|rows| json!(rows).to_string())
        };
        let found = answer.await.unwrap_or_else(|error| error.to_string());
        wrong.extend((!found.contains(expected)).then(|| format!("{case}\n{found}")));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_by_key_gives_what_the_planner_gives() {
    let (grid, client) = one_peer(|builder| builder).await;
    let script =
        "CREATE TABLE t (a INT, b TEXT, r REAL, d NUMERIC(5, 2), ts TIMESTAMP(3), l ARRAY<INT>, PRIMARY KEY (b, a));
        INSERT INTO t VALUES (1, '1', 0.1, 1.5, '2025-01-01 00:00:00.25', ARRAY[1]), (2, 'x', NULL, NULL, NULL, NULL);
        CREATE MATERIALIZED VIEW v AS SELECT * FROM t";
    run(&client, script).await;
    let answer = async |query: String| {
        let result =
            client.sql_session().execute(&query, &[json!("1"), json!(2), json!(null), json!(1.5)]).await.ok()?;
        Some((format!("{:?}", result.columns()), result.collect::<Vec<Value>>().await.ok()?))
    };
    let selects = ["* FROM t", "x.ts, d AS a FROM v AS x", "a, a FROM t", "t.a FROM t x", "COUNT(*) FROM t"];
    let filters = [
        "a = 1 AND b = '1'",
        "b = $1 AND a = $1",
        "b = 'x' AND a = $2",
        "a = $3 AND b = 'x'",
        "a = $4 AND b = '1'",
        "a = 1 AND a = 1",
        "a = 4294967297 AND b = '1'",
        "a = 1 AND b = '1' AND d = 2",
        "a = 1 AND b = '1' LIMIT 0",
        "a = '1' AND b = 1",
        "a IN (1.0, 2, NULL) AND b IN ('1', 'x') AND r = 0.1",
        "a = 1 AND b = '1' AND ts = '2025-01-01 00:00:00.2504' AND d >= 1.499",
        "a = 1 AND b = '1' AND ts < TIMESTAMP '2025-01-01 00:00:00.2504' AND d = $4",
    ];
    let mut found = 0;
    for (select, filter) in selects.iter().flat_map(|select| filters.map(|filter| (select, filter))) {
        let planned = answer(format!("SELECT {select} WHERE TRUE AND {filter}")).await;
        assert_eq!(answer(format!("SELECT {select} WHERE {filter}")).await, planned, "{select}, {filter}");
        found += planned.map_or(0, |(_, rows)| rows.len());
    }
    assert!(found >= 16, "{found}");
    grid.shutdown().await;
}
