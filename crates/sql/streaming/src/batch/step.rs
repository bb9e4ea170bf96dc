//! The part of a query that runs beside the data: it decodes entries, filters them, and projects or aggregates them.

use crate::data::arrow::to_batch;
use crate::data::codec::{put_value, read_row};
use crate::data::{Column, Row, SqlType, Value};
use crate::expr::{Expr, RowEvaluator};
use crate::functions::Functions;
use crate::tables::{MapFormat, Table};
use arrow::array::RecordBatch;
use keystead_stream::engine::MapCodec;
use keystead_stream::{Error, ErrorKind, Result};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;

pub const FORMAT: u32 = 1;
/// A step ends at this many entries or bytes of output, so that it takes a fraction of a second and little memory.
const MAX_ENTRIES: usize = 20_000;
const MAX_BYTES: usize = 1 << 20;
const BATCH_ROWS: usize = 1_024;

/// What the steps of one scan do. Expressions refer to the table's columns.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Fragment {
    pub format: u32,
    pub table: Table,
    pub filters: Vec<Expr>,
    /// The output's columns; with `aggregates`, the grouping columns in front of those.
    pub columns: Vec<Expr>,
    pub aggregates: Option<Vec<(Fold, Expr)>>,
    /// The query needs no more rows than this.
    pub limit: Option<usize>,
}

/// A partial aggregate. All skip `NULL`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Fold {
    Count,
    /// Integers are summed as decimals, so that only the final result can overflow.
    Sum,
    Min,
    Max,
}

impl Fold {
    fn add(self, state: &mut Value, value: Value) -> Result<()> {
        let overflow = || Error::failed("a sum overflows DECIMAL(38)").with_remedy("cast the values to DOUBLE");
        *state = match (self, &*state, value) {
            (_, _, Value::Null) => return Ok(()),
            (Fold::Count, count, _) => Value::Int(count.as_int().unwrap_or(0) + 1),
            (Fold::Sum, _, Value::Int(number)) => return self.add(state, Value::Decimal(number.into())),
            (Fold::Sum, Value::Decimal(a), Value::Decimal(b)) => Value::Decimal(a.checked_add(b).ok_or_else(overflow)?),
            (Fold::Sum, Value::Float(a), Value::Float(b)) => Value::Float(a + b),
            (_, Value::Null, value) => value,
            (Fold::Min, least, value) if value < *least => value,
            (Fold::Max, greatest, value) if value > *greatest => value,
            _ => return Ok(()),
        };
        Ok(())
    }
}

/// Turns some of a partition's entries into rows.
pub struct Step {
    format: MapFormat,
    filters: Vec<RowEvaluator>,
    columns: Vec<RowEvaluator>,
    aggregates: Option<Vec<(Fold, RowEvaluator)>>,
    limit: usize,
    groups: HashMap<Row, Row, foldhash::fast::RandomState>,
    /// The rows so far; with aggregates, the groups' keys, which only measure the output's size.
    output: Vec<u8>,
    entries: usize,
    rows: usize,
    row: Row,
}

impl Step {
    /// A step of the fragment that the coordinating peer sent.
    pub fn decode(fragment: &[u8], functions: &Functions) -> Result<Step> {
        let fragment = serde_json::from_slice(fragment).ok().filter(|fragment: &Fragment| fragment.format == FORMAT);
        let unknown = || {
            Error::new(ErrorKind::Invalid, "a peer cannot read the query")
                .with_remedy("run the same release on every peer")
        };
        Step::new(&fragment.ok_or_else(unknown)?, functions)
    }

    pub fn new(fragment: &Fragment, functions: &Functions) -> Result<Step> {
        let types: Vec<SqlType> = fragment.table.physical().iter().map(|column| column.ty.clone()).collect();
        let compile = |expr: &Expr| RowEvaluator::new(expr, &types, functions);
        let aggregates = |all: &Vec<(Fold, Expr)>| {
            all.iter().map(|(fold, argument)| Ok((*fold, compile(argument)?))).collect::<Result<Vec<_>>>()
        };
        Ok(Step {
            format: MapFormat::new(&fragment.table)?,
            filters: fragment.filters.iter().map(compile).collect::<Result<_>>()?,
            columns: fragment.columns.iter().map(compile).collect::<Result<_>>()?,
            aggregates: fragment.aggregates.as_ref().map(aggregates).transpose()?,
            limit: fragment.limit.unwrap_or(usize::MAX).max(1),
            groups: HashMap::default(),
            output: Vec::new(),
            entries: 0,
            rows: 0,
            row: Row::new(),
        })
    }

    /// The map to read.
    pub fn map(&self) -> &str {
        self.format.map()
    }

    /// Takes one entry.
    pub fn add(&mut self, key: &[u8], codec: MapCodec, value: &[u8]) -> Result<()> {
        self.entries += 1;
        self.row.clear();
        self.format.read(key, codec, value, &mut self.row).map_err(|error| {
            let remedy =
                "correct the entry, or declare other types with CREATE TABLE ... WITH ('connector' = 'keystead')";
            error.with_remedy(remedy)
        })?;
        for filter in &self.filters {
            if !filter.test(&self.row)? {
                return Ok(());
            }
        }
        let columns = RowEvaluator::eval_all(&self.columns, &self.row)?;
        crate::budget::fits_one_value(self.output.len())?;
        let Some(aggregates) = &self.aggregates else {
            self.rows += 1;
            put_value(&mut self.output, &Value::List(columns));
            return Ok(());
        };
        let states = self.groups.entry(columns).or_insert_with_key(|key| {
            key.iter().for_each(|value| put_value(&mut self.output, value));
            vec![Value::Null; aggregates.len()]
        });
        for ((fold, argument), state) in aggregates.iter().zip(states) {
            let value = argument.eval(&self.row)?;
            if matches!(value, Value::Text(_) | Value::Bytes(_)) && state.is_null() && *fold != Fold::Count {
                put_value(&mut self.output, &value);
                crate::budget::fits_one_value(self.output.len())?;
            }
            fold.add(state, value)?;
        }
        Ok(())
    }

    /// Whether the next page of entries belongs to another step.
    pub fn is_full(&self) -> bool {
        self.entries >= MAX_ENTRIES || self.output.len() >= MAX_BYTES || self.rows >= self.limit
    }

    /// The encoded rows.
    pub fn finish(mut self) -> Vec<u8> {
        if self.aggregates.is_some() {
            self.output.clear();
            for (mut row, states) in self.groups {
                row.extend(states);
                put_value(&mut self.output, &Value::List(row));
            }
        }
        self.output
    }
}

/// Decodes a step's output, which has these columns.
pub fn batches(output: &[u8], columns: &[Column]) -> Result<Vec<Result<RecordBatch>>> {
    Ok(rows(output)?.chunks(BATCH_ROWS).map(|rows| to_batch(columns, rows)).collect())
}

fn rows(output: &[u8]) -> Result<Vec<Row>> {
    let mut lists = Vec::new();
    read_row(output, &mut lists)?;
    let damaged = || Error::new(ErrorKind::Fatal, "a partition's result is damaged");
    lists.into_iter().map(|list| if let Value::List(row) = list { Ok(row) } else { Err(damaged()) }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fragment_and_its_output_have_golden_bytes() {
        let fragment = r#"{"format":1,"table":{"name":"m","columns":[{"name":"k","ty":"string","nullable":false},
            {"name":"n","ty":"big_int","nullable":true}],"metadata":[],"primary_key":[0],"options":{"connector":"keystead"}},
            "filters":[[{"column":1},{"literal":[{"int":9},"big_int"]},{"call":["<",2,"boolean"]}]],"columns":[],
            "aggregates":[["count",[{"column":1}]],["sum",[{"column":1}]],["min",[{"column":0}]],["max",[{"column":1}]]],
            "limit":null}"#;
        let mut step = Step::decode(fragment.as_bytes(), &Functions::default()).expect("decodes");
        for (key, value) in [("b", r#"{"n":1}"#), ("a", r#"{"n":9}"#), ("c", r#"{"n":2}"#), ("d", "{}")] {
            step.add(key.as_bytes(), MapCodec::Json, value.as_bytes()).expect("read");
        }
        let output = step.finish();
        assert_eq!(output, b"\x08\x04\x03\x04\x05\x06\x00\x06\x01b\x03\x04");
        assert_eq!(
            rows(&output),
            Ok(vec![vec![Value::Int(2), Value::Decimal(3), Value::Text("b".into()), Value::Int(2)]])
        );
    }
}
