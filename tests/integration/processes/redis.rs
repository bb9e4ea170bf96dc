//! The Redis protocol on real peers: failover, what peers share, and the map `redis` as other clients see it.

use crate::common::process::{Peer, keystead, peers};
use crate::common::until;
use keystead_resp::client::{Connection, Url};
use keystead_resp::reply::{OK, Reply};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

pub(super) const OPTIONS: &[&str] = &["--partitions", "4", "--redis", "127.0.0.1:0"];

pub(super) async fn start(peers: &mut [Peer]) {
    peers.iter_mut().for_each(Peer::start);
    for peer in peers {
        peer.ready().await;
    }
}

pub(super) fn connect(peer: &Peer) -> Connection {
    let log = peer.words();
    let address = log.rsplit("redis://").next().and_then(|rest| rest.split([',', ' ', '\n']).next()).unwrap();
    Connection::open(&Url::parse(address).unwrap()).unwrap()
}

pub(super) fn ask(redis: &mut Connection, line: &str) -> Reply {
    redis.send(&Vec::from_iter(line.split(' '))).unwrap();
    redis.receive().unwrap()
}

pub(super) fn cli(peer: &Peer, line: &str) -> String {
    let output = keystead(&[&peer.address], &Vec::from_iter(line.split(' ')));
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

/// Adds members to a set, enough for thousands of pages.
pub(super) fn fill(redis: &mut Connection, key: &str, count: usize) {
    let members = (0..count).map(|number| format!("{number:0300}"));
    let command = Vec::from_iter(["sadd".to_owned(), key.to_owned()].into_iter().chain(members));
    assert_eq!(redis.call(&command).unwrap(), Reply::from(count));
}

#[tokio::test]
async fn counters_are_exact_through_a_kill_and_a_join() {
    let dir = tempfile::tempdir().unwrap();
    let mut peers = peers(4, dir.path(), OPTIONS);
    start(&mut peers[..3]).await;
    let stop = Arc::new(AtomicBool::new(false));
    let clients = [0, 0, 1, 2].into_iter().enumerate().map(|(client, peer)| {
        let (mut redis, stop, rounds) = (connect(&peers[peer]), stop.clone(), Arc::new(AtomicU64::new(0)));
        let done = rounds.clone();
        let work = move || -> std::io::Result<()> {
            while !stop.load(Relaxed) {
                // Each counter twice in a pipeline, so that order matters too.
                (0..16).try_for_each(|at| redis.send(&["incr", &format!("{client}-{}", at % 8)]))?;
                for at in 0..16 {
                    assert_eq!(redis.receive()?, Reply::from(2 * done.load(Relaxed) + at / 8 + 1));
                }
                done.fetch_add(1, Relaxed);
            }
            Ok(())
        };
        (rounds, std::thread::Builder::new().spawn(work).unwrap())
    });
    let clients = Vec::from_iter(clients);
    let progress = async |count: usize| {
        for (rounds, thread) in &clients[..count] {
            let goal = rounds.load(Relaxed) + 10;
            until("more rounds", async || rounds.load(Relaxed) >= goal || thread.is_finished()).await;
        }
    };
    progress(4).await;
    peers[2].kill();
    progress(3).await;
    start(&mut peers[3..]).await;
    peers[2].start();
    let leads = |peer: &Peer| match ask(&mut connect(peer), "cluster nodes") {
        Reply::Bulk(text) => String::from_utf8_lossy(&text).lines().filter(|line| !line.ends_with("connected")).count(),
        other => panic!("{other:?}"),
    };
    // Placement lets a peer lead 1.1 times its share, rounded up: here two of the four partitions.
    until("a move to the new peer", async || cli(&peers[0], "partitions").contains("n4") && leads(&peers[0]) >= 2)
        .await;
    progress(3).await;
    stop.store(true, Relaxed);
    let mut redis = connect(&peers[3]);
    for (client, (rounds, thread)) in clients.into_iter().enumerate() {
        assert_eq!(thread.join().unwrap().is_ok(), client < 3, "only the killed peer's client sees an error");
        let (acknowledged, in_doubt) = (2 * rounds.load(Relaxed), if client < 3 { 0 } else { 2 });
        for counter in 0..8 {
            let Reply::Int(count) = ask(&mut redis, &format!("incrby {client}-{counter} 0")) else { panic!() };
            assert!((acknowledged..=acknowledged + in_doubt).contains(&(count as u64)), "{count}, not {acknowledged}");
        }
    }
}

#[tokio::test]
async fn peers_share_messages_scripts_waits_and_large_values() {
    let dir = tempfile::tempdir().unwrap();
    let mut peers = peers(3, dir.path(), OPTIONS);
    start(&mut peers).await;
    let [mut a, mut b, mut c] = [0, 1, 2].map(|at| connect(&peers[at]));

    ask(&mut a, "subscribe news");
    until("the message", async || ask(&mut b, "publish news hi") == Reply::Int(1)).await;
    assert_eq!(a.receive().unwrap(), Reply::bulks(["message", "news", "hi"]));
    // A subscriber that reads nothing is dropped.
    let message = "x".repeat(4 << 20);
    until("the disconnection", async || b.call(&["publish", "news", &message]).unwrap() == Reply::Int(0)).await;

    let digest = b.call(&["script", "load", "return redis.call('incr', KEYS[1])"]).unwrap();
    assert_eq!(c.call(&[b"evalsha", &digest.bytes().unwrap()[..], b"1", b"n"]).unwrap(), Reply::Int(1));
    let endless = c.call(&["eval", "redis.call('incr', 'n') while true do end", "1", "n"]).unwrap_err();
    assert!(endless.to_string().contains("nothing was written"), "{endless}");
    assert_eq!(ask(&mut b, "get n"), Reply::bulk("1"));

    // Keys of every partition, so that the leader is remote for some.
    for key in ["a", "b", "c", "d"] {
        c.send(&["blpop", key, "20"]).unwrap();
        assert_eq!(ask(&mut b, &format!("blpop {key} 0.05")), Reply::NilArray);
        ask(&mut b, &format!("rpush {key} job"));
        assert_eq!(c.receive().unwrap(), Reply::bulks([key, "job"]));
    }

    let large = vec![0xfe; 8 << 20];
    assert_eq!(b.call(&[b"set".as_slice(), b"large", &large]).unwrap(), OK);
    fill(&mut b, "members", 2000);
    assert_eq!(ask(&mut b, "rename members {members}2"), OK);
    peers.iter_mut().for_each(Peer::kill);
    start(&mut peers).await;
    for peer in &peers {
        let mut redis = connect(peer);
        assert!(ask(&mut redis, "get large") == Reply::bulk(large.clone()));
        assert_eq!(ask(&mut redis, "smembers {members}2").items().len(), 2000);
    }
}

#[tokio::test]
async fn the_consumers_of_a_group_take_turns_and_other_groups_do_not_wait() {
    let dir = tempfile::tempdir().unwrap();
    let mut peers = peers(1, dir.path(), OPTIONS);
    start(&mut peers).await;
    let (mut redis, mut consumers) = (connect(&peers[0]), Vec::new());
    ask(&mut redis, "xgroup create s g $ mkstream");
    ask(&mut redis, "xgroup create s other $");
    for (at, group) in ["g", "g", "g", "g", "g", "g", "other"].into_iter().enumerate() {
        let mut consumer = connect(&peers[0]);
        consumer
            .send(&["xreadgroup", "group", group, "c", "count", "1", "block", "20000", "streams", "s", ">"])
            .unwrap();
        let blocked = format!("blocked_clients:{}", at + 1);
        until("it is blocked", async || format!("{:?}", ask(&mut redis, "info clients")).contains(&blocked)).await;
        consumers.push(consumer);
    }
    let got =
        |consumer: &mut Connection| consumer.receive().unwrap().items()[0].items()[1].items()[0].items()[0].clone();
    for (at, consumer) in consumers[..6].iter_mut().enumerate() {
        let id = ask(&mut redis, &format!("xadd s 1-{at} a b"));
        assert_eq!(got(consumer), id);
    }
    assert_eq!(got(&mut consumers[6]), Reply::bulk("1-0"));
}

#[tokio::test]
async fn the_oldest_waiter_is_served_whatever_else_it_waits_for() {
    let dir = tempfile::tempdir().unwrap();
    let mut peers = peers(1, dir.path(), OPTIONS);
    start(&mut peers).await;
    let (mut redis, mut waiters) = (connect(&peers[0]), Vec::new());
    // Pairs of them wait for the same keys.
    let pops = (0..8).map(|at| format!("blpop {{q}}{} q 20", at / 2));
    for (at, line) in pops.chain(["blpop z 20".to_owned(), "bzpopmin z 20".to_owned()]).enumerate() {
        let mut waiter = connect(&peers[0]);
        waiter.send(&Vec::from_iter(line.split(' '))).unwrap();
        let blocked = format!("blocked_clients:{}", at + 1);
        until("it is blocked", async || format!("{:?}", ask(&mut redis, "info clients")).contains(&blocked)).await;
        waiters.push(waiter);
    }
    ask(&mut redis, "zadd z 1 m");
    assert_eq!(waiters[9].receive().unwrap(), Reply::bulks(["z", "m", "1"]));
    ask(&mut redis, "rpush q 0 1 2 3 4 5 6 7");
    for (at, waiter) in waiters[..8].iter_mut().enumerate() {
        assert_eq!(waiter.receive().unwrap(), Reply::bulks(["q".to_owned(), at.to_string()]));
    }
}

#[tokio::test]
async fn a_bit_that_stays_as_it_is_counts_as_no_change() {
    let dir = tempfile::tempdir().unwrap();
    let mut peers = peers(1, dir.path(), OPTIONS);
    start(&mut peers).await;
    let mut redis = connect(&peers[0]);
    let mut changes_after = |line| {
        ask(&mut redis, line);
        let info = String::from_utf8(ask(&mut redis, "info persistence").bytes().unwrap().to_vec()).unwrap();
        info.lines().find_map(|line| line.strip_prefix("rdb_changes_since_last_save:")?.parse::<u64>().ok()).unwrap()
    };
    let first = changes_after("setbit b 0 0");
    let later = ["setbit b 7 0", "bitfield b set u4 0 0", "setbit b 8 0", "bitfield b set u4 0 1"].map(changes_after);
    assert_eq!(later.map(|changes| changes - first), [0, 0, 1, 2]);
}

#[tokio::test]
async fn other_clients_see_and_overwrite_keys_and_pages_are_freed() {
    let dir = tempfile::tempdir().unwrap();
    let mut peers = peers(1, dir.path(), OPTIONS);
    start(&mut peers).await;
    let (peer, mut redis) = (&peers[0], connect(&peers[0]));
    ask(&mut redis, "set n 41");
    assert_eq!(cli(peer, "incr redis n").trim(), "42");
    assert_eq!(ask(&mut redis, "get n"), Reply::bulk("42"));

    let rows = || {
        let partitions: serde_json::Value = serde_json::from_str(&cli(peer, "partitions --json")).unwrap();
        let list = partitions.as_array().or(partitions["partitions"].as_array()).unwrap().clone();
        list.iter().map(|partition| partition["rows"].as_u64().unwrap()).sum::<u64>()
    };
    for removal in ["put redis s text", "delete redis s", "pexpire s 1", "del s", "flushall"] {
        ask(&mut redis, "del s");
        fill(&mut redis, "s", 2000);
        assert!(rows() > 600);
        let shown = cli(peer, "get redis s");
        assert!(shown.contains("\"set\"") && shown.contains("2000"), "{shown}");
        if removal.contains("redis") {
            cli(peer, removal);
        } else {
            ask(&mut redis, removal);
        }
        until(removal, async || rows() < 100).await;
    }

    // A map's limit counts the pages.
    cli(peer, "drop redis");
    let created = cli(peer, "create-map redis --keys bytes --values bytes --max-bytes 4000000");
    fill(&mut redis, "s", 3000);
    let refused = ask(&mut redis, &format!("sadd s {}", "x".repeat(200_000)));
    assert!(matches!(&refused, Reply::Error(text) if text.starts_with("OOM")), "{created} {refused:?}");
    assert_eq!(ask(&mut redis, "spop s 1000").items().len(), 1000);
    assert_eq!(ask(&mut redis, &format!("sadd s {}", "x".repeat(200_000))), Reply::Int(1));
}

/// Ends a child process with the test.
struct Server(std::process::Child);

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[tokio::test]
async fn import_copies_every_type_with_its_time_to_live() {
    let (dir, port) = (tempfile::tempdir().unwrap(), crate::common::free_ports(1)[0].to_string());
    let mut command = std::process::Command::new("redis-server");
    command
        .args(["--bind", "127.0.0.1", "--port", &port, "--save", "", "--requirepass", "p@ss"])
        .current_dir(dir.path());
    let server = command.stdout(std::process::Stdio::null()).spawn().map(Server);
    if !keystead_testkit::require("redis", server.is_ok()) {
        return;
    }
    let mut peers = peers(1, dir.path(), OPTIONS);
    start(&mut peers).await;
    let url = format!("redis://:p%40ss@127.0.0.1:{port}");
    until("redis-server", async || Connection::open(&Url::parse(&url).unwrap()).is_ok()).await;
    let mut source = Connection::open(&Url::parse(&url).unwrap()).unwrap();
    let writes = "set t v ex 5000,setrange big 2000000 x,hset h f v,zadd z 1.5 a -inf b,rpush l a b a,pfadd p a b c,\
                  xadd x 1-1 f v,xadd x 2-1 g w,xadd x 3-1 h x,xdel x 3-1,xgroup create x g 0,\
                  xreadgroup group g c count 1 streams x >";
    writes.split(',').for_each(|line| drop(source.call(&Vec::from_iter(line.split(' '))).unwrap()));
    fill(&mut source, "s", 1000);

    assert_eq!(cli(&peers[0], &format!("import --from-redis {url}")).trim(), "8 keys imported");
    let mut redis = connect(&peers[0]);
    let reads = "get t,get big,hgetall h,zrange z 0 -1 withscores,lrange l 0 -1,pfcount p,sort s alpha,xrange x - +,\
                 xpending x g,xinfo groups x,xadd x 3-* f v,ttl h,dbsize";
    for line in reads.split(',') {
        assert!(ask(&mut redis, line) == ask(&mut source, line), "{line}");
    }
    assert!(matches!(ask(&mut redis, "ttl t"), Reply::Int(4000..=5000)));
    let refused = cli(&peers[0], &format!("import --from-redis redis://:secret@127.0.0.1:{port}"));
    assert!(refused.contains("WRONGPASS") && !refused.contains("secret"), "{refused}");
}

#[tokio::test]
async fn a_backup_holds_large_collections_and_strings() {
    let [first, second, store] = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let (mut old, mut new) =
        (peers(1, first.path(), OPTIONS), peers(1, second.path(), &["--partitions", "3", "--redis", "127.0.0.1:0"]));
    start(&mut old).await;
    start(&mut new).await;
    let (mut redis, page) = (connect(&old[0]), "p".repeat(8 << 20));
    fill(&mut redis, "members", 3_000);
    assert_eq!(redis.call(&["set", "page", &page, "exat", "4000000000"]).unwrap(), OK);
    let members = ask(&mut redis, "smembers members");

    let url = store.path().display();
    for (peer, line, verb) in
        [(&old[0], "backup", "Saved"), (&new[0], "backup --verify", "Verified"), (&new[0], "restore", "Restored")]
    {
        let output = cli(peer, &format!("{line} {url}"));
        assert!(output.starts_with(verb), "{output}");
    }
    let mut redis = connect(&new[0]);
    assert!(ask(&mut redis, "smembers members") == members);
    assert!(redis.call(&["get", "page"]).unwrap() == redis.call(&["echo", &page]).unwrap());
    assert_eq!(ask(&mut redis, "expiretime page"), Reply::Int(4_000_000_000));
}
