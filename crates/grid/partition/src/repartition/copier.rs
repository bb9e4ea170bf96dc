//! Sends a parent's rows to its children: a fuzzy scan, and then the changes since its start until the seal.

use crate::repartition::messages::{Courier, End, Message, Part, Piece, Plan, Row};
use crate::repartition::step_lead::StepLead;
use bytes::Bytes;
use futures::channel::oneshot;
use futures::future::{BoxFuture, try_join_all};
use keystead_base::clock;
use keystead_base::error::{Code, Error, Result};
use keystead_base::planted::repeated_step;
use keystead_base::types::{PartitionId, RunId};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// A piece is closed at this size. A larger row has a piece of its own.
const PIECE_BYTES: usize = 512 << 10;
/// What a row adds to a log entry besides its bytes, at most.
const ROW_OVERHEAD: usize = 16;
/// With fewer changes in a round, the seal may follow.
const CLOSE_BYTES: usize = 256 << 10;
/// With more changes in a round of the scan, the parent's writes are slowed. The record of changes has a limit.
const SCAN_LAG_BYTES: usize = 8 << 20;
const MAX_BRAKE_MS: u64 = 128;
/// The scan sends this many bytes for each byte of steps. Even if every step adds rows, it then ends.
const SCAN_SHARE: usize = 2;
/// Longer than a failover of the child.
const PIECE_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause between rounds while the copy waits for the seal.
const ROUND_PAUSE: Duration = Duration::from_millis(10);

/// The delay of the second copy of a piece that the simulator asks for.
const LATE_COPY: Duration = Duration::from_millis(400);

/// The rows of a parent.
pub trait Parent: Send + Sync + 'static {
    /// Some rows after a cursor, and the cursor for the next ones.
    fn scan(&self, after: Option<Bytes>) -> BoxFuture<'_, Result<(Vec<Row>, Option<Bytes>)>>;

    /// The rows that have changed since the last call that returned any, if they have at least this many bytes.
    ///
    /// # Errors
    /// If changes have been lost.
    fn changes(&self, min_bytes: usize) -> Result<Vec<Row>>;

    /// A row as a child stores it; `None` if that child does not.
    ///
    /// # Errors
    /// For a row of an unknown kind, which would otherwise be lost.
    fn for_child(&self, child: Part, row: &Row) -> Result<Option<Row>>;
}

/// What a running copy tells the parent's executor.
#[derive(Debug, Default)]
pub struct CopyState {
    is_close: AtomicBool,
    brake_ms: AtomicU64,
}

impl CopyState {
    /// Whether so little is left that a seal would be short.
    pub fn is_close(&self) -> bool {
        self.is_close.load(Relaxed)
    }

    /// The pause after each of the parent's batches that lets the copy catch up.
    pub fn brake(&self) -> Duration {
        Duration::from_millis(self.brake_ms.load(Relaxed))
    }

    fn adapt_brake(&self, is_behind: bool) {
        let now = self.brake_ms.load(Relaxed);
        self.brake_ms.store(if is_behind { (2 * now).clamp(1, MAX_BRAKE_MS) } else { now / 2 }, Relaxed);
    }
}

/// The copy of one parent, in one run of its executor.
pub struct Copier {
    /// The rows.
    pub rows: Box<dyn Parent>,
    /// The way to the children.
    pub courier: Arc<dyn Courier>,
    /// The change.
    pub plan: Plan,
    /// The parent and its run.
    pub sender: (PartitionId, RunId),
    /// Where it reports.
    pub state: Arc<CopyState>,
    /// How far the parent's pipelines are ahead.
    pub lead: Arc<StepLead>,
}

fn size_of((row, value): &Row) -> usize {
    ROW_OVERHEAD + row.len() + value.as_ref().map_or(0, Bytes::len)
}

impl Copier {
    /// Copies until the children have committed every row. `sealed` resolves once the parent's rows are final.
    ///
    /// # Errors
    /// Why a child did not take a piece, or the rows could not be read.
    pub async fn run(self, mut sealed: oneshot::Receiver<End>) -> Result<()> {
        let (mut numbers, mut cursor) = (vec![0; self.plan.children.len()], None);
        loop {
            let mut rows;
            (rows, cursor) = self.rows.scan(cursor).await?;
            let scanned: usize = rows.iter().map(size_of).sum();
            let changes = self.rows.changes(PIECE_BYTES)?;
            self.state.adapt_brake(changes.iter().map(size_of).sum::<usize>() > SCAN_LAG_BYTES);
            rows.extend(changes);
            self.send(&mut numbers, &rows, None).await?;
            self.lead.reduce(scanned / SCAN_SHARE);
            if cursor.is_none() {
                break;
            }
        }
        let (mut before, mut pause) = (usize::MAX, Duration::ZERO);
        loop {
            let given_up = |_| Error::new(Code::ConditionFailed, "the copy was given up");
            // First the seal, so that the changes that follow are all.
            let end = clock::timeout(pause, &mut sealed).await.ok().transpose().map_err(given_up)?;
            let changes = self.rows.changes(0)?;
            let bytes = changes.iter().map(size_of).sum();
            let is_close = bytes < CLOSE_BYTES;
            // In between, the brake stays as it is.
            if !is_close || bytes < CLOSE_BYTES / 4 {
                self.state.adapt_brake(!is_close && bytes > before - before / 4);
            }
            self.send(&mut numbers, &changes, end).await?;
            if end.is_some() {
                return Ok(());
            }
            self.lead.reduce(CLOSE_BYTES / 2);
            self.state.is_close.store(is_close, Relaxed);
            (before, pause) = (bytes, if bytes < CLOSE_BYTES / 4 { ROUND_PAUSE } else { Duration::ZERO });
        }
    }

    async fn send(&self, numbers: &mut [u64], rows: &[Row], end: Option<End>) -> Result<()> {
        let each = self.plan.children.iter().zip(numbers).map(|(child, next)| self.send_to(*child, next, rows, end));
        try_join_all(each).await.map(drop)
    }

    async fn send_to(&self, child: Part, next: &mut u64, rows: &[Row], end: Option<End>) -> Result<()> {
        let (mut piece, mut bytes) = (Vec::new(), 0);
        for row in rows {
            let Some(row) = self.rows.for_child(child, row)? else { continue };
            if bytes > 0 && bytes + size_of(&row) > PIECE_BYTES {
                self.send_piece(child, next, std::mem::take(&mut piece), None).await?;
                bytes = 0;
            }
            bytes += size_of(&row);
            piece.push(row);
        }
        // The first piece is sent even without rows, so that the child is known to run before the seal.
        if bytes > 0 || end.is_some() || *next == 0 {
            self.send_piece(child, next, piece, end).await?;
        }
        Ok(())
    }

    async fn send_piece(&self, child: Part, next: &mut u64, rows: Vec<Row>, end: Option<End>) -> Result<()> {
        let ((parent, run), parents) = (self.sender, self.plan.parents.len());
        let piece = Message::Piece(Piece { parent, run, number: *next, parents, rows, end });
        piece.send::<()>(&*self.courier, child, PIECE_TIMEOUT).await?;
        if *next == 0 && repeated_step() {
            let courier = self.courier.clone();
            clock::spawn(async move {
                clock::sleep(LATE_COPY).await;
                piece.send::<()>(&*courier, child, PIECE_TIMEOUT).await
            });
        }
        *next += 1;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use keystead_base::types::SlotRange;
    use keystead_base::types::transaction::Step;
    use std::sync::Mutex;
    use std::sync::atomic::AtomicUsize;

    /// Has this many changed bytes in each round, and notes the brake before each.
    struct Rounds {
        bytes: Vec<usize>,
        state: Arc<CopyState>,
        brakes: Arc<Mutex<Vec<u128>>>,
    }

    impl Parent for Rounds {
        fn scan(&self, _: Option<Bytes>) -> BoxFuture<'_, Result<(Vec<Row>, Option<Bytes>)>> {
            async { Ok((Vec::new(), None)) }.boxed()
        }

        fn changes(&self, _: usize) -> Result<Vec<Row>> {
            let mut brakes = self.brakes.lock().unwrap();
            brakes.push(self.state.brake().as_millis());
            let bytes = self.bytes.get(brakes.len() - 1).ok_or_else(|| Error::internal("no more rounds"))?;
            Ok(vec![(Bytes::new(), Some(vec![0; *bytes].into()))])
        }

        fn for_child(&self, _: Part, _: &Row) -> Result<Option<Row>> {
            Ok(None)
        }
    }

    struct Takes;

    impl Courier for Takes {
        fn send(&self, _: PartitionId, _: Step, _: Duration) -> BoxFuture<'static, Result<Bytes>> {
            async { Ok(crate::repartition::encode(&())) }.boxed()
        }
    }

    async fn copy_until_it_fails(rows: impl Parent, state: Arc<CopyState>, lead: Arc<StepLead>) {
        let part = |id| vec![Part { id: PartitionId(id), slots: SlotRange::ALL }];
        let (rows, plan) = (Box::new(rows), Plan { change: 1, parents: part(0), children: part(1) });
        let copier = Copier { rows, courier: Arc::new(Takes), plan, sender: (PartitionId(0), RunId(1)), state, lead };
        let (_seal, sealed) = oneshot::channel();
        copier.run(sealed).await.unwrap_err();
    }

    /// Has 100 rows of 1 MiB to scan, and a pipeline that makes as many steps of 1 MiB as it may.
    struct Busy {
        lead: Arc<StepLead>,
        steps: Arc<AtomicUsize>,
    }

    impl Parent for Busy {
        fn scan(&self, after: Option<Bytes>) -> BoxFuture<'_, Result<(Vec<Row>, Option<Bytes>)>> {
            while self.lead.try_add(1 << 20) {
                self.steps.fetch_add(1, Relaxed);
            }
            let scanned = match after.map_or(0, |after| after[0]) {
                100 => Err(Error::internal("no more rows")),
                done => Ok((vec![(Bytes::new(), Some(vec![0; 1 << 20].into()))], Some(vec![done + 1].into()))),
            };
            async { scanned }.boxed()
        }

        fn changes(&self, _: usize) -> Result<Vec<Row>> {
            Ok(Vec::new())
        }

        fn for_child(&self, _: Part, _: &Row) -> Result<Option<Row>> {
            Ok(None)
        }
    }

    #[tokio::test]
    async fn pipelines_write_half_as_much_as_the_scan_sends() {
        let (lead, steps) = (Arc::<StepLead>::default(), Arc::<AtomicUsize>::default());
        copy_until_it_fails(Busy { lead: lead.clone(), steps: steps.clone() }, Arc::default(), lead).await;
        assert!((50..=55).contains(&steps.load(Relaxed)), "{steps:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn the_brake_tightens_while_the_copy_gains_nothing_and_is_released_once_it_has_caught_up() {
        let (state, brakes) = (Arc::<CopyState>::default(), Arc::<Mutex<Vec<u128>>>::default());
        let (behind, close) = (2 * CLOSE_BYTES, CLOSE_BYTES / 2);
        let bytes = vec![0, behind, behind, behind, behind, close, 0, 0, 0];
        copy_until_it_fails(Rounds { bytes, state: state.clone(), brakes: brakes.clone() }, state, Arc::default())
            .await;
        assert_eq!(*brakes.lock().unwrap(), [0, 0, 0, 1, 2, 4, 4, 2, 1, 0]);
    }
}
