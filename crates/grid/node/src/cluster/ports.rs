//! A node's external dependencies in one place: the real system in production, the simulator in `chaos-tests`.

use keystead_base::clock::{Random, SystemClock, SystemRandom, SystemThreads, Threads, WallClock};
use keystead_base::config::Backend;
use keystead_base::error::Result;
use keystead_net::membership::{ChitchatMembership, Membership};
use keystead_net::{Network, TcpNetwork};
use keystead_storage::backend::{
    MemoryBackend, STAGING_DIR, SledConfig, StagingBackend, StateBackend, open_durable_sled,
};
use keystead_storage::disk::{Disk, StdDisk};
use std::path::Path;
use std::sync::Arc;

/// With the sled backend and no memory limit, a partition of at most this size is kept as one file, which each
/// checkpoint rewrites in some tens of milliseconds.
const SMALL_STATE: u64 = 64 << 20;

/// Opens a node's state backend in a subdirectory of its data directory. Blocks.
pub type OpenBackend = Arc<dyn Fn(&Path) -> Result<Arc<dyn StateBackend>> + Send + Sync>;

/// The external dependencies of a node.
#[derive(Clone)]
pub struct Ports {
    /// The wall clock.
    pub clock: Arc<dyn WallClock>,
    /// Random numbers.
    pub random: Arc<dyn Random>,
    /// Threads for blocking work.
    pub threads: Arc<dyn Threads>,
    /// The disk.
    pub disk: Arc<dyn Disk>,
    /// The network.
    pub network: Arc<dyn Network>,
    /// Gossip.
    pub membership: Arc<dyn Membership>,
    /// The state backend.
    pub backend: OpenBackend,
}

impl Ports {
    /// The real system's ports, with a state backend whose caches are sized for the memory limit.
    pub fn with_backend(backend: Backend, memory_limit: Option<u64>) -> Self {
        match backend {
            Backend::Memory => {
                let disk: Arc<dyn Disk> = Arc::new(StdDisk);
                let on = disk.clone();
                Ports::system(disk, Arc::new(move |dir| Ok(Arc::new(MemoryBackend::open(on.clone(), dir)?))))
            }
            #[cfg(feature = "fjall")]
            Backend::Fjall => {
                let config = keystead_storage::backend::FjallConfig::within(memory_limit);
                let open = move |dir: &Path| keystead_storage::backend::FjallBackend::open(dir, config);
                Ports::system(Arc::new(StdDisk), Arc::new(move |dir| Ok(Arc::new(open(dir)?))))
            }
            // Without the `fjall` feature, configuration validation has already rejected that backend.
            _ => {
                let cache = memory_limit.map(|limit| SledConfig::within(Some(limit)));
                let open = move |dir: &Path| -> Result<Arc<dyn StateBackend>> {
                    let database = Arc::new(open_durable_sled(dir, cache)?);
                    let landing =
                        StagingBackend::open(database, Arc::new(StdDisk), &dir.join(STAGING_DIR))?.keeping(SMALL_STATE);
                    // State files cannot serve single-row reads, which a node with a memory limit needs.
                    if memory_limit.is_some() { landing.into_database() } else { Ok(Arc::new(landing)) }
                };
                Ports::system(Arc::new(StdDisk), Arc::new(open))
            }
        }
    }

    fn system(disk: Arc<dyn Disk>, backend: OpenBackend) -> Self {
        Ports {
            clock: Arc::new(SystemClock),
            random: Arc::new(SystemRandom),
            threads: Arc::new(SystemThreads),
            disk,
            network: Arc::new(TcpNetwork),
            membership: Arc::new(ChitchatMembership::default()),
            backend,
        }
    }
}
