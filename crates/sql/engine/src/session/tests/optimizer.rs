//! Plans that differ only by an optimizer's choices. The second is made by hand where today's optimizer would not.

use super::changes::{CUT, inserts};
use super::{Job, plan};
use crate::dataflow;
use keystead_sql_streaming::evolution::{Options, graft, is_equivalent};
use keystead_sql_streaming::plan::{Node, Op, Plan};
use keystead_sql_types::data::{SqlType, Value};
use keystead_sql_types::expr::Expr;
use keystead_sql_types::functions::Functions;
use keystead_stream::testing::Setup;

const SUMS: &str = "o k kv: SELECT k, SUM(a) FROM e WHERE id > 0 GROUP BY k";
const BEST: &str = "o kp kpv: SELECT k, p, id FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY k ORDER BY a) AS p FROM e) \
    WHERE p <= 2";

fn call(name: &str, arguments: Vec<Expr>) -> Expr {
    Expr::Call(name.to_owned(), arguments, SqlType::Boolean)
}

fn test(column: usize, operator: &str, constants: &[i64]) -> Expr {
    let constants = constants.iter().map(|value| Expr::Literal(Value::Int(*value), SqlType::BigInt));
    call(operator, [Expr::Column(column)].into_iter().chain(constants).collect())
}

/// A plan of one chain of nodes, with a filter behind the first that `is_wanted`. The filter gets the place of a column.
fn filtered(insert: &str, is_wanted: fn(&Op) -> bool, column: &str, filter: impl Fn(usize) -> Expr) -> Plan {
    let mut plan = plan(&inserts(&[insert]), None);
    let at = plan.nodes.iter().position(|node| is_wanted(&node.op)).unwrap();
    let columns = &plan.nodes[at].columns;
    let filter = Some(filter(columns.iter().position(|it| it.name == column).unwrap()));
    let op = Op::Calc { filter, projection: (0..columns.len()).map(Expr::Column).collect() };
    let node = Node { op, inputs: vec![at], ..plan.nodes[at].clone() };
    plan.nodes[at + 1..].iter_mut().for_each(|later| later.inputs[0] += 1);
    plan.nodes.insert(at + 1, node);
    plan
}

fn is_scan(op: &Op) -> bool {
    matches!(op, Op::Scan(_))
}

fn is_rank(op: &Op) -> bool {
    matches!(op, Op::Rank(_))
}

fn start(plan: Plan) -> Job {
    Job { harness: dataflow::testing::start(&plan, &Functions::default(), Setup::batched()).unwrap(), plan }
}

#[test]
fn state_continues_behind_another_form_of_the_same_condition() {
    type Filter = fn(usize) -> Expr;
    let forms: [(Filter, Filter); 3] = [
        (|k| call("or", vec![test(k, "=", &[1]), test(k, "=", &[2])]), |k| test(k, "in", &[1, 2])),
        (|k| test(k, "<>", &[1]).and(test(k, "<>", &[2])), |k| call("not", vec![test(k, "in", &[1, 2])])),
        (|k| test(k, ">", &[0]).and(test(k, "<>", &[0])).and(test(k, "=", &[3])), |k| test(k, "=", &[3])),
    ];
    for (then, now) in forms {
        let [then, now] = [then, now].map(|filter| filtered(SUMS, is_scan, "k", filter));
        assert!(is_equivalent(&then, &now));
        let expected = start(then.clone()).finish("o");
        assert_eq!(start(then).read(CUT).continue_with(now, Options::default(), false).unwrap().finish("o"), expected);
    }
}

#[test]
fn a_filter_can_move_across_a_window_function_only_if_it_tests_the_key() {
    for (column, is_same) in [("k", true), ("a", false)] {
        let [before, behind] = [is_scan, is_rank].map(|place| filtered(BEST, place, column, |at| test(at, ">", &[1])));
        assert_eq!(is_equivalent(&before, &behind), is_same, "{column}");
    }
}

#[test]
fn the_input_of_a_false_filter_does_not_count() {
    let never = filtered(SUMS, is_scan, "k", |k| test(k, ">", &[9]).and(test(k, "<", &[3])));
    let mut empty = plan(&inserts(&[SUMS]), None);
    empty.nodes[0].op = Op::Values(Vec::new());
    assert!(is_equivalent(&never, &empty));
    assert!(!is_equivalent(&filtered(SUMS, is_scan, "k", |k| test(k, ">", &[3]).and(test(k, "<", &[9]))), &empty));
}

#[test]
fn a_change_that_keeps_the_state_is_still_a_change() {
    let script = inserts(&["o i iv: SELECT id, SUM(a) OVER (PARTITION BY k ORDER BY ts) + 1 FROM e"]);
    for (from, to) in [("+ 1", "+ 2"), ("'5' SECOND", "'6' SECOND"), ("'keystead'", "'keystead', 'map' = 'p'")] {
        assert!(!is_equivalent(&plan(&script, None), &plan(&script.replace(from, to), None)), "{to}");
    }
}

#[test]
fn an_insert_whose_filter_has_moved_keeps_its_saved_nodes_beside_a_new_one() {
    let saved = filtered(BEST, is_rank, "k", |k| test(k, ">", &[1]));
    let moved = BEST.replace("FROM e", "FROM e WHERE k > 1");
    let fresh = plan(&inserts(&["n k kv: SELECT k, COUNT(*) FROM e GROUP BY k", &moved]), None);
    assert!(start(saved.clone()).read(CUT).continue_with(fresh.clone(), Options::default(), false).is_err());

    let grafted = graft(&saved, &fresh, Vec::new()).unwrap();
    assert_eq!(grafted.nodes.iter().filter(|node| is_scan(&node.op)).count(), 1);
    let mut job = start(saved.clone()).read(CUT).continue_with(grafted, Options::default(), false).unwrap();
    assert_eq!(job.finish("o"), start(saved).finish("o"));
    assert!(job.finish("n").iter().map(|row| row["v"].as_u64()).eq([Some(CUT / 5); 5]));
}
