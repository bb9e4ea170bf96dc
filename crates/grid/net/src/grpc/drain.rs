//! Lets the owner of a server stop it, and keep working until the server's clients have left.

use keystead_base::clock;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// The shutdown of one server.
///
/// A client may send calls until it has read the server's `GOAWAY`. Whatever answers them must therefore run until the
/// connections have closed, even if no call is in flight when the shutdown begins.
#[derive(Clone, Debug, Default)]
pub struct Drain {
    pub(super) begun: CancellationToken,
    pub(super) ended: CancellationToken,
    pub(super) overtime: Duration,
}

impl Drain {
    /// It begins when `stop` is cancelled. A call without an answer gets `overtime` beyond the grace period.
    pub fn new(stop: &CancellationToken, overtime: Duration) -> Self {
        Drain { begun: stop.child_token(), ended: CancellationToken::new(), overtime }
    }

    /// Waits until all HTTP/2 connections have closed.
    pub async fn ended(&self) {
        self.ended.cancelled().await;
    }

    /// Waits for the grace period of raw connections to begin. The last calls need them to reach other peers.
    pub(super) async fn peers_may_go(&self) {
        self.begun.cancelled().await;
        let _ = clock::timeout(self.overtime, self.ended()).await;
    }
}
