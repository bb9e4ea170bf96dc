//! The registry's client, against scripted answers.

use super::*;
use crate::AvroCodec;
use crate::rows::AvroRows;
use serde_json::json;
use std::sync::atomic::{AtomicU16, Ordering};

const SEVEN: &[u8] = &[0, 0, 0, 0, 1, 14];

fn codec(registry: SchemaRegistry) -> AvroCodec {
    AvroCodec::new(r#""long""#).unwrap().confluent(registry, "a/b")
}

fn answer(status: u16) -> String {
    http_response(status, &["Location: /elsewhere"], r#"{"id":1,"schema":"\"int\""}"#)
}

#[test]
fn no_failure_of_the_registry_is_a_bad_message_or_is_remembered() {
    static STATUS: AtomicU16 = AtomicU16::new(0);
    let codec = codec(registry(|_| answer(STATUS.load(Ordering::Relaxed))));
    let decode = |status| {
        STATUS.store(status, Ordering::Relaxed);
        codec.decode::<i64>(SEVEN)
    };
    for status in [0, 429, 503] {
        assert_fails(decode(status), ErrorKind::Unavailable, "not available");
    }
    for (status, said) in [(401, "credentials"), (307, "redirects"), (404, "bad-schema-ids")] {
        assert_fails(decode(status), ErrorKind::Fatal, said);
    }
    assert_eq!([decode(200), decode(503)], [Ok(7), Ok(7)]);
    assert_fails(codec.decode::<i64>(b"{\"a\":1}"), ErrorKind::BadInput, "wire format");
    assert_fails(
        self::codec(registry(|_| answer(200)).bad_ids([1])).decode::<i64>(SEVEN),
        ErrorKind::BadInput,
        "listed",
    );
}

#[test]
fn credentials_reach_the_server_that_is_up_and_no_message() {
    let down = serve_http(|_| String::new()).unwrap();
    let up = serve_http(|request| match request.headers.get("authorization").map(String::as_str) {
        Some("Basic dTpw" | "Bearer t") => answer(200),
        _ => http_response(401, &[], r#"{"message":"hunter2 is wrong"}"#),
    });
    let urls = format!("{down}, {}/", up.unwrap());
    let new = |user: &str| SchemaRegistry::new(&urls.replace("//", &format!("//{user}"))).unwrap();
    for registry in [new("").basic_auth("u", "p"), new("").bearer_token("t"), new("u:p@")] {
        assert_eq!(codec(registry).decode(SEVEN), Ok(7_i64));
    }
    for registry in [new("").bearer_token("hunter2"), new("u:hunter2@")] {
        assert!(!format!("{registry:?}").contains("hunter2"));
        assert_fails(registry.check(), ErrorKind::Fatal, "status 401");
    }
}

#[test]
fn a_schema_is_registered_only_if_that_is_needed_and_allowed() {
    let encode = |found, added, registers| {
        let registry = registry(move |request| answer(if request.target == "/subjects/a%2Fb" { found } else { added }));
        codec(registry.auto_register(registers)).encode(&7_i64)
    };
    assert_eq!([encode(200, 403, true).unwrap(), encode(404, 200, true).unwrap()], [SEVEN; 2]);
    assert_fails(encode(404, 200, false), ErrorKind::Fatal, "register the schema");
    assert_fails(encode(404, 409, true), ErrorKind::Fatal, "compatible");
    assert_fails(encode(404, 500, true), ErrorKind::Unavailable, "status 500");
}

#[test]
fn references_are_followed_up_to_a_limit() {
    let chain = |length: usize| {
        registry(move |request| {
            let at: usize = request.target.split(['/', '?']).nth(4).map_or(0, |version| version.parse().unwrap());
            let next = if at < length { format!("r{}", at + 1) } else { "int".to_owned() };
            let schema = json!({"type": "record", "name": format!("r{at}"), "fields": [{"name": "a", "type": next}]});
            let references = (at < length).then(|| [json!({"name": next, "subject": "s", "version": at + 1})]);
            http_response(200, &[], &json!({"schema": schema.to_string(), "references": references}).to_string())
        })
    };
    let nested = (0..2).fold(columns([("a", SqlType::Int)]), |inner, _| columns([("a", SqlType::Row(inner))]));
    let row = |length| read(AvroRows::new(Vec::new(), None, Some((chain(length), None))).unwrap(), &nested, SEVEN);
    assert_eq!(row(2).unwrap(), "((7))");
    assert_fails(row(usize::MAX), ErrorKind::BadInput, "100 references");
    let record = |name, ty| json!({"type": "record", "name": name, "fields": [{"name": "a", "type": ty}]});
    let own = AvroCodec::new(&record("r0", record("r1", json!("int"))).to_string()).unwrap();
    assert_eq!(own.confluent(chain(1), "s").decode(SEVEN), Ok(json!({"a": {"a": 7}})));
}
