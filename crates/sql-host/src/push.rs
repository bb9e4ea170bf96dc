//! Writes a producer's numbered rows once.
//!
//! The rows of a table with a key go to many partitions, each of which remembers the rows that it took last. One
//! further mark confirms up to where all have theirs.

use crate::rows::{PARALLEL_REQUESTS, act, descriptor, divide};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use keystead_base::error::Result;
use keystead_base::types::table::{self, Action, Numbered, Producer, Pushed};
use keystead_base::types::{PartitionId, SLOTS, Slot};
use keystead_meta::ring;
use keystead_node::Node;
use keystead_sql_direct::store::Batch;
use keystead_stream::MapCodec;
use keystead_transactions::tables::slot_in;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

/// The further marks lie in so few slots that a new one has expired neighbours to delete.
const HOME_SLOTS: u16 = 64;

/// Returns the producer's next number before and after.
pub(super) async fn push(node: &Node, map: &str, codec: MapCodec, batch: Batch) -> Result<[u64; 2]> {
    let Batch { producer: id, keep_ms, request, shard, first, rows, hashes } = batch;
    let producer = Producer { id: Bytes::copy_from_slice(&id.to_be_bytes()), keep_ms, request };
    let send = |pushed| act::<[u64; 2]>(node, map, Action::Push(producer.clone(), pushed));
    let (mut changes, requests) = divide(node, map, codec, rows)?;
    let end = first + changes.len() as u64;
    let [before, after] = if let Some(shard) = shard {
        let (mut from, mut marks) = (first, None);
        for request in requests.into_iter().chain(changes.is_empty().then(Vec::new)) {
            let values = Vec::from_iter(request.into_iter().filter_map(|at| changes[at].value.take()));
            let count = values.len() as u64;
            let [before, after] = send(Pushed::Append(table::shard(map, shard), from, values)).await?;
            marks = Some([marks.map_or(before, |[first, _]: [u64; 2]| first), after]);
            if before < from {
                break;
            }
            from += count;
        }
        marks.unwrap_or_default()
    } else {
        let home = Slot(id as u16 % HOME_SLOTS * (SLOTS / HOME_SLOTS));
        let begun @ [next, _] =
            send(if first < end { Pushed::Begin(home) } else { Pushed::Confirm(home, 0, 0) }).await?;
        if !(first..end).contains(&next) {
            return Ok([next, next]);
        }
        let (view, mut by_partition) = (node.directory.view(), BTreeMap::<PartitionId, Vec<Pushed>>::new());
        for request in requests {
            let partition =
                ring::partition_of(slot_in(descriptor(&view, map)?, &changes[request[0]].key), view.partitions());
            let slots = ring::slot_range(partition, view.partitions());
            let numbered = request.into_iter().map(|at| (first + at as u64, at)).filter(|(number, _)| *number >= next);
            let rows = numbered.filter_map(|(number, at)| {
                Some(Numbered {
                    number,
                    hash: hashes[at],
                    key: changes[at].key.clone(),
                    value: changes[at].value.take()?,
                })
            });
            by_partition.entry(partition).or_default().push(Pushed::Put(
                (Slot(*slots.start()), Slot(*slots.end())),
                begun,
                rows.collect(),
            ));
        }
        let in_order = |puts: Vec<Pushed>| stream::iter(puts).then(&send).try_for_each(|_| async { Ok(()) });
        stream::iter(by_partition.into_values())
            .map(in_order)
            .buffer_unordered(PARALLEL_REQUESTS)
            .try_collect::<()>()
            .await?;
        send(Pushed::Confirm(home, first, end)).await?
    };
    node.tables.pushed_rows.fetch_add(after - before, Relaxed);
    Ok([before, after])
}
