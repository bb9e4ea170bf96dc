//! The decisions of a bootstrap, as pure functions of what the seeds answer.
//!
//! Each founder acknowledges one record at a time, and a grid needs all its founders. Two grids would therefore need
//! two disjoint sets of founders, which [`choose_founders`] never picks from the same seeds.

use super::seeds::Seed;
use crate::cluster::wire::Hello;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::NodeId;
use keystead_meta::{BootstrapRecord, MAX_BOOTSTRAP_PEERS};
use std::collections::BTreeSet;

#[cfg(test)]
pub(super) mod tests;

type Nodes = BTreeSet<NodeId>;

/// Why there is no grid yet, where waiting may help.
pub(super) fn waiting(what: impl Into<String>) -> Error {
    Error::new(Code::NotReady, what).remedy("")
}

/// The founders, with the one that proposes the record first. They need not include this peer.
///
/// The first three seeds are the founders if each of them lists the same three first. Otherwise all peers must know
/// the same set of peers, counting themselves, and each derives the same founders from that set.
///
/// # Errors
/// `NotReady` while answers are missing; `FoundingMismatch` if the seed lists do not allow a safe choice.
pub(super) fn choose_founders(me: &Hello, seeds: &[Seed]) -> Result<Vec<Hello>> {
    if seeds.is_empty() {
        return Ok(vec![me.clone()]);
    }
    let (first, rest) = seeds.split_at(seeds.len().min(MAX_BOOTSTRAP_PEERS));
    let first = answers(me, first, "")?;
    let group: Nodes = first.iter().map(|peer| peer.node).collect();
    if first.iter().all(|peer| first_seeds(peer).as_ref() == Some(&group)) {
        // Three other seeds could list themselves first, and create a second grid.
        let may_be_rival =
            |seed: &&Seed| seed.hello.as_ref().ok().and_then(first_seeds).is_none_or(|first| first.is_disjoint(&group));
        if rest.iter().filter(may_be_rival).count() < MAX_BOOTSTRAP_PEERS {
            return Ok(proposer_first(first));
        }
        return choose_from_set(me, seeds, "; all but two of the seeds must run before a grid is created");
    }
    choose_from_set(me, seeds, "; the peers list their seeds differently, so all seeds must run")
}

fn choose_from_set(me: &Hello, seeds: &[Seed], why_all: &str) -> Result<Vec<Hello>> {
    let mut peers = answers(me, seeds, why_all)?;
    if peers.iter().all(|peer| peer.node != me.node) {
        peers.push(me.clone());
    }
    peers.sort_by_key(|peer| peer.node);
    let all: Nodes = peers.iter().map(|peer| peer.node).collect();
    for peer in &peers {
        let Some(state) = &peer.bootstrap else {
            return Err(waiting(format!("the peer at {} has just entered a grid", peer.address)));
        };
        let (address, listed) = (&peer.address, state.configured.join(","));
        let known: Option<Nodes> = state.seeds.iter().copied().chain([Some(peer.node)]).collect();
        match known.filter(|_| !state.seeds.is_empty()) {
            None => return Err(waiting(format!("the peer at {address} has not reached all of its seeds ({listed})"))),
            Some(known) if known != all => {
                let own = me.bootstrap.as_ref().map(|state| state.configured.join(",")).unwrap_or_default();
                let what = format!("the seeds name different peers: {listed} at {address}, and {own} here");
                return Err(Error::new(Code::FoundingMismatch, what));
            }
            Some(_) => {}
        }
    }
    // Peers that list each other first do not wait for this choice, so it has to agree with theirs.
    let agrees = |group: &Nodes| {
        let mut members = peers.iter().filter(|peer| group.contains(&peer.node));
        members.all(|peer| first_seeds(peer).as_ref() == Some(group))
    };
    let group = peers.iter().filter_map(first_seeds).filter(agrees).min();
    let group = group.unwrap_or_else(|| all.into_iter().take(MAX_BOOTSTRAP_PEERS).collect());
    peers.retain(|peer| group.contains(&peer.node));
    Ok(proposer_first(peers))
}

fn answers(me: &Hello, seeds: &[Seed], why_needed: &str) -> Result<Vec<Hello>> {
    let answer = |seed: &Seed| match &seed.hello {
        Ok(hello) => Ok(if hello.node == me.node { me.clone() } else { hello.clone() }),
        Err(error) => Err(waiting(format!("seed {} does not answer ({}){why_needed}", seed.address, error.what))),
    };
    seeds.iter().map(answer).collect()
}

/// The first three seeds of a peer, once it has reached them.
fn first_seeds(peer: &Hello) -> Option<Nodes> {
    let seeds = &peer.bootstrap.as_ref()?.seeds;
    seeds.iter().take(MAX_BOOTSTRAP_PEERS).copied().collect::<Option<Nodes>>().filter(|nodes| !nodes.is_empty())
}

/// Prefers a founder that is its own first seed; the lowest node id breaks ties.
fn proposer_first(mut founders: Vec<Hello>) -> Vec<Hello> {
    let rank = |(_, peer): &(usize, &Hello)| {
        let first_seed = peer.bootstrap.as_ref().and_then(|state| *state.seeds.first()?);
        (first_seed != Some(peer.node), peer.node)
    };
    if let Some(at) = founders.iter().enumerate().min_by_key(rank).map(|(at, _)| at) {
        founders[..=at].rotate_right(1);
    }
    founders
}

/// The partition count that any of the founders was given.
///
/// # Errors
/// `FoundingMismatch` if two were given different counts.
pub(super) fn requested_partitions(founders: &[Hello]) -> Result<Option<u32>> {
    let mut requests = founders.iter().filter_map(|peer| Some((peer.bootstrap.as_ref()?.partitions?, &peer.address)));
    let Some((count, address)) = requests.next() else { return Ok(None) };
    match requests.find(|(other, _)| *other != count) {
        None => Ok(Some(count)),
        Some((other, at)) => {
            let what = format!("{address} was started with partitions {count}, and {at} with {other}");
            Err(Error::new(Code::FoundingMismatch, what))
        }
    }
}

/// The outcome of a record that this peer acknowledged.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// All founders acknowledged it: the grid exists.
    Committed,
    /// Its grid has never had a quorum, and this peer may acknowledge another record.
    Abandoned,
}

/// Decides the outcome of another peer's proposal. `answers` has one entry per founder of the record, from the peer
/// at its address now; they must have been requested after the record was acknowledged here.
///
/// # Errors
/// `NotReady` while the record may still be committed, or may have been.
pub(super) fn outcome(record: &BootstrapRecord, answers: &[Option<Hello>], all_seeds_answer: bool) -> Result<Outcome> {
    if answers.iter().flatten().any(|peer| peer.grid.as_ref().is_some_and(|grid| grid.grid == record.grid)) {
        return Ok(Outcome::Committed);
    }
    let mut founders = record.founders.iter().zip(answers);
    let Some((proposer, answer)) = founders.next() else { return Ok(Outcome::Abandoned) };
    let silent = match answer {
        Some(peer) if peer.node == proposer.node => {
            let pending = peer.bootstrap.as_ref().and_then(|state| state.pending.as_ref());
            if pending != Some(&record.grid.to_string()) {
                return Ok(Outcome::Abandoned);
            }
            return Err(waiting(format!("{} has proposed a grid, and waits for the other founders", proposer.address)));
        }
        None if !all_seeds_answer => Some(proposer),
        // The proposer was replaced, or dropped from the seeds. It may have committed, but alone it had no quorum.
        _ => founders.find(|(_, answer)| answer.is_none()).map(|(founder, _)| founder),
    };
    let Some(silent) = silent else { return Ok(Outcome::Abandoned) };
    let what = format!("founder {} does not answer, and may already belong to grid {}", silent.address, record.grid);
    Err(waiting(what).remedy("start it; if it is permanently lost, give this peer a new data directory"))
}
