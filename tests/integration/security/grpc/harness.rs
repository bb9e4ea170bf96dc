//! Peers as processes, and gRPC calls without a client's retries.

use crate::raw_codec::Raw;
use base64::Engine;
use bytes::Bytes;
use futures::StreamExt;
use grid_proto::keystead::v1;
use keystead::client::{Client, ClientConfig, ConnectOptions};
use keystead_testkit::{PeerProcess, StartOptions, free_ports, http_get, loopback};
use prost::Message;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

pub const TIMEOUT: Duration = Duration::from_secs(120);
pub const PASSWORD: &str = "correct horse battery";

/// Polls until there is a result.
pub async fn until<T>(what: &str, mut attempt: impl AsyncFnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(result) = attempt().await {
            return result;
        }
        assert!(Instant::now() < deadline, "timed out: {what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

pub struct Peer {
    process: Option<PeerProcess>,
    pub address: String,
    pub http: String,
    seeds: Vec<String>,
    /// Further lines of the `[limits]` table.
    pub limits: &'static str,
    directory: tempfile::TempDir,
}

impl Peer {
    /// A peer that is not running yet.
    pub fn new(seeds: &[String]) -> Peer {
        let (ports, directory) = (free_ports(2).expect("ports"), tempfile::tempdir().expect("a directory"));
        let (address, http) = (loopback(ports[0]), loopback(ports[1]));
        Peer { process: None, address, http, seeds: seeds.to_vec(), limits: "", directory }
    }

    /// A ready grid without users.
    pub async fn grid<const N: usize>() -> [Peer; N] {
        let mut peers: [Peer; N] = std::array::from_fn(|_| Peer::new(&[]));
        let seeds: Vec<String> = peers.iter().map(|peer| peer.address.clone()).collect();
        for peer in &mut peers {
            peer.seeds = seeds.clone();
            peer.start();
        }
        for peer in &peers {
            peer.ready().await;
        }
        peers
    }

    pub fn start(&mut self) {
        let (mut command, data) = (Command::new(env!("CARGO_BIN_EXE_keystead")), self.data());
        StartOptions { name: None, listen: &self.address, http: Some(&self.http), seeds: &self.seeds, data: &data }
            .apply(&mut command);
        let config = self.directory.path().join("config.toml");
        std::fs::write(&config, format!("[limits]\nmove_replace_after_ms = 3000\n{}", self.limits)).expect("written");
        command.args(["--partitions", "2", "--config"]).arg(config);
        self.process = Some(PeerProcess::spawn(&mut command, &self.root().join("log")).expect("starts"));
    }

    pub fn kill(&mut self) {
        self.process = None;
    }

    pub async fn ready(&self) {
        until("the peer is ready", async || http_get(&self.http, "/readyz").ok().filter(|text| text.contains(" 200 ")))
            .await;
    }

    /// The directory that holds its data and its log.
    pub fn root(&self) -> PathBuf {
        self.directory.path().to_owned()
    }

    pub fn data(&self) -> PathBuf {
        self.root().join("data")
    }

    pub async fn client(&self, options: ConnectOptions) -> Client {
        let config = ClientConfig { connect_deadline: TIMEOUT, ..ClientConfig::default() };
        Client::builder().config(config).options(options).connect(vec![self.address.clone()]).await.expect("connects")
    }

    /// Creates the first user, `root`, and returns a client with a token of it, and that token.
    pub async fn secure(&self) -> (Client, String) {
        let users = self.client(ConnectOptions::new()).await.users();
        // On a busy machine, a member may answer too late.
        until("the first user", async || users.create("root", &["admin"], Some(PASSWORD)).await.ok()).await;
        let users = self.client(ConnectOptions::new().password("root", PASSWORD)).await.users();
        let token = users.create_token("root", "", None).await.expect("a token").secret;
        (self.client(ConnectOptions::new().token(&token)).await, token)
    }

    /// A new connection. It is opened by its first call.
    pub fn connect(&self) -> Connection {
        Connection(Channel::from_shared(format!("http://{}", self.address)).expect("a URL").connect_lazy())
    }

    /// Waits for a line of the audit log that has all these fields.
    pub async fn audited(&self, fields: serde_json::Value) -> serde_json::Value {
        let fields = fields.as_object().expect("an object");
        until(&format!("an audit line with {fields:?}"), async || {
            let text = std::fs::read_to_string(self.data().join("audit.log")).ok()?;
            let mut lines = text.lines().filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok());
            lines.find(|line| fields.iter().all(|(name, value)| line[name] == *value))
        })
        .await
    }
}

impl Drop for Peer {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = std::fs::read_to_string(self.root().join("log")).unwrap_or_default();
            eprintln!("--- log of {}\n{log}", self.address);
        }
    }
}

/// Creates a user without a password, and returns a token of it.
pub async fn token_for(admin: &Client, user: &str, grants: &[&str]) -> keystead::client::NewToken {
    admin.users().create(user, grants, None).await.expect("a user");
    admin.users().create_token(user, "", None).await.expect("a token")
}

pub fn bearer(token: &str) -> Option<String> {
    Some(format!("Bearer {token}"))
}

pub fn basic(user: &str, password: &str) -> Option<String> {
    Some(format!("Basic {}", base64::engine::general_purpose::STANDARD.encode(format!("{user}:{password}"))))
}

pub fn get(map: &str) -> v1::GetRequest {
    v1::GetRequest { options: None, map: map.to_owned(), key: "k".into() }
}

/// Asserts a refusal with this status and reason.
#[track_caller]
pub fn assert_refused<T: std::fmt::Debug>(outcome: Result<T, Status>, code: Code, reason: &str) {
    let status = outcome.expect_err(reason);
    assert!(status.code() == code && status.message().contains(reason), "expected {code:?}, {reason:?}: {status:?}");
}

pub struct Connection(Channel);

impl Connection {
    /// Sends one message to a method such as `keystead.v1.Kv/Get`. With `stays_open`, the request's stream never ends.
    pub async fn open(
        &self,
        method: &str,
        authorization: &Option<String>,
        message: Vec<u8>,
        stays_open: bool,
    ) -> Result<Streaming<Bytes>, Status> {
        let rest = futures::stream::pending().take(usize::from(stays_open));
        let mut request = tonic::Request::new(futures::stream::iter([message]).chain(rest));
        if let Some(value) = authorization {
            request.metadata_mut().insert("authorization", value.parse().expect("ASCII"));
        }
        let mut grpc = tonic::client::Grpc::new(self.0.clone());
        grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(grpc.streaming(request, format!("/{method}").parse().expect("a path"), Raw).await?.into_inner())
    }

    /// The first reply of a method of `keystead.v1`, such as `Kv/Get`.
    pub async fn call(
        &self,
        method: &str,
        authorization: &Option<String>,
        message: impl Message,
    ) -> Result<Bytes, Status> {
        let mut replies =
            self.open(&format!("keystead.v1.{method}"), authorization, message.encode_to_vec(), false).await?;
        next(&mut replies).await
    }
}

/// A stream's next message; empty at its end.
pub async fn next(replies: &mut Streaming<Bytes>) -> Result<Bytes, Status> {
    tokio::time::timeout(TIMEOUT, replies.message()).await.expect("a reply in time").map(Option::unwrap_or_default)
}

/// Reads a stream until it fails.
pub async fn failure(mut replies: Streaming<Bytes>) -> Result<(), Status> {
    let read = async {
        while replies.message().await?.is_some() {}
        Ok(())
    };
    tokio::time::timeout(TIMEOUT, read).await.expect("the stream ends")
}
