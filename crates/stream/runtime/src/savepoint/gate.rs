//! Every commit of a pipeline in a shard passes a gate, which takes the shard's cut at the right moment.
//!
//! A peer has one epoch per pipeline. Its frames carry it, and a frame with a higher one raises it before its messages
//! are delivered. A gate that finds the peer's epoch above its own first commits the new epoch, in an entry of its
//! own. The rows at that entry are the shard's part: nothing from after any other shard's cut has touched
//! them. A new leader reads the epoch from the rows, so it never cuts for the same epoch again.

use super::part::Job;
use crate::layout::Layout;
use crate::runtime::Env;
use crate::shard::ShardPort;
use crate::split::{check_fit, splitting};
use crate::stored::CutRow;
use bytes::Bytes;
use keystead_base::clock::{self, Instant, ThreadKind, run_on};
use keystead_base::error::{Code, Error, Result};
use keystead_base::planted::{Bug, planted};
use keystead_meta::MetaView;
use keystead_partition::executor::Commit;
use keystead_stream::engine::rows::RowKey;
use keystead_stream::engine::savepoint::{Changes, Images, Item, Size};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::time::Duration;
use tokio::sync::{RwLock, RwLockWriteGuard};

/// A cut that no coordinator has asked about for this long is given up.
const ABANDONED_AFTER: Duration = Duration::from_secs(15);
/// Sources and sinks drain for this long after each request to.
const HOLD: Duration = Duration::from_secs(2);
/// What a peer spends on before-images, and a pipeline on the keys of changed rows. With a memory limit it is an eighth.
const BUDGET_BYTES: usize = 256 << 20;
const WAIT_FOR_SCAN: Duration = Duration::from_millis(10);

/// The epochs and gates of one peer.
#[derive(Default)]
pub(crate) struct Gates {
    /// By the first row id of a launch.
    epochs: Mutex<BTreeMap<u32, Arc<AtomicU64>>>,
    gates: Mutex<Vec<Arc<Gate>>>,
}

impl Gates {
    pub fn epoch(&self, layout: &Layout) -> Arc<AtomicU64> {
        self.epochs.lock().entry(layout.id(0)).or_default().clone()
    }

    /// The gate of a pipeline in one run of a shard.
    pub fn get(&self, layout: &Layout, shard: u32, port: &ShardPort) -> Result<Arc<Gate>> {
        let mut gates = self.gates.lock();
        let is_wanted = |gate: &&Arc<Gate>| {
            (gate.layout.id(0), gate.shard, gate.port.term, gate.port.run) == (layout.id(0), shard, port.term, port.run)
                && gate.layout.shards == layout.shards
        };
        if let Some(gate) = gates.iter().find(is_wanted) {
            return Ok(gate.clone());
        }
        check_fit(&port.rows, layout)?;
        let (cut, peer_epoch) = (CutRow::load(&port.rows, layout)?, self.epoch(layout));
        peer_epoch.fetch_max(cut.epoch, SeqCst);
        let state = Mutex::new(State { cut, ..State::default() });
        let (layout, port, order) = (layout.clone(), port.clone(), RwLock::default());
        let gate = Arc::new(Gate { layout, shard, port, peer_epoch, order, state });
        gates.push(gate.clone());
        Ok(gate)
    }

    /// Forgets cancelled pipelines, ended runs and abandoned cuts.
    pub fn tidy(&self, view: &MetaView) {
        self.epochs.lock().retain(|id, _| !view.pipelines.is_cancelled(*id));
        self.gates.lock().retain(|gate| {
            let is_live = !gate.port.has_ended() && !view.pipelines.is_cancelled(gate.layout.id(0));
            gate.keep_captures(|_| is_live);
            is_live
        });
    }

    /// Lets go of the shards' rows when the peer stops.
    pub fn clear(&self) {
        self.gates.lock().drain(..).for_each(|gate| gate.keep_captures(|_| false));
    }

    fn image_bytes(&self) -> usize {
        let gates = self.gates.lock().clone();
        gates.iter().flat_map(|gate| gate.open_captures()).map(|capture| capture.images.lock().bytes()).sum()
    }
}

/// One cut of one shard.
pub(super) struct Capture {
    /// It serves the epochs above the first, up to the second.
    epochs: (u64, u64),
    pub images: Mutex<Images>,
    pub sizes: Vec<Size>,
    /// Whether commits keep their before-images.
    pub is_open: AtomicBool,
    asked: Mutex<Instant>,
    pub job: Mutex<Option<Job>>,
}

#[derive(Default)]
struct State {
    cut: CutRow,
    captures: Vec<Arc<Capture>>,
    /// Kept only for a pipeline with checkpoints.
    changes: Option<Changes>,
    held_until: Option<Instant>,
    note: Option<String>,
    /// Its shard is being split, or has been.
    is_retired: bool,
}

pub(crate) struct Gate {
    pub layout: Layout,
    pub shard: u32,
    pub port: ShardPort,
    peer_epoch: Arc<AtomicU64>,
    /// Commits share it; a cut has it alone.
    order: RwLock<()>,
    state: Mutex<State>,
}

impl Gate {
    /// Commits for a writer that acts on this revision of the pipeline's meta row.
    pub async fn commit(&self, env: &Env, revision: u64, commit: Commit) -> Result<()> {
        let budget = self.port.rows.memory().limit().map_or(BUDGET_BYTES, |limit| (limit / 8) as usize);
        while !self.open_captures().is_empty() && env.gates.image_bytes() > budget {
            clock::sleep(WAIT_FOR_SCAN).await;
        }
        let _shared = loop {
            let shared = self.order.read().await;
            if self.state.lock().cut.epoch >= self.epoch() {
                break shared;
            }
            drop(shared);
            self.cut(env, 0).await?;
        };
        {
            let state = &mut *self.state.lock();
            if state.is_retired {
                return Err(splitting());
            } else if state.cut.fence.is_some_and(|fence| revision <= fence) {
                return Err(Error::new(Code::Overloaded, "the pipeline is being stopped with a savepoint")
                    .remedy("continue with the pipeline that is restored from it"));
            }
            state.changes.iter_mut().for_each(|changes| changes.note(&commit.writes, state.cut.epoch));
            state.changes.take_if(|changes| changes.bytes() > budget / self.layout.shards as usize);
        }
        let captures = self.open_captures();
        if captures.is_empty() {
            return env.commit(&self.port, commit).await;
        }
        let rows = self.port.rows.clone();
        let keep_images = move || {
            for (row, _) in commit.writes.iter() {
                for capture in captures.iter().filter(|capture| capture.images.lock().lacks(row)) {
                    let value = rows.get(row)?;
                    capture.images.lock().keep(Bytes::copy_from_slice(row), value);
                }
            }
            Ok::<_, Error>(commit)
        };
        env.commit(&self.port, run_on(&env.threads, ThreadKind::Bulk, keep_images).await??).await
    }

    /// The highest epoch that this peer has heard of.
    pub fn epoch(&self) -> u64 {
        self.peer_epoch.load(SeqCst)
    }

    /// Cuts for an epoch, and for all that this peer has heard of, unless the shard has done so.
    pub(super) async fn cut(&self, env: &Env, epoch: u64) -> Result<()> {
        self.peer_epoch.fetch_max(epoch, SeqCst);
        if self.state.lock().cut.epoch >= self.epoch() {
            return Ok(());
        }
        let _alone = self.alone().await?;
        let (before, epoch) = (self.state.lock().cut, self.epoch());
        if before.epoch >= epoch {
            return Ok(());
        }
        self.store(CutRow { epoch, ..before }).await?;
        let view = env.cluster.view();
        let has_checkpoints =
            view.pipelines.all().any(|it| it.row.launch == self.layout.launch && it.row.checkpoints.is_some());
        let capture = Capture {
            epochs: (before.epoch, epoch),
            images: Mutex::default(),
            sizes: self.sizes(),
            is_open: AtomicBool::new(true),
            asked: Mutex::new(Instant::now()),
            job: Mutex::default(),
        };
        let mut state = self.state.lock();
        state.cut.epoch = epoch;
        state.captures.push(Arc::new(capture));
        let changes = state.changes.take();
        state.changes = has_checkpoints.then(|| changes.unwrap_or_else(|| Changes::since(before.epoch + 1)));
        Ok(())
    }

    /// Refuses the writers of this revision and earlier ones from now on, under every leader.
    pub async fn fence(&self, revision: u64) -> Result<()> {
        let _alone = self.alone().await?;
        let cut = {
            let mut state = self.state.lock();
            state.cut.fence = state.cut.fence.max(Some(revision));
            state.cut
        };
        // A cut whose caller gave up may have stored a higher epoch than the one here.
        self.port.commit(Commit::default()).await?;
        self.store(CutRow { epoch: CutRow::load(&self.port.rows, &self.layout)?.epoch, ..cut }).await
    }

    /// Lets a shard without a [`CutRow`] start. Its pipeline is either new, or has been cancelled and its rows deleted,
    /// which only current metadata can tell.
    pub async fn enroll(&self, env: &Env) -> Result<()> {
        if CutRow::exists(&self.port.rows, &self.layout) || planted(Bug::RestartCancelled) {
            return Ok(());
        }
        env.cluster.refresh().await?;
        let _alone = self.alone().await?;
        self.port.commit(Commit::default()).await?;
        if env.cluster.view().pipelines.is_cancelled(self.layout.id(0)) {
            return Err(Error::new(Code::NotReady, "the pipeline has been cancelled"));
        }
        self.store(CutRow::load(&self.port.rows, &self.layout)?).await
    }

    /// Refuses everything from now on, and gives up its cuts.
    pub async fn retire(&self) {
        let _alone = self.order.write().await;
        self.keep_captures(|_| false);
        let mut state = self.state.lock();
        (state.is_retired, state.changes) = (true, None);
    }

    pub fn is_fenced(&self, revision: u64) -> bool {
        self.state.lock().cut.fence.is_some_and(|fence| revision <= fence)
    }

    async fn alone(&self) -> Result<RwLockWriteGuard<'_, ()>> {
        let alone = self.order.write().await;
        if self.state.lock().is_retired { Err(splitting()) } else { Ok(alone) }
    }

    async fn store(&self, cut: CutRow) -> Result<()> {
        let mut commit = Commit::default();
        cut.store(&self.layout, &mut commit.writes);
        self.port.commit(commit).await
    }

    fn sizes(&self) -> Vec<Size> {
        let mut sizes = Vec::new();
        for node in 0..self.layout.graph.nodes.len() {
            let items = std::iter::once(Item::Timers).chain((0..).map(Item::State));
            let size = |(id, item)| Size { node, item, bytes: self.port.rows.pipeline_size(id).bytes };
            sizes.extend(self.layout.state_ids(node).zip(items).map(size).filter(|size| size.bytes > 0));
        }
        sizes
    }

    /// The cut for an epoch, unless it was taken under another leader or has been given up.
    pub(super) fn capture(&self, epoch: u64) -> Option<Arc<Capture>> {
        let serves = |capture: &&Arc<Capture>| capture.epochs.0 < epoch && epoch <= capture.epochs.1;
        let capture = self.state.lock().captures.iter().find(serves)?.clone();
        *capture.asked.lock() = Instant::now();
        Some(capture)
    }

    /// Gives up the cuts that are abandoned or not wanted.
    pub(super) fn keep_captures(&self, is_wanted: impl Fn(&Arc<Capture>) -> bool) {
        self.state.lock().captures.retain(|capture| {
            let stays = is_wanted(capture) && capture.asked.lock().elapsed() < ABANDONED_AFTER;
            capture.is_open.fetch_and(stays, SeqCst);
            stays
        });
    }

    fn open_captures(&self) -> Vec<Arc<Capture>> {
        self.keep_captures(|_| true);
        self.state.lock().captures.iter().filter(|capture| capture.is_open.load(SeqCst)).cloned().collect()
    }

    /// The keyed rows that were written after the cut of an epoch, if they are known.
    pub(super) fn changes_after(&self, epoch: u64) -> Option<Vec<RowKey>> {
        self.state.lock().changes.as_mut()?.after(epoch)
    }

    /// Makes sources wait and sinks publish at once, for a short time.
    pub fn hold(&self) {
        self.state.lock().held_until = Some(Instant::now() + HOLD);
    }

    pub fn is_held(&self) -> bool {
        self.state.lock().held_until.is_some_and(|until| Instant::now() < until)
    }

    /// Sets what `pipeline show` says about a restore or a failed checkpoint.
    pub fn set_note(&self, note: Option<String>) {
        self.state.lock().note = note;
    }

    pub fn note(&self) -> Option<String> {
        self.state.lock().note.clone()
    }
}
