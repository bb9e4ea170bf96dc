//! Jobs whose HTTP requests are in flight when their peer is killed or the job is replaced.

use crate::common::process::{Peer, keystead, peers};
use keystead::clock::{self, Instant};
use keystead_testkit::{http_response, serve_http};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const ROWS: u64 = 300;
const POLL_INTERVAL: Duration = Duration::from_millis(20);

async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(120);
    while !holds() {
        assert!(Instant::now() < deadline, "timed out: {what}");
        clock::sleep(POLL_INTERVAL).await;
    }
}

fn run(peer: &Peer, arguments: &[&str]) -> String {
    let output = keystead(&[&peer.address], arguments);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[derive(Default)]
struct Receiver {
    /// The bodies of all requests, by their keys.
    bodies: BTreeMap<String, Vec<String>>,
    /// Until then requests are stored, but their answers are lost.
    answers: bool,
    lookups: u64,
}

impl Receiver {
    fn rows(&self) -> Vec<Value> {
        self.bodies.values().flat_map(|bodies| serde_json::from_str::<Vec<Value>>(&bodies[0]).unwrap()).collect()
    }
}

#[tokio::test]
async fn a_server_that_drops_repeated_keys_has_each_row_once_despite_a_kill_and_a_join() {
    let receiver = Arc::<Mutex<Receiver>>::default();
    let shared = Arc::clone(&receiver);
    let url = serve_http(move |request| {
        let mut receiver = shared.lock();
        if let Some(id) = request.target.strip_prefix("/?id=") {
            receiver.lookups += 1;
            // No two responses are equal, so a row that is computed again is another row.
            let found = json!({ "name": format!("n{id}"), "serial": receiver.lookups });
            return http_response(if receiver.lookups % 70 == 0 { 503 } else { 200 }, &[], &found.to_string());
        }
        receiver.bodies.entry(request.headers["idempotency-key"].clone()).or_default().push(request.body);
        http_response(if receiver.answers { 200 } else { 504 }, &["Retry-After: 1"], "hunter2")
    });
    let (url, dir) = (url.unwrap(), tempfile::tempdir().unwrap());
    let mut peers = peers(4, dir.path(), &["--partitions", "6", "--allow-urls", &url]);
    peers[..3].iter_mut().for_each(Peer::start);
    futures::future::join_all(peers[..3].iter().map(Peer::ready)).await;
    let job = format!(
        "SET 'pipeline.name' = 'enrich';
        CREATE TABLE s (n BIGINT) WITH ('connector' = 'datagen', 'rows-per-second' = '100',
            'fields.n.kind' = 'sequence', 'fields.n.start' = '1', 'fields.n.end' = '{ROWS}');
        CREATE TABLE h (id BIGINT, name STRING, serial BIGINT) WITH ('connector' = 'http', 'url' = '{url}',
            'format' = 'json', 'http.sink.header.X-Key' = 'hunter2', 'http.sink.request.batch.size' = '5',
            'lookup.max-retries' = '0', 'sink.max-retries' = '0');
        INSERT INTO h SELECT n, name, serial FROM s LEFT JOIN h FOR SYSTEM_TIME AS OF PROCTIME() ON n = id"
    );
    run(&peers[0], &["sql", "-e", &job]);
    until("all shards have a batch in flight", || receiver.lock().bodies.len() >= 6).await;
    let mut shown = String::new();
    until("the pipeline says why it waits", || {
        shown = run(&peers[0], &["pipeline", "show", "enrich"]);
        shown.contains("status 504")
    })
    .await;
    shown += &run(&peers[0], &["sql", "-e", "SHOW CREATE TABLE h"]);
    peers[0].kill();
    peers[3].start();
    peers[3].ready().await;
    receiver.lock().answers = true;
    until("the job ends", || {
        let output = keystead(&[&peers[1].address], &["pipeline", "show", "enrich"]);
        String::from_utf8_lossy(&output.stdout).contains("(sql): finished")
    })
    .await;

    let receiver = receiver.lock();
    assert!(receiver.bodies.values().all(|bodies| bodies.iter().all(|body| *body == bodies[0])));
    let mut rows = Vec::from_iter(receiver.rows().iter().map(|row| (row["id"].as_u64().unwrap(), row["name"].clone())));
    rows.sort_by_key(|(id, _)| *id);
    assert_eq!(rows, Vec::from_iter((1..=ROWS).map(|id| (id, json!(format!("n{id}"))))));
    assert!(peers.iter().map(Peer::words).chain([shown]).all(|text| !text.contains("hunter2")));
}

/// The cancelled job's thread reads the state that its successor has written, so only the runtime can stop it.
#[cfg(feature = "elasticsearch")]
#[tokio::test]
async fn a_cancelled_job_does_not_overwrite_its_successors_document_in_opensearch() {
    let Some(url) = keystead_testkit::require_server("KEYSTEAD_TEST_OPENSEARCH") else { return };
    let curl = |url: &str, method: &str, body: &str| {
        let arguments =
            ["-s", "--noproxy", "*", "-HContent-Type: application/json", "-X", method, "--data-binary", body, url];
        String::from_utf8(std::process::Command::new("curl").args(arguments).output().unwrap().stdout).unwrap()
    };
    let ((hold, held), cluster) = (std::sync::mpsc::channel(), url.clone());
    let slow = serve_http(move |request| {
        if request.method == "POST" {
            let (release, released) = std::sync::mpsc::channel::<()>();
            hold.send(release).ok();
            released.recv().ok();
        }
        http_response(200, &[], &curl(&format!("{cluster}{}", request.target), &request.method, &request.body))
    });
    let (index, dir) = (format!("replaced-{}", rand::random::<u64>()), tempfile::tempdir().unwrap());
    let mut peers = peers(3, dir.path(), &["--partitions", "1", "--allow-urls", "*"]);
    peers.iter_mut().for_each(Peer::start);
    futures::future::join_all(peers.iter().map(Peer::ready)).await;
    let launch = |name: &str, host: &str| {
        let job = format!(
            "SET 'pipeline.name' = '{name}';
            CREATE TABLE {name}_in (n INT) WITH ('connector' = 'datagen', 'rows-per-second' = '5');
            CREATE TABLE {name} (id INT PRIMARY KEY NOT ENFORCED, job STRING)
                WITH ('connector' = 'opensearch', 'hosts' = '{host}', 'index' = '{index}');
            INSERT INTO {name} SELECT 1, '{name}' FROM {name}_in"
        );
        run(&peers[0], &["sql", "-e", &job]);
    };
    launch("earlier", &slow.unwrap());
    let read = held.recv_timeout(Duration::from_secs(60)).unwrap();
    run(&peers[0], &["pipeline", "cancel", "earlier"]);
    launch("later", &url);
    until("the successor writes", || curl(&format!("{url}/{index}/_doc/1"), "GET", "").contains("later")).await;
    drop(read);
    assert!(held.recv_timeout(Duration::from_secs(2)).is_err(), "the cancelled job has sent a write");
}
