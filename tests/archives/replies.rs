//! A write that is sent again after the upgrade gets its stored reply, and does not run twice. See `scripts/replies.sh`.

use crate::harness::{Archive, STARTS};
use grid_proto::keystead::v1;
use grid_proto::keystead::v1::kv_client::KvClient;
use grid_proto::keystead::v1::tables_client::TablesClient;
use grid_proto::keystead::v1::tasks_client::TasksClient;
use grid_proto::keystead::v1::transactions_client::TransactionsClient;
use prost::Message;
use std::fs;
use tonic::transport::Channel;

/// Sends the request `calls/NUMBER-METHOD.request`, and compares the reply with the archived one.
async fn assert_same_reply(archive: &Archive, channel: Channel, call: &str) {
    let request = fs::read(archive.path(&format!("calls/{call}.request"))).unwrap();
    let released = fs::read(archive.path(&format!("calls/{call}.reply"))).unwrap();
    // The methods differ in their types. The field that is left out names the peer's present term and time.
    macro_rules! compare {
        ($client:ident.$method:ident($request:ident) -> $reply:ident $(without $field:ident)?) => {{
            let sent = $client::new(channel).$method(v1::$request::decode(&request[..]).unwrap()).await;
            let reply = sent.unwrap_or_else(|status| panic!("{call}: {status}")).into_inner();
            $(let reply = v1::$reply { $field: None, ..reply };)?
            assert_eq!(reply, v1::$reply::decode(&released[..]).unwrap(), "{call}");
        }};
    }
    match call.split_once('-').unwrap().1 {
        "Kv.Put" => compare!(KvClient.put(PutRequest) -> PutReply without served),
        "Kv.Delete" => compare!(KvClient.delete(DeleteRequest) -> DeleteReply without served),
        "Kv.Touch" => compare!(KvClient.touch(TouchRequest) -> TouchReply without served),
        "Kv.Increment" => compare!(KvClient.increment(IncrementRequest) -> IncrementReply without served),
        "Kv.PutMany" => compare!(KvClient.put_many(PutManyRequest) -> PutManyReply without served),
        "Kv.Transact" => compare!(KvClient.transact(TransactRequest) -> TransactReply without served),
        "Kv.Clear" => compare!(KvClient.clear(ClearRequest) -> ClearReply without served),
        "Tasks.Submit" => compare!(TasksClient.submit(SubmitRequest) -> SubmitReply without served),
        "Transactions.Commit" => compare!(TransactionsClient.commit(CommitRequest) -> CommitReply without served),
        "Tables.Push" => compare!(TablesClient.push(PushRowsRequest) -> PushRowsReply),
        other => panic!("the archive has a call of {other}"),
    }
}

async fn repeats_replies(directory: &str) {
    let mut archive = Archive::unpack("83121e9-replies");
    for _ in 0..STARTS {
        archive.start(directory).await;
        archive.assert_probes("before").await;
        let channel = Channel::from_shared(format!("http://{}", archive.address())).unwrap().connect().await.unwrap();
        for call in archive.names_in("calls").iter().filter_map(|file| file.strip_suffix(".request")) {
            assert_same_reply(&archive, channel.clone(), call).await;
        }
        archive.assert_probes("before").await;
        archive.assert_redis_replies("redis");
    }
}

#[tokio::test]
async fn a_directory_after_a_crash_has_its_sessions_replies() {
    repeats_replies("data").await;
}

#[tokio::test]
async fn a_directory_after_a_write_back_has_its_sessions_replies() {
    repeats_replies("stopped").await;
}
