//! Watermark alignment.

use super::{one_peer, refusal, rows, run};
use crate::common::until;
use std::fs;

#[tokio::test]
async fn a_table_waits_for_the_slowest_of_its_group_unless_that_is_idle() {
    let ((_grid, client), dir) = (one_peer(|grid| grid).await, tempfile::tempdir().unwrap());
    let write = |file: &str, seconds: std::ops::Range<u32>| {
        let path = dir.path().join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        let lines = String::from_iter(seconds.map(|at| format!("{at},2024-01-01 00:00:{at:02}\n")));
        fs::write(dir.path().join("new"), lines).unwrap();
        fs::rename(dir.path().join("new"), path).unwrap();
    };
    write("fast/1", 0..60);
    write("slow/1", 5..6);
    for name in ["fast", "slow"] {
        let table = format!(
            "CREATE TABLE {name} (n INT, ts TIMESTAMP(3), WATERMARK FOR ts AS ts) WITH ('connector' = 'filesystem',
               'path' = '{}', 'format' = 'csv', 'source.monitor-interval' = '50 ms',
               'scan.watermark.alignment.group' = 'g'",
            dir.path().join(name).display()
        );
        assert!(refusal(&client, &format!("{table})")).await.contains("max-drift' is missing"));
        run(&client, &format!("{table}, 'scan.watermark.alignment.max-drift' = '10 s')")).await;
    }
    let query = "SELECT MAX(f.n) AS n FROM fast f, slow s
                 WHERE f.ts BETWEEN s.ts - INTERVAL '1' HOUR AND s.ts + INTERVAL '1' HOUR";
    run(&client, &format!("CREATE MATERIALIZED VIEW held AS {query}")).await;
    run(&client, &format!("SET 'table.exec.source.idle-timeout' = '2 s'; CREATE MATERIALIZED VIEW free AS {query}"))
        .await;
    let has =
        async |view: &str, last: i32| rows::<(i32,)>(&client, &format!("SELECT n FROM {view}")).await == [(last,)];
    until("the idle table is left behind", || has("free", 59)).await;
    until("the first row beyond the drift is the last", || has("held", 16)).await;
    write("slow/2", 30..31);
    until("the fast table follows", || has("held", 41)).await;
}
