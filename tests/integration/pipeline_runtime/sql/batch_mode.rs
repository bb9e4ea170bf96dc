//! `execution.runtime-mode` = `batch` over connectors' tables.

use super::recursion::shown;
use super::{TICKS, numbers, one_peer, pipelines, refusal, run};
use crate::common::until;
use std::path::Path;

const BATCH: &str = "SET 'execution.runtime-mode' = 'batch';";

/// Defines `sales`, whose third row would be late in a streaming query.
fn sales(dir: &Path) -> String {
    let rows =
        "mug,2,2025-01-01 10:10:00\ncup,5,2025-01-01 12:00:00\nmug,4,2025-01-01 10:20:00\npot,1,2025-01-01 12:30:00\n";
    std::fs::write(dir.join("sales.csv"), rows).unwrap();
    std::fs::write(dir.join("other.csv"), "lid,9,2025-01-02 00:00:00\n").unwrap();
    format!(
        "CREATE TABLE sales (item STRING, pieces INT, ts TIMESTAMP(3), twice AS 2 * pieces, seen AS PROCTIME(),
           WATERMARK FOR ts AS ts) WITH ('connector' = 'filesystem', 'path' = '{}/sales.csv', 'format' = 'csv');
         CREATE TABLE prices (item STRING PRIMARY KEY, cents INT); INSERT INTO prices VALUES ('mug', 300), ('pot', 900);
         CREATE TABLE visits (ts TIMESTAMP(3), WATERMARK FOR ts AS ts);
         INSERT INTO visits VALUES (TIMESTAMP '2025-01-01 12:00:00'), (TIMESTAMP '2025-01-01 09:00:00')",
        dir.display()
    )
}

fn written(dir: &Path) -> String {
    let mut files = Vec::from_iter(std::fs::read_dir(dir).unwrap().flatten().map(|file| file.path()));
    files.retain(|file| !file.file_name().unwrap().to_string_lossy().starts_with(['.', '_']));
    files.sort();
    files.iter().map(|file| std::fs::read_to_string(file).unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_query_gives_only_final_rows_in_any_order() {
    let ((_grid, client), dir) = (one_peer(|builder| builder).await, tempfile::tempdir().unwrap());
    run(&client, &sales(dir.path())).await;
    let hinted = format!(
        "item FROM sales /*+ OPTIONS('path' = '{}/other.csv') */ UNION ALL SELECT MIN(item) FROM sales ORDER BY 1",
        dir.path().display()
    );
    for (query, expected) in [
        ("item, SUM(twice) FROM sales GROUP BY item ORDER BY 2 DESC", "mug 12, cup 10, pot 2"),
        ("item FROM sales WHERE pieces > 1 AND item LIKE '%u%' ORDER BY pieces DESC", "cup, mug, mug"),
        ("COUNT(*) FROM sales", "4"),
        (
            "COUNT(*), MAX(pieces) FROM TUMBLE(TABLE sales, DESCRIPTOR(ts), INTERVAL '1' HOUR) WHERE pieces > 9",
            "0 null",
        ),
        (
            "pieces FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY item ORDER BY seen DESC) n FROM sales) WHERE n = 1 ORDER BY 1",
            "1, 4, 5",
        ),
        (
            "item, pieces * cents FROM sales LEFT JOIN prices USING (item) ORDER BY pieces",
            "pot 900, mug 600, mug 1200, cup null",
        ),
        (
            "SUM(pieces) OVER (ORDER BY item, pieces) FROM sales WHERE pieces < (SELECT MAX(pieces) FROM sales) ORDER BY 1",
            "2, 6, 7",
        ),
        (&hinted, "cup, lid"),
        (
            "HOUR(window_start), SUM(pieces) FROM TABLE(TUMBLE(TABLE sales, DESCRIPTOR(ts), INTERVAL '1' HOUR))
             GROUP BY window_start, window_end ORDER BY MAX(pieces) DESC",
            "12 6, 10 6",
        ),
        (
            "item, COUNT(*) FROM TUMBLE(TABLE sales, DESCRIPTOR(ts), INTERVAL '1' HOUR) GROUP BY item ORDER BY 2 DESC, 1 LIMIT 2",
            "mug 2, cup 1",
        ),
        ("COUNT(*) AS n FROM visits GROUP BY TUMBLE(ts, INTERVAL '1' DAY)", "2"),
        (
            "cents FROM sales s JOIN prices FOR SYSTEM_TIME AS OF s.seen AS p ON p.item = s.item ORDER BY pieces",
            "900, 300, 300",
        ),
    ] {
        assert_eq!(shown(&client, &format!("{BATCH} SELECT {query}")).await, expected, "{query}");
    }
    let lenient = "SET 'pipeline.on-error' = 'dead-letter'; SELECT item FROM sales WHERE 10 / (pieces - 1) > 0";
    assert!(refusal(&client, &format!("{BATCH} {lenient}")).await.contains("by zero"));
    let windows = "TUMBLE(TABLE sales, DESCRIPTOR(ts), INTERVAL '1' HOUR)";
    let sorted = refusal(
        &client,
        &format!("{BATCH} SELECT item FROM {windows} ORDER BY pieces + (SELECT MAX(pieces) FROM sales)"),
    )
    .await;
    assert!(sorted.contains("subquery"), "{sorted}");
    let endless = refusal(&client, &format!("{BATCH} {TICKS} SELECT COUNT(*) FROM ticks")).await;
    assert!(endless.contains("that of `ticks` does not"), "{endless}");
    let view = refusal(&client, &format!("{BATCH} CREATE MATERIALIZED VIEW v AS SELECT item FROM sales")).await;
    assert!(view.contains("no statement leaves a job running"), "{view}");
    until("the pipelines are gone", async || pipelines(&client).await.is_empty()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_insert_writes_final_rows_in_order_and_returns_when_they_are_there() {
    let ((_grid, client), dir) = (one_peer(|builder| builder).await, tempfile::tempdir().unwrap());
    let file = |name: &str| {
        format!("WITH ('connector' = 'filesystem', 'path' = '{}/{name}', 'format' = 'csv')", dir.path().display())
    };
    let tables = format!(
        "{}; CREATE TABLE report (item STRING, pieces BIGINT) {}; CREATE TABLE kept (item STRING, n BIGINT);",
        sales(dir.path()),
        file("report")
    );
    let totals = "SELECT item, SUM(pieces) AS n FROM sales GROUP BY item";
    let inserts =
        format!("EXECUTE STATEMENT SET BEGIN INSERT INTO report {totals} ORDER BY n; INSERT INTO kept {totals}; END;");
    run(&client, &format!("{tables} {BATCH} {inserts} INSERT INTO kept {totals}; CREATE TABLE copy {} AS SELECT * FROM prices ORDER BY cents DESC", file("copy"))).await;
    assert_eq!(written(&dir.path().join("report")), "pot,1\ncup,5\nmug,6\n");
    assert_eq!(written(&dir.path().join("copy")), "pot,900\nmug,300\n");
    assert_eq!(shown(&client, "SELECT COUNT(*), SUM(n) FROM kept").await, "6 24");
    let error = refusal(&client, &format!("{BATCH} INSERT INTO report SELECT item FROM sales")).await;
    assert!(error.contains("the query gives 1 columns, but the INSERT takes 2"), "{error}");
    let error = refusal(&client, &format!("CREATE TABLE own (a INT) WITH ('connector' = '{}')", "batch query")).await;
    assert!(error.contains("there is no connector"), "{error}");
    until("the pipelines are gone", async || pipelines(&client).await.is_empty()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_query_neither_commits_a_transaction_nor_misses_its_writes() {
    let ((_grid, client), dir) = (one_peer(|builder| builder).await, tempfile::tempdir().unwrap());
    let map = "CREATE TABLE seen (item STRING PRIMARY KEY NOT ENFORCED) WITH ('connector' = 'keystead')";
    run(&client, &format!("{}; {map}", sales(dir.path()))).await;
    run(&client, &format!("{BATCH} BEGIN; INSERT INTO seen VALUES ('mug'); SELECT COUNT(*) FROM sales; ROLLBACK"))
        .await;
    assert_eq!(shown(&client, "SELECT COUNT(*) FROM seen").await, "0");
    let join = "SELECT COUNT(*) FROM prices JOIN TUMBLE(TABLE sales, DESCRIPTOR(ts), INTERVAL '1' HOUR) USING (item)";
    let error = refusal(&client, &format!("{BATCH} BEGIN; INSERT INTO prices VALUES ('cup', 1); {join}; COMMIT")).await;
    assert!(error.contains("cannot see the transaction's writes"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn instants_stay_apart_when_the_clocks_go_back() {
    let ((_grid, client), dir) = (one_peer(|builder| builder).await, tempfile::tempdir().unwrap());
    let table = format!(
        "CREATE TABLE times (t TIMESTAMP_LTZ(3)) WITH ('connector' = 'filesystem', 'path' = '{}', 'format' = 'json');",
        dir.path().display()
    );
    let zone = format!("{BATCH} SET 'table.local-time-zone' = 'Europe/Berlin';");
    let insert = "INSERT INTO times SELECT TO_TIMESTAMP_LTZ(1761438600000 + (id - 1) * 3600000, 3) FROM numbers";
    run(&client, &format!("{} {table} {zone} {insert}", numbers(2))).await;
    assert_eq!(
        shown(&client, &format!("{zone} SELECT t FROM times ORDER BY t")).await,
        "2025-10-26 02:30:00.000, 2025-10-26 02:30:00.000"
    );
    assert_eq!(shown(&client, &format!("{BATCH} SELECT HOUR(t) FROM times ORDER BY t")).await, "0, 1");
    run(&client, &format!("{zone} CREATE TABLE kept AS WITH RECURSIVE r AS (SELECT t FROM times UNION SELECT t FROM r) SELECT * FROM r")).await;
    assert_eq!(shown(&client, "SELECT HOUR(t) FROM kept ORDER BY t").await, "0, 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sort_and_a_join_larger_than_the_memory_spill() {
    const ROWS: u32 = 12_000;
    let ((_grid, client), dir) =
        (one_peer(|builder| builder.sql_memory_limit(8 << 20)).await, tempfile::tempdir().unwrap());
    let tables = format!(
        "{} CREATE VIEW wide AS SELECT id, CONCAT(REPEAT('x', 1000), CAST(id AS STRING)) AS pad FROM numbers;
         CREATE TABLE sorted (id BIGINT, tail STRING) WITH ('connector' = 'filesystem', 'path' = '{}', 'format' = 'csv');",
        numbers(ROWS),
        dir.path().display()
    );
    let insert = "INSERT INTO sorted SELECT a.id, SUBSTRING(b.pad FROM 1001) FROM wide a JOIN wide b ON a.pad = b.pad ORDER BY b.pad DESC";
    run(&client, &format!("{tables} {BATCH} {insert}")).await;
    let mut expected = Vec::from_iter((1..=ROWS).map(|id| format!("{id},{id}\n")));
    expected.sort_by(|a, b| b.cmp(a));
    assert!(written(dir.path()) == expected.concat());
}
