//! Batch queries with large arguments or rows, which take little memory and must run.

use super::{MEMORY_BYTES, TWO, run_under};
use keystead_sql_types::data::Value;
use keystead_stream::engine::Cancellation;
use std::time::Duration;

/// Each query gives one number.
fn assert_numbers(bytes: usize, cases: impl IntoIterator<Item = (String, i64)>) {
    let wrong = cases.into_iter().filter_map(|(text, expected)| {
        let rows = run_under(&Cancellation::default(), bytes, &text, || {});
        (rows != Ok(vec![vec![Value::Int(expected)]])).then(|| format!("{text:.200}: {rows:.200?}"))
    });
    let wrong: Vec<String> = wrong.collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn two_long_arguments_are_accepted() {
    let long =
        format!("(SELECT REPEAT(s, 300000) AS s, REPEAT(s, 5000) AS p, range(a, 20000) AS l FROM {TWO} WHERE a = 1)");
    let conditions = [
        "s NOT LIKE '%' || LEFT(s, 30000) || 'b'",
        "s NOT LIKE '%' || LEFT(s, 30000) || 'b%'",
        "s || 'é' ILIKE '%' || UPPER(p) || '_É%'",
        "s SIMILAR TO p || '%'",
        "REGEXP_EXTRACT(s || 'ab', REPEAT('v', 5000) || '|x(a)b', 1) = 'a'",
        "regexp_match(s || 'ab', REPEAT('v', 5000) || '|x(a)b')[1] = 'a'",
        "CARDINALITY(STR_TO_MAP(s, REPEAT('v', 5000))) = 1",
        "TRANSLATE(s, REPEAT('v', 5000) || 'xx', p || 'zw') = REPEAT('z', 300000)",
        "BTRIM(s || 'a', REPEAT('v', 5000) || 'x') = 'a'",
        "levenshtein(s, s) = 0",
        "levenshtein('a' || LEFT(s, 12000), LEFT(s, 11998) || 'b') = 3",
        "array_has_all(l, array_reverse(l)) AND NOT array_has_all(l, range(0, 20000))",
        "range(0, 500000) @> array_reverse(range(1, 500000)) AND NOT range(0, 20000) <@ l",
        "s ~ '^x+$' AND s ~* 'X' AND s !~ 'X' AND NOT s !~* p AND regexp_like(s, 'X', 'i') AND (s ~ NULL) IS NULL",
        "NOT array_has_any(l, range(20000, 40000)) AND array_has_any(l, range(19999, 40000))",
    ];
    assert_numbers(
        MEMORY_BYTES,
        conditions.map(|condition| (format!("SELECT COUNT(*) FROM {long} WHERE {condition}"), 1)),
    );
}

#[test]
#[expect(clippy::disallowed_methods, reason = "SQL has threads of its own and is not simulated")]
fn a_cancellation_ends_a_long_call() {
    // Each would take hours.
    let long = format!("(SELECT REPEAT(s, 1000000) AS s FROM {TWO})");
    for call in [
        "levenshtein(s, REPLACE(s, 'x', 'z'))",
        "s LIKE '%' || REPEAT('x_', 200000) || 'b%'",
        "s SIMILAR TO '%x{30000}b'",
        "REGEXP(s, '[xy]{30000}[ab]')",
        "REGEXP_COUNT(s, 'x*[ab]|x')",
        "regexp_match(s, '[xy]{30000}[ab]')",
        "s ~ '[xy]{30000}[ab]'",
        "s !~* '[xy]{30000}[ab]'",
        "regexp_like(s, '[xy]{30000}[ab]', 'm')",
    ] {
        let cancellation = Cancellation::default();
        let later = cancellation.clone();
        let cancel = move || {
            // Any moment will do, but this one is usually inside the call.
            std::thread::sleep(Duration::from_millis(300));
            later.cancel();
        };
        let text = format!("SELECT {call} FROM {long}");
        let error = run_under(&cancellation, MEMORY_BYTES, &text, || drop(std::thread::spawn(cancel))).expect_err(call);
        assert!(error.cause.contains("cancelled"), "{call}: {error}");
    }
}

#[test]
fn an_array_counts_with_the_memory_that_it_takes() {
    let one = format!("{TWO} WHERE a = 1");
    assert_numbers(
        MEMORY_BYTES,
        [
            (format!("SELECT CARDINALITY(range(0, a * 10000000)) FROM {one}"), 10_000_000),
            (format!("SELECT ARRAY_MAX(range(0, a * 2200000)) FROM {one}"), 2_199_999),
            ("SELECT CARDINALITY(range(0, 2200000))".to_owned(), 2_200_000),
        ],
    );
    let rows = run_under(&Cancellation::default(), MEMORY_BYTES, "SELECT range(0, 2200000)", || {}).unwrap();
    assert!(matches!(&rows[0][0], Value::List(elements) if elements.len() == 2_200_000));
}

#[test]
fn nested_arrays_are_built_without_converting_their_elements() {
    // As values, the last level alone would take 16 MiB.
    let from = (0..18).fold(TWO.to_owned(), |from, _| format!("(SELECT ARRAY[a, a] AS a FROM {from})"));
    assert_numbers(16 << 20, [(format!("SELECT SUM(CARDINALITY(a)) FROM {from}"), 4)]);
}

#[test]
fn a_join_of_wide_rows_works_in_small_batches() {
    let wide = format!("(SELECT a, REPEAT(s, 700000) AS s FROM {TWO})");
    let many = "(SELECT UNNEST(range(0, 100)) AS a)";
    let text = |on| format!("SELECT SUM(CHAR_LENGTH(LEFT(s, y.a))) FROM {wide} x JOIN {many} y ON {on}");
    assert_numbers(48 << 20, [(text("x.a <> y.a"), 9_897), (text("x.a = y.a % 2"), 2_500), (text("TRUE"), 9_900)]);
}

#[test]
fn a_large_condition_stays_above_a_union() {
    let list = Vec::from_iter((2..2_000).map(|number| number.to_string())).join(", ");
    let union = Vec::from_iter((0..30).map(|at| format!("SELECT a + {at} AS a FROM {TWO}"))).join(" UNION ALL ");
    assert_numbers(32 << 20, [(format!("SELECT COUNT(*) FROM ({union}) WHERE a IN ({list})"), 59)]);
}

#[test]
fn over_holds_only_the_partitions_that_it_works_on() {
    // 10 MB of rows. Partitions end within batches, with them and after several, and one has the key NULL.
    let query = |size: i64| {
        let rows = "(SELECT a, REPEAT('x', 400) || a AS s FROM (SELECT UNNEST(range(0, 24576)) AS a))";
        let over = format!("OVER (PARTITION BY NULLIF(a / {size}, 1))");
        let sums = format!("(SELECT a, s, SUM(a) {over} AS total, COUNT(*) {over} AS n FROM {rows})");
        let is_right = format!("n = {size} AND total = a / {size} * {size} * {size} + {size} * ({size} - 1) / 2");
        (format!("SELECT COUNT(*) FROM {sums} WHERE s LIKE 'x%' || a AND total + LENGTH(s) > 0 AND {is_right}"), 24_576)
    };
    assert_numbers(4 << 20, [1, 3, 1_024, 2_048].map(query));
}
