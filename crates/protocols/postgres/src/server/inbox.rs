//! Passes a client's messages to its session's threads, and ends its statement when the client cancels it or leaves.
//!
//! Both must be noticed while the statement occupies its thread, so the socket is read on another.

use super::wire::{Failure, Phase, Reader, Result};
use futures::FutureExt;
use keystead_stream::engine::Cancellation;
use parking_lot::Mutex;
use pgwire::messages::PgWireFrontendMessage as Frontend;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::{Arc, Weak};
use tokio::sync::{Notify, mpsc};

pub(super) const CANCELLED: &str = "canceling statement due to user request";

pub type Messages = mpsc::Receiver<Result<Frontend>>;

/// The open connections by their process id and secret key.
#[derive(Default)]
pub struct Cancellers(Mutex<BTreeMap<(i32, i32), Weak<Canceller>>>);

impl Cancellers {
    pub(super) fn register(&self, key: (i32, i32), canceller: &Arc<Canceller>) {
        let mut all = self.0.lock();
        all.retain(|_, other| other.strong_count() > 0);
        all.insert(key, Arc::downgrade(canceller));
    }

    pub fn cancel(&self, key: (i32, i32)) {
        self.0.lock().get(&key).and_then(Weak::upgrade).inspect(|canceller| canceller.cancel());
    }
}

/// Cancels the work of one connection.
#[derive(Default)]
pub(super) struct Canceller {
    state: Mutex<State>,
    cancelled: Notify,
}

#[derive(Default)]
struct State {
    /// Portals outlive a message, so it lasts until a message fails, which closes them all.
    cancellation: Cancellation,
    is_busy: bool,
    is_closed: bool,
}

impl Canceller {
    /// As in Postgres, a request between two messages has no effect.
    fn cancel(&self) {
        let state = self.state.lock();
        if state.is_busy || state.is_closed {
            state.cancellation.cancel();
            self.cancelled.notify_waiters();
        }
    }

    /// Dropping the result ends the present statement and all further ones.
    pub(super) fn close_on_drop(&self) -> impl Sized {
        struct Close<'a>(&'a Canceller);
        impl Drop for Close<'_> {
            fn drop(&mut self) {
                self.0.state.lock().is_closed = true;
                self.0.cancel();
            }
        }
        Close(self)
    }

    pub(super) fn is_closed(&self) -> bool {
        self.state.lock().is_closed
    }

    /// Handles one message, unless it is cancelled.
    pub(super) async fn run(&self, mut work: impl Future<Output = Result<()>> + Unpin) -> Result<()> {
        let cancelled = || Failure::new("57014", CANCELLED);
        let notified = self.cancelled.notified();
        let cancellation = {
            let mut state = self.state.lock();
            state.is_busy = true;
            (!state.is_closed).then(|| state.cancellation.clone()).ok_or_else(cancelled)?
        };
        let handled = tokio::select! {
            biased;
            () = notified => Err(cancelled()),
            handled = poll_fn(|context| cancellation.run(|| work.poll_unpin(context))) => handled,
        };
        let mut state = self.state.lock();
        state.is_busy = false;
        let was_cancelled = cancellation.is_cancelled();
        if handled.is_err() || was_cancelled {
            std::mem::take(&mut state.cancellation).cancel();
        }
        handled.map_err(|failure| if was_cancelled { cancelled() } else { failure })
    }
}

/// Reads messages until the client has left. It is cancel safe.
pub(super) async fn pass_on(reader: &mut Reader, session: &mpsc::Sender<Result<Frontend>>) {
    loop {
        let place = tokio::select! {
            biased;
            place = session.reserve() => place,
            () = reader.closed() => return,
        };
        let Some((place, message)) = place.ok().zip(reader.next(Phase::Session).await.transpose()) else { return };
        let is_damaged = message.is_err();
        place.send(message);
        if is_damaged {
            return reader.closed().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_cancel_request_reaches_only_the_running_statement() {
        let canceller = Canceller::default();
        let statement = async |meanwhile: fn(&Canceller)| {
            let work = async {
                meanwhile(&canceller);
                Ok(Cancellation::check()?)
            };
            canceller.run(Box::pin(work)).await.map_err(|failure| failure.0.code)
        };
        assert_eq!(statement(Canceller::cancel).await, Err("57014".to_owned()));
        canceller.cancel();
        assert_eq!(statement(|_| {}).await, Ok(()));
    }
}
