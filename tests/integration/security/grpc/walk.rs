//! Calls every method that the peer describes, without credentials and with each kind of grant.

use super::harness::{Connection, Peer, assert_refused, basic, bearer, get, next, token_for};
use grid_proto::keystead::v1;
use prost::Message;
use prost_types::FileDescriptorSet;
use tonic::Code;

/// Each user and its grants. The requests name maps that start with `m` and the pipeline `p`.
const USERS: [(&str, &[&str]); 11] = [
    ("nothing", &[]),
    ("other", &["admin:map:p*", "admin:pipeline:m*"]),
    ("map-read", &["read:map:m*"]),
    ("map-write", &["write:map:m*"]),
    ("map-admin", &["admin:map:m*"]),
    ("pipeline-read", &["read:pipeline:p"]),
    ("pipeline-write", &["write:pipeline:p"]),
    ("pipeline-admin", &["admin:pipeline:p"]),
    ("read", &["read"]),
    ("write", &["write"]),
    ("admin", &["admin"]),
];

/// The users that a method must serve. It must refuse all others.
#[derive(Clone, Copy, PartialEq)]
enum Serves {
    Anyone,
    AllUsers,
    UsersWithAGrant,
    Only(&'static [&'static str]),
}

const MAP_READ: Serves = Serves::Only(&["map-read", "map-write", "map-admin", "read", "write", "admin"]);
const MAP_WRITE: Serves = Serves::Only(&["map-write", "map-admin", "write", "admin"]);
const MAP_ADMIN: Serves = Serves::Only(&["map-admin", "admin"]);
const PIPELINE_READ: Serves =
    Serves::Only(&["pipeline-read", "pipeline-write", "pipeline-admin", "read", "write", "admin"]);
const PIPELINE_WRITE: Serves = Serves::Only(&["pipeline-write", "pipeline-admin", "write", "admin"]);
const PIPELINE_ADMIN: Serves = Serves::Only(&["pipeline-admin", "admin"]);
const READ: Serves = Serves::Only(&["read", "write", "admin"]);
const WRITE: Serves = Serves::Only(&["write", "admin"]);
const ADMIN: Serves = Serves::Only(&["admin"]);

/// An encoded message of `v1` with these fields.
macro_rules! message {
    ($type:ident { $($field:ident: $value:expr),* }) => {
        v1::$type { $($field: $value.into(),)* ..Default::default() }.encode_to_vec()
    };
}

/// The requests to try on a method. Each is valid as far as the check, and harmless if it is served.
#[allow(clippy::needless_update, reason = "`message!` may name every field")]
fn expectations(method: &str, user: &str) -> Vec<(Serves, Vec<u8>)> {
    let value = || Some(v1::Value { codec: v1::ValueCodec::Utf8.into(), schema: 0, data: "v".into() });
    let put = || v1::PutRequest { map: "m".into(), key: "k".into(), value: value(), ..Default::default() };
    let batch = |op| v1::KvBatch { requests: vec![v1::KvRequest { id: 1, op: Some(op) }] }.encode_to_vec();
    let payload = Some(v1::Payload { codec: v1::ValueCodec::Json.into(), data: "{}".into() });
    let task = v1::SubmitRequest { name: "none".into(), key: "k".into(), payload, ..Default::default() };
    let directory = || Some("not absolute".to_owned());
    let one = |serves, message| vec![(serves, message)];
    match method {
        "Health/Check" | "Health/Watch" => one(Serves::Anyone, Vec::new()),
        "ServerReflection/ServerReflectionInfo" | "Access/WhoAmI" => one(Serves::AllUsers, Vec::new()),
        "Cluster/Time" | "Cluster/Placement" => one(Serves::AllUsers, Vec::new()),

        "Kv/Exchange" => vec![
            (MAP_READ, batch(v1::kv_request::Op::Get(get("m")))),
            (MAP_WRITE, batch(v1::kv_request::Op::Put(put()))),
            (WRITE, batch(v1::kv_request::Op::Redis(v1::RedisRequest { key: "k".into(), ..Default::default() }))),
        ],
        "Kv/Get" => one(MAP_READ, get("m").encode_to_vec()),
        "Kv/GetMany" => one(MAP_READ, message!(GetManyRequest { map: "m", keys: ["k".into()] })),
        "Kv/Scan" => one(MAP_READ, message!(ScanRequest { map: "m" })),
        "Kv/Size" => one(MAP_READ, message!(SizeRequest { map: "m" })),
        "Kv/Put" => one(MAP_WRITE, put().encode_to_vec()),
        "Kv/PutMany" => one(
            MAP_WRITE,
            message!(PutManyRequest { map: "m", entries: [v1::KeyValue { key: "k".into(), value: value() }] }),
        ),
        "Kv/Delete" => one(MAP_WRITE, message!(DeleteRequest { map: "m", key: "k" })),
        "Kv/Touch" => one(MAP_WRITE, message!(TouchRequest { map: "m", key: "k" })),
        "Kv/Increment" => one(MAP_WRITE, message!(IncrementRequest { map: "m", key: "k" })),
        "Kv/Transact" => {
            let change = v1::Change { key: "k".into(), does: value().map(v1::change::Does::Put) };
            one(MAP_WRITE, message!(TransactRequest { map: "m", changes: [change] }))
        }
        "Kv/Clear" => one(MAP_WRITE, message!(ClearRequest { map: "m" })),
        "Transactions/Commit" | "Transactions/Exchange" => {
            let checked = v1::TransactionItem { map: "m".into(), key: "k".into(), ..Default::default() };
            let written =
                v1::TransactionItem { action: value().map(v1::transaction_item::Action::Put), ..checked.clone() };
            let other = v1::TransactionItem { map: "other".into(), ..checked.clone() };
            let task = v1::TransactionTask { name: task.name, key: task.key, payload: task.payload };
            let commit = |items, task| {
                let commit = v1::CommitRequest { options: None, items, task };
                if method == "Transactions/Commit" {
                    return commit.encode_to_vec();
                }
                message!(TransactionBatch { requests: [v1::TransactionRequest { id: 1, commit: Some(commit) }] })
            };
            vec![
                (MAP_READ, commit(vec![checked.clone()], None)),
                (MAP_WRITE, commit(vec![checked.clone(), written.clone()], None)),
                (WRITE, commit(vec![written, other], None)),
                (WRITE, commit(vec![checked], Some(task))),
            ]
        }
        "Snapshots/Scan" => one(MAP_READ, message!(SnapshotScanRequest { maps: ["m".to_owned()] })),
        "Watch/Watch" => one(MAP_READ, message!(WatchRequest { map: "m" })),
        "Watch/GetLocal" => one(MAP_READ, message!(GetLocalRequest { map: "m", key: "k" })),

        "Tasks/Exchange" => {
            one(WRITE, message!(TaskBatch { requests: [v1::TaskRequest { id: 1, submit: Some(task) }] }))
        }
        "Tasks/Submit" => one(WRITE, task.encode_to_vec()),
        "Tasks/Broadcast" | "Tasks/Scatter" | "Tasks/StartJob" | "Tasks/Cancel" | "Tasks/CancelJob" => {
            one(WRITE, Vec::new())
        }
        "Tasks/GetJob" | "Tasks/ListJobs" | "Cluster/Doctor" => one(READ, Vec::new()),
        "Tasks/List" | "Pipelines/List" | "Cluster/Maps" | "Cluster/Members" | "Cluster/Partitions" => {
            one(Serves::UsersWithAGrant, Vec::new())
        }
        "Cluster/Explain" | "Cluster/Rebalance" | "Cluster/PlanRebalance" => one(Serves::UsersWithAGrant, Vec::new()),

        "Cluster/CreateMap" => {
            let (key_codec, value_codec) = (v1::KeyCodec::Utf8, v1::ValueCodec::Utf8);
            let create =
                |name: &str| message!(CreateMapRequest { name: name, key_codec: key_codec, value_codec: value_codec });
            vec![(MAP_READ, create("m")), (MAP_WRITE, create(&format!("m-{user}")))]
        }
        "Cluster/DropMap" => one(MAP_ADMIN, message!(DropMapRequest { name: "m-absent" })),
        "Cluster/RemoveMember" => one(ADMIN, message!(RemoveMemberRequest { member: "absent" })),
        "Cluster/DrainMember" => one(ADMIN, message!(DrainMemberRequest { member: "absent" })),
        "Cluster/PauseRebalance" => one(ADMIN, message!(PauseRebalanceRequest { resume: true })),
        "Partitioning/Show" => one(Serves::UsersWithAGrant, Vec::new()),
        "Partitioning/Set" => one(ADMIN, message!(SetPartitioningRequest { count: 0_u32 })),
        "Cluster/Recover" => one(ADMIN, Vec::new()),

        "Pipelines/Launch" => one(ADMIN, message!(LaunchPipelineRequest { name: "p", kind: "absent" })),
        "Pipelines/Show" => one(PIPELINE_READ, message!(PipelineRequest { name: "p" })),
        "Pipelines/GetState" => one(PIPELINE_READ, message!(GetStateRequest { pipeline: "p" })),
        "Pipelines/ScanState" => one(PIPELINE_READ, message!(ScanStateRequest { pipeline: "p" })),
        "Pipelines/Subscribe" => one(PIPELINE_READ, message!(SubscribeRequest { pipeline: "p" })),
        "Pipelines/Push" => one(PIPELINE_WRITE, message!(PushRequest { pipeline: "p" })),
        "Pipelines/Acknowledge" => one(PIPELINE_WRITE, message!(AcknowledgeRequest { pipeline: "p" })),
        "Pipelines/Pause" | "Pipelines/Resume" | "Pipelines/Cancel" => {
            one(PIPELINE_ADMIN, message!(PipelineRequest { name: "p" }))
        }
        "Pipelines/CreateSavepoint" => vec![
            (PIPELINE_ADMIN, message!(CreateSavepointRequest { pipeline: "p" })),
            (ADMIN, message!(CreateSavepointRequest { pipeline: "p", directory: directory() })),
        ],
        "Pipelines/SetCheckpoints" => {
            let schedule = v1::CheckpointSchedule { interval_ms: 1, directory: directory(), keep: 1 };
            vec![
                (PIPELINE_ADMIN, message!(SetCheckpointsRequest { pipeline: "p" })),
                (ADMIN, message!(SetCheckpointsRequest { pipeline: "p", schedule: schedule })),
            ]
        }
        "Pipelines/RestoreSavepoint" | "Pipelines/ShowSavepoint" | "Pipelines/DisposeSavepoint" => {
            one(ADMIN, Vec::new())
        }
        "Pipelines/ListSavepoints" | "Pipelines/Backup" | "Snapshots/Backup" => one(ADMIN, Vec::new()),

        "Workers/Serve" | "Apps/Deploy" | "Apps/Activate" | "Apps/Remove" => one(ADMIN, Vec::new()),
        "Apps/List" => vec![(READ, Vec::new()), (ADMIN, message!(ListAppsRequest { log_of: "a" }))],

        "Sql/Execute" if cfg!(feature = "sql") => {
            one(Serves::UsersWithAGrant, message!(SqlRequest { script: "SHOW TABLES" }))
        }
        "Tables/Push" if cfg!(feature = "sql") => one(MAP_WRITE, message!(PushRowsRequest { table: "m" })),
        "Sql/Ping" if cfg!(feature = "sql") => one(Serves::UsersWithAGrant, Vec::new()),
        "Sql/Execute" | "Sql/Ping" | "Tables/Push" => one(Serves::AllUsers, Vec::new()),

        "Access/CreateUser" | "Access/ListUsers" | "Access/DeleteUser" | "Access/ChangeGrants" => {
            one(ADMIN, Vec::new())
        }
        "Access/RevokeToken" => one(ADMIN, Vec::new()),
        // A token cannot prolong itself, so these are refused even for the caller's own user.
        "Access/SetPassword" => one(ADMIN, message!(SetPasswordRequest { name: user })),
        "Access/CreateToken" => one(ADMIN, message!(CreateTokenRequest { user: user })),
        "Access/ListTokens" => {
            vec![(Serves::AllUsers, Vec::new()), (ADMIN, message!(ListTokensRequest { user: "root".to_owned() }))]
        }
        _ => panic!(
            "{method} has no expectation: give it a rule in crates/protocols/api/src/access/rules.rs, and add it here"
        ),
    }
}

/// The package and `Service/Method` of every method that a peer serves to clients.
fn methods() -> Vec<(String, String)> {
    let sets = [
        grid_proto::FILE_DESCRIPTOR_SET,
        tonic_health::pb::FILE_DESCRIPTOR_SET,
        tonic_reflection::pb::v1::FILE_DESCRIPTOR_SET,
        tonic_reflection::pb::v1alpha::FILE_DESCRIPTOR_SET,
    ];
    let mut methods = Vec::new();
    for file in sets.into_iter().flat_map(|set| FileDescriptorSet::decode(set).expect("descriptors").file) {
        // Certificates protect the peer protocol; the TLS tests cover it.
        for service in file.service.iter().filter(|_| file.package() != "keystead.peer.v1") {
            let named = |method: &prost_types::MethodDescriptorProto| format!("{}/{}", service.name(), method.name());
            methods.extend(service.method.iter().map(|method| (file.package().to_owned(), named(method))));
        }
    }
    methods
}

/// The refusal of a request, if it is refused. A stream of requests carries it in a reply.
async fn refusal(
    connection: &Connection,
    path: &str,
    authorization: &Option<String>,
    message: Vec<u8>,
) -> Option<Code> {
    let first = async { next(&mut connection.open(path, authorization, message, false).await?).await };
    match first.await {
        Ok(reply) => String::from_utf8_lossy(&reply).contains("KS6004").then_some(Code::PermissionDenied),
        Err(status) => {
            Some(status.code()).filter(|code| matches!(code, Code::Unauthenticated | Code::PermissionDenied))
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_method_serves_exactly_its_roles() {
    let [peer] = Peer::grid().await;
    let (admin, _) = peer.secure().await;
    // With the map in place, streamed requests take the fast path.
    admin.create_map("m", keystead::types::KeyCodec::Utf8, keystead::types::ValueCodec::Utf8, 0).await.expect("a map");
    let mut tokens = Vec::new();
    for (user, grants) in USERS {
        tokens.push((user, bearer(&token_for(&admin, user, grants).await.secret)));
    }
    let revoked = token_for(&admin, "former", &["admin"]).await;
    admin.users().revoke_token(&revoked.info.id).await.expect("revoked");
    let forged = format!("{}{}", &revoked.secret[..20], "0".repeat(64));
    let strangers = [None, bearer(&revoked.secret), bearer(&forged), basic("root", "wrong password"), Some("x".into())];

    let (connection, methods, mut wrong) = (peer.connect(), methods(), Vec::new());
    assert!(methods.len() > 70, "{methods:?}");
    for (package, method) in methods {
        let path = format!("{package}.{method}");
        for authorization in &strangers {
            for (serves, message) in expectations(&method, "stranger") {
                let expected = (serves != Serves::Anyone).then_some(Code::Unauthenticated);
                let found = refusal(&connection, &path, authorization, message).await;
                wrong.extend((found != expected).then(|| format!("{path} with {authorization:?}: {found:?}")));
            }
        }
        for (user, authorization) in &tokens {
            for (serves, message) in expectations(&method, user) {
                let is_served = match serves {
                    Serves::Anyone | Serves::AllUsers => true,
                    Serves::UsersWithAGrant => *user != "nothing",
                    Serves::Only(users) => users.contains(user),
                };
                let expected = (!is_served).then_some(Code::PermissionDenied);
                let found = refusal(&connection, &path, authorization, message).await;
                wrong.extend((found != expected).then(|| format!("{path} as {user}: {found:?}")));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");

    let as_admin = &tokens[USERS.len() - 1].1;
    assert_refused(connection.call("Kv/Future", &None, ()).await, Code::Unauthenticated, "no credentials");
    assert_refused(connection.call("Kv/Future", as_admin, ()).await, Code::PermissionDenied, "no such method");
}
