//! Short batch queries that would take gigabytes or hours. The planner's tests have the streaming ones.

mod large;

use crate::batch::Batch;
use crate::session::Result;
use futures::TryStreamExt;
use keystead_sql_syntax::{self as syntax, Statement};
use keystead_sql_types::budget::{Budget, MEMORY_BYTES, within};
use keystead_sql_types::data::{Row, Value};
use keystead_stream::engine::Cancellation;

const TWO: &str = "(VALUES (CAST(1 AS BIGINT), 'x'), (2, 'y')) AS m (a, s)";
const MANY: &str = "(SELECT UNNEST(range(0, 1000)) AS a)";

/// `started` is called once the query is planned.
fn run_under(cancellation: &Cancellation, bytes: usize, text: &str, started: impl FnOnce() + Send) -> Result<Vec<Row>> {
    let Some(Statement::Query(query)) = syntax::parse(text)?.pop() else { panic!("{text}") };
    let budget = cancellation.run(|| Budget::new(bytes));
    let rows = async {
        let rows = within(budget, Batch::without_tables().run(&query, &[])).await?;
        started();
        Ok(rows.changes.try_concat().await?.into_iter().map(|(_, row)| row).collect())
    };
    let run = || tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(rows);
    std::thread::scope(|scope| {
        std::thread::Builder::new().stack_size(64 << 20).spawn_scoped(scope, run).unwrap().join().unwrap()
    })
}

/// The budget is small, so that it is soon used up.
fn run(text: &str) -> Result<Vec<Row>> {
    run_under(&Cancellation::default(), 4 << 20, text, || {})
}

/// Subqueries that each compute `a` from the one below.
fn stacked(first: &str, each: &str) -> String {
    (0..28).fold(format!("(SELECT {first} AS a FROM {TWO})"), |from, _| format!("(SELECT {each} AS a FROM {from})"))
}

fn nested(each: &str, innermost: &str) -> String {
    (0..24).fold(innermost.to_owned(), |inner, _| each.replace('#', &inner))
}

#[test]
fn what_would_exceed_the_budget_is_refused() {
    let keys: Vec<String> = (0..30).map(|key| format!("a + {key}")).collect();
    let wide = format!("(SELECT REPEAT(s, 900000) AS s FROM {TWO})");
    for text in [
        format!("SELECT array_repeat(a, 400000000) FROM {TWO}"),
        format!("SELECT array_resize(ARRAY[a], 400000000, 0) FROM {TWO}"),
        format!("SELECT range(0, a * 400000000) FROM {TWO}"),
        "SELECT generate_series(400000000)".to_owned(),
        format!("SELECT array_to_string(range(0, 10000), s) FROM {wide}"),
        format!("SELECT s, UNNEST(range(0, 10000)) FROM {wide}"),
        format!("SELECT * FROM {wide}, {MANY}"),
        format!("SELECT a, REPEAT('x', 900000) FROM {MANY}"),
        format!("SELECT REPEAT('x', 900000 + a) FROM {MANY}"),
        format!("SELECT array_agg(a) OVER () FROM {MANY}"),
        format!("SELECT first_value(REPEAT('x', 900000 - 900000 * a)) OVER () FROM {MANY}"),
        format!("SELECT {} FROM {TWO}", nested("NVL(#, a + 1)", "a")),
        format!("SELECT {}", nested("(# > ALL (SELECT TRUE))", "TRUE")),
        format!("SELECT approx_percentile_cont(a, 0.5, 4000000000) FROM {TWO}"),
        format!("SELECT COUNT(*) FROM {TWO} GROUP BY CUBE ({})", keys.join(", ")),
        format!("SELECT * FROM {}", stacked("a", "ROW(a, a)")),
        format!("SELECT * FROM {}", stacked("a", "ARRAY[a, a]")),
        format!("SELECT * FROM {}", stacked("ARRAY[a]", "ARRAY_CONCAT(a, a)")),
    ] {
        let refusal = run(&text).map(|rows| rows.len()).expect_err(&text);
        assert!(refusal.cause.contains("budget"), "{text}: {refusal}");
    }
}

#[test]
fn a_rewrite_that_would_double_an_expression_is_left_out() {
    let cases = nested("CASE WHEN # THEN a > 1 ELSE a < 2 END", "a = 1");
    for (text, expected) in [
        (format!("SELECT * FROM {} WHERE a > 300000000", stacked("a", "a + a")), 1 << 29),
        (format!("SELECT * FROM {} ORDER BY a LIMIT 1", stacked("a", "a + a")), 1 << 28),
        (format!("SELECT a FROM {TWO} WHERE {cases}"), 1),
    ] {
        let rows = run_under(&Cancellation::default(), MEMORY_BYTES, &text, || {});
        assert_eq!(rows, Ok(vec![vec![Value::Int(expected)]]), "{text}");
    }
}

#[test]
fn a_large_condition_still_guards_the_next_branch() {
    let list = Vec::from_iter((1..600).map(|number| number.to_string())).join(", ");
    let text = format!("SELECT SUM(COALESCE(CASE WHEN a IN ({list}) THEN 4 END, 10 / (a - 1))) FROM {TWO}");
    assert_eq!(run_under(&Cancellation::default(), MEMORY_BYTES, &text, || {}), Ok(vec![vec![Value::Int(8)]]));
}

#[test]
fn only_what_is_in_use_at_one_time_counts() {
    let text = format!(
        "SELECT SUM(CHAR_LENGTH(REPEAT('x', 500 + x.a - x.a + y.a - y.a))) FROM {MANY} x, {MANY} y WHERE x.a < 20"
    );
    assert_eq!(run(&text), Ok(vec![vec![Value::Int(10_000_000)]]));
}

#[test]
fn a_cancellation_ends_planning_and_execution() {
    let (cancellation, text) = (Cancellation::default(), format!("SELECT MAX(a) FROM {MANY}"));
    assert!(
        run_under(&cancellation, MEMORY_BYTES, &text, || cancellation.cancel())
            .unwrap_err()
            .cause
            .contains("cancelled")
    );
    assert!(
        run_under(&cancellation, MEMORY_BYTES, &text, || panic!("planned")).unwrap_err().cause.contains("cancelled")
    );
}
