//! How a node gets a grid and checks that it still belongs to it. The grid is on its disk, or it joins one, or it
//! creates one with the other founders (`bootstrap`).

mod bootstrap;
mod plan;
mod seeds;

use super::directory::Directory;
use super::identity::{Identity, IdentityFile};
use super::wire::{self, BootstrapState, Hello, Join, Welcome, kind};
use crate::clock::{self, Random, ThreadKind, Threads, WallClock, run_on};
use crate::error::{Code, Error, Result};
use crate::net::Network;
use crate::net::peer::{Lane, LongCall, PeerTransport};
use crate::types::{GroupId, ReplicaId};
use bytes::Bytes;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// How long one question to a seed may take.
const ASK: Duration = Duration::from_millis(1500);
/// How long it may take to be taken in.
const JOIN_TIME: Duration = Duration::from_secs(10);
/// Whoever takes this node in is asked so often whether it is still there, and has as long to answer.
const SIGN_OF_LIFE: Duration = Duration::from_secs(1);
/// Between two rounds of questions.
const ROUND: Duration = Duration::from_millis(200);
/// Between two questions whether this node still belongs to the grid.
const CHECK_EVERY: Duration = Duration::from_secs(2);
/// Checks after the start in which a grid of one stops if a seed belongs to another grid.
const STARTUP_CHECKS: usize = 15;

/// What a node was started with, as far as founding goes.
#[derive(Clone, Debug)]
pub struct FoundingSettings {
    /// Its name.
    pub name: String,
    /// Where it is reached.
    pub address: String,
    /// Its zone.
    pub zone: Option<String>,
    /// Its weight.
    pub weight: u32,
    /// The seed list.
    pub seeds: Vec<String>,
    /// The partition count, if one was given.
    pub partitions: Option<u32>,
    /// Replicas per partition, if it is founded.
    pub replicas: usize,
}

/// Takes part in founding.
pub struct Founding {
    /// What the node was started with.
    pub settings: FoundingSettings,
    /// The node.
    pub directory: Arc<Directory>,
    /// Its identity on disk.
    pub file: Arc<IdentityFile>,
    /// Connections to others.
    pub transport: Arc<PeerTransport>,
    /// Resolves the seeds' names.
    pub network: Arc<dyn Network>,
    /// How far the bootstrap has come.
    pub progress: Mutex<bootstrap::Progress>,
    /// Threads for the disk.
    pub threads: Arc<dyn Threads>,
    /// Mints the grid's id.
    pub random: Arc<dyn Random>,
    /// Dates the record.
    pub clock: Arc<dyn WallClock>,
    /// What was reported last: the same trouble is said once, however often it is met.
    pub reported: Mutex<String>,
    /// One change of the identity at a time.
    pub changing: tokio::sync::Mutex<()>,
}

impl Founding {
    /// What this node answers to who asks.
    pub fn hello(&self) -> Hello {
        let settings = &self.settings;
        // One read: a record that is committed meanwhile must not look as if it had been withdrawn.
        let Identity { node, record, founded, .. } = self.directory.identity();
        let bootstrap = (!founded).then(|| BootstrapState {
            configured: settings.seeds.clone(),
            seeds: self.progress().seeds.clone(),
            partitions: settings.partitions,
            pending: record.as_ref().map(|record| record.grid.to_string()),
        });
        Hello {
            node,
            name: settings.name.clone(),
            address: settings.address.clone(),
            zone: settings.zone.clone(),
            weight: settings.weight,
            grid: record.filter(|_| founded),
            bootstrap,
        }
    }

    /// Logs why founding does not get on, once per reason.
    fn report(&self, error: &Error) {
        let mut reported = self.reported.lock().unwrap_or_else(PoisonError::into_inner);
        if *reported != error.what {
            tracing::error!(%error, "the founders' settings differ: no grid is founded");
            reported.clone_from(&error.what);
        }
    }

    async fn save(&self, identity: Identity) -> Result<()> {
        let (file, copy) = (self.file.clone(), identity.clone());
        run_on(&self.threads, ThreadKind::Backend, move || file.save(&copy)).await??;
        self.directory.set_identity(identity);
        Ok(())
    }

    /// Changes the identity on disk, then here; `change` says whether there is anything to change, or why
    /// it must not be.
    ///
    /// # Errors
    /// What `change` says; the disk's.
    pub(super) async fn change_identity(&self, change: impl FnOnce(&mut Identity) -> Result<bool>) -> Result<()> {
        let _one = self.changing.lock().await;
        let mut identity = self.directory.identity();
        match change(&mut identity)? {
            true => self.save(identity).await,
            false => Ok(()),
        }
    }

    /// Asks the others whether this node belongs to their grid: all seeds at first, then one peer after the other.
    /// Returns the error that ends the peer.
    ///
    /// A peer of another grid is ignored, since it may have taken over a member's address. The exception is a grid
    /// that has only ever had this one member: its seeds can only mean that it was expected to join them.
    pub async fn check_standing(&self) -> Error {
        let mut foreign = None;
        for seed in &self.settings.seeds {
            match self.ask(seed).await {
                Err(error) if error.code == Code::MemberRemoved => return error,
                Err(error) if error.code == Code::ForeignGrid => foreign = Some(seed),
                _ => {}
            }
        }
        let mut strangers = BTreeSet::new();
        for turn in 0.. {
            clock::sleep(CHECK_EVERY).await;
            if let Some(seed) = foreign.filter(|_| turn < STARTUP_CHECKS && self.was_always_alone()) {
                let what = format!("this data directory holds a grid of one, and seed {seed} belongs to another grid");
                return Error::new(Code::ForeignGrid, what);
            }
            let mut addresses: BTreeSet<String> = self.settings.seeds.iter().cloned().collect();
            addresses.extend(self.directory.live().values().map(|peer| peer.address.clone()));
            addresses.extend(self.directory.view().members.values().map(|member| member.row.address.clone()));
            addresses.remove(&self.settings.address);
            let Some(address) = addresses.iter().nth(turn % addresses.len().max(1)) else { continue };
            match self.ask(address).await {
                Err(error) if error.code == Code::MemberRemoved => return error,
                Err(error) if error.code == Code::ForeignGrid && strangers.insert(address.clone()) => {
                    tracing::warn!(address, "ignoring a peer of another grid: {}", error.what);
                }
                _ => {}
            }
        }
        Error::internal("the peer's standing is checked no more")
    }

    /// Whether the grid has never had another member. Until the peer has caught up, its view may lack some.
    fn was_always_alone(&self) -> bool {
        let view = self.directory.view();
        self.directory.reluctance().is_none() && view.members.len() == 1 && view.removed.is_empty()
    }

    async fn ask(&self, seed: &str) -> Result<Hello> {
        let call = self.transport.call_address(seed, Lane::Control, GroupId::META, kind::HELLO, Bytes::new(), ASK);
        wire::decode(&call.await?.1)
    }

    pub(super) async fn ask_in(&self, address: &str, lost: Option<ReplicaId>) -> Result<Welcome> {
        let join = Join { hello: self.hello(), incarnation: self.directory.identity().incarnation.0, lost };
        let payload = wire::encode(&join)?;
        // A peer that loses its power while it is asked says nothing more: another one is asked soon.
        let call = LongCall {
            kind: kind::JOIN,
            payload,
            deadline: JOIN_TIME,
            sign: (kind::HELLO, Bytes::new()),
            every: SIGN_OF_LIFE,
        };
        wire::decode(&self.transport.call_address_long(address, Lane::Control, GroupId::META, call).await?)
    }

    async fn settle_in(&self, welcome: Welcome) -> Result<()> {
        let _one = self.changing.lock().await;
        let mut identity = self.directory.identity();
        identity.record = Some(welcome.record);
        identity.meta_replica = Some(welcome.meta_replica);
        identity.founded = true;
        self.save(identity).await
    }

    /// Gets a new id for this node's replica of the meta group, whose log is lost, from any peer
    /// that answers; waits until one does.
    ///
    /// # Errors
    /// The disk's.
    pub async fn replace_meta_replica(&self, lost: ReplicaId) -> Result<()> {
        loop {
            let mut addresses: Vec<String> = self.directory.live().values().map(|peer| peer.address.clone()).collect();
            addresses.extend(
                self.directory.identity().record.iter().flat_map(|record| {
                    record.founders.iter().map(|founder| founder.address.clone()).collect::<Vec<_>>()
                }),
            );
            for address in addresses.iter().filter(|address| **address != self.settings.address) {
                match self.ask_in(address, Some(lost)).await {
                    Ok(welcome) => return self.settle_in(welcome).await,
                    Err(error) => tracing::debug!(%error, address, "no new id for the meta replica yet"),
                }
            }
            clock::sleep(ROUND).await;
        }
    }
}

/// Waiting does not mend these.
fn is_final(error: &Error) -> bool {
    matches!(error.code, Code::ForeignGrid | Code::MemberRemoved)
}

#[cfg(test)]
#[path = "founding_tests.rs"]
mod tests;
