//! Metadata for tests.

use keystead_base::types::{GridId, NodeId, PartitionId};
use keystead_meta::partitions::{Change, Range, TableRow};
use keystead_meta::{BootstrapPeer, BootstrapRecord, MetaView, Row, bootstrap_rows};

/// A grid of node 1 with an automatic count, whose `before` partitions have become `after`. Their ids follow on.
pub(crate) fn repartitioned(before: u32, after: u32) -> MetaView {
    let ranges =
        |first, count| Vec::from_iter((0..count).map(|index| Range { id: PartitionId(first + index), index, count }));
    let (parents, children) = (ranges(0, before), ranges(before, after));
    let table = TableRow {
        generation: 1,
        ranges: children.clone(),
        next_id: before + after,
        wanted: after,
        is_automatic: true,
        reason: String::new(),
        failure: None,
        pending: Vec::new(),
        committed: vec![Change { number: 1, revisions: vec![0; parents.len()], parents, children, at_ms: 0, bytes: 0 }],
        extra: Default::default(),
    };
    let founder = BootstrapPeer { node: NodeId(1), name: "n1".into(), address: "h1:1".into(), zone: None, weight: 1 };
    let (founder_list, founders) = (vec![founder.address.clone()], vec![founder]);
    let record =
        BootstrapRecord { grid: GridId(7), founders, founder_list, partitions: before, replicas: 1, created_ms: 0 };
    let mut rows = bootstrap_rows(&record).unwrap();
    rows.push(("partitions".to_owned(), table.encode().unwrap()));
    MetaView::build(rows.iter().map(|(key, value)| (key.as_str(), 1, &value[..]))).unwrap()
}
