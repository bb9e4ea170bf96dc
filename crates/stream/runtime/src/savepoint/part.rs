//! Saves one shard's part: scans its rows as they were at the cut, and uploads them as data files.

use super::folder::{Folder, store_error};
use super::gate::{Capture, Gate};
use crate::runtime::Env;
use crate::split::SplitRow;
use crate::stored::{self, OutboxRow, ProgressRow};
use bytes::Bytes;
use keystead_base::clock::{self, ThreadKind, run_on};
use keystead_base::error::{Error, Result};
use keystead_connectors::store::Store;
use keystead_stream::engine::Scope;
use keystead_stream::engine::rows::{self, RowKey, Table};
use keystead_stream::engine::savepoint::{Channel, Item, Part, PartWriter, Position};
use serde::{Deserialize, Serialize};
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;
use tokio::sync::watch;

const FILE_BYTES: usize = 4 << 20;
/// What is read at a time.
const PAGE_ROWS: usize = 1_024;
const PAGE_BYTES: usize = 1 << 20;
/// Above every row key.
const END: &[u8] = &[0xFF; 3];
/// A request waits this long for the part before it answers that the work goes on.
const LONG_POLL: Duration = Duration::from_millis(250);

/// Asks a shard for its part. It is repeated until the part is saved.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Order {
    pub epoch: u64,
    /// Random; it names the files.
    pub attempt: u64,
    /// The directory, and the savepoint's folder in it.
    pub directory: String,
    pub folder: String,
    /// The epoch of a checkpoint that the part may build on.
    pub base: Option<u64>,
    /// The coordinator has given up.
    pub is_withdrawn: bool,
}

/// The directory may hold secrets.
impl std::fmt::Debug for Order {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Order").field(&self.epoch).field(&self.folder).finish()
    }
}

/// How an order stands.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Saving {
    Busy,
    Saved {
        part: Part,
        is_delta: bool,
    },
    /// The rows at the cut are no longer known here. A later epoch may succeed.
    Lost,
    Failed(Error),
}

/// The attempt that has claimed a cut, which can be scanned only once.
pub(super) type Job = (u64, watch::Receiver<Saving>);

impl Gate {
    /// Cuts and begins to save, unless that has happened.
    pub async fn save(self: &Arc<Self>, env: &Arc<Env>, order: Order) -> Result<Saving> {
        self.cut(env, order.epoch).await?;
        let Some(capture) = self.capture(order.epoch) else { return Ok(Saving::Lost) };
        let claim = || {
            let (outcome, watching) = watch::channel(Saving::Busy);
            let (gate, env, capture, order) = (self.clone(), env.clone(), capture.clone(), order.clone());
            let attempt = order.attempt;
            clock::spawn(async move {
                let saving = upload(&env, gate, capture.clone(), &order).await;
                capture.is_open.store(false, SeqCst);
                *capture.images.lock() = Default::default();
                outcome.send_replace(saving.unwrap_or_else(Saving::Failed));
            });
            (attempt, watching)
        };
        let (attempt, mut watching) = capture.job.lock().get_or_insert_with(claim).clone();
        if attempt != order.attempt {
            return Ok(Saving::Lost);
        }
        if order.is_withdrawn {
            capture.is_open.store(false, SeqCst);
        }
        drop(clock::timeout(LONG_POLL, watching.wait_for(|saving| !matches!(saving, Saving::Busy))).await);
        Ok(Saving::clone(&watching.borrow()))
    }
}

async fn upload(env: &Env, gate: Arc<Gate>, capture: Arc<Capture>, order: &Order) -> Result<Saving> {
    if order.is_withdrawn {
        return Ok(Saving::Lost);
    }
    let folder = Folder::open(env, &order.directory)?.child(&order.folder)?;
    let _permit = env.transfers.acquire().await;
    let changed = order.base.and_then(|base| gate.changes_after(base));
    let is_delta = changed.is_some();
    let mut writer = PartWriter::new(order.attempt, gate.shard, is_delta, FILE_BYTES);
    writer.part.sizes.clone_from(&capture.sizes);
    let (changed, from) = (changed.map(Vec::into_iter), Bytes::new());
    let split = SplitRow::load(&gate.port.rows, &gate.layout)?;
    let mut scan = Scan { gate: gate.clone(), capture: capture.clone(), split, writer, changed, from };
    while scan.from != END {
        let store = folder.store.clone();
        scan = run_on(&env.threads, ThreadKind::Bulk, move || scan.save_page(&store).map(|()| scan)).await??;
        if !capture.is_open.load(SeqCst) || gate.port.has_ended() {
            return Ok(Saving::Lost);
        }
    }
    // Under another leader, or after a cancellation, rows would have changed without before-images.
    if gate.port.confirm().await.is_err() || env.cluster.view().pipelines.is_cancelled(gate.layout.id(0)) {
        return Ok(Saving::Lost);
    }
    Ok(Saving::Saved { part: scan.writer.part, is_delta })
}

type Page = Vec<(Bytes, Option<Bytes>)>;

struct Scan {
    gate: Arc<Gate>,
    capture: Arc<Capture>,
    split: SplitRow,
    writer: PartWriter,
    /// For a delta: the keyed rows that are left to read.
    changed: Option<std::vec::IntoIter<RowKey>>,
    /// The rows below this key have been passed.
    from: Bytes,
}

fn successor(row: &[u8]) -> Bytes {
    [row, &[0]].concat().into()
}

impl Scan {
    fn save_page(&mut self, store: &Store) -> Result<()> {
        let page = if self.changed.is_some() { self.read_changed()? } else { self.read_next()? };
        let page = self.capture.images.lock().correct(page, self.from.clone());
        page.iter().try_for_each(|(row, value)| self.add(row, value.as_ref()))?;
        if self.from == END {
            self.writer.finish();
        }
        let mut files = self.writer.take_files().into_iter();
        files.try_for_each(|(name, content)| store.put(&name, content)).map_err(|error| store_error(&error))
    }

    fn read_changed(&mut self) -> Result<Page> {
        let (mut page, mut bytes) = (Page::new(), 0);
        while page.len() < PAGE_ROWS && bytes < PAGE_BYTES {
            let Some(row) = self.changed.as_mut().and_then(Iterator::next) else {
                // The shard's own rows are always saved whole.
                (self.changed, self.from) = (None, Bytes::copy_from_slice(&Scope::OPERATOR.slot.to_be_bytes()));
                break;
            };
            let value = self.gate.port.rows.get(&row)?;
            bytes += value.as_ref().map_or(0, Bytes::len);
            self.from = successor(&row);
            page.push((Bytes::copy_from_slice(&row), value));
        }
        Ok(page)
    }

    /// Reads the pipeline's next rows, and skips the rows of maps and other pipelines between them.
    fn read_next(&mut self) -> Result<Page> {
        let (state, ids) = (&self.gate.port.rows, self.gate.layout.ids());
        let (mut page, mut bytes) = (Page::new(), 0);
        while page.len() < PAGE_ROWS && bytes < PAGE_BYTES {
            let Some(next) = state.first_from(&self.from) else {
                self.from = Bytes::from_static(END);
                break;
            };
            if !rows::id_of(&next).is_some_and(|id| ids.contains(&id)) {
                let slot = next.first_chunk().map_or(0, |slot| u16::from_be_bytes(*slot));
                let tables = [Table::State, Table::Timer, Table::Outbox, Table::Progress];
                let slots = std::iter::once(slot).chain(slot.checked_add(1));
                let mut starts = slots.flat_map(|slot| tables.map(|table| rows::prefix(slot, table, ids.start)));
                let Some(start) = starts.find(|start| start[..] > next[..]) else {
                    self.from = Bytes::from_static(END);
                    break;
                };
                self.from = Bytes::copy_from_slice(&start);
                continue;
            }
            let prefix = &next[..rows::prefix(0, Table::State, 0).len()];
            bytes += state.row_len(&next).unwrap_or(0);
            let fits = |(_, length): &&(Bytes, usize)| {
                bytes += length;
                bytes < PAGE_BYTES
            };
            let count = 1 + state.lengths(prefix, Some(&next), PAGE_ROWS).iter().take_while(fits).count();
            let found = state.scan_bounded(prefix, Bound::Included(&next[..]), count)?;
            self.from = successor(found.last().map_or(&next, |(row, _)| row));
            page.extend(found.into_iter().map(|(row, value)| (row, Some(value))));
        }
        state.replica.check().map(|()| page)
    }

    fn add(&mut self, row: &[u8], value: Option<&Bytes>) -> Result<()> {
        let layout = &self.gate.layout;
        let Some((id, (scope, sub))) = rows::id_of(row).zip(rows::split(row)) else { return Ok(()) };
        let node = layout.node_of(id);
        let item = match id - layout.id(node) {
            0 => Item::Timers,
            state if id < layout.outbox(node) => Item::State(state as usize - 1),
            _ if id == layout.progress(node) && !scope.key.is_empty() => Item::Producers,
            _ => return value.map_or(Ok(()), |value| self.add_own(node, id, row, value)),
        };
        self.writer.row(node, item, scope, sub, value.map(|value| &value[..]));
        Ok(())
    }

    /// Adds a row of the runtime: records, or a position.
    fn add_own(&mut self, node: usize, id: u32, row: &[u8], value: &Bytes) -> Result<()> {
        let Some((scope, sub)) = rows::split(row) else { return Ok(()) };
        if id == self.gate.layout.outbox(node) {
            for chunk in self.split.reroute(&self.gate.layout, node, OutboxRow::read(row, value)?)?.chunks {
                let channel =
                    Channel { edge: chunk.edge, sender: chunk.sender, receiver: chunk.receiver, end: chunk.end };
                self.writer.records(!scope.key.is_empty(), channel, &chunk.records);
            }
            return Ok(());
        }
        let positions: &mut Vec<Position> = &mut self.writer.part.positions;
        match sub.split_first_chunk() {
            Some((sender, [])) => positions.push(ProgressRow::read(value)?.saved(node, u32::from_be_bytes(*sender))),
            // It follows its split's progress row, which the restore wrote with it.
            Some((_, [stored::SEEN])) => {
                let seen = stored::read_seen(value)?;
                positions.last_mut().into_iter().for_each(|split| split.seen.clone_from(&seen));
            }
            _ => {}
        }
        Ok(())
    }
}
