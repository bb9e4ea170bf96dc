//! Roles on every route, and the console's login.

use super::http::{Http, until};
use super::peers::{self, Peer};
use super::schema;
use base64::prelude::{BASE64_STANDARD, Engine};
use keystead_web::assets::ASSETS;
use keystead_web::routes::ROUTES;
use serde_json::{Value, json};

const PASSWORD: &str = "correct horse battery";

/// Each user's only grant. The map `m` and the pipeline `p` are the ones that requests name.
const GRANTS: [&str; 11] = [
    "admin:map:other",
    "admin:pipeline:other",
    "read:map:m",
    "write:map:m",
    "admin:map:m",
    "read:pipeline:p",
    "write:pipeline:p",
    "admin:pipeline:p",
    "read",
    "write",
    "admin",
];

/// Creates the first user, and returns a token of it.
fn create_root(peer: &Peer) -> String {
    peer.keystead(&["user", "create", "root", "--grant", "admin", "--password-stdin"], None, PASSWORD);
    peer.keystead(&["token", "create", "root", "--user", "root"], None, PASSWORD)
}

fn create_user(peer: &Peer, root: &str, name: &str, grant: &str) -> String {
    peer.keystead(&["user", "create", name, "--grant", grant, "--no-password"], Some(root), "");
    peer.keystead(&["token", "create", name], Some(root), "")
}

/// Whether a grant covers an operation's `x-role`.
fn covers(grant: &str, needed: &str) -> bool {
    let Some((role, scope)) = needed.split_once(':') else { return true };
    let rank = |role: &str| ["read", "write", "admin"].iter().position(|each| *each == role).expect("a role");
    let (held, on) = grant.split_once(':').unwrap_or((grant, "grid"));
    let applies =
        on == "grid" || scope == "any" || matches!((scope, on), ("map", "map:m") | ("pipeline", "pipeline:p"));
    applies && rank(held) >= rank(role)
}

/// A well-formed request for an operation, so that nothing but the role can be the reason for a refusal.
fn request(path: &str, operation: &Value, folder: &str) -> (String, String) {
    let names = [
        ("{map}", "m"),
        ("{table}", "m"),
        ("{pipeline}", "p"),
        ("{member}", "none"),
        ("{task}", "none"),
        ("{app}", "none"),
        ("{job}", "1"),
    ];
    let path = names.iter().fold(path.to_owned(), |path, (pattern, name)| path.replace(pattern, name));
    let (query, body) = match operation["operationId"].as_str().expect("an id") {
        "getEntry" | "deleteEntry" | "incrementEntry" => ("?key=k".to_owned(), json!({})),
        "putEntry" => ("?key=k".to_owned(), json!({ "value": 1 })),
        "commitTransaction" => (String::new(), json!({ "items": [{ "action": "delete", "map": "m", "key": "k" }] })),
        "runTask" | "startJob" => (String::new(), json!({ "key": "k" })),
        "launchPipeline" => (String::new(), json!({ "kind": "none" })),
        "pushEvents" => (String::new(), json!({ "source": "s", "producer": "p", "first": 0, "events": [] })),
        "scanState" => ("?state=s".to_owned(), json!({})),
        "getState" => ("?state=s&key=k".to_owned(), json!({})),
        "getSavepoint" | "disposeSavepoint" => (format!("?url={folder}"), json!({})),
        "restoreSavepoint" => (String::new(), json!({ "url": folder, "name": "p" })),
        "runSql" => (String::new(), json!({ "script": "SHOW FUNCTIONS" })),
        _ => (String::new(), json!({})),
    };
    (path + &query, if operation.get("requestBody").is_some() { body.to_string() } else { String::new() })
}

#[test]
fn every_route_needs_its_role() {
    let dir = tempfile::tempdir().expect("a folder");
    let peer = peers::start(1, dir.path(), &[]).remove(0);
    let (anonymous, root) = (&peer.http, create_root(&peer));
    let user = |(at, grant)| (grant, anonymous.bearer(&create_user(&peer, &root, &format!("u{at}"), grant)));
    let users: Vec<(&str, Http)> = GRANTS.into_iter().enumerate().map(user).collect();
    let stale =
        anonymous.with("cookie", &format!("keystead-session-{}=x", anonymous.address.rsplit(':').next().unwrap()));

    let operations = schema::operations();
    assert_eq!(operations.len(), ROUTES.len());
    let mut wrong = Vec::new();
    for (method, path, operation) in operations {
        let needed = operation["x-role"].as_str().expect("a role");
        if !cfg!(feature = "sql") && path.contains("/tables/") {
            continue;
        }
        let (target, body) = request(path, operation, &dir.path().join("none").display().to_string());
        if needed == "none" {
            assert_eq!((method.as_str(), path), ("POST", "/api/v1/session"), "only the login is open");
            continue;
        }
        for client in [anonymous, &stale] {
            let answer = client.send(&method, &target, &body);
            answer.fails(401, "KS6004");
            assert_eq!(answer.header("www-authenticate"), Some("Bearer"));
        }
        for (grant, client) in &users {
            // The grid-wide `write` that a launch also needs cannot come with these single grants.
            let is_allowed =
                covers(grant, needed) && (operation["operationId"] != "launchPipeline" || *grant == "admin");
            if operation["operationId"] == "createMap" {
                // A reader may ask for a map that exists.
                anonymous.bearer(&root).delete(&target);
            }
            let answer = client.send(&method, &target, &body);
            if answer.status == 401 || is_allowed == (answer.status == 403) || answer.status >= 500 {
                wrong.push(format!("{method} {path} needs {needed}; {grant} got {} {}", answer.status, answer.body));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));

    for asset in ASSETS {
        let expected = if asset.public {
            200
        } else if asset.path == "/" {
            303
        } else {
            401
        };
        assert_eq!(anonymous.get(asset.path).status, expected, "{}", asset.path);
        assert_eq!(users[0].1.get(asset.path).header("content-type"), Some(asset.content_type));
    }
    assert_eq!(anonymous.get("/").header("location"), Some("/login"));
    assert_eq!(
        [anonymous.get("/login"), anonymous.get("/healthz"), anonymous.get("/readyz")].map(|it| it.status),
        [200; 3]
    );
    anonymous.get("/metrics").fails(401, "KS6004");
    for (grant, client) in &users {
        let expected = if covers(grant, "read:grid") { 200 } else { 403 };
        assert_eq!(client.with("host", "any.example").get("/metrics").status, expected, "{grant}");
    }

    // Lists and SQL show no more than the other routes.
    let (admin, reader) = (anonymous.bearer(&root), &users[2].1);
    for name in ["m", "secret"] {
        admin.put(&format!("maps/{name}"), json!({})).ok();
    }
    assert_eq!(reader.get("maps").ok()["maps"].as_array().map(Vec::len), Some(1));
    assert_eq!([reader.get("maps/secret").status, reader.get("maps/missing").status], [403; 2]);
    #[cfg(feature = "sql")]
    reader.post("sql", json!({ "script": "SELECT * FROM maps.secret" })).fails(403, "KS6004");
}

#[test]
fn a_login_lasts_until_the_logout_or_the_end_of_its_credentials() {
    let dir = tempfile::tempdir().expect("a folder");
    let audit = dir.path().join("audit.log");
    let peer = peers::start(1, dir.path(), &["--audit-log", &audit.display().to_string()]).remove(0);
    let (http, root) = (&peer.http, create_root(&peer));
    let log_in = |credentials: Value| {
        let answer = http.post("session", credentials);
        let (cookie, attributes) = answer.header("set-cookie").and_then(|it| it.split_once(';')).expect(&answer.body);
        assert!(attributes.ends_with("HttpOnly; SameSite=Strict"), "{attributes}");
        (answer.ok(), http.with("cookie", cookie))
    };

    let (session, browser) = log_in(json!({ "user": "root", "password": PASSWORD }));
    assert_eq!((&session["user"], &session["grants"]), (&json!("root"), &json!(["admin"])));
    assert_eq!(browser.get("/").status, 200);
    browser.with("origin", "http://other.example").put("maps/m", json!({})).fails(403, "another origin");
    assert_eq!(browser.post("rebalance/pause", json!({})).ok()["pause"]["by"], "root");
    assert!(browser.delete("session").header("set-cookie").is_some_and(|cookie| cookie.contains("Max-Age=0")));
    assert_eq!(browser.get("members").status, 401);

    let basic = format!("Basic {}", BASE64_STANDARD.encode(format!("root:{PASSWORD}")));
    assert_eq!(http.with("authorization", &basic).get("session").ok()["user"], "root");

    let token = create_user(&peer, &root, "ann", "read");
    let (_, browser) = log_in(json!({ "token": token }));
    peer.keystead(&["user", "grant", "ann", "write:map:m"], Some(&root), "");
    assert_eq!(browser.get("session").ok()["grants"].as_array().map(Vec::len), Some(2));
    peer.keystead(&["user", "delete", "ann"], Some(&root), "");
    assert_eq!([browser.get("members").status, browser.get("/").status], [401, 303]);

    http.post("session", json!({})).fails(400, "user and password");
    http.post("session", json!({ "user": "root", "password": "x".repeat(20_000) })).fails(413, "KS1003");
    let guess = || http.post("session", json!({ "user": "root", "password": "a wrong password" }));
    let refused = guess();
    assert!(refused.status == 401 && refused.header("set-cookie").is_none(), "{refused:?}");
    until("failed logins are limited", || (guess().status == 429).then_some(()));
    let records = until("the audit log", || std::fs::read_to_string(&audit).ok().filter(|text| text.contains("ann")));
    assert!(records.lines().any(|line| line.contains("http") && line.contains("rebalance")), "{records}");
    for secret in [PASSWORD, "a wrong password", &token] {
        assert!(!records.contains(secret) && !peer.process.log().contains(secret));
    }
}
