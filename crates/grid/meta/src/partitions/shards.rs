//! Keeps every shard of a pipeline within one partition: shards split before the partitions do. Pure.

use super::{TableRow, store};
use crate::pipelines::{PipelineRow, replace};
use crate::{MetaView, MoveReason, RowChange};
use keystead_base::config::MAX_PARTITIONS;
use keystead_base::error::{Code, Error, Result};
use keystead_stream::engine::{Keyless, Shards};

/// A new pipeline has at least this many shards, so that a few partitions do not limit its parallelism.
const LEAST_SHARDS: u32 = 12;

/// The least multiple of a pipeline's shards that fits this many partitions.
fn fitting(view: &MetaView, row: &PipelineRow, partitions: u32) -> Result<u32> {
    let shards = row.splitting_to.unwrap_or_else(|| view.shards(row));
    let mut multiples = (shards..=MAX_PARTITIONS.max(shards)).step_by(shards as usize);
    let cause = match (multiples.find(|count| count.is_multiple_of(partitions)), Keyless::refusing(&row.graph)) {
        (Some(count), state) if count == shards || state.is_none() => return Ok(count),
        (_, Some(state)) => format!("its state {state} has no keys"),
        _ => format!("it would need more than {MAX_PARTITIONS}"),
    };
    let name = &row.name;
    let what =
        format!("the {shards} shards of the pipeline {name:?} cannot be split for {partitions} partitions: {cause}");
    Err(Error::new(Code::ConditionFailed, what).remedy("choose a divisor of its shards, or cancel it"))
}

/// The error if some pipeline's shards can never fit this many partitions.
pub(super) fn check_divisible(view: &MetaView, partitions: u32) -> Result<()> {
    view.pipelines.all().try_for_each(|each| fitting(view, &each.row, partitions).map(drop))
}

/// The error if some pipeline's shards do not fit this many partitions now.
pub(super) fn check_fit(view: &MetaView, partitions: u32) -> Result<()> {
    let mut pipelines = view.pipelines.all().map(|each| &each.row);
    let needed = |row: &PipelineRow| {
        row.former_shards.last().copied().filter(|_| row.needs_former_shards).unwrap_or_else(|| view.shards(row))
    };
    let Some(row) = pipelines.find(|row| !needed(row).is_multiple_of(partitions)) else { return Ok(()) };
    Err(Error::new(Code::ConditionFailed, format!("the shards of the pipeline {:?} have not been split", row.name)))
}

impl MetaView {
    /// The number of a pipeline's shards. Each lies within one partition.
    pub fn shards(&self, pipeline: &PipelineRow) -> u32 {
        pipeline.shards.unwrap_or(self.first_partitions()).max(1)
    }

    pub fn shard_numbers(&self, pipeline: &PipelineRow) -> Shards {
        Shards::new(&pipeline.former_shards, self.shards(pipeline))
    }

    /// The number of shards of a pipeline that is launched now.
    pub fn shards_at_launch(&self) -> u32 {
        let mut shards = match self.partition_table() {
            Some(table) => table.counts().max().unwrap_or(1),
            None if self.has_automatic_count() => self.first_partitions(),
            None => return self.first_partitions(),
        };
        while shards < LEAST_SHARDS {
            shards = if LEAST_SHARDS.is_multiple_of(shards) { LEAST_SHARDS } else { 2 * shards };
        }
        shards
    }

    /// The number that a pipeline's shards should begin to split to, for the wanted partitions.
    pub fn shards_due(&self, pipeline: &PipelineRow) -> Option<u32> {
        let wanted = self.partition_table()?.wanted;
        let is_due = pipeline.splitting_to.is_none()
            && !pipeline.needs_former_shards
            && !self.shards(pipeline).is_multiple_of(wanted);
        (is_due && self.may_move(MoveReason::Share)).then(|| fitting(self, pipeline, wanted).ok()).flatten()
    }
}

/// Stops a pipeline for the split of its shards, if that is due and its row still has this revision.
///
/// # Errors
/// `Internal` when the row cannot be encoded.
pub fn begin_shard_split(view: &MetaView, name: &str, revision: u64) -> Result<Vec<RowChange>> {
    let present = view.pipelines.get(name).filter(|present| present.revision == revision);
    let Some((present, count)) = present.and_then(|it| Some((it, view.shards_due(&it.row)?))) else {
        return Ok(Vec::new());
    };
    replace(present, Some(&PipelineRow { splitting_to: Some(count), ..present.row.clone() }))
}

/// Lets a launch continue, once each of its shards has been split to `count`. While it `needs_former_shards`, those
/// stay within one partition each, and this is called again.
///
/// # Errors
/// `Internal` when the row cannot be encoded.
pub fn end_shard_split(view: &MetaView, launch: u64, count: u32, needs_former_shards: bool) -> Result<Vec<RowChange>> {
    let Some(present) = view.pipelines.all().find(|it| it.row.launch == launch) else {
        return Ok(Vec::new());
    };
    let mut row = present.row.clone();
    if row.splitting_to == Some(count) {
        row.former_shards.push(view.shards(&present.row));
        (row.shards, row.splitting_to, row.needs_former_shards) = (Some(count), None, needs_former_shards);
    } else if row.shards == Some(count) {
        row.needs_former_shards &= needs_former_shards;
    }
    if row == present.row { Ok(Vec::new()) } else { replace(present, Some(&row)) }
}

/// Records why a due split of shards does not begin, as the failure of the change that waits for it.
///
/// # Errors
/// `Internal` when the row cannot be encoded.
pub fn note_shard_obstacle(view: &MetaView, why: &str) -> Result<Vec<RowChange>> {
    let table = view.partition_table().filter(|table| table.failure.as_deref() != Some(why));
    let noted = table.map(|table| TableRow { failure: Some(why.to_owned()), ..table.clone() });
    noted.iter().map(|table| store(view, Some(table))).collect()
}
