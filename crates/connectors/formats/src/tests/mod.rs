//! Tests on what Confluent's Python clients and `fastavro` have written, which `data/clients.py` makes again.

mod avro;
mod files;
mod protobuf;
mod registry;

use crate::SchemaRegistry;
use crate::rows::RowFormat;
use keystead_sql_types::data::text::to_text;
use keystead_sql_types::data::{Column, SqlType, Value};
use keystead_stream::{ErrorKind, Result};
use keystead_testkit::{HttpRequest, http_response, serve_http};
use std::sync::Arc;

const DATA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/tests/data");

fn golden() -> serde_json::Value {
    serde_json::from_str(include_str!("data/golden.json")).unwrap()
}

fn message(sample: &str, at: usize) -> Vec<u8> {
    hex::decode(golden()["messages"][sample][at].as_str().unwrap()).unwrap()
}

/// The text of a message's schema.
fn schema_of(message: &[u8]) -> String {
    let path = format!("/schemas/ids/{}", crate::wire::split_id(message).unwrap().0);
    golden()["answers"][path]["schema"].as_str().unwrap().to_owned()
}

/// What a real registry has answered.
fn recorded(request: HttpRequest) -> String {
    match golden()["answers"].get(request.target.trim_end_matches("?deleted=true")) {
        Some(answer) => http_response(200, &[], &answer.to_string()),
        None => http_response(404, &[], r#"{"error_code":40403,"message":"Schema not found"}"#),
    }
}

fn registry(answer: impl Fn(HttpRequest) -> String + Send + Sync + 'static) -> SchemaRegistry {
    SchemaRegistry::new(&serve_http(answer).unwrap()).unwrap()
}

fn columns<const N: usize>(columns: [(&str, SqlType); N]) -> Vec<Column> {
    columns.map(|(name, ty)| Column::new(name, ty)).into()
}

/// A message's row as text.
fn read(format: impl RowFormat, columns: &[Column], message: &[u8]) -> Result<String> {
    let row = Arc::new(format).reader(columns.to_vec())(message)?;
    Ok(Vec::from_iter(row.iter().zip(columns).map(|(value, column)| to_text(value, &column.ty))).join("|"))
}

fn write(format: &impl RowFormat, row: &[Value]) -> Result<Vec<u8>> {
    let mut out = Vec::new();
    format.write(row, &mut out).map(|()| out)
}

#[track_caller]
fn assert_fails<T>(outcome: Result<T>, kind: ErrorKind, said: &str) {
    let Err(error) = outcome else { panic!("no error with {said:?}") };
    assert!(error.kind() == kind && error.to_string().contains(said), "{error:?}");
    assert!(!error.remedy().is_empty() && !error.to_string().contains("hunter2"), "{error}");
}

/// Every prefix of some bytes, and the bytes with each one replaced.
fn mutations(bytes: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    (0..bytes.len()).flat_map(move |at| {
        let replaced = [0, 1, 0x7e, 0xff].map(|byte| [&bytes[..at], &[byte], &bytes[at + 1..]].concat());
        replaced.into_iter().chain([bytes[..at].to_vec()])
    })
}

/// A registry that gives this schema for every id, and the id 1 for every schema.
fn registry_of(kind: &str, schema: &str) -> SchemaRegistry {
    let answer = serde_json::json!({"id": 1, "schemaType": kind, "schema": schema}).to_string();
    registry(move |_| http_response(200, &[], &answer))
}

fn framed(body: &[u8]) -> Vec<u8> {
    [&[0, 0, 0, 0, 1], body].concat()
}
