//! What a session launches for an insert into a map without a primary key.

use crate::data::{Column, Row, SqlType, Value};
use crate::functions::Functions;
use crate::session::{
    Caller, DEFAULT_MEMORY_BYTES, Engine, Entries, Entry, Error, Host, Job, Lease, MapInfo, Outputs, Reply, Request,
    Resource, Result, Role, Source,
};
use bytes::Bytes;
use futures::TryStreamExt;
use parking_lot::Mutex;
use serde_json::Value as Json;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

/// Runs the insert as the job `load`. Returns its arguments, and whether there was a warning about the upgrade.
async fn launch(grid: &Arc<Grid>) -> (Json, bool) {
    let script = "CREATE TEMPORARY TABLE s (n INT) WITH ('connector' = 'datagen');
        CREATE TEMPORARY TABLE m (n INT) WITH ('connector' = 'keystead');
        SET 'pipeline.name' = 'load'; INSERT INTO m SELECT * FROM s";
    launch_script(grid, script).await
}

async fn run(grid: &Arc<Grid>, script: &str) -> Result<Vec<Reply>> {
    let engine = Engine::new(grid.clone(), Functions::default(), DEFAULT_MEMORY_BYTES);
    let request = Request { script: script.to_owned(), ..Request::default() };
    engine.run(request, Arc::new(Admin)).unwrap().try_collect().await
}

async fn launch_script(grid: &Arc<Grid>, script: &str) -> (Json, bool) {
    let replies = run(grid, script).await.unwrap();
    let warns =
        |reply: &Reply| matches!(reply, Reply::Start(start) if start.session.iter().any(|it| it.contains("0.1.1")));
    (grid.job.lock().clone().unwrap(), replies.iter().any(warns))
}

#[tokio::test]
async fn a_repeated_launch_has_the_same_plan_and_a_later_job_of_that_name_has_another() {
    let grid = Arc::new(Grid::default());
    let first = launch(&grid).await;
    assert_eq!(launch(&grid).await, first);
    grid.job.lock().take();
    assert_ne!(launch(&grid).await, first);
}

#[tokio::test]
async fn a_launch_beside_older_peers_warns_and_can_be_repeated_after_the_upgrade() {
    let grid = Arc::new(Grid { has_older_peers: true.into(), ..Grid::default() });
    let (arguments, warns) = launch(&grid).await;
    assert!(warns);
    grid.has_older_peers.store(false, Relaxed);
    assert_eq!(launch(&grid).await, (arguments, false));
}

#[tokio::test]
async fn a_launch_beside_older_peers_is_refused_only_for_the_functions_that_they_lack() {
    let mut functions = Functions::new();
    functions.register_scalar("inet_aton", &[SqlType::String], SqlType::Int, |_| Ok(Value::Null)).unwrap();
    let lacking = r"PRINTF(s); PERCENTILE(n, 0.5); LISTAGG(s ORDER BY n); RAND(n); s IS JSON ARRAY; REGEXP(s, '(a)\1');
        JSON_VALUE(s, '$..a'); JSON_VALUE(s, '$.a' ERROR ON ERROR); ENCODE(s, 'utf-16'); TO_TIMESTAMP_LTZ(n, n);
        (SELECT n FROM t); (SELECT u.n FROM t u WHERE u.s = t.s); TO_DATE(s) + n; TO_DATE(s) - d; TO_TIMESTAMP(n);
        DECODE(s, 'hex'); REGEXP_REPLACE(s, 'a', 'b', 'g'); REGEXP(s, '\h'); TO_TIMESTAMP_LTZ(n, b); NUM_NONNULLS(n);
        ARRAY[CAST(NULL AS INT MULTISET)][n]";
    let known = "inet_aton(s); LISTAGG(s); RAND_INTEGER(n); s IS JSON; REGEXP(s, '(a)$'); REGEXP(s, s);
        JSON_VALUE(s, 'lax $.a[0].*'); ENCODE(s, 'utf-8'); TO_TIMESTAMP_LTZ(n, 3); TO_TIMESTAMP_LTZ(s, s);
        CAST(TO_TIMESTAMP(s) AS TIME(3)); REGEXP(s, 'a++a'); s || n; d + INTERVAL '1' DAY; ARRAY(SELECT n FROM t ORDER BY s)";
    for (calls, is_refused) in [(lacking, true), (known, false)] {
        for call in calls.split(';') {
            let script = format!(
                "CREATE TEMPORARY TABLE t (n INT, s STRING, d DATE, b BIGINT) WITH ('connector' = 'datagen');
                 CREATE TEMPORARY TABLE o (s STRING) WITH ('connector' = 'blackhole');
                 INSERT INTO o SELECT CAST({call} AS STRING) FROM t"
            );
            let grid = Arc::new(Grid { has_older_peers: true.into(), ..Grid::default() });
            let engine = Engine::new(grid, functions.clone(), DEFAULT_MEMORY_BYTES);
            let replies = engine.run(Request { script, ..Request::default() }, Arc::new(Admin)).unwrap();
            let error = replies.try_collect::<Vec<_>>().await.err();
            assert_eq!(error.map(|it| it.to_string().contains("0.1.1")), is_refused.then_some(true), "{call}");
        }
    }
}

#[tokio::test]
async fn a_correction_that_older_peers_lack_is_left_out_with_a_warning() {
    let script = |ty: &str| {
        format!(
            "CREATE TEMPORARY TABLE s (ts TIMESTAMP(3), t AS CAST(ts AS {ty})) WITH ('connector' = 'datagen');
             CREATE TEMPORARY TABLE o (t TIME) WITH ('connector' = 'blackhole');
             SET 'pipeline.name' = 'load'; INSERT INTO o SELECT t FROM s"
        )
    };
    let mixed = || Arc::new(Grid { has_older_peers: true.into(), ..Grid::default() });
    let (grid, (plain, warns)) = (mixed(), launch_script(&mixed(), &script("TIME")).await);
    assert!(!warns);
    assert_eq!(launch_script(&grid, &script("TIME(3)")).await, (plain.clone(), true));
    let explained = run(&grid, &script("TIME(3)").replace("INSERT", "EXPLAIN INSERT")).await.unwrap();
    let tells = |it: &Reply| matches!(it, Reply::Rows(rows) if rows.iter().any(|row| row.1.contains("plan of 0.1.1")));
    assert!(explained.iter().any(tells));
    grid.has_older_peers.store(false, Relaxed);
    assert_eq!(launch_script(&grid, &script("TIME(3)")).await, (plain, true));
    grid.job.lock().take();
    let corrected = launch_script(&grid, &script("TIME")).await;
    assert_ne!(launch_script(&grid, &script("TIME(3)")).await.0, corrected.0);
}

#[tokio::test]
async fn older_peers_get_no_table_with_a_multiset_and_no_lookup_in_files() {
    let tables = "CREATE TEMPORARY TABLE t (n INT, unread ARRAY<MULTISET<INT>>) WITH ('connector' = 'datagen');
        CREATE TEMPORARY TABLE s (n INT) WITH ('connector' = 'datagen');
        CREATE TEMPORARY TABLE f (k INT) WITH ('connector' = 'filesystem', 'path' = 'unused', 'format' = 'csv')";
    let grid = Arc::new(Grid { has_older_peers: true.into(), ..Grid::default() });
    for from in ["t", "s JOIN f FOR SYSTEM_TIME AS OF PROCTIME() ON n = k"] {
        let error = run(&grid, &format!("{tables}; EXPLAIN SELECT n FROM {from}")).await.err();
        assert!(error.is_some_and(|it| it.to_string().contains("0.1.1")), "{from}");
    }
}

/// Runs a script beside older peers, where it must be refused for this reason, and after the upgrade.
async fn assert_needs_upgrade(script: &str, lacking: &str) {
    let grid = Arc::new(Grid { has_older_peers: true.into(), ..Grid::default() });
    let Err(error) = run(&grid, script).await else { panic!("accepted: {script}") };
    assert!(error.to_string().contains(&format!("0.1.1, which lacks {lacking}")), "{script}: {error}");
    grid.has_older_peers.store(false, Relaxed);
    assert_eq!(run(&grid, script).await.err(), None, "{script}");
}

const FILES: &str = "'connector' = 'filesystem', 'path' = 'unused'";
const JDBC: &str = "'connector' = 'jdbc', 'table-name' = 't'";

#[tokio::test]
async fn no_table_that_older_peers_would_misread_is_defined_beside_them() {
    let log =
        "'hostname' = 'db.invalid', 'username' = 'u', 'password' = 'p', 'database-name' = 'd', 'table-name' = 't'";
    let aligned = "'scan.watermark.alignment.group' = 'g', 'scan.watermark.alignment.max-drift' = '1 s'";
    let postgres = format!("{JDBC}, 'url' = 'jdbc:postgresql://db.invalid/d'");
    for (options, lacking) in [
        (format!("'connector' = 'postgres-cdc', {log}"), "the connector 'postgres-cdc'"),
        (format!("'connector' = 'mysql-cdc', {log}"), "the connector 'mysql-cdc'"),
        ("'connector' = 'http', 'format' = 'json', 'url' = 'http://web.invalid/'".to_owned(), "the connector 'http'"),
        (format!("{JDBC}, 'url' = 'jdbc:mariadb://db.invalid/d'"), "MySQL"),
        (format!("{postgres}, 'sink.delivery-guarantee' = 'at-least-once'"), "the option 'sink.delivery-guarantee'"),
        (format!("{FILES}, 'format' = 'avro'"), "Avro"),
        (format!("{FILES}, 'format' = 'canal-json'"), "the format 'canal-json'"),
        (format!("{FILES}, 'format' = 'csv', 'csv.header' = 'false'"), "the option 'csv.header'"),
        (format!("{FILES}, 'format' = 'json', 'json.read-arrays' = 'true'"), "the option 'json.read-arrays'"),
        (format!("{FILES}, 'format' = 'csv', 'auto-compaction' = 'true'"), "the option 'auto-compaction'"),
        (format!("'connector' = 'datagen', {aligned}"), "the option 'scan.watermark.alignment.group'"),
    ] {
        let script = format!("CREATE TEMPORARY TABLE t (n INT PRIMARY KEY NOT ENFORCED) WITH ({options})");
        assert_needs_upgrade(&script, lacking).await;
    }
    let known = format!(
        "CREATE TEMPORARY TABLE a (n INT) WITH ({postgres}, 'lookup.cache' = 'NONE');
         CREATE TEMPORARY TABLE b (n INT) WITH ({FILES}, 'format' = 'csv', 'csv.write-header' = 'true',
           'sink.rolling-policy.rollover-interval' = '1 s'); EXPLAIN INSERT INTO b SELECT * FROM a"
    );
    run(&Arc::new(Grid { has_older_peers: true.into(), ..Grid::default() }), &known).await.unwrap();
}

#[tokio::test]
async fn no_hint_gives_older_peers_a_job_that_they_would_misread() {
    let tables = format!(
        "CREATE TEMPORARY TABLE f (n INT) WITH ({FILES}, 'format' = 'csv');
         CREATE TEMPORARY TABLE j (n INT) WITH ({JDBC}, 'url' = 'jdbc:postgresql://db.invalid/d')"
    );
    for (source, sink, lacking) in [
        ("'csv.header' = 'true'", "'username' = 'u'", "the option 'csv.header'"),
        ("'format' = 'avro'", "'username' = 'u'", "Avro"),
        ("'format' = 'csv'", "'url' = 'jdbc:mysql://db.invalid/d'", "MySQL"),
        ("'format' = 'csv'", "'password' = SECRET s", "secrets"),
    ] {
        let insert = format!("INSERT INTO j /*+ OPTIONS({sink}) */ SELECT * FROM f /*+ OPTIONS({source}) */");
        assert_needs_upgrade(&format!("{tables}; EXPLAIN {insert}"), lacking).await;
    }
}

#[tokio::test]
async fn a_batch_query_sends_older_peers_only_what_they_evaluate_alike() {
    let kept =
        "PRINTF(s) = s; d + n > d; REGEXP(s, s); REGEXP(s, 'a(?=b)'); JSON_EXISTS(s, s); CAST(s AS TIME(3)) IS NULL";
    let sent = "UPPER(s) = s; n + n > 1; REGEXP(s, 'a+'); JSON_EXISTS(s, '$.a')";
    for (tests, is_mixed, is_sent) in [(kept, true, false), (kept, false, true), (sent, true, true)] {
        let grid = Arc::new(Grid { has_older_peers: is_mixed.into(), ..Grid::default() });
        for test in tests.split(';') {
            for (query, work) in [("n FROM m WHERE", "filters there"), ("COUNT(*) FROM m GROUP BY", "aggregates there")]
            {
                let table = "CREATE TEMPORARY TABLE m (n INT, s STRING, d DATE) WITH ('connector' = 'keystead')";
                let replies = run(&grid, &format!("{table}; EXPLAIN SELECT {query} {test}")).await.unwrap();
                let shows = |it: &Reply| matches!(it, Reply::Rows(rows) if rows.iter().any(|row| row.1.contains(work)));
                assert_eq!(replies.iter().any(shows), is_sent, "{query} {test}");
            }
        }
    }
}

#[test]
fn the_names_that_the_first_release_left_free_can_be_registered() {
    for name in ["time_for_cast", "num_nonnulls"] {
        Functions::new().register_scalar(name, &[], SqlType::Int, |_| Ok(Value::Null)).unwrap();
    }
}

/// Keeps the arguments of the last launch.
#[derive(Default)]
struct Grid {
    job: Mutex<Option<Json>>,
    has_older_peers: AtomicBool,
    random: AtomicU64,
}

#[async_trait::async_trait]
impl Host for Grid {
    fn now_ms(&self) -> u64 {
        0
    }

    fn random(&self) -> u64 {
        self.random.fetch_add(1, Relaxed)
    }

    async fn objects(&self) -> Result<BTreeMap<String, String>> {
        Ok(BTreeMap::new())
    }

    async fn launch(&self, _: &str, arguments: Json) -> Result<()> {
        *self.job.lock() = Some(arguments);
        Ok(())
    }

    fn has_older_peers(&self) -> bool {
        self.has_older_peers.load(Relaxed)
    }

    fn job_arguments(&self, _: &str) -> Option<Json> {
        self.job.lock().clone()
    }

    fn lease(&self, _: &str) -> Result<Lease> {
        unreachable!()
    }

    fn partitions(&self) -> Result<Vec<(u16, u16)>> {
        unreachable!()
    }

    async fn replace_object(&self, _: &str, _: Option<&str>, _: Option<&str>) -> Result<()> {
        unreachable!()
    }

    async fn restore(&self, _: &str, _: Json, _: &str, _: bool) -> Result<()> {
        unreachable!()
    }

    async fn jobs(&self) -> Result<Vec<Job>> {
        Ok(Vec::new())
    }

    async fn finished(&self, _: &str) -> Result<()> {
        unreachable!()
    }

    async fn cancel(&self, _: &str) -> Result<()> {
        unreachable!()
    }

    async fn savepoint(&self, _: &str, _: Option<&str>, _: bool) -> Result<String> {
        unreachable!()
    }

    async fn poll(&self, _: &str, _: &str, _: Option<Bytes>) -> Result<Outputs> {
        unreachable!()
    }

    async fn acknowledge(&self, _: &str, _: &str, _: Bytes) -> Result<()> {
        unreachable!()
    }

    async fn maps(&self) -> Result<Vec<MapInfo>> {
        Ok(vec![MapInfo { name: "m".to_owned(), codec: keystead_stream::MapCodec::Json }])
    }

    async fn drop_map(&self, _: &str) -> Result<()> {
        unreachable!()
    }

    async fn get(&self, _: &Source, _: Bytes) -> Result<Option<Entry>> {
        unreachable!()
    }

    async fn scan(&self, _: &Source, _: Option<Bytes>, _: usize) -> Result<Entries> {
        unreachable!()
    }

    async fn step(&self, _: (u16, u16), _: Bytes, _: Option<Bytes>) -> Result<(Bytes, Option<Bytes>)> {
        unreachable!()
    }

    async fn system_table(&self, _: &str) -> Result<(Vec<Column>, Vec<Row>)> {
        unreachable!()
    }
}

struct Admin;

#[async_trait::async_trait]
impl Caller for Admin {
    fn check(&self, _: Role, _: &Resource) -> Result<()> {
        Ok(())
    }

    fn allows(&self, _: Role, _: &Resource) -> bool {
        true
    }

    async fn revoked(&self) -> Error {
        std::future::pending().await
    }

    fn audit(&self, _: &str, _: &str, _: Result<(), &Error>) {}
}
