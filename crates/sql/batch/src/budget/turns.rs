//! While the process is short of memory, large queries take turns.
//!
//! A query holds the turn until its first result, and never waits after that. So no query waits for another's client.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "SQL's threads are outside the simulation")]

use super::batches::Attempt;
use keystead_sql_types::budget::Budget;
use keystead_util::PROCESS_MEMORY;
use parking_lot::Mutex;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep};

/// What a query may hold outside of the pool for sorts, joins and aggregates without a turn.
const SMALL_BYTES: usize = 8 << 20;
const PAUSE: Duration = Duration::from_millis(50);
/// A query loses its turn when none of its operators has run for so long, as when it waits for another system.
const IDLE_AFTER: Duration = Duration::from_secs(10);

/// With the time at which it last ran.
static HOLDER: Mutex<Option<(Weak<Attempt>, Instant)>> = Mutex::new(None);

/// One operator's wait for its query's turn.
#[derive(Default)]
pub(super) struct Turn(Option<Pin<Box<Sleep>>>);

impl Turn {
    pub(super) fn poll(&mut self, attempt: &Arc<Attempt>, budget: &Budget, context: &mut Context<'_>) -> Poll<()> {
        let needs_turn = || PROCESS_MEMORY.is_short() && attempt.is_open() && budget.held() > SMALL_BYTES;
        while needs_turn() && !take(attempt, Instant::now()) {
            ready!(self.0.get_or_insert_with(|| Box::pin(sleep(PAUSE))).as_mut().poll(context));
            self.0 = None;
        }
        Poll::Ready(())
    }
}

fn take(attempt: &Arc<Attempt>, now: Instant) -> bool {
    let mut holder = HOLDER.lock();
    let running = holder.as_ref().filter(|(_, at)| now < *at + IDLE_AFTER).and_then(|(other, _)| other.upgrade());
    let is_free = running.is_none_or(|other| Arc::ptr_eq(&other, attempt) || !other.is_open());
    if is_free {
        *holder = Some((Arc::downgrade(attempt), now));
    }
    is_free
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_turn_ends_with_the_first_result_with_the_query_or_with_a_long_wait() {
        let [first, second, third] = [(); 3].map(|()| Arc::new(Attempt::default()));
        let began = Instant::now();
        let at = |seconds| began + Duration::from_secs(seconds);
        assert!(take(&first, at(0)) && take(&first, at(9)));
        assert!(!take(&second, at(18)), "the holder has run lately");
        assert!(take(&second, at(19)) && !take(&first, at(19)));
        second.settle();
        assert!(take(&first, at(19)) && !take(&third, at(19)));
        drop(first);
        assert!(take(&third, at(19)));
    }
}
