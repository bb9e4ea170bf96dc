//! The loads `transfer` and `increments`: transactions between two accounts, whose sum stays 0.

use super::{PRELOAD, key};
use crate::client::{Client, TransactionContext};
use crate::error::{Error, Result};
use crate::types::{KeyCodec, StoredValue, Value, ValueCodec};
use futures::TryStreamExt;

const MAP: &str = "bench-accounts";

fn balance(entry: Option<StoredValue>) -> i64 {
    entry.and_then(|entry| entry.value.data[..].try_into().ok()).map_or(0, i64::from_le_bytes)
}

pub(super) async fn open_accounts(client: &Client, count: u64) -> Result<()> {
    client.create_map(MAP, KeyCodec::Utf8, ValueCodec::I64, 0).await?;
    client.clear(MAP).await?;
    for first in (0..count).step_by(PRELOAD as usize) {
        let accounts = (first..count.min(first + PRELOAD)).map(|at| (key(at), Value::i64(0)));
        client.put_many(MAP, Vec::from_iter(accounts)).await?;
    }
    Ok(())
}

/// Moves 1. With `reads`, the client computes the new balances.
pub(super) async fn transfer(client: &Client, from: &str, to: &str, reads: bool) -> Result<()> {
    if !reads {
        return client.atomic_batch().increment(MAP, from, -1).increment(MAP, to, 1).commit().await.map(drop);
    }
    let body = |transaction: TransactionContext| async move {
        let (source, _) = futures::try_join!(transaction.get(MAP, from), transaction.get(MAP, to))?;
        transaction.put(MAP, from, Value::i64(balance(source) - 1));
        // Read again, in case both are the same account.
        transaction.put(MAP, to, Value::i64(balance(transaction.get(MAP, to).await?) + 1));
        Ok(())
    };
    client.atomically(body).await
}

pub(super) async fn check_sum(client: &Client) -> Result<()> {
    match client.scan(MAP, "").try_fold(0, |sum, (_, entry)| async move { Ok(sum + balance(Some(entry))) }).await? {
        0 => Ok(()),
        sum => Err(Error::internal(format!("the accounts sum to {sum} instead of 0"))
            .remedy("run one such benchmark at a time")),
    }
}
