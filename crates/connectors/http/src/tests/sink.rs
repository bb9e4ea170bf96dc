//! Batches, their keys, and refused rows.

use super::{Server, batch};
use crate::{HttpWriter, ToHttp};
use keystead_stream::{BatchId, ErrorKind, Result, Sink, Timestamp};
use keystead_testkit::{HttpRequest, http_response};
use std::collections::{BTreeSet, HashMap};

fn rows(text: &str) -> Vec<&[u8]> {
    text.split(' ').map(str::as_bytes).collect()
}

fn sent(server: &Server) -> Vec<(String, String)> {
    server.take().into_iter().map(|it| (it.headers["idempotency-key"].clone(), it.body)).collect()
}

fn refuse_negatives(request: &HttpRequest, _: usize) -> String {
    http_response(if request.body.contains('-') { 422 } else { 200 }, &[], "")
}

/// What a server has that refuses negative numbers and drops repeated keys. No key may have two bodies.
fn stored(server: &Server) -> String {
    let (mut known, mut bodies) = (HashMap::new(), Vec::new());
    for (key, body) in sent(server) {
        match known.insert(key, body.clone()) {
            Some(earlier) => assert_eq!(earlier, body),
            None if body.contains('-') => {}
            None => bodies.push(body.trim_matches(['[', ']']).replace(',', " ")),
        }
    }
    bodies.join(" ")
}

fn retried<T>(work: impl Fn() -> Result<T>) -> Result<T> {
    (0..50).map(|_| work()).find(|it| !it.as_ref().is_err_and(|it| it.kind() == ErrorKind::Unavailable)).unwrap()
}

fn refused(writer: &HttpWriter, text: &str) -> Vec<usize> {
    assert_eq!(retried(|| writer.publish(&batch(), &rows(text))).unwrap_err().kind(), ErrorKind::Fatal);
    retried(|| writer.find_refused(&batch(), &rows(text))).unwrap().into_iter().map(|(at, _)| at).collect()
}

#[test]
fn another_peer_repeats_the_keys_and_no_other_request_has_them() {
    let server = Server::new(refuse_negatives);
    let publish = |id: BatchId| {
        let writer = HttpWriter::new(server.at("/")).max_rows(2).max_bytes(7);
        writer.publish(&id, &rows("1 1 1 1 22 33 44 555 12345678")).unwrap();
        sent(&server)
    };
    let first = publish(batch());
    assert_eq!(
        Vec::from_iter(first.iter().map(|it| &it.1)),
        ["[1,1]", "[1,1]", "[22,33]", "[44]", "[555]", "[12345678]"]
    );
    assert_eq!(first[0].0, "b95893c4-32b2-8595-acb3-c6392dc79304", "peers of different releases must agree");
    assert_eq!(publish(batch()), first);
    let others = [
        BatchId { pipeline: "po".into(), sink: "ut".into(), ..batch() },
        BatchId { launch: 8, ..batch() },
        BatchId { partition: 4, ..batch() },
        BatchId { number: 6, ..batch() },
    ];
    assert_eq!(BTreeSet::from_iter(others.into_iter().flat_map(publish).chain(first).map(|it| it.0)).len(), 30);
}

#[test]
fn the_rows_around_refused_ones_arrive_once_and_in_order_although_answers_are_lost() {
    let server =
        Server::new(|request, count| if count % 2 == 1 { String::new() } else { refuse_negatives(request, 0) });
    let writer = HttpWriter::new(server.at("/")).max_rows(4);
    assert_eq!(refused(&writer, "1 1 1 1 1 -1 1 2 3 -2 -1 1"), [5, 9, 10]);
    // The runtime may remove only some at a time.
    assert_eq!(refused(&writer, "1 1 1 1 1 1 2 3 -1 1"), [8]);
    writer.publish(&batch(), &rows("1 1 1 1 1 1 2 3 1")).unwrap();
    assert_eq!(stored(&server), "1 1 1 1 1 1 2 3 1");
}

#[test]
fn a_failover_around_dead_letters_loses_no_row_and_repeats_no_single_one() {
    for (is_single, expected) in [(true, "1 2 1 3"), (false, "1 2 1 3 1 3")] {
        let server = Server::new(refuse_negatives);
        let plain = || HttpWriter::new(server.at("/")).max_rows(2);
        let peer = || if is_single { plain().single() } else { plain() };
        assert_eq!([(); 2].map(|()| refused(&peer(), "1 2 -1 1 3")), [[2], [2]]);
        peer().publish(&batch(), &rows("1 2 1 3")).unwrap();
        assert_eq!(stored(&server), expected);
    }
}

#[test]
fn a_request_that_is_too_large_is_halved_under_any_policy() {
    let server = Server::new(|request, _| http_response(if request.body.len() > 5 { 413 } else { 204 }, &[], ""));
    let writer = HttpWriter::new(server.at("/"));
    writer.publish(&batch(), &rows("1 2 3")).unwrap();
    assert_eq!(stored(&server), "1 2 3 1 2 3");
    assert_eq!(refused(&writer, "1 12345 3"), [1]);
}

#[test]
fn a_status_that_is_not_about_a_row_makes_no_dead_letters() {
    let cases = [
        [301, 303, 401, 404].map(|it| (it, ErrorKind::Fatal)),
        [409, 429, 500, 502].map(|it| (it, ErrorKind::Unavailable)),
    ];
    for (status, kind) in cases.concat() {
        let server = Server::new(move |_, _| http_response(status, &["Location: /login"], ""));
        let error = HttpWriter::new(server.at("/")).find_refused(&batch(), &rows("1 2")).unwrap_err();
        assert_eq!((error.kind(), server.take().len()), (kind, 1), "{error}");
    }
}

#[test]
fn events_have_one_encoding_and_cannot_become_two_rows() {
    let server = Server::new(refuse_negatives);
    let event = [HashMap::from(["d", "b", "a", "e", "c"].map(|name| (name, 0.1_f32)))];
    ToHttp::json(HttpWriter::new(server.at("/"))).publish(&batch(), vec![(Timestamp(0), event)]).unwrap();
    assert_eq!(server.take()[0].body, r#"[[{"a":0.1,"b":0.1,"c":0.1,"d":0.1,"e":0.1}]]"#);

    let sink = ToHttp::new(HttpWriter::new(server.at("/")), |text: &&str| Ok(text.as_bytes().to_vec()));
    let events = vec![(Timestamp(0), "1"), (Timestamp(0), "2,3")];
    assert!(sink.publish(&batch(), events.clone()).is_err());
    assert!(matches!(sink.find_refused(&batch(), events).unwrap()[..], [(1, _)]));
    assert!(server.take().is_empty());
}
