//! Removes the columns, watermarks and operators that no sink needs.
//!
//! Operators with several consumers keep what any of them needs, and each stateful consumer gets a projection of its
//! own, so that it neither receives nor stores more than it uses.

use super::properties::push;
use keystead_sql_streaming::plan::{
    JoinKind, JoinType, Node, Op, RankOrder, Reference, Scan, SortKey, Windowing, order_key,
};
use keystead_sql_streaming::tables::Connectors;
use keystead_sql_types::aggregates::Aggregate;
use keystead_sql_types::expr::Expr;
use std::cell::RefCell;
use std::collections::BTreeSet;

type Columns = BTreeSet<usize>;

/// What the consumers of a node need.
#[derive(Clone, Default)]
struct Demand {
    columns: Columns,
    event_time: bool,
}

pub(super) fn prune(mut nodes: Vec<Node>, connectors: Connectors) -> Vec<Node> {
    let mut demands: Vec<Option<Demand>> = vec![None; nodes.len()];
    let mut wanted: Vec<Vec<Columns>> = vec![Vec::new(); nodes.len()];
    for index in (0..nodes.len()).rev() {
        if matches!(nodes[index].op, Op::Insert(_) | Op::Collect) {
            demands[index] = Some(Demand { columns: (0..nodes[index].columns.len()).collect(), event_time: false });
        }
        let Some(demand) = demands[index].clone() else { continue };
        let widths: Vec<usize> = nodes[index].inputs.iter().map(|input| nodes[*input].columns.len()).collect();
        let stores_calls = nodes[index].updating && nodes[index].op.runs_in_workers();
        let key = if stores_calls { order_key(&nodes, nodes[index].inputs[0]) } else { Vec::new() };
        let node = &mut nodes[index];
        drop_outputs(&mut node.op, &demand, &widths);
        wanted[index] = wanted_columns(&mut node.op, &demand.columns, &widths);
        if node.op.runs_in_workers() {
            wanted[index][0].extend(key);
        }
        for (input, columns) in node.inputs.iter().zip(&wanted[index]) {
            let of_input = demands[*input].get_or_insert_default();
            of_input.columns.extend(columns);
            of_input.event_time |= demand.event_time || uses_event_time(&node.op, connectors);
        }
    }
    let widths: Vec<usize> = nodes.iter().map(|node| node.columns.len()).collect();
    let mut pruned = Vec::new();
    // For each old node, the new one and which of the old columns it has.
    let mut moved: Vec<(usize, Vec<usize>)> = vec![Default::default(); nodes.len()];
    for (index, (mut node, demand)) in nodes.into_iter().zip(demands).enumerate() {
        let Some(demand) = demand else { continue };
        let mut inputs: Vec<(usize, Vec<usize>)> = node.inputs.iter().map(|input| moved[*input].clone()).collect();
        if !matches!(node.op, Op::Calc { .. }) {
            for (input, wanted) in inputs.iter_mut().zip(&wanted[index]) {
                narrow(&mut pruned, input, wanted, connectors);
            }
        }
        let widths: Vec<usize> = node.inputs.iter().map(|input| widths[*input]).collect();
        let kept = renumber(&mut node, &demand, &inputs, &widths);
        let columns = kept.iter().map(|column| node.columns[*column].clone()).collect();
        moved[index] =
            (push(&mut pruned, node.op, inputs.iter().map(|input| input.0).collect(), columns, connectors), kept);
    }
    pruned
}

fn uses_event_time(op: &Op, connectors: Connectors) -> bool {
    match op {
        Op::AssignWindows(_) | Op::WindowGroup(_) | Op::SortByTime(_) | Op::Watermark => true,
        Op::Over(over) => !over.by_arrival,
        Op::Insert(table) => connectors.find(table).is_ok_and(|connector| connector.commits_by_watermark(table)),
        Op::Match(spec) => !spec.by_arrival,
        Op::Process(spec) => spec.has_event_time,
        Op::Rank(rank) => rank.window.is_some() || matches!(rank.order, RankOrder::FirstByTime | RankOrder::LastByTime),
        Op::Join(join) => join.kind != JoinKind::Regular,
        _ => false,
    }
}

fn pick<T: Clone>(items: &[T], columns: &Columns) -> Vec<T> {
    columns.iter().map(|column| items[*column].clone()).collect()
}

fn drop_outputs(op: &mut Op, demand: &Demand, widths: &[usize]) {
    match op {
        Op::Calc { projection, .. } => *projection = pick(projection, &demand.columns),
        Op::Values(rows) => rows.iter_mut().for_each(|row| *row = pick(row, &demand.columns)),
        Op::Rank(rank) => rank.with_number &= demand.columns.contains(&widths[0]),
        _ => {}
    }
}

/// The number of columns that the operator copies from its inputs to the start of its output.
fn passed_on(op: &Op, widths: &[usize]) -> usize {
    match op {
        Op::Calc { .. } | Op::Group(_) | Op::WindowGroup(_) | Op::Match(_) | Op::Process(_) => 0,
        Op::Join(join) if matches!(join.join_type, JoinType::Semi | JoinType::Anti) => widths[0],
        _ => widths.iter().sum(),
    }
}

fn wanted_columns(op: &mut Op, needed: &Columns, widths: &[usize]) -> Vec<Columns> {
    if *op == Op::Union {
        return vec![needed.clone(); widths.len()];
    }
    let used = RefCell::new(needed.range(..passed_on(op, widths)).copied().collect::<Columns>());
    let left = widths.first().copied().unwrap_or(0);
    map_columns(op, (left, left), &|column| {
        used.borrow_mut().insert(column);
        column
    });
    let (used, mut start) = (used.into_inner(), 0);
    let of_input = |width: &usize| {
        start += width;
        used.range(start - width..start).map(|column| column - (start - width)).collect()
    };
    widths.iter().map(of_input).collect()
}

/// Puts a projection behind an input that has more columns than are wanted.
fn narrow(nodes: &mut Vec<Node>, input: &mut (usize, Vec<usize>), wanted: &Columns, connectors: Connectors) {
    if input.1.len() > wanted.len() {
        let positions: Columns = (0..input.1.len()).filter(|position| wanted.contains(&input.1[*position])).collect();
        let op = Op::Calc { filter: None, projection: positions.iter().copied().map(Expr::Column).collect() };
        let columns = pick(&nodes[input.0].columns, &positions);
        *input = (push(nodes, op, vec![input.0], columns, connectors), pick(&input.1, &positions));
    }
}

/// Makes the node refer to the columns that its inputs have kept. Returns which of its own it keeps.
fn renumber(node: &mut Node, demand: &Demand, inputs: &[(usize, Vec<usize>)], widths: &[usize]) -> Vec<usize> {
    let needed = demand.columns.iter().copied().collect();
    match &mut node.op {
        Op::Scan(scan) => return prune_scan(scan, demand),
        Op::Values(_) | Op::Union => return needed,
        _ => {}
    }
    let right = inputs.iter().skip(1).flat_map(|input| &input.1).map(|column| column + widths[0]);
    let available: Vec<usize> = inputs[0].1.iter().copied().chain(right).collect();
    let total: usize = widths.iter().sum();
    // Beyond the inputs' columns are those of a lookup's table, which all stay.
    let position = |column: usize| available.partition_point(|kept| *kept < column) + column.saturating_sub(total);
    map_columns(&mut node.op, (widths[0], inputs[0].1.len()), &position);
    let passed = passed_on(&node.op, widths);
    let own = match &node.op {
        Op::Calc { .. } => return needed,
        Op::Rank(rank) => passed..passed + usize::from(rank.with_number),
        _ => passed..node.columns.len(),
    };
    available.iter().copied().filter(|column| *column < passed).chain(own).collect()
}

fn prune_scan(scan: &mut Scan, demand: &Demand) -> Vec<usize> {
    let mut kept = demand.columns.clone();
    scan.watermark = scan.watermark.take().filter(|_| demand.event_time);
    if let Some((time, watermark)) = &mut scan.watermark {
        kept.insert(*time);
        kept.extend(watermark.columns());
        *time = kept.range(..*time).count();
        *watermark = watermark.substitute(&|column| Expr::Column(kept.range(..column).count()));
    }
    let projection = pick(&scan.projection, &kept);
    let read: Columns = projection.iter().flat_map(Expr::columns).collect();
    let position = |column: usize| Expr::Column(read.range(..column).count());
    scan.projection = projection.iter().map(|value| value.substitute(&position)).collect();
    scan.read = pick(&scan.read, &read);
    kept.into_iter().collect()
}

/// Replaces each reference to an input's column. `map` counts the right input's columns after the left one's, whose
/// number changes from `left.0` to `left.1`.
#[deny(clippy::wildcard_enum_match_arm, reason = "a new operator may refer to columns")]
fn map_columns(op: &mut Op, left: (usize, usize), map: &dyn Fn(usize) -> usize) {
    let one = |column: &mut usize| *column = map(*column);
    let right = |column: &mut usize| *column = map(*column + left.0) - left.1;
    let all = |columns: &mut [usize]| columns.iter_mut().for_each(one);
    let expr = |value: &mut Expr| *value = value.substitute(&|column| Expr::Column(map(column)));
    let order = |keys: &mut [SortKey]| keys.iter_mut().for_each(|key| one(&mut key.column));
    let call = |call: &mut Aggregate| call.arguments.iter_mut().chain(&mut call.filter).for_each(one);
    match op {
        Op::Scan(_) | Op::Values(_) | Op::Union | Op::Watermark | Op::Insert(_) | Op::Collect => {}
        Op::Normalize(keys) => all(keys),
        Op::Calc { filter, projection } => projection.iter_mut().chain(filter).for_each(expr),
        Op::Unnest { column, .. } | Op::Retime { column, .. } => one(column),
        Op::AssignWindows(assign) => all(&mut assign.keys),
        Op::Group(group) => {
            all(&mut group.keys);
            group.aggregates.iter_mut().for_each(call);
        }
        Op::WindowGroup(group) => {
            all(&mut group.keys);
            group.aggregates.iter_mut().for_each(call);
            if let Windowing::Attached(start, end) = &mut group.windowing {
                [start, end].into_iter().for_each(one);
            }
        }
        Op::Over(over) => {
            all(&mut over.keys);
            over.aggregates.iter_mut().for_each(call);
        }
        Op::Rank(rank) => {
            all(&mut rank.keys);
            rank.window.iter_mut().flat_map(|(start, end)| [start, end]).for_each(one);
            if let RankOrder::Columns(keys) = &mut rank.order {
                order(keys);
            }
        }
        Op::SortedOver(over) => {
            all(&mut over.keys);
            order(&mut over.order);
            over.calls.iter_mut().for_each(|(aggregate, _)| call(aggregate));
        }
        Op::Stamp(values) => values.iter_mut().for_each(expr),
        Op::SortByTime(keys) => order(keys),
        Op::Deadlines(deadlines) => deadlines.iter_mut().for_each(|deadline| one(&mut deadline.column)),
        Op::Join(join) => {
            let ends = if let JoinKind::Window(a, b) = &mut join.kind { Some((a, b)) } else { None };
            for (a, b) in join.keys.iter_mut().map(|(a, b, _)| (a, b)).chain(ends) {
                one(a);
                right(b);
            }
            join.condition.iter_mut().for_each(expr);
        }
        Op::LookupJoin(join) => {
            join.keys.iter_mut().for_each(|(own, _)| one(own));
            join.condition.iter_mut().for_each(expr);
        }
        Op::Match(spec) => {
            all(&mut spec.keys);
            order(&mut spec.order);
            for (reference, _) in &mut spec.references {
                match reference {
                    Reference::First(_, column, _) | Reference::Last(_, column, _) => one(column),
                    Reference::Aggregate(_, aggregate) => call(aggregate),
                }
            }
        }
        Op::Process(spec) => spec.keys.iter_mut().chain(&mut spec.arguments).for_each(one),
        _ => unreachable!("every operator is listed"),
    }
}
