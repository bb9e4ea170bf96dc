//! The network between simulated nodes: streams and gossip datagrams over turmoil.
//!
//! Implements `keystead_net::Network` and chitchat's `Transport` with turmoil sockets that block while the node's gate
//! is shut. turmoil does not retransmit, so a stream that loses bytes in a network partition stalls permanently.

mod datagrams;
mod streams;

pub use datagrams::{DatagramLoss, SimTransport};
pub use streams::SimNetwork;

use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

/// The directions that are currently cut. turmoil refuses a connection across a cut immediately, whereas a real network
/// drops the packets, so [`SimNetwork`] checks this set and hangs instead.
#[derive(Clone, Debug, Default)]
pub struct Cuts {
    cut: Arc<Mutex<BTreeSet<(IpAddr, IpAddr)>>>,
    held: Arc<Mutex<Held>>,
}

/// Directions in which streams stall while datagrams pass.
#[derive(Debug, Default)]
struct Held {
    directions: BTreeSet<(IpAddr, IpAddr)>,
    waiting: Vec<Waker>,
}

impl Cuts {
    /// Marks one direction as cut or whole.
    pub fn set(&self, from: IpAddr, to: IpAddr, cut: bool) {
        let mut all = self.cut.lock();
        if cut {
            all.insert((from, to));
        } else {
            all.remove(&(from, to));
        }
    }

    /// Whether either direction is cut.
    fn between(&self, from: IpAddr, to: IpAddr) -> bool {
        let all = self.cut.lock();
        all.contains(&(from, to)) || all.contains(&(to, from))
    }

    /// Whether streams are stalled in either direction.
    fn holds(&self, from: IpAddr, to: IpAddr) -> bool {
        let held = self.held.lock();
        held.directions.contains(&(from, to)) || held.directions.contains(&(to, from))
    }

    /// Stalls or resumes streams in one direction. No data is lost, as with TCP retransmission; datagrams pass.
    pub fn hold(&self, from: IpAddr, to: IpAddr, hold: bool) {
        let mut held = self.held.lock();
        if hold {
            held.directions.insert((from, to));
        } else {
            held.directions.remove(&(from, to));
        }
        let waiting = std::mem::take(&mut held.waiting);
        drop(held);
        waiting.into_iter().for_each(Waker::wake);
    }

    /// Ready unless this direction is stalled; otherwise wakes the task on the next change.
    fn poll_free(&self, from: IpAddr, to: IpAddr, context: &Context<'_>) -> Poll<()> {
        let mut held = self.held.lock();
        if !held.directions.contains(&(from, to)) {
            return Poll::Ready(());
        }
        held.waiting.push(context.waker().clone());
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;

    #[test]
    fn what_is_held_goes_on_later() {
        let (cuts, [a, b]) = (Cuts::default(), [1, 2].map(|last| IpAddr::V4(Ipv4Addr::new(10, 0, 0, last))));
        let context = Context::from_waker(Waker::noop());
        assert!(cuts.poll_free(a, b, &context).is_ready());
        cuts.hold(a, b, true);
        assert!(cuts.poll_free(a, b, &context).is_pending() && cuts.poll_free(b, a, &context).is_ready());
        assert!(cuts.holds(b, a), "no connection is made meanwhile");
        assert_eq!(cuts.held.lock().waiting.len(), 1);
        cuts.hold(a, b, false);
        assert!(cuts.poll_free(a, b, &context).is_ready() && !cuts.holds(a, b));
        assert!(cuts.held.lock().waiting.is_empty(), "woken");
    }
}
