//! Confirms leadership for linearizable reads, batched across all groups of a node. A leader with a valid read lease
//! skips this (see `lease`).
//!
//! The result is a term in which the local replica was leader at some moment after the call. Just enough voters for a
//! quorum are queried for their saved vote, and the others only if those are slow (hedged requests: Dean and Barroso,
//! "The Tail at Scale", 2013). Queries to one node share a frame, with one frame in flight; later queries join the
//! next. This costs a node two frames per round trip however many groups it leads, whereas heartbeats would cost two
//! per group.
//!
//! # Correctness
//! Let a read start at time `a`. This replica can miss a write acknowledged before `a` only if a leader of a higher
//! term was elected before `a`. That leader was elected by a quorum of some configuration, and each of those voters
//! *saved* its vote before sending it, hence before `a`. The responses here are produced after `a` from saved votes. A
//! voter that reports a vote for this leader and term had saved no later vote, and votes never regress. So the
//! confirming voters and the electing voters are disjoint. But both are quorums, and quorums of the same or of
//! consecutive configurations intersect: a contradiction.
//!
//! The configuration used here is at most one step behind this leader's newest, because openraft publishes the current
//! one before every wait and proposes the next only once the current one is committed. Both sides ignore a vote that is
//! not yet saved. Learners are never queried. A replica that lost its vote returns under a new id, whose responses do
//! not count.
//!
//! The caller must have applied an entry of its own term (the run's marker), so that it has everything that earlier
//! terms committed. This module neither decides what may be read nor changes any vote.
//!
//! The same query, under another frame kind, checks that replicas are running before they are promoted to voters.

use super::group::Group;
use super::network::{RaftTransport, kind};
use super::types::{LeaderId, Vote};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use keystead_base::clock::{self, Awake};
use keystead_base::error::{Code, Error, Result};
use keystead_base::planted::{Bug, planted};
use keystead_base::types::{GroupId, NodeId, ReplicaId};
use keystead_net::peer::Lane;
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

const VERSION: u8 = 1;
/// Encoded size of a query.
const QUESTION: usize = 4 + 8 + 8 + 8;
/// Maximum queries per frame; the remainder waits for the next.
const MAX_QUESTIONS: usize = 4096;
/// Timeout for a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);
/// Without a quorum after this delay, the remaining voters are queried too.
const HEDGE: Duration = Duration::from_millis(5);

/// Whether the vote that `replica` of `group` has saved is for `leader` in `term`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct VoteQuery {
    group: GroupId,
    replica: ReplicaId,
    term: u64,
    leader: ReplicaId,
}

impl VoteQuery {
    fn is_answered_by(&self, vote: &Vote) -> bool {
        *vote == Vote { leader_id: LeaderId { term: self.term, voted_for: self.leader }, committed: true }
    }
}

/// A leader's term and voters, as currently published by openraft.
struct Electorate {
    term: u64,
    /// A quorum needs a majority of each set.
    configs: Vec<BTreeSet<ReplicaId>>,
    /// The node of each voter.
    nodes: BTreeMap<ReplicaId, NodeId>,
}

impl Electorate {
    /// `None` if the replica does not lead.
    fn of(group: &Group) -> Option<Self> {
        let metrics = group.raft().server_metrics();
        let metrics = metrics.borrow_watched();
        if metrics.state != ServerState::Leader || !metrics.vote.committed {
            return None;
        }
        let members = metrics.membership_config.membership();
        let node = |id| Some((id, members.get_node(&id)?.node));
        Some(Electorate {
            term: metrics.vote.leader_id.term,
            configs: members.get_joint_config().clone(),
            nodes: members.voter_ids().filter_map(node).collect(),
        })
    }
}

/// The term in which a replica leads as the only voter. Its own saved vote is a quorum, so it needs no lease.
fn leads_alone(group: &Group) -> Option<u64> {
    let metrics = group.raft().server_metrics();
    let vote = {
        let metrics = metrics.borrow_watched();
        let alone = metrics.membership_config.membership().get_joint_config().iter().flatten().eq([&group.replica()]);
        (alone && metrics.state == ServerState::Leader && metrics.vote.committed).then_some(metrics.vote)?
    };
    (group.saved_vote() == Some(vote)).then_some(vote.leader_id.term)
}

/// A confirmation that is waiting for a quorum.
struct PendingConfirmation {
    configs: Vec<BTreeSet<ReplicaId>>,
    progress: Mutex<Progress>,
}

struct Progress {
    agreed: BTreeSet<ReplicaId>,
    open: usize,
    done: Option<oneshot::Sender<bool>>,
}

fn majority(configs: &[BTreeSet<ReplicaId>], agreed: &BTreeSet<ReplicaId>) -> bool {
    !configs.is_empty() && configs.iter().all(|voters| voters.intersection(agreed).count() * 2 > voters.len())
}

impl PendingConfirmation {
    /// Whether the confirmation is decided or its caller is gone.
    fn is_over(&self) -> bool {
        self.progress.lock().done.as_ref().is_none_or(oneshot::Sender::is_closed)
    }

    fn answer(&self, replica: ReplicaId, yes: bool) {
        let mut progress = self.progress.lock();
        progress.open = progress.open.saturating_sub(1);
        if yes {
            progress.agreed.insert(replica);
        }
        let proved = majority(&self.configs, &progress.agreed);
        if (proved || progress.open == 0)
            && let Some(done) = progress.done.take()
        {
            // The receiver may have been dropped.
            let _ = done.send(proved);
        }
    }
}

/// Pending queries to one node.
#[derive(Default)]
struct Pair {
    waiting: Vec<(VoteQuery, Arc<PendingConfirmation>)>,
    /// Whether a sender task is running.
    busy: bool,
}

impl Pair {
    fn forget_decided(&mut self) {
        self.waiting.retain(|(_, asked)| !asked.is_over());
    }
}

/// Pending queries by node, and the nodes to avoid.
#[derive(Default)]
struct Pairs {
    pairs: BTreeMap<NodeId, Pair>,
    /// Nodes whose last request failed.
    silent: BTreeSet<NodeId>,
}

impl Pairs {
    /// Sorts by expected response time, fastest first.
    fn sort_by_expected_latency(&self, others: &mut [(ReplicaId, NodeId)]) {
        let waits = |pair: &Pair| pair.waiting.len() + usize::from(pair.busy);
        others.sort_by_key(|(_, node)| (self.silent.contains(node), self.pairs.get(node).map_or(0, waits)));
    }
}

/// Confirms leadership for the groups of a node.
pub struct Confirmer {
    transport: Arc<dyn RaftTransport>,
    pairs: Arc<Mutex<Pairs>>,
    awake: Awake,
}

impl Confirmer {
    /// Creates a confirmer that uses this transport.
    pub fn new(transport: Arc<dyn RaftTransport>) -> Self {
        Confirmer { transport, pairs: Arc::default(), awake: Awake::default() }
    }

    /// Whether [`Confirmer::confirm`] would currently need no round trip. This is not itself a confirmation.
    pub fn is_free(&self, group: &Group) -> bool {
        group.leads_by_lease(&self.awake).is_some()
    }

    /// The term in which the group's replica here leads now, if that is certain without asking another peer.
    pub fn leads_now(&self, group: &Group) -> Option<u64> {
        leads_alone(group).or_else(|| group.leads_by_lease(&self.awake))
    }

    /// Confirms that the local replica was leader at some moment after this call, and returns the term.
    ///
    /// # Errors
    /// `NoLeader` when it is not the leader or no quorum confirms it.
    pub async fn confirm(&self, group: &Group) -> Result<u64> {
        if let Some(term) = group.leads_by_lease(&self.awake) {
            return Ok(term);
        }
        let Some(electorate) = Electorate::of(group) else {
            return Err(Error::new(Code::NoLeader, "the local replica is not the leader"));
        };
        if planted(Bug::StaleRead) {
            return Ok(electorate.term);
        }
        self.prove(group.id(), group.replica(), electorate, group.saved_vote()).await
    }

    async fn prove(&self, group: GroupId, me: ReplicaId, electorate: Electorate, own: Option<Vote>) -> Result<u64> {
        let Electorate { term, configs, nodes } = electorate;
        let question = |replica| VoteQuery { group, replica, term, leader: me };
        let mut agreed = BTreeSet::new();
        if own.is_some_and(|vote| question(me).is_answered_by(&vote)) {
            agreed.insert(me);
        }
        if majority(&configs, &agreed) {
            return Ok(term);
        }
        let mut others: Vec<(ReplicaId, NodeId)> = nodes.into_iter().filter(|(replica, _)| *replica != me).collect();
        if others.is_empty() {
            // The sole voter has since saved another vote, and there is no other voter to query.
            return Err(Error::new(Code::NoLeader, "no quorum confirmed the leadership"));
        }
        self.pairs.lock().sort_by_expected_latency(&mut others);
        let mut enough = agreed.clone();
        let needed = others.iter().take_while(|(replica, _)| !majority(&configs, &enough) && enough.insert(*replica));
        let (first, rest) = others.split_at(needed.count());
        let (done, mut proved) = oneshot::channel();
        let progress = Mutex::new(Progress { agreed, open: others.len(), done: Some(done) });
        let asked = Arc::new(PendingConfirmation { configs, progress });
        let ask = |some: &[(ReplicaId, NodeId)]| {
            for (replica, node) in some {
                self.ask(*node, question(*replica), asked.clone());
            }
        };
        ask(first);
        let said = match clock::timeout(HEDGE, &mut proved).await {
            Ok(said) => said,
            Err(_) => {
                ask(rest);
                proved.await
            }
        };
        match said {
            Ok(true) => Ok(term),
            _ => Err(Error::new(Code::NoLeader, "no quorum confirmed the leadership")),
        }
    }

    /// Returns those of `replicas` that confirm, after this call, that they are running and follow the local leader.
    /// Waits for all of them, up to `within`. The leader itself counts as confirmed.
    pub async fn hear_from(
        &self,
        group: &Group,
        replicas: &BTreeSet<ReplicaId>,
        within: Duration,
    ) -> BTreeSet<ReplicaId> {
        group.act().await;
        let (status, leader) = (group.status(), group.replica());
        let question = |replica| VoteQuery { group: group.id(), replica, term: status.term, leader };
        let members = status.voters.iter().chain(&status.learners);
        let others = members.filter(|(replica, _)| **replica != leader && replicas.contains(replica));
        let mut heard = self.hear(others.map(|(replica, node)| (*node, question(*replica))), within).await;
        heard.extend(replicas.get(&leader));
        heard
    }

    async fn hear(
        &self,
        questions: impl Iterator<Item = (NodeId, VoteQuery)>,
        within: Duration,
    ) -> BTreeSet<ReplicaId> {
        let ask = |(node, question): (NodeId, VoteQuery)| async move {
            let payload = encode_questions([question].iter());
            let answer = self.transport.call(node, Lane::Control, question.group, kind::HEAR, payload, within).await;
            let yes = answer.and_then(|bytes| decode_answers(&bytes, 1)).is_ok_and(|answers| answers == [true]);
            yes.then_some(question.replica)
        };
        let answers: FuturesUnordered<_> = questions.map(ask).collect();
        answers.filter_map(std::future::ready).collect().await
    }

    fn ask(&self, node: NodeId, question: VoteQuery, asked: Arc<PendingConfirmation>) {
        let begin = {
            let mut pairs = self.pairs.lock();
            let pair = pairs.pairs.entry(node).or_default();
            if pair.waiting.len() >= MAX_QUESTIONS {
                // The node is slow: drop queries that other voters have decided. At most one per group remains.
                pair.forget_decided();
            }
            pair.waiting.push((question, asked));
            !std::mem::replace(&mut pair.busy, true)
        };
        if begin {
            clock::spawn(work(self.transport.clone(), self.pairs.clone(), node));
        }
    }
}

/// Sends a node's pending queries until none are left.
async fn work(transport: Arc<dyn RaftTransport>, pairs: Arc<Mutex<Pairs>>, node: NodeId) {
    loop {
        // Yield so that concurrent reads of different groups share a frame.
        tokio::task::yield_now().await;
        let round = {
            let mut pairs = pairs.lock();
            let Some(pair) = pairs.pairs.get_mut(&node) else { return };
            pair.forget_decided();
            let rest = pair.waiting.split_off(MAX_QUESTIONS.min(pair.waiting.len()));
            let round = std::mem::replace(&mut pair.waiting, rest);
            if round.is_empty() {
                pairs.pairs.remove(&node);
                return;
            }
            round
        };
        let payload = encode_questions(round.iter().map(|(question, _)| question));
        let answer = transport.call(node, Lane::Control, GroupId::META, kind::CONFIRM, payload, RESPONSE_TIMEOUT).await;
        let answers = answer.and_then(|bytes| decode_answers(&bytes, round.len()));
        match &answers {
            Ok(_) => pairs.lock().silent.remove(&node),
            Err(_) => pairs.lock().silent.insert(node),
        };
        let answers = answers.unwrap_or_else(|_| vec![false; round.len()]);
        for ((question, asked), yes) in round.into_iter().zip(answers) {
            asked.answer(question.replica, yes);
        }
    }
}

/// Responds to queries from the saved votes of the local replicas.
///
/// # Errors
/// `ProtocolMismatch` for a malformed payload.
pub fn answer_questions(payload: Bytes, saved_vote: impl Fn(GroupId, ReplicaId) -> Option<Vote>) -> Result<Bytes> {
    let mut answers = BytesMut::new();
    answers.put_u8(VERSION);
    for question in decode_questions(payload)? {
        let vote = saved_vote(question.group, question.replica);
        answers.put_u8(u8::from(vote.is_some_and(|vote| question.is_answered_by(&vote))));
    }
    Ok(answers.freeze())
}

fn damaged() -> Error {
    Error::new(Code::ProtocolMismatch, "a leadership confirmation request or response is malformed")
}

/// An empty request, used as a liveness probe.
pub(super) fn no_questions() -> Bytes {
    encode_questions([].iter())
}

fn encode_questions<'a>(questions: impl ExactSizeIterator<Item = &'a VoteQuery>) -> Bytes {
    let mut to = BytesMut::with_capacity(1 + questions.len() * QUESTION);
    to.put_u8(VERSION);
    for question in questions {
        to.put_u32_le(question.group.0);
        to.put_u64_le(question.replica);
        to.put_u64_le(question.term);
        to.put_u64_le(question.leader);
    }
    to.freeze()
}

fn decode_questions(mut from: Bytes) -> Result<Vec<VoteQuery>> {
    if from.is_empty() || from.get_u8() != VERSION || !from.len().is_multiple_of(QUESTION) {
        return Err(damaged());
    }
    let mut questions = Vec::with_capacity(from.len() / QUESTION);
    while from.has_remaining() {
        questions.push(VoteQuery {
            group: GroupId(from.get_u32_le()),
            replica: from.get_u64_le(),
            term: from.get_u64_le(),
            leader: from.get_u64_le(),
        });
    }
    Ok(questions)
}

fn decode_answers(from: &[u8], count: usize) -> Result<Vec<bool>> {
    match from.split_first() {
        Some((&VERSION, answers)) if answers.len() == count && answers.iter().all(|answer| *answer < 2) => {
            Ok(answers.iter().map(|answer| *answer == 1).collect())
        }
        _ => Err(damaged()),
    }
}

#[cfg(test)]
mod fuzz;
#[cfg(test)]
mod tests;
