//! Finds what a plan of 0.1.1 may have got wrong, without its statement.
//!
//! A wrong plan is often the right plan of another statement, so each form that a corrected mistake could give is in
//! doubt. A mistake inside a constant or in a filter that was left out leaves no trace; only the statement shows it.

use crate::data::{SqlType, Value};
use crate::expr::Expr;
use crate::plan::{Join, JoinKind, JoinType, Node, Op, Plan};
use crate::tables::managed;

const WINDOW: &str = "a window function has no PARTITION BY, and those of named windows were ignored";
const JOIN: &str = "it has a kind of join that subqueries, USING and IS NOT DISTINCT FROM could get wrong";
const ROUNDING: &str = "floats beside decimals were rounded";
const ROWS: &str = "comparisons of rows mishandled NULL";
const PRECEDENCE: &str = "it compares conditions, and IN, BETWEEN, LIKE and IS DISTINCT FROM had another precedence";
const TIME: &str = "a cast to TIME(p) ignored its precision";
const RANDOM: &str = "equal calls of RAND or UUID shared their values";
const ARRAY: &str = "it has an empty array, which ARRAY(query) always gave";
const BYTES: &str = "beside bytes, a text such as '\\x00ff' meant its characters";
const CLOCK: &str = "a view never removed the rows that aged out of a comparison with NOW()";

const COMPARISONS: [&str; 10] =
    ["=", "<>", "<", "<=", ">", ">=", "in", "like", "is_distinct_from", "is_not_distinct_from"];

/// The first doubt about a plan, as the end of a sentence.
pub(super) fn find(plan: &Plan) -> Option<&'static str> {
    let is_view = writes_view(plan);
    plan.nodes.iter().find_map(|node| {
        let input = input_types(plan, node);
        in_operator(plan, node)
            .or_else(|| node.op.expressions().into_iter().find_map(|it| in_expr(it, &input, is_view)))
    })
}

/// A view's job names its map and its keys' format, which a table seldom does.
fn writes_view(plan: &Plan) -> bool {
    let Some(Node { op: Op::Insert(table), .. }) = plan.nodes.last() else { return false };
    let has = |option: &str, value: &str| table.options.get(option).is_some_and(|own| own == value);
    managed::is_map(table) && has("map", &table.name) && has("key.format", "json")
}

/// The types of the columns that a node's expressions read.
fn input_types(plan: &Plan, node: &Node) -> Vec<SqlType> {
    let types = |node: &Node| Vec::from_iter(node.columns.iter().map(|column| column.ty.clone()));
    match &node.op {
        Op::Scan(scan) => scan.read.iter().map(|at| scan.table.columns[*at].ty.clone()).collect(),
        Op::Match(spec) => spec.references.iter().map(|(_, ty)| ty.clone()).collect(),
        Op::LookupJoin(_) => types(node),
        _ => node.inputs.iter().flat_map(|input| types(&plan.nodes[*input])).collect(),
    }
}

fn in_operator(plan: &Plan, node: &Node) -> Option<&'static str> {
    match &node.op {
        Op::Over(over) if over.keys.is_empty() => Some(WINDOW),
        Op::Rank(rank) if rank.keys.is_empty() && rank.window.is_none() => Some(WINDOW),
        Op::Join(join) if !is_plain(plan, node, join) => Some(JOIN),
        Op::Values(_) if node.columns.iter().any(|column| is_wide_decimal(&column.ty)) => Some(ROUNDING),
        _ => None,
    }
}

/// A float that met a decimal became one with at least seven digits behind the point.
fn is_wide_decimal(ty: &SqlType) -> bool {
    matches!(ty, SqlType::Decimal(_, 7..))
}

/// Whether neither a subquery nor an outer join with `USING` can have given this join.
fn is_plain(plan: &Plan, node: &Node, join: &Join) -> bool {
    let left = &plan.nodes[node.inputs[0]].columns;
    let is_odd_key =
        |(key, _, null_matches): &(usize, usize, bool)| *null_matches || matches!(left[*key].ty, SqlType::Row(_));
    if join.keys.iter().any(is_odd_key) {
        return false;
    }
    match (&join.kind, join.join_type) {
        (_, JoinType::Semi | JoinType::Anti) => false,
        (JoinKind::Interval(..) | JoinKind::Temporal, _) | (JoinKind::Window(..), JoinType::Inner) => true,
        (JoinKind::Regular, JoinType::Inner) => !join.keys.is_empty() && !is_aggregated(plan, node.inputs[1]),
        _ => false,
    }
}

/// Whether a node's rows are those of an aggregation or a top-N, as a scalar or lateral subquery's are.
fn is_aggregated(plan: &Plan, mut node: usize) -> bool {
    while let Op::Calc { .. } = plan.nodes[node].op {
        node = plan.nodes[node].inputs[0];
    }
    matches!(plan.nodes[node].op, Op::Group(_) | Op::Rank(_))
}

fn in_expr(expr: &Expr, input: &[SqlType], is_view: bool) -> Option<&'static str> {
    let (name, arguments, ty) = match expr {
        Expr::Call(name, arguments, ty) => (name.as_str(), arguments.as_slice(), ty),
        Expr::Literal(Value::List(elements), SqlType::Array(_)) if elements.is_empty() => return Some(ARRAY),
        Expr::Literal(Value::Bytes(bytes), _) if bytes.starts_with(b"\\x") => return Some(BYTES),
        _ => return None,
    };
    let has_argument = |test: fn(&SqlType) -> bool| arguments.iter().any(|argument| test(&argument.ty(input)));
    let is_comparison = COMPARISONS.contains(&name);
    let own = match name {
        "rand" | "rand_integer" | "uuid" => Some(RANDOM),
        "cast" if is_wide_decimal(ty) && has_argument(SqlType::is_float) => Some(ROUNDING),
        "cast" | "try_cast" if *ty == SqlType::Time => Some(TIME),
        _ if arguments.is_empty() && matches!(ty, SqlType::Array(_)) => Some(ARRAY),
        _ if is_comparison && has_argument(|ty| matches!(ty, SqlType::Row(_))) => Some(ROWS),
        _ if is_comparison && compares_conditions(arguments) => Some(PRECEDENCE),
        _ if is_comparison && is_view && arguments.iter().any(calls_now) => Some(CLOCK),
        _ => None,
    };
    own.or_else(|| arguments.iter().find_map(|argument| in_expr(argument, input, is_view)))
}

/// A comparison with a constant, such as `IS TRUE`, has only one reading.
fn compares_conditions(operands: &[Expr]) -> bool {
    operands.iter().any(|operand| matches!(operand, Expr::Call(_, _, SqlType::Boolean)))
        && operands.iter().all(|operand| operand.constant().is_none())
}

fn calls_now(expr: &Expr) -> bool {
    matches!(expr, Expr::Call(name, arguments, _) if name == "now" || arguments.iter().any(calls_now))
}
