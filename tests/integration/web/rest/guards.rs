//! What the server refuses to every caller: other origins and hosts, plaintext, bad input and idle connections.

use super::http::TIMEOUT;
use super::peers::{self, keystead};
use super::schema;
use serde_json::json;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;

#[test]
fn other_sites_and_bad_input_are_refused() {
    let dir = tempfile::tempdir().expect("a folder");
    let peer = peers::start(1, dir.path(), &["--http-hosts", "grid.example"]).remove(0);
    let http = &peer.http;
    let mut slow = TcpStream::connect(&http.address).expect("connects");
    slow.write_all(b"GET /healthz HTTP/1.1\r\nhost: loc").expect("sends");

    let rebound = http.with("host", "other.example").with("origin", "http://other.example");
    for (method, path, _) in schema::operations() {
        let path = path.replace(['{', '}'], "");
        rebound.send(&method, &path, "").fails(403, "--http-hosts");
        http.with("origin", "http://127.0.0.1:1").send(&method, &path, "").fails(403, "another origin");
        http.with("sec-fetch-site", "cross-site").send(&method, &path, "").fails(403, "another origin");
        if method == "POST" || method == "PUT" {
            http.with("content-type", "text/plain").send(&method, &path, "").fails(415, "application/json");
        }
    }
    assert_eq!(http.get("maps").ok()["maps"], json!([]));
    assert_eq!(rebound.get("/").status, 403);
    assert_eq!(["/healthz", "/readyz", "/metrics"].map(|path| rebound.get(path).status), [200; 3]);
    http.with("host", "grid.example:8").with("origin", "http://grid.example:8").put("maps/m", json!({})).ok();

    let preflight = http.with("origin", "http://other.example").send("OPTIONS", "maps/m", "");
    assert_eq!((preflight.status, preflight.header("allow")), (405, Some("GET, PUT, DELETE")));
    for answer in [preflight, http.get("/"), http.get("members"), http.get("/nothing"), rebound.get("/")] {
        let policy = answer.header("content-security-policy").expect("a policy");
        assert!(policy.contains("frame-ancestors 'none'") && !policy.contains("unsafe"), "{policy}");
        assert_eq!(answer.header("x-content-type-options"), Some("nosniff"));
        assert_eq!(answer.header("cache-control"), Some("no-store"));
        assert_eq!(answer.header("access-control-allow-origin"), None);
    }

    let entry = "maps/m/entry?key=k";
    let bodies = [
        ("{".to_owned(), 400, "cannot be read"),
        ("[1]".to_owned(), 400, "not a JSON object"),
        ("{}".to_owned(), 400, "value or value_base64"),
        (r#"{"value": 1, "if_absnet": true}"#.to_owned(), 400, "if_absnet"),
        (r#"{"value_base64": "!"}"#.to_owned(), 400, "not base64"),
        (format!(r#"{{"value": {}}}"#, "[".repeat(100_000)), 400, "nested"),
        (json!({ "value": "x".repeat(600_000) }).to_string(), 413, "the value has"),
        (" ".repeat((4 << 20) + 1), 413, "the body has"),
    ];
    for (body, status, words) in bodies {
        http.send("PUT", entry, &body).fails(status, words);
    }
    let targets = [
        (entry, 404, "no such key"),
        ("maps/m/entry", 400, "key or key_base64"),
        ("maps/m/entry?key=", 400, "empty"),
        ("maps/m/entry?key=%FF", 400, "UTF-8"),
        ("maps/m/entries?limit=0", 400, "between 1 and"),
        ("maps/m/entries?limt=1", 400, "limt"),
        ("maps/m/entries?page=AAAA", 400, "token"),
        ("maps/a%2Fb", 400, "KS1002"),
        ("jobs/xyz", 400, "hexadecimal"),
        ("/api/v2/maps", 404, "openapi.json"),
        ("/../Cargo.toml", 404, "nothing"),
    ];
    for (target, status, words) in targets {
        http.get(target).fails(status, words);
    }

    slow.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    slow.read_to_end(&mut Vec::new()).expect("the peer closes a connection whose request never ends");
}

#[test]
fn idle_connections_do_not_keep_probes_out() {
    let dir = tempfile::tempdir().expect("a folder");
    let peer = peers::start(1, dir.path(), &[]).remove(0);
    let connect = || TcpStream::connect(&peer.http.address).expect("connects");
    let mut idle = Vec::new();
    // More than the limit. Each probe also shows that the peer has accepted the connections before it.
    for _ in 0..11 {
        idle.extend(std::iter::repeat_with(connect).take(50));
        assert_eq!(peer.http.get("/healthz").status, 200);
    }
    idle[0].set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    assert_eq!(idle[0].read(&mut [0]).expect("closed"), 0);
}

#[test]
fn a_peer_without_a_grid_answers_probes_and_scrapes() {
    let dir = tempfile::tempdir().expect("a folder");
    let mut peer = peers::spawn(3, 1, dir.path(), &[]).remove(0);
    peer.wait_for("/healthz");
    let ready = peer.http.get("/readyz");
    assert!(ready.status == 503 && ready.body != "not ready\n", "{ready:?}");
    assert!(peer.http.get("/metrics").body.contains("keystead_ready 0"));
    peer.http.put("maps/m", json!({})).fails(503, "KS3004");
}

#[test]
fn with_tls_only_probes_may_use_plaintext() {
    let dir = tempfile::tempdir().expect("a folder");
    let file = |name: &str| dir.path().join(name).display().to_string();
    let (ca, cert, key) = (file("certs/ca.crt"), file("certs/n1.crt"), file("certs/n1.key"));
    keystead(&["cert", "ca", "--dir", &file("certs")], None, "");
    keystead(&["cert", "peer", "n1", "--dir", &file("certs"), "--host", "n1.example"], None, "");
    let tls = ["--tls-ca", &ca, "--tls-cert", &cert, "--tls-key", &key];
    let peer = peers::start(1, dir.path(), &tls).remove(0);
    for path in ["/", "/login", "/metrics", "members"] {
        peer.http.get(path).fails(400, "https://");
    }

    let curl = |path: &str, options: &[&str]| {
        let mut command = Command::new("curl");
        command.args(["-q", "-sSi", "--noproxy", "*", "--cacert", &ca]).args(options);
        let output = command.arg(format!("https://{}/api/v1/{path}", peer.http.address)).output().expect("curl runs");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    let answers = |answer: String, status: &str| assert_eq!(answer.split(' ').nth(1), Some(status), "{answer}");
    let stats = curl("stats", &["-H", "Host: n1.example"]);
    assert!(stats.contains(&format!("\"https://{}\"", peer.http.address)), "{stats}");
    let create = ["user", "create", "root", "--grant", "admin", "--no-password"];
    peer.keystead(&[&create[..], &tls].concat(), None, "");
    let token = peer.keystead(&[&["token", "create", "root"][..], &tls].concat(), None, "");
    answers(curl("members", &[]), "401");
    answers(curl("members", &["--cert", &cert, "--key", &key]), "200");

    std::fs::write(file("login.json"), json!({ "token": token }).to_string()).expect("writes");
    let (jar, body) = (file("cookies"), format!("@{}", file("login.json")));
    let login = curl("session", &["-H", "Content-Type: application/json", "-d", &body, "-c", &jar]);
    assert!(login.contains("__Host-keystead-session-") && login.contains("; Secure"), "{login}");
    answers(curl("members", &["-b", &jar]), "200");
}
