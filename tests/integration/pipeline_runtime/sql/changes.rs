//! SQL jobs and views that are changed across a savepoint, and views that no longer follow their input.

use super::{TICKS, numbers, one_peer, refusal, rows, run, sorted, text};
use crate::common::until;
use crate::pipeline_runtime::peers::Peers;
use keystead::Client;
use std::path::Path;

const CARDS: i64 = 2_000;

/// Adds a file in which these cards pay their number, and a fee of 1.
fn pay(dir: &Path, name: &str, cards: std::ops::Range<i64>) {
    std::fs::write(dir.join("new"), cards.map(|card| format!("{card},{card},1\n")).collect::<String>()).unwrap();
    std::fs::rename(dir.join("new"), dir.join("in").join(name)).unwrap();
}

/// Runs a statement that takes a savepoint, and returns the `SET` that starts from it.
async fn save(client: &Client, dir: &Path, statement: &str) -> String {
    let path = text(client, &format!("SET 'state.savepoints.dir' = '{}'; {statement}", dir.display())).await;
    format!("SET 'execution.state-recovery.path' = '{}';", path.trim_end())
}

async fn until_fees(client: &Client, total: i64) {
    let fees = async || client.sql("SELECT SUM(fees) FROM totals").await?.collect::<(Option<i64>,)>().await;
    until("the view has all fees", async || fees().await.is_ok_and(|fees| fees == [(Some(total),)])).await;
}

async fn warnings(client: &Client, script: &str) -> String {
    client.sql(script).await.expect(script).warnings().join("\n")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_view_is_changed_and_filled_again_through_a_kill_and_a_join() {
    let (mut peers, dir) = (Peers::start(3, |builder| builder).await, tempfile::tempdir().unwrap());
    let (client, dir) = (peers.client().await, dir.path());
    std::fs::create_dir(dir.join("in")).unwrap();
    pay(dir, "1.csv", 0..CARDS);
    let view = |calls: &str| format!("MATERIALIZED VIEW totals AS SELECT card, {calls} FROM payments GROUP BY card");
    let script = format!(
        "CREATE TABLE payments (card BIGINT, amount BIGINT, fee BIGINT) WITH ('connector' = 'filesystem',
           'path' = '{}/in', 'format' = 'csv', 'source.monitor-interval' = '100 ms'); CREATE {}",
        dir.display(),
        view("SUM(amount) AS spent, SUM(fee) AS fees, MAX(fee) AS most")
    );
    run(&client, &script).await;
    until_fees(&client, CARDS).await;

    let changed = view("COUNT(*) AS n, SUM(fee) AS fees, SUM(amount) AS spent");
    let from = save(&client, dir, "CREATE SAVEPOINT FOR JOB 'view-totals'").await;
    let plan = text(&client, &format!("{from} EXPLAIN CREATE OR REPLACE {changed}")).await;
    for line in ["kept: SUM(fee)", "kept: SUM(amount)", "new: COUNT(*)", "dropped: MAX(fee)"] {
        assert!(plan.contains(&format!("\n{line} GROUP BY card over payments\n")), "{plan}");
    }
    assert!(refusal(&client, &format!("{from} CREATE OR REPLACE {changed}")).await.contains("view-totals exists"));
    let from = save(&client, dir, "STOP JOB 'view-totals' WITH SAVEPOINT").await;
    assert!(refusal(&client, &format!("CREATE OR REPLACE {changed}")).await.contains("only from its savepoint"));
    let by_fee = changed.replace("card", "fee");
    assert!(refusal(&client, &format!("{from} CREATE OR REPLACE {by_fee}")).await.contains("GROUP BY card"));
    assert!(warnings(&client, &format!("{from} CREATE OR REPLACE {changed}")).await.contains("MAX(fee)"));
    pay(dir, "2.csv", 0..10);
    until_fees(&client, CARDS + 10).await;
    until("all rows have the new column", async || {
        rows::<(i64,)>(&client, "SELECT COUNT(n) FROM totals").await == [(CARDS,)]
    })
    .await;

    let from = save(&client, dir, "STOP JOB 'view-totals' WITH SAVEPOINT").await;
    pay(dir, "3.csv", 10..20);
    run(&client, &format!("DROP MATERIALIZED VIEW totals; {from} CREATE {changed}")).await;
    peers.kill(1);
    peers.add(|builder| builder).await;
    until_fees(&client, CARDS + 20).await;
    let expected = (0..CARDS).map(|card| if card < 20 { (card, 1, 2, 2 * card) } else { (card, 0, 1, card) });
    assert_eq!(sorted::<(i64, i64, i64, i64)>(&client, "SELECT * FROM totals").await, expected.collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_view_whose_job_does_not_run_answers_with_a_warning() {
    let (grid, client) = one_peer(|builder| builder).await;
    let views = "CREATE MATERIALIZED VIEW counted AS SELECT COUNT(*) AS n FROM ticks;
        CREATE VIEW above AS SELECT n FROM counted;
        CREATE MATERIALIZED VIEW broken AS SELECT 1 / (n - n) AS x FROM ticks";
    run(&client, &format!("{TICKS} {views}")).await;
    until("the job fails", async || warnings(&client, "SELECT * FROM broken").await.contains("has failed")).await;
    assert_eq!(warnings(&client, "SELECT * FROM above").await, "");
    client.pipelines().get("view-counted").pause().await.expect("pauses");
    assert!(warnings(&client, "SELECT * FROM above").await.contains("view-counted is paused"));
    run(&client, "STOP JOB 'view-counted'").await;
    let session = client.sql_session();
    for (query, count) in [("SELECT * FROM counted", 1), ("SELECT * FROM counted", 1), ("SELECT 1", 0)] {
        assert_eq!(session.execute(query, &[]).await.expect("runs").warnings().len(), count);
    }
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_view_never_shows_the_values_of_another_definition() {
    let ((grid, client), dir) = (one_peer(|builder| builder).await, tempfile::tempdir().unwrap());
    let create = |from: &str, view: &str| {
        format!("{from} SET 'table.dml-sync' = 'true'; CREATE OR REPLACE MATERIALIZED VIEW {view}")
    };
    let stop = async |view: &str| save(&client, dir.path(), &format!("STOP JOB 'view-{view}' WITH SAVEPOINT")).await;
    let sums = |factor: i64| format!("v AS SELECT id, {factor} * SUM(id) AS s FROM numbers GROUP BY id");
    run(&client, &create(&numbers(3), &sums(2))).await;
    let first = stop("v").await;
    run(&client, &create(&first, &sums(10))).await;
    assert_eq!(sorted::<(i64,)>(&client, "SELECT s FROM v").await, [(10,), (20,), (30,)]);
    stop("v").await;
    assert!(refusal(&client, &create(&first, &sums(2))).await.contains("only from its savepoint"));

    run(&client, &create("", "w AS SELECT 1 AS one, id AS x FROM numbers")).await;
    run(&client, &create(&stop("w").await, "w AS SELECT 1 AS one FROM numbers")).await;
    let reuse = create(&stop("w").await, "w AS SELECT 1 AS one, -id AS x FROM numbers");
    assert!(refusal(&client, &reuse).await.contains("column x that was removed"));
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_view_that_cannot_be_computed_again_is_replaced_through_a_savepoint() {
    let ((grid, client), dir) = (one_peer(|builder| builder).await, tempfile::tempdir().unwrap());
    let view = |rest: &str| format!("CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT k, {rest} GROUP BY k");
    let table = "CREATE TABLE log (k INT, n INT) WITH ('retention' = '500 ms')";
    run(&client, &format!("{table}; {}; INSERT INTO log VALUES (1, 5); FLUSH", view("SUM(n) AS total FROM log"))).await;
    until("the row expires", async || rows::<(i64,)>(&client, "SELECT n FROM log").await.is_empty()).await;
    let changed = view("MAX(n) AS most, SUM(n) AS total FROM log");
    assert!(refusal(&client, &changed).await.contains("only from its savepoint"));

    let set = format!("SET 'execution.checkpointing.savepoint-dir' = '{}';", dir.path().display());
    assert!(
        refusal(&client, &format!("{set} {}", view("SUM(n) AS total FROM log WHERE n > 5"))).await.contains("WHERE")
    );
    assert_eq!(rows::<(i64,)>(&client, "INSERT INTO log VALUES (1, 1); FLUSH v; SELECT total FROM v").await, [(6,)]);
    assert!(warnings(&client, &format!("{set} {changed}")).await.contains("continues from the savepoint"));
    let query = "INSERT INTO log VALUES (1, 2); FLUSH v; SELECT most, total FROM v";
    assert_eq!(rows::<(i64, i64)>(&client, query).await, [(2, 8)]);
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replacement_through_a_savepoint_ends_without_its_client() {
    let ((grid, client), dir) = (one_peer(|builder| builder).await, tempfile::tempdir().unwrap());
    let view = |calls: &str| format!("CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT k, {calls} FROM log GROUP BY k");
    let table = "CREATE TABLE log (k INT, n INT) WITH ('retention' = '500 ms')";
    run(&client, &format!("{table}; {}; INSERT INTO log VALUES (1, 5); FLUSH", view("SUM(n) AS total"))).await;
    until("the row expires", async || rows::<(i64,)>(&client, "SELECT n FROM log").await.is_empty()).await;

    let replace =
        format!("SET 'state.savepoints.dir' = '{}'; {}", dir.path().display(), view("SUM(n) AS total, MAX(n) AS most"));
    let savepoint_begins = async {
        while dir.path().read_dir().unwrap().next().is_none() {
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        () = run(&client, &replace) => {}
        () = savepoint_begins => {}
    }
    until("the view has its new column", async || client.sql("SELECT most FROM v").await.is_ok()).await;
    until("its job runs", async || client.sql("FLUSH v").await.is_ok()).await;
    let query = "INSERT INTO log VALUES (1, 2); FLUSH v; SELECT total, most FROM v";
    assert_eq!(rows::<(i64, i64)>(&client, query).await, [(7, 2)]);
    grid.shutdown().await;
}
