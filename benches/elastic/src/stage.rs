//! The common setup of the scenarios: a running grid, optionally filled with entries, under load.

use crate::caller::{self, Caller};
use crate::cli::Options;
use crate::fleet::{Fleet, Peer, Settings};
use crate::gauges::metric;
use crate::keys;
use crate::load::{self, Load, Plan, Writes};
use crate::points::progress;
use anyhow::Result;
use keystead::client::Client;
use keystead::clock::{self, Instant};
use keystead::types::{Value, ValueCodec};
use std::time::Duration;

/// Maximum operations per second per client, since a client allows only a few thousand requests in flight. More clients
/// than needed would take CPU time from the peers, which share the machine.
const RATE_OF_CLIENT: u32 = 2_000;
/// Entries per call, and concurrent calls, when filling a grid.
const FILL_PIECE: u32 = 8192;
const FILLERS: u32 = 4;

/// The initial checkpoints count as complete after this long without progress.
const WRITTEN: Duration = Duration::from_secs(5);
/// Timeout for the initial checkpoints.
const WRITING: Duration = Duration::from_secs(180);

/// The load of a grid.
#[derive(Clone, Copy, Debug)]
pub struct Demand {
    /// Operations a second, half of them reads.
    pub rate: u32,
    /// How many keys there are.
    pub keys: u32,
    /// What a write does.
    pub writes: Writes,
    /// The indexes of the peers that each get a simple client.
    pub simple: &'static [usize],
}

/// A grid under load.
pub struct Stage {
    /// The peers.
    pub fleet: Fleet,
    /// A client for status queries.
    pub observer: Client,
    /// The running load.
    pub load: Load,
}

impl Stage {
    /// Bootstraps the grid, fills it and starts the load.
    ///
    /// # Errors
    /// If any of these steps fails.
    pub async fn begin(peers: usize, options: &Options, settings: Settings, demand: Demand) -> Result<Stage> {
        let fleet = Fleet::found(peers, options, settings).await?;
        let observer = fleet.client().await?;
        match demand.writes {
            Writes::Increments => caller::create_map(&observer, ValueCodec::I64).await?,
            Writes::Values(bytes) => {
                caller::create_map(&observer, ValueCodec::Bytes).await?;
                fill(&observer, demand.keys, bytes).await?;
            }
        }
        let mut clients = Vec::new();
        for _ in 0..demand.rate.div_ceil(RATE_OF_CLIENT).max(1) {
            clients.push(Caller::Rust(fleet.client().await?));
        }
        let simple = demand.simple.iter().map(|at| Caller::simple(&fleet.peers()[*at].address));
        let simple = simple.collect::<Result<Vec<_>>>()?;
        let first_slots = observer.placement().await?.partitions.iter().map(|(first, ..)| *first).collect();
        let Demand { rate, keys, writes, .. } = demand;
        let load = Load::start(Plan { clients, simple, rate, keys, writes, first_slots });
        Ok(Stage { fleet, observer, load })
    }

    /// Waits for the peers' initial checkpoints, which compete with the load for CPU and disk.
    ///
    /// # Errors
    /// If a peer does not respond.
    pub async fn until_written(&self) -> Result<()> {
        let peers: Vec<&Peer> = self.fleet.peers().iter().collect();
        let give_up = Instant::now() + WRITING;
        let (mut least, mut since) = (f64::MAX, Instant::now());
        while since.elapsed() < WRITTEN && Instant::now() < give_up {
            let changed = metric(&peers, "keystead_memory_changed_bytes", &[]).await?;
            // The load changes little data in the meantime.
            if changed < least * 0.99 {
                (least, since) = (changed, Instant::now());
            }
            clock::sleep(Duration::from_millis(500)).await;
        }
        Ok(())
    }
}

/// Writes every key once, with the number 1.
async fn fill(client: &Client, keys: u32, bytes: usize) -> Result<()> {
    let begun = Instant::now();
    let fillers = (0..FILLERS).map(|filler| {
        let client = client.clone();
        clock::spawn(async move {
            let pieces = (0..keys.div_ceil(FILL_PIECE)).filter(move |piece| piece % FILLERS == filler);
            for first in pieces.map(|piece| piece * FILL_PIECE) {
                let those = first..keys.min(first + FILL_PIECE);
                let entries = those.map(|key| (keys::name(key), Value::bytes(load::value(key, 1, bytes))));
                client.put_many(caller::MAP, entries).await?;
            }
            anyhow::Ok(())
        })
    });
    for filler in fillers.collect::<Vec<_>>() {
        filler.await??;
    }
    let (mib, seconds) = (f64::from(keys) * bytes as f64 / 1_048_576.0, begun.elapsed().as_secs_f64());
    progress(format!("{keys} entries, {mib:.0} MiB, written in {seconds:.1} s"));
    Ok(())
}
