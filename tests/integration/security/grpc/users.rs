//! The life of users and tokens on one peer.

use super::harness::{PASSWORD, Peer, assert_refused, basic, bearer, failure, get, next, token_for};
use grid_proto::keystead::v1;
use keystead::client::ConnectOptions;
use keystead::error::Code::{ConditionFailed, Unauthorized};
use keystead::types::{KeyCodec, Value, ValueCodec};
use prost::Message;
use serde_json::json;
use std::path::Path;
use std::time::Duration;
use tonic::Code::{PermissionDenied, Unauthenticated};

#[tokio::test(flavor = "multi_thread")]
async fn the_grid_cannot_lose_its_last_way_in() {
    let [peer] = Peer::grid().await;
    let anonymous = peer.client(ConnectOptions::new()).await;
    anonymous.create_map("m", KeyCodec::Utf8, ValueCodec::Utf8, 0).await.expect("a map");
    let users = anonymous.users();
    assert_eq!(users.create("a", &["write"], Some(PASSWORD)).await.expect_err("no admin").code, ConditionFailed);
    assert_eq!(users.create("a", &["admin"], None).await.expect_err("no way in").code, ConditionFailed);
    peer.connect().call("Kv/Get", &basic("early", "ignored"), get("m")).await.expect("no users, no check");
    assert!(!peer.data().join("audit.log").exists(), "a grid without users writes no audit log");

    let names = ["a", "b", "c", "d"];
    let racing = futures::future::join_all(names.map(|name| users.create(name, &["admin"], Some(PASSWORD)))).await;
    let [first] = &racing.iter().flatten().collect::<Vec<_>>()[..] else { panic!("one must be first: {racing:?}") };
    let (name, users) = (&first.name, peer.client(ConnectOptions::new().password(&first.name, PASSWORD)).await.users());
    assert_eq!(users.delete(name).await.expect_err("the last admin").code, ConditionFailed);
    assert_eq!(users.revoke(name, &["admin"]).await.expect_err("the last admin").code, ConditionFailed);
    assert_eq!(users.set_password(name, None).await.expect_err("the last password").code, ConditionFailed);
}

#[tokio::test(flavor = "multi_thread")]
async fn open_streams_end_with_the_reason() {
    let [peer] = Peer::grid().await;
    let anonymous = peer.client(ConnectOptions::new()).await;
    anonymous.create_map("m", KeyCodec::Utf8, ValueCodec::Utf8, 0).await.expect("a map");
    let connection = peer.connect();
    let watch = async |authorization: Option<String>| {
        let request = v1::WatchRequest { map: "m".into(), ..Default::default() }.encode_to_vec();
        connection.open("keystead.v1.Watch/Watch", &authorization, request, false).await
    };
    let before_users = watch(None).await.expect("opens");
    let (admin, _) = peer.secure().await;
    assert_refused(failure(before_users).await, Unauthenticated, "no credentials");

    let token = token_for(&admin, "ann", &["read:map:m"]).await;
    let watching = watch(bearer(&token.secret)).await.expect("opens");
    let request = v1::KvRequest { id: 1, op: Some(v1::kv_request::Op::Get(get("m"))) };
    let batch = v1::KvBatch { requests: vec![request] }.encode_to_vec();
    let mut exchange =
        connection.open("keystead.v1.Kv/Exchange", &bearer(&token.secret), batch, true).await.expect("opens");
    next(&mut exchange).await.expect("a reply");
    admin.users().revoke_token(&token.info.id).await.expect("revoked");
    assert_refused(connection.call("Kv/Get", &bearer(&token.secret), get("m")).await, Unauthenticated, "revoked");
    assert_refused(failure(watching).await, Unauthenticated, "revoked");
    assert_refused(failure(exchange).await, Unauthenticated, "revoked");

    let brief = admin.users().create_token("ann", "", Some(Duration::from_secs(1))).await.expect("a token");
    assert_refused(async { failure(watch(bearer(&brief.secret)).await?).await }.await, Unauthenticated, "expired");

    admin.users().set_password("ann", Some(PASSWORD)).await.expect("set");
    let watching = watch(basic("ann", PASSWORD)).await.expect("opens");
    let own = peer.client(ConnectOptions::new().password("ann", PASSWORD)).await.users();
    let token = own.create_token("ann", "", None).await.expect("her own token");
    assert_eq!(own.create_token("root", "", None).await.expect_err("another's").code, Unauthorized);
    assert!(own.tokens(None).await.expect("listed").iter().all(|token| token.user == "ann"));
    own.set_password("ann", Some("another password")).await.expect("her own password");
    assert_refused(failure(watching).await, Unauthenticated, "password was changed");
    assert_refused(watch(basic("ann", PASSWORD)).await, Unauthenticated, "password is wrong");

    let watching = watch(bearer(&token.secret)).await.expect("opens");
    admin.users().revoke("ann", &["read:map:m"]).await.expect("revoked");
    assert_refused(failure(watching).await, PermissionDenied, "lacks the grant read:map:m");
}

#[tokio::test(flavor = "multi_thread")]
async fn pipelines_and_lists_are_no_way_around_grants() {
    let [peer] = Peer::grid().await;
    let (admin, root) = peer.secure().await;
    let connection = peer.connect();
    let launch = async |token: &str, name: &str, kind: &str| {
        let arguments_json = json!({"events": 1_000_000, "users": 1, "rate": 10}).to_string();
        let request = v1::LaunchPipelineRequest { name: name.into(), kind: kind.into(), arguments_json };
        connection.call("Pipelines/Launch", &bearer(token), request).await
    };
    let token = token_for(&admin, "ann", &["admin:pipeline:own*", "read:map:own*"]).await.secret;
    for name in ["own", "other"] {
        admin.create_map(name, KeyCodec::Utf8, ValueCodec::Utf8, 0).await.expect("a map");
        launch(&root, name, "bench").await.expect("launched");
        admin.pipelines().get(name).pause().await.expect("paused");
    }
    let maps = connection.call("Cluster/Maps", &bearer(&token), ()).await.expect("listed");
    let maps = v1::MapsReply::decode(maps).expect("decodes").maps;
    assert_eq!(maps.iter().map(|map| &map.name).collect::<Vec<_>>(), ["own"]);
    let pipelines = connection.call("Pipelines/List", &bearer(&token), ()).await.expect("listed");
    let pipelines = v1::ListPipelinesReply::decode(pipelines).expect("decodes").pipelines;
    assert_eq!(pipelines.iter().map(|pipeline| &pipeline.name).collect::<Vec<_>>(), ["own"]);

    assert_refused(launch(&token, "own2", "bench").await, PermissionDenied, "write on the whole grid");
    admin.users().grant("ann", &["write"]).await.expect("granted");
    assert_refused(launch(&token, "own2", "sql").await, PermissionDenied, "admin on the whole grid");
    let arguments_json = r#"{"algorithm": "degrees", "input": {"files": {"path": "s3:\/\/lake/a"}}}"#.to_owned();
    let request = v1::LaunchPipelineRequest { name: "own2".into(), kind: "graph-algorithm".into(), arguments_json };
    let refusal = connection.call("Pipelines/Launch", &bearer(&token), request).await;
    assert_refused(refusal, PermissionDenied, "admin on the whole grid");
    assert_refused(launch(&token, "other2", "bench").await, PermissionDenied, "admin:pipeline:other2");
    launch(&token, "own2", "bench").await.expect("launched");
    peer.audited(json!({"user": "ann", "action": "pipeline.launch", "resource": "pipeline:own2", "outcome": "ok"}))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_logins_are_limited_without_locking_others_out() {
    let [peer] = Peer::grid().await;
    let (admin, token) = peer.secure().await;
    admin.users().create("ann", &[], Some(PASSWORD)).await.expect("a user");
    let (established, careless) = (peer.connect(), peer.connect());
    established.call("Access/WhoAmI", &basic("root", PASSWORD), ()).await.expect("logs in");
    for wrong in [basic("root", "a wrong password"), bearer("a wrong token")] {
        let attempts = futures::future::join_all((0..60).map(|_| careless.call("Access/WhoAmI", &wrong, ()))).await;
        let refusals: Vec<_> = attempts.into_iter().map(|attempt| attempt.expect_err("wrong")).collect();
        assert!(refusals.iter().all(|status| status.code() == Unauthenticated), "{refusals:?}");
        let checked = refusals.iter().filter(|status| !status.message().contains("too many failed logins")).count();
        assert!((10..30).contains(&checked), "{checked} were checked");
    }
    established.call("Access/WhoAmI", &basic("root", PASSWORD), ()).await.expect("an open connection");
    careless.call("Access/WhoAmI", &bearer(&token), ()).await.expect("a valid token");
    careless.call("Access/WhoAmI", &basic("anyone", &token), ()).await.expect("a token as the password");
    careless.call("Access/WhoAmI", &basic("ann", PASSWORD), ()).await.expect("another user");

    admin.users().delete("ann").await.expect("deleted");
    peer.audited(json!({"action": "user.delete"})).await;
    let log = std::fs::read_to_string(peer.data().join("audit.log")).expect("the audit log");
    assert_eq!(log.matches("the user or password is wrong").count(), 1, "repeats are summarised: {log}");
}

fn all_bytes(directory: &Path, into: &mut Vec<u8>) {
    for path in std::fs::read_dir(directory).expect("a directory").map(|entry| entry.expect("an entry").path()) {
        match path.is_dir() {
            true => all_bytes(&path, into),
            // The log's segments are preallocated with zeros.
            false => into.extend(std::fs::read(path).expect("a file").split(|byte| *byte == 0).flatten()),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn actions_and_refusals_are_audited_and_no_file_holds_a_secret() {
    let [mut peer] = Peer::grid().await;
    let (admin, root) = peer.secure().await;
    admin.create_map("m", KeyCodec::Utf8, ValueCodec::Utf8, 0).await.expect("a map");
    let token = token_for(&admin, "ann", &["read:map:m"]).await;
    let reader = peer.client(ConnectOptions::new().token(&token.secret)).await;
    assert_eq!(reader.put("m", "k", Value::utf8("v")).await.expect_err("only a reader").code, Unauthorized);
    peer.connect().call("Kv/Get", &basic(PASSWORD, "swapped"), get("m")).await.expect_err("wrong");
    admin.users().revoke_token(&token.secret).await.expect_err("not an id");
    let backup = v1::BackupRequest {
        id: "b1".into(),
        action: v1::BackupAction::Verify.into(),
        url: format!("file://{}/absent?secret_access_key=battery", peer.root().display()),
    };
    drop(peer.connect().call("Pipelines/Backup", &bearer(&root), backup).await);
    admin.drop_map("m").await.expect("dropped");

    peer.audited(json!({"user": null, "action": "user.create", "resource": "user:root +admin", "outcome": "ok"})).await;
    peer.audited(json!({"user": "root", "action": "map.create", "resource": "map:m", "outcome": "ok"})).await;
    peer.audited(json!({"user": "root", "action": "token.revoke", "outcome": "failed"})).await;
    peer.audited(json!({"user": "root", "action": "backup.verify"})).await;
    peer.audited(json!({"user": null, "action": "login", "outcome": "refused"})).await;
    let refusal =
        peer.audited(json!({"user": "ann", "token": token.info.id, "protocol": "grpc", "resource": "map:m"})).await;
    assert_eq!(refusal["reason"], "permission denied: the user ann lacks the grant write:map:m");
    assert!(refusal["address"].as_str().is_some_and(|address| address.starts_with("127.0.0.1:")), "{refusal}");
    peer.audited(json!({"user": "root", "action": "map.drop", "resource": "map:m", "outcome": "ok"})).await;
    let report = peer.connect().call("Cluster/Doctor", &bearer(&root), ()).await.expect("a report");
    assert!(String::from_utf8_lossy(&report).contains("users_without_tls"));

    peer.kill();
    let mut bytes = Vec::new();
    all_bytes(&peer.root(), &mut bytes);
    let text = String::from_utf8_lossy(&bytes);
    assert!(text.matches("stored_key").count() > 1, "the search must see the log's rows");
    for secret in ["battery", &root[20..], &token.secret[20..]] {
        assert!(!text.contains(secret), "{secret}");
    }
}
