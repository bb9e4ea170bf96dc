//! Gives each insert into a map without a primary key an id. The id ends the keys of its rows, so that equal rows of
//! other inserts have other keys. A saved insert without an id continues without one.

use super::{Connectors, Table};
use crate::dataflow::lay_out;
use crate::evolution::{self, Options};
use crate::functions::Functions;
use crate::plan::{Node, Op, Plan};
use keystead_stream::Result;
use keystead_stream::engine::savepoint::Metadata;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The option with the id. It is stored with plans, and no statement can set it.
const ID: &str = "sink.writer-id";

pub(super) fn id(table: &Table) -> Option<&str> {
    table.option(ID)
}

/// An insert into a map without a primary key.
#[derive(Clone, Debug)]
struct Writer {
    node: usize,
    map: String,
    id: Option<String>,
}

fn all(nodes: &[Node]) -> impl Iterator<Item = Writer> {
    nodes.iter().enumerate().filter_map(|(node, Node { op, .. })| match op {
        Op::Insert(table) if table.connector() == "keystead" && table.primary_key.is_empty() => {
            let map = table.option("map").unwrap_or(&table.name).to_owned();
            Some(Writer { node, map, id: id(table).map(str::to_owned) })
        }
        _ => None,
    })
}

fn set_id(node: &mut Node, id: Option<String>) {
    if let Op::Insert(table) = &mut node.op {
        table.options.remove(ID);
        table.options.extend(id.map(|id| (ID.to_owned(), id)));
    }
}

/// Where the ids of one plan come from.
#[derive(Clone, Debug, Default)]
pub struct Writers {
    /// The random bits of new ids.
    pub seed: u64,
    earlier: Vec<Writer>,
}

impl Writers {
    /// Has each map's inserts take the ids of this plan's, in their order.
    pub fn follow(&mut self, earlier: &Plan) {
        self.earlier = all(&earlier.nodes).collect();
    }

    fn new_id(&self, node: usize) -> String {
        // The earlier ids are mixed in, so that none of them comes again even with the same seed.
        let input = format!("{node} {:?}", self.earlier);
        format!("{:016x}", xxh3_64_with_seed(input.as_bytes(), self.seed))
    }

    /// Gives the inserts their ids.
    pub fn assign(&self, nodes: &mut [Node]) {
        let mut earlier = self.earlier.clone();
        for Writer { node, map, .. } in Vec::from_iter(all(nodes)) {
            let followed = earlier.iter().position(|other| other.map == map).map(|at| earlier.remove(at));
            set_id(&mut nodes[node], followed.map_or_else(|| Some(self.new_id(node)), |other| other.id));
        }
    }

    /// Gives each insert the id of the saved one whose state it continues, since their order may have changed. With
    /// another id its deletes would miss their rows.
    pub fn match_state(
        &self,
        plan: &mut Plan,
        (metadata, saved): (&Metadata, &Plan),
        options: Options,
        functions: &Functions,
        connectors: Connectors,
    ) -> Result<()> {
        let writers = Vec::from_iter(all(&plan.nodes));
        if writers.is_empty() || plan.nodes == saved.nodes {
            return Ok(());
        }
        let (_, mapping) = evolution::compare((metadata, saved), plan, options, functions, connectors)?;
        let old = lay_out(saved, functions, connectors)?.1.places;
        let new = lay_out(plan, functions, connectors)?.1.places;
        for Writer { node, .. } in writers {
            let sink = new[&node].end - 1;
            let origin = mapping.as_ref().map_or(Some(sink), |it| it.nodes[sink].as_ref().map(|origin| origin.node));
            let continued = all(&saved.nodes).find(|other| origin.is_some_and(|at| old[&other.node].contains(&at)));
            set_id(&mut plan.nodes[node], continued.map_or_else(|| Some(self.new_id(node)), |other| other.id));
        }
        Ok(())
    }
}
