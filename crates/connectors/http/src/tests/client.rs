//! Pauses, redirects and secrets.

use super::{Server, batch};
use crate::pause::retry_after;
use crate::{HttpWriter, urls};
use keystead_stream::ErrorKind;
use keystead_stream::engine::Cancellation;
use keystead_testkit::{HttpRequest, http_response};
use reqwest::header::{DATE, HeaderMap, RETRY_AFTER};
use std::time::Duration;

#[test]
fn retry_after_is_a_number_or_a_date_by_the_servers_clock() {
    let seconds = |value: &str, now: &str| {
        let headers = HeaderMap::from_iter([(RETRY_AFTER, value.parse().unwrap()), (DATE, now.parse().unwrap())]);
        retry_after(&headers).map(|pause| pause.as_secs())
    };
    let now = "Sun, 06 Nov 1994 08:49:00 GMT";
    for value in ["37", "Sun, 06 Nov 1994 08:49:37 GMT", "Sunday, 06-Nov-94 08:49:37 GMT", "Sun Nov  6 08:49:37 1994"] {
        assert_eq!(seconds(value, now), Some(37), "{value}");
    }
    assert_eq!(["", "-1", "soon", now].map(|value| seconds(value, "")), [None; 4]);
    assert_eq!(seconds(&"9".repeat(30), now), Some(u64::MAX));
    assert!(seconds("Fri, 31 Dec 9999 23:59:59 GMT", "").is_some());
}

#[test]
fn a_pause_is_bounded_is_kept_by_the_next_call_and_ends_with_the_pipeline() {
    let server = Server::new(|_, count| http_response([429, 200][count], &["Retry-After: 99999999999999999999"], ""));
    let brief = server.at("/").retries(1).max_retry_after(Duration::from_millis(1));
    HttpWriter::new(brief).publish(&batch(), &[b"1"]).unwrap();
    assert_eq!(server.take().len(), 2);

    let (writer, signal) = (HttpWriter::new(server.at("/").retries(1)), Cancellation::default());
    let error = writer.publish(&batch(), &[b"1"]).unwrap_err();
    assert!(error.kind() == ErrorKind::Unavailable && error.cause().contains("pause of 60 s"), "{error}");
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| signal.run(|| writer.publish(&batch(), &[b"1"])));
        while signal.waits() < 2 && !waiting.is_finished() {
            std::thread::sleep(Duration::from_millis(10));
        }
        signal.cancel();
        assert!(waiting.join().unwrap().unwrap_err().cause().contains("cancelled"));
    });
    assert_eq!(server.take().len(), 1);
}

#[test]
fn a_redirect_keeps_the_body_and_the_key_and_takes_no_credentials_to_another_server() {
    let other = Server::new(|_, _| http_response(200, &[], ""));
    let away = format!("Location: {}/c", other.url);
    let server = Server::new(move |request, _| match request.target.as_str() {
        "/a" => http_response(308, &["Location: b"], ""),
        "/b" => http_response(307, &[&away], ""),
        _ => http_response(307, &["Location: /loop"], ""),
    });
    HttpWriter::new(server.at("/a").header("X-Key", "hunter2")).publish(&batch(), &[b"1"]).unwrap();
    let (near, far) = (server.take().remove(1), other.take().remove(0));
    assert_eq!((near.headers["x-key"].as_str(), far.headers.get("x-key")), ("hunter2", None));
    assert_eq!((far.body.as_str(), &far.headers["idempotency-key"]), ("[1]", &near.headers["idempotency-key"]));

    let error = HttpWriter::new(server.at("/loop")).publish(&batch(), &[b"1"]).unwrap_err();
    assert_eq!((error.kind(), server.take().len()), (ErrorKind::Fatal, 6));
    let from = urls::parse("https://a.invalid/").unwrap();
    for location in ["http://a.invalid/", "ftp://a.invalid/", "//me:pw@a.invalid/", "/x/..%2Fy"] {
        assert!(urls::redirect(&from, location).is_err(), "{location}");
    }
}

#[test]
fn no_error_shows_a_secret_that_the_server_repeats() {
    let server = Server::new(|request, count| {
        let HttpRequest { target, headers, .. } = request;
        let echo = format!("{target} {} {} hunter5", &headers["x-key"][7..], headers["authorization"]);
        if count == 0 { http_response(401, &[], &echo) } else { String::new() }
    });
    let endpoint =
        server.at("/hunter2-0123456789?sig=hunter3").header("X-Key", "Bearer hunter4").login("me", "hunter5");
    let writer = HttpWriter::new(endpoint.clone());
    let errors = [(); 2].map(|()| writer.publish(&batch(), &[b"1"]).unwrap_err());
    let broken = HttpWriter::new(server.at("/").header("X-Key", "hunter6\r\nA: b")).validate().unwrap_err();
    let shown = format!("{errors:?} {broken} {endpoint:?} {writer}");
    assert!(shown.contains("denies access") && !shown.contains("hunter") && !shown.contains("bWU6"), "{shown}");
}
