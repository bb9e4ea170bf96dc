//! How a call is retried: in which order the peers are asked, for how long, and which errors end it.

use crate::core::Peer;
use crate::peers::{error_of, share};
use crate::security::is_refusal;
use keystead_base::clock::Instant;
use keystead_base::error::{Code, Error, Retry};
use keystead_base::flow::Backoff;
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tonic::{Response, Status};

/// The least time of a [`Timeout::Doubling`]: with less, a timeout would hide the error of the attempt before it.
const SHORTEST_ATTEMPT: Duration = Duration::from_secs(1);

/// What follows from an attempt that may have been executed.
#[derive(Clone, Copy)]
pub(crate) enum Delivery {
    /// Nothing: repeating the request is harmless.
    Read,
    /// The write is repeated, and takes effect once. If the credentials are then refused, its outcome is unknown.
    Stamped { remedy: &'static str },
    /// The request is not repeated, and its outcome is unknown.
    AtMostOnce { remedy: &'static str },
}

/// The order of the peers, and where the pauses are. The deadline is checked before each pause.
#[derive(Clone, Copy)]
pub(crate) enum Order<'a> {
    /// All peers from the first, then a pause. The reported error is one of the last round.
    Rounds,
    /// From the first peer, with a pause after each.
    Turns,
    /// As `Turns`, from a position that calls share, so that they stay with a peer that answers.
    Shared(&'a AtomicUsize),
}

impl Order<'_> {
    /// The peers to try before the next pause, as indexes modulo `known`.
    pub(super) fn indexes(self, next: usize, known: usize) -> Range<usize> {
        let first = match self {
            Order::Rounds => return 0..known,
            Order::Turns => next,
            Order::Shared(position) => position.load(Ordering::Relaxed),
        };
        first..first + 1
    }
}

/// The time for one attempt.
#[derive(Clone, Copy)]
pub(crate) enum Timeout {
    Fixed(Duration),
    /// The peer's [`share`] of the remaining time.
    Share {
        at_most: Duration,
    },
    /// All of the remaining time. An answer is still accepted for `grace` after it.
    Remaining {
        grace: Duration,
    },
    /// Doubles after each timeout, up to the remaining time.
    Doubling {
        first: Duration,
    },
    /// The attempt has several steps, and limits each itself.
    PerStep,
}

impl Timeout {
    pub(super) fn within(self, deadline: Instant, further: usize, timeouts: u32) -> Duration {
        match self {
            Timeout::Fixed(time) => time,
            Timeout::Share { at_most } => share(deadline, further).min(at_most),
            Timeout::Remaining { .. } | Timeout::PerStep => share(deadline, 0),
            Timeout::Doubling { first } => {
                Backoff::new(first, share(deadline, 0).max(SHORTEST_ATTEMPT)).delay(timeouts)
            }
        }
    }

    /// When an attempt that was given `within` is abandoned, if it does not limit itself.
    pub(super) fn limit(self, within: Duration) -> Option<Duration> {
        match self {
            Timeout::Remaining { grace } => Some(within + grace),
            Timeout::PerStep => None,
            Timeout::Fixed(_) | Timeout::Share { .. } | Timeout::Doubling { .. } => Some(within),
        }
    }
}

/// The rules of one call.
pub(crate) struct Policy<'a> {
    pub(crate) deadline: Instant,
    pub(crate) delivery: Delivery,
    pub(crate) order: Order<'a>,
    pub(crate) timeout: Timeout,
    /// Whether a failure ends the call.
    pub(crate) is_final: fn(&Failure, &Turn) -> bool,
    /// Whether an earlier error says more than a later one, and is reported instead.
    pub(crate) keeps: fn(earlier: &Error, later: &Error) -> bool,
}

impl<'a> Policy<'a> {
    /// A read that is retried as the error codes advise, and reports its last error.
    pub(crate) fn read(deadline: Instant, order: Order<'a>, timeout: Timeout) -> Self {
        Policy {
            deadline,
            delivery: Delivery::Read,
            order,
            timeout,
            is_final: |failure, _| failure.error.code.retry() == Retry::Never,
            keeps: |_, _| false,
        }
    }

    /// A search for a peer that is fit to serve. One peer's final error does not stop it while others are left.
    pub(crate) fn probe(deadline: Instant, order: Order<'a>, timeout: Timeout) -> Self {
        Policy {
            is_final: |Failure { error, .. }, turn| {
                is_refusal(error) || error.code.retry() == Retry::Never && turn.further == 0
            },
            ..Policy::read(deadline, order, timeout)
        }
    }

    /// Whether the next attempt goes to the first peer. A peer that declined a change is alive, and may be the only one
    /// that accepts it from this caller: the first user is created over loopback.
    pub(super) fn starts_over(&self, failure: &Failure) -> bool {
        matches!(self.delivery, Delivery::AtMostOnce { .. }) && failure.stage == Stage::Sent
    }
}

/// One attempt of a call.
#[derive(Clone)]
pub(crate) struct Turn {
    pub(crate) peer: Peer,
    /// The peers that have not had their turn yet.
    pub(crate) further: usize,
    /// The time that the attempt has.
    pub(crate) within: Duration,
}

/// How far a failed attempt got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    Unsent,
    /// The request may have reached the peer.
    Sent,
    /// The peer lacks the service. The call gives up once all do.
    Unsupported,
}

/// A failed attempt.
pub(crate) struct Failure {
    pub(crate) stage: Stage,
    pub(crate) error: Box<Error>,
}

impl Failure {
    pub(crate) fn unsent(error: Error) -> Self {
        Failure { stage: Stage::Unsent, error: Box::new(error) }
    }

    pub(crate) fn sent(error: Error) -> Self {
        Failure { stage: Stage::Sent, error: Box::new(error) }
    }

    /// The failure of a call to a service that a peer has only if it is built with SQL.
    pub(crate) fn of_sql_call(peer: &Peer, status: &Status) -> Self {
        if status.code() != tonic::Code::Unimplemented {
            return Failure::sent(error_of(status));
        }
        let error = Error::new(Code::ProtocolMismatch, "the peer does not offer SQL to this client")
            .at(&**peer)
            .remedy("build the peers with the feature sql, from the client's release");
        Failure { stage: Stage::Unsupported, error: Box::new(error) }
    }

    /// The outcome of a unary call.
    pub(crate) fn of_reply<T>(reply: Result<Response<T>, Status>) -> Result<T, Failure> {
        reply.map(Response::into_inner).map_err(|status| Failure::sent(error_of(&status)))
    }
}
