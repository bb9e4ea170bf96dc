//! The connector `http` against scripted servers.

use super::{changelog, insert, plan, query, query_in};
use keystead_stream::ErrorKind;
use keystead_stream::testing::Setup;
use keystead_testkit::{HttpRequest, http_response, serve_http};
use std::sync::mpsc::{Receiver, channel};

const JOIN: &str = "SELECT n, h.id, name FROM s LEFT JOIN h FOR SYSTEM_TIME AS OF PROCTIME() ON s.n = h.id";
const DEAD_LETTERS: &str = "SET 'pipeline.on-error' = 'dead-letter';";

fn server(
    answer: impl Fn(&HttpRequest) -> (u16, &'static str) + Send + Sync + 'static,
) -> (String, Receiver<HttpRequest>) {
    let (seen, requests) = channel();
    let url = serve_http(move |request| {
        let (status, body) = answer(&request);
        seen.send(request).ok();
        http_response(status, &[], body)
    });
    (url.unwrap(), requests)
}

fn tables(data: &str, url: &str, options: &str) -> String {
    format!(
        "CREATE TABLE s (n INT, t STRING) WITH ('connector' = 'values', 'data' = '{data}');
        CREATE TABLE h (id BIGINT, name STRING) WITH ('connector' = 'http', 'format' = 'json', 'url' = '{url}', {options});"
    )
}

#[test]
fn rows_are_sent_in_arrays_and_a_refused_one_is_a_dead_letter() {
    let (url, requests) =
        server(|request| if request.body.contains("bad") { (400, "no such name") } else { (201, "") });
    let options =
        "'insert-method' = 'PUT', 'http.sink.request.batch.size' = '2', 'http.sink.header.Authorization' = 'me:right'";
    let tables = tables("1,a; 2,b; 3,bad; 4,d", &url, options).replace("'http'", "'http-async-sink'");
    let letters = insert(&format!("{DEAD_LETTERS} {tables} INSERT INTO h SELECT * FROM s")).dead_letters().unwrap();
    assert_eq!(Vec::from_iter(letters.iter().map(|letter| &letter.input)), [r#"{"id":3,"name":"bad"}"#]);
    assert!(letters[0].error.contains("no such name"));
    let taken: Vec<_> = requests.try_iter().filter(|request| !request.body.contains("bad")).collect();
    let bodies = Vec::from_iter(taken.iter().map(|request| &request.body));
    assert_eq!(bodies, [r#"[{"id":1,"name":"a"},{"id":2,"name":"b"}]"#, r#"[{"id":4,"name":"d"}]"#]);
    assert_eq!([&taken[0].method, &taken[0].headers["authorization"]], ["PUT", "Basic bWU6cmlnaHQ="]);
}

#[test]
fn single_rows_may_have_another_format() {
    let (url, requests) = server(|_| (409, ""));
    let options = "'http.sink.writer.request.mode' = 'single', 'http.sink.error.code.exclude' = '409',
        'http.sink.header.Authorization' = 'Bearer a:b', 'http.sink.idempotency-key.name' = 'X-Id'";
    insert(&format!("{} INSERT INTO h SELECT * FROM s", tables("1,a", &url, options).replace("'json'", "'csv'")));
    let HttpRequest { body, headers, .. } = requests.try_recv().unwrap();
    assert_eq!(
        [&body, &headers["content-type"], &headers["authorization"]],
        ["1,a", "text/csv; charset=utf-8", "Bearer a:b"]
    );
    assert_eq!(headers["x-id"].len(), 36);
}

#[test]
fn a_response_need_not_repeat_the_key_and_is_cached() {
    let (url, requests) = server(|request| match request.target.as_str() {
        "/u/1" => (200, r#"{"name":"a"}"#),
        "/u/2" => (200, r#"{"id":"2"}"#),
        "/u/3" => (200, r#"{"id":9,"name":"other"}"#),
        _ => (404, ""),
    });
    let options = "'http.request.url-map' = 'id:key', 'http.source.lookup.ignored-response-codes' = '404', 'lookup.cache' = 'PARTIAL'";
    let script = tables("1,a; 2,b; 3,c; 4,d; 1,e; 4,f; ,g", &(url + "/u/{{key}}"), options) + JOIN;
    let rows = query_in(&script, Setup::batched()).unwrap();
    assert_eq!(rows, ["NULL|NULL|NULL", "1|1|a", "1|1|a", "2|2|NULL", "3|NULL|NULL", "4|NULL|NULL", "4|NULL|NULL"]);
    assert_eq!(requests.try_iter().count(), 4);
    // The name is not in the request, so the response must have it.
    assert_eq!(query(&(script.replace("LEFT ", "") + " AND s.t = h.name")).unwrap(), ["1|1|a"]);
}

#[test]
fn a_filter_does_not_invent_the_value_that_a_response_lacks() {
    let (url, _) = server(|_| (200, r#"{"id":1}"#));
    let script = |path| tables("1,a", &format!("{url}/{path}"), "'lookup.cache' = 'NONE'") + JOIN + " WHERE name = 'x'";
    assert!(query(&script("")).unwrap_err().to_string().contains("does not repeat"));
    assert_eq!(query(&script("?id={{id}}")).unwrap(), [""; 0]);
    let keyed = script("").replace("name STRING", "name STRING, PRIMARY KEY (id, name) NOT ENFORCED");
    assert_eq!([keyed, script("{{id}}/{{name}}")].map(|it| query(&it).unwrap()), [["1|1|x"]; 2]);
}

#[test]
fn a_key_of_another_type_is_not_left_out_of_the_request() {
    let (url, _) = server(|_| (200, r#"{"id":1,"name":"1"}"#));
    let script = |path| tables("1,a", &format!("{url}/{path}"), "'lookup.cache' = 'NONE'") + JOIN;
    for part in [" AND h.name = s.n", " AND s.t <> name AND 1 = h.name"] {
        assert!(query(&(script("") + part)).unwrap_err().to_string().contains("another type"));
        assert_eq!(query(&(script("{{id}}") + part)).unwrap(), ["1|1|1"]);
    }
    assert_eq!(query(&(script("") + " AND h.name = CAST(s.n AS STRING)")).unwrap(), ["1|1|1"]);
}

#[test]
fn an_array_gives_a_row_for_each_object() {
    let (url, _) =
        server(|request| (200, if request.body == r#"{"ids":[1]}"# { r#"[{"name":"a"},{"name":"b"}]"# } else { "[]" }));
    let options = r#"'lookup-method' = 'POST', 'http.request.body-template' = '{"ids":[{{id}}]}',
        'http.source.lookup.result-type' = 'array'"#;
    assert_eq!(query(&(tables("1,a; 2,b", &url, options) + JOIN)).unwrap(), ["1|1|a", "1|1|b", "2|NULL|NULL"]);
}

#[test]
fn a_failure_is_never_a_row_without_a_match() {
    let (lenient, strict) = ("'json.ignore-parse-errors' = 'true'", "'json.fail-on-missing-field' = 'true'");
    for (answer, option, kind) in [
        ((503, ""), "'lookup.max-retries' = '0'", ErrorKind::Unavailable),
        ((503, ""), "'http.source.lookup.retry-codes' = '5XX,!503'", ErrorKind::Fatal),
        ((404, ""), lenient, ErrorKind::Failed),
        ((200, "<html>"), lenient, ErrorKind::BadInput),
        ((200, "[1,2]"), lenient, ErrorKind::BadInput),
        ((200, r#"{"id":"x"}"#), lenient, ErrorKind::BadInput),
        ((200, r#"{"error":"busy"}"#), strict, ErrorKind::BadInput),
        ((200, r#"{"id":1}"#), "'http.source.lookup.response.max-size' = '7 b'", ErrorKind::TooLarge),
    ] {
        let script = tables("1,a", &server(move |_| answer).0, option) + JOIN;
        let error = query_in(&script, Setup::batched()).unwrap_err();
        assert_eq!(error.kind(), kind, "{error}");
        let tolerant = query_in(&format!("{DEAD_LETTERS} {script}"), Setup::batched());
        assert_eq!(tolerant.ok(), error.is_about_one_event().then(Vec::new), "{error}");
    }
}

#[test]
fn what_cannot_be_done_right_is_refused() {
    let (plain, updates) =
        ("'asyncPolling' = 'true'", changelog("c", "n INT, t STRING", "+I,1,a") + "INSERT INTO h SELECT * FROM c");
    let (url, _) = server(|_| (200, "{}"));
    for (path, option, statement, part) in [
        ("{{nam}}", plain, JOIN, "did you mean 'name'"),
        ("{{name}}", plain, JOIN, "needs a value for the column 'name'"),
        ("", plain, updates.as_str(), "update"),
        ("", "'http.source.lookup.ignored-response-codes' = '5XX'", JOIN, "500 is a failure"),
        ("", "'http.source.lookup.continue-on-error' = 'true'", JOIN, "dead-letter"),
        ("", "'http.source.lookup.success-codes' = '2X'", JOIN, "a list of statuses"),
        ("", "'http.request.body-template' = '{}'", JOIN, "a GET has no body"),
        ("", "'http.sink.header.idempotency-key' = 'x'", JOIN, "fixed value"),
        ("", "'http.sink.header.Host' = 'x'", JOIN, "cannot be set"),
    ] {
        let error = query(&(tables("1,a", &format!("{url}/{path}"), option) + statement)).unwrap_err();
        assert!(error.kind() == ErrorKind::Invalid && error.to_string().contains(part), "{error}");
    }
}

#[test]
fn plans_hide_headers_and_queries() {
    let options = "'http.sink.header.X-A' = 'hunter2', 'http.source.lookup.header.X-B' = 'hunter2'";
    for statement in [JOIN, "INSERT INTO h SELECT * FROM s"] {
        let plan = plan(&(tables("1,a", "https://a.invalid/u?sig=hunter2", options) + statement)).unwrap();
        let dataflow = crate::dataflow::build(&plan, &Default::default()).unwrap();
        let shown = format!("{plan:?} {:?}", Vec::from_iter(dataflow.graph().nodes.iter().map(|node| &node.label)));
        assert!(!shown.contains("hunter2"), "{shown}");
    }
}
