//! The acceptance cases in `../shared/streams`, whose results come from Apache Flink.
//!
//! `KEYSTEAD_SQL_CASES` and `KEYSTEAD_SQL_DATA` name other folders of cases and of their `${DATA}`;
//! `KEYSTEAD_SQL_CASE` picks the cases whose names start with it, and prints their plans.

use super::{Script, assert_none, explain, result_columns, run_at};
use keystead_sql_types::data::{Column, SqlType, json};
use keystead_stream::testing::Setup;
use keystead_stream::{Error, Result, Timestamp};
use serde_json::{Map, Value as Json};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Some cases expect their rows to lie in the past.
const NOW: Timestamp = Timestamp(1_800_000_000_000);

#[test]
fn the_small_cases_give_flinks_results() {
    check_cases("streams/cases", false, &[Setup::restoring(), Setup::batched()]);
}

#[test]
fn the_further_cases_give_flinks_results() {
    check_cases("streams/more-cases", false, &[Setup::restoring(), Setup::batched()]);
}

#[test]
#[ignore = "takes minutes in an unoptimised build"]
fn the_cases_on_real_data_give_flinks_results() {
    check_cases("streams/cases", true, &[Setup::batched()]);
}

fn check_cases(set: &str, reads_data: bool, setups: &[Setup]) {
    let shared = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../../shared");
    let folder = |variable, default| std::env::var_os(variable).map_or_else(|| shared.join(default), PathBuf::from);
    let (cases, data) = (folder("KEYSTEAD_SQL_CASES", set), folder("KEYSTEAD_SQL_DATA", "data"));
    if !keystead_testkit::require("shared", cases.is_dir()) {
        return;
    }
    let entries = cases.read_dir().unwrap();
    let mut cases: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path().canonicalize().unwrap()).collect();
    cases.sort();
    let (only, mut problems) = (std::env::var("KEYSTEAD_SQL_CASE").ok(), Vec::new());
    for case in cases {
        let name = case.file_name().unwrap().to_string_lossy();
        let job = std::fs::read_to_string(case.join("job.sql")).unwrap();
        if job.contains("${DATA}") != reads_data || only.as_ref().is_some_and(|only| !name.starts_with(only)) {
            continue;
        }
        let job = job.replace("${DATA}", &data.canonicalize().unwrap().to_string_lossy());
        let job = job.replace("${CASE}", &case.to_string_lossy());
        let checked = keystead_stream::engine::contain(|| check(&case, &job, setups, only.is_some()));
        eprintln!("{name}: {}", if checked.is_ok() { "ok" } else { "FAILED" });
        problems.extend(checked.err().map(|error| format!("{name}: {error}")));
    }
    assert_none(problems);
}

fn check(case: &Path, job: &str, setups: &[Setup], shows_plan: bool) -> Result<()> {
    let plan = Script::default().plan(job)?;
    if shows_plan {
        eprintln!("{}", explain(&plan));
    }
    let columns = result_columns(&plan);
    let read = |lines: &[u8]| -> Result<Vec<Json>> {
        let rows = serde_json::Deserializer::from_slice(lines).into_iter::<Map<String, Json>>();
        let mut rows = rows.map(|row| Ok(canonical(row?, columns))).collect::<Result<Vec<_>>>()?;
        if !job.contains("-- Row order matters.") {
            rows.sort_by_cached_key(sort_key);
        }
        Ok(rows)
    };
    let expected = read(&expected(case)?)?;
    for setup in setups {
        let mut lines = Vec::new();
        run_at(&plan, *setup, Some(NOW))?.iter().for_each(|row| json::write_object(&mut lines, row, columns));
        let actual = read(&lines)?;
        let same = actual.iter().zip(&expected).take_while(|(actual, expected)| is_close(actual, expected)).count();
        if same < actual.len().max(expected.len()) {
            let show = |rows: &[Json]| format!("{} of {} rows", rows.get(same).unwrap_or(&Json::Null), rows.len());
            return Err(Error::failed(format!(
                "row {same} is {}, expected {} ({setup:?})",
                show(&actual),
                show(&expected)
            )));
        }
    }
    Ok(())
}

fn expected(case: &Path) -> Result<Vec<u8>> {
    let packed = case.join("expected.jsonl.gz");
    if !packed.exists() {
        return Ok(std::fs::read(case.join("expected.jsonl"))?);
    }
    let output = Command::new("gzip").arg("-dc").arg(packed).output()?;
    assert!(output.status.success(), "gzip failed");
    Ok(output.stdout)
}

/// Decimals are compared by value.
fn canonical(mut row: Map<String, Json>, columns: &[Column]) -> Json {
    for column in columns.iter().filter(|column| matches!(column.ty, SqlType::Decimal(..))) {
        if let Some(Json::String(digits)) = row.get_mut(&column.name)
            && digits.contains('.')
        {
            *digits = digits.trim_end_matches('0').trim_end_matches('.').to_owned();
        }
    }
    row.sort_keys();
    Json::Object(row)
}

fn sort_key(row: &Json) -> (Vec<String>, Vec<String>) {
    let (doubles, exact): (Vec<&Json>, Vec<&Json>) =
        row.as_object().unwrap().values().partition(|value| value.is_f64());
    let rounded = doubles.iter().map(|value| format!("{:.6e}", value.as_f64().unwrap()));
    (exact.iter().map(ToString::to_string).collect(), rounded.collect())
}

fn is_close(actual: &Json, expected: &Json) -> bool {
    match (actual, expected) {
        (Json::Object(a), Json::Object(b)) => {
            a.keys().eq(b.keys()) && a.values().zip(b.values()).all(|(a, b)| is_close(a, b))
        }
        _ if actual.is_f64() || expected.is_f64() => {
            actual.as_f64().zip(expected.as_f64()).is_some_and(|(a, b)| (a - b).abs() <= 1e-9 * a.abs().max(b.abs()))
        }
        _ => actual == expected,
    }
}
