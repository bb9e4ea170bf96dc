//! Converts transactions and their replies to and from protobuf, and checks them against the limits.

use super::options::{self, served_to_wire};
use super::replies::{maybe_stored, reply, reused_number};
use super::requests::{check_count, condition_from_wire, condition_to_wire, request};
use super::values::{bad, check_key, check_name, check_size, new_value, payload_from_wire, payload_to_wire};
use super::values::{stored_to_wire, value_from_wire, value_to_wire};
use super::{error_from_wire, error_to_wire};
use grid_proto::keystead::v1::{self, transaction_item::Action as WireAction};
use keystead_base::config::Limits;
use keystead_base::error::Result;
use keystead_base::types::transaction::{Action, Item, Outcome, Task, Transaction};
use keystead_base::types::{Op, Reply, ReplyBody, Request, StoredValue, check_ttl};
use v1::transaction_reply::Result as WireResult;

fn item_from_wire(item: v1::TransactionItem) -> Result<Item> {
    let action = match (item.action, item.ttl_ms) {
        (Some(WireAction::Put(value)), ttl_ms) => Action::Put(value_from_wire(value)?, ttl_ms),
        (_, Some(_)) => return Err(bad("only a put has a time to live")),
        (Some(WireAction::Get(false) | WireAction::Delete(false)), _) => {
            return Err(bad("the actions `get` and `delete` can only be true"));
        }
        (Some(WireAction::Get(true)), _) => Action::Get,
        (Some(WireAction::Delete(true)), _) => Action::Delete,
        (Some(WireAction::Increment(delta)), _) => Action::Increment(delta),
        (None, _) => Action::Check,
    };
    let condition = condition_from_wire(item.condition)?;
    Ok(Item { map: item.map, key: item.key, affinity: item.affinity, condition, action })
}

fn item_to_wire(Item { map, key, affinity, condition, action }: Item) -> v1::TransactionItem {
    let (action, ttl_ms) = match action {
        Action::Check => (None, None),
        Action::Get => (Some(WireAction::Get(true)), None),
        Action::Put(value, ttl_ms) => (Some(WireAction::Put(value_to_wire(value))), ttl_ms),
        Action::Delete => (Some(WireAction::Delete(true)), None),
        Action::Increment(delta) => (Some(WireAction::Increment(delta)), None),
    };
    v1::TransactionItem { map, key, affinity, condition: condition_to_wire(condition), action, ttl_ms }
}

/// Converts a transaction to protobuf; `None` for any other operation.
pub fn commit_to_wire(request: Request) -> Option<v1::CommitRequest> {
    let options = options::to_wire(&request);
    let Op::Transaction(Transaction { items, task }) = request.op else { return None };
    let task = task.map(|Task { name, key, payload }| v1::TransactionTask {
        name,
        key,
        payload: Some(payload_to_wire(payload)),
    });
    Some(v1::CommitRequest { options, items: items.into_iter().map(item_to_wire).collect(), task })
}

/// Checks a request to the `Transactions` service.
///
/// # Errors
/// `InvalidRequest`, `InvalidName`, `TooLarge`, `WrongCodec`, `TaskCodec`.
pub fn commit_from_wire(commit: Option<v1::CommitRequest>, limits: &Limits) -> Result<Request> {
    let commit = commit.ok_or_else(|| bad("the request has no transaction"))?;
    let task = commit.task.map(|v1::TransactionTask { name, key, payload }| {
        payload_from_wire(payload).map(|payload| Task { name, key, payload })
    });
    let items = commit.items.into_iter().map(item_from_wire).collect::<Result<_>>()?;
    let transaction = Transaction { items, task: task.transpose()? };
    check_transaction(&transaction, limits)?;
    Ok(request(options::from_wire(commit.options, limits)?, Op::Transaction(transaction)))
}

fn check_transaction(transaction: &Transaction, limits: &Limits) -> Result<()> {
    if let Some(Task { name, key, payload }) = &transaction.task {
        check_name("task", name)?;
        check_key("key", key, limits)?;
        check_size("payload", payload.data.len(), limits.max_payload_bytes)?;
    }
    check_count(transaction.items.len().max(transaction.task.iter().count()), limits)?;
    let mut bytes = 0;
    for Item { map, key, affinity, action, .. } in &transaction.items {
        check_name("map", map)?;
        check_key("key", key, limits)?;
        affinity.iter().try_for_each(|affinity| check_key("affinity", affinity, limits))?;
        if let Action::Put(value, ttl_ms) = action {
            check_ttl(ttl_ms.unwrap_or(0))?;
            bytes += new_value(Some(value_to_wire(value.clone())), limits)?.data.len();
        }
        bytes += key.len();
    }
    check_size("transaction", bytes, limits.max_write_bytes)
}

/// Converts the reply to a transaction.
///
/// # Errors
/// `InvalidRequest` for the stored reply of another write with the same session number.
pub fn commit_reply(reply: Reply) -> Result<v1::CommitReply> {
    let ReplyBody::Transaction(outcome) = reply.body else { return Err(reused_number()) };
    let served = served_to_wire(&reply.served, !matches!(outcome, Outcome::Refused(..)));
    let mut converted = v1::CommitReply { served, ..Default::default() };
    match outcome {
        Outcome::Committed(results) => {
            let maybe = |entry: Option<StoredValue>| v1::MaybeEntry { entry: entry.map(stored_to_wire) };
            converted.results = results.into_iter().map(maybe).collect();
        }
        Outcome::Refused(at, present) => {
            (converted.failed_item, converted.present) = (Some(at as u32), present.map(stored_to_wire))
        }
        Outcome::Answered(answer) => converted.answer = Some(payload_to_wire(answer)),
    }
    Ok(converted)
}

/// Converts the outcome of a transaction to a stream reply.
pub fn transaction_reply_to_wire(outcome: Result<Reply>) -> WireResult {
    let result = outcome.and_then(commit_reply).map(WireResult::Commit);
    result.unwrap_or_else(|error| WireResult::Error(error_to_wire(&error)))
}

/// Converts a reply on a `Transactions` stream to its outcome.
///
/// # Errors
/// The error that it carries; `InvalidRequest` when the message is malformed.
pub fn transaction_reply_from_wire(result: Option<WireResult>) -> Result<Reply> {
    let commit = match result.ok_or_else(|| bad("a reply has no result"))? {
        WireResult::Error(error) => return Err(error_from_wire(error)),
        WireResult::Commit(commit) => commit,
    };
    let outcome = if let Some(item) = commit.failed_item {
        Outcome::Refused(item as usize, maybe_stored(commit.present)?)
    } else if commit.answer.is_some() {
        Outcome::Answered(payload_from_wire(commit.answer)?)
    } else {
        Outcome::Committed(commit.results.into_iter().map(|result| maybe_stored(result.entry)).collect::<Result<_>>()?)
    };
    reply(commit.served, ReplyBody::Transaction(outcome))
}
