//! The connections of one listener that have not logged in.
//!
//! A fixed limit on them would let strangers fill it and keep users out. So a new connection is never the one that is
//! refused: the oldest connection of the host that has the most is closed instead.

use keystead_base::clock::Instant;
use keystead_security::access::source_host;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

/// The connections that may stay without a login.
const MAX_STRANGERS: usize = 256;
/// Beyond that number a connection still has this long, because a pool opens many at once. A listener that is full
/// does not wait.
const GRACE: Duration = Duration::from_secs(5);
/// The calls of one connection that run at once before its login.
const MAX_CALLS: usize = 8;

#[derive(Default)]
struct Waiting {
    next: u64,
    count: usize,
    /// By host, and in order of arrival.
    hosts: BTreeMap<String, BTreeMap<u64, (Instant, CancellationToken)>>,
}

impl Waiting {
    fn remove(&mut self, host: &str, id: u64) {
        let Some(seats) = self.hosts.get_mut(host) else { return };
        self.count -= usize::from(seats.remove(&id).is_some());
        if seats.is_empty() {
            self.hosts.remove(host);
        }
    }

    /// Closes the next connection in line if it has waited for this long.
    fn evict(&mut self, after: Duration) -> bool {
        let oldest = self.hosts.iter().filter_map(|(host, seats)| Some((seats.len(), seats.first_key_value()?, host)));
        let next = oldest.max_by_key(|(count, (id, _), _)| (*count, std::cmp::Reverse(**id)));
        let Some((_, (id, (_, closed)), host)) = next.filter(|(_, (_, (since, _)), _)| since.elapsed() >= after) else {
            return false;
        };
        tracing::debug!(host, "closed a connection that has not logged in, to make room for others");
        closed.cancel();
        let (host, id) = (host.clone(), *id);
        self.remove(&host, id);
        true
    }
}

/// The host of an address. Transports other than TCP name it without an IP address.
fn host_of(address: &str) -> String {
    let name = || address.rsplit_once(':').map_or(address, |(host, _)| host).to_owned();
    source_host(address).map_or_else(name, |host| host.to_string())
}

/// See the module.
#[derive(Clone, Default)]
pub struct Lobby(Arc<Mutex<Waiting>>);

impl Lobby {
    /// Seats a new connection from `ip:port`.
    pub fn enter(&self, from: &str) -> Seat {
        let (host, closed) = (host_of(from), CancellationToken::new());
        let mut waiting = self.0.lock();
        while waiting.count >= MAX_STRANGERS && waiting.evict(GRACE) {}
        (waiting.next, waiting.count) = (waiting.next + 1, waiting.count + 1);
        let id = waiting.next;
        waiting.hosts.entry(host.clone()).or_default().insert(id, (Instant::now(), closed.clone()));
        Seat { lobby: self.clone(), host, id, closed, calls: Arc::new(Semaphore::new(MAX_CALLS)) }
    }

    /// Closes one connection because the listener is full. Returns whether there was one.
    pub fn make_room(&self) -> bool {
        self.0.lock().evict(Duration::ZERO)
    }

    pub fn is_full(&self) -> bool {
        self.0.lock().count >= MAX_STRANGERS
    }
}

/// A connection's place in the lobby, until it logs in or this is dropped.
pub struct Seat {
    lobby: Lobby,
    host: String,
    id: u64,
    closed: CancellationToken,
    /// Closed at the login.
    calls: Arc<Semaphore>,
}

impl Seat {
    /// Completes when the connection must be closed.
    pub fn closed(&self) -> WaitForCancellationFutureOwned {
        self.closed.clone().cancelled_owned()
    }

    pub fn logged_in(&self) {
        if !self.calls.is_closed() {
            self.calls.close();
            self.lobby.0.lock().remove(&self.host, self.id);
        }
    }

    /// Waits until the connection may run another call. After its login there is no limit, and no permit.
    pub async fn call(&self) -> Option<OwnedSemaphorePermit> {
        self.calls.clone().acquire_owned().await.ok()
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        self.logged_in();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use keystead_base::clock::sleep;

    fn closed(seats: &[Seat]) -> Vec<usize> {
        (0..seats.len()).filter(|at| seats[*at].closed().now_or_never().is_some()).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_flood_closes_its_own_connections_and_none_that_has_logged_in() {
        let lobby = Lobby::default();
        let seats = ["user:1", "[::1]:1", "[::2]:1", "[::3]:1", "[::4]:1"].map(|from| lobby.enter(from));
        seats[1].logged_in();
        assert!(lobby.make_room() && lobby.make_room());
        assert_eq!(closed(&seats), [2, 3]);
        assert!(lobby.make_room() && lobby.make_room() && !lobby.make_room());
        assert_eq!(closed(&seats), [0, 2, 3, 4]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_burst_has_time_to_log_in_but_cannot_stay() {
        let lobby = Lobby::default();
        let seats = Vec::from_iter((0..MAX_STRANGERS + 2).map(|port| lobby.enter(&format!("pool:{port}"))));
        assert_eq!(closed(&seats), [0; 0]);
        sleep(GRACE).await;
        let _next = lobby.enter("user:1");
        assert_eq!(closed(&seats), [0, 1, 2]);
    }

    #[tokio::test]
    async fn few_calls_run_before_the_login() {
        let seat = Lobby::default().enter("a:1");
        let running = futures::future::join_all((0..MAX_CALLS).map(|_| seat.call())).await;
        let mut next = Box::pin(seat.call());
        assert!(running.iter().all(Option::is_some) && (&mut next).now_or_never().is_none());
        seat.logged_in();
        assert!(next.await.is_none());
    }
}
