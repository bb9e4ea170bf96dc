//! Which founders peers choose from their seed lists, and when an acknowledged record may be dropped.

use super::*;
use crate::cluster::wire::BootstrapState;
use keystead_base::types::GridId;
use keystead_meta::BootstrapPeer;
use std::collections::BTreeMap;

/// A peer without a grid that has reached these seeds.
pub(crate) fn hello(node: u64, seeds: &[u64]) -> Hello {
    let state = BootstrapState {
        configured: seeds.iter().map(|seed| format!("h{seed}:1")).collect(),
        seeds: seeds.iter().map(|seed| Some(NodeId(*seed))).collect(),
        ..BootstrapState::default()
    };
    let (name, address) = (format!("n{node}"), format!("h{node}:1"));
    Hello { node: NodeId(node), name, address, zone: None, weight: 1, grid: None, bootstrap: Some(state) }
}

pub(crate) fn seed(hello: Hello) -> Seed {
    Seed { address: hello.address.clone(), hello: Ok(hello) }
}

pub(crate) fn silent(node: u64) -> Seed {
    Seed { address: format!("h{node}:1"), hello: Err(Error::new(Code::PeerUnreachable, "refused")) }
}

/// The founders that peer `me` chooses; peer n has `lists[n - 1]`, and `reaches` says which peers can talk.
fn chosen(lists: &[Vec<u64>], me: u64, reaches: &dyn Fn(u64, u64) -> bool) -> Result<Vec<u64>> {
    let list = |node: u64| &lists[node as usize - 1];
    let peer = |node: u64| {
        let mut peer = hello(node, list(node));
        let seeds = peer.bootstrap.iter_mut().flat_map(|state| &mut state.seeds);
        seeds.for_each(|seed| *seed = seed.filter(|seed| reaches(node, seed.0)));
        peer
    };
    let ask = |node: &u64| if reaches(me, *node) { seed(peer(*node)) } else { silent(*node) };
    let seeds: Vec<Seed> = list(me).iter().map(ask).collect();
    Ok(choose_founders(&peer(me), &seeds)?.iter().map(|peer| peer.node.0).collect())
}

#[test]
fn identical_lists_keep_the_first_three_seeds_in_order_and_need_no_others() {
    let lists = vec![vec![5, 2, 4, 1, 3]; 5];
    let reaches = |_, to| [5, 2, 4].contains(&to);
    assert_eq!(chosen(&lists, 2, &reaches), Ok(vec![5, 2, 4]));
}

#[test]
fn the_same_seeds_give_one_set_of_founders_in_any_order_and_across_any_network_split() {
    let mut state = 1_u64;
    let mut below = |bound: u64| {
        state = xxhash_rust::xxh3::xxh3_64(&state.to_le_bytes());
        state % bound
    };
    for _ in 0..2000 {
        let count = 2 + below(7);
        let mut lists: Vec<Vec<u64>> = Vec::new();
        for node in 1..=count {
            let mut list: Vec<u64> = (1..=count).collect();
            match below(8) {
                0 => list.sort_by_cached_key(|_| below(100)),
                1 => list.retain(|seed| *seed != node),
                // Peers 1 to 3 list each other first, and so do peers 4 to 6.
                _ => list.rotate_left((node as usize - 1) / 3 * 3),
            }
            lists.push(list);
        }
        let mut proposals = BTreeSet::new();
        for node in 1..=count {
            let founders = chosen(&lists, node, &|_, _| true).expect("all peers answer");
            if founders[0] == node {
                proposals.insert(Nodes::from_iter(founders.into_iter().map(NodeId)));
            }
        }
        let proposal = proposals.pop_first().expect("a proposer");
        assert!(proposals.is_empty(), "{lists:?}");
        let sides: BTreeMap<u64, bool> = (1..=count).map(|node| (node, (node <= 3) != (below(8) == 0))).collect();
        for node in 1..=count {
            let split = chosen(&lists, node, &|from, to| sides[&from] == sides[&to]).ok();
            let whole = chosen(&lists, node, &|_, _| true).ok();
            let choices = split.into_iter().chain(whole);
            for founders in choices.filter(|founders| founders.contains(&node) || proposal.contains(&NodeId(node))) {
                assert_eq!(Nodes::from_iter(founders.into_iter().map(NodeId)), proposal, "{lists:?} {sides:?}");
            }
        }
    }
}

#[test]
fn a_peer_that_only_names_the_founders_never_becomes_one() {
    let lists = [vec![2], vec![2, 3, 4], vec![2, 3, 4], vec![2, 3, 4]];
    let refused = chosen(&lists, 1, &|_, _| true).expect_err("it waits for their grid");
    assert!(refused.what.contains("h2:1,h3:1,h4:1 at h2:1, and h2:1 here"), "{refused}");
}

#[test]
fn an_acknowledged_record_is_dropped_only_if_its_grid_cannot_have_served() {
    let founder = |node: u64| {
        let Hello { node, name, address, zone, weight, .. } = hello(node, &[]);
        BootstrapPeer { node, name, address, zone, weight }
    };
    let founders = (1..=3).map(founder).collect();
    let record =
        BootstrapRecord { grid: GridId(7), founders, founder_list: vec![], partitions: 1, replicas: 3, created_ms: 0 };
    let idle = |node| Some(hello(node, &[]));
    let member = Some(Hello { grid: Some(record.clone()), ..hello(3, &[]) });
    let pending = Some(BootstrapState { pending: Some(record.grid.to_string()), ..BootstrapState::default() });
    let proposing = |bootstrap| Some(Hello { bootstrap, ..hello(1, &[]) });
    for (case, proposer, third, all_seeds_answer, expected) in [
        ("still proposed", proposing(pending), idle(3), true, None),
        ("withdrawn", idle(1), None, false, Some(Outcome::Abandoned)),
        ("the proposer is down", None, idle(3), false, None),
        ("the proposer is no seed any more", None, idle(3), true, Some(Outcome::Abandoned)),
        ("the proposer was wiped", idle(9), idle(3), true, Some(Outcome::Abandoned)),
        ("wiped, and the third may have served with it", idle(9), None, true, None),
        ("wiped, and the third has the grid", idle(9), member, true, Some(Outcome::Committed)),
    ] {
        assert_eq!(outcome(&record, &[proposer, idle(2), third], all_seeds_answer).ok(), expected, "{case}");
    }
}
