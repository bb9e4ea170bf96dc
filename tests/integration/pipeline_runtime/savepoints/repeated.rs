//! A request that is repeated on another peer while the first one still works on it.

use crate::pipeline_runtime::peers::Peers;
use grid_proto::keystead::v1::CreateSavepointRequest;
use grid_proto::keystead::v1::pipelines_client::PipelinesClient;
use keystead::stream::store::MemoryStores;
use keystead::stream::*;
use std::sync::Arc;
use std::time::Duration;

#[tokio::test(flavor = "multi_thread")]
async fn a_complete_savepoint_is_not_replaced_by_a_second_coordinator() {
    both_peers_report_the_stored_savepoint(false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_coordinators_of_a_stop_agree_on_its_savepoint() {
    both_peers_report_the_stored_savepoint(true).await;
}

async fn both_peers_report_the_stored_savepoint(stop: bool) {
    let stores = Arc::new(MemoryStores::slow(Duration::from_millis(100)));
    let peers = Peers::start(2, |builder| {
        builder.savepoint_dir("/savepoints").stores(stores.clone()).pipeline("keys", |p, (): ()| {
            p.push::<u64>("keys").sink("out", Subscription::new());
        })
    })
    .await;
    let pipelines = peers.client().await.pipelines();
    let running = pipelines.launch("keys", &()).await.expect("launches");
    let mut pusher = running.pusher("keys", "test");
    pusher.send(&1).await.expect("takes");
    pusher.flush().await.expect("commits");

    let request = CreateSavepointRequest { id: "same".into(), pipeline: "keys".into(), directory: None, stop };
    let ask = async |peer: usize| {
        let address = format!("http://{}", peers.grid(peer).address());
        let mut stub = PipelinesClient::connect(address).await.expect("connects");
        loop {
            let status = stub.create_savepoint(request.clone()).await.expect("answered").into_inner();
            assert_eq!(status.error, None);
            if let Some(savepoint) = status.savepoint {
                return savepoint;
            }
        }
    };
    let (first, second) = tokio::join!(ask(0), ask(1));
    assert_eq!(first, second);
    assert_eq!(pipelines.savepoint(&first.url, true).await.expect("is whole").created_ms, first.created_ms);
    assert_eq!(pipelines.list().await.expect("lists").is_empty(), stop);
}
