//! What the lanes to one peer share: the measured round trip, and the route.
//!
//! When a connection cannot be made although gossip says that the peer is alive, a task looks for a third peer that
//! relays (see `relay`). All lanes then connect through it, until a direct connection works again. Higher layers see
//! no difference.

use super::dial::{Target, dial};
use super::round_trips::RoundTrips;
use super::transport::Context;
use keystead_base::clock::{self, Instant};
use keystead_base::types::NodeId;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// The relays that one search tries. The next search goes on with others.
const RELAYS_TRIED: usize = 3;
/// The pause between searches, and between attempts to connect directly again.
const RETRY_AFTER: Duration = Duration::from_secs(1);

#[derive(Default)]
struct State {
    round_trips: RoundTrips,
    relay: Option<NodeId>,
    /// Whether the last attempt to connect has failed, and nothing has been answered since.
    is_unreachable: bool,
    /// The connections that have been made.
    connections: u64,
    /// Whether a task is looking after the route.
    is_tended: bool,
}

/// See [`Link::epoch`].
#[derive(Clone, Copy, PartialEq)]
pub(super) struct Epoch {
    pub(super) relay: Option<NodeId>,
    connections: u64,
}

/// The way to one peer.
#[derive(Default)]
pub(super) struct Link {
    state: Mutex<State>,
    relay_failed: Notify,
}

impl Link {
    pub(super) fn record_round_trip(&self, sample: Duration) {
        let mut state = self.state.lock();
        state.round_trips.record(sample, Instant::now());
        state.is_unreachable = false;
    }

    pub(super) fn usual_round_trip(&self) -> Duration {
        let state = self.state.lock();
        // A peer that was slow before it died must not slow the others.
        if state.is_unreachable { Duration::ZERO } else { state.round_trips.usual() }
    }

    /// What is added to each timeout: the call's own round trip, and one that the callee may need for its answer.
    pub(super) fn allowance(&self) -> Duration {
        self.state.lock().round_trips.worst(Instant::now()) * 2
    }

    /// The peer that connections go through, if any.
    pub(super) fn relay(&self) -> Option<NodeId> {
        self.state.lock().relay
    }

    /// Changes with the route, and when any lane connects. Either makes an earlier failure meaningless.
    pub(super) fn epoch(&self) -> Epoch {
        let state = self.state.lock();
        Epoch { relay: state.relay, connections: state.connections }
    }

    /// Records a new connection, and how long its handshake took.
    pub(super) fn connected(&self, round_trip: Duration) {
        self.record_round_trip(round_trip);
        self.state.lock().connections += 1;
    }

    /// Records that no connection could be made by way of `relay`.
    pub(super) fn failed(self: &Arc<Self>, context: &Arc<Context>, node: NodeId, relay: Option<NodeId>) {
        let mut state = self.state.lock();
        state.is_unreachable = true;
        if relay.is_some() && state.relay == relay {
            state.relay = None;
            self.relay_failed.notify_one();
        }
        if std::mem::replace(&mut state.is_tended, true) {
            return;
        }
        drop(state);
        let (link, context) = (self.clone(), context.clone());
        clock::spawn(async move {
            context.stop.run_until_cancelled(link.tend(&context, node)).await;
            let mut state = link.state.lock();
            (state.relay, state.is_tended) = (None, false);
        });
    }

    /// Keeps a relay in place until the peer is reached directly, or is dead.
    async fn tend(&self, context: &Context, node: NodeId) {
        let reaches = async |relay| dial(context, &Target::Node(node), relay, self.allowance()).await;
        let mut turn = 0;
        loop {
            let relays = context.addresses.relays_to(node);
            if relays.is_empty() {
                return;
            }
            let current = self.relay().filter(|relay| relays.contains(relay));
            let mut found = current;
            for _ in 0..RELAYS_TRIED.min(relays.len()) {
                if found.is_none() {
                    let relay = Some(relays[turn % relays.len()]);
                    found = reaches(relay).await.ok().and(relay);
                    turn += 1;
                }
            }
            // Last, so that a peer which has just restarted is not taken for cut off. A refusal is an answer, and a
            // relay must not get around it.
            if !reaches(None).await.is_err_and(|failure| failure.is_cut) {
                if current.is_some() {
                    tracing::info!(peer = %node, "the peer is reached directly again");
                }
                return;
            }
            if found != current {
                tracing::warn!(peer = %node, relay = found.map(tracing::field::display), "the link to a peer is cut");
            }
            if found != current || current.is_none() {
                self.state.lock().relay = found;
            }
            let _ = clock::timeout(RETRY_AFTER, self.relay_failed.notified()).await;
        }
    }
}
