//! These need `eval "$(.ci/servers start iceberg s3)"`. DuckDB and PyIceberg read what the sink writes.

mod access;
mod commits;
mod rows;

use crate::{Column, ColumnType, IcebergTable, RestCatalog, Row, RowChange};
use keystead_connectors::blocking::wait;
use keystead_stream::{BatchId, ErrorKind, Result};
use keystead_testkit::{HttpRequest, http_response, require_server, serve_http};
use std::process::Command;
use std::time::Duration;

/// A table that does not exist yet, in a namespace of its own.
fn table() -> Option<IcebergTable> {
    let catalog = RestCatalog::new(require_server("KEYSTEAD_TEST_ICEBERG")?);
    let columns = [Column::required("id", ColumnType::Int), Column::optional("note", ColumnType::String)];
    Some(IcebergTable::new(catalog, format!("n{}", rand::random::<u64>()), "t").create(columns))
}

fn id(partition: u32, number: u64) -> BatchId {
    BatchId { pipeline: "job".into(), launch: 7, sink: "out".into(), partition, number }
}

fn write(id: i64, note: &str) -> RowChange {
    RowChange::Write(Row::new().set("id", id).set("note", note))
}

#[track_caller]
fn python(table: &IcebergTable, code: &str) -> String {
    let arguments = [concat!(env!("CARGO_MANIFEST_DIR"), "/tests/lake.py"), &format!("{}.t", table.namespace), code];
    let output = Command::new(std::env::var("KEYSTEAD_TEST_ICEBERG_PYTHON").unwrap()).args(arguments).output().unwrap();
    assert!(output.status.success(), "{}: {}", table.namespace, String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

#[track_caller]
fn fails<T: std::fmt::Debug>(result: Result<T>, kind: ErrorKind, text: &str) {
    let error = result.unwrap_err();
    assert!(error.kind() == kind && error.to_string().contains(text), "{error:?}");
}

/// The real catalogue's answer.
fn forward(request: &HttpRequest) -> (u16, String) {
    let url = std::env::var("KEYSTEAD_TEST_ICEBERG").unwrap() + &request.target;
    let client = keystead_connectors::https::http_client().tls_certs_only([]).build().unwrap();
    let request = client.request(request.method.parse().unwrap(), url).body(request.body.clone());
    let answer = async {
        let response = request.send().await.unwrap();
        (response.status().as_u16(), response.text().await.unwrap())
    };
    wait("the catalogue", Duration::from_secs(60), answer).unwrap()
}

/// The same table behind a gateway.
fn behind(
    table: &IcebergTable,
    gateway: impl Fn(HttpRequest) -> (u16, String) + Send + Sync + 'static,
) -> IcebergTable {
    let mut table = table.clone();
    let answer = move |request| {
        let (status, body) = gateway(request);
        http_response(status, &[], &body)
    };
    table.catalog.uri = serve_http(answer).unwrap();
    table
}
