//! Tries the known peers in turn until one answers a call. Map operations do not pass here: the driver routes and
//! retries them.

mod policy;
#[cfg(test)]
mod tests;

pub(crate) use policy::{Delivery, Failure, Order, Policy, Stage, Timeout, Turn};

use crate::core::Peer;
use crate::peers::Peers;
use crate::security::{is_refusal, is_uncertain};
use futures::future::BoxFuture;
use futures::{FutureExt, TryFutureExt};
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use std::any::Any;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// An answer without its type, so that the loop is compiled once.
type Answer = Box<dyn Any + Send>;
type Attempt<'a> = Box<dyn FnMut(Turn) -> BoxFuture<'a, Result<Answer, Failure>> + Send + 'a>;

/// The error of a peer that did not answer in time.
fn silent(peer: &Peer) -> Error {
    Error::new(Code::PeerUnreachable, "no answer in time").at(&**peer)
}

/// Limits one step of an attempt that has [`Timeout::PerStep`].
pub(crate) async fn within<T>(peer: &Peer, limit: Duration, step: impl Future<Output = Result<T>>) -> Result<T> {
    clock::timeout(limit, step).await.unwrap_or_else(|clock::Elapsed| Err(silent(peer)))
}

/// What the failed attempts of one call have shown.
#[derive(Default)]
struct History {
    /// The error to report if the call gives up.
    error: Option<Error>,
    /// Whether an attempt may have been executed.
    is_unsure: bool,
    timeouts: u32,
    /// The peers that lack the service.
    unsupported: BTreeSet<Peer>,
}

impl History {
    /// Records a failed attempt. Fails with the call's error if no other attempt may follow.
    fn record(&mut self, policy: &Policy<'_>, turn: &Turn, failure: Failure) -> Result<()> {
        let is_final = (policy.is_final)(&failure, turn);
        let (stage, error) = (failure.stage, *failure.error);
        self.is_unsure |= stage == Stage::Sent && is_uncertain(&error);
        match policy.delivery {
            Delivery::AtMostOnce { remedy } if self.is_unsure => {
                return Err(Error { code: Code::OutcomeUnknown, ..error }.remedy(remedy));
            }
            Delivery::Stamped { remedy } if self.is_unsure && is_refusal(&error) => {
                return Err(error.of_unsure_write().remedy(remedy));
            }
            _ if is_final => return Err(error),
            _ => {}
        }
        if stage == Stage::Unsupported {
            self.unsupported.insert(turn.peer.clone());
        }
        self.error = Some(self.error.take().filter(|earlier| (policy.keeps)(earlier, &error)).unwrap_or(error));
        Ok(())
    }
}

impl Peers {
    /// Makes attempts as the policy says, and returns the first answer with the peer that gave it.
    pub(crate) fn call<'a, T, F>(
        &'a self,
        policy: Policy<'a>,
        mut attempt: impl FnMut(Turn) -> F + Send + 'a,
    ) -> BoxFuture<'a, Result<(Peer, T)>>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Failure>> + Send + 'a,
    {
        let erased = move |turn| attempt(turn).map_ok(|answer| Box::new(answer) as Answer).boxed();
        let typed = |outcome: Result<(Peer, Answer)>| {
            let (peer, answer) = outcome?;
            Ok((peer, *answer.downcast().map_err(|_| Error::internal("an answer of the wrong type"))?))
        };
        self.call_any(policy, Box::new(erased)).map(typed).boxed()
    }

    fn call_any<'a>(&'a self, policy: Policy<'a>, mut attempt: Attempt<'a>) -> BoxFuture<'a, Result<(Peer, Answer)>> {
        Box::pin(async move {
            let (mut history, mut backoff, mut next) = (History::default(), self.backoff(), 0);
            loop {
                let known = self.known();
                if known.is_empty() {
                    return Err(Error::new(Code::PeerUnreachable, "no peer is known"));
                }
                for index in policy.order.indexes(next, known.len()) {
                    let (peer, further) = (known[index % known.len()].clone(), known.len().saturating_sub(index + 1));
                    let within = policy.timeout.within(policy.deadline, further, history.timeouts);
                    let turn = Turn { peer, further, within };
                    let attempted = attempt(turn.clone());
                    let outcome = match policy.timeout.limit(within) {
                        Some(limit) => clock::timeout(limit, attempted).await,
                        None => Ok(attempted.await),
                    };
                    let failure = match outcome {
                        Ok(Ok(answer)) => return Ok((turn.peer, answer)),
                        Ok(Err(failure)) => failure,
                        Err(clock::Elapsed) => {
                            history.timeouts += 1;
                            Failure::sent(silent(&turn.peer))
                        }
                    };
                    self.forget_if_unreachable(&turn.peer, &failure.error);
                    next = if policy.starts_over(&failure) { 0 } else { index + 1 };
                    history.record(&policy, &turn, failure)?;
                    if let Order::Shared(shared) = policy.order {
                        self.turn_from(&turn.peer, shared);
                    }
                }
                if Instant::now() >= policy.deadline || known.iter().all(|peer| history.unsupported.contains(peer)) {
                    return Err(history.error.unwrap_or_else(|| Error::internal("no peer was asked")));
                }
                if let Order::Rounds = policy.order {
                    history.error = None;
                }
                clock::sleep(backoff.next_delay()).await;
            }
        })
    }

    /// Moves the position of an [`Order::Shared`] to the peer after one that failed.
    pub(crate) fn turn_from(&self, peer: &Peer, position: &AtomicUsize) {
        // Not an increment: concurrent calls that fail together would skip peers, possibly all the living ones.
        if let Some(at) = self.known().iter().position(|known| known == peer) {
            position.store(at + 1, Ordering::Relaxed);
        }
    }
}
