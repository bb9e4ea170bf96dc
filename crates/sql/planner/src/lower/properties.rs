//! Whether an operator's output has retractions, and which columns identify its rows.

use super::fuse::depth;
use keystead_sql_streaming::plan::{Join, JoinKind, JoinType, Node, Op, Rank, RankOrder};
use keystead_sql_streaming::tables::{self, Connectors};
use keystead_sql_syntax::{MAX_OPERATORS, refuse};
use keystead_sql_types::data::Column;
use keystead_sql_types::expr::Expr;
use keystead_stream::Result;

/// Appends a node, and returns its index.
pub(super) fn push(
    nodes: &mut Vec<Node>,
    op: Op,
    inputs: Vec<usize>,
    columns: Vec<Column>,
    connectors: Connectors,
) -> usize {
    let sides: Vec<&Node> = inputs.iter().map(|input| &nodes[*input]).collect();
    let updating = is_updating(&op, &sides, connectors);
    let unique_key = unique_key(&op, &sides, updating);
    nodes.push(Node { op, inputs, columns, updating, unique_key });
    nodes.len() - 1
}

fn is_updating(op: &Op, inputs: &[&Node], connectors: Connectors) -> bool {
    let inherited = inputs.iter().any(|input| input.updating);
    match op {
        Op::Scan(scan) => tables::capabilities(&scan.table, connectors).is_ok_and(|can| can.updating),
        Op::Normalize(_) | Op::Deadlines(_) | Op::SortedOver(_) => true,
        Op::Group(group) => inherited || !group.aggregates.is_empty(),
        Op::WindowGroup(_) | Op::Rank(Rank { window: Some(_), .. }) => false,
        Op::Rank(rank) => match &rank.order {
            RankOrder::FirstByTime | RankOrder::FirstByArrival => false,
            RankOrder::Columns(order) => inherited || !order.is_empty(),
            RankOrder::LastByTime | RankOrder::LastByArrival => true,
        },
        Op::Join(Join { kind: JoinKind::Regular, join_type, .. }) => {
            inherited || !matches!(join_type, JoinType::Inner | JoinType::Semi)
        }
        Op::Join(_) | Op::Process(_) => false,
        _ => inherited,
    }
}

/// Consumers also rely on the changes of one key being in order. So a key is lost where its rows may be routed by
/// other columns.
fn unique_key(op: &Op, inputs: &[&Node], is_updating: bool) -> Option<Vec<usize>> {
    let inherited = inputs.first().and_then(|input| input.unique_key.clone());
    let width = inputs.first().map_or(0, |input| input.columns.len());
    match op {
        // The primary key of a source that only adds rows may repeat: its rows are versions.
        Op::Scan(scan) if !scan.table.primary_key.is_empty() && is_updating => {
            let read = scan.table.primary_key.iter().map(|key| scan.read.iter().position(|read| read == key));
            follow(&read.collect::<Option<Vec<_>>>()?, &scan.projection)
        }
        Op::Normalize(keys) => Some(keys.clone()),
        Op::Calc { projection, .. } => follow(&inherited?, projection),
        Op::Group(group) => Some((0..group.keys.len()).collect()),
        Op::WindowGroup(group) => {
            let start = group.keys.len() + group.aggregates.len();
            Some((0..group.keys.len()).chain([start, start + 1]).collect())
        }
        Op::Rank(rank) => {
            let partition = rank.keys.iter().copied().chain(rank.window.into_iter().flat_map(<[usize; 2]>::from));
            match rank.with_number {
                true => Some(partition.chain([width]).collect()),
                false if rank.range.0 == rank.range.1 => Some(partition.collect()),
                false => inherited.filter(|key| stays_together(inputs[0], key, &rank.keys)),
            }
        }
        Op::Join(join) => join_key(join, inputs[0], inputs[1]),
        Op::Stamp(_) | Op::Watermark | Op::Retime { .. } => inherited,
        Op::Over(_) | Op::SortByTime(_) | Op::Deadlines(_) | Op::Insert(_) | Op::Collect => inherited,
        _ => None,
    }
}

/// Whether all changes of a key go to one partition when rows are routed by `routing`.
fn stays_together(input: &Node, key: &[usize], routing: &[usize]) -> bool {
    !input.updating || routing.iter().all(|column| key.contains(column))
}

fn join_key(join: &Join, left: &Node, right: &Node) -> Option<Vec<usize>> {
    let (left_keys, right_keys): (Vec<usize>, Vec<usize>) = join.keys.iter().map(|key| (key.0, key.1)).unzip();
    let usable = |side: &Node, keys: &[usize]| side.unique_key.clone().filter(|key| stays_together(side, key, keys));
    let (left_key, right_key) = (usable(left, &left_keys), usable(right, &right_keys));
    // Whether a row of the other side meets at most one row of this one.
    let is_met_once = |key: &Option<Vec<usize>>, keys: &[usize]| {
        key.as_ref().is_some_and(|key| key.iter().all(|column| keys.contains(column)))
    };
    let moved = |key: Vec<usize>| key.into_iter().map(|column| column + left.columns.len()).collect::<Vec<_>>();
    match join.join_type {
        _ if join.kind == JoinKind::Temporal => left_key,
        JoinType::Semi | JoinType::Anti => left_key,
        JoinType::Inner | JoinType::Left if is_met_once(&right_key, &right_keys) && left_key.is_some() => left_key,
        JoinType::Inner | JoinType::Right if is_met_once(&left_key, &left_keys) => right_key.map(moved),
        JoinType::Inner => Some([left_key?, moved(right_key?)].concat()),
        _ => None,
    }
}

/// Where a projection puts these columns, if it keeps them all.
pub(super) fn follow(columns: &[usize], projection: &[Expr]) -> Option<Vec<usize>> {
    columns.iter().map(|column| projection.iter().position(|value| *value == Expr::Column(*column))).collect()
}

/// Refuses expressions that are too deep to evaluate, or whose retractions would not match their rows.
pub(super) fn check(nodes: &[Node]) -> Result<()> {
    for (index, node) in nodes.iter().enumerate() {
        let (filter, values) = match &node.op {
            Op::Calc { filter, projection } => (filter.as_ref(), projection.as_slice()),
            Op::Scan(scan) => (None, scan.projection.as_slice()),
            Op::Join(join) => (join.condition.as_ref(), [].as_slice()),
            _ => continue,
        };
        if filter.into_iter().chain(values).any(|value| depth(value) > 2 * MAX_OPERATORS) {
            return Err(refuse("an expression is nested too deeply once subqueries are merged", "split the query"));
        }
        // A sink finds the old row by its key, so other columns may differ.
        let is_keyed_sink = |consumer: &Node| match &consumer.op {
            Op::Insert(table) if table.primary_key.is_empty() => matches!(table.connector(), "print" | "blackhole"),
            Op::Insert(table) => table.primary_key.iter().all(|key| !values[*key].is_volatile()),
            _ => false,
        };
        let is_harmless = || nodes.iter().filter(|consumer| consumer.inputs.contains(&index)).all(is_keyed_sink);
        if node.updating
            && (filter.is_some_and(Expr::is_volatile) || (values.iter().any(Expr::is_volatile) && !is_harmless()))
        {
            return Err(refuse(
                "a function such as NOW() or RAND() is applied to rows that are updated, so they could not be retracted",
                "apply it before the rows are grouped or joined",
            ));
        }
    }
    Ok(())
}
