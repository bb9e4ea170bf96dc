//! Transactions across maps and partitions, from Rust. The simulator's scenario `transactions` adds faults.

use crate::common::{TIMEOUT, until};
use futures::future::try_join_all;
use keystead::Grid;
use keystead::client::{BatchOutcome, Client, TransactionContext, TypedMap};
use keystead::compute::{TaskContext, TaskError};
use keystead::error::{Code, Error};
use keystead::types::{Condition, Eviction, KeyCodec, MapOptions, MapSpec, Value, ValueCodec};
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

/// Moves all entries of the task's slot to the keys that their values name, and counts them there.
fn hand_out(context: &mut TaskContext<'_>, fails: bool) -> Result<usize, TaskError> {
    let entries = context.scan("outbox", b"", 100)?;
    for (key, target) in &entries {
        context.delete("outbox", key)?;
        context.update("inbox", &target.data, |count: Option<i64>| Some(count.unwrap_or(0) + 1))?;
    }
    if fails { Err(TaskError::new("asked", "the caller wants it to fail")) } else { Ok(entries.len()) }
}

async fn start() -> (Grid, Client) {
    let builder = Grid::builder().listen("127.0.0.1:0").memory().partitions(4);
    let grid = builder.task("hand-out", hand_out).start().await.unwrap();
    grid.wait_ready(TIMEOUT).await.unwrap();
    let client = grid.client().await.unwrap();
    for map in ["m", "pair", "outbox"] {
        client.create_map(map, KeyCodec::Utf8, ValueCodec::Utf8, 0).await.unwrap();
    }
    (grid, client)
}

async fn size(client: &Client, map: &str) -> u64 {
    client.size(map).await.unwrap().entries
}

#[tokio::test]
async fn concurrent_closures_keep_the_sum_and_a_failed_one_writes_nothing() {
    let (grid, client) = start().await;
    let accounts = &TypedMap::<i64, i64>::open(client.clone(), "accounts").await.unwrap();
    let sum = |transaction: TransactionContext| async move {
        let transaction = &transaction;
        let balances =
            try_join_all((0..8).map(|account| async move { accounts.get_in(transaction, &account).await })).await?;
        Ok(balances.into_iter().flatten().sum::<i64>())
    };
    let transfer = async |number: i64| {
        let body = |transaction: TransactionContext| async move {
            for (account, change) in [(number % 8, -number), ((3 * number + 1) % 8, number)] {
                let balance = accounts.get_in(&transaction, &account).await?.unwrap_or(0);
                accounts.put_in(&transaction, &account, &(balance + change))?;
            }
            if number == 5 { Err(Error::new(Code::TaskFailed, "refused")) } else { Ok(()) }
        };
        assert_eq!(client.atomically(body).await.is_err(), number == 5);
        client.atomically(sum).await
    };
    assert_eq!(try_join_all((0..16).map(transfer)).await.unwrap(), [0; 16]);
    // Account 0 gives 0 and 8, and would get 5 and 13.
    assert_eq!(accounts.get(&0).await.unwrap(), Some(5));
    grid.shutdown().await;
}

#[tokio::test]
async fn closures_of_one_client_take_turns_at_a_hot_entry() {
    let (grid, client) = start().await;
    let counters = &TypedMap::<i64, i64>::open(client.clone(), "counters").await.unwrap();
    let runs = &AtomicU32::new(0);
    let count = |transaction: TransactionContext| async move {
        runs.fetch_add(1, Relaxed);
        let count = counters.get_in(&transaction, &0).await?.unwrap_or(0);
        counters.put_in(&transaction, &0, &(count + 1))
    };
    try_join_all((0..32).map(|_| client.atomically(count))).await.unwrap();
    assert_eq!(counters.get(&0).await.unwrap(), Some(32));
    // The first to get its turn may still lose to a first run.
    assert!(runs.load(Relaxed) <= 2 * 32 + 1, "{runs:?} runs");
    grid.shutdown().await;
}

#[tokio::test]
async fn an_error_that_stems_from_reads_of_two_moments_is_not_returned() {
    let (grid, client) = start().await;
    let (client, runs) = (&client, &AtomicU32::new(0));
    let add =
        async || client.atomic_batch().increment("pair", "a", 1).increment("pair", "b", 1).commit().await.map(drop);
    add().await.unwrap();
    let compare = |transaction: TransactionContext| async move {
        let first = transaction.get("pair", "a").await?.map(|entry| entry.value);
        if runs.fetch_add(1, Relaxed) == 0 {
            add().await?;
        }
        let second = transaction.get("pair", "b").await?.map(|entry| entry.value);
        if first == second { Ok(first) } else { Err(Error::internal("they differ")) }
    };
    assert_eq!((client.atomically(compare).await, runs.load(Relaxed)), (Ok(Some(Value::utf8("2"))), 2));
    grid.shutdown().await;
}

#[tokio::test]
async fn a_batch_is_all_or_nothing_whichever_partition_objects() {
    let (grid, client) = start().await;
    let keys = || (0..16).map(|number| format!("k{number}"));
    let filling = |map| keys().fold(client.atomic_batch(), |batch, key| batch.put(map, key, Value::utf8("v")));
    let refused = filling("m").check("m", "k9", Condition::Present).commit().await.unwrap();
    assert_eq!(refused, BatchOutcome::Refused { item: 16, present: None });
    assert_eq!(filling("m").increment("m", "k3", 1).commit().await.unwrap_err().code, Code::WrongCodec);
    assert_eq!(filling("m").get("missing", "k").commit().await.unwrap_err().code, Code::NoSuchMap);
    assert_eq!(filling("m").get("bank/transactions", "k").commit().await.unwrap_err().code, Code::InvalidName);
    let large = keys().fold(client.atomic_batch(), |batch, key| batch.put("m", key, Value::utf8("x".repeat(100_000))));
    assert_eq!(large.commit().await.unwrap_err().code, Code::TooLarge);
    assert_eq!(size(&client, "m").await, 0);

    // Each partition has room for two entries.
    for (name, eviction) in [("full", Eviction::None), ("evicting", Eviction::Lru)] {
        let options = Some(MapOptions { max_entries: 8, eviction, ..MapOptions::default() });
        client
            .create_map_as(&MapSpec { options, ..MapSpec::new(name, KeyCodec::Utf8, ValueCodec::Utf8) })
            .await
            .unwrap();
    }
    assert_eq!(filling("full").commit().await.unwrap_err().code, Code::MapFull);
    assert_eq!(size(&client, "full").await, 0);
    for key in keys() {
        let pair = client.atomic_batch().put("m", "home", Value::utf8("v")).put("evicting", &key, Value::utf8("v"));
        assert_eq!(pair.commit().await.unwrap(), BatchOutcome::Committed(vec![None, None]));
        assert!(client.get("evicting", key).await.unwrap().is_some());
    }
    assert!(size(&client, "evicting").await <= 8);

    let brief = Duration::from_millis(50);
    let expiring =
        keys().fold(client.atomic_batch(), |batch, key| batch.put_with_ttl("m", key, Value::utf8("v"), brief));
    assert!(matches!(expiring.commit().await.unwrap(), BatchOutcome::Committed(_)));
    until("the expiry", async || size(&client, "m").await == 1).await;
    grid.shutdown().await;
}

#[tokio::test]
async fn a_task_may_use_the_slots_of_its_further_keys_and_no_others() {
    let (grid, client) = start().await;
    client.create_map("inbox", KeyCodec::Utf8, ValueCodec::I64, 0).await.unwrap();
    for (number, target) in ["a", "b", "a", "{b}2", "c"].into_iter().enumerate() {
        client.put("outbox", format!("{{o}}{number}"), Value::utf8(target)).await.unwrap();
    }
    let named = [("inbox", "a"), ("inbox", "b"), ("inbox", "c")];
    let run = async |further, fails: bool| client.submit_with_keys::<_, usize>("hand-out", "o", further, &fails).await;
    assert_eq!(run(&named[..2], false).await.unwrap_err().code, Code::TaskOutsideSlot);
    assert_eq!(run(&named, true).await.unwrap_err().code, Code::TaskFailed);
    assert_eq!((size(&client, "outbox").await, size(&client, "inbox").await), (5, 0));
    assert_eq!(run(&named, false).await, Ok(5));
    assert_eq!((size(&client, "outbox").await, size(&client, "inbox").await), (0, 4));
    assert_eq!(client.get("inbox", "a").await.unwrap().unwrap().value.data, Value::i64(2).data);
    grid.shutdown().await;
}
