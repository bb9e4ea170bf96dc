//! Keeps partitions moving during crashes by repeatedly draining and undraining the guest, and tracks whether a move is
//! in progress. While the grid does not respond, the last known state is kept, because finishing a move needs a write.

use super::grid::GUEST;
use super::poll_budget::PollBudget;
use keystead::client::Client;
use keystead::clock::{self, JoinHandle};
use keystead_node::{PartitionInfo, ReplicaState};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

/// Poll interval.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Time allowed for the moves of one change to start and finish.
const TURN: Duration = Duration::from_secs(5);
/// How long a round waits for a move.
const WAIT: Duration = Duration::from_secs(30);

#[derive(Default)]
struct State {
    moving: AtomicBool,
    drained: AtomicBool,
    stop: AtomicBool,
}

/// The task that drains and undrains the guest.
pub(super) struct Mover {
    state: Arc<State>,
    work: JoinHandle<()>,
}

impl Mover {
    /// Begins, with a guest that is drained or not.
    pub(super) fn start(client: &Client, drained: bool) -> Mover {
        let state = Arc::new(State { drained: drained.into(), ..State::default() });
        let work = clock::spawn(work(client.clone(), state.clone()));
        Mover { state, work }
    }

    /// Whether anything moves.
    pub(super) fn is_moving(&self) -> bool {
        self.state.moving.load(Relaxed)
    }

    /// Waits until something moves. Returns false if nothing did in time.
    pub(super) async fn until_moving(&self) -> bool {
        let mut polls = PollBudget::of(WAIT, POLL_INTERVAL);
        while !self.is_moving() {
            if !polls.next().await {
                return false;
            }
        }
        true
    }

    /// Waits until something moves to the guest.
    pub(super) async fn until_moving_to_guest(&self) {
        let mut polls = PollBudget::of(WAIT, POLL_INTERVAL);
        while (!self.is_moving() || self.state.drained.load(Relaxed)) && polls.next().await {}
    }

    /// Stops without waiting for the last change's moves; returns whether the guest is drained.
    pub(super) async fn stop(self) -> bool {
        self.state.stop.store(true, Relaxed);
        // The task only waits for one last response.
        let _ = self.work.await;
        self.state.drained.load(Relaxed)
    }
}

async fn work(client: Client, state: Arc<State>) {
    while !state.stop.load(Relaxed) {
        let drained = !state.drained.load(Relaxed);
        if client.drain_member(&format!("n{}", GUEST + 1), !drained).await.is_err() {
            // The request may have taken effect anyway; retry it.
            poll_moving(&client, &state).await;
            continue;
        }
        state.drained.store(drained, Relaxed);
        let (mut polls, mut moved) = (PollBudget::of(TURN, POLL_INTERVAL), false);
        while !state.stop.load(Relaxed) && polls.next().await {
            let moves = poll_moving(&client, &state).await;
            if moved && !moves {
                break;
            }
            moved |= moves;
        }
    }
}

async fn poll_moving(client: &Client, state: &State) -> bool {
    let moves = |partition: &PartitionInfo| partition.replicas.iter().any(|at| at.state != ReplicaState::Holding);
    if let Ok(partitions) = client.partitions().await {
        state.moving.store(partitions.iter().any(moves), Relaxed);
    }
    state.moving.load(Relaxed)
}
