//! Queries over tables that come close to a statement's budget.

use super::engines::{Engines, Table};
use crate::tests::planner::{Script, assert_none};
use keystead_sql_streaming::plan::Op;
use keystead_stream::engine::Cancellation;
use keystead_stream::testing::Setup;

fn with_table(columns: &str, data: String) -> Engines {
    Engines::new(&[Table { name: "t".to_owned(), columns: columns.to_owned(), data }])
}

/// In `each`, `#` is the query below, `@` the number of the level, and `^` that of the level above.
fn nested(each: &str, innermost: &str, depth: usize) -> String {
    (1..=depth).rev().fold(innermost.to_owned(), |inner, level| {
        each.replace('@', &level.to_string()).replace('^', &(level - 1).to_string()).replace('#', &inner)
    })
}

#[test]
fn deep_subqueries_are_planned() {
    let engines = with_table("id INT PRIMARY KEY, a INT", "1,1; 2,2; 3,".to_owned());
    let exists = nested("SELECT 1 FROM t t@ WHERE t@.a = t^.a AND EXISTS (#)", "SELECT 1 FROM t", 22);
    let not_in = |innermost| nested("SELECT a FROM t WHERE id < 3 AND a NOT IN (#)", innermost, 12);
    let cases = [
        (nested("SELECT a FROM t WHERE a IN (#)", "SELECT 2", 22), "2"),
        (nested("SELECT a FROM t WHERE a >= ANY (#)", "SELECT 2", 8), "2"),
        (nested("SELECT MAX(a) FROM t WHERE a <= (#)", "SELECT 1", 22), "1"),
        (nested("SELECT (#) AS a", "SELECT MAX(a) AS a FROM t", 22), "2"),
        (format!("SELECT id FROM t t0 WHERE EXISTS ({exists})"), "1 2"),
        (not_in("SELECT 2"), "2"),
        (format!("SELECT id FROM t WHERE a NOT IN ({})", not_in("SELECT 2")), "1"),
        (format!("SELECT id FROM t WHERE id = 2 OR id NOT IN ({} UNION ALL SELECT NULL)", not_in("SELECT 1")), "2"),
    ];
    assert_none(cases.iter().flat_map(|(query, expected)| {
        [engines.streaming(query, Setup::batched()), engines.batch(query)].into_iter().filter_map(move |rows| {
            let rows = rows.map(|rows| super::sorted(rows).join(" "));
            (rows.as_deref() != Ok(expected)).then(|| format!("{query:.70}: {rows:.200?}"))
        })
    }));
    // DataFusion's checks still apply.
    let sorted = "SELECT a FROM t ORDER BY (SELECT MAX(id) FROM t u WHERE u.a = t.id) LIMIT 1";
    let refused = nested("SELECT a FROM t WHERE a IN (#)", sorted, 22);
    assert!(engines.batch(&refused).unwrap_err().cause.contains("can only be used in"));
}

#[test]
fn each_level_of_not_in_has_two_joins_and_an_aggregate() {
    let mut script = Script::default();
    script.execute("CREATE TABLE t (a INT) WITH ('connector' = 'values', 'data' = '1')", &[]).unwrap();
    let plan = script.plan(&nested("SELECT a FROM t WHERE a NOT IN (#)", "SELECT a FROM t", 9)).unwrap();
    let count = |is_wanted: fn(&Op) -> bool| plan.nodes.iter().filter(|node| is_wanted(&node.op)).count();
    assert_eq!(count(|op| matches!(op, Op::Join(join) if join.keys.len() == 1)), 9);
    assert_eq!(count(|op| matches!(op, Op::Join(join) if join.keys.is_empty())), 9);
    assert_eq!(count(|op| matches!(op, Op::Group(_))), 9);
}

#[test]
fn the_rows_of_a_table_do_not_use_up_the_budget() {
    let data = Vec::from_iter((0..2_000).map(|id| format!("{id},{id:x>400}"))).join(";");
    let (engines, running) = (with_table("id INT PRIMARY KEY, s STRING", data), Cancellation::default());
    let within_budget = |query: &str| engines.batch_under(&running, 200 << 10, query);
    let windows = "SELECT s, MAX(s) OVER () AS m, FIRST_VALUE(s) OVER (ORDER BY id DESC) AS f FROM t";
    let query = format!("SELECT SUM(id) FROM ({windows}) JOIN (SELECT 1 AS id) ON UPPER(s) = UPPER(m) OR s = f");
    assert_eq!(within_budget(&query), Ok(vec!["2".to_owned()]));
    for multiplied in [
        "SELECT array_agg(s) OVER () FROM t",
        "SELECT x.s, COUNT(*) OVER () FROM t x, (SELECT UNNEST(range(0, 20)))",
        &format!("SELECT s, COUNT(*) OVER () FROM ({})", ["SELECT s FROM t"; 20].join(" UNION ALL ")),
    ] {
        assert!(within_budget(multiplied).unwrap_err().cause.contains("budget"), "{multiplied}");
    }
}

#[test]
fn a_cancelled_listing_fails_instead_of_hiding_views() {
    let (engines, cancellation) = (with_table("id INT PRIMARY KEY", "1".to_owned()), Cancellation::default());
    assert_eq!(engines.batch_under(&cancellation, 1 << 20, "SHOW VIEWS"), Ok(Vec::new()));
    cancellation.cancel();
    assert!(engines.batch_under(&cancellation, 1 << 20, "SHOW VIEWS").unwrap_err().cause.contains("cancelled"));
}

#[test]
fn copies_of_an_alias_with_the_name_of_a_key_count_towards_the_budget() {
    let nest = |inner, _| {
        format!(
            "SELECT ({inner}) AS id FROM t JOIN u USING (id) GROUP BY t.a HAVING COALESCE({}) > 0",
            ["id"; 9].join(", ")
        )
    };
    let query = (0..5).fold("SELECT 1".to_owned(), nest);
    let error = super::fixed_tables().batch_under(&Cancellation::default(), 16 << 20, &query).unwrap_err();
    assert!(error.cause.contains("MiB"), "{error}");
}
