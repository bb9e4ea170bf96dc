//! Turns the configured seeds into distinct peers: resolves names, asks every address, and merges aliases.

use super::{Bootstrap, REQUEST_TIMEOUT};
use crate::cluster::wire::Hello;
use futures::future::join_all;
use futures::stream::{FuturesUnordered, StreamExt};
use keystead_base::clock;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{GridId, NodeId};
use keystead_meta::MAX_BOOTSTRAP_PEERS;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Addresses of one name that are used.
const MAX_ADDRESSES: usize = 64;
/// How long the remaining seeds have once the grid is known. Those that answer are fallbacks for the join request.
const GRACE: Duration = Duration::from_millis(50);

/// An address, and what the peer there answered.
#[derive(Clone, Debug)]
pub(super) struct Seed {
    pub(super) address: String,
    pub(super) hello: Result<Hello>,
}

impl Seed {
    pub(super) fn node(&self) -> Option<NodeId> {
        self.hello.as_ref().ok().map(|hello| hello.node)
    }
}

impl Bootstrap {
    /// The sorted addresses of each configured seed, so that all peers see them in the same order.
    pub(super) async fn resolve_seeds(&self) -> Vec<Result<Vec<String>>> {
        join_all(self.settings.seeds.iter().map(|seed| self.resolve(seed))).await
    }

    async fn resolve(&self, seed: &str) -> Result<Vec<String>> {
        if seed == self.settings.address {
            return Ok(vec![seed.to_owned()]);
        }
        let cause = match clock::timeout(REQUEST_TIMEOUT, self.network.resolve(seed)).await {
            Ok(Ok(addresses)) if !addresses.is_empty() => {
                return Ok(BTreeSet::from_iter(addresses).into_iter().take(MAX_ADDRESSES).collect());
            }
            Ok(Ok(_)) => "it has no address".to_owned(),
            Ok(Err(error)) => error.to_string(),
            Err(_) => "the lookup timed out".to_owned(),
        };
        Err(Error::new(Code::PeerUnreachable, format!("the name cannot be resolved: {cause}")))
    }

    /// The answers at the addresses of each configured seed. With `may_end_early`, the call does not wait for
    /// answers that cannot change which grid has the most seeds.
    pub(super) async fn ask_seeds(&self, resolved: &[Result<Vec<String>>], may_end_early: bool) -> Vec<Vec<Seed>> {
        // A late answer could change which IP family of a name counts.
        let may_end_early = may_end_early && !resolved.iter().flatten().any(|addresses| has_both_families(addresses));
        let mut seeds: Vec<Seed> = resolved.iter().flatten().flatten().map(|address| unanswered(address)).collect();
        let addresses = resolved.iter().flatten().flatten().enumerate();
        let mut asked: FuturesUnordered<_> = addresses.map(|(at, address)| self.ask_address(at, address)).collect();
        while let Some((at, hello)) = asked.next().await {
            seeds[at].hello = hello;
            if may_end_early && lead(&seeds, self.directory.me()) > asked.len() {
                break;
            }
        }
        if !asked.is_empty() {
            let rest = asked.for_each(|(at, hello)| {
                seeds[at].hello = hello;
                std::future::ready(())
            });
            clock::timeout(GRACE, rest).await.ok();
        }
        let mut seeds = seeds.into_iter();
        let entry = |(name, found): (&String, &Result<Vec<String>>)| match found {
            Ok(addresses) => one_family(name, seeds.by_ref().take(addresses.len()).collect()),
            Err(error) => vec![Seed { address: name.clone(), hello: Err(error.clone()) }],
        };
        self.settings.seeds.iter().zip(resolved).map(entry).collect()
    }

    async fn ask_address(&self, at: usize, address: &str) -> (usize, Result<Hello>) {
        (at, if address == self.settings.address { Ok(self.hello()) } else { self.ask(address).await })
    }
}

fn unanswered(address: &str) -> Seed {
    Seed { address: address.to_owned(), hello: Err(Error::new(Code::PeerUnreachable, "it has not answered yet")) }
}

/// By how many peers the grid with the most seeds is ahead of the next one.
fn lead(seeds: &[Seed], me: NodeId) -> usize {
    let mut grids: BTreeMap<GridId, BTreeSet<NodeId>> = BTreeMap::new();
    for seed in seeds {
        if let Ok(Hello { node, grid: Some(record), .. }) = &seed.hello
            && *node != me
        {
            grids.entry(record.grid).or_default().insert(*node);
        }
    }
    let mut sizes: Vec<usize> = grids.values().map(BTreeSet::len).collect();
    sizes.sort_unstable();
    sizes.pop().unwrap_or(0) - sizes.pop().unwrap_or(0)
}

fn is_v6(address: &str) -> bool {
    address.starts_with('[')
}

fn has_both_families(addresses: &[String]) -> bool {
    addresses.iter().any(|address| is_v6(address)) && addresses.iter().any(|address| !is_v6(address))
}

/// Keeps the addresses of the first IP family that answers: the peers may not listen on the other.
fn one_family(name: &str, mut seeds: Vec<Seed>) -> Vec<Seed> {
    match seeds.iter().find(|seed| seed.hello.is_ok()).map(|seed| is_v6(&seed.address)) {
        Some(family) => seeds.retain(|seed| is_v6(&seed.address) == family),
        None => {
            seeds.truncate(1);
            seeds.iter_mut().for_each(|seed| name.clone_into(&mut seed.address));
        }
    }
    seeds
}

/// One seed per peer, in the configured order. An address that does not answer counts as a peer.
///
/// # Errors
/// `FoundingMismatch` if two peers share an id, or if two of the first seeds name the same peer.
pub(super) fn distinct(me: &Hello, entries: &[Vec<Seed>]) -> Result<Vec<Seed>> {
    let is_plain_list = entries.iter().all(|entry| entry.len() == 1);
    let mut seeds: Vec<Seed> = Vec::new();
    for (at, entry) in entries.iter().enumerate() {
        let one_host = is_one_host(entries, at);
        for seed in entry.iter().filter(|seed| !one_host || seed.hello.is_ok()) {
            let Ok(hello) = &seed.hello else {
                seeds.push(seed.clone());
                continue;
            };
            let earlier = seeds.iter().find(|earlier| earlier.node() == Some(hello.node));
            let twin = if hello.node == me.node { Some(me) } else { earlier.and_then(|seed| seed.hello.as_ref().ok()) };
            if let Some(twin) = twin.filter(|twin| twin.address != hello.address || twin.name != hello.name) {
                let what = format!("the peers at {} and {} have the same node id", twin.address, seed.address);
                let remedy = "one data directory is a copy of the other: give each peer a new one";
                return Err(Error::new(Code::FoundingMismatch, what).remedy(remedy));
            }
            match earlier {
                None => seeds.push(seed.clone()),
                // Other hosts may resolve the two differently, and would then choose other founders.
                Some(earlier) if is_plain_list && seeds.len() < MAX_BOOTSTRAP_PEERS => {
                    let what = format!("two of the first seeds are the same peer, at {}", earlier.address);
                    return Err(Error::new(Code::FoundingMismatch, what).remedy("name each peer once in --seeds"));
                }
                Some(_) => {}
            }
        }
    }
    Ok(seeds)
}

/// Whether a name in a list of several stands for one peer that listens on only some of its host's addresses.
fn is_one_host(entries: &[Vec<Seed>], at: usize) -> bool {
    let nodes: BTreeSet<NodeId> = entries[at].iter().filter_map(Seed::node).collect();
    let others = entries.iter().enumerate().filter(|(other, _)| *other != at).flat_map(|(_, entry)| entry);
    // If every name has several addresses, two disjoint sets of peers could each take the list for their own.
    let is_anchored = entries.len() > 1 && entries.iter().any(|entry| entry.len() == 1);
    is_anchored && nodes.len() == 1 && !others.filter_map(Seed::node).any(|node| nodes.contains(&node))
}

#[cfg(test)]
mod tests {
    use super::super::plan::tests::{hello, seed, silent};
    use super::*;

    fn nodes(entries: &[Vec<Seed>]) -> Result<Vec<Option<u64>>> {
        let seeds = distinct(&hello(1, &[]), entries)?;
        Ok(seeds.iter().map(|seed| seed.node().map(|node| node.0)).collect())
    }

    #[test]
    fn a_silent_address_of_a_name_is_a_missing_peer_unless_the_name_is_one_host_of_a_list() {
        let (one, two) = (seed(hello(1, &[])), seed(hello(2, &[])));
        let name = vec![one.clone(), silent(9)];
        assert_eq!(nodes(std::slice::from_ref(&name)), Ok(vec![Some(1), None]));
        assert_eq!(nodes(&[name.clone(), vec![one]]), Ok(vec![Some(1), None]));
        assert_eq!(nodes(&[name.clone(), vec![two.clone()]]), Ok(vec![Some(1), Some(2)]));
        assert_eq!(nodes(&[name, vec![two, silent(8)]]), Ok(vec![Some(1), None, Some(2), None]));
    }

    #[test]
    fn an_ip_family_on_which_no_peer_listens_is_left_out() {
        let v6 = Seed { address: "[::1]:1".to_owned(), ..silent(9) };
        assert_eq!(one_family("localhost:1", vec![seed(hello(1, &[])), v6]).len(), 1);
    }

    #[test]
    fn a_copy_of_this_peer_does_not_count_for_its_grid() {
        let member = |node| seed(Hello { grid: Some(super::super::tests::record()), ..hello(node, &[]) });
        assert_eq!(lead(&[member(1), member(2), silent(3)], NodeId(1)), 1);
    }

    #[test]
    fn aliases_and_copied_directories_are_named() {
        let one = seed(hello(1, &[]));
        let alias = nodes(&[vec![one.clone()], vec![one.clone()]]).expect_err("an alias");
        assert!(alias.what.contains("the same peer"), "{alias}");
        let copy = seed(Hello { node: NodeId(1), ..hello(2, &[]) });
        let copied = nodes(&[vec![one, copy]]).expect_err("a copy");
        assert!(copied.what.contains("the same node id"), "{copied}");
    }
}
