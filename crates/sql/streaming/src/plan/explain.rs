//! The text of `EXPLAIN`.

use crate::expr::Expr;
use crate::plan::{Aggregate, Frame, Join, JoinKind, Node, Op, Plan, RankOrder, Scan, SortKey, Windowing};
use std::fmt::Write;

/// Describes a plan: one line for each operator, inputs first. It shows no table options, so no secrets.
pub fn explain(plan: &Plan) -> String {
    let mut text = String::new();
    for (index, node) in plan.nodes.iter().enumerate() {
        let inputs = node.inputs.iter().filter_map(|input| plan.nodes.get(*input));
        let names = Names(inputs.flat_map(|input| &input.columns).map(|column| column.name.clone()).collect());
        let left = node.inputs.first().and_then(|input| plan.nodes.get(*input)).map_or(0, |input| input.columns.len());
        let _ = write!(text, "#{index} {}", operator(node, names, left));
        if !node.inputs.is_empty() {
            let _ = write!(text, " <- {}", list(node.inputs.iter().map(|input| format!("#{input}"))));
        }
        if node.updating {
            let key = node.unique_key.as_ref().map(|key| format!(" by ({})", Names::of(node).columns(key)));
            let _ = write!(text, " [updating{}]", key.unwrap_or_default());
        }
        text.push('\n');
    }
    text
}

fn list(items: impl IntoIterator<Item = String>) -> String {
    items.into_iter().collect::<Vec<_>>().join(", ")
}

struct Names(Vec<String>);

impl Names {
    fn of(node: &Node) -> Names {
        Names(node.columns.iter().map(|column| column.name.clone()).collect())
    }

    fn column(&self, index: usize) -> String {
        self.0.get(index).cloned().unwrap_or_default()
    }

    fn columns(&self, indexes: &[usize]) -> String {
        list(indexes.iter().map(|index| self.column(*index)))
    }

    fn values(&self, values: &[Expr]) -> String {
        list(values.iter().map(|value| value.describe(&self.0)))
    }

    fn condition(&self, condition: Option<&Expr>) -> String {
        condition.map(|condition| format!(" where {}", condition.describe(&self.0))).unwrap_or_default()
    }

    fn order(&self, keys: &[SortKey]) -> String {
        list(keys.iter().map(|key| self.column(key.column) + if key.descending { " DESC" } else { "" }))
    }

    fn aggregates(&self, aggregates: &[Aggregate]) -> String {
        list(aggregates.iter().map(|call| {
            let distinct = if call.distinct { "DISTINCT " } else { "" };
            let filter = call.filter.map(|filter| format!(" FILTER {}", self.column(filter))).unwrap_or_default();
            format!("{}({distinct}{}){filter}", call.function, self.columns(&call.arguments))
        }))
    }
}

fn operator(node: &Node, mut names: Names, left: usize) -> String {
    match &node.op {
        Op::Scan(scan) => scanned(scan, &Names::of(node)),
        Op::Normalize(keys) => format!("Normalize by ({})", names.columns(keys)),
        Op::Values(rows) => format!("Values ({} rows)", rows.len()),
        Op::Calc { filter, projection } => {
            format!("Calc ({}){}", names.values(projection), names.condition(filter.as_ref()))
        }
        Op::Unnest { column, .. } => format!("Unnest {}", names.column(*column)),
        Op::Union => "Union".to_owned(),
        Op::AssignWindows(assign) => format!("AssignWindows {}", assign.window),
        Op::Group(group) => {
            format!("Group by ({}) {}", names.columns(&group.keys), names.aggregates(&group.aggregates))
        }
        Op::WindowGroup(group) => {
            let windows = match group.windowing {
                Windowing::Assigned(assigned) => assigned.to_string(),
                Windowing::Attached(start, end) => format!("({})", names.columns(&[start, end])),
            };
            format!("WindowGroup {windows} by ({}) {}", names.columns(&group.keys), names.aggregates(&group.aggregates))
        }
        Op::Over(over) => {
            let frame = match over.frame {
                Frame::Rows(Some(rows)) => format!("{rows} rows"),
                Frame::Range(Some(ms)) => format!("{ms} ms"),
                Frame::Rows(None) | Frame::Range(None) => "unbounded".to_owned(),
            };
            format!("Over {frame} by ({}) {}", names.columns(&over.keys), names.aggregates(&over.aggregates))
        }
        Op::Rank(rank) => {
            let order = match &rank.order {
                RankOrder::Columns(keys) => format!("{} to {} of ({})", rank.range.0, rank.range.1, names.order(keys)),
                RankOrder::FirstByTime
                | RankOrder::LastByTime
                | RankOrder::FirstByArrival
                | RankOrder::LastByArrival => format!("{:?}", rank.order),
            };
            let name = if rank.window.is_some() { "WindowRank" } else { "Rank" };
            format!("{name} {order} by ({})", names.columns(&rank.keys))
        }
        Op::Deadlines(deadlines) => {
            format!("Deadlines of ({})", list(deadlines.iter().map(|it| names.column(it.column))))
        }
        Op::SortedOver(over) => {
            let calls = names.aggregates(&Vec::from_iter(over.calls.iter().map(|(call, _)| call.clone())));
            let limit = over.limit.map(|limit| format!(" up to {limit}")).unwrap_or_default();
            format!("SortedOver ({}) by ({}) {calls}{limit}", names.order(&over.order), names.columns(&over.keys))
        }
        Op::Stamp(values) => format!("Stamp ({})", names.values(values)),
        Op::Watermark => "CurrentWatermark".to_owned(),
        Op::Retime { column, lag_ms } => format!("Retime to {}, {lag_ms} ms behind", names.column(*column)),
        Op::SortByTime(keys) => format!("SortByTime then ({})", names.order(keys)),
        Op::Join(join) => joined(join, &names, left),
        Op::LookupJoin(join) => {
            names.0.extend(join.table.physical().iter().map(|column| column.name.clone()));
            let keys =
                join.keys.iter().map(|(own, other)| format!("{} = {}", names.column(*own), names.column(left + other)));
            format!("LookupJoin {} on ({}){}", join.table.name, list(keys), names.condition(join.condition.as_ref()))
        }
        Op::Match(spec) => {
            let variables = list(spec.pattern.iter().map(|variable| variable.name.clone()));
            format!("Match ({variables}) by ({})", names.columns(&spec.keys))
        }
        Op::Process(spec) => {
            format!(
                "Process {}({}) by ({})",
                spec.function.name,
                names.columns(&spec.arguments),
                names.columns(&spec.keys)
            )
        }
        Op::Insert(table) => format!("Insert {} ({})", table.name, table.connector()),
        Op::Collect => format!("Collect ({})", list(Names::of(node).0)),
    }
}

fn scanned(scan: &Scan, output: &Names) -> String {
    let read = Names(
        scan.read.iter().filter_map(|index| scan.table.columns.get(*index)).map(|column| column.name.clone()).collect(),
    );
    let watermark =
        scan.watermark.as_ref().map(|(_, watermark)| format!(" watermark {}", watermark.describe(&output.0)));
    format!("Scan {} ({}){}", scan.table.name, read.values(&scan.projection), watermark.unwrap_or_default())
}

fn joined(join: &Join, names: &Names, left: usize) -> String {
    let kind = match join.kind {
        JoinKind::Regular => "Join".to_owned(),
        JoinKind::Interval(lower, upper) => format!("IntervalJoin {lower} to {upper} ms"),
        JoinKind::Window(..) => "WindowJoin".to_owned(),
        JoinKind::Temporal => "TemporalJoin".to_owned(),
    };
    let keys =
        join.keys.iter().map(|(own, other, _)| format!("{} = {}", names.column(*own), names.column(left + other)));
    format!("{kind} {:?} on ({}){}", join.join_type, list(keys), names.condition(join.condition.as_ref()))
}
