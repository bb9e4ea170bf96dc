//! Property tests of the parsers of requests. The crate `url` stands for how a browser reads the same text.

use crate::guard::{self, Hosts};
use crate::input::{self, MAX_DEPTH, Query, Raw};
use crate::routes;
use crate::sessions::Cookie;
use http::{HeaderMap, HeaderValue};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::collections::BTreeMap;
use url::{Url, form_urlencoded};

/// A host, between pieces that could make it part of another.
const AUTHORITY: &str = concat!(
    r"(other|[.:@/é ]){0,2}",
    r"(localhost|grid\.test|a\.svc\.test|127\.0\.0\.1|\[::1\])",
    r"(other|:80|[.:@/#\]é]){0,2}"
);

fn is_admitted(headers: &[(&str, &str)]) -> bool {
    let mut request = http::Request::builder().uri("/api/v1/maps");
    for (name, value) in headers {
        request = request.header(*name, value.as_bytes());
    }
    let head = request.body(()).expect("a request").into_parts().0;
    guard::check(&Hosts::new(["grid.test", "*.svc.test"]), &head).is_ok()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1024, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn any_text_survives_a_query(text in r"\PC{0,12}") {
        let encoded: String = form_urlencoded::byte_serialize(text.as_bytes()).collect();
        let query = Query::parse(&format!("key={encoded}"), &["key"]).expect("valid");
        prop_assert_eq!(query.text("key"), Some(text.as_str()));
    }

    #[test]
    fn an_accepted_query_has_its_standard_meaning(text in "key=([a+=é%&]|%[0-9a-fA-F]{2}|%C3%A9|&page=|&key){0,6}") {
        if let Ok(query) = Query::parse(&text, &["key", "page"]) {
            for (name, value) in form_urlencoded::parse(text.as_bytes()) {
                prop_assert_eq!(query.text(&name), Some(&*value));
            }
        }
    }

    #[test]
    fn no_string_hides_or_adds_nesting(text in r#"[\[\]{}"\\é]{0,8}"#, depth in (MAX_DEPTH - 2)..(MAX_DEPTH + 3)) {
        let text = serde_json::to_string(&text).expect("encodes");
        let (open, close) = ("[".repeat(depth - 1), "]".repeat(depth - 1));
        let body = format!("{{{text}: {open}{text}{close}}}");
        let is_read = input::json::<BTreeMap<String, Raw>>(body.as_bytes()).is_ok();
        prop_assert_eq!(is_read, depth <= MAX_DEPTH);
    }

    #[test]
    fn a_shallow_body_is_read_if_it_is_a_json_object(body in r#"\{("a":)?([\[\]{}",\\1é]|"a"){0,4}\}?"#) {
        let is_read = input::json::<BTreeMap<String, Raw>>(body.as_bytes()).is_ok();
        let is_json = serde_json::from_str::<serde_json::Value>(&body).is_ok();
        prop_assert_eq!(is_read, is_json);
    }

    #[test]
    fn any_name_survives_a_path(name in r"[/%~.]{0,3}\PC{0,8}") {
        let encoded: String = name.bytes().map(|byte| format!("%{byte:02X}")).collect();
        let (route, found) = routes::find("GET", &format!("/api/v1/maps/~{encoded}/entries")).expect("a route");
        prop_assert_eq!(route.operation, routes::Operation::ScanEntries);
        prop_assert_eq!(found, name);
    }

    #[test]
    fn a_path_has_the_segments_of_its_route(rest in "/(maps|jobs)(/|/entry|%2F|%C3|[%~é.a]){0,5}") {
        if let Ok((route, _)) = routes::find("GET", &format!("/api/v1{rest}")) {
            prop_assert_eq!(route.path.split('/').count(), rest.split('/').count());
        }
    }

    #[test]
    fn an_admitted_host_is_an_address_or_a_known_name(host in AUTHORITY) {
        let url = Url::parse(&format!("http://{host}/")).ok().filter(|_| is_admitted(&[("host", host.as_str())]));
        if let Some(name) = url.as_ref().and_then(Url::domain) {
            let name = name.trim_end_matches('.');
            prop_assert!(name == "localhost" || name == "grid.test" || name.ends_with(".svc.test"));
        }
    }

    #[test]
    fn an_admitted_origin_is_that_of_the_host(scheme in "https?://|null|ftp://", authority in AUTHORITY) {
        let origin = format!("{scheme}{authority}");
        if is_admitted(&[("host", "localhost:80"), ("origin", origin.as_str())]) {
            let url = Url::parse(&origin).expect("a URL");
            prop_assert_eq!(url.host_str(), Some("localhost"));
            prop_assert_eq!(url.port_or_known_default(), Some(80));
        }
    }

    #[test]
    fn other_cookies_do_not_hide_the_session(others in proptest::collection::vec(32_u8..=255, 0..40)) {
        let mut line: Vec<u8> = others.into_iter().filter(|byte| *byte != 127).collect();
        line.extend_from_slice(b"; keystead-session-80=secret");
        let mut headers = HeaderMap::new();
        headers.insert("cookie", HeaderValue::from_bytes(&line).expect("a header"));
        prop_assert_eq!(Cookie::of(&headers, false).read(&headers), Some("secret"));
    }
}
