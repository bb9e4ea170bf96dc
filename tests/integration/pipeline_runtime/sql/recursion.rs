//! `WITH RECURSIVE`. The rows are those of PostgreSQL, which refuses a recursive name in a subquery. It accepts a
//! name before its definition, and the columns of an outer query.

use super::{one_peer, refusal, rows, run};
use keystead::Client;
use serde_json::Value;

const TABLES: &str = "
    CREATE TABLE staff (id INT PRIMARY KEY, boss INT, name TEXT);
    INSERT INTO staff VALUES (1, NULL, 'ann'), (2, 1, 'bo'), (3, 1, 'cy'), (4, 3, 'di'), (5, 4, 'eve');
    CREATE TABLE links (a INT, b INT);
    INSERT INTO links VALUES (1, 2), (2, 3), (3, 1), (3, 4), (3, 4), (9, 1)";

/// Cells with blanks between them, and rows with commas.
pub(super) async fn shown(client: &Client, script: &str) -> String {
    let mut result = client.sql(script).await.unwrap_or_else(|error| panic!("{script}: {error}"));
    let mut lines = Vec::new();
    while let Some(rows) = result.next_rows().await.unwrap_or_else(|error| panic!("{script}: {error}")) {
        for row in rows {
            assert_eq!(row.kind(), keystead::stream::engine::Kind::Insert, "{script}");
            let cells: Vec<Value> = serde_json::from_str(row.json()).unwrap();
            lines.push(
                Vec::from_iter(cells.iter().map(|cell| cell.as_str().map_or(cell.to_string(), str::to_owned)))
                    .join(" "),
            );
        }
    }
    lines.join(", ")
}

#[tokio::test(flavor = "multi_thread")]
async fn recursive_queries_give_the_usual_answers() {
    let (_grid, client) = one_peer(|builder| builder).await;
    run(&client, TABLES).await;
    for case in include_str!("recursion_cases.sql").split("\n\n") {
        let (query, expected) = case.trim().rsplit_once("\n-- ").expect("an answer");
        match expected.strip_prefix("error: ") {
            Some(cause) => assert!(refusal(&client, query).await.contains(cause), "{}", refusal(&client, query).await),
            None => assert_eq!(shown(&client, query).await, expected, "{query}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recursion_takes_parameters_and_fills_views_and_tables() {
    let (_grid, client) = one_peer(|builder| builder).await;
    run(&client, TABLES).await;
    let above = |id: &str| {
        format!(
            "WITH RECURSIVE up AS (SELECT * FROM staff WHERE id = {id} UNION ALL SELECT s.* FROM staff s JOIN up ON s.id = up.boss) SELECT id FROM up"
        )
    };
    let result = client.sql_session().execute(&(above("$1") + " ORDER BY id"), &[4.into()]).await.unwrap();
    assert_eq!(result.collect::<(i32,)>().await.unwrap(), [(1,), (3,), (4,)]);

    run(&client, &format!("CREATE VIEW chain AS {0}; CREATE TABLE copy AS {0}", above("5"))).await;
    run(&client, "CREATE TABLE loose (id INT PRIMARY KEY NOT ENFORCED); INSERT INTO loose SELECT * FROM chain").await;
    for table in ["chain", "copy", "loose"] {
        assert_eq!(rows::<(i64,)>(&client, &format!("SELECT SUM(id) FROM {table}")).await, [(13,)]);
    }
    assert_eq!(super::pipelines(&client).await, [""; 0]);
    let error = refusal(&client, "CREATE MATERIALIZED VIEW live AS SELECT * FROM chain").await;
    assert!(error.contains("`WITH RECURSIVE` cannot be read as a stream"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recursion_that_outgrows_the_memory_fails() {
    let (_grid, client) = one_peer(|builder| builder.sql_memory_limit(8 << 20)).await;
    let doubling = "WITH RECURSIVE t(s) AS (SELECT REPEAT('x', 1000) UNION ALL SELECT s FROM t, (VALUES 1, 2, 3) v) SELECT COUNT(*) FROM t";
    assert!(refusal(&client, doubling).await.contains("memory"));
}
