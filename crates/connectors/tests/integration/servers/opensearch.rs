//! The Elasticsearch sink against OpenSearch, and against a scripted server for overload and wrong credentials.

use super::http::{curl, scripted};
use super::{batch, publish_rest, server, unique};
use keystead_connectors::elasticsearch::{DocumentChange, Elasticsearch, IndexWriter, ToElasticsearch};
use keystead_stream::{ErrorKind, Sink, Timestamp};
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
    let url = scripted(move |_, body| {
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
