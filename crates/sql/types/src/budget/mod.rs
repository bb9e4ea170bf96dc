//! The memory, planning time and cancellation of one statement.
//!
//! The embedder owns the allocator, so memory is counted where it can multiply, if possible before it is allocated.
//! The functions here work on the budget that the thread runs under. Outside of a statement, as in a pipeline, each
//! thread has one of its own that is empty between rows, so whether a row fits depends on that row alone.
//!
//! The budget is for what a statement multiplies. Batches of rows may take more, in proportion to the tables it reads.

pub mod size;

use crate::data::Value;
use arrow::array::{Array, ArrayRef};
use keystead_stream::engine::Cancellation;
use keystead_stream::{Error, ErrorKind, Result};
use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// The memory of a statement, unless the peer gives its queries more.
pub const MEMORY_BYTES: usize = 256 << 20;
/// One string or encoded row may take this fraction of the memory, because evaluation and encoding copy it.
const VALUE_SHARE: usize = 4;
/// Batches may hold so many times what was read from tables: the columns, computed ones, and the results of `OVER`.
const TABLE_COPIES: usize = 4;
/// Smaller values and arrays are not counted, which keeps ordinary rows off the lock.
const SMALL_VALUE_BYTES: usize = 1 << 10;
const SMALL_ARRAY_BYTES: usize = 16 << 10;
/// CPU time, so that a busy machine refuses no more than an idle one.
const PLANNING_TIME: Duration = Duration::from_secs(5);

thread_local! {
    static SCOPE: RefCell<Option<Scope>> = const { RefCell::new(None) };
    static OF_ROWS: Budget = Budget::new(MEMORY_BYTES);
}

/// What a statement may still use. Clones share it.
#[derive(Clone, Debug)]
pub struct Budget {
    account: Arc<Mutex<Account>>,
    cancellation: Cancellation,
}

#[derive(Debug, Default)]
struct Account {
    limit: usize,
    used: usize,
    /// What batches take. Only the part beyond `for_tables` counts towards the limit.
    rows: usize,
    for_tables: usize,
    /// For each table, the most bytes that one scan has read.
    tables: BTreeMap<String, usize>,
    /// Arrays that count as rows until their last owner drops them.
    arrays: Vec<(Weak<dyn Array>, usize)>,
    planning_limit: Duration,
    planned: Duration,
}

/// A thread's work under a budget.
struct Scope {
    budget: Budget,
    charged: Held,
    /// While it plans: the thread's CPU time up to which the account is current.
    planned_until: Option<Duration>,
}

impl Budget {
    /// A budget under the thread's cancellation.
    pub fn new(memory_bytes: usize) -> Self {
        let account = Account { limit: memory_bytes, planning_limit: PLANNING_TIME, ..Account::default() };
        Budget { account: Arc::new(Mutex::new(account)), cancellation: Cancellation::current() }
    }

    /// The budget of the thread's statement, or a new one.
    pub fn current() -> Self {
        entered().unwrap_or_else(|| Budget::new(MEMORY_BYTES))
    }

    /// The bytes that count now.
    pub fn held(&self) -> usize {
        let account = self.account.lock();
        account.used + account.rows
    }

    /// Runs work under this budget.
    pub fn run<T>(&self, work: impl FnOnce() -> T) -> T {
        self.enter(None, work)
    }

    /// As [`Budget::run`], and counts the CPU time as planning time.
    ///
    /// # Errors
    /// If a [`check`] has failed. The planner ignores some errors, so its result is then discarded.
    pub fn plan<T>(&self, work: impl FnOnce() -> T) -> Result<T> {
        self.enter(Some(cpu_time()), || {
            let result = work();
            Cancellation::check()?;
            self.account.lock().check_time().map(|()| result)
        })
    }

    fn enter<T>(&self, planned_until: Option<Duration>, work: impl FnOnce() -> T) -> T {
        struct Restore(Option<Scope>);
        impl Drop for Restore {
            fn drop(&mut self) {
                SCOPE.set(self.0.take());
            }
        }
        let scope = Scope { budget: self.clone(), charged: Held::default(), planned_until };
        let _outer = Restore(SCOPE.replace(Some(scope)));
        self.cancellation.run(work)
    }
}

/// Runs every poll of some work under a budget.
pub fn within<T>(budget: Budget, work: impl Future<Output = T>) -> impl Future<Output = T> {
    let mut work = Box::pin(work);
    std::future::poll_fn(move |context| budget.run(|| work.as_mut().poll(context)))
}

impl Account {
    /// Counts bytes of values and of rows.
    fn take(&mut self, bytes: usize, rows: usize) -> Result<()> {
        let fits = |account: &Account| {
            let excess = account.rows.saturating_add(rows).saturating_sub(account.for_tables);
            account.used.saturating_add(bytes).saturating_add(excess) <= account.limit
        };
        if !fits(self) {
            self.forget_dropped_arrays();
        }
        if !fits(self) {
            return Err(too_large(format!("the statement exceeds its memory budget of {} MiB", self.limit >> 20)));
        }
        self.used += bytes;
        self.rows += rows;
        Ok(())
    }

    fn forget_dropped_arrays(&mut self) {
        let dropped = self.arrays.extract_if(.., |(array, _)| array.strong_count() == 0);
        self.rows -= dropped.map(|(_, bytes)| bytes).sum::<usize>();
    }

    fn check_time(&self) -> Result<()> {
        if self.planned <= self.planning_limit {
            return Ok(());
        }
        let cause =
            format!("planning exceeds the statement's budget of {} s of CPU time", self.planning_limit.as_secs());
        Err(Error::new(ErrorKind::TooLarge, cause).with_remedy("nest expressions less deeply, or split the statement"))
    }
}

fn too_large(cause: String) -> Error {
    Error::new(ErrorKind::TooLarge, cause).with_remedy("build smaller values, and repeat or nest expressions less")
}

fn cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}

fn entered() -> Option<Budget> {
    SCOPE.with_borrow(|scope| scope.as_ref().map(|scope| scope.budget.clone()))
}

fn account() -> Arc<Mutex<Account>> {
    let entered = SCOPE.with_borrow(|scope| scope.as_ref().map(|scope| scope.budget.account.clone()));
    entered.unwrap_or_else(|| OF_ROWS.with(|budget| budget.account.clone()))
}

/// Memory that counts until this is dropped.
#[derive(Debug, Default)]
pub struct Held(Option<Share>);

#[derive(Debug)]
struct Share {
    account: Arc<Mutex<Account>>,
    bytes: usize,
    rows: usize,
}

impl Drop for Share {
    fn drop(&mut self) {
        let mut account = self.account.lock();
        account.used -= self.bytes;
        account.rows -= self.rows;
    }
}

impl Held {
    /// Counts more bytes.
    pub fn add(&mut self, bytes: usize) -> Result<()> {
        self.take(bytes, 0)
    }

    /// Counts bytes of batches, which may come from tables.
    pub fn add_rows(&mut self, bytes: usize) -> Result<()> {
        self.take(0, bytes)
    }

    fn take(&mut self, bytes: usize, rows: usize) -> Result<()> {
        let share = self.0.get_or_insert_with(|| Share { account: account(), bytes: 0, rows: 0 });
        share.account.lock().take(bytes, rows)?;
        share.bytes += bytes;
        share.rows += rows;
        Ok(())
    }

    /// Counts a value.
    #[inline]
    pub fn add_value(&mut self, value: &Value) -> Result<()> {
        match size::of_value(value) {
            ..SMALL_VALUE_BYTES => Ok(()),
            bytes if matches!(value, Value::List(_)) => self.add(bytes),
            bytes => fits_one_value(bytes).and_then(|()| self.add(bytes)),
        }
    }

    #[inline]
    pub fn bytes(&self) -> usize {
        self.0.as_ref().map_or(0, |share| share.bytes)
    }
}

/// Fails if the statement has been cancelled, or has planned for too long.
pub fn check() -> Result<()> {
    Cancellation::check()?;
    SCOPE.with_borrow_mut(|scope| {
        let Some(Scope { budget, planned_until: Some(until), .. }) = scope else { return Ok(()) };
        let (now, mut account) = (cpu_time(), budget.account.lock());
        account.planned += now.saturating_sub(std::mem::replace(until, now.max(*until)));
        account.check_time()
    })
}

/// The bytes of the thread's budget.
pub fn limit() -> usize {
    account().lock().limit
}

/// Makes room for the rows of a table, of which one scan has read so many bytes by now. Further scans add none.
pub fn allow_table(name: &str, bytes: usize) {
    let Some(budget) = entered() else { return };
    let mut account = budget.account.lock();
    let most = account.tables.entry(name.to_owned()).or_default();
    let more = bytes.saturating_sub(*most);
    *most += more;
    account.for_tables += TABLE_COPIES * more;
}

/// Whether the thread is inside [`Budget::plan`].
pub fn is_planning() -> bool {
    SCOPE.with_borrow(|scope| scope.as_ref().is_some_and(|scope| scope.planned_until.is_some()))
}

/// Runs the call of a function. If the planner folds it, its time is still running time, which has no limit.
pub fn evaluate<T>(call: impl FnOnce() -> T) -> T {
    let set = |until| SCOPE.with_borrow_mut(|scope| scope.as_mut()?.planned_until.replace(until));
    if !is_planning() {
        return call();
    }
    // Checks count only the time after this mark.
    let (started, until) = (cpu_time(), set(Duration::MAX));
    let result = call();
    set(until.unwrap_or(started).saturating_add(cpu_time().saturating_sub(started)));
    result
}

/// Grants more planning time.
pub fn allow(time: Duration) {
    account().lock().planning_limit += time;
}

/// Fails unless there is room for so many bytes.
#[inline]
pub fn fits(bytes: usize) -> Result<()> {
    if bytes < SMALL_VALUE_BYTES { Ok(()) } else { Held::default().add(bytes) }
}

/// Fails unless one string or encoded row may have so many bytes.
#[inline]
pub fn fits_one_value(bytes: usize) -> Result<()> {
    if bytes < MEMORY_BYTES / VALUE_SHARE {
        return Ok(());
    }
    match account().lock().limit.max(MEMORY_BYTES) / VALUE_SHARE {
        limit if bytes < limit => Ok(()),
        limit => {
            Err(too_large(format!("a value reaches {} MiB, its share of the statement's memory budget", limit >> 20)))
        }
    }
}

/// Fails unless each row of an array may become a [`Value`], which can take far more memory.
pub fn fits_as_values(array: &dyn Array) -> Result<()> {
    fits(size::as_values(array, 0..array.len()))
        .or_else(|_| (0..array.len()).try_for_each(|row| fits(size::as_values(array, row..row + 1))))
}

/// Counts bytes until the innermost [`Budget::run`] or [`Budget::plan`] returns.
pub fn charge(bytes: usize) -> Result<()> {
    charge_scope(bytes, 0)
}

/// As [`charge`], for bytes of batches.
pub fn charge_rows(bytes: usize) -> Result<()> {
    charge_scope(0, bytes)
}

fn charge_scope(bytes: usize, rows: usize) -> Result<()> {
    let charged = SCOPE.with_borrow_mut(|scope| {
        let Scope { budget, charged, .. } = scope.as_mut()?;
        charged.0.get_or_insert_with(|| Share { account: budget.account.clone(), bytes: 0, rows: 0 });
        Some(charged.take(bytes, rows))
    });
    charged.unwrap_or_else(|| fits(bytes.saturating_add(rows)))
}

/// Counts an array for as long as it lives.
pub fn track(array: ArrayRef) -> Result<ArrayRef> {
    let bytes = size::of_array(&array, 0..array.len());
    if bytes <= SMALL_ARRAY_BYTES {
        return Ok(array);
    }
    let Some(budget) = entered() else { return fits(bytes).map(|()| array) };
    let (mut account, tracked) = (budget.account.lock(), Arc::downgrade(&array));
    account.forget_dropped_arrays();
    if !account.arrays.iter().any(|(other, _)| other.ptr_eq(&tracked)) {
        account.take(0, bytes)?;
        account.arrays.push((tracked, bytes));
    }
    Ok(array)
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::array::Int8Array;

    #[test]
    fn memory_counts_only_while_it_is_in_use() {
        let (budget, most) = (Budget::new(100_000), 60_000);
        budget.run(|| {
            let array = track(Arc::new(Int8Array::from(vec![0; most]))).and_then(track).unwrap();
            assert!(fits(most).is_err());
            drop(array);
            let mut held = Held::default();
            held.add(most).unwrap();
            assert!(fits(most).is_err());
            drop(held);
            charge(most).unwrap();
            assert!(fits(most).is_err() && fits(usize::MAX).is_err());
        });
        assert_eq!(budget.run(|| fits(100_000)), Ok(()));
    }

    #[test]
    fn a_table_makes_room_once_and_only_for_rows() {
        Budget::new(100_000).run(|| {
            allow_table("t", 50_000);
            allow_table("t", 40_000);
            assert!(fits(100_001).is_err());
            charge_rows(290_000).unwrap();
            assert!(fits(10_000).is_ok() && fits(10_001).is_err() && charge_rows(10_001).is_err());
        });
    }

    #[test]
    fn planning_ends_at_its_limit_even_if_the_error_is_ignored() {
        let budget = Budget::new(0);
        budget.account.lock().planning_limit = Duration::from_millis(1);
        assert!(budget.plan(|| while check().is_ok() {}).unwrap_err().cause().contains("CPU time"));
        assert_eq!(budget.run(check), Ok(()));
    }

    #[test]
    fn a_folded_call_takes_no_planning_time() {
        let budget = Budget::new(MEMORY_BYTES);
        let planned = budget.plan(|| {
            evaluate(|| (0..1_000).try_for_each(|_| check())).unwrap();
            assert_eq!(budget.account.lock().planned, Duration::ZERO);
            budget.account.lock().planning_limit = Duration::ZERO;
            (0..10_000_000).try_for_each(|_| check())
        });
        assert!(planned.unwrap_err().cause().contains("CPU time"));
    }
}
