//! The history of the clients of real peers, in real-time order.
//!
//! An invocation is recorded before the request is sent and an outcome after the response arrives, so an operation
//! takes effect between its two positions. Uses the simulator's [`Operation`]s and [`crate::checks`].

use crate::history::{Action, Operation, Outcome};
use keystead::clock::Instant;
use keystead::types::AckLevel;
use parking_lot::Mutex;
use std::sync::Arc;

#[derive(Debug, Default)]
struct Noted {
    operations: Vec<Operation>,
    order: u64,
}

/// A history. Clones share it.
#[derive(Clone, Debug)]
pub struct Record {
    noted: Arc<Mutex<Noted>>,
    begun: Instant,
}

impl Default for Record {
    fn default() -> Self {
        Record { noted: Arc::default(), begun: Instant::now() }
    }
}

impl Record {
    /// Records an invocation. The outcome is unknown until one is recorded.
    pub fn invoke(&self, client: u32, key: &str, action: Action) -> usize {
        let at = self.begun.elapsed();
        let mut noted = self.noted.lock();
        noted.order += 1;
        let operation = Operation {
            client,
            key: key.to_owned(),
            action,
            invoked: noted.order,
            returned: u64::MAX,
            outcome: Outcome::Unknown,
            at,
            levels: (AckLevel::MajorityFsync, None),
        };
        noted.operations.push(operation);
        noted.operations.len() - 1
    }

    /// How it ended; an acknowledgement names its level.
    pub fn end(&self, operation: usize, outcome: Outcome, level: Option<AckLevel>) {
        let mut noted = self.noted.lock();
        noted.order += 1;
        let order = noted.order;
        if let Some(operation) = noted.operations.get_mut(operation) {
            operation.returned = if outcome == Outcome::Unknown { u64::MAX } else { order };
            operation.outcome = outcome;
            operation.levels.1 = level;
        }
    }

    /// The current position in the global event order.
    pub fn mark(&self) -> u64 {
        self.noted.lock().order
    }

    /// All operations so far, in the order of invocation.
    pub fn operations(&self) -> Vec<Operation> {
        self.noted.lock().operations.clone()
    }
}
