//! A plain Redis client sees one server: commands, transactions and scripts across slots, on real peers.

use super::redis::{OPTIONS, ask, cli, connect, fill, start};
use crate::common::process::peers;
use crate::common::until;
use keystead_resp::client::Connection;
use keystead_resp::reply::{OK, Reply};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

pub(super) fn pipeline(redis: &mut Connection, lines: &[&str]) -> Vec<Reply> {
    lines.iter().for_each(|line| redis.send(&Vec::from_iter(line.split(' '))).unwrap());
    lines.iter().map(|_| redis.receive().unwrap()).collect()
}

fn number(reply: &Reply) -> i64 {
    reply.bytes().map_or(0, |text| String::from_utf8_lossy(text).parse().unwrap())
}

/// Numbers a job, stores it under a key that it has not declared, and queues it.
const ENQUEUE: &str = "local id = redis.call('incr', KEYS[1]) redis.call('hset', 'job:' .. id, 'id', id) \
                       redis.call('rpush', 'waiting', id) return id";

#[tokio::test]
async fn commands_transactions_and_scripts_span_slots() {
    let dir = tempfile::tempdir().unwrap();
    let mut peers = peers(1, dir.path(), OPTIONS);
    start(&mut peers).await;
    let (mut redis, mut other) = (connect(&peers[0]), connect(&peers[0]));

    assert_eq!(
        pipeline(&mut redis, &["mset a 1 b 2 c 3", "watch a b", "multi", "incr c", "rename a d"])[4],
        Reply::status("QUEUED")
    );
    ask(&mut other, "set b 5");
    assert_eq!(ask(&mut redis, "exec"), Reply::NilArray);
    let replies = pipeline(&mut redis, &["watch a b", "multi", "incr c", "rename a d", "exec", "mget a b c d"]);
    assert_eq!(replies[4], Reply::Array(vec![Reply::Int(4), OK]));
    assert_eq!(Vec::from_iter(replies[5].items().iter().map(number)), [0, 5, 4, 1]);

    // Collections of hundreds of pages, which are fetched as they are needed and copied to the target's slot.
    fill(&mut redis, "large", 2000);
    fill(&mut redis, "small", 300);
    let replies =
        pipeline(&mut redis, &["sdiffstore rest large small", "rename large moved", "sintercard 2 moved rest"]);
    assert_eq!(replies, [Reply::Int(1700), OK, Reply::Int(1700)]);
    assert_eq!(ask(&mut redis, "smembers moved").items().len(), 2000);
    assert_eq!(ask(&mut redis, "del small rest moved large"), Reply::Int(3));
    let rows = || {
        let partitions: serde_json::Value = serde_json::from_str(&cli(&peers[0], "partitions --json")).unwrap();
        let list = partitions.as_array().or(partitions["partitions"].as_array()).unwrap().clone();
        list.iter().map(|partition| partition["rows"].as_u64().unwrap()).sum::<u64>()
    };
    until("the deletion of pages, locks and decisions", async || rows() < 100).await;

    assert_eq!(ask(&mut redis, "mset {app}:a 1 {app}:b 1 {app}; 1"), OK);
    let listed = redis.call(&["eval", "return redis.call('keys', KEYS[1])", "1", "{app}:*"]).unwrap();
    assert_eq!(listed, Reply::bulks(["{app}:a", "{app}:b"]));

    // No command overtakes a script, whichever keys that turns out to use.
    for id in 1..=20 {
        redis.send(&["eval", ENQUEUE, "1", "ids"]).unwrap();
        redis.send(&["hget", &format!("job:{id}"), "id"]).unwrap();
    }
    for id in 1..=20 {
        assert_eq!((redis.receive().unwrap(), number(&redis.receive().unwrap())), (Reply::Int(id), id));
    }
    let refused =
        redis.call(&["eval", "redis.call('lpop', 'waiting') redis.call('setrange', 'c', 9e6, 'x')", "1", "ids"]);
    assert!(refused.is_err_and(|error| error.to_string().contains("nothing was written")));
    assert_eq!(ask(&mut redis, "llen waiting"), Reply::Int(20));

    for (wait, wake) in [
        ("blpop p q r s 20", "rpush r x"),
        ("blmove s t left left 20", "rpush s x"),
        ("xread block 20000 streams u v 0 0", "xadd v 1-1 f x"),
    ] {
        other.send(&Vec::from_iter(wait.split(' '))).unwrap();
        until("the block", async || format!("{:?}", ask(&mut redis, "info clients")).contains("blocked_clients:1"))
            .await;
        ask(&mut redis, wake);
        let woken = other.receive().unwrap();
        assert!(woken.to_bytes(false).ends_with(b"$1\r\nx\r\n"), "{wait}: {woken:?}");
    }
    assert_eq!(ask(&mut redis, "blpop p q r s 0.05"), Reply::NilArray);

    // The entries that a stream trims at once must not travel with the decision, which would not fit into the log.
    let flood =
        "for i = 1, 40 do redis.call('xadd', KEYS[2], 'maxlen', 1, '*', 'f', string.rep('x', 2^19)) end return 1";
    for stream in ["flood-a", "flood-b", "flood-c"] {
        assert_eq!(redis.call(&["eval", flood, "2", "a", stream]).unwrap(), Reply::Int(1));
        assert_eq!(ask(&mut redis, &format!("xlen {stream}")), Reply::Int(1));
    }

    // What is too large for one transaction is refused, since its parts would not be atomic.
    let large = "x".repeat(7 << 20);
    ["a", "b"].into_iter().for_each(|key| drop(redis.call(&["set", key, &large]).unwrap()));
    assert!(matches!(ask(&mut redis, "mget a b"), Reply::Error(text) if text.contains("exceed")));
    ask(&mut other, "cluster slots");
    assert!(matches!(ask(&mut other, "rename c d"), Reply::Error(text) if text.starts_with("CROSSSLOT")));

    assert_eq!(cli(&peers[0], "commit if-value redis c 4 incr redis c -1 incr counts n 7 get redis none"), "3\n7\n\n");
    assert!(cli(&peers[0], "commit incr counts n 1 if-absent redis c").contains("KS2010"));
    assert!(cli(&peers[0], "commit get counts n put counts").contains("lacks an argument"));
    assert_eq!(cli(&peers[0], "get counts n").trim(), "7");
}

#[tokio::test]
async fn a_pipelined_command_is_not_seen_before_the_one_ahead_of_it() {
    let dir = tempfile::tempdir().unwrap();
    let mut peers = peers(1, dir.path(), OPTIONS);
    start(&mut peers).await;
    let (mut producer, mut consumer) = (connect(&peers[0]), connect(&peers[0]));

    // The keys are spread over the partitions. Large values keep the data's partition busy for several commits.
    for (job, data) in ["a", "b", "c", "d"].into_iter().enumerate() {
        let mut commands = Vec::from_iter((0..12).map(|part| format!("setrange {{{data}}}{part} 900000 x")));
        commands.extend([format!("set {data} 1"), format!("zadd queue-{job} 1 job")]);
        std::thread::scope(|scope| {
            scope.spawn(|| pipeline(&mut producer, &Vec::from_iter(commands.iter().map(String::as_str))));
            assert_eq!(ask(&mut consumer, &format!("bzpopmin queue-{job} 60")).items().len(), 3);
            assert_eq!(number(&ask(&mut consumer, &format!("get {data}"))), 1);
        });
    }
}

#[tokio::test]
async fn sums_stay_constant_and_no_job_is_lost_through_a_kill_and_a_join() {
    let dir = tempfile::tempdir().unwrap();
    let mut peers = peers(4, dir.path(), OPTIONS);
    start(&mut peers[..3]).await;
    let shared = std::sync::Arc::new((AtomicBool::new(false), AtomicU64::new(0)));
    let clients = Vec::from_iter((0..4).map(|client: u64| {
        let (mut redis, shared) = (connect(&peers[client as usize % 2]), shared.clone());
        let work = move || {
            while !shared.0.load(Relaxed) {
                let round = shared.1.load(Relaxed) + client;
                let [from, to] =
                    [format!("decrby k{} {round}", round % 6), format!("incrby k{} {round}", round * 5 % 7)];
                let replies = pipeline(&mut redis, &["multi", &from, &to, "exec", "mget k0 k1 k2 k3 k4 k5 k6"]);
                assert_eq!((replies[3].items().len(), replies[4].items().len()), (2, 7), "{replies:?}");
                assert_eq!(replies[4].items().iter().map(number).sum::<i64>(), 0, "{replies:?}");
                redis.call(&["eval", ENQUEUE, "1", "ids"]).unwrap();
                assert!(ask(&mut redis, "lmove waiting done left right").bytes().is_some());
                shared.1.fetch_add(1, Relaxed);
            }
        };
        std::thread::Builder::new().spawn(work).unwrap()
    }));
    let progress = async || {
        let goal = shared.1.load(Relaxed) + 20;
        until("more rounds", async || shared.1.load(Relaxed) >= goal || clients.iter().any(|it| it.is_finished()))
            .await;
    };
    progress().await;
    peers[2].kill();
    progress().await;
    start(&mut peers[3..]).await;
    peers[2].start();
    until("a move to the new peer", async || cli(&peers[0], "partitions").contains("n4")).await;
    progress().await;
    shared.0.store(true, Relaxed);
    clients.into_iter().for_each(|client| client.join().unwrap());
    let (mut redis, rounds) = (connect(&peers[3]), shared.1.load(Relaxed) as i64);
    assert_eq!(
        Vec::from_iter(ask(&mut redis, "lrange done 0 -1").items().iter().map(number)),
        Vec::from_iter(1..=rounds)
    );
    assert_eq!(number(&ask(&mut redis, &format!("hget job:{rounds} id"))), rounds);
}
