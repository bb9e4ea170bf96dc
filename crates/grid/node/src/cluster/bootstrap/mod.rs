//! How a node gets a grid and checks that it still belongs to it. The grid is on its disk, or it joins one, or it
//! creates one with the other founders (`bootstrap`).

mod plan;
mod protocol;
mod seeds;

use super::directory::Directory;
use super::identity::{Identity, IdentityFile};
use super::wire::{self, BootstrapState, Hello, Join, Welcome, kind};
use bytes::Bytes;
use keystead_base::clock::{self, Random, ThreadKind, Threads, WallClock, run_on};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{GroupId, ReplicaId};
use keystead_net::Network;
use keystead_net::peer::{Lane, LongCall, PeerTransport};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Timeout for one request to a seed.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(1500);
/// Timeout for a join request.
const JOIN_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval and timeout of the liveness probes sent to the peer that handles this node's join request.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// Pause between two discovery rounds.
const ROUND: Duration = Duration::from_millis(200);
/// Interval between checks that this node is still a member of the grid.
const CHECK_EVERY: Duration = Duration::from_secs(2);
/// Checks after the start in which a grid of one stops if a seed belongs to another grid.
const STARTUP_CHECKS: usize = 15;

/// The node settings that bootstrap needs.
#[derive(Clone, Debug)]
pub struct BootstrapSettings {
    /// The node's name.
    pub name: String,
    /// Its advertised address.
    pub address: String,
    /// Its zone.
    pub zone: Option<String>,
    /// Its weight.
    pub weight: u32,
    /// The seed list.
    pub seeds: Vec<String>,
    /// The partition count, if one was given.
    pub partitions: Option<u32>,
    /// Replicas per partition, if a new grid is bootstrapped.
    pub replicas: usize,
}

/// Bootstraps or joins a grid.
pub struct Bootstrap {
    /// The node's settings.
    pub settings: BootstrapSettings,
    /// This node's view of the grid.
    pub directory: Arc<Directory>,
    /// The node's identity file.
    pub file: Arc<IdentityFile>,
    /// Connections to other peers.
    pub transport: Arc<PeerTransport>,
    /// Resolves the seeds' names.
    pub network: Arc<dyn Network>,
    /// How far the bootstrap has come.
    pub progress: Mutex<protocol::Progress>,
    /// Threads for disk I/O.
    pub threads: Arc<dyn Threads>,
    /// Generates the grid id.
    pub random: Arc<dyn Random>,
    /// Timestamps the bootstrap record.
    pub clock: Arc<dyn WallClock>,
    /// The last error logged, so that a recurring error is logged only once.
    pub reported: Mutex<String>,
    /// Serializes changes to the identity.
    pub changing: tokio::sync::Mutex<()>,
}

impl Bootstrap {
    /// This node's response to a hello request.
    pub fn hello(&self) -> Hello {
        let settings = &self.settings;
        // One read: a record that is committed meanwhile must not look as if it had been withdrawn.
        let Identity { node, record, founded, .. } = self.directory.identity();
        let bootstrap = (!founded).then(|| BootstrapState {
            configured: settings.seeds.clone(),
            seeds: self.progress.lock().seeds.clone(),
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

    /// Logs why bootstrap cannot proceed, once per reason.
    fn report(&self, error: &Error) {
        let mut reported = self.reported.lock();
        if *reported != error.what {
            tracing::error!(%error, "cannot bootstrap a grid: the settings of the bootstrap peers differ");
            reported.clone_from(&error.what);
        }
    }

    async fn save(&self, identity: Identity) -> Result<()> {
        let (file, copy) = (self.file.clone(), identity.clone());
        run_on(&self.threads, ThreadKind::Backend, move || file.save(&copy)).await??;
        self.directory.set_identity(identity);
        Ok(())
    }

    /// Updates the identity on disk and then in memory. `change` returns whether it modified the identity, or an error
    /// to abort.
    ///
    /// # Errors
    /// Errors from `change`; disk errors.
    pub(crate) async fn change_identity(&self, change: impl FnOnce(&mut Identity) -> Result<bool>) -> Result<()> {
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
    pub async fn check_membership(&self) -> Error {
        let mut foreign = None;
        for seed in &self.settings.seeds {
            match self.ask(seed).await {
                Err(error) if error.code == Code::MemberRemoved => return error,
                Err(error) if error.code == Code::ForeignGrid => foreign = Some(seed),
                _ => {}
            }
        }
        let mut foreign_peers = BTreeSet::new();
        let mut other_versions = BTreeSet::new();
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
                Err(error) if error.code == Code::ForeignGrid && foreign_peers.insert(address.clone()) => {
                    tracing::warn!(address, "ignoring a peer of another grid: {}", error.what);
                }
                Err(error) if error.code == Code::ProtocolMismatch && other_versions.insert(address.clone()) => {
                    tracing::warn!(address, "ignoring a peer of another protocol version; stop it and upgrade it");
                }
                _ => {}
            }
        }
        Error::internal("the membership check ended unexpectedly")
    }

    /// Whether the grid has never had another member. Until the peer has caught up, its view may lack some.
    fn was_always_alone(&self) -> bool {
        let view = self.directory.view();
        self.directory.reason_not_to_lead().is_none() && view.members.len() == 1 && view.removed.is_empty()
    }

    async fn ask(&self, seed: &str) -> Result<Hello> {
        let call =
            self.transport.call_address(seed, Lane::Control, GroupId::META, kind::HELLO, Bytes::new(), REQUEST_TIMEOUT);
        wire::decode(&call.await?.1)
    }

    pub(crate) async fn request_join(&self, address: &str, lost: Option<ReplicaId>) -> Result<Welcome> {
        let join = Join {
            hello: self.hello(),
            incarnation: self.directory.identity().incarnation.0,
            lost,
            holds_data: !self.directory.is_without_data(),
        };
        let payload = wire::encode(&join)?;
        // A peer that loses power during the call never responds; the probes detect that, so another peer is tried
        // soon.
        let call = LongCall {
            kind: kind::JOIN,
            payload,
            deadline: JOIN_TIMEOUT,
            sign: (kind::HELLO, Bytes::new()),
            every: PROBE_INTERVAL,
        };
        wire::decode(&self.transport.call_address_long(address, Lane::Control, GroupId::META, call).await?)
    }

    async fn persist_join(&self, welcome: Welcome) -> Result<()> {
        let _one = self.changing.lock().await;
        let mut identity = self.directory.identity();
        identity.record = Some(welcome.record);
        identity.meta_replica = Some(welcome.meta_replica);
        identity.founded = true;
        self.save(identity).await
    }

    /// Obtains a new id for this node's meta group replica, whose log is lost. Retries all known peers until one
    /// responds.
    ///
    /// # Errors
    /// Disk errors.
    pub async fn replace_meta_replica(&self, lost: ReplicaId) -> Result<()> {
        loop {
            let mut addresses: Vec<String> = self.directory.live().values().map(|peer| peer.address.clone()).collect();
            addresses.extend(
                self.directory.identity().record.iter().flat_map(|record| {
                    record.founders.iter().map(|founder| founder.address.clone()).collect::<Vec<_>>()
                }),
            );
            for address in addresses.iter().filter(|address| **address != self.settings.address) {
                match self.request_join(address, Some(lost)).await {
                    Ok(welcome) => return self.persist_join(welcome).await,
                    Err(error) => tracing::debug!(%error, address, "no new id for the meta replica yet"),
                }
            }
            clock::sleep(ROUND).await;
        }
    }
}

/// Whether an error is permanent, so that retrying is pointless.
fn is_permanent(error: &Error) -> bool {
    matches!(error.code, Code::ForeignGrid | Code::MemberRemoved)
}

#[cfg(test)]
mod tests;
