//! Statements at the limits are planned, and those beyond them are refused, both without a large stack.

use super::{Script, assert_none, lines};
use keystead_sql_syntax::{MAX_NESTING, MAX_OPERATORS, MAX_STATEMENT_BYTES, MAX_VIEW_DEPTH};
use keystead_sql_types::budget::Budget;
use keystead_stream::engine::Cancellation;
use keystead_stream::testing::Setup;

fn nested(open: &str, inner: &str, close: &str, depth: usize) -> String {
    format!("{}{inner}{}", open.repeat(depth), close.repeat(depth))
}

fn chained_views(count: usize, query: impl Fn(String) -> String) -> String {
    let view = |index| format!("CREATE VIEW v{index} AS {};", query(format!("v{}", index - 1)));
    format!("CREATE VIEW v1 AS SELECT id FROM e; {} TABLE v{count}", (2..=count).map(view).collect::<String>())
}

fn chained_with(count: usize, query: impl Fn(String) -> String) -> String {
    let table = |index| format!(", c{index} AS ({})", query(format!("c{}", index - 1)));
    format!("WITH c0 AS (SELECT id FROM e) {}", (1..=count).map(table).collect::<String>())
}

#[test]
fn statements_beyond_a_limit_are_refused() {
    let many = 20_000;
    let doubling = chained_with(60, |from| format!("SELECT * FROM {from} UNION ALL SELECT * FROM {from}"));
    let statements = [
        (format!("SELECT '{}'", "x".repeat(MAX_STATEMENT_BYTES)), "the limit is 1048576"),
        (format!("SELECT {}", nested("(", "1", ")", many)), "nested more than 64"),
        (format!("SELECT 1{}", " + 1".repeat(many)), "more than 500 operators"),
        (format!("SELECT {}TRUE", "NOT ".repeat(many)), "more than 500 operators"),
        (format!("SELECT id{} FROM e", " IS NULL".repeat(many)), "more than 500 operators"),
        (format!("SELECT id{} FROM e", "[1]".repeat(many)), "more than 500 operators"),
        (format!("SELECT {}", nested("(", "1", &format!("{})", " + 1".repeat(400)), 50)), "more than 500 operators"),
        (format!("SELECT 1, 2{}", " UNION SELECT 1, 2".repeat(many)), "more than 500 operators"),
        (format!("SELECT {}'1'", "INTERVAL ".repeat(many)), "more than 500 operators"),
        (format!("SELECT {})", "INTERVAL ".repeat(400)), "nested too deeply"),
        (format!("SELECT 1::{}", "STRUCT<a INT, b ".repeat(many)), "more than 500 operators"),
        (format!("SELECT 1{}", " + 1".repeat(101)), "more than 100 arithmetic operators"),
        (format!("SELECT {}", nested("CAST(", "1", ")", 60)), "a cast has no type"),
        (format!("SELECT 1 FROM e{}", ", e".repeat(many)), "more than 500 SELECTs and tables"),
        (format!("SELECT {}", nested("(", "TRUE", " BETWEEN FALSE AND TRUE)", 60)), "more than 200000 expressions"),
        (format!("CREATE TABLE t (a {})", nested("ARRAY<", "INT", ">", many)), "nested more than 16"),
        (format!("CREATE TABLE t (a INT{})", " ARRAY".repeat(many)), "nested more than 16"),
        (format!("{doubling} TABLE c60"), "more than 500 SELECTs and tables"),
        (format!("{doubling} SELECT 1"), "more than 500 SELECTs and tables"),
        (chained_views(MAX_VIEW_DEPTH + 1, |from| format!("SELECT * FROM {from}")), "views are nested more than 32"),
        (chained_views(12, |from| format!("TABLE {from} UNION ALL TABLE {from}")), "more than 500 SELECTs and tables"),
    ];
    let script = Script::with_tables();
    assert_none(statements.iter().filter_map(|(text, expected)| {
        let refusal = script.refusal(text);
        (!refusal.contains(expected)).then(|| format!("{text:.70}: {refusal:.200}"))
    }));
}

#[test]
fn statements_at_the_limits_run() {
    let squares =
        chained_with(40, |from| format!("SELECT id * id AS id FROM {from}")).replace("FROM e", "FROM e WHERE id = 1");
    let statements = [
        (format!("SELECT id{} FROM e WHERE id = 1", " + id".repeat(100)), "101"),
        (format!("SELECT id FROM e WHERE id = 1{}", " OR v + id = 999".repeat(MAX_OPERATORS / 3 - 1)), "1"),
        (format!("SELECT {} FROM e WHERE id = 1", nested("ABS(", "id", ")", MAX_NESTING)), "1"),
        (nested("SELECT id FROM (", "SELECT id FROM e WHERE id = 1", ")", MAX_NESTING), "1"),
        (
            format!("SELECT id FROM e WHERE id IN (1{})", (100..2_000).map(|id| format!(", {id}")).collect::<String>()),
            "1",
        ),
        (nested("SELECT id * id AS id FROM (", "SELECT id FROM e WHERE id = 1", ")", 40) + " WHERE id > 0", "1"),
        (format!("{squares} SELECT id FROM c40 WHERE id > 0"), "1"),
    ];
    let script = Script::with_tables();
    assert_none(statements.iter().filter_map(|(text, expected)| {
        let rows = script.plan(text).and_then(|plan| lines(&plan, Setup::batched()));
        (!rows.as_ref().is_ok_and(|rows| *rows == [*expected])).then(|| format!("{text:.70}: {rows:.200?}"))
    }));
}

#[test]
fn a_type_or_value_that_doubles_exceeds_the_budget() {
    let script = Script::with_tables();
    let doubled = |first: &str, each: &str| {
        let with = chained_with(30, |from| format!("SELECT {each} AS id FROM {from}"));
        with.replacen("SELECT id", &format!("SELECT {first} AS id"), 1) + " SELECT id IS NULL FROM c30"
    };
    assert!(script.refusal(&doubled("id", "ROW(id, id)")).contains("budget"));
    let plan = script.plan(&doubled("ARRAY[REPEAT('x', 100000 + id)]", "ARRAY_CONCAT(id, id)")).unwrap();
    assert!(Budget::new(4 << 20).run(|| lines(&plan, Setup::batched())).unwrap_err().cause().contains("budget"));
}

#[test]
fn a_cancellation_ends_the_work_on_one_row() {
    let text = "SELECT x FROM (SELECT SPLIT(REPEAT('a,', 100000 + id), ',') AS a FROM e)
        CROSS JOIN UNNEST(a) AS u (x) CROSS JOIN UNNEST(a) AS w (y) WHERE x || y = 'no'";
    let (plan, cancellation) = (Script::with_tables().plan(text).unwrap(), Cancellation::default());
    std::thread::scope(|scope| {
        let running = scope.spawn(|| cancellation.run(|| lines(&plan, Setup::batched())));
        // Any moment will do, but this one is usually inside the loop.
        std::thread::sleep(std::time::Duration::from_millis(500));
        cancellation.cancel();
        assert!(running.join().unwrap().unwrap_err().cause().contains("cancelled"));
    });
}
