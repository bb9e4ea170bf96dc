//! Reads all partitions as they were at one moment.
//!
//! Every leader *holds* its writes, and from then on keeps the former value of each row that it changes. When all have
//! answered, they are released. If each has held throughout, their rows were the grid's at one moment, except for the
//! decisions on their way, which the partitions add as they arrive. Snapshots live in the leaders' memory.

use crate::limits::{HOLD, LOCK_WAIT, RETRY_FOR, SNAPSHOT_LEASE};
use crate::links::Links;
use crate::messages::{ClaimId, Look, Mark, Message, Named, decode};
use bytes::Bytes;
use futures::channel::oneshot;
use futures::future::{Either, join_all, select, try_join_all};
use futures::lock::Mutex;
use futures::stream::{self, BoxStream, StreamExt, TryStreamExt};
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result, Retry};
use keystead_base::planted::{Bug, planted};
use keystead_base::types::{Cursor, MapDescriptor, Op, ReplyBody, Slot, SlotRange, StoredValue};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// After a hold, writes run for this many times as long before the peer's next.
const PAUSE_FACTOR: u32 = 4;
const PAGE_ENTRIES: u32 = 4_096;
const PAGE_BYTES: u32 = 512 << 10;

/// What a partition is asked about a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Order {
    /// Holds writes for at most this long, if the partition has exactly these slots. Answered with a mark, and the
    /// claims that this home has placed in the order.
    Hold(Duration, SlotRange),
    /// Ends the hold with this mark, given those claims of all homes. Answered with whether it has lasted.
    Release(Mark, Vec<ClaimId>),
    /// Extends the lease, if the partition has the snapshot.
    Renew,
    /// Drops it.
    Close,
    /// Answered with [`Saved`].
    Save(Option<Bytes>),
}

/// Rows that belong in a backup, and the row after which they continue.
pub type Saved = (Vec<(Bytes, Bytes)>, Option<Bytes>);

/// Keys with their entries.
pub type Entries = Vec<(Bytes, StoredValue)>;
/// The pages of a scan.
pub type Pages<T> = BoxStream<'static, Result<T>>;

/// The error for a read of a snapshot that a partition no longer has.
pub fn lost() -> Error {
    Error::new(
        Code::Compacted,
        "the snapshot has ended: a partition has a new leader or other slots, or has changed too much since",
    )
    .remedy("read again from the start")
}

/// Takes a peer's snapshots, one at a time.
pub struct Snapshots {
    links: Arc<dyn Links>,
    random: Box<dyn Fn() -> u64 + Send + Sync>,
    /// The number of holds so far.
    begun: AtomicU64,
    last: Mutex<Last>,
}

struct Last {
    snapshot: Weak<Snapshot>,
    /// The number of its hold.
    number: u64,
    next_at: Instant,
    /// The limit of the next hold.
    hold: Duration,
}

/// The partitions keep it until this is dropped.
pub struct Snapshot {
    /// Its number.
    pub id: u64,
    /// The partitions that have it.
    pub partitions: Vec<SlotRange>,
    _alive: oneshot::Sender<()>,
}

async fn ask<T: DeserializeOwned>(links: &dyn Links, slot: Slot, message: Message, within: Duration) -> Result<T> {
    decode(&links.call(message.to(slot), within).await?)
}

async fn tell_all(links: &dyn Links, id: u64, order: Order) -> Result<()> {
    let tell = |slots: SlotRange| ask::<()>(links, slots.first, Message::Snapshot(id, order.clone()), LOCK_WAIT);
    join_all(links.partitions().into_iter().map(tell)).await.into_iter().collect()
}

impl Snapshot {
    fn keep(links: Arc<dyn Links>, id: u64) -> Self {
        let ((_alive, mut dropped), partitions) = (oneshot::channel(), links.partitions());
        clock::spawn(async move {
            while let Either::Right(_) = select(&mut dropped, pin!(clock::sleep(SNAPSHOT_LEASE / 6))).await {
                drop(tell_all(&*links, id, Order::Renew).await);
            }
            drop(tell_all(&*links, id, Order::Close).await);
        });
        Snapshot { id, partitions, _alive }
    }
}

impl Snapshots {
    /// `random` numbers the snapshots.
    pub fn new(links: Arc<dyn Links>, random: impl Fn() -> u64 + Send + Sync + 'static) -> Self {
        let last = Last { snapshot: Weak::new(), number: 0, next_at: Instant::now(), hold: 4 * HOLD.0 };
        Snapshots { links, random: Box::new(random), begun: AtomicU64::new(0), last: Mutex::new(last) }
    }

    /// The way to the partitions.
    pub fn links(&self) -> &Arc<dyn Links> {
        &self.links
    }

    /// A snapshot of a moment during the call. Concurrent calls may share one.
    ///
    /// # Errors
    /// Why a partition was unavailable.
    pub async fn take(&self) -> Result<Arc<Snapshot>> {
        let (earlier, until) = (self.begun.load(Ordering::Acquire), Instant::now() + RETRY_FOR);
        let mut last = self.last.lock().await;
        if let Some(shared) = last.snapshot.upgrade().filter(|_| last.number > earlier) {
            return Ok(shared);
        }
        loop {
            clock::sleep(last.next_at.saturating_duration_since(Instant::now())).await;
            let (number, began) = (self.begun.fetch_add(1, Ordering::AcqRel) + 1, Instant::now());
            let snapshot = Arc::new(Snapshot::keep(self.links.clone(), (self.random)()));
            let held = self.hold(&snapshot, last.hold).await;
            let took = began.elapsed().min(last.hold);
            last.next_at = Instant::now() + PAUSE_FACTOR * took;
            last.hold = if held.is_ok() { (last.hold / 2).max(4 * took) } else { 2 * last.hold }.clamp(HOLD.0, HOLD.1);
            let Err(mut error) = held else {
                self.links.stats().snapshots.fetch_add(1, Ordering::Relaxed);
                (last.snapshot, last.number) = (Arc::downgrade(&snapshot), number);
                return Ok(snapshot);
            };
            drop(snapshot);
            // Holding the others again is of no use while a partition does not answer.
            while error.code.retry() != Retry::Never
                && Instant::now() < until
                && let Err(newer) = tell_all(&*self.links, 0, Order::Renew).await
            {
                error = newer;
                clock::sleep(HOLD.0).await;
            }
            if error.code.retry() == Retry::Never || Instant::now() >= until {
                return Err(Error { what: format!("no snapshot could be taken: {}", error.what), ..error });
            }
        }
    }

    /// Takes a snapshot, and returns the pages of these maps in it, each with its map's name.
    ///
    /// # Errors
    /// As [`Snapshots::take`].
    pub async fn scan(&self, maps: Vec<MapDescriptor>, prefix: Bytes) -> Result<Pages<(String, Entries)>> {
        let (snapshot, links) = (self.take().await?, self.links.clone());
        let slots = snapshot.partitions.clone();
        let shares =
            maps.into_iter().flat_map(move |map| slots.clone().into_iter().map(move |slot| (map.clone(), slot)));
        let read = move |(map, slot): (MapDescriptor, SlotRange)| {
            let name = map.name.clone();
            pages(links.clone(), (Some(snapshot.clone()), slot), map, prefix.clone())
                .map_ok(move |it| (name.clone(), it))
        };
        Ok(stream::iter(shares).flat_map(read).boxed())
    }

    async fn hold(&self, snapshot: &Snapshot, most: Duration) -> Result<()> {
        let (links, id, slots) = (&*self.links, snapshot.id, &snapshot.partitions);
        let within = if planted(Bug::IgnoreExpiredHold) { LOCK_WAIT } else { most };
        let hold =
            |slots: &SlotRange| ask(links, slots.first, Message::Snapshot(id, Order::Hold(most, *slots)), within);
        let cuts: Vec<(Mark, Vec<ClaimId>)> = try_join_all(slots.iter().map(hold)).await?;
        let decided = cuts.iter().flat_map(|(_, decided)| decided).filter(|_| !planted(Bug::SnapshotWithoutDecisions));
        let decided = Vec::from_iter(decided.copied());
        let release = |(slots, (mark, _)): (&SlotRange, &(Mark, _))| {
            ask(links, slots.first, Message::Snapshot(id, Order::Release(*mark, decided.clone())), LOCK_WAIT)
        };
        let lasted: Vec<Result<bool>> = join_all(slots.iter().zip(&cuts).map(release)).await;
        let early = || Error::new(Code::Overloaded, "a partition has not answered in time");
        lasted.into_iter().try_for_each(|lasted| lasted?.then_some(()).ok_or_else(early))
    }
}

/// Runs a read in the partition that has exactly these slots, on a snapshot or on the newest rows.
///
/// # Errors
/// The read's, or [`lost`].
pub async fn look(
    links: &dyn Links,
    (snapshot, slots): (Option<u64>, SlotRange),
    read: Option<(MapDescriptor, Op)>,
) -> Result<(Mark, Option<ReplyBody>)> {
    let look = Message::Look(Box::new(Look { snapshot, slots, read: Named(read) }));
    ask(links, slots.first, look, RETRY_FOR).await.map(|(mark, Named(reply))| (mark, reply))
}

/// The entries of a map in the partition with these slots, in pages. Without a snapshot, each has its own moment.
pub fn pages(
    links: Arc<dyn Links>,
    (snapshot, slots): (Option<Arc<Snapshot>>, SlotRange),
    map: MapDescriptor,
    prefix: Bytes,
) -> Pages<Entries> {
    let (first, until) = (Cursor::at_slot(map.id, slots.first.0), slots.last);
    let page = move |from: Option<Cursor>| {
        let (links, snapshot, map, prefix) = (links.clone(), snapshot.clone(), map.clone(), prefix.clone());
        async move {
            let from @ Some(_) = from.filter(|from| from.slot <= until) else { return Ok(None) };
            let op =
                Op::Scan { map: map.name.clone(), prefix, from, until, limit: PAGE_ENTRIES, max_bytes: PAGE_BYTES };
            match look(&*links, (snapshot.as_ref().map(|it| it.id), slots), Some((map, op))).await? {
                (_, Some(ReplyBody::Page { entries, next })) => Ok(Some((entries, next))),
                _ => Err(Error::internal("a scan has a reply of another kind")),
            }
        }
    };
    stream::try_unfold(first, page).boxed()
}

/// The next rows of a snapshot that belong in a backup.
///
/// # Errors
/// [`lost`], or why the partition is unavailable.
pub async fn save(links: &dyn Links, (id, slot): (u64, Slot), after: Option<Bytes>) -> Result<Saved> {
    ask(links, slot, Message::Snapshot(id, Order::Save(after)), RETRY_FOR).await
}
