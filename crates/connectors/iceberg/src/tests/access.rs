//! Logins, prefixes, and the keys of a warehouse in S3.

use super::*;
use crate::IcebergWriter;
use crate::catalog::Properties;
use serde_json::{Value, json};
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

#[test]
fn tokens_are_renewed_and_a_refused_login_shows_no_secret() {
    let Some(table) = table() else { return };
    let token = AtomicU32::new(0);
    let guarded = behind(&table, move |mut request| match (&*request.target, format!("key-{}", token.load(SeqCst))) {
        ("/v1/oauth/tokens", key) if request.body.contains("client_id=me&client_secret=right") => {
            (200, json!({ "access_token": key }).to_string())
        }
        (_, key) if request.headers.get("authorization") != Some(&format!("Bearer {key}")) => {
            (401, json!({ "error": { "message": "hunter2 is wrong" } }).to_string())
        }
        ("/v1/config?warehouse=main", _) => (200, json!({ "overrides": { "prefix": "a/b" } }).to_string()),
        (target, _) => {
            token.fetch_add(1, SeqCst);
            request.target = format!("/v1/{}", target.strip_prefix("/v1/a/b/").unwrap());
            forward(&request)
        }
    });
    let publish = |name, value| {
        let mut table = guarded.clone();
        table.catalog = table.catalog.property("warehouse", "main").property(name, value);
        IcebergWriter::new(table).publish(&id(0, 0), vec![write(1, "a")])
    };
    fails(publish("token", "hunter2"), ErrorKind::Fatal, "401: *** is wrong");
    fails(publish("credential", "me:hunter2"), ErrorKind::Fatal, "401: *** is wrong");
    publish("credential", "me:right").unwrap();
    assert_eq!(python(&table, "duck()"), "1,a");
}

#[test]
fn the_levels_of_a_namespace_are_joined_as_the_catalogue_asks() {
    for (overrides, path) in [(json!({}), "a%1Fb%20c"), (json!({ "namespace-separator": "%2E" }), "a%2Eb%20c")] {
        let expected = format!("/v1/namespaces/{path}/tables/t?");
        let uri = serve_http(move |request| match &request.target {
            target if target == "/v1/config" => http_response(200, &[], &json!({ "overrides": overrides }).to_string()),
            target => http_response(if target.starts_with(&expected) { 404 } else { 400 }, &[], ""),
        });
        let table = IcebergTable::new(RestCatalog::new(uri.unwrap()), "a.b c", "t");
        assert!(crate::client::Client::connect(&table).unwrap().load().unwrap().is_none(), "{path}");
    }
}

#[test]
fn a_warehouse_in_s3_takes_own_and_vended_keys() {
    let (Some(table), Some(url)) = (table(), require_server("KEYSTEAD_TEST_S3")) else { return };
    let mut table = table.clone().upsert(["id"]).location(format!("s3://keystead/{}", table.namespace));
    let url = url::Url::parse(&url).unwrap();
    let keys: Properties =
        url.query_pairs().map(|(name, it)| (format!("s3.{}", name.replace('_', "-")), it.into())).collect();
    let vended = json!([{ "prefix": "s3://keystead/", "config": keys }]);
    let vending = behind(&table, move |request| {
        let (status, body) = forward(&request);
        let mut body: Value = serde_json::from_str(&body).unwrap();
        body["storage-credentials"] = vended.clone();
        (status, body.to_string())
    });
    table.catalog.properties = keys;
    IcebergWriter::new(table.clone()).publish(&id(0, 0), vec![write(1, "a"), write(2, "b")]).unwrap();
    IcebergWriter::new(vending).publish(&id(0, 1), vec![write(1, "c")]).unwrap();
    table.catalog = table.catalog.property("s3.secret-access-key", "hunter2");
    let error = IcebergWriter::new(table.clone()).check().unwrap_err();
    assert!(error.remedy().contains("credentials") && !format!("{error:?}").contains("hunter2"), "{error:?}");
    assert_eq!(python(&table, "duck()"), "1,c 2,b");
}
