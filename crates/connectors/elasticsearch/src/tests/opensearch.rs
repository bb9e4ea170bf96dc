//! The Elasticsearch sink against OpenSearch, and against a scripted server for overload and wrong credentials.

use crate::{DocumentChange, Elasticsearch, IndexWriter, ToElasticsearch};
use keystead_connectors::testing::http::{curl, scripted};
use keystead_connectors::testing::{batch, publish_rest, unique};
use keystead_stream::{BatchId, ErrorKind, Sink, Timestamp};
use keystead_testkit::require_server as server;
use keystead_testkit::{HttpRequest, http_response, serve_http};
use keystead_util::fence;
use serde_json::{Value, json};
use std::sync::mpsc;
use std::time::Duration;

/// The field `n` of an index's documents, sorted.
fn numbers(url: &str, index: &str) -> Vec<i64> {
    curl(&["-XPOST", &format!("{url}/{index}/_refresh")]);
    let found = curl(&[&format!("{url}/{index}/_search?size=100&sort=n")]);
    found["hits"]["hits"].as_array().unwrap().iter().map(|hit| hit["_source"]["n"].as_i64().unwrap()).collect()
}

fn upsert(id: &str, n: impl Into<Value>) -> DocumentChange {
    DocumentChange::upsert(id, serde_json::to_vec_pretty(&json!({ "n": n.into() })).unwrap())
}

#[test]
fn a_repeated_batch_duplicates_nothing_and_keys_are_replaced_and_deleted() {
    let Some(url) = server("KEYSTEAD_TEST_OPENSEARCH") else { return };
    let down = scripted(|_, _| (503, Value::Null));
    let index = unique("events");
    let writer = || IndexWriter::new(Elasticsearch::new([&down, &url]), &index).max_actions(2);
    writer().publish(&batch("p", 9), &[DocumentChange::delete("in no index")]).unwrap();
    for number in [0, 0, 1] {
        let events = [1, 1, 2].map(|n| (Timestamp(0), json!({ "n": n }))).to_vec();
        ToElasticsearch::json(writer()).publish(&batch("p", number), events).unwrap();
    }
    assert_eq!(numbers(&url, &index), [1, 1, 1, 1, 2, 2]);

    let index = unique("keyed");
    let (writer, odd) = (IndexWriter::new(Elasticsearch::new([&url]), &index), "\"}}\n{é/?");
    writer.check().unwrap();
    writer.publish(&batch("p", 0), &[upsert("a", 1), upsert(odd, 2), upsert("a", 3), upsert("c", 4)]).unwrap();
    assert_eq!(numbers(&url, &index), [2, 3, 4]);
    let delete = DocumentChange::delete;
    writer.publish(&batch("p", 1), &[delete(odd), delete("none"), delete("c"), upsert("c", 5)]).unwrap();
    assert_eq!(numbers(&url, &index), [3, 5]);
}

#[test]
fn a_refused_document_stops_the_sink_or_is_skipped_and_a_blocked_index_is_waited_for() {
    let Some(url) = server("KEYSTEAD_TEST_OPENSEARCH") else { return };
    let index = unique("refusals");
    let writer = || IndexWriter::new(Elasticsearch::new([&url]), &index).backoff(1, Duration::ZERO);
    writer().publish(&batch("p", 0), &[upsert("a", 1)]).unwrap();
    let error = writer().publish(&batch("p", 1), &[upsert("bad", "text")]).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Fatal);
    assert!(error.cause().contains("\"bad\"") && error.cause().contains("mapper_parsing_exception"), "{error}");
    let changes = [upsert("bad", "text"), upsert(&"x".repeat(513), 9), upsert("b", 2)];
    writer().skip_refused().publish(&batch("p", 1), &changes).unwrap();

    let block = |is_on: bool| {
        let setting = json!({ "index.blocks.write": is_on }).to_string();
        curl(&["-XPUT", &format!("{url}/{index}/_settings"), "-HContent-Type: application/json", "-d", &setting]);
    };
    block(true);
    let error = writer().skip_refused().publish(&batch("p", 2), &[upsert("c", 3)]).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
    block(false);
    writer().publish(&batch("p", 2), &[upsert("c", 3)]).unwrap();
    assert_eq!(numbers(&url, &index), [1, 2, 3]);
}

#[test]
fn after_429_only_the_rejected_documents_are_sent_again() {
    let items = |statuses: &[u16]| {
        (200, json!({ "items": statuses.iter().map(|it| json!({ "index": { "status": it } })).collect::<Vec<_>>() }))
    };
    let mut answers = [(429, Value::Null), items(&[201, 429, 201]), items(&[201])].into_iter();
    let (seen, requests) = mpsc::channel();
    let url = scripted(move |head, body| {
        if head.contains("/_mget") {
            return (403, Value::Null);
        }
        let id = |line| serde_json::from_str::<Value>(line).unwrap()["index"]["_id"].as_str().unwrap().to_owned();
        seen.send(body.lines().step_by(2).map(id).collect::<String>()).unwrap();
        answers.next().unwrap_or((429, Value::Null))
    });
    let writer = IndexWriter::new(Elasticsearch::new([url]), "i").backoff(2, Duration::from_millis(1));
    writer.publish(&batch("p", 0), &[upsert("a", 0), upsert("a", 1), upsert("b", 2), upsert("c", 3)]).unwrap();
    assert_eq!(requests.try_iter().collect::<Vec<_>>(), ["abc", "abc", "b"]);
    let error = writer.publish(&batch("p", 1), &[upsert("d", 4)]).unwrap_err();
    assert!(error.kind() == ErrorKind::Unavailable && error.cause().contains("overloaded"), "{error}");
    assert_eq!(requests.try_iter().count(), 3);
}

#[test]
fn wrong_credentials_are_named_but_not_shown() {
    let url = scripted(
        |head, _| if head.contains("Basic bWU6cmlnaHQ=") { (200, json!({})) } else { (401, json!("hunter2?")) },
    );
    let writer = |password| IndexWriter::new(Elasticsearch::new([&url]).login("me", password), "i");
    writer("right").check().unwrap();
    let error = writer("hunter2").publish(&batch("p", 0), &[upsert("a", 1)]).unwrap_err();
    assert!(error.kind() == ErrorKind::Fatal && error.cause().contains("denies access"), "{error}");
    let in_host = IndexWriter::new(Elasticsearch::new([url.replace("//", "//me:hunter2@")]), "i").check().unwrap_err();
    assert!(!format!("{error} {in_host}").contains("hunter2"), "{error} {in_host}");
}

#[test]
fn the_rest_of_a_batch_with_refused_documents_is_there_once() {
    let Some(url) = server("KEYSTEAD_TEST_OPENSEARCH") else { return };
    let name = unique("rest");
    let indexes = [format!("{name}_a"), format!("{name}_b")];
    let sink = ToElasticsearch::new(IndexWriter::new(Elasticsearch::new([&url]), &name), move |n: &i64| {
        let mut change =
            DocumentChange::append(serde_json::to_vec(&json!({ "n": if *n < 0 { json!("x") } else { json!(n) } }))?);
        change.index = Some(indexes[usize::from(n % 3 == 0)].clone());
        Ok(change)
    });
    assert!(publish_rest(&sink, &batch("p", 0), vec![0, 1]).is_empty());
    assert_eq!(publish_rest(&sink, &batch("p", 1), vec![2, -1, 3, 4, -3, 5, 6, 7]), [-1, -3]);
    assert_eq!(numbers(&url, &format!("{name}_*")), Vec::from_iter(0..8));
}

#[test]
fn a_request_that_is_too_large_is_split_down_to_its_document() {
    let url = scripted(|_, body| match body.len() {
        500.. => (413, Value::Null),
        _ => (200, json!({ "items": vec![json!({ "index": { "status": 201 } }); body.lines().count() / 2] })),
    });
    let writer = IndexWriter::new(Elasticsearch::new([url]), "i");
    let sink = ToElasticsearch::new(writer, |bytes: &usize| Ok(upsert(&bytes.to_string(), "x".repeat(*bytes))));
    assert_eq!(publish_rest(&sink, &batch("p", 0), vec![300, 301, 900, 302]), [900]);
}

fn send(method: &str, url: &str, body: &str) -> Value {
    curl(&["-X", method, url, "-HContent-Type: application/json", "--data-binary", body])
}

/// A proxy to the cluster. It answers a request itself if `intercept` returns a status.
fn proxy(url: &str, intercept: impl Fn(&HttpRequest) -> Option<u16> + Send + Sync + 'static) -> Elasticsearch {
    let url = url.to_owned();
    let answer = move |request: HttpRequest| match intercept(&request) {
        Some(status) => http_response(status, &[], ""),
        None => http_response(200, &[], &send("POST", &format!("{url}{}", request.target), &request.body).to_string()),
    };
    Elasticsearch::new([serve_http(answer).unwrap()])
}

/// The bulk request for these changes, which has timed out on its way.
fn delayed(url: &str, index: &str, id: &BatchId, changes: &[DocumentChange]) -> String {
    let (keep, kept) = mpsc::channel();
    let cluster = proxy(url, move |request| {
        request.target.contains("_bulk").then_some(504).inspect(|_| keep.send(request.body.clone()).unwrap())
    });
    IndexWriter::new(cluster, index).backoff(0, Duration::ZERO).publish(id, changes).unwrap_err();
    kept.try_recv().unwrap()
}

/// A bulk request whose writes have no conditions.
fn without_conditions(request: &str) -> String {
    let plain = |line: &str| {
        let mut line: Value = serde_json::from_str(line).unwrap();
        for parameters in line.as_object_mut().unwrap().values_mut().filter_map(Value::as_object_mut) {
            parameters.retain(|name, _| name.starts_with('_'));
        }
        format!("{line}\n")
    };
    request.lines().map(plain).collect()
}

#[test]
fn a_late_request_changes_nothing_whoever_wrote_after_it() {
    let Some(url) = server("KEYSTEAD_TEST_OPENSEARCH") else { return };
    let (delete, bulk, old) = (DocumentChange::delete, format!("{url}/_bulk"), batch("p", 50));
    let (split, relaunched) = (BatchId { partition: 12, ..batch("p", 0) }, BatchId { launch: 1, ..batch("p", 0) });
    for (successor, may_read) in [(batch("p", 51), true), (split, false), (relaunched, true)] {
        let index = unique("late");
        let cluster = proxy(&url, move |request| (!may_read && request.target.contains("_mget")).then_some(403));
        let writer = IndexWriter::new(cluster, &index).backoff(0, Duration::ZERO);
        for document in ["a", "a", "b?version=4000000000000000000&version_type=external", "c"] {
            send("PUT", &format!("{url}/{index}/_doc/{document}"), r#"{"n":0}"#);
        }
        let odd = "current version [9]: ";
        let late = [upsert("a", 1), upsert("b", 2), delete("c"), upsert(odd, 4), upsert("e", 5), delete("f")];
        let late = delayed(&url, &index, &old, &late);
        let newer = [upsert("a", 11), delete("b"), upsert("c", 13), upsert(odd, 14), delete("e"), upsert("f", 16)];
        writer.publish(&successor, &newer).unwrap();
        send("POST", &bulk, &late);
        assert_eq!(numbers(&url, &index), [11, 13, 14, 16]);

        send("POST", &bulk, &without_conditions(&late));
        assert_eq!(numbers(&url, &index), [1, 2, 4, 5], "only the conditions have stopped it");
        // A restore publishes a batch again under its old id.
        writer.publish(&successor, &newer).unwrap();
        assert_eq!(numbers(&url, &index), [11, 13, 14, 16]);
    }
}

#[test]
fn a_late_request_between_the_read_and_the_write_does_not_drop_the_newer_one() {
    let Some(url) = server("KEYSTEAD_TEST_OPENSEARCH") else { return };
    let (index, delete, bulk) = (unique("race"), DocumentChange::delete, format!("{url}/_bulk"));
    let writer = IndexWriter::new(Elasticsearch::new([&url]), &index);
    writer.publish(&batch("p", 0), &[upsert("a", 0), upsert("b", 0), upsert("c", 0)]).unwrap();
    let late = delayed(&url, &index, &batch("p", 1), &[upsert("a", 1), upsert("b", 2), delete("c"), upsert("d", 4)]);
    let newer = [upsert("a", 11), delete("b"), upsert("c", 13), upsert("d", 14)];
    fence::run(move || send("POST", &bulk, &late).is_object(), || writer.publish(&batch("p", 2), &newer)).unwrap();
    assert_eq!(numbers(&url, &index), [11, 13, 14]);
}

#[test]
fn a_replaced_peer_does_not_write_over_the_conflict_with_its_successor() {
    let Some(url) = server("KEYSTEAD_TEST_OPENSEARCH") else { return };
    let (index, leads) = (unique("replaced"), std::cell::Cell::new(true));
    let [old, new] = [(); 2].map(|()| IndexWriter::new(Elasticsearch::new([&url]), &index));
    let succeed = move || std::thread::scope(|it| it.spawn(|| new.publish(&batch("p", 1), &[upsert("a", 2)])).join());
    let holds = move || leads.replace(false) && succeed().unwrap().is_ok();
    let error = fence::run(holds, || old.publish(&batch("p", 0), &[upsert("a", 1)])).unwrap_err();
    assert_eq!((error.kind(), numbers(&url, &index)), (ErrorKind::Unavailable, vec![2]), "{error}");
}

#[test]
fn a_late_update_does_not_restore_a_document_whose_delete_is_forgotten() {
    let Some(url) = server("KEYSTEAD_TEST_OPENSEARCH") else { return };
    let index = unique("forgotten");
    let writer = IndexWriter::new(Elasticsearch::new([&url]), &index);
    writer.publish(&batch("p", 0), &[DocumentChange::delete("a")]).unwrap();
    let created = send("PUT", &format!("{url}/{index}"), r#"{"settings":{"index.gc_deletes":"0s"}}"#);
    assert_eq!(created["acknowledged"], true, "a delete creates no index");
    writer.publish(&batch("p", 1), &[upsert("a", 1), upsert("b", 1)]).unwrap();
    let late = delayed(&url, &index, &batch("p", 2), &[upsert("a", 2)]);
    writer.publish(&batch("p", 3), &[DocumentChange::delete("a"), DocumentChange::delete("b")]).unwrap();
    while send("PUT", &format!("{url}/{index}/_doc/b?version=1&version_type=external"), r#"{"n":7}"#)["status"] == 409 {
    }
    send("POST", &format!("{url}/_bulk"), &late);
    assert_eq!(numbers(&url, &index), [7]);
}

#[test]
fn a_late_request_does_not_undo_the_removal_of_a_refused_document() {
    let Some(url) = server("KEYSTEAD_TEST_OPENSEARCH") else { return };
    let index = unique("moved");
    let changes = ["1", "\"x\"", "2", "3"].map(|n| DocumentChange::append(format!("{{\"n\":{n}}}").into()));
    let late = delayed(&url, &index, &batch("p", 0), &changes);
    let writer = IndexWriter::new(Elasticsearch::new([&url]), &index);
    let sink = ToElasticsearch::new(writer, |change: &DocumentChange| Ok(change.clone()));
    assert_eq!(publish_rest(&sink, &batch("p", 0), changes.to_vec()).len(), 1);
    send("POST", &format!("{url}/_bulk"), &late);
    assert_eq!(numbers(&url, &index), [1, 2, 3]);
}

#[test]
fn a_gateway_needs_to_implement_only_bulk_requests() {
    let Some(url) = server("KEYSTEAD_TEST_OPENSEARCH") else { return };
    let (index, cluster) = (unique("gateway"), proxy(&url, |request| request.target.contains("_mget").then_some(501)));
    let writer = IndexWriter::new(cluster, &index).backoff(0, Duration::ZERO);
    (0..2).for_each(|number| writer.publish(&batch("p", number), &[upsert("a", number)]).unwrap());
    assert_eq!(numbers(&url, &index), [1]);
}

#[test]
fn rows_to_which_an_ingest_pipeline_gives_one_id_do_not_take_a_request_each() {
    let Some(url) = server("KEYSTEAD_TEST_OPENSEARCH") else { return };
    let (index, (seen, requests)) = (unique("ingest"), mpsc::channel());
    send("PUT", &format!("{url}/_ingest/pipeline/one"), r#"{"processors":[{"set":{"field":"_id","value":"a"}}]}"#);
    send("PUT", &format!("{url}/{index}"), r#"{"settings":{"default_pipeline":"one"}}"#);
    let writer = IndexWriter::new(proxy(&url, move |_| seen.send(()).ok().and(None)), &index);
    let changes = Vec::from_iter((1..=10).map(|n| DocumentChange::append(format!("{{\"n\":{n}}}").into())));
    writer.publish(&batch("p", 0), &changes).unwrap();
    assert_eq!((numbers(&url, &index), requests.try_iter().count()), (vec![10], 2));
}

#[test]
fn a_gateway_may_fail_at_reads_in_any_way_and_is_seldom_asked_again() {
    // The last status is not valid, so that there is no answer.
    for status in [408, 429, 500, 502, 503, 504, 0] {
        let (seen, reads) = mpsc::channel();
        let gateway = scripted(move |head, _| match head.contains("/_mget") {
            true => seen.send(()).map(|()| (status, Value::Null)).unwrap(),
            false => (200, json!({ "items": [{ "index": { "status": 201 } }] })),
        });
        // A failed read must not send the write to the other host.
        let cluster = Elasticsearch::new([gateway, scripted(|_, _| (503, Value::Null))]);
        let writer = IndexWriter::new(cluster, "i").backoff(0, Duration::ZERO);
        (0..16).for_each(|number| writer.publish(&batch("p", number), &[upsert("a", number)]).unwrap());
        assert_eq!(reads.try_iter().count(), 5, "{status}");
    }
}

#[test]
fn a_delete_that_cannot_be_read_first_creates_no_index() {
    let Some(url) = server("KEYSTEAD_TEST_OPENSEARCH") else { return };
    // Elasticsearch refuses each document, and OpenSearch the whole request.
    let of_each = json!({ "docs": [{ "error": { "type": "security_exception" } }] });
    for refusal in [(200, of_each), (403, Value::Null)] {
        let (index, bulk, delete) = (unique("unread"), format!("{url}/_bulk"), [DocumentChange::delete("a")]);
        let gateway =
            scripted(
                move |head, body| {
                    if head.contains("/_mget") { refusal.clone() } else { (200, send("POST", &bulk, body)) }
                },
            );
        let writer = IndexWriter::new(Elasticsearch::new([gateway]), &index).backoff(0, Duration::ZERO);
        writer.publish(&batch("p", 0), &delete).unwrap();
        assert_eq!(curl(&[&format!("{url}/{index}")])["status"], 404);
        writer.publish(&batch("p", 1), &[upsert("a", 1), upsert("b", 2)]).unwrap();
        (0..2).for_each(|_| writer.publish(&batch("p", 2), &delete).unwrap());
        assert_eq!(numbers(&url, &index), [2]);
    }
}

#[test]
fn a_gateway_may_hide_the_reasons_of_errors() {
    let Some(url) = server("KEYSTEAD_TEST_OPENSEARCH") else { return };
    let (index, bulk) = (unique("terse"), format!("{url}/_bulk?filter_path=items.*.status"));
    let gateway = scripted(
        move |head, body| {
            if head.contains("/_mget") { (404, Value::Null) } else { (200, send("POST", &bulk, body)) }
        },
    );
    let writer = IndexWriter::new(Elasticsearch::new([gateway]), &index).backoff(0, Duration::ZERO);
    writer.publish(&batch("p", 0), &[upsert("a", 1), upsert("b", 2)]).unwrap();
    writer.publish(&batch("p", 1), &[upsert("a", 3), DocumentChange::delete("b")]).unwrap();
    assert_eq!(numbers(&url, &index), [3]);
}
