//! A peer that is started among peers of an older protocol version. `.ci/upgrade` does the same with real releases.

use crate::common::{TIMEOUT, addresses, free_ports, until};
use grid_proto::keystead::peer::v1::{Greeting, ToCallee, ToCaller, to_callee, to_caller};
use keystead::Grid;
use keystead::clock::{self, JoinHandle};
use keystead::error::{Code, Error};
use prost::Message;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// Answers the handshake as a peer of protocol version 3 does, and nothing else.
struct OlderPeer(JoinHandle<()>);

impl OlderPeer {
    async fn start(address: &str, grid: u128) -> OlderPeer {
        let listener = TcpListener::bind(address).await.expect("listens");
        OlderPeer(clock::spawn(async move {
            while let Ok((connection, _)) = listener.accept().await {
                drop(OlderPeer::greet(connection, grid).await);
            }
        }))
    }

    async fn greet(mut connection: TcpStream, grid: u128) -> io::Result<()> {
        let mut opening = [0; 8];
        connection.read_exact(&mut opening).await?;
        let mut message = vec![0; connection.read_u32_le().await? as usize];
        connection.read_exact(&mut message).await?;
        let Some(to_callee::Content::Greeting(caller)) = ToCallee::decode(&message[..])?.content else { return Ok(()) };
        if &opening != b"KSPEER1\n" || caller.protocol_min > 3 {
            return Ok(());
        }
        let greeting = Greeting {
            grid: grid.to_be_bytes().to_vec().into(),
            node: 9,
            incarnation: 1,
            name: "old".to_owned(),
            protocol_min: 1,
            protocol_max: 3,
        };
        let answer = ToCaller { content: Some(to_caller::Content::Greeting(greeting)) }.encode_to_vec();
        connection.write_u32_le(answer.len() as u32).await?;
        connection.write_all(&answer).await
    }

    async fn stop(self) {
        self.0.abort();
        drop(self.0.await);
    }
}

/// The content of every file but the lock, which holds a process id.
fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(dir).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            found.extend(files(&path));
        } else if !path.ends_with("lock") {
            found.insert(path.clone(), std::fs::read(&path).expect("a file"));
        }
    }
    found
}

async fn start(address: &str, data: &Path, seeds: &[String]) -> Result<Grid, Error> {
    Grid::builder().listen(address).seeds(seeds).data(data).partitions(1).replicas(1).start().await
}

fn check_refusal(started: Result<Grid, Error>, older_peer: &str) {
    let Err(error) = started else { panic!("the peer has started") };
    assert_eq!(error.code, Code::ProtocolMismatch, "{error}");
    assert!(error.what.contains(&format!("old at {older_peer} (version 3)")), "{error}");
    assert!(error.remedy.contains("stop all peers"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_directory_is_left_unchanged_while_a_member_runs_an_older_version() {
    let dir = tempfile::tempdir().expect("a directory");
    let addresses = addresses(&free_ports(2));
    let data = dir.path().join("founder");
    // The founder has no seeds, so only its metadata names the other member.
    let founder = start(&addresses[0], &data, &[]).await.expect("starts");
    founder.wait_ready(TIMEOUT).await.expect("serves");
    let joiner = start(&addresses[1], &dir.path().join("joiner"), &addresses[..1]).await.expect("starts");
    let view = founder.node().watch_facts();
    until("two members", async || view.borrow().members.len() == 2).await;
    let grid = view.borrow().grid.as_ref().expect("a grid").row.grid.0;
    joiner.shutdown().await;
    founder.shutdown().await;
    let identity = data.join("node");
    let mut bytes = std::fs::read(&identity).expect("an identity");
    bytes[0] = 2;
    std::fs::write(&identity, bytes).expect("written");

    let before = files(&data);
    let member = OlderPeer::start(&addresses[1], grid).await;
    check_refusal(start(&addresses[0], &data, &[]).await, &addresses[1]);
    assert!(files(&data) == before, "the refused start has changed the directory");
    member.stop().await;

    let stranger = OlderPeer::start(&addresses[1], !grid).await;
    start(&addresses[0], &data, &[]).await.expect("a peer of another grid is no obstacle").shutdown().await;
    assert_eq!(std::fs::read(&identity).expect("an identity")[0], 4);
    stranger.stop().await;

    let latecomer = OlderPeer::start(&addresses[1], grid).await;
    start(&addresses[0], &data, &[]).await.expect("an upgraded directory always opens").shutdown().await;
    latecomer.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_directory_stays_empty_while_the_seeds_run_an_older_version() {
    let dir = tempfile::tempdir().expect("a directory");
    let addresses = addresses(&free_ports(2));
    let seed = OlderPeer::start(&addresses[1], 7).await;
    check_refusal(start(&addresses[0], dir.path(), &addresses).await, &addresses[1]);
    let without_data = Grid::builder().listen(&addresses[0]).seeds(&addresses[1..]).data(dir.path()).no_data();
    check_refusal(without_data.start().await, &addresses[1]);
    assert_eq!(files(dir.path()), BTreeMap::new());
    seed.stop().await;
}
