//! Ranks rows before the exchange, so that a stage need not log and send those that a top-N would ignore.

use crate::budget::size;
use crate::data::{Value, codec};
use crate::operators::state::Key;
use crate::plan::{Op, Plan, Rank, RankOrder, SortKey};
use foldhash::HashMap;
use keystead_stream::engine::rows::Ordered;
use keystead_stream::engine::{ErrorPolicy, MAX_EVENT_BYTES};
use smallvec::SmallVec;

/// A step rarely has more rows of one key.
const MOST: u64 = 100;

/// The best rows of each key that this step has sent. The receiver has them before any later row, so a row that is
/// worse than all of them changes nothing.
#[derive(Clone)]
pub(super) struct Contenders {
    order: Vec<SortKey>,
    count: usize,
    best: HashMap<Key, SmallVec<Ordered, 1>>,
    rank: Vec<u8>,
}

impl Contenders {
    /// For the input of a node, if that is a small top-N which neither loses rows nor sets any aside.
    pub(super) fn of(plan: &Plan, node: usize) -> Option<Self> {
        let node = &plan.nodes[node];
        let Op::Rank(Rank { order: RankOrder::Columns(order), range: (_, last @ 1..=MOST), window: None, .. }) =
            &node.op
        else {
            return None;
        };
        let loses_rows = plan.nodes[node.inputs[0]].updating || plan.state_ttl_ms.is_some_and(|ttl| ttl > 0);
        let (best, rank) = Default::default();
        (!loses_rows && plan.on_error == ErrorPolicy::Stop).then(|| Contenders {
            order: order.clone(),
            count: *last as usize,
            best,
            rank,
        })
    }

    /// Whether the row must be sent.
    pub(super) fn admits(&mut self, key: &[u8], row: &[Value]) -> bool {
        self.rank.clear();
        for by in &self.order {
            codec::put_sortable(&mut self.rank, &row[by.column], by.descending, by.nulls_first);
        }
        let (rank, best) = (Ordered(Key::from(&self.rank[..])), self.best.entry(Key::from(key)).or_default());
        let better = best.partition_point(|other| *other < rank);
        if better < self.count {
            best.truncate(self.count - 1);
            best.insert(better, rank);
        }
        // A row that is too large must fail wherever the step begins.
        better < self.count || size::of_row(row) > MAX_EVENT_BYTES
    }

    pub(super) fn end_step(&mut self) {
        self.best = HashMap::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_is_dropped_only_behind_enough_better_ones_of_its_key_and_step() {
        let order = vec![SortKey { column: 0, descending: true, nulls_first: false }];
        let mut two = Contenders { order, count: 2, best: HashMap::default(), rank: Vec::new() };
        let sent = [5, 3, 2, 3, 9, 4, 5, 6, 5].into_iter().filter(|number| two.admits(b"a", &[Value::Int(*number)]));
        assert_eq!(Vec::from_iter(sent), [5, 3, 3, 9, 5, 6]);
        assert!(!two.admits(b"a", &[Value::Null]) && two.admits(b"b", &[Value::Null]));
        assert!(two.admits(b"a", &[Value::Null, Value::Text("x".repeat(MAX_EVENT_BYTES))]));
        two.end_step();
        assert!(two.admits(b"a", &[Value::Null]));
    }
}
