//! The scripted network between the replicas of a [`super::trio::Trio`]: each message is delivered, held or dropped.
//!
//! Calls run behind the callee's gate and are counted, so a scenario can wait for a message and verify its arrival. A
//! held message is delivered on release, however late, even if its caller no longer waits.

use crate::dice::Dice;
use bytes::Bytes;
use keystead::clock::{Gate, Instant, sleep, sleep_until, spawn, timeout_at};
use keystead::error::{Code, Error, Result};
use keystead::types::{GroupId, NodeId};
use keystead_net::peer::Lane;
use keystead_raft::network::{IncomingSnapshots, RaftTransport, kind};
use keystead_raft::{Group, answer_questions};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{oneshot, watch};

/// All kinds of Raft's messages.
pub(super) const ALL: [u8; 8] = [
    kind::HEARTBEAT,
    kind::APPEND,
    kind::VOTE,
    kind::PRE_VOTE,
    kind::TRANSFER,
    kind::SNAPSHOT_CHUNK,
    kind::SNAPSHOT_END,
    kind::CONFIRM,
];

/// The messages that carry entries and the commit index.
pub(super) const LOG: [u8; 2] = [kind::HEARTBEAT, kind::APPEND];

/// One half of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Half {
    /// The request.
    Question,
    /// The response.
    Answer,
}

/// How a message is treated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    /// It waits.
    Held,
    /// It is lost.
    Lost,
    /// This many pass; later ones are held.
    Few(u32),
}

/// Caller, callee, message kind and half of the call.
type Way = (u64, u64, u8, Half);

/// The called side of a replica that runs.
#[derive(Clone)]
pub(super) struct End {
    pub(super) group: Arc<Group>,
    pub(super) receptions: Arc<IncomingSnapshots>,
    pub(super) gate: Arc<Gate>,
}

#[derive(Default)]
struct State {
    ends: BTreeMap<u64, End>,
    fates: BTreeMap<Way, Fate>,
    passed: BTreeMap<Way, u64>,
    waiting: BTreeMap<Way, u64>,
}

/// The network.
pub(super) struct Wire {
    state: Mutex<State>,
    changed: watch::Sender<u64>,
    /// A separate gate, so that a paused sender's messages are still delivered.
    ether: Arc<Gate>,
    dice: Mutex<Dice>,
}

impl Wire {
    /// A network on which everything passes.
    pub(super) fn new(seed: u64) -> Arc<Self> {
        Arc::new(Wire {
            state: Mutex::default(),
            changed: watch::Sender::new(0),
            ether: Gate::new(),
            dice: Mutex::new(Dice::new(seed, "wire")),
        })
    }

    /// The network as one replica calls on it.
    pub(super) fn seen_by(self: &Arc<Self>, me: u64) -> Arc<dyn RaftTransport> {
        Arc::new(Seen { me, wire: self.clone() })
    }

    /// A replica runs and may be called.
    pub(super) fn plug(&self, id: u64, end: End) {
        self.state.lock().ends.insert(id, end);
    }

    /// Removes a replica; calls to it get no response.
    pub(super) fn unplug(&self, id: u64) {
        self.state.lock().ends.remove(&id);
    }

    /// Decides the fate of one half of the calls of these kinds.
    pub(super) fn set(&self, caller: u64, called: u64, kinds: &[u8], half: Half, fate: Fate) {
        let ways = kinds.iter().map(|kind| ((caller, called, *kind, half), fate));
        self.state.lock().fates.extend(ways);
        crate::event!("wire", "{caller} to {called}: {half:?} of {kinds:?} is {fate:?}");
        self.changed.send_modify(|changes| *changes += 1);
    }

    /// Releases these messages, held ones first.
    pub(super) fn let_go(&self, caller: u64, called: u64, kinds: &[u8], half: Half) {
        self.state
            .lock()
            .fates
            .retain(|way, _| (way.0, way.1, way.3) != (caller, called, half) || !kinds.contains(&way.2));
        crate::event!("wire", "{caller} to {called}: {half:?} of {kinds:?} passes");
        self.changed.send_modify(|changes| *changes += 1);
    }

    /// Cuts both directions and drops held messages.
    pub(super) fn cut(&self, one: u64, other: u64) {
        for (caller, called) in [(one, other), (other, one)] {
            for half in [Half::Question, Half::Answer] {
                self.set(caller, called, &ALL, half, Fate::Lost);
            }
        }
    }

    /// Everything passes between the two.
    pub(super) fn heal(&self, one: u64, other: u64) {
        for (caller, called) in [(one, other), (other, one)] {
            for half in [Half::Question, Half::Answer] {
                self.let_go(caller, called, &ALL, half);
            }
        }
    }

    /// How many of these have passed so far.
    pub(super) fn passed(&self, caller: u64, called: u64, kind: u8, half: Half) -> u64 {
        self.state.lock().passed.get(&(caller, called, kind, half)).copied().unwrap_or(0)
    }

    /// How many of these wait now.
    pub(super) fn waiting(&self, caller: u64, called: u64, kind: u8, half: Half) -> u64 {
        self.state.lock().waiting.get(&(caller, called, kind, half)).copied().unwrap_or(0)
    }

    /// Whether a message is delivered or lost; `None` while it is held.
    fn fate(&self, way: Way) -> Option<bool> {
        let mut state = self.state.lock();
        let goes = match state.fates.get_mut(&way) {
            None => Some(true),
            Some(Fate::Few(left)) if *left > 0 => {
                *left -= 1;
                Some(true)
            }
            Some(Fate::Lost) => Some(false),
            Some(Fate::Held | Fate::Few(_)) => None,
        };
        if goes == Some(true) {
            *state.passed.entry(way).or_default() += 1;
        }
        goes
    }

    /// Waits until a message passes; false when it is lost.
    async fn pass(&self, way: Way) -> bool {
        let latency = self.dice.lock().between(1, 3);
        sleep(Duration::from_millis(latency)).await;
        let mut changed = self.changed.subscribe();
        if let Some(goes) = self.fate(way) {
            return goes;
        }
        *self.state.lock().waiting.entry(way).or_default() += 1;
        let goes = loop {
            // The sender lives as long as this network.
            let _ = changed.changed().await;
            if let Some(goes) = self.fate(way) {
                break goes;
            }
        };
        *self.state.lock().waiting.entry(way).or_default() -= 1;
        goes
    }

    async fn carry(self: Arc<Self>, call: (u64, u64, u8), bytes: Bytes, to: oneshot::Sender<Result<Bytes>>) {
        let (caller, called, asked) = call;
        if !self.pass((caller, called, asked, Half::Question)).await {
            return;
        }
        let Some(end) = self.state.lock().ends.get(&called).cloned() else { return };
        let answer = match asked {
            kind::CONFIRM => {
                let group = end.group.clone();
                end.gate.run(async move { answer_questions(bytes, |_, _| group.saved_vote()) }).await
            }
            asked => {
                let receptions = end.receptions.clone();
                let answer = async move { end.group.receive(NodeId(caller), &receptions, asked, bytes).await };
                end.gate.run(answer).await
            }
        };
        if self.pass((caller, called, asked, Half::Answer)).await {
            // The caller may have stopped waiting.
            let _ = to.send(answer);
        }
    }
}

struct Seen {
    me: u64,
    wire: Arc<Wire>,
}

#[async_trait::async_trait]
impl RaftTransport for Seen {
    async fn call(
        &self,
        to: NodeId,
        _: Lane,
        _: GroupId,
        kind: u8,
        payload: Bytes,
        deadline: Duration,
    ) -> Result<Bytes> {
        let until = Instant::now() + deadline;
        let (sender, answer) = oneshot::channel();
        let journey = self.wire.clone().carry((self.me, to.0, kind), payload, sender);
        let begin = async move { drop(spawn(journey)) };
        self.wire.ether.clone().run(begin).await;
        if let Ok(Ok(answer)) = timeout_at(until, answer).await {
            return answer;
        }
        // The caller of a lost message only sees a timeout.
        sleep_until(until).await;
        Err(Error::new(Code::DeadlineExceeded, "no answer came"))
    }
}
