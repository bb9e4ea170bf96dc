//! Replaces a pipeline that follows maps, and the maps that it writes, without a gap for their readers.
//!
//! A standby pipeline fills maps of its own. Once it has caught up, one change of the metadata gives it and its maps
//! the old names. Its rows belong to its ids, so it continues where it was.

use crate::PlanChange;
use crate::control::find;
use crate::layout::Layout;
use crate::runtime::Runtime;
use futures::future::BoxFuture;
use keystead_base::error::{Code, Error, Result};
use keystead_meta::pipelines::{self, PipelineRow, PipelineState};
use keystead_meta::{self as meta, MetaView, RowChange};
use serde_json::Value as Json;

/// A field of a standby's row. Nobody reads its maps yet, so no flush waits for it.
const STANDBY: &str = "standby";
/// A field of the old row: the standby that is about to take over. A flush waits for both, so that the switch takes
/// back nothing that it has promised.
const SUCCESSOR: &str = "successor";

pub(crate) fn is_standby(row: &PipelineRow) -> bool {
    row.extra.contains_key(STANDBY)
}

pub(crate) fn successor<'a>(view: &'a MetaView, row: &PipelineRow) -> Option<&'a PipelineRow> {
    let found = view.pipelines.get(row.extra.get(SUCCESSOR)?.as_str()?)?;
    Some(&found.row).filter(|row| row.state == PipelineState::Running)
}

impl Runtime {
    /// Each pipeline is a name and arguments. The two graphs may differ only in the maps that they write. `also` is
    /// committed with the switch. The old maps then have the standby's names; after an error the standby is left.
    pub fn replace<'a>(
        &'a self,
        kind: &'a str,
        wanted: (&'a str, Json),
        standby: (&'a str, Json),
        also: PlanChange<'a>,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let (wanted, mut standby) =
                (self.define(wanted.0, kind, wanted.1)?, self.define(standby.0, kind, standby.1)?);
            standby.extra.insert(STANDBY.to_owned(), true.into());
            self.launch_row(&standby, &|_| Ok(())).await?;
            self.flush_one(&standby).await?;
            self.create_maps(&wanted).await?;
            let announce = |view: &MetaView| {
                let Some(old) = view.pipelines.get(&wanted.name) else { return Ok(Vec::new()) };
                let mut row = old.row.clone();
                row.extra.insert(SUCCESSOR.to_owned(), standby.name.clone().into());
                pipelines::replace(old, Some(&row))
            };
            // The second wait is short, and only the third delays clients.
            self.flush_one(&standby).await?;
            self.env.cluster.change(&announce).await?;
            self.flush_one(&standby).await?;
            self.env.cluster.change(&|view| switch(view, &wanted, &standby, also)).await
        })
    }
}

fn switch(
    view: &MetaView,
    wanted: &PipelineRow,
    standby: &PipelineRow,
    also: PlanChange<'_>,
) -> Result<Vec<RowChange>> {
    let old = view.pipelines.get(&wanted.name).map(|old| &old.row);
    if old.is_some_and(|old| old.launch == standby.launch) {
        return Ok(Vec::new());
    }
    let present = find(view, &standby.name)?;
    if present.row.state != PipelineState::Running {
        return Err(present
            .row
            .error
            .clone()
            .unwrap_or_else(|| Error::new(Code::ConditionFailed, "the new pipeline was paused")));
    }
    let (ids, checkpoints) = (present.row.ids.clone(), old.and_then(|old| old.checkpoints.clone()));
    let PipelineRow { launch, shards, former_shards, splitting_to, needs_former_shards, .. } = present.row.clone();
    let row = PipelineRow {
        launch,
        ids,
        checkpoints,
        shards,
        former_shards,
        splitting_to,
        needs_former_shards,
        ..wanted.clone()
    };
    let (mut changes, mut swapped) = ([also(view)?, pipelines::rename(view, present, &row)?].concat(), Vec::new());
    let layouts = [Layout::of_ids(wanted), Layout::of_ids(standby)];
    for (name, other) in
        (0..row.graph.nodes.len()).filter_map(|node| layouts[0].map_name(node).zip(layouts[1].map_name(node)))
    {
        changes.extend(meta::swap_maps(view, &name, &other)?);
        swapped.push(name);
    }
    // A new revision restarts a follower. It then joins the new map, and emits the difference.
    for follower in view.pipelines.all() {
        if follower.row.followed_maps().any(|map| swapped.iter().any(|name| name == map)) {
            changes.extend(pipelines::replace(follower, Some(&follower.row))?);
        }
    }
    Ok(changes)
}
