//! One of the two jobs that are compared: its plan, its graph, and what its nodes compute.

use super::meaning::{Definition, Rows};
use crate::dataflow::{Layout, Route, lay_out};
use crate::functions::Functions;
use crate::plan::{Node, Op, Plan};
use crate::tables::{Connectors, Table};
use keystead_stream::Result;
use keystead_stream::engine::Graph;
use std::collections::{BTreeMap, BTreeSet};

pub(super) struct Job<'a> {
    pub(super) plan: &'a Plan,
    pub(super) graph: Graph,
    pub(super) layout: Layout,
    /// By node: the inserts that its rows reach.
    pub(super) feeds: Vec<BTreeSet<usize>>,
    /// The output of each node that has been examined.
    pub(super) rows: Vec<Rows>,
    /// By source and stage.
    pub(super) definitions: BTreeMap<usize, Definition>,
}

impl<'a> Job<'a> {
    pub(super) fn new(plan: &'a Plan, functions: &Functions, connectors: Connectors) -> Result<Self> {
        let (dataflow, layout) = lay_out(plan, functions, connectors)?;
        let mut feeds = vec![BTreeSet::new(); plan.nodes.len()];
        for (at, node) in plan.nodes.iter().enumerate().rev() {
            feeds[at].extend(matches!(node.op, Op::Insert(_)).then_some(at));
            let reached = feeds[at].clone();
            node.inputs.iter().for_each(|input| feeds[*input].extend(&reached));
        }
        Ok(Job { plan, graph: dataflow.graph().clone(), layout, feeds, rows: Vec::new(), definitions: BTreeMap::new() })
    }

    pub(super) fn node(&self, at: usize) -> &'a Node {
        &self.plan.nodes[at]
    }

    /// The node that is an input of another, and its rows.
    pub(super) fn input(&self, at: usize, input: usize) -> (&'a Node, &Rows) {
        let input = self.node(at).inputs[input];
        (self.node(input), &self.rows[input])
    }

    pub(super) fn inserts(&self) -> impl Iterator<Item = (usize, &'a Table)> + use<'a> {
        let nodes = self.plan.nodes.iter().enumerate();
        nodes.filter_map(|(at, node)| if let Op::Insert(table) = &node.op { Some((at, table)) } else { None })
    }

    pub(super) fn routes_to(&self, at: usize) -> impl Iterator<Item = &Route> {
        self.layout.routes.iter().filter(move |route| route.consumer == at)
    }
}
