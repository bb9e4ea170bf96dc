//! Evaluates the conditions of conditional writes.

use keystead_base::types::{Condition, StoredValue};

/// Whether the current entry satisfies the condition.
pub(crate) fn holds(condition: &Condition, present: Option<&StoredValue>) -> bool {
    match condition {
        Condition::Always => true,
        Condition::Absent => present.is_none(),
        Condition::Present => present.is_some(),
        Condition::Value(value) => {
            present.is_some_and(|entry| entry.value.codec == value.codec && entry.value.data == value.data)
        }
        Condition::Revision(revision) => present.is_some_and(|entry| entry.revision == *revision),
    }
}
