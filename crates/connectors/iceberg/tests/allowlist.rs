//! The allowlist belongs to the process, so this test has its own.
#![cfg(feature = "sink")]

use keystead_connectors::Allowlist;
use keystead_iceberg::{Column, ColumnType, IcebergTable, IcebergWriter, RestCatalog, Row, RowChange};
use keystead_stream::BatchId;
use keystead_testkit::{http_response, require_server, serve_http};

#[test]
fn the_catalogue_and_the_locations_that_it_returns_must_be_allowed() {
    let Some(uri) = require_server("KEYSTEAD_TEST_ICEBERG") else { return };
    let other = serve_http(|_| http_response(400, &[], "")).unwrap();
    let folders = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [inside, outside] = folders.each_ref().map(|it| it.path().to_str().unwrap());
    Allowlist::default().files([inside]).unwrap().urls([&uri, "s3://lake"]).unwrap().install().unwrap();
    let table = |catalog| {
        IcebergTable::new(catalog, "allowed.a b", format!("t{}", rand::random::<u64>()))
            .create([Column::required("id", ColumnType::Int)])
    };
    let id = BatchId { pipeline: "job".into(), launch: 1, sink: "out".into(), partition: 0, number: 0 };
    let publish = |table| IcebergWriter::new(table).publish(&id, vec![RowChange::Write(Row::new().set("id", 1))]);
    let catalog = || RestCatalog::new(&uri).property("s3.endpoint", &other);
    publish(table(catalog()).location(format!("file:{inside}/a %20"))).unwrap();
    assert!(folders[0].path().join("a %20/data").is_dir());
    for (table, flag) in [
        (table(RestCatalog::new(&other)), "--allow-urls"),
        (table(catalog().property("credential", "a:b").property("oauth2-server-uri", &other)), "--allow-urls"),
        (table(catalog()).location("s3://lake/t"), "--allow-urls"),
        (table(catalog()), "--allow-files"),
        (table(catalog()).location(outside), "--allow-files"),
        (table(catalog()).location(inside).property("write.data.path", outside), "--allow-files"),
        (table(catalog()).location(inside).property("write.metadata.path", outside), "--allow-files"),
    ] {
        let error = publish(table).unwrap_err();
        assert!(error.remedy().contains(flag), "{error}");
    }
    assert_eq!(folders[1].path().read_dir().unwrap().count(), 0);
}
