//! Plans without a fingerprint. Today's plan of one statement stands in for an earlier release's plan of another.

use super::jobs::{Legacy, awaits_review, with_verdict};
use super::review::{agree, settings_of};
use crate::session::fingerprint::Job;
use crate::session::job::{self, SavedPlan};
use crate::session::tests::{Script, plan, plan_with};
use crate::tables::CONNECTORS;
use keystead_sql_planner as planner;
use keystead_sql_streaming::plan::Plan;
use keystead_sql_syntax::Statement;
use keystead_sql_types::functions::Functions;
use serde_json::{Value as Json, json};

const TABLES: &str = "
    CREATE TABLE t (k INT, v INT, f DOUBLE, ts TIMESTAMP(3), twice AS v * 2, pt AS PROCTIME(), WATERMARK FOR ts AS ts)
      WITH ('connector' = 'datagen');
    CREATE TABLE o (s STRING) WITH ('connector' = 'blackhole');
    CREATE VIEW large AS SELECT * FROM t WHERE v > 5;";

fn insert(query: &str) -> String {
    format!("{TABLES} INSERT INTO o SELECT CAST(x AS STRING) FROM ({query})")
}

/// The arguments with which 0.1.1 would have stored a plan.
fn released(plan: Plan) -> Json {
    job::arguments(&Plan { format: 1, ..plan }, None).unwrap()
}

fn refusal(arguments: &Json) -> Option<String> {
    job::factory(Functions::default())(arguments).unwrap().refusal.map(|error| error.cause().to_owned())
}

#[test]
fn a_plan_of_the_faulty_planner_runs_only_when_its_statement_has_confirmed_it() {
    // A filter that the planner left out would give this plan too.
    let query = "SELECT v AS x FROM t";
    let plan = plan(&insert(query), None);
    assert_eq!(refusal(&job::arguments(&plan, None).unwrap()), None);

    let mut arguments = released(plan);
    assert!(refusal(&arguments).is_some_and(|cause| cause.contains("has not been compared")));
    assert_eq!(refusal(&with_verdict(&arguments, true)), None);
    assert!(refusal(&with_verdict(&arguments, false)).is_some_and(|cause| cause.contains("another one today")));
    // So 0.1.2 stored a plan that it had kept for the sake of the state.
    arguments[job::STATEMENT] = query.into();
    assert!(refusal(&arguments).is_some_and(|cause| cause.contains("another one today")));
}

#[test]
fn a_view_is_reviewed_once() {
    let arguments = released(plan(&format!("{TABLES} CREATE MATERIALIZED VIEW m AS SELECT v FROM t"), None));
    assert!(awaits_review("view-m", &arguments));
    assert!(!awaits_review("m", &arguments));
    assert!(!awaits_review("view-m", &with_verdict(&arguments, true)));
    assert!(!awaits_review("view-m", &with_verdict(&arguments, false)));
    assert!(!awaits_review("view-m", &json!({ job::FINGERPRINT: "0" })));
}

/// Whether the script `now` keeps the plan of the script `planned`, which 0.1.2 has stored with the statement of `now`.
fn keeps_plan(planned: &str, now: &str, is_corrected: bool) -> bool {
    let Script { statement, catalog, settings } = Script::parse(now);
    let mut arguments = released(plan(planned, None));
    arguments[job::STATEMENT] = job::text_of(&statement).into();
    if is_corrected {
        arguments = with_verdict(&arguments, true);
    }
    let SavedPlan { plan: saved, legacy, .. } = SavedPlan::read(&arguments).unwrap();
    let job = Job::new(&statement, &[], &catalog, &Functions::default()).unwrap();
    legacy.is_some_and(|legacy: Legacy| legacy.is_plan_of(&saved, &job, &settings, &plan(now, Some(&saved))))
}

#[test]
fn a_corrected_plan_is_kept_whatever_the_optimizer_did_if_its_text_and_tables_are_the_same() {
    let query = "SELECT SUM(twice) OVER (PARTITION BY k ORDER BY ts) AS x FROM t WHERE v > 1";
    let planned = insert(&query.replace("v > 1", "v >= 2"));
    let now = insert(query);
    assert!(keeps_plan(&planned, &now, true));
    assert!(!keeps_plan(&planned, &now, false));
    for (from, to) in [
        ("v * 2", "v * 3"),
        ("ts AS ts", "ts AS ts - INTERVAL '1' SECOND"),
        ("'datagen'", "'datagen', 'rows-per-second' = '5'"),
        ("INSERT", "SET 'table.exec.source.idle-timeout' = '1 s'; INSERT"),
        ("INSERT", "SET 'table.local-time-zone' = 'Europe/Berlin'; INSERT"),
    ] {
        assert!(!keeps_plan(&planned, &now.replace(from, to), true), "{to}");
    }
}

#[test]
fn a_plan_over_a_view_is_kept_only_if_it_computes_the_same() {
    let now = insert("SELECT SUM(v) AS x FROM large WHERE k IN (1, 2) GROUP BY k");
    let planned = insert("SELECT SUM(v) AS x FROM t WHERE (k = 1 OR k = 2) AND v > 5 GROUP BY k");
    assert!(keeps_plan(&planned, &now, true));
    assert!(!keeps_plan(&planned, &now.replace("v > 5", "v > 6"), true));
}

#[test]
fn an_insert_with_its_saved_text_is_unchanged_beside_a_new_one() {
    let kept = "INSERT INTO o SELECT CAST(SUM(v) AS STRING) FROM t WHERE v > 1 GROUP BY k";
    let saved = plan(&format!("{TABLES} {}", kept.replace("v > 1", "v >= 2")), None);
    let legacy = Legacy::Corrected { statement: job::text_of(&Script::parse(&format!("{TABLES} {kept}")).statement) };
    for (second, is_unchanged) in [(kept.to_owned(), true), (kept.replace("v > 1", "v > 2"), false)] {
        let added = "INSERT INTO o SELECT CAST(f AS STRING) FROM t";
        let script = format!("{TABLES} EXECUTE STATEMENT SET BEGIN {added}; {second}; END");
        let Script { statement, catalog, settings } = Script::parse(&script);
        let functions = Functions::default();
        let job = Job::new(&statement, &[], &catalog, &functions).unwrap();
        let plan_alone =
            |insert: &Statement| planner::plan(insert, &catalog, &settings, &functions, &[], CONNECTORS).ok();
        let fresh = plan(&script, Some(&saved));
        let expected = Vec::from_iter(is_unchanged.then_some((saved.nodes.len() - 1, fresh.nodes.len() - 1)));
        assert_eq!(legacy.unchanged_inserts(&saved, &job, &settings, &fresh, &plan_alone), expected, "{second}");
    }
}

#[test]
fn a_changed_computed_column_of_a_lookup_table_is_a_change() {
    let prices = "CREATE TABLE prices (k INT PRIMARY KEY NOT ENFORCED, net INT, gross AS net * 19)
        WITH ('connector' = 'keystead');";
    let query = "SELECT gross AS x FROM t JOIN prices FOR SYSTEM_TIME AS OF t.pt ON prices.k = t.k";
    let planned = format!("{prices} {}", insert(query));
    assert!(keeps_plan(&planned, &planned, true));
    assert!(!keeps_plan(&planned, &planned.replace("net * 19", "net * 21"), true));
}

#[test]
fn a_view_is_confirmed_only_by_a_definition_that_computes_the_same() {
    let query = "SELECT SUM(twice) OVER (PARTITION BY k ORDER BY ts) AS x FROM large WHERE k IN (1, 2)";
    let now = format!("{TABLES} CREATE MATERIALIZED VIEW m AS {query}");
    for (from, to, expected) in [
        ("k IN (1, 2)", "(k = 1 OR k = 2)", true),
        ("CREATE MATERIALIZED", "SET 'table.exec.source.idle-timeout' = '1 min'; CREATE MATERIALIZED", true),
        ("(1, 2)", "(1, 3)", false),
        ("v > 5", "v > 6", false),
        ("v * 2", "v * 3", false),
        ("ts AS ts", "ts AS ts - INTERVAL '1' SECOND", false),
    ] {
        let saved = plan(&now.replace(from, to), None);
        let Script { statement, catalog, .. } = Script::parse(&now);
        let settings = settings_of(&saved, &catalog).unwrap();
        let fresh = plan_with(&Script { statement, catalog, settings });
        assert_eq!(agree(&saved, &fresh), expected, "{to}");
    }
}

#[test]
fn a_plan_that_another_statement_has_confirmed_does_not_pass_for_that_of_its_stored_text() {
    let now = insert("SELECT SUM(v) AS x FROM t WHERE v > 1 GROUP BY k");
    let Script { statement, catalog, settings } = Script::parse(&now);
    let mut arguments = released(plan(&now.replace("WHERE v > 1", ""), None));
    arguments[job::STATEMENT] = job::text_of(&statement).into();
    let confirmed = SavedPlan::read(&arguments).unwrap().legacy.unwrap().confirm(&arguments).unwrap();

    let SavedPlan { plan: saved, legacy, .. } = SavedPlan::read(&confirmed).unwrap();
    let job = Job::new(&statement, &[], &catalog, &Functions::default()).unwrap();
    assert!(!legacy.unwrap().is_plan_of(&saved, &job, &settings, &plan(&now, Some(&saved))));
}
