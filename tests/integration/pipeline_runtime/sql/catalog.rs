//! The catalogue and sessions: what is stored, what is temporary, and what is never shown.

use super::{numbers, one_peer, pipelines, refusal, rows, run, sorted, text};
use crate::common::TIMEOUT;
use keystead::Grid;
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn the_catalogue_and_materialized_views_outlast_a_restart() {
    let dir = tempfile::tempdir().expect("a directory");
    let start = async || {
        let grid = Grid::builder().listen("127.0.0.1:0").partitions(2).data(dir.path()).start().await.expect("starts");
        grid.wait_ready(TIMEOUT).await.expect("serves");
        let client = grid.client().await.expect("connects");
        (grid, client)
    };
    let (grid, client) = start().await;
    let script = "CREATE VIEW odd AS SELECT id FROM numbers WHERE MOD(id, 2) = 1;
        CREATE TEMPORARY VIEW gone AS SELECT 1 AS one;
        SET 'table.dml-sync' = 'bounded';
        CREATE MATERIALIZED VIEW totals AS SELECT MOD(id, 3) AS rest, SUM(id) AS total FROM odd GROUP BY MOD(id, 3)";
    run(&client, &(numbers(9) + script)).await;
    let definition = text(&client, "SHOW CREATE TABLE numbers").await;
    grid.shutdown().await;

    let (grid, client) = start().await;
    assert_eq!(text(&client, "SHOW TABLES").await, "numbers\nodd\ntotals\n");
    assert_eq!(text(&client, "SHOW CREATE TABLE numbers").await, definition);
    assert_eq!(sorted::<(i64,)>(&client, "SELECT * FROM odd").await, [(1,), (3,), (5,), (7,), (9,)]);
    assert_eq!(sorted::<(i64, i64)>(&client, "SELECT * FROM totals").await, [(0, 12), (1, 8), (2, 5)]);
    assert!(text(&client, "EXPLAIN SELECT total FROM totals WHERE rest = 1").await.contains("reads 1 key"));
    assert_eq!(rows::<(i64,)>(&client, "SELECT total FROM totals WHERE rest = 1").await, [(8,)]);
    assert!(refusal(&client, &numbers(1)).await.contains("exists"));
    assert!(refusal(&client, "DROP TABLE totals").await.contains("use DROP MATERIALIZED VIEW"));
    run(&client, "DROP MATERIALIZED VIEW totals; DROP VIEW odd; DROP VIEW IF EXISTS odd").await;
    assert_eq!(text(&client, "SHOW TABLES").await, "numbers\n");
    assert!(!pipelines(&client).await.contains(&"view-totals".to_owned()));

    grid.map::<str, i64>("taken").await.expect("a map");
    assert!(refusal(&client, "CREATE MATERIALIZED VIEW taken AS SELECT id FROM numbers").await.contains("a map named"));
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_keeps_its_own_objects_and_binds_parameters() {
    let (grid, client) = one_peer(|builder| builder).await;
    let session = client.sql_session();
    let failed = session.execute("CREATE TEMPORARY VIEW v AS SELECT 7 AS n;\nSELECT m FROM v", &[]).await;
    assert!(failed.expect_err("no such column").place.contains("line 2"));
    let hostile = "'; DROP VIEW v; --";
    let result = session.execute("SELECT n + $1, $2 FROM v", &[json!(1), json!(hostile)]).await.expect("runs");
    assert_eq!(result.collect::<(i32, String)>().await, Ok(vec![(8, hostile.to_owned())]));
    assert_eq!(text(&client, "SHOW TABLES").await, "");
    assert!(refusal(&client, "CREATE VIEW kept AS SELECT 1 AS n; SELEC 1").await.contains("line 1"));
    assert_eq!(text(&client, "SHOW VIEWS").await, "", "a syntax error comes before any effect");
    assert!(refusal(&client, "SET 'table.dml-sync' = 'perhaps'").await.contains("true, false or bounded"));
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn secrets_are_never_shown() {
    let (grid, client) = one_peer(|builder| builder).await;
    let table =
        "CREATE TABLE remote (id BIGINT) WITH ('connector' = 'jdbc', 'url' = 'jdbc:postgresql://127.0.0.1:1/db',
        'table-name' = 't', 'username' = 'me', 'password' = 'hunter2');";
    run(&client, &(numbers(1) + table)).await;
    let shown = text(&client, "SHOW CREATE TABLE remote").await;
    let plan = text(&client, "EXPLAIN INSERT INTO remote SELECT id FROM numbers").await;
    assert!(shown.contains("******") && !(shown + &plan).contains("hunter2"));
    grid.shutdown().await;
}
