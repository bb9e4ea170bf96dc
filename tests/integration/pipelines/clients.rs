//! Pushing, subscribing and querying state, through the Rust client and the commands.

use crate::common::{TIMEOUT, addresses, free_ports, until};
use crate::pipelines::commands::Shell;
use keystead::Grid;
use keystead::client::{Client, ClientConfig, RunningPipeline};
use keystead::error::Code;
use keystead::stream::{Pipeline, Subscription, sum};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::path::Path;

#[derive(Clone, Serialize, Deserialize)]
struct Order {
    user: u64,
    cents: i64,
}

fn spending(p: &Pipeline, (): ()) {
    let orders = p.push::<Order>("orders").key_by(|order| order.user);
    orders.aggregate("spent", sum(|order: &Order| order.cents)).sink("totals", Subscription::new());
}

async fn launched(count: usize, dir: &Path) -> (Vec<Grid>, RunningPipeline) {
    let seeds = addresses(&free_ports(count));
    let mut peers = Vec::new();
    for (at, address) in seeds.iter().enumerate() {
        let name = format!("n{at}");
        let peer = Grid::builder().name(&name).listen(address).seeds(seeds.clone()).data(dir.join(&name));
        peers.push(peer.partitions(4).pipeline("spending", spending).start().await.expect("starts"));
    }
    for peer in &peers {
        peer.wait_ready(TIMEOUT).await.expect("serves");
    }
    let config = ClientConfig { deadline: TIMEOUT, ..ClientConfig::default() };
    let client = Client::connect(seeds, config).await.expect("connects");
    (peers, client.pipelines().launch("spending", &()).await.expect("launches"))
}

#[tokio::test(flavor = "multi_thread")]
async fn pusher_and_subscriber_lose_and_repeat_nothing_when_their_peer_stops() {
    const USERS: u64 = 10;
    const EACH: i64 = 900;
    let dir = tempfile::tempdir().expect("a directory");
    let (mut peers, running) = launched(3, dir.path()).await;
    let orders: Vec<Order> = (0..USERS * EACH as u64).map(|at| Order { user: at % USERS, cents: 1 }).collect();

    let mut pusher = running.pusher("orders", "till");
    for order in &orders[..5_000] {
        pusher.send(order).await.expect("sends");
    }
    pusher.flush().await.expect("commits");
    let mut subscriber = running.subscribe::<(u64, i64)>("totals");
    let mut seen = Vec::new();
    for _ in 0..7 {
        seen.push(subscriber.next().await.expect("reads").expect("an output"));
    }
    // A reader that restarts from its stored token, in the middle of a page.
    let stored = subscriber.token().to_string();
    subscriber = running.subscribe("totals").resume_from(stored.parse().expect("a token"));
    seen.extend(subscriber.next_batch().await.expect("reads").expect("outputs"));
    subscriber.acknowledge().await.expect("acknowledges");

    peers.remove(0).shutdown().await;
    // A producer that restarts and repeats part of its input, and one that continues.
    let mut pusher = running.pusher("orders", "till").starting_at(4_000);
    for order in &orders[4_000..6_000] {
        pusher.send(order).await.expect("sends");
    }
    pusher.flush().await.expect("commits");
    let mut gap = running.pusher("orders", "till").starting_at(6_001);
    gap.send(&orders[0]).await.expect("buffers");
    assert_eq!(gap.flush().await.expect_err("a gap").resend_from, Some(6_000));
    let mut pusher = running.pusher("orders", "till");
    for order in &orders[6_000..] {
        pusher.send(order).await.expect("sends");
    }
    pusher.finish().await.expect("finishes");

    while let Some(batch) = subscriber.next_batch().await.expect("reads") {
        seen.extend(batch);
        subscriber.acknowledge().await.expect("acknowledges");
    }
    seen.sort_by_key(|(user, _)| *user);
    let expected: Vec<_> = (0..USERS).flat_map(|user| (1..=EACH).map(move |total| (user, total))).collect();
    assert!(seen == expected, "{} outputs", seen.len());
    let mut stale = running.subscribe::<Value>("totals").resume_from(stored.parse().expect("a token"));
    assert!(!matches!(stale.next().await, Ok(Some(_))), "acknowledged outputs are gone");

    running.wait().await.expect("finishes");
    let spent = running.state("spent");
    assert_eq!((spent.get(&3_u64).await, spent.get::<i64>(&USERS).await), (Ok(Some(EACH)), Ok(None)));
    assert_eq!(spent.get_text("3").await, Ok(Some(EACH)));
    assert_eq!(spent.get::<i64>(&3_i64).await.expect_err("a signed key").code, Code::WrongCodec);
    assert_eq!(spent.get::<String>(&3_u64).await.expect_err("not text").code, Code::ValueMismatch);
    let mut all = spent.scan::<u64, i64>().collect().await.expect("scans");
    all.sort_unstable();
    assert_eq!(all, (0..USERS).map(|user| (user, EACH)).collect::<Vec<_>>());
    assert_eq!(peers[0].pipeline("spending").await.expect("is there").name(), "spending");
    assert_eq!(peers[0].pipeline("other").await.expect_err("is not there").code, Code::NoSuchJob);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_commands_push_lines_once_and_resume_a_subscription() {
    let dir = tempfile::tempdir().expect("a directory");
    let (peers, _running) = launched(1, dir.path()).await;
    let shell = Shell::new(peers[0].address());
    let order = "{\"user\": 1, \"cents\": 1}\r\n";
    let push = "pipeline push spending orders orders.jsonl --producer day";

    shell.write("orders.jsonl", &format!("\u{FEFF}{order}\n{order}{{\"user\": \n{order}"));
    shell.fails(push, 1, &["orders.jsonl, line 4", "not JSON", "the 2 events before"]);
    shell.write("orders.jsonl", &format!("{}{{\"user\": -1}}\n{order}", order.repeat(5)));
    shell.fails(push, 1, &["KS4005", "orders.jsonl, line 6", "the 5 events before"]);
    shell.write("orders.jsonl", &order.repeat(6));
    assert_eq!(shell.json(push), json!({"pushed": 1, "skipped": 5, "producer": "day", "finished": false}));
    shell.fails("pipeline push spending nothing", 3, &["nothing"]);
    shell.fails("pipeline subscribe spending totals --from x", 1, &["KS7002"]);

    let first = shell.text("pipeline subscribe spending totals --count 2 --tokens");
    let (tokens, events): (Vec<&str>, Vec<&str>) = first.lines().partition(|line| line.starts_with("token "));
    assert_eq!(events, ["[1,1]", "[1,2]"]);
    let token = tokens.last().expect("a token").trim_start_matches("token ");
    let next = shell.json(&format!("pipeline subscribe spending totals --count 1 --from {token}"));
    assert!(next["event"] == json!([1, 3]) && next["position"].is_u64(), "{next}");

    // A line is pushed while the input is still open, and an idle subscriber ends when its reader goes away.
    let mut pusher = shell.spawn("pipeline push spending orders");
    pusher.stdin.as_mut().expect("a pipe").write_all(order.as_bytes()).expect("writes");
    let mut subscriber = shell.spawn("pipeline subscribe spending totals");
    let lines = BufReader::new(subscriber.stdout.take().expect("a pipe")).lines();
    assert_eq!(lines.take(7).last().expect("lines").expect("text"), "[1,7]");
    until("the subscriber's end", async || subscriber.try_wait().expect("asked").is_some()).await;
    assert!(subscriber.wait().expect("has ended").success());
    assert_eq!(pusher.wait_with_output().expect("ends").stdout, b"Pushed 1 events.\n");

    assert!(shell.run("pipeline push spending orders --finish", order).status.success());
    assert_eq!(shell.text("pipeline subscribe spending totals --ack").lines().count(), 8);
    assert_eq!(shell.text("pipeline subscribe spending totals"), "");
}
