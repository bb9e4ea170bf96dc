//! Tests of the functions that only batch queries have.

use super::{session, unfolded};
use crate::Tables;
use crate::catalog::Catalog;
use datafusion::execution::SessionState;
use datafusion::physical_plan::collect;
use keystead_sql_syntax::{self as syntax, Statement};
use keystead_sql_types::data::SqlType;
use keystead_sql_types::data::arrow::to_values;
use keystead_sql_types::data::text::to_text;
use keystead_sql_types::functions::Functions;
use keystead_stream::{Result, Timestamp};

async fn first_column(query: &str, state: &SessionState) -> Result<Vec<String>> {
    let Statement::Query(query) = &syntax::parse(query)?[0] else { panic!("{query} is not a query") };
    let plan = crate::logical(query, &Catalog::default(), state, &Tables::new(), Some(&[]))?;
    let batches = collect(state.create_physical_plan(&plan).await?, state.task_ctx()).await?;
    let column = batches[0].column(0);
    let ty = SqlType::from_arrow(column.data_type())?;
    Ok(to_values(column)?.iter().map(|value| to_text(value, &ty)).collect())
}

#[tokio::test]
async fn functions_of_postgresql_give_what_it_gives() {
    let state = session(&Functions::new().at(Timestamp(0)));
    for line in include_str!("postgres.txt").lines().filter(|line| !line.starts_with("--")) {
        let (expr, expected) = line.split_once(" => ").unwrap();
        let answer = first_column(&format!("SELECT {expr}"), &state).await;
        assert_eq!(answer.as_ref().map_or("error", |rows| &rows[0]), expected, "{expr}: {answer:?}");
    }
    let mixed = "SELECT to_char(DATE '2024-03-05', p) FROM (VALUES ('MM'), ('%d'), (NULL), ('YY')) AS t(p)";
    assert_eq!(first_column(mixed, &state).await.unwrap(), ["03", "05", "NULL", "24"]);
}

#[test]
fn what_would_change_its_meaning_is_not_sent_to_partitions() {
    let functions = Functions::new().at(Timestamp(0));
    let state = session(&functions);
    let converted = |expr: &str| unfolded(&format!("SELECT {expr}"), &state, &functions);
    for expr in ["'a' ~ 'a'", "list_position(ARRAY[1], 2)", "NOW() AT TIME ZONE 'Europe/Berlin'"] {
        let error = converted(expr).unwrap_err().to_string();
        assert!(error.contains("is not supported"), "{expr}: {error}");
    }
    converted("array_position(ARRAY[1], 2)").unwrap();
}

#[tokio::test]
async fn collecting_aggregates_run_in_batch_queries() {
    let state = session(&Functions::new().at(Timestamp(0)));
    for (call, expected) in [
        ("COLLECT(v)", "{1=1, 3=2}"),
        ("COLLECT(v) FILTER (WHERE v > 5)", "{}"),
        ("PERCENTILE(DISTINCT v, ARRAY[0.5, 0])", "[2.0, 1.0]"),
        ("PERCENTILE(v, 0.5) OVER (ORDER BY s ROWS 1 PRECEDING)", "1.0 2.0 3.0 3.0"),
        ("JSON_ARRAYAGG(v ORDER BY s DESC NULL ON NULL)", "[3,null,3,1]"),
        ("JSON_OBJECTAGG(s VALUE v ABSENT ON NULL)", r#"{"a":1,"b":3,"d":3}"#),
        ("LISTAGG(s ORDER BY s)", "a,b,c,d"),
    ] {
        let query = format!("SELECT {call} FROM (VALUES ('b', 3), ('a', 1), ('c', NULL), ('d', 3)) AS t (s, v)");
        assert_eq!(first_column(&query, &state).await.unwrap().join(" "), expected, "{call}");
    }
}

#[tokio::test]
async fn a_seeded_sequence_goes_on_from_batch_to_batch() {
    let query = "SELECT COUNT(DISTINCT r) FROM (SELECT RAND(1) AS r FROM UNNEST(SPLIT(REPEAT('a', 100), '')) AS a (x),
        UNNEST(SPLIT(REPEAT('b', 90), '')) AS b (y))";
    assert_eq!(first_column(query, &session(&Functions::new().at(Timestamp(0)))).await.unwrap(), ["9000"]);
}
