//! Runs an [`Action`] through the real client, converts the response to an [`Answer`], and classifies write errors.
//! Shared by the simulated clients and those of the process suites.

use crate::history::{Action, Answer};
use keystead::client::{Client, Conditional, Removed};
use keystead::error::{Class, Code, Error, Result};
use keystead::types::{AckLevel, Condition, StoredValue, Value};

/// The number that is stored.
///
/// # Errors
/// `Internal`, when it has another length.
pub fn number(stored: Option<StoredValue>) -> Result<Option<i64>> {
    let decode = |stored: StoredValue| {
        let bytes = stored.value.data.as_ref().try_into();
        bytes.map(i64::from_le_bytes).map_err(|_| Error::internal("a number of another length"))
    };
    stored.map(decode).transpose()
}

/// Performs an action on a key of a map of numbers; gives the answer and the level that it names.
///
/// # Errors
/// The client's.
pub async fn perform(client: &Client, map: &str, key: &str, action: Action) -> Result<(Answer, Option<AckLevel>)> {
    let conditional = |outcome: Conditional| match outcome {
        Conditional::Written(written) => Ok((Answer::Written, Some(written.served.ack))),
        Conditional::Refused { present, served } => Ok((Answer::Refused(number(present)?), Some(served.ack))),
    };
    match action {
        Action::Get => Ok((Answer::Value(number(client.get(map, key).await?)?), None)),
        Action::Put(new) => {
            let written = client.put(map, key, Value::i64(new)).await?;
            Ok((Answer::Written, Some(written.served.ack)))
        }
        Action::Replace(new) => conditional(client.replace(map, key, Value::i64(new)).await?),
        Action::GetAndPut(new) => {
            let replaced = client.get_and_put(map, key, Value::i64(new)).await?;
            Ok((Answer::Replaced(number(replaced.previous)?), Some(replaced.written.served.ack)))
        }
        Action::RemoveIf(expected) => match client.remove_if(map, key, Condition::Value(Value::i64(expected))).await? {
            Removed::Deleted(deleted) => Ok((Answer::Deleted(deleted.existed), Some(deleted.served.ack))),
            Removed::Refused { present, served } => Ok((Answer::Refused(number(present)?), Some(served.ack))),
        },
        Action::PutIfAbsent(new) => conditional(client.put_if_absent(map, key, Value::i64(new)).await?),
        Action::CompareAndSet { expected, new } => {
            let expected = Value::i64(expected.unwrap_or_default());
            conditional(client.compare_and_set(map, key, expected, Value::i64(new)).await?)
        }
        Action::Delete => {
            let deleted = client.delete(map, key).await?;
            Ok((Answer::Deleted(deleted.existed), Some(deleted.served.ack)))
        }
        Action::Increment(delta) => {
            let number = client.increment(map, key, delta).await?;
            Ok((Answer::Number(number.value), Some(number.served.ack)))
        }
    }
}

/// Whether this error code guarantees that the write took no effect and never will, by its definition or by the
/// client's contract. The match is exhaustive so that each new code must be classified; codes that a write never
/// returns guarantee nothing.
pub fn says_without_effect(code: Code) -> bool {
    match code {
        // Rejected before execution.
        Code::InvalidRequest | Code::InvalidName | Code::WrongCodec | Code::NumberOverflow | Code::CrossSlot => true,
        Code::NoSuchMap | Code::NoSuchTask | Code::NoSuchKey | Code::NoSuchMember => true,
        Code::MapExists | Code::RowChanged | Code::ConditionFailed => true,
        Code::ClockAhead | Code::ForeignGrid | Code::ProtocolMismatch | Code::Unauthorized | Code::MemberRemoved => {
            true
        }
        // No peer accepted it. If an earlier attempt may have reached a log, the client returns `OutcomeUnknown`
        // instead.
        Code::NotLeader | Code::NoLeader | Code::PeerUnreachable | Code::NotReady | Code::ShuttingDown => true,
        Code::NoMajority | Code::TaskNotCarried | Code::ResendFrom => true,
        // The client returns this only if nothing that could take effect was sent.
        Code::DeadlineExceeded => true,
        // Out of capacity.
        Code::Overloaded | Code::SessionFull | Code::MapFull | Code::MemoryFull | Code::ReplicatedFull => true,
        Code::DiskFull => true,
        // A task whose writes were undone.
        Code::TaskFailed | Code::TaskPanicked | Code::TaskOverrun | Code::TaskOutsideSlot | Code::TooLate => true,
        Code::RemoteCallInTask | Code::TaskCancelled => true,
        // The outcome is unknown.
        Code::OutcomeUnknown | Code::SessionEnded => false,
        // These can also concern the response, so the write may have been applied.
        Code::TooLarge | Code::TaskCodec | Code::NewerSchema | Code::ValueMismatch => false,
        // Some of it was done.
        Code::PartitionsFailed | Code::JobGaveUp => false,
        // Corruption and bugs can occur at any stage of a write.
        Code::DiskFailed | Code::CorruptLog | Code::CorruptRow | Code::UnknownFormat | Code::Internal => false,
        // Never returned for a write.
        Code::InvalidConfig | Code::PublicAddress | Code::AddressInUse | Code::NoSuchJob | Code::DataDirBusy => false,
        Code::DataDirUnwritable | Code::FoundingMismatch | Code::Compacted | Code::InvalidToken => false,
        Code::TooManyWatches | Code::NoLocalCopy => false,
    }
}

/// Whether a crashed, paused or full peer can explain this error. Any other error is unexpected.
pub fn is_excused(code: Code) -> bool {
    let class = code.facts().0;
    matches!(class, Class::OutcomeUnknown | Class::Unavailable | Class::DeadlineExceeded | Class::Exhausted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_that_leaves_a_write_open_counts_as_without_effect() {
        for code in Code::ALL.iter().copied() {
            let open = matches!(code.facts().0, Class::OutcomeUnknown | Class::DataLoss | Class::Internal);
            assert!(!(open && says_without_effect(code)), "{code}");
        }
        assert!(!says_without_effect(Code::TaskCodec), "the task may have run");
        for code in [Code::NoLeader, Code::DiskFull, Code::DeadlineExceeded, Code::MapFull, Code::TaskFailed] {
            assert!(says_without_effect(code), "{code}");
        }
    }

    #[test]
    fn a_bug_is_never_excused() {
        assert!(is_excused(Code::NoMajority) && is_excused(Code::OutcomeUnknown) && is_excused(Code::DiskFull));
        assert!(!is_excused(Code::Internal) && !is_excused(Code::NoSuchMap) && !is_excused(Code::CorruptRow));
    }
}
