//! SQL beside a task that runs on with a lock on its slot.

use super::{one_peer, rows, run};
use crate::common::until;
use keystead::clock::sleep;
use keystead::types::{KeyCodec, Value, ValueCodec};
use keystead::{Client, Grid, TaskContext, TaskError};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

#[derive(Default)]
struct Gate {
    is_reached: AtomicBool,
    is_open: AtomicBool,
}

fn person() -> Value {
    Value { codec: ValueCodec::Json, ..Value::utf8(r#"{"city":"Oslo"}"#) }
}

/// A peer with the task `renew`, which writes the entry `ann` once the gate is open.
async fn start() -> (Grid, Client, Arc<Gate>) {
    let gate = Arc::new(Gate::default());
    let shared = gate.clone();
    let renew = move |context: &mut TaskContext<'_>, (): ()| -> Result<(), TaskError> {
        shared.is_reached.store(true, SeqCst);
        while !shared.is_open.load(SeqCst) {
            std::thread::park_timeout(Duration::from_millis(1));
        }
        Ok(context.put_value("people", b"ann", person())?)
    };
    let (grid, client) = one_peer(|builder| builder.partitions(1).task("renew", renew)).await;
    client.create_map("people", KeyCodec::Utf8, ValueCodec::Json, 0).await.unwrap();
    (grid, client, gate)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_that_has_scanned_a_table_does_not_wait_for_it() {
    let (grid, client, gate) = start().await;
    run(&client, "CREATE TABLE t (id INT PRIMARY KEY, n BIGINT); INSERT INTO t VALUES (1, 0)").await;
    let commit = async {
        until("the task", async || gate.is_reached.load(SeqCst)).await;
        run(
            &client,
            "BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT SUM(n) FROM t; UPDATE t SET n = 1 WHERE id = 1; COMMIT",
        )
        .await;
        gate.is_open.store(true, SeqCst);
    };
    tokio::join!(client.submit::<_, ()>("renew", "ann", &()), commit).0.unwrap();
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_index_has_an_entry_that_expired_during_its_build_and_was_renewed() {
    let (grid, client, gate) = start().await;
    let columns = "id STRING PRIMARY KEY NOT ENFORCED, city STRING";
    run(&client, &format!("CREATE TABLE p ({columns}) WITH ('connector' = 'keystead', 'map' = 'people')")).await;
    client.put_with_ttl("people", "ann", person(), Duration::from_millis(300)).await.unwrap();
    let index = async {
        sleep(Duration::from_millis(400)).await;
        run(&client, "CREATE INDEX ON p (city)").await;
    };
    let open = async {
        sleep(Duration::from_secs(2)).await;
        gate.is_open.store(true, SeqCst);
    };
    tokio::join!(client.submit::<_, ()>("renew", "ann", &()), index, open).0.unwrap();
    assert_eq!(rows::<(String,)>(&client, "SELECT id FROM p WHERE city = 'Oslo'").await, [("ann".to_owned(),)]);
    grid.shutdown().await;
}
