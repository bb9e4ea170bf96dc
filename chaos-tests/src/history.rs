//! The history of a run: client requests and their outcomes.
//!
//! Invocations and outcomes are recorded in the order in which the simulation's single thread executes them, which
//! [`crate::checks`] uses as the real-time order. This module does not depend on the system under test.

use crate::trace;
use keystead::types::AckLevel;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// An operation on one key. Values are numbers; workloads write each value once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    /// Reads.
    Get,
    /// Writes.
    Put(i64),
    /// Writes if the key is absent.
    PutIfAbsent(i64),
    /// Writes if the present value is the expected one.
    CompareAndSet {
        /// The expected value.
        expected: Option<i64>,
        /// The new value.
        new: i64,
    },
    /// Writes if the key is present.
    Replace(i64),
    /// Writes and returns the previous value.
    GetAndPut(i64),
    /// Deletes.
    Delete,
    /// Deletes if the present value is this one.
    RemoveIf(i64),
    /// Adds; a missing value counts as 0.
    Increment(i64),
}

/// The response to an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The value that was read.
    Value(Option<i64>),
    /// Written.
    Written,
    /// The condition failed; holds the current value.
    Refused(Option<i64>),
    /// Written; holds the previous value.
    Replaced(Option<i64>),
    /// Deleted; whether the key existed.
    Deleted(bool),
    /// The number after an increment.
    Number(i64),
}

/// How an operation ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// With an answer.
    Answered(Answer),
    /// With an error that guarantees that it never takes effect.
    Refused,
    /// It may have taken effect, may still do so, or never.
    Unknown,
}

/// One operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    /// The client's id.
    pub client: u32,
    /// Which key.
    pub key: String,
    /// The request.
    pub action: Action,
    /// Position of the invocation in the global event order.
    pub invoked: u64,
    /// Position of the outcome; meaningless while the outcome is unknown.
    pub returned: u64,
    /// How it ended.
    pub outcome: Outcome,
    /// Simulated time of the invocation.
    pub at: Duration,
    /// The requested acknowledgement level, and the one in the response.
    pub levels: (AckLevel, Option<AckLevel>),
}

impl Action {
    /// Whether it changes nothing.
    pub fn is_read(self) -> bool {
        self == Action::Get
    }
}

impl Operation {
    /// The answer, if there was one.
    pub fn answer(&self) -> Option<Answer> {
        match self.outcome {
            Outcome::Answered(answer) => Some(answer),
            Outcome::Refused | Outcome::Unknown => None,
        }
    }

    /// Whether a change was acknowledged.
    pub fn acknowledged_change(&self) -> bool {
        matches!(self.answer(), Some(Answer::Written | Answer::Replaced(_) | Answer::Deleted(_) | Answer::Number(_)))
    }
}

/// Names an operation of a [`History`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OperationId(usize);

#[derive(Debug, Default)]
struct Recorded {
    operations: Vec<Operation>,
    order: u64,
}

/// Records operations. Clones record into the same history.
#[derive(Clone, Debug, Default)]
pub struct History {
    recorded: Arc<Mutex<Recorded>>,
}

impl History {
    /// Records an invocation. The outcome is unknown until one is recorded.
    pub fn invoke(&self, client: u32, key: &str, action: Action, level: AckLevel) -> OperationId {
        let mut recorded = self.recorded.lock();
        recorded.order += 1;
        let operation = Operation {
            client,
            key: key.to_owned(),
            action,
            invoked: recorded.order,
            returned: u64::MAX,
            outcome: Outcome::Unknown,
            at: trace::now(),
            levels: (level, None),
        };
        let id = OperationId(recorded.operations.len());
        crate::event!(&format!("c{client}"), "{} {key} {action:?}", id.0);
        recorded.operations.push(operation);
        id
    }

    /// Records a response, with the acknowledgement level of a write.
    pub fn answered(&self, id: OperationId, answer: Answer, level: Option<AckLevel>) {
        self.end(id, Outcome::Answered(answer), level);
    }

    /// Records an error that guarantees no effect.
    pub fn refused(&self, id: OperationId) {
        self.end(id, Outcome::Refused, None);
    }

    /// Records that the client abandoned the call or received an unknown outcome.
    pub fn unknown(&self, id: OperationId) {
        self.end(id, Outcome::Unknown, None);
    }

    fn end(&self, id: OperationId, outcome: Outcome, level: Option<AckLevel>) {
        let mut recorded = self.recorded.lock();
        recorded.order += 1;
        let order = recorded.order;
        let operation = &mut recorded.operations[id.0];
        operation.returned = if outcome == Outcome::Unknown { u64::MAX } else { order };
        operation.outcome = outcome;
        operation.levels.1 = level;
        crate::event!(&format!("c{}", operation.client), "{} -> {outcome:?}", id.0);
    }

    /// The current position in the global event order.
    pub fn mark(&self) -> u64 {
        self.recorded.lock().order
    }

    /// All operations so far, in the order of invocation.
    pub fn operations(&self) -> Vec<Operation> {
        self.recorded.lock().operations.clone()
    }
}
