//! Real drivers read the tables of `schema.sql` and their metadata. The programs in this folder check the answers.

use super::super::{one_peer, run};
use tokio::process::Command;

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/integration/pipeline_runtime/sql/postgres");

/// Runs a program with a peer's port and then `rest` as its last arguments. Returns its output.
async fn against_peer(program: &mut Command, rest: &[&str]) -> String {
    let (grid, client) = one_peer(|builder| builder.postgres("127.0.0.1:0")).await;
    run(&client, include_str!("schema.sql")).await;
    let address = grid.postgres_address().expect("enabled").to_string();
    let port = address.rsplit(':').next().expect("a port");
    let output = program.arg(port).args(rest).current_dir(FOLDER).output().await.expect("runs");
    assert!(output.status.success(), "{program:?}: {}", String::from_utf8_lossy(&output.stderr));
    grid.shutdown().await;
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn psql_prints_what_it_prints_for_postgresql() {
    if !keystead_testkit::require("psql", Command::new("psql").arg("--version").output().await.is_ok()) {
        return;
    }
    let options = ["-XAq", "-f", "psql.sql", "-h", "127.0.0.1", "-U", "me", "-d", "keystead", "-p"];
    let (printed, expected) = (against_peer(Command::new("psql").args(options), &[]).await, include_str!("psql.out"));
    assert_eq!(printed.lines().zip(expected.lines()).find(|(printed, expected)| printed != expected), None);
    assert_eq!(printed, expected);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the drivers of four languages: .ci/nightly postgres-clients"]
async fn drivers_reflect_bind_and_read() {
    let installed = std::env::var("KEYSTEAD_POSTGRES_DRIVERS").unwrap_or_default();
    if !keystead_testkit::require("postgres-drivers", !installed.is_empty()) {
        return;
    }
    let path = |rest: &str| format!("{installed}/{rest}");
    let checks = ["sqlalchemy", "asyncpg", "duckdb", "copy", "limits", "rollback", "catalogue", "shadowing"];
    against_peer(Command::new(path("bin/python")).arg("python_clients.py"), &checks).await;
    against_peer(Command::new("java").args(["-cp", &path("jars/*"), "Jdbc.java"]), &[]).await;
    against_peer(Command::new("node").arg("node_postgres.js").env("NODE_PATH", path("node_modules")), &[]).await;
    against_peer(&mut Command::new(path("bin/pgx")), &[]).await;
}

/// Runs a Python program, made from a peer's Postgres and Redis addresses. Returns the peer unless it was skipped.
async fn with_both_protocols(program: impl Fn(&str, &str) -> String) -> Option<keystead::Grid> {
    let python = std::env::var("KEYSTEAD_PYTHON").unwrap_or_else(|_| "python3".to_owned());
    let import = Command::new(&python).args(["-c", "import psycopg, redis"]).output().await;
    keystead_testkit::require("psycopg", import.is_ok_and(|import| import.status.success())).then_some(())?;
    let (grid, _) = one_peer(|builder| builder.postgres("127.0.0.1:0").redis("127.0.0.1:0")).await;
    let (postgres, redis) =
        (grid.postgres_address().expect("enabled").to_string(), grid.redis_address().expect("enabled"));
    let urls = [format!("postgres://me@{postgres}/keystead"), format!("redis://{redis}")];
    let output = Command::new(python).args(["-c", &program(&postgres, redis)]).args(urls).output().await.expect("runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Some(grid)
}

#[tokio::test(flavor = "multi_thread")]
async fn psycopg_copies_and_counts_rows_that_redis_clients_read_as_hashes() {
    let Some(grid) = with_both_protocols(|_, _| include_str!("writes.py").to_owned()).await else { return };
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn psycopg_reads_and_follows_the_table_of_a_redis_stream() {
    let Some(grid) = with_both_protocols(|_, _| include_str!("feeds.py").to_owned()).await else { return };
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_tutorial_gives_the_results_on_its_page() {
    let blocks = include_str!("../../../../../docs/TUTORIAL.md").split("```");
    let program: String = blocks.filter_map(|block| block.strip_prefix("python")).collect();
    let placed =
        |postgres: &str, redis: &str| program.replace("127.0.0.1:7403", postgres).replace("127.0.0.1:7404", redis);
    let Some(grid) = with_both_protocols(placed).await else { return };
    let mut get = Command::new(env!("CARGO_BIN_EXE_keystead"));
    get.args(["get", "features", "c1", "--timeout", "60", "--endpoint"]).arg(grid.address());
    let output = get.output().await.expect("runs");
    assert!(String::from_utf8_lossy(&output.stdout).contains("\"largest\":80.00"), "{output:?}");
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn psycopg_commits_and_rolls_back_and_conflicts_are_refused() {
    let Some(grid) = with_both_protocols(|_, _| include_str!("transactions.py").to_owned()).await else { return };
    grid.shutdown().await;
}
