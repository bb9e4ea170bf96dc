//! A block's edges by their source. They are stored by target, so this is built only if a program asks.

use crate::blocks::Store;
use crate::codec::damaged;
use crate::topology::{self, Shape};
use keystead_stream::{Data, Key, Result};

pub(super) struct Adjacency<'a, K, E> {
    store: Store<'a>,
    blocks: usize,
    shape: Shape,
    by_source: Option<Vec<Vec<(K, E)>>>,
}

impl<'a, K: Key, E: Data> Adjacency<'a, K, E> {
    pub fn new(store: Store<'a>, blocks: usize, shape: Shape) -> Self {
        Adjacency { store, blocks, shape, by_source: None }
    }

    pub fn of(&mut self, source: usize) -> Result<Vec<(K, E)>> {
        if self.by_source.is_none() {
            self.by_source = Some(self.build()?);
        }
        Ok(self.by_source.as_ref().and_then(|all| all.get(source)).cloned().unwrap_or_default())
    }

    fn build(&self) -> Result<Vec<Vec<(K, E)>>> {
        let mut by_source: Vec<Vec<(K, E)>> = Vec::new();
        for receiver in 0..self.blocks {
            let targets = topology::targets::<K>(self.store, receiver)?;
            topology::each_edge(self.store, (receiver, self.shape), |position, source, value| {
                by_source.resize_with(by_source.len().max(source + 1), Vec::new);
                by_source[source]
                    .push((targets.get(position).ok_or_else(damaged)?.clone(), topology::edge_value(value)?));
                Ok(())
            })?;
        }
        Ok(by_source)
    }
}
