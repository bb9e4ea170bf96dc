//! This node's access to the meta group: keeps the local copy of the cluster metadata up to date, and writes changes
//! with optimistic concurrency control.

use crate::cluster::directory::{Directory, META_MAP, meta_map};
use crate::replicas::hosting::Hosting;
use crate::routing::router::Router;
use bytes::Bytes;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use keystead_base::planted::is_view_frozen;
use keystead_base::types::{
    AckLevel, Condition, GroupId, MapId, Op, ReadLevel, Reply, ReplyBody, Request, StoredValue, Value, slot_of,
};
use keystead_meta::{MetaView, RowChange};
use keystead_partition::rows::{self, PartitionRow};
use std::sync::Arc;
use std::time::Duration;

/// Timeout for a metadata write.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);
/// How often a change is recomputed after conflicting with a concurrent one.
const ATTEMPTS: usize = 20;

/// Polling interval while the local meta group replica is starting.
const RESTART_WAIT: Duration = Duration::from_millis(50);

/// All rows of the meta group are in the slot of the empty affinity.
const AFFINITY: Bytes = Bytes::from_static(b"");

/// Reads and writes the cluster metadata.
pub struct MetaStore {
    directory: Arc<Directory>,
    router: Arc<Router>,
    hosting: Arc<Hosting>,
}

impl MetaStore {
    /// Creates a store that reads from this node's meta group replica.
    pub fn new(directory: Arc<Directory>, router: Arc<Router>, hosting: Arc<Hosting>) -> Self {
        MetaStore { directory, router, hosting }
    }

    /// Rebuilds the view whenever the local meta group replica has applied entries.
    pub async fn follow(&self) {
        loop {
            let Some(meta) = self.hosting.get(GroupId::META) else {
                clock::sleep(RESTART_WAIT).await;
                continue;
            };
            let mut applied = meta.state.applied_index();
            let state = Arc::downgrade(&meta.state);
            drop(meta);
            while let Some(state) = state.upgrade() {
                while is_view_frozen(&self.directory.name) {
                    clock::sleep(RESTART_WAIT).await;
                }
                let at = *applied.borrow_and_update();
                match read_view(&state) {
                    // After a fuzzy snapshot, the rows are inconsistent until the log is applied past the end of the
                    // scan.
                    _ if !state.may_serve() => {}
                    // A restarted replica may be behind the current view: never go backwards.
                    Ok(view) if view.version >= self.directory.view().version && view != *self.directory.view() => {
                        self.directory.set_view(view);
                        self.directory.set_reflected(at);
                    }
                    Ok(view) if view.version == self.directory.view().version => self.directory.set_reflected(at),
                    Ok(_) => {}
                    Err(error) => tracing::error!(%error, "cannot read the local copy of the cluster metadata"),
                }
                drop(state);
                if applied.changed().await.is_err() {
                    break;
                }
            }
        }
    }

    /// This node's view of the grid.
    pub fn directory(&self) -> &Arc<Directory> {
        &self.directory
    }

    fn request(&self, op: Op) -> Request {
        Request {
            affinity: Some(AFFINITY),
            op,
            read: ReadLevel::Linearizable,
            ack: AckLevel::MajorityFsync,
            stamp: None,
            deadline_ms: WRITE_TIMEOUT.as_millis() as u32,
        }
    }

    async fn execute(&self, op: Op) -> Result<Reply> {
        let expires = Instant::now() + WRITE_TIMEOUT;
        self.router.execute_in(GroupId::META, self.request(op), Some(meta_map()), 0, expires).await
    }

    /// Writes changes atomically, provided that none of their rows has changed.
    ///
    /// # Errors
    /// `RowChanged`; `OutcomeUnknown` if the meta group lost its leader during the write.
    pub async fn write(&self, changes: Vec<RowChange>) -> Result<()> {
        if changes.is_empty() {
            return Ok(());
        }
        let (mut checks, mut writes) = (Vec::new(), Vec::new());
        for change in changes {
            let key = Bytes::from(change.key);
            if !matches!(change.condition, Condition::Absent | Condition::Revision(_)) {
                return Err(Error::internal("a metadata change must be conditional on the row's revision"));
            }
            let is_check = change.condition == Condition::Absent && change.value.is_none();
            checks.push((key.clone(), change.condition));
            if !is_check {
                writes.push((key, change.value.map(Value::bytes)));
            }
        }
        let reply = self.execute(Op::Transact { map: META_MAP.to_owned(), checks, writes }).await?;
        match reply.body {
            ReplyBody::Written { revision, .. } => self.wait_for(revision).await,
            _ => Err(Error::new(Code::RowChanged, "a metadata row was changed concurrently")),
        }
    }

    /// Waits until the local copy has reached a revision.
    async fn wait_for(&self, revision: u64) -> Result<()> {
        let mut view = self.directory.watch_view();
        match clock::timeout(WRITE_TIMEOUT, view.wait_for(|view| view.version >= revision)).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(Error::new(Code::NotReady, "the local copy of the cluster metadata is lagging")),
        }
    }

    /// Computes a change from the current metadata and writes it, retrying on conflicts. `plan` returns the caller's
    /// result and the row changes.
    ///
    /// # Errors
    /// Errors from `plan`; `RowChanged` if every attempt conflicts.
    pub async fn change<T>(&self, plan: impl Fn(&MetaView) -> Result<(T, Vec<RowChange>)>) -> Result<T> {
        let mut last = Error::new(
            Code::RowChanged,
            "could not update cluster metadata: every attempt conflicted with a concurrent change",
        );
        for attempt in 0..ATTEMPTS {
            let (wanted, changes) = plan(&self.directory.view())?;
            if changes.is_empty() {
                return Ok(wanted);
            }
            match self.write(changes).await {
                Ok(()) => return Ok(wanted),
                // Safe to retry: if the change did take effect, the recomputed plan finds it in place.
                Err(error) if matches!(error.code, Code::RowChanged | Code::OutcomeUnknown | Code::NotReady) => {
                    last = error;
                }
                Err(error) => return Err(error),
            }
            self.refresh().await;
            clock::sleep(Duration::from_millis(5 << attempt.min(5))).await;
        }
        Err(last)
    }

    /// Tries to bring the local copy up to date with every change made on any peer before this call.
    pub async fn refresh(&self) {
        // On failure the copy stays as it is; a change based on a stale copy is rejected.
        let _ = self.catch_up().await;
    }

    /// Like [`MetaStore::refresh`], for callers that must not act on a stale copy.
    ///
    /// # Errors
    /// If the meta group does not respond; `NotReady` if the local copy is lagging.
    pub async fn catch_up(&self) -> Result<()> {
        self.router.catch_up().await
    }
}

fn read_view(state: &keystead_partition::ReplicaState) -> Result<MetaView> {
    // Read the revision first, so that the rows are at least this new. The rows alone cannot give it, because a
    // deletion leaves no row.
    let newest = state.get(&rows::partition_row(PartitionRow::Revision))?.and_then(|row| rows::decode_number(&row));
    let prefix = rows::map_prefix(slot_of(&AFFINITY), MapId(0), b"");
    let mut view = MetaView::at_revision(newest.unwrap_or(0));
    for (row, value) in state.scan(&prefix, None, usize::MAX)? {
        let stored = StoredValue::decode(&value)?;
        let key = rows::map_key(&row).ok_or_else(|| Error::new(Code::CorruptRow, "a meta row has no key"))?;
        let key = std::str::from_utf8(&key)
            .map_err(|_| Error::new(Code::CorruptRow, "a meta row's key is not UTF-8"))?
            .to_owned();
        view.set(&key, stored.revision, Some(&stored.value.data))?;
    }
    Ok(view)
}
