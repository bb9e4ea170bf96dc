//! Tests of leadership confirmation: quorum rules, batching and the wire format.

use super::*;
use proptest::prelude::*;
use tokio::sync::Semaphore;

const G: GroupId = GroupId(7);

/// Replica `n` lives on node `n`.
struct Nodes {
    votes: BTreeMap<(GroupId, ReplicaId), Vote>,
    dead: BTreeSet<NodeId>,
    frames: Mutex<Vec<(NodeId, usize)>>,
    gate: Semaphore,
    /// If not empty, only these nodes wait at the gate.
    slow: BTreeSet<NodeId>,
    /// Latency of each response.
    time: Duration,
}

fn vote(term: u64, voted_for: ReplicaId, committed: bool) -> Vote {
    Vote { leader_id: LeaderId { term, voted_for }, committed }
}

fn nodes(votes: &[(ReplicaId, Vote)], dead: &[u64]) -> Arc<Nodes> {
    Arc::new(Nodes {
        votes: votes.iter().map(|(replica, vote)| ((G, *replica), *vote)).collect(),
        dead: dead.iter().map(|node| NodeId(*node)).collect(),
        frames: Mutex::default(),
        gate: Semaphore::new(1000),
        slow: BTreeSet::new(),
        time: Duration::ZERO,
    })
}

#[async_trait::async_trait]
impl RaftTransport for Nodes {
    async fn call(&self, to: NodeId, _: Lane, _: GroupId, asked: u8, bytes: Bytes, _: Duration) -> Result<Bytes> {
        assert!([kind::CONFIRM, kind::HEAR].contains(&asked));
        self.frames.lock().push((to, (bytes.len() - 1) / QUESTION));
        if self.dead.contains(&to) {
            return Err(Error::new(Code::PeerUnreachable, "dead"));
        }
        if !self.time.is_zero() {
            clock::sleep(self.time).await;
        }
        if self.slow.is_empty() || self.slow.contains(&to) {
            self.gate.acquire().await.expect("open").forget();
        }
        answer_questions(bytes, |group, replica| {
            self.votes.get(&(group, replica)).filter(|_| NodeId(replica) == to).copied()
        })
    }
}

fn electorate(configs: &[&[ReplicaId]]) -> Electorate {
    let configs: Vec<BTreeSet<ReplicaId>> = configs.iter().map(|voters| voters.iter().copied().collect()).collect();
    let nodes = configs.iter().flatten().map(|replica| (*replica, NodeId(*replica))).collect();
    Electorate { term: 5, configs, nodes }
}

/// Runs a confirmation for replica 1 as leader of term 5.
async fn asked(nodes: Arc<Nodes>, configs: &[&[ReplicaId]], own: Option<Vote>) -> Result<u64> {
    Confirmer::new(nodes).prove(G, 1, electorate(configs), own).await
}

const MINE: fn() -> Vote = || vote(5, 1, true);

#[tokio::test]
async fn a_majority_of_saved_votes_proves_it_and_less_does_not() {
    let three: &[&[ReplicaId]] = &[&[1, 2, 3]];
    assert_eq!(asked(nodes(&[(2, MINE())], &[3]), three, Some(MINE())).await.ok(), Some(5));
    assert!(asked(nodes(&[], &[2, 3]), three, Some(MINE())).await.is_err(), "alone");
    assert!(asked(nodes(&[(2, MINE())], &[3]), three, None).await.is_err(), "its own vote is not saved");
    assert_eq!(asked(nodes(&[(2, MINE()), (3, MINE())], &[]), three, None).await.ok(), Some(5), "without its own");
    assert_eq!(asked(nodes(&[], &[]), &[&[1]], Some(MINE())).await.ok(), Some(5), "the only voter");
    assert!(asked(nodes(&[], &[]), &[&[1]], Some(vote(6, 2, true))).await.is_err(), "it follows another by now");
    for other in [vote(6, 3, false), vote(6, 3, true), vote(5, 1, false), vote(5, 2, true), vote(4, 1, true)] {
        let said = asked(nodes(&[(2, other)], &[3]), three, Some(MINE())).await;
        assert!(said.is_err(), "{other:?}");
    }
}

#[tokio::test]
async fn a_joint_membership_needs_both_majorities() {
    let joint: &[&[ReplicaId]] = &[&[1, 2, 3], &[3, 4, 5]];
    let all = [(2, MINE()), (3, MINE()), (4, MINE()), (5, MINE())];
    assert_eq!(asked(nodes(&all, &[2, 4]), joint, Some(MINE())).await.ok(), Some(5));
    assert!(asked(nodes(&all, &[4, 5]), joint, Some(MINE())).await.is_err(), "one of 3, 4, 5");
    assert!(asked(nodes(&all, &[2, 3]), joint, Some(MINE())).await.is_err(), "one of 1, 2, 3");
}

#[tokio::test]
async fn queries_made_during_a_request_share_the_next_frame() {
    let nodes = nodes(&[(2, MINE())], &[]);
    nodes.gate.forget_permits(1000);
    let confirmer = Arc::new(Confirmer::new(nodes.clone()));
    let ask = || {
        let confirmer = confirmer.clone();
        clock::spawn(async move { confirmer.prove(G, 1, electorate(&[&[1, 2]]), Some(MINE())).await })
    };
    let first = ask();
    while nodes.frames.lock().is_empty() {
        tokio::task::yield_now().await;
    }
    let later: Vec<_> = (0..20).map(|_| ask()).collect();
    while confirmer.pairs.lock().pairs.get(&NodeId(2)).map_or(0, |pair| pair.waiting.len()) < 20 {
        tokio::task::yield_now().await;
    }
    nodes.gate.add_permits(2);
    for proof in std::iter::once(first).chain(later) {
        assert_eq!(proof.await.expect("runs").ok(), Some(5));
    }
    assert_eq!(*nodes.frames.lock(), [(NodeId(2), 1), (NodeId(2), 20)], "no query joins a frame in flight");
    while !confirmer.pairs.lock().pairs.is_empty() {
        tokio::task::yield_now().await;
    }
}

#[tokio::test(start_paused = true)]
async fn decided_queries_are_not_sent_to_a_slow_node() {
    let nodes = Arc::into_inner(nodes(&[(2, MINE())], &[])).expect("the only one");
    // The fast node takes longer than the hedge delay, so the slow node is queried too.
    let nodes = Arc::new(Nodes { slow: [NodeId(3)].into(), time: HEDGE * 2, ..nodes });
    nodes.gate.forget_permits(1000);
    let confirmer = Confirmer::new(nodes.clone());
    let three: &[&[ReplicaId]] = &[&[1, 2, 3]];
    for _ in 0..MAX_QUESTIONS + 10 {
        assert_eq!(confirmer.prove(G, 1, electorate(three), Some(MINE())).await.ok(), Some(5));
    }
    let waiting = confirmer.pairs.lock().pairs.get(&NodeId(3)).map_or(0, |pair| pair.waiting.len());
    assert!((1..=MAX_QUESTIONS).contains(&waiting), "{waiting} questions wait");
    nodes.gate.add_permits(1000);
    while !confirmer.pairs.lock().pairs.is_empty() {
        clock::sleep(HEDGE).await;
    }
    let asked: Vec<_> = nodes.frames.lock().iter().filter(|(node, _)| *node == NodeId(3)).copied().collect();
    assert_eq!(asked, [(NodeId(3), 1)], "only the frame that was in flight");
}

#[tokio::test(start_paused = true)]
async fn no_more_are_asked_than_are_needed_and_silent_ones_last() {
    let three: &[&[ReplicaId]] = &[&[1, 2, 3]];
    let alive = nodes(&[(2, MINE()), (3, MINE())], &[]);
    let confirmer = Confirmer::new(alive.clone());
    for _ in 0..10 {
        assert_eq!(confirmer.prove(G, 1, electorate(three), Some(MINE())).await.ok(), Some(5));
    }
    assert_eq!(alive.frames.lock().len(), 10);

    let one_dead = nodes(&[(3, MINE())], &[2]);
    let confirmer = Confirmer::new(one_dead.clone());
    for _ in 0..10 {
        assert_eq!(confirmer.prove(G, 1, electorate(three), Some(MINE())).await.ok(), Some(5));
    }
    let asked = one_dead.frames.lock().iter().filter(|(node, _)| *node == NodeId(2)).count();
    assert_eq!(asked, 1, "it did not answer the first time");
}

#[tokio::test]
async fn only_current_followers_pass_the_liveness_check() {
    // Replica 3 follows another leader, and replica 4 is dead.
    let nodes = nodes(&[(2, MINE()), (3, vote(6, 3, true)), (4, MINE()), (5, MINE())], &[4]);
    let confirmer = Confirmer::new(nodes.clone());
    let questions = (2..=5).map(|id| (NodeId(id), VoteQuery { group: G, replica: id, term: 5, leader: 1 }));
    assert_eq!(confirmer.hear(questions, RESPONSE_TIMEOUT).await, [2, 5].into());
    assert_eq!(confirmer.hear(std::iter::empty(), RESPONSE_TIMEOUT).await, [].into());
}

#[test]
fn golden_bytes() {
    let question = VoteQuery { group: GroupId(3), replica: 4, term: 5, leader: 6 };
    let mut golden = vec![1, 3, 0, 0, 0];
    golden.extend([4u64, 5, 6].iter().flat_map(|number| number.to_le_bytes()));
    assert_eq!(encode_questions([question].iter()), golden);
    assert_eq!(decode_questions(golden.clone().into()).expect("decodes"), [question]);
    let saved = vote(5, 6, true);
    assert_eq!(answer_questions(golden.clone().into(), |_, _| Some(saved)).expect("answers"), [1, 1].as_slice());
    assert_eq!(answer_questions(golden.clone().into(), |_, _| None).expect("answers"), [1, 0].as_slice());
    assert_eq!(decode_answers(&[1, 1, 0], 2).expect("decodes"), [true, false]);
    for damaged in [&[][..], &[2, 1], &[1], &[1, 2], &[1, 1, 1]] {
        assert!(decode_answers(damaged, 1).is_err());
    }
    golden.pop();
    assert!(decode_questions(golden.into()).is_err());
}

proptest! {
    #[test]
    fn questions_read_back(numbers in proptest::collection::vec(any::<(u32, u64, u64, u64)>(), 0..50)) {
        let questions: Vec<VoteQuery> = numbers
            .iter()
            .map(|(group, replica, term, leader)| VoteQuery {
                group: GroupId(*group),
                replica: *replica,
                term: *term,
                leader: *leader,
            })
            .collect();
        prop_assert_eq!(decode_questions(encode_questions(questions.iter())).expect("decodes"), questions);
    }
}
