//! SQL's commits. They can be larger than a log entry, and can depend on whole tables and on ranges of indexes.
//!
//! The home locks the slots of the keys, and each partition checks its own share. Scans and searches take no lock: once
//! the keys are locked, their partitions confirm that nothing has been written into them, or is about to be (Tu et al.,
//! Silo, SOSP 2013). A large commit is stored in its partitions first, and written from there a part at a time.

mod changes;

pub use changes::{Changes, Reservation};

use crate::attempt::{Attempt, unavailable};
use crate::limits::LOCK_WAIT;
use crate::messages::{ClaimId, Mark, Message, Named, Writes, decode};
use bytes::Bytes;
use futures::future::try_join_all;
use keystead_base::clock;
use keystead_base::error::Result;
use keystead_base::types::table::Change;
use keystead_base::types::{
    Condition, MapDescriptor, MapId, Slot, SlotRange, StoredValue, Value, affinity_of, slot_of,
};
use keystead_index::Search;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// How often a commit gives way to the other writers of a table that it has scanned. It then counts as a conflict.
const MAX_ROUNDS: u32 = 24;
/// The check of a large share takes a turn of its executor.
const CHECK_TIME: Duration = Duration::from_secs(10);

/// The slot of a map's key.
pub fn slot_in(map: &MapDescriptor, key: &[u8]) -> Slot {
    map.affinity().map_or_else(|| slot_of(affinity_of(key)), |affinity| slot_of(&affinity))
}

/// What one log entry writes.
pub type Part = Vec<Rows>;

/// One map's rows in a [`Part`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rows {
    /// The map.
    pub map: Named<MapDescriptor>,
    /// The keys that were only read.
    pub checked: Vec<(Bytes, Condition)>,
    /// Puts and deletes.
    pub changes: Vec<Change>,
    /// The rows of an append-only table, each with its shard.
    pub appended: Vec<(Bytes, Value)>,
}

impl Rows {
    /// Whether it changes the map.
    pub fn writes(&self) -> bool {
        !self.changes.is_empty() || !self.appended.is_empty()
    }
}

/// A commit's rows in one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Parts {
    /// These.
    Inline(Part),
    /// So many parts that are stored under this id.
    Staged(u128, u32),
}

/// What has been read of a map in one partition, other than by key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seen {
    /// The map.
    pub map: MapId,
    /// When it was read.
    pub mark: Mark,
    /// Without one, all entries.
    pub search: Named<Option<Search>>,
}

/// A partition's share of a commit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Share {
    /// The slots that the partition must have.
    pub slots: SlotRange,
    /// Its rows.
    pub parts: Parts,
    /// Its scans and searches.
    pub seen: Vec<Seen>,
}

/// The request to a home.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Commit {
    /// Random.
    pub id: u128,
    /// The maps that it writes.
    pub maps: Named<Vec<MapDescriptor>>,
    /// The slots to lock.
    pub slots: Vec<Slot>,
    /// Each with one of its locked slots, or else with any slot of its partition.
    pub shares: Vec<(Slot, Share)>,
    /// Whether a conflict is to leave its slots locked. It must be inline, and write one map.
    pub reserves: bool,
}

/// The reply to a [`Commit`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// Everything is written.
    Committed,
    /// Nothing is written.
    Conflict,
    /// Nothing is written, and the keys have these entries. They stay locked for the next commit with the same id.
    Reserved(Vec<(Bytes, Option<StoredValue>)>),
    /// Nothing is written, because the shares are those of other partitions than the grid has now.
    Repartitioned,
}

/// Asks a partition whether its share can be written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Check {
    /// The claim that has locked its slots, if it has any.
    pub claim: Option<ClaimId>,
    /// The share.
    pub share: Share,
    /// When it is repeated: the claims that it waits for. Newer ones follow this commit in the order.
    pub awaited: Option<Vec<ClaimId>>,
}

/// The reply to a [`Check`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// Everything is as it was read.
    Holds,
    /// Something has changed.
    Changed,
    /// These claims may write a table that was scanned or searched.
    Busy(Vec<ClaimId>),
    /// The partition has other slots.
    Repartitioned,
}

impl Commit {
    /// Returns its writes, or else why it has none.
    ///
    /// # Errors
    /// Why a partition is unavailable, or does not take the rows.
    pub async fn run(&self, attempt: &mut Attempt) -> Result<std::result::Result<Writes, Outcome>> {
        for round in 0..MAX_ROUNDS {
            // No row is as short as a slot, so these lock without reading.
            attempt.fetch(self.slots.iter().map(|slot| Bytes::copy_from_slice(&slot.0.to_be_bytes()))).await?;
            if self.shares.iter().any(|(_, share)| !share.seen.is_empty()) {
                let claims = self.shares.iter().filter_map(|(slot, _)| attempt.claim_of(*slot)).collect();
                attempt.links.call(Message::Seal(claims).to(attempt.slot), LOCK_WAIT).await?;
            }
            // Two commits may wait for each other, so each gives up after a random time.
            let chance = |shift: u32| 1 + (self.id.rotate_right(5 * round + shift) % u128::from(8 + 4 * round)) as u32;
            let checks = self.shares.iter().map(|(slot, share)| check(attempt, *slot, share, chance(0)));
            let verdicts = try_join_all(checks).await?;
            if verdicts.contains(&Verdict::Repartitioned) {
                return Ok(Err(Outcome::Repartitioned));
            } else if verdicts.contains(&Verdict::Changed) {
                break;
            } else if verdicts.iter().all(|verdict| *verdict == Verdict::Holds) {
                return Ok(Ok(self.writes()));
            }
            attempt.start_over();
            clock::sleep(Duration::from_millis(4) * chance(64)).await;
        }
        Ok(Err(Outcome::Conflict))
    }

    fn writes(&self) -> Writes {
        let writes = |parts: &Parts| !matches!(parts, Parts::Inline(part) if !part.iter().any(Rows::writes));
        let shares = self.shares.iter().filter(|(_, share)| writes(&share.parts));
        Writes { tables: shares.map(|(slot, share)| (*slot, share.parts.clone())).collect(), ..Writes::default() }
    }
}

async fn check(attempt: &Attempt, slot: Slot, share: &Share, mut patience: u32) -> Result<Verdict> {
    let mut check = Box::new(Check { claim: attempt.claim_of(slot), share: share.clone(), awaited: None });
    loop {
        let reply = attempt.links.call(Message::Check(check.clone()).to(slot), CHECK_TIME).await;
        match decode(&reply.map_err(|error| if error.code.may_pass() { unavailable(error, slot) } else { error })?)? {
            Verdict::Busy(claims) if patience > 0 => check.awaited = Some(claims),
            verdict => return Ok(verdict),
        }
        patience -= 1;
        clock::sleep(Duration::from_millis(1)).await;
    }
}
