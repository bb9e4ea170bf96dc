//! Requests for keys, and what counts as a match.

use super::Server;
use crate::{Endpoint, HttpLookup, Method};
use keystead_stream::testing::Setup;
use keystead_stream::{ErrorKind, Stream, Timestamp};
use keystead_testkit::http_response;
use serde_json::{Value, json};
use std::time::Duration;

fn find(lookup: &HttpLookup, id: impl Into<Value>) -> Result<Option<Value>, ErrorKind> {
    lookup.find(&json!({ "id": id.into() })).map_err(|error| error.kind())
}

#[test]
fn values_stay_data_in_paths_queries_and_bodies() {
    let server = Server::new(|_, _| http_response(200, &[], "{}"));
    let (odd, escaped) = ("a/b?c&d=#\"é +%\n{{id}}", "a%2Fb%3Fc%26d%3D%23%22%C3%A9%20%2B%25%0A%7B%7Bid%7D%7D");
    let sent = |lookup| find(&lookup, odd).map(|_| server.take().remove(0)).unwrap();
    assert_eq!(sent(HttpLookup::new(server.at("/u?v=1"))).target, format!("/u?v=1&id={escaped}"));
    assert_eq!(sent(HttpLookup::new(server.at("/u/{{id}}?q={{id}}"))).target, format!("/u/{escaped}?q={escaped}"));
    let post = || HttpLookup::new(server.at("/u").method(Method::Post));
    assert_eq!(sent(post()).body, json!({ "id": odd }).to_string());
    assert_eq!(sent(post().body_template(r#"{"a":{"b":{{id}}}}"#)).body, json!({ "a": { "b": odd } }).to_string());

    let in_path = HttpLookup::new(server.at("/u/{{id}}"));
    for id in ["", "/", ".", "..", "../x", "a\\..\\x", "..;x"] {
        assert_eq!(find(&in_path, id), Err(ErrorKind::Failed), "{id}");
    }
    assert_eq!(find(&in_path, "x".repeat(8_000)), Err(ErrorKind::TooLarge));
    assert_eq!(find(&in_path, Value::Null), Ok(None));
    assert!(server.take().is_empty());

    for template in [r#"{"a":"{{id}}"}"#, "{ {{id}}:1}", "[1{{id}}]", "[{{id]"] {
        assert!(post().body_template(template).validate().is_err(), "{template}");
    }
    for url in ["{{id}}", "http://{{id}}.invalid/", "http://a.invalid{{id}}", "http://a.invalid:{{id}}/"] {
        assert!(HttpLookup::new(Endpoint::new(url)).validate().is_err(), "{url}");
    }
}

#[test]
fn only_an_answer_that_says_so_is_no_match() {
    let answer = |status, body| http_response(status, &[], body);
    for (response, expected) in [
        (answer(200, "12345678"), Ok(Some(json!(12_345_678)))),
        (answer(200, "null"), Ok(None)),
        (answer(204, ""), Ok(None)),
        (answer(410, "a long explanation"), Ok(None)),
        (answer(404, "null"), Err(ErrorKind::Failed)),
        (answer(403, "null"), Err(ErrorKind::Fatal)),
        (answer(503, "null"), Err(ErrorKind::Unavailable)),
        (answer(200, ""), Err(ErrorKind::BadInput)),
        (answer(200, "<html>"), Err(ErrorKind::BadInput)),
        (answer(200, "1234").replace("1234", "12"), Err(ErrorKind::Unavailable)),
        (String::new(), Err(ErrorKind::Unavailable)),
        // Reading stops at the limit, before the end would be missed.
        ("HTTP/1.1 200 OK\r\nContent-Length: 99999999999\r\n\r\n123456789".to_owned(), Err(ErrorKind::TooLarge)),
    ] {
        let text = response.clone();
        let server = Server::new(move |_, _| text.clone());
        let lookup = HttpLookup::new(server.at("/")).missing_codes([410]).max_response_bytes(8);
        assert_eq!(find(&lookup, 1), expected, "{response}");
    }
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = Endpoint::new(format!("http://{}", silent.local_addr().unwrap()));
    let lookup = HttpLookup::new(endpoint.retries(0).timeout(Duration::from_millis(20)));
    assert_eq!(find(&lookup, 1), Err(ErrorKind::Unavailable));
    assert_eq!(find(&lookup.missing_codes([503]), 1), Err(ErrorKind::Invalid));
}

#[test]
fn a_stage_joins_events_through_a_failure_and_a_redirect() {
    let server = Server::new(|request, count| match (request.target.as_str(), count) {
        (_, 0) => http_response(500, &[], ""),
        ("/1", _) => http_response(302, &["Location: /one"], ""),
        ("/one", _) => http_response(200, &[], "10"),
        _ => http_response(404, &[], ""),
    });
    let lookup = HttpLookup::new(server.at("/{{id}}").retries(1)).missing_codes([404]);
    let join =
        |ids: Stream<u32>| lookup.join("l", &ids, |id| json!({ "id": id }), |id, found: Option<u32>| (id, found));
    let mut harness = Setup::batched().partitions(1).operator::<u32, (u32, Option<u32>), _>(join).unwrap();
    [1, 2].into_iter().for_each(|id| harness.send(Timestamp(0), id).unwrap());
    assert_eq!(harness.output().unwrap(), [(1, Some(10)), (2, None)]);
}
