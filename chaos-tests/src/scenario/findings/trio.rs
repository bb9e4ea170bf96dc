//! Three real replicas of one group on simulated disks, and a script that controls message delivery, pauses and
//! crashes.
//!
//! The replicas use the same log, state, Raft and executor code as a peer, but without gossip, gRPC or the router, so a
//! script can stop between any two steps.

use super::ask::{self, Asked, TIMEOUT};
use super::replica::{Parts, Replica, map};
use super::steps::{ScriptResult, stage};
use super::wire::Wire;
use crate::checks::Violation;
use crate::dice::Dice;
use crate::disk::SimDisk;
use crate::ports::SimClock;
use keystead::clock::{Gate, Instant, sleep};
use keystead::types::NodeId;
use keystead_base::types::Request;
use keystead_partition::executor::{QueuedJob, ReplyTo};
use keystead_raft::GroupConfig;
use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// The replicas, and the nodes that they are on.
pub(super) const ALL: [u64; 3] = [1, 2, 3];

/// The state that survives a replica's process.
struct Machine {
    disk: SimDisk,
    clock: Arc<SimClock>,
    lives: u32,
    up: Option<Replica>,
}

/// The three.
pub(super) struct Trio {
    pub(super) wire: Arc<Wire>,
    pub(super) dice: Dice,
    seed: u64,
    chunk_bytes: usize,
    read_lease: Duration,
    machines: BTreeMap<u64, Machine>,
    /// Crashed processes. Their tasks never run again, and they are kept so that no destructor runs.
    dead: Vec<Replica>,
}

/// How a replica's machine dies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Death {
    /// The process alone.
    Kill,
    /// Some unsynced data may survive.
    Power,
    /// Nothing that was not synced is left.
    PowerHard,
}

/// Runs a script on three replicas of which the first leads, and which hold nothing.
pub(super) fn direct<F, Fut>(seed: u64, script: F) -> Vec<Violation>
where
    F: FnOnce(Trio) -> Fut + 'static,
    Fut: Future<Output = ScriptResult> + 'static,
{
    direct_with(seed, GroupConfig::default().read_lease, script)
}

/// Like [`direct`], but leaders confirm their leadership for each read.
pub(super) fn direct_asking<F, Fut>(seed: u64, script: F) -> Vec<Violation>
where
    F: FnOnce(Trio) -> Fut + 'static,
    Fut: Future<Output = ScriptResult> + 'static,
{
    direct_with(seed, Duration::ZERO, script)
}

fn direct_with<F, Fut>(seed: u64, read_lease: Duration, script: F) -> Vec<Violation>
where
    F: FnOnce(Trio) -> Fut + 'static,
    Fut: Future<Output = ScriptResult> + 'static,
{
    stage(seed, async move {
        let trio =
            Trio::found(seed, read_lease).await.map_err(|what| format!("the group did not bootstrap: {what}"))?;
        script(trio).await
    })
}

impl Trio {
    async fn found(seed: u64, read_lease: Duration) -> Result<Self, String> {
        let mut dice = Dice::new(seed, "trio");
        let chunk_bytes = dice.between(100, 300) as usize;
        let wire = Wire::new(seed);
        let mut trio = Trio { wire, dice, seed, chunk_bytes, read_lease, machines: BTreeMap::new(), dead: Vec::new() };
        for id in ALL {
            let disk = SimDisk::new(Dice::new(seed, &format!("disk of {id}")));
            trio.machines.insert(id, Machine { disk, clock: SimClock::new(), lives: 0, up: None });
            trio.start(id).await?;
        }
        let members = ALL.map(|id| (id, NodeId(id))).into_iter().collect();
        trio.at(1)?.group.initialize(members).await.map_err(|error| error.to_string())?;
        trio.leads(1).await?;
        Ok(trio)
    }

    /// A replica that runs.
    pub(super) fn at(&self, id: u64) -> Result<&Replica, String> {
        self.machines.get(&id).and_then(|machine| machine.up.as_ref()).ok_or_else(|| format!("replica {id} is down"))
    }

    /// Starts a replica on what its disk holds.
    pub(super) async fn start(&mut self, id: u64) -> ScriptResult {
        let machine = self.machines.get_mut(&id).ok_or("no such machine")?;
        machine.lives += 1;
        crate::event!("trio", "{id} starts");
        let parts = Parts {
            id,
            seed: self.seed,
            life: machine.lives,
            disk: machine.disk.clone(),
            clock: machine.clock.clone(),
            wire: self.wire.clone(),
            chunk_bytes: self.chunk_bytes,
            read_lease: self.read_lease,
        };
        let gate = Gate::new();
        let started = gate.clone().run(parts.start(gate)).await;
        machine.up = Some(started.map_err(|error| format!("replica {id} does not start: {error}"))?);
        Ok(())
    }

    /// Crashes a replica without a graceful shutdown.
    pub(super) fn crash(&mut self, id: u64, death: Death) {
        let Some(machine) = self.machines.get_mut(&id) else { return };
        crate::event!("trio", "{id} dies ({death:?})");
        match death {
            Death::Kill => machine.disk.kill(),
            Death::Power => machine.disk.crash(),
            Death::PowerHard => machine.disk.crash_hard(),
        }
        self.wire.unplug(id);
        if let Some(replica) = machine.up.take() {
            replica.gate.shut(false);
            self.dead.push(replica);
        }
    }

    /// Cuts a replica off from the others.
    pub(super) fn isolate(&self, id: u64) {
        ALL.into_iter().filter(|other| *other != id).for_each(|other| self.wire.cut(id, other));
    }

    /// Heals all links.
    pub(super) fn heal(&self) {
        for (one, other) in [(1, 2), (1, 3), (2, 3)] {
            self.wire.heal(one, other);
        }
    }

    /// Hands a request to a replica's executor.
    pub(super) fn ask(&self, id: u64, request: Request) -> Result<Asked, String> {
        let what = format!("{:?} at {id}", request.op);
        crate::event!("ask", "{what}");
        let (sender, answer) = oneshot::channel();
        let (map, expires) = (Some(map()), Instant::now() + Duration::from_secs(60));
        let job = QueuedJob {
            request,
            map,
            hops: 0,
            expires,
            flown: false,
            has_passed: false,
            reply: ReplyTo::Caller(sender),
        };
        self.at(id)?.executor.enqueue(job).map_err(|error| format!("{what}: {error}"))?;
        Ok(Asked::new(what, answer))
    }

    /// Waits until a condition holds.
    pub(super) async fn until(&self, what: &str, holds: impl Fn(&Trio) -> bool) -> ScriptResult {
        let start = Instant::now();
        while !holds(self) {
            if start.elapsed() > TIMEOUT {
                return Err(format!("the scenario's moment did not come: {what}"));
            }
            sleep(Duration::from_millis(1)).await;
        }
        crate::event!("trio", "{what}");
        Ok(())
    }

    /// Waits until a replica leads, and its executor's run has begun.
    pub(super) async fn leads(&self, id: u64) -> ScriptResult {
        let leads = self.at(id)?.executor.leads();
        self.until(&format!("{id} leads"), |_| *leads.borrow()).await
    }

    /// Waits until both followers have acknowledged the leader's whole log; a write only waits for one.
    pub(super) async fn all_have_it(&self, leader: u64) -> ScriptResult {
        let group = self.at(leader)?.group.clone();
        self.until("all have all of it", |_| {
            let status = group.status();
            let others = ALL.into_iter().filter(|id| *id != leader);
            others.map(|id| status.matched.get(&id).copied().flatten()).all(|at| at == Some(status.last_log))
        })
        .await
    }

    /// Waits until one of these leads, and its run has begun.
    pub(super) async fn leader_of(&self, ids: &[u64]) -> Result<u64, String> {
        let found = |trio: &Trio| {
            let leads = |id: &u64| trio.at(*id).is_ok_and(|replica| *replica.executor.leads().borrow());
            ids.iter().copied().find(leads)
        };
        self.until(&format!("one of {ids:?} leads"), |trio| found(trio).is_some()).await?;
        found(self).ok_or_else(|| "the new leader is gone".to_owned())
    }

    /// Transfers leadership to a replica.
    pub(super) async fn hand_over(&self, to: u64) -> ScriptResult {
        let start = Instant::now();
        while !self.at(to)?.leads() {
            if start.elapsed() > TIMEOUT {
                return Err(format!("{to} never leads"));
            }
            let from = ALL.into_iter().find(|id| self.at(*id).is_ok_and(|at| at.leads() && *id != to));
            if let Some(from) = from {
                let _ = self.at(from)?.group.transfer_leadership(to).await;
            }
            sleep(Duration::from_millis(50)).await;
        }
        self.leads(to).await
    }

    /// Checkpoints a replica and purges the log entries that the checkpoint covers.
    pub(super) async fn checkpoint(&self, id: u64) -> ScriptResult {
        let replica = self.at(id)?;
        let applied = replica.applied();
        replica.group.checkpoint().await.map_err(|error| error.to_string())?;
        self.until(&format!("{id} has a checkpoint"), |trio| {
            trio.at(id).is_ok_and(|at| at.state.checkpoint_index() >= Some(applied))
        })
        .await?;
        let start = Instant::now();
        // Entries in flight to another replica are not purged until they are sent.
        while replica.group.status().purged < applied {
            if start.elapsed() > TIMEOUT {
                return Err(format!("{id} never forgets its log"));
            }
            replica.group.purge(applied).await.map_err(|error| error.to_string())?;
            sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    }

    /// Heals all links, restarts crashed replicas, waits until all are equal, and reads the key.
    pub(super) async fn converge(&mut self, key: &str) -> Result<Option<i64>, String> {
        self.heal();
        for id in ALL {
            if self.at(id).is_err() {
                self.start(id).await?;
            }
            self.at(id)?.gate.open();
        }
        let start = Instant::now();
        let read = loop {
            let leader = self.leader_of(&ALL).await?;
            match self.ask(leader, ask::get(key))?.number().await {
                Ok(read) => break read,
                Err(what) if start.elapsed() > TIMEOUT => return Err(what),
                Err(_) => sleep(Duration::from_millis(20)).await,
            }
        };
        self.until("all replicas have applied the same", |trio| {
            let applied: Vec<u64> = ALL.iter().filter_map(|id| trio.at(*id).ok().map(Replica::applied)).collect();
            let last = ALL.iter().filter_map(|id| trio.at(*id).ok().map(Replica::last)).max();
            applied.iter().all(|applied| Some(*applied) == last)
        })
        .await?;
        let rows = self.at(1)?.rows()?;
        for id in ALL {
            if self.at(id)?.rows()? != rows {
                return Err(format!("replicas 1 and {id} differ at index {}", self.at(1)?.applied()));
            }
        }
        Ok(read)
    }
}
