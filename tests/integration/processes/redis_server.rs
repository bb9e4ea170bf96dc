//! What makes several peers one Redis server: databases, notifications, clients' caches and functions.

use super::redis::{OPTIONS, ask, connect, start};
use super::redis_slots::pipeline;
use crate::common::process::peers;
use crate::common::until;
use keystead::client::{Client, ClientConfig};
use keystead::types::{KeyCodec, Value, ValueCodec};
use keystead_resp::client::Connection;
use keystead_resp::reply::{OK, Reply};

/// The last part of the next message.
#[track_caller]
fn message(subscriber: &mut Connection) -> Reply {
    subscriber.receive().unwrap().items().last().unwrap().clone()
}

#[tokio::test]
async fn databases_are_apart_on_every_peer() {
    let dir = tempfile::tempdir().unwrap();
    let mut peers = peers(3, dir.path(), OPTIONS);
    start(&mut peers).await;
    let [mut a, mut b, mut zero] = [0, 1, 2].map(|at| connect(&peers[at]));
    assert_eq!([ask(&mut a, "select 7"), ask(&mut a, "mset a 1 b 2 c 3"), ask(&mut b, "select 7")], [OK, OK, OK]);
    assert_eq!([ask(&mut b, "get b"), ask(&mut zero, "get b")], [Reply::bulk("2"), Reply::Nil]);
    assert_eq!([ask(&mut b, "dbsize"), ask(&mut zero, "dbsize")], [Reply::Int(3), Reply::Int(0)]);
    for key in ["q1", "q2", "q3", "q4"] {
        a.send(&["blpop", key, "20"]).unwrap();
        ask(&mut zero, &format!("rpush {key} zero"));
        ask(&mut b, &format!("rpush {key} seven"));
        assert_eq!(a.receive().unwrap(), Reply::bulks([key, "seven"]));
    }
    assert_eq!([ask(&mut zero, "flushdb"), ask(&mut b, "dbsize")], [OK, Reply::Int(3)]);
    assert_eq!([ask(&mut zero, "flushall"), ask(&mut b, "dbsize")], [OK, Reply::Int(0)]);
}

#[tokio::test]
async fn notifications_and_functions_hold_for_the_grid_and_survive_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let mut peers = peers(3, dir.path(), OPTIONS);
    start(&mut peers).await;
    let [mut a, mut b, mut subscriber] = [0, 1, 2].map(|at| connect(&peers[at]));
    let library =
        "#!lua name=shop\nredis.register_function('drop', function(keys) return redis.call('del', keys[1]) end)";
    assert_eq!(a.call(&["function", "load", library]).unwrap(), Reply::bulk("shop"));
    ask(&mut subscriber, "psubscribe __keyspace@0__:session");
    assert_eq!(ask(&mut a, "config set notify-keyspace-events Kgx"), OK);
    ask(&mut b, "set session 1 px 500");
    peers[0].kill();
    // They come from different peers, in any order.
    let events = [message(&mut subscriber), message(&mut subscriber)];
    assert!(events.contains(&Reply::bulk("expire")) && events.contains(&Reply::bulk("expired")), "{events:?}");

    start(&mut peers[..1]).await;
    let mut a = connect(&peers[0]);
    until("the setting", async || {
        ask(&mut a, "config get notify-keyspace-events") == Reply::bulks(["notify-keyspace-events", "gxK"])
    })
    .await;
    assert_eq!([ask(&mut a, "set session 2"), ask(&mut a, "fcall drop 1 session")], [OK, Reply::Int(1)]);
    assert_eq!(message(&mut subscriber), Reply::bulk("del"));
}

#[tokio::test]
async fn a_cache_learns_of_other_peers_writes_and_is_emptied_without_a_quorum() {
    let dir = tempfile::tempdir().unwrap();
    let mut peers = peers(3, dir.path(), OPTIONS);
    start(&mut peers).await;
    let [mut client, mut listener, mut writer] = [0, 0, 1].map(|at| connect(&peers[at]));
    let Reply::Int(id) = ask(&mut listener, "client id") else { panic!() };
    ask(&mut listener, "subscribe __redis__:invalidate");
    let tracking = format!("client tracking on redirect {id}");
    assert!(matches!(ask(&mut writer, &tracking), Reply::Error(_)), "the id is of another peer");
    assert_eq!(ask(&mut client, &tracking), OK);
    for key in ["a", "b", "c", "d"] {
        ask(&mut client, &format!("get {key}"));
        ask(&mut writer, &format!("set {key} 1"));
        // A slow peer may empty the cache instead.
        while ![Reply::bulks([key]), Reply::Nil].contains(&message(&mut listener)) {}
    }
    peers[1].kill();
    peers[2].kill();
    while message(&mut listener) != Reply::Nil {}
}

#[tokio::test]
async fn a_users_map_is_no_database_whatever_its_name() {
    let dir = tempfile::tempdir().unwrap();
    let mut peers = peers(1, dir.path(), OPTIONS);
    start(&mut peers).await;
    let client = Client::connect(vec![peers[0].address.clone()], ClientConfig::default()).await.unwrap();
    let mut redis = connect(&peers[0]);
    for map in ["redis-db1", "redis-settings"] {
        client.create_map(map, KeyCodec::Bytes, ValueCodec::Bytes, 0).await.unwrap();
        client.put(map, "functions", Value::bytes("mine")).await.unwrap();
    }
    for command in ["select 1", "config set notify-keyspace-events KEA"] {
        assert!(matches!(ask(&mut redis, command), Reply::Error(text) if text.contains("holds other data")));
    }
    assert_eq!([ask(&mut redis, "flushall"), ask(&mut redis, "function list")], [OK, Reply::Array(Vec::new())]);
    assert!(client.get("redis-db1", "functions").await.unwrap().is_some());
}

#[tokio::test]
async fn a_sort_sees_the_writes_before_it_in_a_pipeline_and_none_after_it() {
    let dir = tempfile::tempdir().unwrap();
    let mut peers = peers(1, dir.path(), OPTIONS);
    start(&mut peers).await;
    let mut redis = connect(&peers[0]);
    ask(&mut redis, "rpush l 1 2");
    for _ in 0..20 {
        let commands = ["set w_1 9", "set w_2 1", "sort l by w_* get w_*", "del w_1", "del w_2"];
        assert_eq!(pipeline(&mut redis, &commands)[2], Reply::bulks(["1", "9"]));
    }
}

/// Gossip needs a few rounds to report every peer, and a new grid can be ready sooner.
#[tokio::test]
async fn a_message_reaches_peers_that_gossip_does_not_report_yet() {
    for _ in 0..5 {
        let dir = tempfile::tempdir().unwrap();
        let mut peers = peers(3, dir.path(), OPTIONS);
        start(&mut peers).await;
        let mut subscribers = [0, 1, 2].map(|at| connect(&peers[at]));
        subscribers.iter_mut().for_each(|subscriber| drop(ask(subscriber, "subscribe news")));
        for peer in &peers {
            assert_eq!(ask(&mut connect(peer), "publish news hello"), Reply::Int(3), "from {}", peer.name);
        }
    }
}
