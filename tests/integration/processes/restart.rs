//! A rolling restart of all peers under load causes no client error.

use crate::common::load::{Load, MAP, key};
use crate::common::{TIMEOUT, process};
use grid_proto::keystead::v1::{self, kv_client::KvClient};
use keystead::client::{Client, ClientConfig};
use keystead::clock::{self, Instant, JoinHandle};
use keystead::types::{KeyCodec, ValueCodec};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tonic::transport::Channel;

/// A plain generated gRPC client of one peer. It waits for the connection before each call, like gRPC's
/// `wait_for_ready`, and does not retry the peer's errors.
struct Simple {
    stop: Arc<AtomicBool>,
    done: Arc<AtomicU64>,
    errors: Arc<Mutex<Vec<String>>>,
    worker: JoinHandle<()>,
}

/// Whether the request was never sent because the connection was missing or had just closed, or whether the peer's
/// `GOAWAY` says that it was not read. Standard gRPC clients retry such requests transparently.
fn was_not_sent(status: &tonic::Status) -> bool {
    let mut cause = std::error::Error::source(status);
    while let Some(error) = cause {
        let is_unread = |it: &h2::Error| it.is_go_away() && it.is_remote() && it.reason() == Some(h2::Reason::NO_ERROR);
        if error.is::<tonic::ConnectError>()
            || error.downcast_ref().is_some_and(hyper::Error::is_canceled)
            || error.downcast_ref().is_some_and(is_unread)
        {
            return true;
        }
        cause = error.source();
    }
    false
}

/// Makes a call as soon as a connection exists. Returns every other error to the caller.
async fn call<T, F>(until: Instant, mut made: impl FnMut(u32) -> F) -> Result<T, tonic::Status>
where
    F: Future<Output = Result<T, tonic::Status>>,
{
    loop {
        let left = until.saturating_duration_since(Instant::now());
        match made(left.as_millis() as u32).await {
            Err(status) if was_not_sent(&status) && !left.is_zero() => clock::sleep(Duration::from_millis(20)).await,
            ended => return ended,
        }
    }
}

async fn ask(kv: &KvClient<Channel>, number: usize) -> Result<(), String> {
    // It includes the peer's restart, which takes as long as the machine needs.
    let until = Instant::now() + TIMEOUT;
    let options = |deadline_ms| Some(v1::RequestOptions { deadline_ms, ..v1::RequestOptions::default() });
    let get = |left| {
        let get = v1::GetRequest { options: options(left), map: MAP.to_owned(), key: key(number).into() };
        let mut kv = kv.clone();
        async move { kv.get(get).await }
    };
    call(until, get).await.map_err(|status| format!("get: {status}"))?;
    let put = |left| {
        let value = Some(v1::Value { codec: v1::ValueCodec::Utf8.into(), schema: 0, data: "1".into() });
        let (options, key) = (options(left), format!("simple-{number}").into());
        let put = v1::PutRequest { options, map: MAP.to_owned(), key, value, ..v1::PutRequest::default() };
        let mut kv = kv.clone();
        async move { kv.put(put).await }
    };
    call(until, put).await.map(drop).map_err(|status| format!("put: {status}"))
}

impl Simple {
    fn start(address: &str) -> Simple {
        let endpoint = format!("http://{address}");
        let (stop, done, errors): (Arc<AtomicBool>, Arc<AtomicU64>, Arc<Mutex<Vec<String>>>) = Default::default();
        let (stopped, counted, told) = (stop.clone(), done.clone(), errors.clone());
        let channel = Channel::from_shared(endpoint.clone()).expect("an address").connect_lazy();
        let worker = clock::spawn(async move {
            let kv = KvClient::new(channel);
            for number in 0.. {
                if stopped.load(Relaxed) {
                    return;
                }
                match ask(&kv, number % 1000).await {
                    Ok(()) => drop(counted.fetch_add(1, Relaxed)),
                    Err(error) => told.lock().expect("a list").push(format!("{endpoint}: {error}")),
                }
                clock::sleep(Duration::from_millis(2)).await;
            }
        });
        Simple { stop, done, errors, worker }
    }

    async fn end(self) -> (u64, Vec<String>) {
        self.stop.store(true, Relaxed);
        self.worker.await.expect("it ends");
        (self.done.load(Relaxed), std::mem::take(&mut *self.errors.lock().expect("a list")))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_peers_are_restarted_without_a_failed_request() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut peers = process::peers(3, dir.path(), &["--partitions", "16"]);
    let endpoints: Vec<String> = peers.iter().map(|peer| peer.address.clone()).collect();
    peers.iter_mut().for_each(process::Peer::start);
    for peer in &peers {
        peer.ready().await;
    }
    let config = ClientConfig { connect_deadline: TIMEOUT, ..ClientConfig::default() };
    let client = Client::connect(endpoints.clone(), config).await.expect("connects");
    client.create_map(MAP, KeyCodec::Utf8, ValueCodec::Utf8, 0).await.expect("the map");
    let mut load = Load::fill(&client, 5_000).await;
    load.work(16, Duration::from_millis(2), |_| client.clone());
    let simple: Vec<Simple> = endpoints.iter().map(|address| Simple::start(address)).collect();
    load.wait_for_progress(1_000).await;
    let endpoints: Vec<&str> = endpoints.iter().map(String::as_str).collect();
    for peer in &mut peers {
        let begun = Instant::now();
        peer.terminate();
        assert!(peer.ended().await.success());
        let stopped = begun.elapsed();
        peer.start();
        peer.ready().await;
        let ready = begun.elapsed();
        let waited = process::keystead(&endpoints, &["members", "--wait", "60"]);
        assert!(waited.status.success(), "{}", String::from_utf8_lossy(&waited.stderr));
        println!(
            "{} stopped in {stopped:?}, was ready after {ready:?}, the grid whole after {:?}",
            peer.name,
            begun.elapsed()
        );
        load.wait_for_progress(200).await;
    }
    load.stop(TIMEOUT).await;
    for one in simple {
        let (done, errors) = one.end().await;
        println!("a simple client got {done} answers");
        assert!(errors.is_empty(), "{} errors: {errors:#?}", errors.len());
    }
    let errors = load.errors.lock().expect("a list").clone();
    assert!(errors.is_empty(), "{} errors of {} requests: {errors:#?}", errors.len(), load.done.load(Relaxed));
    load.check(&client).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_waits_for_a_peer_that_does_not_listen_yet() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut peer = process::peers(1, dir.path(), &[]).remove(0);
    let members = |wait: &'static str| {
        let address = peer.address.clone();
        tokio::task::spawn_blocking(move || {
            process::keystead(&[&address], &["members", "--wait", wait, "--timeout", "1"])
        })
    };
    let (patient, impatient) = (members("120"), members("3"));
    assert!(!impatient.await.expect("it ends").status.success());
    peer.start();
    let waited = patient.await.expect("it ends");
    assert!(waited.status.success(), "{}", String::from_utf8_lossy(&waited.stderr));
}
