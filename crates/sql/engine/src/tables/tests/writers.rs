//! Several inserts into one map without a primary key.

use super::{changelog, insert, plan_with, start};
use crate::dataflow;
use crate::tables::CONNECTORS;
use keystead_sql_planner::Settings;
use keystead_sql_streaming::evolution::{self, Options};
use keystead_sql_streaming::plan::{Op, Plan};
use keystead_sql_types::functions::Functions;
use keystead_stream::testing::{Harness, Setup};
use serde_json::Value as Json;
use std::sync::Arc;

/// `a` deletes its row 1 in the end, and `b` its row 2.
fn script(tables: &[&str]) -> String {
    let inserts: String = tables.iter().map(|table| format!("INSERT INTO m SELECT * FROM {table};")).collect();
    format!(
        "{} {} CREATE TABLE m (v INT) WITH ('connector' = 'keystead'); EXECUTE STATEMENT SET BEGIN {inserts} END",
        changelog("a", "v INT", "+I,1; +I,2; +I,3; -D,1"),
        changelog("b", "v INT", "+I,1; +I,2; +I,3; -D,2")
    )
}

fn values(harness: &mut Harness) -> Vec<i64> {
    let mut values = Vec::from_iter(harness.map::<String, Json>("m").unwrap().values().flat_map(|it| it["v"].as_i64()));
    values.sort_unstable();
    values
}

#[test]
fn the_inserts_of_a_statement_set_keep_their_equal_rows() {
    assert_eq!(values(&mut insert(&script(&["a", "b"]))), [1, 2, 3, 3]);
}

fn seeded(seed: u64) -> Settings {
    let mut settings = Settings::default();
    settings.writers.seed = seed;
    settings
}

/// Without a seed, a stored plan whose inserts have no ids.
fn saved_plan(tables: &[&str], seed: Option<u64>) -> Plan {
    let mut plan = plan_with(&script(tables), seeded(seed.unwrap_or_default())).unwrap();
    for node in &mut plan.nodes {
        if let (Op::Insert(table), None) = (&mut node.op, seed) {
            table.options.remove("sink.writer-id").unwrap();
        }
    }
    plan
}

#[test]
fn two_jobs_write_equal_rows_under_different_keys() {
    let [old, one, two] = [None, Some(1), Some(2)].map(|seed| {
        let mut harness = start(&saved_plan(&["a"], seed), Setup::batched()).unwrap();
        harness.run_to_end().unwrap();
        harness.map::<String, Json>("m").unwrap().into_keys().next().unwrap()
    });
    assert_eq!(old, format!("{{{}}}-1", &old[1..33]));
    assert!(one != two && [&one, &two].iter().all(|key| key.starts_with(&format!("{old}-"))), "{one} {two}");
}

#[test]
fn deletes_find_their_rows_after_inserts_are_added_or_reordered() {
    for (seed, before) in [(Some(1), &["a", "b"][..]), (Some(1), &["a"]), (None, &["a"])] {
        let (saved, functions) = (saved_plan(before, seed), Functions::new());
        let mut harness = start(&saved, Setup::batched()).unwrap();
        before.iter().for_each(|table| assert_eq!(harness.read(&format!("scan-{table}"), 3).unwrap(), 3));
        let (metadata, mut settings) = (harness.savepoint().unwrap().0, seeded(2));
        settings.follow(&saved);
        let mut plan = plan_with(&script(&["b", "a"]), settings.clone()).unwrap();
        settings
            .writers
            .match_state(&mut plan, (&metadata, &saved), Options::default(), &functions, CONNECTORS)
            .unwrap();
        let mut dataflow = dataflow::build(&plan, &functions).unwrap();
        dataflow.set_mapper(Arc::new(move |metadata, may_drop| {
            let (report, mapping) =
                evolution::compare((metadata, &saved), &plan, Options::default(), &functions, CONNECTORS)?;
            report.check(may_drop).map(|()| mapping)
        }));
        let mut harness = harness.continue_with(dataflow, Setup::batched(), false).unwrap();
        harness.run_to_end().unwrap();
        assert_eq!(values(&mut harness), [1, 2, 3, 3], "{seed:?} {before:?}");
    }
}
