//! The allowlist belongs to the process, so this test has its own.

use keystead_connectors::Allowlist;
use keystead_http::{Endpoint, HttpLookup, HttpWriter};
use keystead_stream::{BatchId, ErrorKind};
use keystead_testkit::{http_response, serve_http};
use serde_json::json;

#[test]
fn no_request_or_redirect_leaves_the_allowed_urls() {
    let other = serve_http(|_| http_response(200, &[], "0")).unwrap();
    let away = format!("Location: {other}/api");
    let url = serve_http(move |request| match request.target.as_str() {
        "/api/near" => http_response(307, &["Location: /api/found?flag"], ""),
        "/api/up" => http_response(307, &["Location: ../hunter2"], ""),
        "/api/away" => http_response(307, &[&away], ""),
        _ => http_response(200, &[], "1"),
    });
    let url = url.unwrap();
    Allowlist::default().files([""; 0]).unwrap().urls([format!("{url}/api")]).unwrap().install().unwrap();

    let lookup = HttpLookup::new(Endpoint::new(url.clone() + "/{{a}}/{{b}}"));
    let find = |a, b| lookup.find::<u8>(&json!({ "a": a, "b": b }));
    assert_eq!(find("api", "near"), Ok(Some(1)));
    let id = BatchId { pipeline: "p".to_owned(), launch: 1, sink: "s".to_owned(), partition: 0, number: 0 };
    for (a, b) in [("api", "up"), ("api", "away"), ("apis", "hunter2")] {
        let writer = HttpWriter::new(Endpoint::new(format!("{url}/{a}/{b}")));
        for error in [find(a, b).unwrap_err(), writer.publish(&id, &[b"1"]).unwrap_err()] {
            assert!(error.kind() == ErrorKind::Fatal && error.remedy().contains("--allow-urls"), "{error}");
            assert!(!error.to_string().contains("hunter2"), "{error}");
        }
    }
    let refusal = |endpoint| HttpWriter::new(endpoint).check().unwrap_err().to_string();
    assert!(refusal(Endpoint::new(other)).contains("--allow-urls"));
    assert!(refusal(Endpoint::new(url + "/api").ca_file("ca.pem")).contains("--allow-files"));
}
