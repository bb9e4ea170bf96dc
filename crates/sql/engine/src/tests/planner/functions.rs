//! `COLLECT`, `PERCENTILE`, the JSON aggregates and `ORDER BY` in aggregates, in each operator.

use super::{Script, lines};
use crate::dataflow::testing;
use crate::tables::CONNECTORS;
use keystead_sql_planner::catalog::Catalog;
use keystead_sql_planner::functions::declarations::check_name;
use keystead_sql_planner::{self as planner, Settings};
use keystead_sql_syntax as syntax;
use keystead_sql_types::data::{SqlType, Value};
use keystead_sql_types::functions::workers::FunctionKind;
use keystead_sql_types::functions::{AggregateFunction, Functions};
use keystead_stream::Result;
use keystead_stream::testing::Setup;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

const TABLE: &str = "CREATE TABLE t (k INT, s STRING, v INT, f INT, ts TIMESTAMP(3), WATERMARK FOR ts AS ts)
    WITH ('connector' = 'values', 'data' = '1,b,3,2,2024-03-01 08:00:01; 1,a,1,-1,2024-03-01 08:00:02
      1,c,,1,2024-03-01 08:00:11; 1,d,7,3,2024-03-01 08:00:12; 1,e,3,,2024-03-01 08:00:13; 2,z,,0,2024-03-01 08:00:14');";

/// Each call with its results for the two keys.
const CALLS: [(&str, &str, &str); 14] = [
    ("COLLECT(v)", "{1=1, 3=2, 7=1}", "{}"),
    ("COLLECT(DISTINCT v) FILTER (WHERE v > 1)", "{3=1, 7=1}", "{}"),
    ("PERCENTILE(v, 0.75)", "4.0", "NULL"),
    ("PERCENTILE(v, ARRAY[1, 0.25])", "[7.0, 2.5]", "NULL"),
    ("PERCENTILE(v, 0.375, f)", "5.0", "NULL"),
    ("PERCENTILE(DISTINCT v, 0.25)", "2.0", "NULL"),
    ("PERCENTILE(k, 0.5) FILTER (WHERE f = 0)", "NULL", "2.0"),
    ("JSON_ARRAYAGG(v)", "[3,1,7,3]", "[]"),
    ("JSON_ARRAYAGG(DISTINCT v NULL ON NULL)", "[3,1,null,7]", "[null]"),
    ("JSON_OBJECTAGG(KEY s VALUE v)", r#"{"a":1,"b":3,"c":null,"d":7,"e":3}"#, r#"{"z":null}"#),
    ("JSON_OBJECTAGG(s VALUE v ABSENT ON NULL) FILTER (WHERE s > 'b')", r#"{"d":7,"e":3}"#, "{}"),
    ("JSON_ARRAYAGG(JSON_ARRAY(v) ORDER BY s DESC)", "[[3],[7],[],[3],[1]]", "[[]]"),
    ("ARRAY_AGG(DISTINCT v ORDER BY v DESC NULLS FIRST)", "[NULL, 7, 3, 1]", "[NULL]"),
    ("LISTAGG(s, '-' ORDER BY v, s DESC)", "c-a-e-b-d", "z"),
];

/// The final rows or the error, which must be the same if the job is restored after each row.
fn answer(query: &str) -> String {
    let run = |setup| Script::default().plan(&format!("{TABLE} {query}")).and_then(|plan| lines(&plan, setup));
    let [first, second] =
        Setup::both().map(|setup| run(setup).map_or_else(|error| error.cause().to_owned(), |rows| rows.join(" | ")));
    assert_eq!(first, second, "{query}");
    first
}

#[test]
fn groups_and_windows_agree() {
    let calls = CALLS.map(|call| call.0).join(", ");
    let expected = format!("1,{} | 2,{}", CALLS.map(|call| call.1).join(","), CALLS.map(|call| call.2).join(","));
    let by_window = "GROUP BY k, window_start, window_end";
    let sliced = format!(
        "(TABLE t, DESCRIPTOR(ts), INTERVAL '10' SECOND, INTERVAL '20' SECOND) {by_window} HAVING SECOND(window_end) = 20"
    );
    for rest in [
        "t GROUP BY k".to_owned(),
        format!("HOP{sliced}"),
        format!("CUMULATE{sliced}"),
        format!("SESSION(TABLE t PARTITION BY k, DESCRIPTOR(ts), INTERVAL '1' MINUTE) {by_window}"),
    ] {
        assert_eq!(answer(&format!("SELECT k, {calls} FROM {rest}")), expected, "{rest}");
    }
}

#[test]
fn rows_leave_again() {
    let calls = ["COLLECT(v)", "PERCENTILE(v, 0.5)", "JSON_ARRAYAGG(v)", "JSON_OBJECTAGG(s VALUE v)"];
    let over =
        format!("SELECT s, {} OVER w FROM t WINDOW w AS (ORDER BY ts ROWS 1 PRECEDING)", calls.join(" OVER w, "));
    assert_eq!(answer(&format!("SELECT * FROM ({over}) WHERE s = 'e'")), r#"e,{3=1, 7=1},5.0,[7,3],{"d":7,"e":3}"#);
    let sums = "SELECT MAX(s) AS s, SUM(v) AS v FROM t GROUP BY k";
    assert_eq!(
        answer(&format!("SELECT {}, ARRAY_AGG(s ORDER BY v) FROM ({sums})", calls.join(", "))),
        r#"{14=1},14.0,[14],{"e":14,"z":null},[z, e]"#
    );
}

#[test]
fn multisets_are_unnested_counted_and_cast() {
    let all = "(SELECT COLLECT(v) AS m FROM t)";
    assert_eq!(answer(&format!("SELECT x FROM {all}, UNNEST(m) AS u (x)")), "1 | 3 | 3 | 7");
    assert_eq!(
        answer(&format!("SELECT x, n FROM {all}, UNNEST(m) WITH ORDINALITY AS u (x, n)")),
        "1,1 | 3,2 | 3,3 | 7,4"
    );
    let uses = "CARDINALITY(m), CAST(m AS MAP<INT, INT>)[3], CAST(m AS BOOLEAN MULTISET), JSON_STRING(m), TYPEOF(m)";
    assert_eq!(answer(&format!("SELECT {uses} FROM {all}")), r#"4,2,{TRUE=4},{"1":1,"3":2,"7":1},MULTISET<INT>"#);
    assert_eq!(answer("SELECT COLLECT(v) = COLLECT(v + 0), COLLECT(v) = COLLECT(f) FROM t"), "TRUE,FALSE");
    let without_rows = |call| format!("(SELECT {call}(o.v) FROM t o WHERE o.k = t.f)");
    assert_eq!(
        answer(&format!("SELECT {} FROM t WHERE k = 2", ["COLLECT", "JSON_ARRAYAGG"].map(without_rows).join(", "))),
        "{},[]"
    );
}

#[test]
fn columns_may_be_named_key_and_value() {
    let calls = "JSON_OBJECTAGG(key VALUE value + 1), JSON_OBJECTAGG(KEY key VALUE value)";
    assert_eq!(answer(&format!("SELECT {calls} FROM (VALUES ('a', 1)) AS v (key, value)")), r#"{"a":2},{"a":1}"#);
}

#[test]
fn mistakes_are_explained() {
    for (call, cause) in [
        ("PERCENTILE(v, f)", "must be a constant"),
        ("PERCENTILE(v, ARRAY[0.5, 95])", "cannot have the percentage 95.0"),
        ("PERCENTILE(s, 0.5)", "PERCENTILE takes a number"),
        ("PERCENTILE(v, 0.5, 9223372036854775807)", "overflow BIGINT"),
        ("JSON_OBJECTAGG('a' VALUE v)", "twice"),
        ("JSON_OBJECTAGG(NULLIF(s, 'a') VALUE v)", "a key of JSON_OBJECTAGG is NULL"),
        ("JSON_VALUE(MAX('{}'), '$.a' ERROR ON ERROR)", "does not find a value"),
        ("REGEXP(MAX(REPEAT('a', 40000)), '(?=' || REPEAT('a', 999) || 'b)')", "backtracks too much"),
        ("JSON_QUERY(MAX(JSON_ARRAY(REPEAT('a', 99999))), '$[' || REPEAT('0,', 999) || '0]')", "too often"),
    ] {
        let error = answer(&format!("SELECT {call} FROM t"));
        assert!(error.contains(cause), "{call}: {error}");
    }
}

#[test]
fn a_constant_seed_starts_a_sequence() {
    let plan = Script::default().plan(&format!("{TABLE} SELECT s, RAND_INTEGER(1, 10), RAND(k) FROM t WHERE s < 'c'"));
    assert_eq!(lines(&plan.unwrap(), Setup::batched()).unwrap(), ["a,8,0.7308781907032909", "b,5,0.7308781907032909"]);
}

/// It counts the results that are asked of it.
#[derive(Default)]
struct Latest(Arc<AtomicUsize>);

impl AggregateFunction for Latest {
    fn initial(&self) -> Value {
        Value::Null
    }

    fn add(&self, state: &mut Value, arguments: &[Value]) -> Result<()> {
        self.merge(state, &arguments[0])
    }

    fn merge(&self, state: &mut Value, other: &Value) -> Result<()> {
        state.clone_from(other);
        Ok(())
    }

    fn result(&self, state: &Value) -> Result<Value> {
        self.0.fetch_add(1, Relaxed);
        Ok(state.clone())
    }
}

#[test]
fn users_keep_the_names_that_became_built_in() {
    for name in "collect percentile json_arrayagg json_objectagg printf typeof inet_aton inet_ntoa".split(' ') {
        let (mut scalar, mut aggregate, types) = (Functions::new(), Functions::new(), [SqlType::Int, SqlType::Int]);
        check_name(name, FunctionKind::Scalar, &scalar).unwrap();
        scalar.register_scalar(name, &types, SqlType::Int, |arguments| Ok(arguments[0].clone())).unwrap();
        aggregate.register_aggregate(name, &types, SqlType::Int, Latest::default()).unwrap();
        for mut functions in [scalar, aggregate] {
            let query =
                syntax::parse(&format!("SELECT {name}(key, value) FROM (VALUES (7, 8)) AS t (key, value)")).unwrap();
            let plan = planner::plan(&query[0], &Catalog::default(), &Settings::default(), &functions, &[], CONNECTORS)
                .unwrap();
            assert_eq!(testing::apply(testing::run(&plan, &functions, Setup::batched()).unwrap()), [[Value::Int(7)]]);
            assert!(functions.register_aggregate(name, &types, SqlType::Int, Latest::default()).is_err());
        }
    }
}

#[test]
fn rows_with_one_frame_share_its_result() {
    let (mut functions, results) = (Functions::new(), Arc::default());
    functions.register_aggregate("latest", &[SqlType::Int], SqlType::Int, Latest(Arc::clone(&results))).unwrap();
    let query = syntax::parse("SELECT latest(n) OVER () FROM (VALUES 1, 2, 3) AS t (n)").unwrap();
    let plan =
        planner::plan(&query[0], &Catalog::default(), &Settings::default(), &functions, &[], CONNECTORS).unwrap();
    assert_eq!(testing::run(&plan, &functions, Setup::batched()).unwrap().len(), 3);
    assert_eq!(results.load(Relaxed), 1);
}
