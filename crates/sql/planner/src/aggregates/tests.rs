//! Tests of the aggregate functions in batch queries.

use super::{declarations, declare};
use datafusion::datasource::MemTable;
use datafusion::prelude::{SessionConfig, SessionContext};
use keystead_sql_types::data::{Column, Row, SqlType, Value, arrow, text};
use keystead_sql_types::functions::AggregateFunction;
use keystead_stream::Result;
use std::sync::Arc;

struct Product;

impl AggregateFunction for Product {
    fn initial(&self) -> Value {
        Value::Int(1)
    }

    fn add(&self, state: &mut Value, arguments: &[Value]) -> Result<()> {
        self.merge(state, &arguments[0])
    }

    fn merge(&self, state: &mut Value, other: &Value) -> Result<()> {
        *state = Value::Int(state.as_int().unwrap() * other.as_int().unwrap_or(1));
        Ok(())
    }

    fn result(&self, state: &Value) -> Result<Value> {
        Ok(state.clone())
    }
}

/// The rows of a batch query over two partitions, as text.
async fn query(sql: &str) -> Result<Vec<String>> {
    let session = SessionContext::new_with_config(SessionConfig::new().with_target_partitions(2));
    let product = declare("product", &[SqlType::BigInt], SqlType::BigInt, Arc::new(Product));
    declarations().into_iter().chain([product]).for_each(|function| session.register_udaf((*function).clone()));
    let columns = [Column::new("k", SqlType::Int), Column::new("v", SqlType::TinyInt)];
    let part = |texts: &str| {
        let values = texts.split_whitespace().map(|word| word.parse().map_or(Value::Null, Value::Int));
        let rows: Vec<Row> = values.collect::<Vec<_>>().chunks(2).map(<[Value]>::to_vec).collect();
        vec![arrow::to_batch(&columns, &rows).unwrap()]
    };
    let table = MemTable::try_new(arrow::schema(&columns), vec![part("1 2 1 NULL 2 100"), part("1 2 1 7 3 100")])?;
    session.register_table("t", Arc::new(table))?;
    let mut lines = Vec::new();
    for batch in session.sql(sql).await?.collect().await? {
        let columns = arrow::columns(&batch.schema())?;
        for row in arrow::to_rows(&batch)? {
            let cells: Vec<String> =
                row.iter().zip(&columns).map(|(value, column)| text::to_text(value, &column.ty)).collect();
            lines.push(cells.join(" "));
        }
    }
    Ok(lines)
}

#[tokio::test]
async fn batch_queries_use_the_same_functions() {
    let calls = "avg(v), sum(DISTINCT v), sum(v) FILTER (WHERE v > 2), variance(v), product(v)";
    let grouped = query(&format!("SELECT {calls} FROM t GROUP BY k ORDER BY k")).await.unwrap();
    assert_eq!(grouped, ["3 9 7 8 28", "100 100 100 NULL 100", "100 100 100 NULL 100"]);
    assert_eq!(query(&format!("SELECT {calls} FROM t WHERE k = 1")).await.unwrap(), ["3 9 7 8 28"]);
    let sliding = "SELECT avg(v) OVER (ORDER BY v ROWS 1 PRECEDING) AS m FROM t WHERE v IS NOT NULL ORDER BY m";
    assert_eq!(query(sliding).await.unwrap(), ["2", "2", "4", "53", "100"]);
    for (sql, cause) in [
        ("SELECT sum(v) FROM t", "SUM overflows TINYINT"),
        ("SELECT first_value(v ORDER BY k) FROM t", "ORDER BY inside FIRST_VALUE is not supported"),
        ("SELECT product(k, v) FROM t", "PRODUCT takes (BIGINT)"),
    ] {
        let error = query(sql).await.unwrap_err();
        assert!(error.cause().contains(cause), "{error}");
    }
}
