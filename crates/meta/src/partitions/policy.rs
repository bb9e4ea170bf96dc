//! Chooses the number of partitions for a grid's peers and data. Pure.

use super::changes::{check_count, check_shards};
use super::{TableRow, store};
use crate::{MetaView, RowChange};
use keystead_base::config::MAX_PARTITIONS;
use keystead_base::error::Result;

/// The mean size of partitions that a grid aims to stay under, so that moves and restarts are short.
const PARTITION_BYTES: u64 = 1 << 30;
/// A change needs room for a second copy of its parents.
const MEMORY_SHARE: u64 = 8;

/// What the partitions have to serve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Demand {
    /// The members that take data.
    pub peers: u32,
    /// The size of one copy of all partitions.
    pub bytes: u64,
    /// A peer's memory limit.
    pub memory_limit: Option<u64>,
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
    let table = view.partition_table().filter(|table| table.is_automatic)?;
    let most = demand.memory_limit.map_or(u64::MAX, |limit| limit / MEMORY_SHARE).clamp(1, PARTITION_BYTES);
    let for_peers = match demand.peers {
        0 | 1 => 1,
        2 | 3 => 3,
        peers => 2 * peers,
    };
    let holds_data = |count: u32| demand.bytes <= u64::from(count) * if count < table.wanted { most / 2 } else { most };
    let all = ladder(table.wanted);
    let needed = all.iter().copied().find(|count| *count >= for_peers && holds_data(*count)).or(all.last().copied())?;
    let below = all.iter().copied().rfind(|count| (for_peers..needed).contains(count));
    let mut reason = match below {
        Some(count) => format!("the grid has too much data for a count of {count}"),
        None if demand.peers == 1 => "the grid has one peer".to_owned(),
        None => format!("the grid has {} peers", demand.peers),
    };
    let reachable = all.into_iter().filter(|count| check_count(view, table, *count).is_ok());
    let count = reachable.min_by_key(|count| (count.abs_diff(needed), *count > needed)).unwrap_or(table.wanted);
    let count = count.clamp(needed.min(table.wanted), needed.max(table.wanted));
    if let Some(obstacle) = check_shards(view, needed).err().filter(|_| count < needed) {
        reason += &format!(", but {}", obstacle.what);
    }
    Some(Proposal { count, reason })
}

/// Makes a proposal the wanted count. No changes if the count is no longer automatic, or is wanted for this reason.
///
/// # Errors
/// If the count cannot be reached.
pub fn adopt(view: &MetaView, proposal: &Proposal) -> Result<Vec<RowChange>> {
    let is_new =
        |table: &&TableRow| table.is_automatic && (table.wanted, &table.reason) != (proposal.count, &proposal.reason);
    let Some(table) = view.partition_table().filter(is_new) else { return Ok(Vec::new()) };
    check_count(view, table, proposal.count)?;
    Ok(vec![store(view, Some(&TableRow { wanted: proposal.count, reason: proposal.reason.clone(), ..table.clone() }))?])
}
