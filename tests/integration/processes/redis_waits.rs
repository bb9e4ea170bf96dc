//! One Redis client that is slow, or whose script is, does not hold up the others.

use super::redis::{OPTIONS, ask, connect, start};
use crate::common::process::{Peer, peers};
use crate::common::until;
use keystead_resp::client::Connection;
use keystead_resp::reply::{OK, Reply};
use std::thread::JoinHandle;
use std::time::Duration;
use tempfile::TempDir;

const ENDLESS: &str = "while true do redis.call('exists', KEYS[1]) end";

async fn peer(options: &[&str]) -> (Peer, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let mut peers = peers(1, dir.path(), options);
    start(&mut peers).await;
    (peers.remove(0), dir)
}

/// Sends a blocking command, and waits until that many clients are blocked.
async fn block(client: &mut Connection, command: &[&str], (observer, blocked): (&mut Connection, usize)) {
    client.send(command).unwrap();
    let line = format!("blocked_clients:{blocked}\r");
    let info = |observer: &mut Connection| ask(observer, "info clients").bytes().cloned().unwrap();
    until("a blocked client", async || String::from_utf8_lossy(&info(observer)).contains(&line)).await;
}

fn subscriber(peer: &Peer) -> Connection {
    let mut client = connect(peer);
    ask(&mut client, "hello 3");
    ask(&mut client, "subscribe news");
    client
}

/// Starts a script, and gives it time to begin.
async fn run(peer: &Peer, script: &'static str, key: &'static str) -> JoinHandle<Reply> {
    let mut client = connect(peer);
    let call = move || client.send(&["eval", script, "1", key]).and_then(|()| client.receive()).unwrap();
    let thread = std::thread::Builder::new().spawn(call).unwrap();
    keystead::clock::sleep(Duration::from_millis(200)).await;
    thread
}

#[tokio::test]
async fn a_blocked_client_that_reads_no_messages_is_overtaken() {
    let (peer, _dir) = peer(OPTIONS).await;
    let (mut stuck, mut next, mut other) = (subscriber(&peer), connect(&peer), connect(&peer));
    block(&mut stuck, &["blpop", "jobs", "0"], (&mut other, 1)).await;
    block(&mut next, &["blpop", "jobs", "15"], (&mut other, 2)).await;
    let message = "m".repeat(1 << 20);
    (0..24).for_each(|_| assert_eq!(other.call(&["publish", "news", &message]).unwrap(), Reply::Int(1)));
    ask(&mut other, "rpush jobs x");
    assert_eq!(next.receive().unwrap(), Reply::bulks(["jobs", "x"]));
}

#[tokio::test]
async fn a_move_that_waits_for_its_target_is_overtaken() {
    let (peer, _dir) = peer(OPTIONS).await;
    let (mut mover, mut next, mut other) = (connect(&peer), connect(&peer), connect(&peer));
    // The two keys are in different partitions.
    block(&mut mover, &["blmove", "b", "a", "left", "left", "0"], (&mut other, 1)).await;
    block(&mut next, &["blpop", "b", "4"], (&mut other, 2)).await;
    let script = run(&peer, ENDLESS, "a").await;
    ask(&mut other, "rpush b x");
    assert_eq!(next.receive().unwrap(), Reply::bulks(["b", "x"]));
    assert!(matches!(script.join().unwrap(), Reply::Error(_)));
}

#[tokio::test]
async fn a_message_does_not_let_a_blocked_client_jump_the_queue() {
    let (peer, _dir) = peer(OPTIONS).await;
    let mut other = connect(&peer);
    for round in 0..20 {
        let (mut first, mut second, jobs) = (connect(&peer), subscriber(&peer), format!("jobs-{round}"));
        block(&mut first, &["blpop", &jobs, "5"], (&mut other, 1)).await;
        block(&mut second, &["blpop", &jobs, "5"], (&mut other, 2)).await;
        let script = "redis.call('rpush', KEYS[1], 'x') redis.call('publish', 'news', 'm')";
        other.send(&["publish", "news", "m"]).unwrap();
        other.call(&["eval", script, "1", &jobs]).and_then(|_| other.receive()).unwrap();
        assert_eq!(first.receive().unwrap(), Reply::bulks([&*jobs, "x"].map(str::to_owned)));
    }
}

#[tokio::test]
async fn a_slow_script_delays_only_its_own_slots() {
    let (peer, _dir) = peer(&["--partitions", "1", "--redis", "127.0.0.1:0"]).await;
    let mut other = connect(&peer);
    let script = run(&peer, "redis.call('set', KEYS[1], 1) while true do redis.call('exists', KEYS[1]) end", "a").await;
    for count in 1..=20 {
        assert_eq!([ask(&mut other, "incr b"), ask(&mut other, "dbsize")], [Reply::Int(count), Reply::Int(1)]);
    }
    assert!(!script.is_finished(), "the other client has waited for the script");
    assert_eq!(ask(&mut other, "get a"), Reply::Nil);
    assert!(matches!(script.join().unwrap(), Reply::Error(_)));
}

#[tokio::test]
async fn a_slow_script_is_atomic_also_for_keys_that_it_has_not_named() {
    let (peer, _dir) = peer(&["--partitions", "1", "--redis", "127.0.0.1:0"]).await;
    let mut other = connect(&peer);
    assert_eq!(ask(&mut other, "mset a 0 b 0"), OK);
    let add = "local a, b = redis.call('get', 'a'), redis.call('get', 'b') for _ = 1, 20000000 do end \
               return redis.call('mset', 'a', a + 1000000, 'b', b + 1000000)";
    let mut scripted = connect(&peer);
    let script = std::thread::Builder::new().spawn(move || scripted.call(&["eval", add, "1", "a"]).unwrap()).unwrap();
    let mut count = 0;
    while !script.is_finished() {
        ask(&mut other, "incr b");
        count += 1;
    }
    assert_eq!(script.join().unwrap(), OK);
    assert_eq!(ask(&mut other, "mget a b"), Reply::bulks([1_000_000, 1_000_000 + count].map(|it| it.to_string())));
}
