//! Tests of expressions: Flink's answers, the two evaluators, and embedders' functions.

mod batch;

use super::from_datafusion;
use crate::catalog::Catalog;
use crate::functions::install;
use crate::tests::run;
use crate::{Settings, Tables};
use datafusion::arrow::buffer::BooleanBuffer;
use datafusion::common::DFSchema;
use datafusion::execution::{SessionState, SessionStateBuilder};
use keystead_sql_streaming::dataflow::testing;
use keystead_sql_streaming::tables::Connectors;
use keystead_sql_syntax::{self as syntax, Statement};
use keystead_sql_types::data::arrow::to_values;
use keystead_sql_types::data::text::to_text;
use keystead_sql_types::data::{SqlType, Value};
use keystead_sql_types::expr::{Expr, RowEvaluator};
use keystead_sql_types::functions::Functions;
use keystead_stream::testing::Setup;
use keystead_stream::{ErrorKind, Result, Timestamp};
use std::collections::BTreeMap;

type Typed = (Value, SqlType);

fn shown(result: Result<Typed>) -> String {
    match result {
        Ok((Value::Null, ty)) => format!("{ty} => NULL"),
        Ok((value, ty)) => format!("{ty} => '{}'", to_text(&value, &ty).replace('\n', "\\n")),
        Err(error) => format!("error: {error}"),
    }
}

/// Plans and runs a query of one row, in which DataFusion folds the constants.
fn in_pipeline(query: &str, functions: &Functions) -> Result<Typed> {
    let statement = syntax::parse(query)?.remove(0);
    let plan =
        crate::plan(&statement, &Catalog::default(), &Settings::default(), functions, &[], Connectors::default())?;
    let mut rows = testing::apply(run(&plan, functions, Setup::batched())?);
    Ok((rows.remove(0).remove(0), plan.nodes.last().unwrap().columns[0].ty.clone()))
}

/// Evaluates the expression as it is written, with both evaluators.
fn unfolded(query: &str, state: &SessionState, functions: &Functions) -> Result<Typed> {
    let Statement::Query(query) = &syntax::parse(query)?[0] else { panic!("{query} is not a query") };
    let plan = crate::logical(query, &Catalog::default(), state, &Tables::new(), Some(&[]))?;
    let expr = from_datafusion(&plan.expressions()[0], &DFSchema::empty(), functions)?;
    let evaluator = RowEvaluator::new(&expr, &[], functions)?;
    let batch = evaluator.eval_batch(&[], &BooleanBuffer::new_set(2)).and_then(|array| to_values(&array));
    assert_eq!(batch.ok(), evaluator.eval(&[]).ok().map(|value| vec![value; 2]), "{expr:?}");
    Ok((evaluator.eval(&[])?, expr.ty(&[])))
}

fn session(functions: &Functions) -> SessionState {
    install(functions, SessionStateBuilder::new().with_default_features()).build()
}

#[test]
fn expressions_give_what_flink_gives_whether_folded_or_not() {
    let lines = [
        include_str!("flink.txt"),
        include_str!("flink_edges.txt"),
        include_str!("flink_functions.txt"),
        include_str!("differences.txt"),
    ]
    .into_iter()
    .flat_map(str::lines);
    let cases: BTreeMap<&str, &str> =
        lines.filter(|line| !line.starts_with("--")).filter_map(|line| line.split_once(" => ")).collect();
    assert!(cases.len() > 400);
    let functions = Functions::new();
    let (state, mut wrong) = (session(&functions), Vec::new());
    for (expr, expected) in cases {
        let query = format!("SELECT {expr} AS x");
        let answers = [shown(in_pipeline(&query, &functions)), shown(unfolded(&query, &state, &functions))];
        if answers.iter().any(|answer| answer.split(": ").next() != Some(expected) && answer != expected) {
            wrong.push(format!("{expr}\n    expected {expected}, got {answers:?}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn embedders_functions_are_typed_checked_and_contained() {
    let mut functions = Functions::new();
    let half = |arguments: &[Value]| match arguments {
        [Value::Int(13)] => panic!("unlucky"),
        [Value::Int(number)] => Ok(Value::Int(number / 2)),
        _ => Ok(Value::Text("not a number".into())),
    };
    functions.register_scalar("Half", &[SqlType::BigInt], SqlType::Int, half).unwrap();
    let answer = |call: &str| shown(in_pipeline(&format!("SELECT {call} FROM (VALUES (9)) AS t(n)"), &functions));
    assert_eq!(answer("HALF(n) + 1"), "INT => '5'");
    assert!(answer("date_trunc('Month', TO_TIMESTAMP_LTZ(n * 1000000, 0))").contains("'1970-04-01 00:00:00"));
    for (call, error) in [
        ("half(n + 4)", "unlucky"),
        ("half(NULLIF(n, 9))", "does not fit INT"),
        ("half(n * 3000000000)", "does not fit INT"),
        ("half(n + 0.5)", "HALF cannot be applied to (DECIMAL(12, 1))"),
        ("date_trunc('week', TO_TIMESTAMP_LTZ(n, 0))", "DATE_TRUNC is not supported"),
    ] {
        assert!(answer(call).contains(error), "{call}: {}", answer(call));
    }
    for name in ["half", "upper", "SUM", "cast", "", "a b"] {
        assert_eq!(functions.register_scalar(name, &[], SqlType::Int, half).unwrap_err().kind(), ErrorKind::Invalid);
    }
    assert!(functions.names().contains(&"half".to_owned()));
}

#[test]
fn the_clock_of_a_batch_query_stands_still() {
    let functions = Functions::new().at(Timestamp(86_400_123));
    let answer = |expr: &str| shown(unfolded(&format!("SELECT {expr}"), &session(&functions), &functions));
    assert_eq!(answer("CURRENT_TIMESTAMP"), "TIMESTAMP(3) => '1970-01-02 00:00:00.123'");
    assert_eq!(answer("CURRENT_DATE"), "DATE => '1970-01-02'");
    assert_eq!(answer("UNIX_TIMESTAMP()"), "BIGINT => '86400'");
}

#[test]
fn deep_expressions_are_stored_and_damaged_ones_refused() {
    let deep =
        (0..200).fold(Expr::Column(0), |sum, _| Expr::Call("+".into(), vec![sum, Expr::Column(1)], SqlType::Int));
    assert_eq!(serde_json::from_str::<Expr>(&serde_json::to_string(&deep).unwrap()).unwrap(), deep);
    for damaged in ["[]", r#"[{"column":0},{"column":0}]"#, r#"[{"call":["+",2,"int"]}]"#] {
        assert!(serde_json::from_str::<Expr>(damaged).is_err(), "{damaged}");
    }
}

#[test]
fn the_manual_names_every_scalar_function() {
    let page =
        |name| std::fs::read_to_string(format!("{}/../../../docs/{name}.md", env!("CARGO_MANIFEST_DIR"))).unwrap();
    let manual = ["SQL-FUNCTIONS", "SQL-JSON"].map(page).concat();
    let words: Vec<&str> = manual.split(|letter: char| !letter.is_alphanumeric() && letter != '_').collect();
    let mut missing = Functions::new().names();
    missing.retain(|name| Functions::new().has_scalar(name) && !words.contains(&name.to_uppercase().as_str()));
    assert_eq!(missing, Vec::<String>::new());
}
