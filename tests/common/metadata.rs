//! Changes a grid's metadata alone, to put a peer into states that are otherwise over in a moment.

use keystead::Grid;
use keystead::types::{Condition, PartitionId};
use keystead_meta::partitions::{Range, TableRow};
use keystead_meta::pipelines::{self, PipelineRow};
use keystead_meta::{Row, RowChange};

/// Replaces all partitions by a new one: they are not sealed, and it never runs.
pub async fn retire_unsealed(grid: &Grid, id: PartitionId) {
    let table = TableRow {
        generation: 1,
        ranges: vec![Range { id, index: 0, count: 1 }],
        next_id: id.0 + 1,
        wanted: 1,
        is_automatic: false,
        reason: String::new(),
        failure: None,
        pending: Vec::new(),
        committed: Vec::new(),
        extra: Default::default(),
    };
    let row = RowChange { key: "partitions".into(), condition: Condition::Absent, value: table.encode().ok() };
    grid.node().meta_store.write(vec![row]).await.unwrap();
}

pub async fn change_pipeline(grid: &Grid, name: &str, change: impl Fn(&mut PipelineRow) + Send + Sync) {
    let meta = &grid.node().meta_store;
    meta.catch_up().await.unwrap();
    let changed = meta.change(|view| {
        let present = view.pipelines.get(name).unwrap();
        let mut row = present.row.clone();
        change(&mut row);
        Ok(((), pipelines::replace(present, Some(&row))?))
    });
    changed.await.unwrap();
}
