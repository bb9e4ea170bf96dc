//! What a session launches for an insert into a map without a primary key, and what it sends to partitions.

use crate::session::job::{self, SavedPlan};
use crate::session::{
    Caller, DEFAULT_MEMORY_BYTES, Engine, Entries, Entry, Error, Host, Job, Lease, MapInfo, Outputs, Reply, Request,
    Resource, Result, Role, Source,
};
use bytes::Bytes;
use futures::TryStreamExt;
use keystead_sql_types::data::{Column, Row, SqlType, Value};
use keystead_sql_types::functions::Functions;
use keystead_stream::ErrorPolicy;
use keystead_stream::engine::savepoint::Metadata;
use parking_lot::Mutex;
use serde_json::Value as Json;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Runs the insert as the job `load`. Returns its arguments.
async fn launch(grid: &Arc<Grid>) -> Json {
    let script = "CREATE TEMPORARY TABLE s (n INT) WITH ('connector' = 'datagen');
        CREATE TEMPORARY TABLE m (n INT) WITH ('connector' = 'keystead');
        SET 'pipeline.name' = 'load'; INSERT INTO m SELECT * FROM s";
    run(grid, script).await.unwrap();
    grid.job.lock().clone().unwrap()
}

async fn run(grid: &Arc<Grid>, script: &str) -> Result<Vec<Reply>> {
    let engine = Engine::new(grid.clone(), Functions::default(), DEFAULT_MEMORY_BYTES);
    let request = Request { script: script.to_owned(), ..Request::default() };
    engine.run(request, Arc::new(Admin)).unwrap().try_collect().await
}

#[tokio::test]
async fn a_repeated_launch_has_the_same_plan_and_a_later_job_of_that_name_has_another() {
    let grid = Arc::new(Grid::default());
    let first = launch(&grid).await;
    assert_eq!(launch(&grid).await, first);
    grid.job.lock().take();
    assert_ne!(launch(&grid).await, first);
}

/// The saved plan is another statement's, as if another optimizer had made it.
#[tokio::test]
async fn an_unchanged_job_runs_its_saved_plan_and_a_changed_one_is_planned() {
    let script = |condition: &str| {
        format!(
            "CREATE TEMPORARY TABLE s (n INT) WITH ('connector' = 'datagen');
             CREATE TEMPORARY TABLE o (n INT) WITH ('connector' = 'blackhole');
             INSERT INTO o SELECT n FROM s WHERE {condition}"
        )
    };
    let grid = Arc::new(Grid::default());
    let launch = async |script: String| {
        run(&grid, &script).await.unwrap();
        grid.job.lock().take().unwrap()
    };
    let mut saved = launch(script("n >= 2")).await;
    saved["secret_fingerprint"] = launch(script("n > 1")).await["secret_fingerprint"].take();
    let graph = job::factory(Functions::default())(&saved).unwrap().graph().clone();
    let metadata = Metadata { kind: job::KIND.to_owned(), arguments: saved.to_string(), graph, ..Metadata::default() };
    *grid.savepoint.lock() = Some(metadata);

    let restore = async |script: String| {
        let arguments = launch(format!("SET 'execution.state-recovery.path' = 'unused'; {script}")).await;
        SavedPlan::read(&arguments).unwrap().plan
    };
    let saved = SavedPlan::read(&saved).unwrap().plan;
    assert_eq!(restore(script("n > 1")).await, saved);
    let lenient = restore(format!("SET 'pipeline.on-error' = 'dead-letter'; {}", script("n > 1"))).await;
    assert_eq!((&lenient.nodes, lenient.on_error), (&saved.nodes, ErrorPolicy::DeadLetter));
    assert!(keystead_sql_streaming::plan::explain(&restore(script("n > 3")).await).contains("n > 3"));
}

#[tokio::test]
async fn a_batch_query_has_the_partitions_evaluate_any_function() {
    let grid = Arc::new(Grid::default());
    let table = "CREATE TEMPORARY TABLE m (n INT, s STRING, d DATE) WITH ('connector' = 'keystead')";
    let tests = "PRINTF(s) = s; d + n > d; REGEXP(s, s); REGEXP(s, 'a(?=b)'); JSON_EXISTS(s, s); UPPER(s) = s;
        CAST(s AS TIME(3)) IS NULL";
    for test in tests.split(';') {
        for (query, work) in [("n FROM m WHERE", "filters there"), ("COUNT(*) FROM m GROUP BY", "aggregates there")] {
            let replies = run(&grid, &format!("{table}; EXPLAIN SELECT {query} {test}")).await.unwrap();
            let shows = |it: &Reply| matches!(it, Reply::Rows(rows) if rows.iter().any(|row| row.1.contains(work)));
            assert!(replies.iter().any(shows), "{query} {test}");
        }
    }
}

#[test]
fn a_users_function_can_take_the_name_of_one_that_gives_way() {
    for name in ["time_for_cast", "num_nonnulls"] {
        Functions::new().register_scalar(name, &[], SqlType::Int, |_| Ok(Value::Null)).unwrap();
    }
}

/// Keeps the arguments of the last launch.
#[derive(Default)]
struct Grid {
    job: Mutex<Option<Json>>,
    savepoint: Mutex<Option<Metadata>>,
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

    async fn restore(&self, _: &str, arguments: Json, _: &str, _: bool) -> Result<()> {
        *self.job.lock() = Some(arguments);
        Ok(())
    }

    async fn saved(&self, _: &str) -> Result<Option<Metadata>> {
        Ok(self.savepoint.lock().clone())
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
