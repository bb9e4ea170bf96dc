//! What callers without a login can use up.

use super::harness::{Peer, assert_refused, bearer, next};
use futures::FutureExt;
use prost::Message;
use tonic::Code;
use tonic_health::pb::HealthCheckRequest;

#[tokio::test(flavor = "multi_thread")]
async fn health_checks_are_limited_apart_from_the_calls_of_users() {
    let mut peer = Peer::new(&[]);
    peer.limits = "max_calls = 16\n";
    peer.start();
    peer.ready().await;
    let (_, root) = peer.secure().await;
    let connection = peer.connect();

    let long = HealthCheckRequest { service: "x".repeat(5_000) }.encode_to_vec();
    let refusal = connection.open("grpc.health.v1.Health/Check", &None, long, false).await.expect_err("too long");
    assert!(refusal.message().contains("the limit is 4096"), "{refusal:?}");

    // A watch counts as a call for as long as it is open.
    let watch = async || connection.open("grpc.health.v1.Health/Watch", &None, Vec::new(), false).await;
    let mut watches = Vec::new();
    for _ in 0..16 {
        watches.push(watch().await.expect("within the limit"));
    }
    assert_refused(watch().await, Code::ResourceExhausted, "16 calls in flight");
    connection.call("Access/WhoAmI", &bearer(&root), ()).await.expect("a user is still served");
    connection.open("grpc.health.v1.Health/Check", &None, Vec::new(), false).await.expect("and so is a probe");
    drop(watches);
}

#[tokio::test(flavor = "multi_thread")]
async fn strangers_who_fill_the_listener_make_room_for_users() {
    let mut peer = Peer::new(&[]);
    peer.limits = "max_connections = 16\n";
    peer.start();
    peer.ready().await;
    let root = bearer(&peer.secure().await.1);
    let user = peer.connect();
    user.call("Access/WhoAmI", &root, ()).await.expect("logs in");
    let mut watch = user.open("grpc.health.v1.Health/Watch", &None, Vec::new(), false).await.expect("watches");
    next(&mut watch).await.expect("the first status");

    let mut strangers = Vec::new();
    for _ in 0..40 {
        let stranger = peer.connect();
        let watch = stranger.open("grpc.health.v1.Health/Watch", &None, Vec::new(), false).await;
        strangers.push((stranger, watch));
    }
    peer.connect().call("Access/WhoAmI", &root, ()).await.expect("a new connection of a user is served");
    assert!(watch.message().now_or_never().is_none(), "the earlier one is still open");
}
