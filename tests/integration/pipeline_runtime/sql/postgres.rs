//! The Postgres wire protocol, with real psql and psycopg. A test is skipped with a message if its client is missing.

mod drivers;

use super::{TICKS, numbers, one_peer, pipelines, run};
use crate::common::until;
use keystead::Grid;
use keystead::error::Code;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::process::Command;

const STOCK: &str =
    "CREATE TABLE stock (item STRING PRIMARY KEY NOT ENFORCED, pieces INT, price DECIMAL(8, 2), seen TIMESTAMP(3))
    WITH ('connector' = 'keystead');";

/// A peer with a few tables, and its URL.
async fn server() -> (Grid, keystead::Client, String) {
    let (grid, client) = one_peer(|builder| builder.postgres("127.0.0.1:0")).await;
    run(&client, &format!("{}{TICKS}{STOCK}", numbers(4))).await;
    let url = format!("postgres://anyone@{}/keystead", grid.postgres_address().expect("enabled"));
    (grid, client, url)
}

#[tokio::test(flavor = "multi_thread")]
async fn psql_lists_describes_and_queries() {
    if !keystead_testkit::require("psql", Command::new("psql").arg("--version").output().await.is_ok()) {
        return;
    }
    let (grid, _, url) = server().await;
    grid.map::<str, i64>("counts").await.expect("a map").put("a", &1).await.expect("written");
    let psql = async |command: &str| {
        let output = Command::new("psql").args(["-X", "-A", "-t", "-c", command, &url]).output().await.expect("runs");
        String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr)
    };
    let cases: [(&str, &[&str]); 9] = [
        ("SELECT version()", &["PostgreSQL 15"]),
        ("INSERT INTO stock VALUES ('mug', 3, 9.50, TIMESTAMP '2025-03-03 08:00:00.250')", &["INSERT 0 1\n"]),
        ("SELECT * FROM stock; SELECT \"__value\" FROM counts", &["mug|3|9.50|2025-03-03 08:00:00.25", "\n1\n"]),
        ("SELECT SUM(id), ARRAY[1, 2] FROM numbers", &["10|{1,2}\n"]),
        ("CREATE VIEW cheap AS SELECT item FROM stock", &["CREATE VIEW\n"]),
        ("\\dt", &["public|counts|table|", "public|stock|table|"]),
        ("\\d", &["public|cheap|view|", "public|ticks|table|"]),
        ("\\d stock", &["item|text||not null|", "pieces|integer|||", "price|numeric", "seen|timestamp"]),
        ("SELECT peices FROM stock", &["ERROR:", "line 1", "pieces"]),
    ];
    for (command, parts) in cases {
        let said = psql(command).await;
        assert!(parts.iter().all(|part| said.contains(part)), "{command}: {said}");
        assert_eq!(said.contains("ERROR"), parts[0] == "ERROR:", "{command}: {said}");
    }
    grid.shutdown().await;
}

/// Sends a startup message. Returns the socket, and the answer up to the first `ReadyForQuery` or the end.
async fn connect(grid: &Grid, user: &str, database: &str) -> (TcpStream, String) {
    let mut socket = TcpStream::connect(grid.postgres_address().expect("enabled")).await.expect("connects");
    let body = format!("\0\x03\0\0user\0{user}\0database\0{database}\0\0");
    socket.write_u32(body.len() as u32 + 4).await.expect("sent");
    socket.write_all(body.as_bytes()).await.expect("sent");
    let mut answer = Vec::new();
    while !answer.ends_with(b"Z\0\0\0\x05I") && socket.read_buf(&mut answer).await.expect("an answer") > 0 {}
    (socket, String::from_utf8_lossy(&answer).into_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_to_another_database_is_refused() {
    let (grid, client) = one_peer(|builder| builder.postgres("127.0.0.1:0")).await;
    run(&client, "CREATE DATABASE shop").await;
    for (user, database, expected) in [
        ("me", "keystead", "server_version"),
        ("me", "postgres", "server_version"),
        ("me", "me", "server_version"),
        ("me", "missing", "3D000"),
        ("me", "shop", "3D000"),
        ("shop", "shop", "3D000"),
    ] {
        let (_, answer) = connect(&grid, user, database).await;
        assert!(answer.contains(expected), "{user} in {database}: {answer:?}");
    }
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_connections_lock_nobody_out() {
    let (grid, client) = one_peer(|builder| builder.postgres("127.0.0.1:0")).await;
    let mut idle = Vec::new();
    for _ in 0..140 {
        let (mut socket, answer) = connect(&grid, "me", "keystead").await;
        assert!(answer.contains("server_version"), "{answer:?}");
        // Each has run a statement, whose place must be free again.
        socket.write_all(b"Q\0\0\0\x0dSHOW jit\0").await.expect("sent");
        assert_eq!(socket.read_u8().await.expect("an answer"), b'T');
        idle.push(socket);
    }
    run(&client, "CREATE DATABASE shop").await;
    drop(idle);
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn psycopg_binds_prepares_streams_and_cancels() {
    let python = std::env::var("KEYSTEAD_PYTHON").unwrap_or_else(|_| "python3".to_owned());
    let import = Command::new(&python).args(["-c", "import psycopg"]).output().await;
    if !keystead_testkit::require("psycopg", import.is_ok_and(|import| import.status.success())) {
        return;
    }
    let (grid, client, url) = server().await;
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/integration/pipeline_runtime/sql/psycopg_client.py");
    let output = Command::new(python).args([script, &url]).output().await.expect("runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    until("the abandoned queries are cancelled", async || pipelines(&client).await.is_empty()).await;
    grid.shutdown().await;
}

#[tokio::test]
async fn a_listener_off_loopback_needs_insecure() {
    let refused =
        Grid::builder().listen("127.0.0.1:0").memory().postgres("0.0.0.0:0").start().await.err().expect("refused");
    assert_eq!((refused.code, refused.place.as_str()), (Code::PublicAddress, "option postgres"));
}
