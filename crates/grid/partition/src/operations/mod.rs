//! Operations on entries, one file per family. Each is a pure function from a view and a request to a reply and row
//! writes; the executor commits the writes and decides when to send the reply.

mod bulk;
mod checks;
mod conditions;
mod entries;
pub(crate) mod eviction;
mod find;
pub mod jobs;
pub(crate) mod mirror;
mod numbers;
pub(crate) mod overlay;
mod push;
pub(crate) mod scan;
mod table;
mod transact;
pub(crate) mod user_code;

pub use checks::{check_entry, check_key};
pub(crate) use conditions::holds;
pub(crate) use numbers::sum;

use super::entry::{RemovalCause, RowWrite};
use super::rows;
use super::state::expiry::expires_at;
use bytes::Bytes;
use keystead_base::error::{Error, Result};
use keystead_base::types::footprint::Keys;
use keystead_base::types::table::{Action, TableOp};
use keystead_base::types::{MapDescriptor, Op, ReplyBody, Request, Slot, StoredValue, Value};
use overlay::View;

/// The result of an operation.
#[derive(Debug)]
pub(super) struct Done {
    /// The reply.
    pub body: ReplyBody,
    /// The rows it writes; empty for a read, and for a write that changed nothing.
    pub writes: Vec<RowWrite>,
}

impl Done {
    fn read(body: ReplyBody) -> Result<Self> {
        Ok(Done { body, writes: Vec::new() })
    }
}

/// The context in which an operation executes.
struct Scope<'a> {
    view: &'a View,
    map: &'a MapDescriptor,
    request: &'a Request,
    /// The partition's newest revision; raised once per operation that writes.
    revision: &'a mut u64,
}

impl Scope<'_> {
    fn slot(&self, key: &[u8]) -> Slot {
        self.request.slot_of(key)
    }

    fn row(&self, key: &[u8]) -> Bytes {
        rows::map_row(self.slot(key), self.map.id, key)
    }

    /// The entry of a key.
    fn present(&self, key: &Bytes) -> Result<Option<StoredValue>> {
        self.view.entry(self.slot(key), self.map.id, key)
    }

    /// Allocates the revision for the next write.
    fn next_revision(&mut self) -> u64 {
        *self.revision += 1;
        *self.revision
    }

    /// The expiry time of an entry written now. Without a TTL, the map's applies.
    fn expires_at(&self, ttl_ms: Option<u64>) -> u64 {
        expires_at(self.view.now_ms(), ttl_ms, &self.map.options)
    }

    /// A put at the current revision, with the map's TTL.
    fn put(&self, key: &[u8], value: &Value) -> RowWrite {
        self.put_until(key, value, self.expires_at(None))
    }

    /// A put at the current revision, with an expiry time (0: never).
    fn put_until(&self, key: &[u8], value: &Value, expires_ms: u64) -> RowWrite {
        let stored = StoredValue { revision: *self.revision, value: value.clone(), expires_ms };
        RowWrite::put(self.row(key), stored.encode())
    }

    /// A delete of a key at the current revision. Use it only for existing entries, because watches are notified.
    fn delete(&self, key: &[u8]) -> RowWrite {
        self.remove(self.row(key))
    }

    /// A delete of an entry's row at the current revision.
    fn remove(&self, row: Bytes) -> RowWrite {
        RowWrite::remove(row, *self.revision, RemovalCause::Deleted)
    }
}

/// Executes an operation that is not a task. `revision` is the partition's newest; it is raised
/// for what is written, once per operation.
///
/// # Errors
/// `WrongCodec`, `NumberOverflow`, `CrossSlot`, `CorruptRow`: nothing is written.
pub(super) fn execute(view: &View, map: &MapDescriptor, request: &Request, revision: &mut u64) -> Result<Done> {
    let mut scope = Scope { view, map, request, revision };
    match &request.op {
        Op::Get { key, .. } => entries::get(&scope, key),
        Op::GetMany { keys, .. } => entries::get_many(&scope, keys),
        Op::Put { key, value, condition, previous, ttl_ms, .. } => {
            entries::put(&mut scope, key, value, condition, *previous, *ttl_ms)
        }
        Op::Touch { key, ttl_ms, .. } => entries::touch(&mut scope, key, *ttl_ms),
        Op::PutMany { entries, .. } => entries::put_many(&mut scope, entries),
        Op::Delete { key, condition, previous, .. } => entries::delete(&mut scope, key, condition, *previous),
        Op::Increment { key, delta, .. } => numbers::increment(&mut scope, key, *delta),
        Op::Transact { checks, writes, .. } => transact::transact(&mut scope, checks, writes),
        Op::Table(op) => table::execute(&mut scope, &op.action),
        Op::Barrier { .. } | Op::QuorumProbe { .. } => {
            Err(Error::internal("a barrier was dispatched as a map operation"))
        }
        Op::Scan { prefix, from, until, limit, max_bytes, .. } => {
            let bounds = bulk::Bounds { limit: *limit, bytes: *max_bytes };
            bulk::scan(&scope, prefix, from.as_ref(), *until, bounds)
        }
        Op::Size { .. } => bulk::size(&scope),
        Op::Clear { from, until, limit, .. } => bulk::clear(&mut scope, from.as_ref(), *until, *limit),
        Op::Forget { .. } => Err(Error::internal("the cleanup of a dropped map was dispatched as a map operation")),
        Op::Task { .. } | Op::PartitionTask { .. } | Op::Job { .. } => {
            Err(Error::internal("a task was dispatched as a map operation"))
        }
        Op::Redis(_) | Op::Transaction(_) | Op::Step(_) | Op::Repartition(_) => {
            Err(Error::internal("Redis commands or a transaction were dispatched as a map operation"))
        }
    }
}

/// The rows whose values a request will read, as far as its keys and the existing keys determine them.
pub fn rows_read(view: &View, map: &MapDescriptor, request: &Request) -> Vec<Bytes> {
    let scope = Scope { view, map, request, revision: &mut 0 };
    match &request.op {
        Op::Transact { checks, .. } => checks.iter().map(|(key, _)| scope.row(key)).collect(),
        // On disk, finding its rows takes the same reads as the scan itself.
        Op::Scan { .. } if view.replica.is_on_disk() => Vec::new(),
        Op::Scan { prefix, from, until, limit, max_bytes, .. } => {
            let bounds = bulk::Bounds { limit: *limit, bytes: *max_bytes };
            // An invalid request is reported when it is executed.
            let page = bulk::page(&scope, prefix, from.as_ref(), *until, bounds);
            page.map(|(rows, _)| rows.into_iter().map(|found| found.row).collect()).unwrap_or_default()
        }
        Op::Table(TableOp { action: Action::Change(_, changes), .. }) => {
            changes.iter().map(|change| scope.row(&change.key)).collect()
        }
        Op::Table(TableOp { action: Action::Find(_, search), .. }) => find::rows_read(&scope, search),
        // These at most check for existence, which needs no value. On disk, `apply` looks their rows up.
        Op::PutMany { .. } => Vec::new(),
        op => match op.footprint().keys {
            Keys::One(key) => vec![scope.row(key)],
            Keys::SlotOf(_) => Vec::new(),
            keys => keys.iter().map(|key| scope.row(key)).collect(),
        },
    }
}

/// Executes a read-only request against a view.
///
/// # Errors
/// `InvalidRequest`, `CorruptRow`; `Internal` for a request that writes.
pub fn read(view: &View, map: &MapDescriptor, request: &Request) -> Result<ReplyBody> {
    if !request.op.is_read() {
        return Err(Error::internal("a write was dispatched to the read-only path"));
    }
    execute(view, map, request, &mut 0).map(|done| done.body)
}

#[cfg(test)]
mod tests;
