//! Blocks in scripts, atomic statements, and snapshots under faults. `postgres/transactions.py` interleaves sessions.

use super::super::peers::Peers;
use super::{one_peer, refusal, rows, run};
use futures::TryStreamExt;
use keystead::Client;
use keystead::error::{Code, Error, Result};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

const ACCOUNTS: i64 = 64;
const SUM: &str = "SELECT COUNT(*), SUM(balance) FROM accounts";

async fn open_accounts(client: &Client) {
    let values = Vec::from_iter((0..ACCOUNTS).map(|id| format!("({id}, 0)"))).join(", ");
    run(
        client,
        &format!("CREATE TABLE accounts (id INT PRIMARY KEY, balance BIGINT); INSERT INTO accounts VALUES {values}"),
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_script_commits_its_block_or_nothing() {
    let (grid, client) = one_peer(|builder| builder).await;
    open_accounts(&client).await;
    let add = |amount| format!("UPDATE accounts SET balance = balance + {amount} WHERE id < 10");
    let script =
        format!("BEGIN; {}; SAVEPOINT a; {}; ROLLBACK TO a; COMMIT; BEGIN; {}; ROLLBACK", add(1), add(2), add(4));
    run(&client, &script).await;
    for (script, expected) in [
        (format!("BEGIN; {}; INSERT INTO accounts VALUES (1, 1); COMMIT", add(8)), "duplicate key"),
        (format!("{}; BEGIN; {}", add(16), add(32)), "ends inside a transaction"),
        (format!("BEGIN READ ONLY; {}; COMMIT", add(64)), "read-only"),
        (format!("BEGIN; {}; COMMIT now", add(128)), "syntax error"),
        ("COMMIT".to_owned(), "in one script"),
    ] {
        let error = refusal(&client, &script).await;
        assert!(error.contains(expected), "{script}: {error}");
    }
    assert_eq!(rows::<(i64, i64)>(&client, SUM).await, [(ACCOUNTS, 10)]);
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn of_two_racing_inserts_with_a_common_key_one_is_written_whole() {
    let (grid, client) = one_peer(|builder| builder).await;
    run(&client, "CREATE TABLE t (id INT PRIMARY KEY, writer INT)").await;
    for round in 0..20 {
        let insert = async |writer: i32| {
            let ids = (1..20).map(|id| 100 * round + 20 * writer + id).chain([100 * round]);
            let values = Vec::from_iter(ids.map(|id| format!("({id}, {writer})"))).join(", ");
            client.sql(&format!("INSERT INTO t VALUES {values}")).await.is_ok()
        };
        let (first, second) = tokio::join!(insert(0), insert(1));
        assert_ne!(first, second);
    }
    assert_eq!(rows::<(i64,)>(&client, "SELECT COUNT(*) FROM t").await, [(400,)]);
    grid.shutdown().await;
}

async fn sum_in_sql(client: &Client) -> Result<(i64, i64)> {
    let mut begun =
        client.sql_session().script(&format!("BEGIN ISOLATION LEVEL REPEATABLE READ; {SUM}; COMMIT"), &[]).await?;
    let query = begun.take().expect("BEGIN").next_statement().await?;
    Ok(query.expect("the query").collect().await?[0])
}

async fn sum_in_scan(client: &Client) -> Result<(i64, i64)> {
    let entries: Vec<_> = client.scan_snapshot(&["accounts"], "").await?.try_collect().await?;
    let row = |data: &[u8]| serde_json::from_slice::<serde_json::Value>(data).expect("JSON");
    Ok((
        entries.len() as i64,
        entries.iter().map(|(.., it)| row(&it.value.data)["balance"].as_i64().expect("set")).sum(),
    ))
}

#[tokio::test(flavor = "multi_thread")]
async fn sums_are_constant_in_snapshots_while_peers_die_and_join() {
    let (mut peers, folder) = (Peers::start(3, |builder| builder).await, tempfile::tempdir().expect("a directory"));
    let (client, transfers, is_done) = (&peers.client().await, &AtomicUsize::new(0), &AtomicBool::new(false));
    let url = |stage| format!("{}/{stage}", folder.path().display());
    open_accounts(client).await;
    let transfer = async |mut from: i64| {
        while !is_done.load(Relaxed) {
            from = (from * 5 + 3) % ACCOUNTS;
            let change = |id, sign| format!("UPDATE accounts SET balance = balance {sign} 7 WHERE id = {id}");
            let script = format!("BEGIN; {}; {}; COMMIT", change(from, '-'), change((from + 31) % ACCOUNTS, '+'));
            // Conflicts and faults refuse some.
            transfers.fetch_add(client.sql(&script).await.is_ok().into(), Relaxed);
        }
    };
    let check = async {
        for stage in 0..3 {
            match stage {
                1 => peers.kill(0),
                2 => peers.add(|builder| builder).await,
                _ => {}
            }
            let (mut sums, goal) = (0, transfers.load(Relaxed) + 40);
            while sums < 20 || transfers.load(Relaxed) < goal {
                for sum in [sum_in_sql(client).await, sum_in_scan(client).await].into_iter().flatten() {
                    assert_eq!(sum, (ACCOUNTS, 0), "stage {stage}");
                    sums += 1;
                }
            }
            client.backups().create_from_snapshot(&url(stage)).await.expect("saved");
        }
        is_done.store(true, Relaxed);
    };
    let writers = futures::future::join_all((0..6).map(transfer));
    keystead::clock::timeout(4 * crate::common::TIMEOUT, async { tokio::join!(writers, check) }).await.expect("ends");
    for stage in 0..3 {
        let (grid, client) = one_peer(|builder| builder).await;
        client.backups().restore(&url(stage)).await.expect("restored");
        assert_eq!(rows::<(i64, i64)>(&client, SUM).await, [(ACCOUNTS, 0)], "the backup of stage {stage}");
        grid.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_block_that_only_reads_goes_on_while_partitions_split_and_merge() {
    let ((grid, client), is_done) = (one_peer(|builder| builder).await, AtomicBool::new(false));
    open_accounts(&client).await;
    run(&client, "CREATE INDEX ON accounts (balance)").await;
    let read = async |filter: &str| {
        while !is_done.load(Relaxed) {
            let script = format!("BEGIN; {SUM} {filter}; COMMIT");
            let mut begun = client.sql_session().script(&script, &[]).await.unwrap();
            let query = begun.take().expect("BEGIN").next_statement().await.unwrap().expect("the query");
            assert_eq!(query.collect::<(i64, i64)>().await.unwrap(), [(ACCOUNTS, 0)]);
        }
    };
    let change = async {
        for count in [2, 8, 4, 1] {
            client.set_partitions(count).await.unwrap();
            let has_count = async || client.partitions().await.is_ok_and(|all| all.len() == count as usize);
            crate::common::until("the count is reached", has_count).await;
        }
        is_done.store(true, Relaxed);
    };
    tokio::join!(read(""), read(""), read("WHERE balance = 0"), read("WHERE balance = 0"), change);
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_a_stopping_peer_calls_refused_is_not_stored() {
    const WRITERS: usize = 32;
    let peers = Peers::start(3, |builder| builder).await;
    let (client, next) = (&peers.grid(0).client().await.expect("connects"), &AtomicUsize::new(0));
    run(client, "CREATE TABLE t (id INT PRIMARY KEY)").await;
    let write_until_error = async |writer: usize| loop {
        let id = next.fetch_add(1, Relaxed);
        let insert = format!("INSERT INTO t VALUES ({id})");
        let script = if writer.is_multiple_of(2) { insert } else { format!("BEGIN; {insert}; COMMIT") };
        if let Err(error) = async { client.sql(&script).await?.collect::<serde_json::Value>().await }.await {
            return (id, error);
        }
        // The client may have moved to a peer that goes on.
        if id > 2_000 {
            return (id, Error::new(Code::OutcomeUnknown, "not refused"));
        }
    };
    let stop = async {
        while next.load(Relaxed) < 4 * WRITERS {
            keystead::clock::sleep(std::time::Duration::from_millis(10)).await;
        }
        // The writes in flight cannot commit before the peer has stopped.
        let frozen = [peers.freeze(1), peers.freeze(2)];
        peers.grid(0).node().shutdown().await;
        drop(frozen);
    };
    let (ends, ()) = tokio::join!(futures::future::join_all((0..WRITERS).map(write_until_error)), stop);
    let survivor = peers.grid(1).client().await.expect("connects");
    let stored = rows::<(usize,)>(&survivor, "SELECT id FROM t").await;
    for (id, error) in ends {
        assert!(error.code != Code::ShuttingDown || !stored.contains(&(id,)), "{id} is stored after: {error}");
    }
}
