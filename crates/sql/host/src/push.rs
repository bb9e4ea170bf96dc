//! Writes a producer's numbered rows once.
//!
//! The rows of a table with a key go to many partitions, each of which remembers the rows that it took last. One
//! further mark confirms up to where all have theirs.

use crate::rows::{PARALLEL_REQUESTS, act, descriptor, divide, unexpected};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use keystead_base::error::{Code, Result};
use keystead_base::types::table::{self, Action, Numbered, Outcome, Producer, Pushed};
use keystead_base::types::{SLOTS, Slot, SlotRange};
use keystead_meta::MetaView;
use keystead_node::Node;
use keystead_sql_tables::store::Batch;
use keystead_stream::MapCodec;
use keystead_transactions::tables::slot_in;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

/// The further marks lie in so few slots that a new one has expired neighbours to delete.
const HOME_SLOTS: u16 = 64;

async fn send_rows(node: &Node, map: &str, push: Action) -> Result<[u64; 2]> {
    let Outcome::Pushed(numbers) = act(node, map, push).await? else { return Err(unexpected()) };
    Ok(numbers)
}

/// Returns the producer's next number before and after.
pub(super) async fn push(node: &Node, map: &str, codec: MapCodec, batch: Batch) -> Result<[u64; 2]> {
    let Batch { producer: id, keep_ms, request, shard, first, rows, hashes } = batch;
    let producer = Producer { id: Bytes::copy_from_slice(&id.to_be_bytes()), keep_ms, request };
    let send = |pushed| send_rows(node, map, Action::Push(producer.clone(), pushed));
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
        let (view, mut by_partition) = (node.directory.view(), BTreeMap::<SlotRange, Vec<Vec<Numbered>>>::new());
        for request in requests {
            let numbered = request.into_iter().map(|at| (first + at as u64, at)).filter(|(number, _)| *number >= next);
            let rows = numbered.filter_map(|(number, at)| {
                Some(Numbered {
                    number,
                    hash: hashes[at],
                    key: changes[at].key.clone(),
                    value: changes[at].value.take()?,
                })
            });
            for (slots, rows) in by_slots(&view, map, rows.collect())? {
                by_partition.entry(slots).or_default().push(rows);
            }
        }
        let divide = |rows| by_slots(&node.directory.view(), map, rows);
        let in_order = |(slots, puts)| put_in_order(slots, puts, (home, begun), &send, &divide);
        stream::iter(by_partition).map(in_order).buffer_unordered(PARALLEL_REQUESTS).try_collect::<()>().await?;
        send(Pushed::Confirm(home, first, end)).await?
    };
    node.tables.pushed_rows.fetch_add(after - before, Relaxed);
    Ok([before, after])
}

/// Sends one partition's puts, and divides them again if it has been replaced.
async fn put_in_order<F: Future<Output = Result<[u64; 2]>>>(
    slots: SlotRange,
    puts: Vec<Vec<Numbered>>,
    (home, mut begun): (Slot, [u64; 2]),
    send: &impl Fn(Pushed) -> F,
    divide: &impl Fn(Vec<Numbered>) -> Result<BTreeMap<SlotRange, Vec<Numbered>>>,
) -> Result<()> {
    let mut open = Vec::from_iter(puts.into_iter().rev().map(|rows| (slots, rows)));
    while let Some((slots, rows)) = open.pop() {
        match send(Pushed::Put((slots.first, slots.last), begun, rows.clone())).await {
            Err(error) if error.code == Code::CrossSlot => {
                let parts = divide(rows)?;
                if parts.contains_key(&slots) {
                    return Err(error);
                }
                // A new partition does not know which rows another attempt has confirmed meanwhile.
                let again = send(Pushed::Begin(home)).await?;
                begun = if again[1] == begun[1] { again } else { return Err(error) };
                open.extend(parts);
            }
            sent => drop(sent?),
        }
    }
    Ok(())
}

/// Rows by the slots of their partitions, in order.
fn by_slots(view: &MetaView, map: &str, rows: Vec<Numbered>) -> Result<BTreeMap<SlotRange, Vec<Numbered>>> {
    let (map, mut parts) = (descriptor(view, map)?, BTreeMap::<_, Vec<_>>::new());
    for row in rows {
        let slots = view.range_at(slot_in(map, &row.key)).map_or(SlotRange::ALL, |range| range.slots());
        parts.entry(slots).or_default().push(row);
    }
    Ok(parts)
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use keystead_base::error::Error;
    use std::cell::RefCell;

    /// What a child is told about the producer, if the parent refuses a put and the home then has this mark.
    fn told_after_split(mark: [u64; 2]) -> Result<Vec<[u64; 2]>> {
        let (told, child) = (RefCell::new(Vec::new()), SlotRange::new(0, 9));
        let send = |pushed| {
            std::future::ready(match pushed {
                Pushed::Put((_, last), begun, _) if last == child.last => {
                    told.borrow_mut().push(begun);
                    Ok(begun)
                }
                Pushed::Begin(_) => Ok(mark),
                _ => Err(Error::new(Code::CrossSlot, "split")),
            })
        };
        let divide = |rows| Ok(BTreeMap::from([(child, rows)]));
        put_in_order(SlotRange::ALL, vec![Vec::new()], (Slot(0), [0, 7]), &send, &divide).now_or_never().unwrap()?;
        Ok(told.into_inner())
    }

    #[test]
    fn a_new_partition_learns_which_rows_were_confirmed_meanwhile() {
        assert_eq!(told_after_split([5, 7]), Ok(vec![[5, 7]]));
        assert!(told_after_split([0, 8]).is_err(), "the producer was forgotten");
    }
}
