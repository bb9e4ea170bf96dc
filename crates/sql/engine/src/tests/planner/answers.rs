//! Small queries from the corners of the dialect, with the answers that Apache Flink 2.3 gave.

use super::{Script, assert_none, lines, result_columns};
use crate::dataflow::testing;
use keystead_sql_types::data::{SqlType, Value};
use keystead_sql_types::functions::Functions;
use keystead_stream::testing::Setup;

#[test]
fn queries_give_flinks_answers() {
    let script = Script::with_tables();
    let check = |block: &str| {
        let mut expected: Vec<&str> =
            block.lines().filter_map(|line| line.strip_prefix("--> ")).flat_map(|line| line.split(" | ")).collect();
        let header = expected.remove(0);
        expected.sort_unstable();
        let plan = script.plan(block)?;
        let names: Vec<&str> = result_columns(&plan).iter().map(|column| column.name.as_str()).collect();
        assert_eq!(names.join(","), header);
        assert_eq!(lines(&plan, Setup::batched())?, expected);
        Ok(())
    };
    let blocks = include_str!("answers.sql").split("\n\n").skip(1);
    assert_none(blocks.filter_map(|block| {
        let error = keystead_stream::engine::contain(|| check(block)).err()?;
        Some(format!("{}: {error}", block.lines().next()?))
    }));
}

#[test]
fn parameters_are_values() {
    let text = |text: &str| (Value::Text(text.to_owned()), SqlType::String);
    let number = |number| (Value::Int(number), SqlType::BigInt);
    let rows = |query: &str, parameters: &[_]| {
        lines(&Script::with_tables().execute(query, parameters).unwrap().unwrap(), Setup::batched()).unwrap()
    };
    assert_eq!(
        rows("SELECT id, ? FROM e WHERE id = ?", &[text("'); DROP TABLE e; --"), number(3)]),
        ["3,'); DROP TABLE e; --"]
    );
    assert_eq!(rows("SELECT id + $2 FROM e WHERE id < $1 AND id >= $2", &[text("4"), number(2)]), ["4", "5"]);
    assert_eq!(rows("SELECT id FROM e ORDER BY id DESC LIMIT ?", &[number(2)]), ["23", "24"]);
    assert!(rows("SELECT id FROM e WHERE k = ?", &[text("a' OR 'a' = 'a")]).is_empty());
}

#[test]
fn processing_time_needs_no_watermark() {
    let rows = |query: &str| {
        let script = format!("CREATE VIEW p AS SELECT id, k, PROCTIME() AS arrival FROM e; {query}");
        lines(&Script::with_tables().plan(&script).unwrap(), Setup::batched()).unwrap()
    };
    assert_eq!(rows("SELECT k, COUNT(*) FROM p GROUP BY k, TUMBLE(arrival, INTERVAL '1' DAY)"), ["a,12", "b,8", "c,4"]);
    let within = "b.arrival BETWEEN a.arrival - INTERVAL '1' HOUR AND a.arrival + INTERVAL '1' HOUR";
    assert_eq!(rows(&format!("SELECT b.id FROM p a JOIN p b ON a.id + 22 = b.id AND {within}")), ["23", "24"]);
}

#[test]
fn only_keep_last_deduplication_prefers_the_later_of_equal_rows_in_a_window() {
    for (order, kept) in [("ts DESC", "2"), ("window_time DESC", "2"), ("ts", "1"), ("seen DESC", "1")] {
        let script = format!(
            "CREATE TABLE t (id INT, ts TIMESTAMP(3), seen TIMESTAMP(3), WATERMARK FOR ts AS ts)
             WITH ('connector' = 'values', 'data' = '1,2024-03-01 08:00:00,; 2,2024-03-01 08:00:00,');
             SELECT id FROM TUMBLE(TABLE t, DESCRIPTOR(ts), INTERVAL '1' DAY)
             QUALIFY ROW_NUMBER() OVER (PARTITION BY window_start, window_end ORDER BY {order}) = 1"
        );
        for setup in Setup::both() {
            assert_eq!(lines(&Script::default().plan(&script).unwrap(), setup).unwrap(), [kept], "{order}");
        }
    }
}

#[test]
fn upserts_are_turned_into_updates_before_they_are_filtered() {
    let script = "CREATE TABLE u (note STRING, n INT, k STRING PRIMARY KEY)
        WITH ('connector' = 'values', 'upserts' = 'true', 'data' = 'x,1,a; x,2,b; x,4,c; x,0,a; -D,,,b; x,8,d');
        SELECT SUM(n) FROM u WHERE n > 0";
    assert_eq!(lines(&Script::default().plan(script).unwrap(), Setup::batched()).unwrap(), ["12"]);
}

#[test]
fn a_lookup_has_the_tables_computed_columns() {
    let script =
        "CREATE TABLE names (loud AS UPPER(name), id INT PRIMARY KEY, name STRING) WITH ('connector' = 'keystead');
        SELECT loud FROM e LEFT JOIN names FOR SYSTEM_TIME AS OF PROCTIME() AS n
          ON n.id = CAST(e.id AS BIGINT) + 1 AND loud <> 'BO'
        WHERE e.id < 4";
    let plan = Script::with_tables().plan(script).unwrap();
    let mut harness = testing::start(&plan, &Functions::default(), Setup::batched()).unwrap();
    for (id, name) in [(2_i64, "ann"), (3, "bo")] {
        harness.put_as("names", keystead_stream::MapCodec::Json, &id, &serde_json::json!({ "name": name })).unwrap();
    }
    harness.run_to_end().unwrap();
    let rows = testing::apply(testing::take(&mut harness, &plan).unwrap());
    assert_eq!(rows, [[Value::Null], [Value::Null], [Value::Text("ANN".into())]]);
}

#[test]
fn a_window_has_the_clauses_of_the_one_that_it_names() {
    let plan = |rest: &str| Script::with_tables().explain(&format!("SELECT SUM(id) OVER {rest}"));
    let whole = plan("(PARTITION BY k ORDER BY ts) FROM e");
    assert!(whole.contains("by (k)"), "{whole}");
    assert_eq!(plan("(u ORDER BY ts) FROM e WINDOW u AS (PARTITION BY k)"), whole);
    assert_eq!(plan("w FROM e WINDOW u AS (PARTITION BY k), w AS (u ORDER BY ts)"), whole);
    assert_eq!(plan("w FROM e WINDOW w AS (u ORDER BY ts), u AS (PARTITION BY k)"), whole);
}

#[test]
fn a_volatile_value_of_an_updated_row_is_retracted_as_it_was_emitted() {
    let groups = "SELECT k, COUNT(*) AS n, UUID() AS tag FROM e GROUP BY k HAVING RAND() < 0.5 OR MOD(COUNT(*), 4) = 0";
    let plan = Script::with_tables().plan(&format!("SELECT COUNT(DISTINCT tag), SUM(n) FROM ({groups})")).unwrap();
    for setup in Setup::both() {
        assert_eq!(lines(&plan, setup).unwrap(), ["3,24"]);
    }
}

#[test]
fn a_window_drops_the_rows_that_the_current_watermark_shows_to_be_late() {
    let table = "CREATE TABLE t (id INT, ts AS TO_TIMESTAMP_LTZ(id, 0), WATERMARK FOR ts AS ts)
        WITH ('connector' = 'values', 'data' = '1; 5; 2; 6');
        CREATE VIEW w AS SELECT *, SECOND(CURRENT_WATERMARK(ts)) AS mark FROM t;";
    for setup in Setup::both() {
        let rows = |query| lines(&Script::default().plan(&format!("{table} {query}")).unwrap(), setup).unwrap();
        assert_eq!(rows("SELECT id, COALESCE(mark, 0) FROM w"), ["1,0", "2,5", "5,1", "6,5"]);
        assert_eq!(rows("SELECT MAX(id) FROM w GROUP BY TUMBLE(ts, INTERVAL '1' SECOND)"), ["1", "5", "6"]);
    }
}

#[test]
fn no_row_is_late_by_the_right_sides_time_after_an_interval_join() {
    let rows = |query: &str, setup| {
        let view = "CREATE VIEW p AS SELECT a.id, b.ts FROM e a JOIN e b
            ON a.k = b.k AND b.ts BETWEEN a.ts - INTERVAL '10' MINUTE AND a.ts;";
        lines(&Script::with_tables().plan(&format!("{view} {query}")).unwrap(), setup).unwrap()
    };
    for from in ["p", "p JOIN r ON r.ts BETWEEN p.ts AND p.ts + INTERVAL '2' MINUTE"] {
        let expected = rows(&format!("SELECT SUM(id) FROM {from} GROUP BY FLOOR(p.ts TO MINUTE)"), Setup::batched());
        let windowed = format!("SELECT SUM(id) FROM {from} GROUP BY TUMBLE(p.ts, INTERVAL '1' MINUTE)");
        Setup::both().into_iter().for_each(|setup| assert_eq!(rows(&windowed, setup), expected));
    }
}

#[test]
fn ranks_in_the_order_of_time_are_never_updated() {
    let script = "CREATE TABLE t (id INT, ts AS TO_TIMESTAMP_LTZ(id, 0), WATERMARK FOR ts AS ts - INTERVAL '2' SECOND)
        WITH ('connector' = 'values', 'data' = '2; 1; 2; 2; 9; 9');
        SELECT id, RANK() OVER w, DENSE_RANK() OVER w FROM t WINDOW w AS (ORDER BY ts)";
    let plan = Script::default().plan(script).unwrap();
    assert!(plan.nodes.iter().all(|node| !node.updating));
    for setup in Setup::both() {
        assert_eq!(lines(&plan, setup).unwrap(), ["1,1,1", "2,2,2", "2,2,2", "2,2,2", "9,5,3", "9,5,3"]);
    }
}

#[test]
fn a_volatile_value_expires_only_if_its_row_can() {
    let after_an_hour = |query: &str| {
        let table =
            "CREATE TABLE t (id INT) WITH ('connector' = 'values', 'changelog' = 'true', 'data' = '+I,1; -D,1')";
        let plan = Script::default().plan(&format!("{table}; SET 'table.exec.state.ttl' = '1 s'; {query}")).unwrap();
        let mut harness = testing::start(&plan, &Functions::default(), Setup::restoring()).unwrap();
        harness.read("scan-t", 1).unwrap();
        harness.advance_time(std::time::Duration::from_secs(3_600)).unwrap();
        let has_state = harness.stored_rows("stamp-1").unwrap() > 0;
        harness.run_to_end().unwrap();
        (has_state, testing::apply(testing::take(&mut harness, &plan).unwrap()).len())
    };
    assert_eq!(after_an_hour("SELECT id, NOW() FROM t"), (true, 0));
    assert_eq!(after_an_hour("SELECT id, NOW() FROM t GROUP BY id"), (false, 1));
}

#[test]
fn a_view_follows_the_clock_also_with_volatile_values_and_over() {
    let mut script = Script::with_tables();
    script.settings.follows_clock = true;
    for query in [
        "SELECT k, COUNT(*), UUID() FROM recent GROUP BY k",
        "SELECT k, RANK() OVER (ORDER BY MAX(ts)) FROM recent GROUP BY k",
        "SELECT k, UUID() FROM recent",
        "SELECT k, COUNT(*) OVER (ORDER BY ts) FROM recent",
    ] {
        let plan = script.plan(&format!("WITH recent AS (SELECT * FROM e WHERE ts > NOW()) {query}"));
        assert!(super::explain(&plan.unwrap()).contains("Deadlines"), "{query}");
    }
}

#[test]
fn an_array_of_a_query_with_several_columns_has_rows() {
    let rows = |query: &str| lines(&Script::with_tables().plan(query).unwrap(), Setup::batched()).unwrap();
    let expected = rows("SELECT ARRAY[ROW(2, 4), ROW(1, 23), ROW(3, 31)]");
    for rest in ["ORDER BY 2", "ORDER BY w", "ORDER BY v + 1", "UNION SELECT 2, 4 ORDER BY w"] {
        assert_eq!(rows(&format!("SELECT ARRAY(SELECT id, v AS w FROM e WHERE id < 4 {rest})")), expected, "{rest}");
        let all = format!("SELECT ARRAY(SELECT * FROM (SELECT id, v FROM e) WHERE id < 4 {})", rest.replace('w', "v"));
        assert_eq!(rows(&all), expected, "{all}");
    }
}

#[test]
fn each_random_call_in_the_text_has_its_own_values() {
    let mut script = Script::with_tables();
    script.execute("CREATE VIEW tagged AS SELECT UUID() AS u FROM e", &[]).unwrap();
    let count = |script: &Script, branch: &str| {
        let both = format!("SELECT COUNT(DISTINCT u) FROM (({branch}) UNION ALL ({branch}))");
        let plan = script.plan(&format!("WITH w AS (SELECT UUID() AS u FROM e) {both}")).unwrap();
        lines(&plan, Setup::restoring()).unwrap().remove(0)
    };
    for (branch, expected) in [
        ("SELECT UUID() AS u FROM e", "48"),
        ("SELECT u FROM (SELECT RAND() AS u FROM e) AS x WHERE u >= 0", "48"),
        ("SELECT MAX(UUID()) AS u FROM e GROUP BY k", "6"),
        ("SELECT UUID() AS u FROM e GROUP BY k", "6"),
        ("SELECT UUID() AS u FROM e ORDER BY id LIMIT 2", "4"),
        ("SELECT * FROM (VALUES (UUID())) AS x (u)", "2"),
        ("SELECT u FROM w", "24"),
        ("SELECT u, RAND() FROM tagged", "24"),
    ] {
        assert_eq!(count(&script, branch), expected, "{branch}");
    }
}

#[test]
fn small_forms_of_constants_and_aggregates_are_read() {
    let query = "SELECT LISTAGG(k, _UTF16'-') WITHIN GROUP (ORDER BY v DESC), MIN(ts) + INTERVAL -'1:03' HOUR TO MINUTE
        FROM e WHERE id < 5";
    let plan = Script::with_tables().plan(query).unwrap();
    assert_eq!(lines(&plan, Setup::batched()).unwrap(), ["b-b-c-a,2024-03-01 07:00:20.000"]);
}

#[test]
fn a_boolean_default_of_json_value_is_written_as_in_json() {
    let defaults =
        ["FALSE", "id = 1", "'X'", "NULL", "1.5"].map(|it| format!("JSON_VALUE(k, '$.a' DEFAULT {it} ON ERROR)"));
    let plan = Script::with_tables().plan(&format!("SELECT {} FROM e WHERE id = 1", defaults.join(", "))).unwrap();
    assert_eq!(lines(&plan, Setup::batched()).unwrap(), ["false,true,X,NULL,1.5"]);
}
