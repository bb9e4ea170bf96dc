//! Users through failovers, restarts, joins and the loss of the meta group.

use super::harness::{PASSWORD, Peer, assert_refused, bearer, get, token_for, until};
use grid_proto::keystead::v1;
use keystead::client::{Client, ConnectOptions};
use keystead::types::{KeyCodec, Value, ValueCodec};
use keystead_testkit::http_get;
use prost::Message;
use std::process::Command;
use tonic::Code;

/// Starts a peer, and reads without credentials as fast as possible until it says that it wants some.
async fn start_closed(peer: &mut Peer) {
    peer.start();
    let attempts = (0..4).map(|_| async {
        let connection = peer.connect();
        until("the peer asks for credentials", async || {
            let status = connection.call("Kv/Get", &None, get("m")).await.expect_err("it must not answer");
            let is_starting =
                status.message().contains("does not know the users yet") || !status.message().contains("KS");
            assert!(is_starting || status.code() == Code::Unauthenticated, "{status:?}");
            (!is_starting).then_some(())
        })
        .await
    });
    futures::future::join_all(attempts).await;
}

async fn until_revoked(peer: &Peer, token: &str) {
    until("the token is refused", async || {
        peer.connect()
            .call("Access/WhoAmI", &bearer(token), ())
            .await
            .err()
            .filter(|status| status.message().contains("revoked"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn users_outlive_failovers_restarts_and_joins() {
    let mut peers = Peer::grid::<3>().await;
    let (_, root) = peers[0].secure().await;
    // A client knows only its endpoints and the leaders, and the first peer may lead both partitions.
    let endpoints = peers.iter().map(|peer| peer.address.clone()).collect();
    let admin =
        Client::builder().options(ConnectOptions::new().token(&root)).connect(endpoints).await.expect("connects");
    admin.create_map("m", KeyCodec::Utf8, ValueCodec::Utf8, 0).await.expect("a map");
    let mut tokens = Vec::new();
    for (user, peer) in ["a", "b", "c"].into_iter().zip(&peers) {
        tokens.push(token_for(&admin, user, &["read"]).await);
        let token = bearer(&tokens[tokens.len() - 1].secret);
        peer.connect().call("Kv/Get", &token, get("m")).await.expect("a new token works at once on every peer");
    }

    // One of the three leads the meta group when it is killed.
    for (at, token) in tokens.iter().enumerate() {
        peers[at].kill();
        until("a revocation after the failover", async || admin.users().revoke_token(&token.info.id).await.ok()).await;
        until("a write after the failover", async || admin.put("m", "k", Value::utf8("v")).await.ok()).await;
        start_closed(&mut peers[at]).await;
        for peer in &peers {
            until_revoked(peer, &token.secret).await;
            peer.ready().await;
        }
    }

    let mut newcomer = Peer::new(&[peers[0].address.clone()]);
    start_closed(&mut newcomer).await;
    until("the newcomer serves", async || newcomer.connect().call("Kv/Get", &bearer(&root), get("m")).await.ok()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_without_a_quorum_stays_closed_and_recovers_with_its_users() {
    let [mut first, mut second, mut third] = Peer::grid().await;
    let users = first.client(ConnectOptions::new()).await.users();
    until("all members count as alive", async || {
        let members = v1::MembersReply::decode(first.connect().call("Cluster/Members", &None, ()).await.ok()?).ok()?;
        (members.members.iter().filter(|member| member.state() == v1::MemberState::Alive).count() == 3).then_some(())
    })
    .await;
    // Gossip takes it for alive for another second or two.
    third.kill();
    until("the first user is refused", async || {
        let error = users.create("root", &["admin"], Some(PASSWORD)).await.expect_err("a member would miss it");
        error.what.contains("every member must learn of the first user").then_some(())
    })
    .await;
    third.start();
    third.ready().await;
    let (_, root) = first.secure().await;
    until("the copy has the token", async || {
        std::fs::read_to_string(first.data().join("users")).ok().filter(|copy| copy.contains(&root[3..19]))
    })
    .await;

    for peer in [&mut first, &mut second, &mut third] {
        peer.kill();
    }
    start_closed(&mut first).await;
    let (connection, root) = (first.connect(), bearer(&root));
    connection.call("Access/WhoAmI", &root, ()).await.expect("the stored users work");
    let recover = v1::RecoverRequest { accept_data_loss: true };
    assert_refused(connection.call("Cluster/Recover", &None, recover).await, Code::Unauthenticated, "no credentials");
    let create = v1::CreateUserRequest { name: "ann".into(), ..Default::default() };
    until("the grid is recovered", async || {
        drop(connection.call("Cluster/Recover", &root, recover).await);
        let created = connection.call("Access/CreateUser", &root, create.clone()).await;
        (created.is_ok() || created.is_err_and(|status| status.message().contains("exists"))).then_some(())
    })
    .await;
    assert_refused(connection.call("Kv/Get", &None, get("m")).await, Code::Unauthenticated, "no credentials");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_meta_group_from_before_the_first_user_does_not_open_the_grid() {
    let [mut peer] = Peer::grid().await;
    let (data, old) = (peer.data(), peer.root().join("old"));
    peer.kill();
    assert!(Command::new("cp").arg("-a").args([&data, &old]).status().expect("runs").success());
    peer.start();
    peer.ready().await;
    let (_, root) = peer.secure().await;
    let copy = until("the copy has the token", async || {
        std::fs::read_to_string(data.join("users")).ok().filter(|copy| copy.contains(&root[3..19]))
    })
    .await;
    peer.kill();
    std::fs::remove_dir_all(&data).expect("removed");
    std::fs::rename(&old, &data).expect("renamed");
    std::fs::write(data.join("users"), copy).expect("written");
    start_closed(&mut peer).await;
    until("the users are written back", async || {
        std::fs::read_to_string(peer.root().join("log")).ok().filter(|log| log.contains("restored from this peer"))
    })
    .await;

    // Only the meta group has them now.
    peer.kill();
    std::fs::write(data.join("users"), "damaged").expect("written");
    start_closed(&mut peer).await;
    peer.connect().call("Access/WhoAmI", &bearer(&root), ()).await.expect("the token works");
}

/// Restarts a peer of a grid without users. No metadata replaces the damaged copy, so the peer stays in that state.
fn restart_with_damaged_users(peer: &mut Peer) {
    peer.kill();
    std::fs::write(peer.data().join("users"), "damaged").expect("written");
    peer.start();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_with_damaged_users_refuses_metrics() {
    let [mut peer] = Peer::grid().await;
    let open = http_get(&peer.http, "/metrics").expect("an answer");
    assert!(open.lines().next().is_some_and(|status| status.contains(" 200 ")), "{open}");
    restart_with_damaged_users(&mut peer);
    until("the metrics are refused", async || {
        http_get(&peer.http, "/metrics").ok().filter(|answer| answer.contains("does not know the users yet"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_refuses_to_recover_if_only_another_has_a_sign_of_users() {
    let [first, mut second] = Peer::grid().await;
    restart_with_damaged_users(&mut second);
    let (connection, recover) = (first.connect(), v1::RecoverRequest { accept_data_loss: false });
    until("the recovery is refused", async || {
        let refusal = connection.call("Cluster/Recover", &None, recover).await.err();
        refusal.filter(|status| status.message().contains("the grid has users, and this peer does not know them"))
    })
    .await;
}
