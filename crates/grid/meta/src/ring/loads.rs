//! Node loads, sorted relative to each node's share.

use super::bounds::Bounds;

/// Each node's load and bounds, with the nodes ordered by relative load.
pub(super) struct NodeLoads {
    bounds: Vec<Bounds>,
    loads: Vec<usize>,
    /// The nodes by weight relative to their share, the lightest first; ties by index.
    order: Vec<usize>,
}

impl NodeLoads {
    /// Starts with all loads at zero.
    pub(super) fn new(bounds: Vec<Bounds>) -> Self {
        let nodes = bounds.len();
        NodeLoads { bounds, loads: vec![0; nodes], order: (0..nodes).collect() }
    }

    /// A node's load.
    pub(super) fn load(&self, node: usize) -> usize {
        self.loads[node]
    }

    /// The bounds that a node's load should stay within.
    pub(super) fn bounds(&self, node: usize) -> Bounds {
        self.bounds[node]
    }

    fn relative(&self, node: usize) -> (u128, usize) {
        (self.loads[node] as u128 * 1_000_000_000_000_000_000 / self.bounds[node].share, node)
    }

    /// Adjusts a node's load.
    pub(super) fn change(&mut self, node: usize, by: isize) {
        let place = |scale: &Self, key| scale.order.partition_point(|other| scale.relative(*other) < key);
        let old = place(self, self.relative(node));
        self.order.remove(old);
        self.loads[node] = self.loads[node].saturating_add_signed(by);
        let new = place(self, self.relative(node));
        self.order.insert(new, node);
    }

    /// The nodes, those with the least for their share first.
    pub(super) fn lightest(&self) -> impl Iterator<Item = usize> {
        self.order.iter().copied()
    }

    /// The nodes, those with the most for their share first; ties by index here, too.
    pub(super) fn heaviest(&self) -> impl Iterator<Item = usize> {
        let equal = |a: &usize, b: &usize| self.relative(*a).0 == self.relative(*b).0;
        self.order.chunk_by(equal).rev().flatten().copied()
    }

    /// Whether a node has more than it should.
    pub(super) fn is_over(&self, node: usize) -> bool {
        self.loads[node] > self.bounds[node].most
    }

    /// Whether a node has less than it should.
    pub(super) fn is_under(&self, node: usize) -> bool {
        self.loads[node] < self.bounds[node].least
    }

    /// Whether a node may take one more.
    pub(super) fn has_room(&self, node: usize) -> bool {
        self.loads[node] < self.bounds[node].most
    }

    /// Whether a node may give one away.
    pub(super) fn can_spare(&self, node: usize) -> bool {
        self.loads[node] > self.bounds[node].least
    }
}

#[cfg(test)]
mod tests {
    use super::super::bounds::fair_shares;
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn the_order_follows_every_change(
            weights in prop::collection::vec(1u64..5, 1..8), changes in prop::collection::vec((0usize..8, -2isize..4), 0..40),
        ) {
            let items: Vec<(u64, usize)> = weights.iter().map(|weight| (*weight, 100)).collect();
            let bounds = fair_shares(50, &items).into_iter().map(|share| Bounds::of(share, 100)).collect();
            let mut scale = NodeLoads::new(bounds);
            for (node, by) in changes {
                scale.change(node % weights.len(), by);
            }
            let relative = |node: usize| scale.load(node) as f64 / weights[node] as f64;
            let order: Vec<usize> = scale.lightest().collect();
            prop_assert!(order.windows(2).all(|pair| relative(pair[0]) <= relative(pair[1]) + 1e-6));
            prop_assert_eq!(scale.heaviest().count(), weights.len());
        }
    }
}
