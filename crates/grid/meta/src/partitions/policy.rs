//! Chooses the number of partitions for a grid's peers, data and load. Pure.

use super::changes::{check_count, table_of};
use super::shards::check_divisible;
use super::{AUTOMATIC, TableRow, store};
use crate::codec::Row;
use crate::{GridRow, MetaKey, MetaView, RowChange};
use bytes::Bytes;
use keystead_base::config::MAX_PARTITIONS;
use keystead_base::error::Result;
use std::cmp::Ordering;

/// The mean size of partitions that a grid aims to stay under, so that moves and restarts are short.
const PARTITION_BYTES: u64 = 1 << 30;
/// A change needs room for a second copy of its parents.
pub(super) const MEMORY_SHARE: u64 = 8;

/// An executor that is busy for more of its time is saturated.
pub const SATURATED_PERCENT: u32 = 70;

/// What the partitions have to serve.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Demand {
    /// The members that take data.
    pub peers: u32,
    /// The size of one copy of all partitions.
    pub bytes: u64,
    /// A peer's memory limit.
    pub memory_limit: Option<u64>,
    /// The time that the partitions' executors are busy, added up, in percent of one.
    pub busy_percent: u32,
    /// Whether an executor has been saturated for long, and idle cores could share its work.
    pub is_saturated: bool,
}

/// The least count for this many peers.
pub fn count_for_peers(peers: u32) -> u32 {
    match peers {
        0 | 1 => 1,
        2 | 3 => 3,
        peers => 2 * peers,
    }
}

/// Marks the rows of a new grid as those of one that chooses its count.
///
/// # Errors
/// When the grid's row cannot be read or encoded.
pub fn mark_automatic(rows: &mut [(String, Bytes)]) -> Result<()> {
    for (_, value) in rows.iter_mut().filter(|(key, _)| *key == MetaKey::Grid.to_string()) {
        let mut row = GridRow::decode(value)?;
        row.extra.insert(AUTOMATIC.to_owned(), true.into());
        *value = row.encode()?;
    }
    Ok(())
}

/// A count for the demand.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposal {
    pub count: u32,
    pub reason: String,
}

/// The counts that a grid with this one chooses from, in rising order. Each divides the next.
fn ladder(count: u32) -> Vec<u32> {
    let lowest = match count >> count.trailing_zeros() {
        1 if count == 1 => 3,
        odd => odd,
    };
    let doubled = std::iter::successors(Some(lowest), |count| Some(2 * count)).take_while(|it| *it <= MAX_PARTITIONS);
    (lowest == 3).then_some(1).into_iter().chain(doubled).collect()
}

/// The count that a grid with an automatic count should have. A lower one is proposed only if its partitions would be
/// half empty, so that a count does not come and go.
pub fn propose(view: &MetaView, demand: Demand) -> Option<Proposal> {
    let table = &table_of(view).ok().filter(|table| table.is_automatic)?;
    let most = demand.memory_limit.map_or(u64::MAX, |limit| limit / MEMORY_SHARE).clamp(1, PARTITION_BYTES);
    let for_peers = count_for_peers(demand.peers);
    let holds_data = |count: u32| demand.bytes <= u64::from(count) * if count < table.wanted { most / 2 } else { most };
    let bears_load = |count: u32| match count.cmp(&table.wanted) {
        Ordering::Less => !demand.is_saturated && demand.busy_percent <= count * SATURATED_PERCENT / 2,
        Ordering::Equal => !demand.is_saturated,
        Ordering::Greater => true,
    };
    let all = ladder(table.wanted);
    let needed = all
        .iter()
        .copied()
        .find(|count| *count >= for_peers && holds_data(*count) && bears_load(*count))
        .or(all.last().copied())?;
    let below = all.iter().copied().rfind(|count| (for_peers..needed).contains(count));
    let mut reason = match below {
        Some(count) if holds_data(count) => format!("the grid has too much load for a count of {count}"),
        Some(count) => format!("the grid has too much data for a count of {count}"),
        None if demand.peers == 1 => "the grid has one peer".to_owned(),
        None => format!("the grid has {} peers", demand.peers),
    };
    let reachable = all.into_iter().filter(|count| check_count(view, table, *count).is_ok());
    let count = reachable.min_by_key(|count| (count.abs_diff(needed), *count > needed)).unwrap_or(table.wanted);
    let count = count.clamp(needed.min(table.wanted), needed.max(table.wanted));
    if let Some(obstacle) = check_divisible(view, needed).err().filter(|_| count < needed) {
        reason += &format!(", but {}", obstacle.what);
    }
    Some(Proposal { count, reason })
}

/// Makes a proposal the wanted count. No changes if the count is no longer automatic, or is wanted for this reason.
///
/// # Errors
/// If the count cannot be reached.
pub fn adopt(view: &MetaView, proposal: &Proposal) -> Result<Vec<RowChange>> {
    let table = table_of(view)?;
    // A grid that keeps its first partitions needs no row, so a reason alone does not create one.
    let has_new_reason = view.partition_table().is_some() && table.reason != proposal.reason;
    if !table.is_automatic || (table.wanted == proposal.count && !has_new_reason) {
        return Ok(Vec::new());
    }
    check_count(view, &table, proposal.count)?;
    let table = TableRow { wanted: proposal.count, reason: proposal.reason.clone(), ..table };
    Ok(vec![store(view, Some(&table))?])
}
