//! The bootstrap protocol: a two-phase commit of the bootstrap record among the founders, or a join.
//!
//! The founders are the bootstrap peers that the record names.
//!
//! Only its proposer commits a record, so the proposer may withdraw one that is not committed, and the other founders
//! drop it when they learn that. A bootstrap that never completed thus follows corrected options.

use super::plan::{self, Outcome, waiting};
use super::seeds::{Seed, distinct};
use super::{Bootstrap, REQUEST_TIMEOUT, is_permanent};
use crate::cluster::wire::{Hello, kind};
use futures::future::join_all;
use keystead_base::clock;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{GridId, GroupId, NodeId};
use keystead_meta::partitions::count_for_peers;
use keystead_meta::{BootstrapPeer, BootstrapRecord, founder_list};
use keystead_net::peer::Lane;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The pause between two rounds.
const ROUND: Duration = Duration::from_millis(100);
/// Rounds between two lookups of the seeds' names.
const RESOLVE_EVERY: u32 = 10;
/// Rounds between two log lines that say what the peer waits for.
const REPORT_EVERY: u32 = 50;

/// How far the bootstrap has come.
#[derive(Debug, Default)]
pub struct Progress {
    /// The node at each distinct seed, if it answered in the last round.
    pub(super) seeds: Vec<Option<NodeId>>,
    /// The founders chosen last; a record is acknowledged only if it names the same nodes.
    founders: Vec<Hello>,
    /// Why the last round ended without a grid.
    obstacle: Option<Error>,
}

impl Bootstrap {
    /// Why the peer has no grid yet, if that is known.
    pub fn obstacle(&self) -> Option<String> {
        let obstacle = self.progress.lock().obstacle.clone()?;
        Some(if obstacle.remedy.is_empty() { obstacle.what } else { format!("{}; {}", obstacle.what, obstacle.remedy) })
    }

    /// Waits until the node has a grid: on disk, created with the other founders, or joined.
    ///
    /// # Errors
    /// `MemberRemoved` and disk errors. Conflicting options are logged, since another peer may be corrected.
    pub async fn find_grid(&self) -> Result<BootstrapRecord> {
        let (mut round, mut resolved) = (0_u32, Vec::new());
        loop {
            if let Some(record) = self.directory.record() {
                self.progress.lock().obstacle = None;
                self.report_partitions(&record);
                return Ok(record);
            }
            if round.is_multiple_of(RESOLVE_EVERY) {
                resolved = self.resolve_seeds().await;
            }
            round = round.wrapping_add(1);
            match self.run_round(&resolved, round == 1).await {
                Ok(()) => {}
                Err(error) if matches!(error.code, Code::NotReady | Code::FoundingMismatch) => {
                    if round.is_multiple_of(REPORT_EVERY) {
                        tracing::warn!(name = %self.settings.name, "no grid yet: {error}");
                    }
                    self.progress.lock().obstacle = Some(error);
                    clock::sleep(ROUND).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Whether the grid that is being created chooses its number of partitions, because no founder was given one.
    pub(crate) fn is_count_automatic(&self, record: &BootstrapRecord) -> bool {
        // After a restart the other founders' options are unknown, and the count stays as it is.
        let founders = self.progress.lock().founders.clone();
        self.settings.partitions.is_none()
            && (record.founders.len() == 1 || !founders.is_empty())
            && plan::requested_partitions(&founders) == Ok(None)
            && record.partitions == count_for_peers(record.founders.len() as u32)
    }

    fn report_partitions(&self, record: &BootstrapRecord) {
        if let Some(requested) = self.settings.partitions.filter(|requested| *requested != record.partitions) {
            tracing::warn!(
                name = %self.settings.name,
                "the option partitions = {requested} has no effect: the grid was created with {} partitions; leave the \
                 option out, and use `keystead repartition`",
                record.partitions
            );
        }
    }

    /// Asks all seeds once and acts on the answers. Succeeds only if the node then has a grid.
    async fn run_round(&self, resolved: &[Result<Vec<String>>], is_first: bool) -> Result<()> {
        let (me, pending) = (self.directory.me(), self.directory.identity().record);
        // Later rounds wait for all seeds: a slow one may be the only one that can admit this peer.
        let entries = self.ask_seeds(resolved, is_first && pending.is_none()).await;
        let mut grids: BTreeMap<GridId, Vec<&Seed>> = BTreeMap::new();
        for seed in entries.iter().flatten() {
            match &seed.hello {
                Ok(Hello { node, grid: Some(record), .. }) if *node != me => {
                    grids.entry(record.grid).or_default().push(seed);
                }
                Err(error) if is_permanent(error) => return Err(error.clone()),
                _ => {}
            }
        }
        let seeds = distinct(&self.hello(), &entries);
        self.progress.lock().seeds = seeds.iter().flatten().map(Seed::node).collect();
        if let Some(record) = pending {
            if grids.contains_key(&record.grid) {
                return self.commit(&record).await;
            }
            if !self.is_own(&record) {
                match self.outcome(&record, &entries.concat()).await? {
                    Outcome::Committed => return self.commit(&record).await,
                    Outcome::Abandoned => self.withdraw(|held| *held == record).await?,
                }
            }
        }
        if !grids.is_empty() {
            return self.join(grids.into_values().collect()).await;
        }
        if self.directory.is_without_data() {
            return Err(waiting("no seed has a grid, and a peer without data cannot create one"));
        }
        let founders = plan::choose_founders(&self.hello(), &seeds?)?;
        self.progress.lock().founders.clone_from(&founders);
        let Some(proposer) = founders.first().filter(|proposer| proposer.node != me) else {
            return self.propose(&founders).await;
        };
        self.withdraw(|held| self.is_own(held)).await?;
        plan::requested_partitions(&founders)?;
        Err(waiting(format!("{} has not created the grid yet; its log says why", proposer.address)))
    }

    fn is_own(&self, record: &BootstrapRecord) -> bool {
        record.founders.first().is_some_and(|proposer| proposer.node == self.directory.me())
    }

    async fn outcome(&self, record: &BootstrapRecord, seeds: &[Seed]) -> Result<Outcome> {
        let answers = join_all(record.founders.iter().map(|founder| self.find_founder(founder, seeds))).await;
        plan::outcome(record, &answers, seeds.iter().all(|seed| seed.hello.is_ok()))
    }

    /// The founder's answer, or that of the peer which has its address now.
    async fn find_founder(&self, founder: &BootstrapPeer, seeds: &[Seed]) -> Option<Hello> {
        match seeds.iter().find(|seed| seed.node() == Some(founder.node)) {
            _ if founder.node == self.directory.me() => Some(self.hello()),
            Some(seed) => seed.hello.clone().ok(),
            None => self.ask(&founder.address).await.ok(),
        }
    }

    /// Drops the uncommitted record, if `applies` to it.
    async fn withdraw(&self, applies: impl FnOnce(&BootstrapRecord) -> bool) -> Result<()> {
        self.change_identity(
            |identity| Ok(!identity.founded && identity.record.take_if(|held| applies(held)).is_some()),
        )
        .await
    }

    /// Notes that all founders have acknowledged the record.
    async fn commit(&self, record: &BootstrapRecord) -> Result<()> {
        self.change_identity(|identity| match identity.record.as_ref() == Some(record) {
            true => Ok(!std::mem::replace(&mut identity.founded, true)),
            false => Err(waiting("another founder's proposal has replaced this peer's")),
        })
        .await
    }

    /// Joins the grid that most seeds belong to: a peer that lost its disk may have created one of its own.
    async fn join(&self, mut grids: Vec<Vec<&Seed>>) -> Result<()> {
        let size = |seeds: &[&Seed]| seeds.iter().map(|seed| seed.node()).collect::<BTreeSet<_>>().len();
        grids.sort_by_key(|seeds| std::cmp::Reverse(size(seeds)));
        if let [one, other, ..] = &grids[..]
            && size(one) == size(other)
        {
            let what = format!("the seeds {} and {} belong to different grids", one[0].address, other[0].address);
            return Err(Error::new(Code::FoundingMismatch, what).remedy("list only peers of the grid to join"));
        }
        // Without founders no record is acknowledged, so no new grid can count on this peer while it joins.
        self.progress.lock().founders.clear();
        self.change_identity(|identity| match &identity.record {
            Some(held) if identity.founded || !self.is_own(held) => Err(waiting("a founder has just proposed a grid")),
            _ => Ok(identity.record.take().is_some()),
        })
        .await?;
        let mut refusal = waiting("no seed has a grid");
        // One seed may be cut off from the meta group while another is not.
        for seed in grids.first().into_iter().flatten() {
            match self.request_join(&seed.address, None).await {
                Ok(welcome) => return self.persist_join(welcome).await,
                Err(error) if is_permanent(&error) => return Err(error),
                Err(error) => refusal = waiting(format!("{} could not admit this peer ({})", seed.address, error.what)),
            }
        }
        Err(refusal)
    }

    /// Persists a record, has all other founders acknowledge it, and commits it.
    async fn propose(&self, founders: &[Hello]) -> Result<()> {
        let requested = plan::requested_partitions(founders)?;
        let wanted = self.new_record(founders, requested);
        let places = |record: &BootstrapRecord| {
            record.founders.iter().map(|founder| (founder.node, founder.address.clone())).collect::<BTreeSet<_>>()
        };
        // Other founders may have acknowledged the held record, so it is kept if it still fits.
        let fits = |held: &BootstrapRecord| {
            let partitions = requested.unwrap_or(held.partitions);
            places(held) == places(&wanted)
                && held.check_settings(&self.settings.seeds, partitions, self.settings.replicas).is_ok()
        };
        let record = self.directory.identity().record.filter(fits).unwrap_or(wanted.clone());
        self.change_identity(|identity| match &identity.record {
            Some(held) if identity.founded || !self.is_own(held) => Err(waiting("a founder has just proposed a grid")),
            _ => Ok(identity.record.replace(record.clone()).as_ref() != Some(&record)),
        })
        .await?;
        for founder in record.founders.iter().skip(1) {
            self.send_record(founder, &record).await?;
        }
        self.commit(&record).await
    }

    async fn send_record(&self, founder: &BootstrapPeer, record: &BootstrapRecord) -> Result<()> {
        let (address, payload) = (&founder.address, record.encode()?);
        match self
            .transport
            .call_address(address, Lane::Control, GroupId::META, kind::RECORD, payload, REQUEST_TIMEOUT)
            .await
        {
            Ok((peer, _)) if peer.node == founder.node => Ok(()),
            Ok((peer, _)) => {
                let what = format!("founder {} advertises {address}, where {} answers", founder.name, peer.name);
                Err(Error::new(Code::FoundingMismatch, what).remedy("give each peer its own address with --advertise"))
            }
            Err(error) if error.code == Code::FoundingMismatch => {
                self.report(&error);
                let what = format!("founder {address} refuses: {}", error.what);
                Err(Error { what, ..error })
            }
            Err(error) => Err(waiting(format!("founder {address} does not acknowledge ({})", error.what))),
        }
    }

    /// Persists another founder's record, which acknowledges it.
    ///
    /// # Errors
    /// `FoundingMismatch` if it conflicts with this peer's options; `NotReady` if this peer cannot tell yet, or still
    /// holds another record.
    pub async fn acknowledge(&self, record: BootstrapRecord) -> Result<()> {
        self.change_identity(|identity| {
            if identity.record.as_ref() == Some(&record) {
                return Ok(false);
            }
            if let Some(held) = &identity.record {
                return Err(waiting(format!("it has acknowledged the record of grid {}", held.grid)));
            }
            let founders = self.progress.lock().founders.clone();
            self.check_record(&record, &founders)?;
            identity.record = Some(record);
            Ok(true)
        })
        .await
    }

    fn check_record(&self, record: &BootstrapRecord, founders: &[Hello]) -> Result<()> {
        if founders.is_empty() || self.is_own(record) {
            return Err(waiting(self.obstacle().unwrap_or_else(|| "it has not asked its seeds yet".to_owned())));
        }
        let settings = &self.settings;
        let proposed: BTreeSet<NodeId> = record.founders.iter().map(|founder| founder.node).collect();
        let chosen: BTreeSet<NodeId> = founders.iter().map(|peer| peer.node).collect();
        let checked = if proposed == chosen && proposed.contains(&self.directory.me()) {
            let partitions = settings.partitions.unwrap_or(record.partitions);
            record.check_settings(&record.founder_list, partitions, settings.replicas)
        } else {
            let theirs = Vec::from_iter(record.founders.iter().map(|founder| founder.address.as_str())).join(",");
            let own = Vec::from_iter(founders.iter().map(|peer| peer.address.as_str())).join(",");
            let what = format!("the proposed founders are {theirs}; this peer's seeds lead to other nodes, at {own}");
            Err(Error::new(Code::FoundingMismatch, what))
        };
        let checked = checked.map_err(|error| error.at(format!("peer {} at {}", settings.name, settings.address)));
        checked.inspect_err(|error| self.report(error))
    }

    fn new_record(&self, founders: &[Hello], requested: Option<u32>) -> BootstrapRecord {
        let founder = |hello: &Hello| BootstrapPeer {
            node: hello.node,
            name: hello.name.clone(),
            address: hello.address.clone(),
            zone: hello.zone.clone(),
            weight: hello.weight,
        };
        BootstrapRecord {
            grid: GridId((u128::from(self.random.next_u64()) << 64) | u128::from(self.random.next_u64())),
            founders: founders.iter().map(founder).collect(),
            founder_list: founder_list(&self.settings.seeds).to_vec(),
            partitions: requested.unwrap_or_else(|| count_for_peers(founders.len() as u32)),
            replicas: self.settings.replicas,
            created_ms: self.clock.unix_ms(),
        }
    }
}
