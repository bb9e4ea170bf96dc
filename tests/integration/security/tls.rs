//! TLS between real peers: a grid under faults, refused peers and clients, gossip, reload, and the move from plaintext.

use crate::common::load::{Load, MAP};
use crate::common::{TIMEOUT, addresses, free_ports, until};
use keystead::Grid;
use keystead::client::{Client, ClientBuilder, ClientConfig};
use keystead::clock;
use keystead::error::Code;
use keystead::types::{Incarnation, KeyCodec, NodeId, Value, ValueCodec};
use keystead_net::membership::{ChitchatMembership, GossipConfig, PeerGossip};
use keystead_net::{ClientTls, Network, TcpNetwork, TlsMode, TlsNetwork};
use keystead_security::tls::cert::{self, Identity};
use keystead_security::tls::{Files, PeerTls};
use keystead_testkit::{PeerProcess, StartOptions};
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};

const EXPIRY: &str = "keystead_tls_certificate_expiry_timestamp_seconds";
const FAILURES: &str = "keystead_tls_handshake_failures_total";
const ALIVE: &str = "keystead_members_alive";

/// A CA, and the directory for its certificates and its peers' data.
struct Site {
    ca: Identity,
    dir: TempDir,
}

impl Site {
    fn new() -> Self {
        let site = Site { ca: cert::create_ca("grid", 100).unwrap(), dir: tempfile::tempdir().unwrap() };
        std::fs::write(site.path("ca.crt"), &site.ca.certificate).unwrap();
        site
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Writes a certificate that expires in so many seconds.
    fn issue_for(&self, name: &str, seconds: i64) -> Files {
        let validity = cert::now() - 3600..cert::now() + seconds;
        let identity = cert::create_peer_between(&self.ca, name, &[name], validity).unwrap();
        let (certificate, key) = (self.path(&format!("{name}.crt")), self.path(&format!("{name}.key")));
        std::fs::write(&certificate, identity.certificate).unwrap();
        std::fs::write(&key, identity.key).unwrap();
        Files { certificate, key, ca: self.path("ca.crt") }
    }

    fn issue(&self, name: &str) -> Files {
        self.issue_for(name, 30 * 86_400)
    }

    fn network(&self) -> Arc<TlsNetwork> {
        let tls = ClientTls::from_files(Some(&self.path("ca.crt")), None).unwrap();
        Arc::new(TlsNetwork::client(Arc::new(TcpNetwork), tls))
    }

    async fn client(&self, endpoints: &[String]) -> Client {
        patient_client().network(self.network()).connect(endpoints.to_vec()).await.unwrap()
    }

    /// A peer with a certificate, not started yet.
    fn peer(&self, name: &str, address: &str, seeds: &[String]) -> Peer {
        Peer {
            name: name.to_owned(),
            address: address.to_owned(),
            http: addresses(&free_ports(1)).remove(0),
            seeds: seeds.to_vec(),
            data: self.path(name),
            files: self.issue(name),
            process: None,
        }
    }

    /// Starts a grid, in plaintext if there is no mode.
    async fn grid(&self, size: usize, mode: Option<TlsMode>) -> (Vec<String>, Vec<Peer>) {
        let seeds = addresses(&free_ports(size));
        let peer = |(at, address): (usize, &String)| self.peer(&format!("n{at}"), address, &seeds);
        let mut peers: Vec<_> = seeds.iter().enumerate().map(peer).collect();
        peers.iter_mut().for_each(|peer| peer.start(mode));
        for peer in &peers {
            peer.says(" is ready").await;
        }
        (seeds, peers)
    }

    /// A peer whose seed is `seed`, not started yet.
    fn joiner(&self, name: &str, seed: &Peer) -> Peer {
        self.peer(name, &addresses(&free_ports(1))[0], std::slice::from_ref(&seed.address))
    }

    /// Reads a metric by HTTPS.
    async fn metric(&self, peer: &Peer, name: &str) -> Option<u64> {
        let mut io = self.network().connect(&peer.http).await.ok()?;
        io.write_all(b"GET /metrics HTTP/1.0\r\nHost: localhost\r\n\r\n").await.ok()?;
        io.flush().await.ok()?;
        let mut text = String::new();
        io.read_to_string(&mut text).await.ok()?;
        text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
    }

    async fn reaches(&self, peer: &Peer, name: &str, value: u64) {
        let what = format!("{name} of {} to be {value}", peer.name);
        until(&what, async || self.metric(peer, name).await == Some(value)).await;
    }
}

struct Peer {
    name: String,
    address: String,
    http: String,
    seeds: Vec<String>,
    data: PathBuf,
    files: Files,
    process: Option<PeerProcess>,
}

impl Peer {
    fn command(&self, mode: Option<TlsMode>) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_keystead"));
        let (name, http) = (Some(self.name.as_str()), Some(self.http.as_str()));
        StartOptions { name, listen: &self.address, http, seeds: &self.seeds, data: &self.data }.apply(&mut command);
        command.args(["--partitions", "3"]).env_remove("RUST_LOG");
        if let Some(mode) = mode {
            command.arg("--tls-cert").arg(&self.files.certificate).arg("--tls-key").arg(&self.files.key);
            command.arg("--tls-ca").arg(&self.files.ca).args(["--tls-mode", mode.name()]);
        }
        command
    }

    /// Starts the process with an empty log.
    fn start(&mut self, mode: Option<TlsMode>) {
        let log = self.data.with_extension("log");
        std::fs::write(&log, "").unwrap();
        self.process = Some(PeerProcess::spawn(&mut self.command(mode), &log).unwrap());
    }

    async fn stop(&mut self) {
        let mut process = self.process.take().unwrap();
        process.signal("TERM").unwrap();
        until("a peer to exit", async || process.try_wait().unwrap().is_some()).await;
    }

    fn log(&self) -> String {
        self.process.as_ref().unwrap().log()
    }

    async fn says(&self, text: &str) {
        let said = async {
            while !self.log().contains(text) {
                clock::sleep(Duration::from_millis(20)).await;
            }
        };
        assert!(clock::timeout(TIMEOUT, said).await.is_ok(), "{} did not say {text:?}:\n{}", self.name, self.log());
    }

    /// Asserts that the command exits with an error that contains these texts.
    async fn refuses_to_start(&mut self, mut command: Command, texts: &[&str]) {
        let log = self.data.with_extension("log");
        std::fs::write(&log, "").unwrap();
        let process = self.process.insert(PeerProcess::spawn(&mut command, &log).unwrap());
        until("a peer to exit", async || process.try_wait().unwrap().is_some()).await;
        assert!(!process.try_wait().unwrap().unwrap().success(), "{}", process.log());
        assert!(texts.iter().all(|text| process.log().contains(text)), "{texts:?}: {}", process.log());
    }
}

const REQUIRED: Option<TlsMode> = Some(TlsMode::Required);

/// A client whose requests outlast a failover on a busy machine.
fn patient_client() -> ClientBuilder {
    Client::builder().config(ClientConfig { deadline: TIMEOUT, connect_deadline: TIMEOUT, ..ClientConfig::default() })
}

async fn start_load(client: &Client) -> Load {
    client.create_map(MAP, KeyCodec::Utf8, ValueCodec::Utf8, 0).await.unwrap();
    let mut load = Load::fill(client, 64).await;
    load.work(4, Duration::from_millis(5), |_| client.clone());
    load
}

async fn finish_load(mut load: Load, client: &Client) {
    load.stop(TIMEOUT).await;
    assert_eq!(*load.errors.lock().unwrap(), Vec::<String>::new());
    load.check(client).await;
}

#[tokio::test]
async fn a_tls_grid_survives_a_killed_peer_and_admits_a_new_one() {
    let site = Site::new();
    let (seeds, mut peers) = site.grid(3, REQUIRED).await;
    let client = site.client(&seeds).await;
    let load = start_load(&client).await;
    // Spans many TLS records, in gRPC and in the peer protocol.
    let large = Value::utf8("x".repeat(500_000));
    client.put(MAP, "large", large.clone()).await.unwrap();
    site.reaches(&peers[1], ALIVE, 3).await;

    peers[0].process = None;
    site.reaches(&peers[1], ALIVE, 2).await;
    load.wait_for_progress(50).await;
    let mut joiner = site.joiner("joiner", &peers[1]);
    joiner.start(REQUIRED);
    joiner.says("joiner is ready").await;
    site.reaches(&peers[2], ALIVE, 3).await;
    peers[0].start(REQUIRED);
    site.reaches(&joiner, ALIVE, 4).await;

    finish_load(load, &client).await;
    assert!(client.get(MAP, "large").await.unwrap().unwrap().value == large);
    assert_eq!(client.members().await.unwrap().len(), 4);
}

#[tokio::test]
async fn foreign_and_plaintext_peers_and_clients_are_refused_with_the_reason() {
    let (site, other) = (Site::new(), Site::new());
    let (seeds, peers) = site.grid(1, REQUIRED).await;
    let member = &peers[0];
    assert_eq!(site.metric(member, FAILURES).await, Some(0));

    let mut foreign = other.joiner("foreign", member);
    foreign.start(REQUIRED);
    // This one trusts the grid's CA too, so only the member objects.
    let mut trusting = other.joiner("trusting", member);
    trusting.files.ca = other.path("both.crt");
    std::fs::write(&trusting.files.ca, format!("{}{}", site.ca.certificate, other.ca.certificate)).unwrap();
    trusting.start(REQUIRED);
    let mut plain = other.joiner("plain", member);
    plain.start(None);

    let unknown = "the other side's certificate is not signed by a trusted CA";
    let refused = "the other side refused our certificate: it is not signed by a CA that the other side trusts";
    foreign.says(unknown).await;
    trusting.says(refused).await;
    plain.says("the peer requires TLS with a peer certificate").await;
    for cause in [unknown, refused, "the calling peer does not use TLS"] {
        member.says(cause).await;
    }
    until("repeated attempts", async || site.metric(member, FAILURES).await > Some(12)).await;
    let warnings = member.log().matches(unknown).count() as u64;
    assert!(warnings <= 2, "the warnings are not rate-limited:\n{}", member.log());
    assert_eq!(site.client(&seeds).await.members().await.unwrap().len(), 1);
    assert_eq!(site.metric(member, ALIVE).await, Some(1));

    let error = Client::builder().connect(seeds.clone()).await.err().unwrap();
    assert!(error.code == Code::Unauthorized && error.what.contains("requires TLS"), "{error}");

    // A peer that dials TLS too early learns that the other side has none.
    let mut early = site.joiner("early", &plain);
    early.start(REQUIRED);
    early.says("the other side does not speak TLS").await;
}

#[tokio::test]
async fn a_certificate_expires_and_its_replacement_is_loaded_without_a_restart() {
    let site = Site::new();
    let mut first = site.peer("first", &addresses(&free_ports(1))[0], &[]);
    first.start(REQUIRED);
    first.says("first is ready").await;
    let expiry =
        |files: &Files| cert::describe(std::fs::read(&files.certificate).unwrap()).unwrap()[0].not_after as u64;
    let original = expiry(&first.files);

    std::fs::copy(site.issue("unrelated").certificate, &first.files.certificate).unwrap();
    first.says("the key does not match the certificate").await;
    assert_eq!(site.metric(&first, EXPIRY).await, Some(original));

    // A busy machine may miss the whole validity, and then never loads the certificate.
    until("a short-lived certificate to be loaded", async || {
        let expires = site.issue_for("first", 4);
        while cert::now() as u64 <= expiry(&expires) {
            clock::sleep(Duration::from_millis(100)).await;
        }
        first.log().contains("reloaded the TLS certificate")
    })
    .await;
    first.says("this peer's TLS certificate expired at").await;
    let mut second = site.joiner("second", &first);
    second.start(REQUIRED);
    second.says("the other side's certificate expired at").await;
    first.says("refused our certificate: it has expired").await;

    let renewed = site.issue_for("first", 60 * 86_400);
    site.reaches(&first, EXPIRY, expiry(&renewed)).await;
    second.says("second is ready").await;

    site.reaches(&first, EXPIRY, expiry(&site.issue_for("first", 600))).await;
    let client = site.client(std::slice::from_ref(&second.address)).await;
    until("doctor to report the one certificate that ends soon", async || {
        let findings = client.doctor().await.unwrap().findings;
        let ending = Vec::from_iter(findings.iter().filter(|finding| finding.kind == "certificate"));
        matches!(ending[..], [finding] if finding.what.starts_with("first's TLS certificate expires in"))
    })
    .await;
}

#[tokio::test]
async fn a_peer_does_not_start_with_unusable_tls_options() {
    let (site, other) = (Site::new(), Site::new());
    let mut peer = site.peer("n", &addresses(&free_ports(1))[0], &[]);
    let good = peer.files.clone();
    let table = [
        (site.issue_for("old", -60), ["old.crt", "the certificate expired at"]),
        (Files { ca: good.ca.clone(), ..other.issue("foreign") }, ["foreign.crt", "not signed by a trusted CA"]),
        (Files { key: site.issue("another").key, ..good.clone() }, ["another.key", "does not match"]),
        (Files { certificate: site.path("missing.crt"), ..good.clone() }, ["missing.crt", "cannot be read"]),
    ];
    for (files, texts) in table {
        peer.files = files;
        peer.refuses_to_start(peer.command(REQUIRED), &texts).await;
    }
    for (options, text) in [(["--tls-cert", "a.crt"], "tls_key, tls_ca"), (["--tls-mode", "on"], "not a TLS mode")] {
        let mut command = peer.command(None);
        command.args(options);
        peer.refuses_to_start(command, &["KS1007", text]).await;
    }

    // The port is taken, so that a peer that allows the address fails to bind it and never listens in public.
    let taken = std::net::TcpListener::bind(&peer.address).unwrap();
    (peer.files, peer.address) = (good, format!("0.0.0.0:{}", taken.local_addr().unwrap().port()));
    for mode in [None, Some(TlsMode::Allowed), Some(TlsMode::Preferred)] {
        peer.refuses_to_start(peer.command(mode), &["KS1008", "open to the network"]).await;
    }
    peer.refuses_to_start(peer.command(REQUIRED), &["KS1009", "option listen"]).await;
}

/// The message with which a stranger opens a gossip exchange.
async fn strangers_gossip() -> Vec<u8> {
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let (name, address) = ("stranger".to_owned(), "127.0.0.1:0".to_owned());
    let (listen, advertise) = (address.clone(), address.clone());
    let me = PeerGossip {
        node: NodeId(7),
        incarnation: Incarnation(1),
        name,
        address,
        zone: None,
        grid: None,
        is_full: false,
    };
    let seeds = vec![socket.local_addr().unwrap().to_string()];
    let _gossip = ChitchatMembership::default().launch(GossipConfig { me, listen, advertise, seeds }).await.unwrap();
    let mut message = vec![0; 1 << 16];
    let length = clock::timeout(TIMEOUT, socket.recv(&mut message)).await.unwrap().unwrap();
    message[..length].to_vec()
}

/// Whether a gossip message on a link gets a gossip message back. All of them start with the same two bytes.
async fn link_is_answered(mut io: impl AsyncRead + AsyncWrite + Unpin, message: &[u8]) -> bool {
    io.write_all(&[b"KSGOSS1\n", &(message.len() as u16).to_le_bytes()[..], message].concat()).await.unwrap();
    io.flush().await.unwrap();
    let mut head = [0; 4];
    clock::timeout(TIMEOUT, io.read_exact(&mut head)).await.unwrap().is_ok() && head[2..] == message[..2]
}

#[tokio::test]
async fn gossip_needs_a_peer_certificate_and_udp_ends_with_the_mode_required() {
    let (site, message) = (Site::new(), strangers_gossip().await);
    let member = PeerTls::load(site.issue("member")).unwrap();
    for mode in [TlsMode::Allowed, TlsMode::Preferred, TlsMode::Required] {
        let mut peer = site.peer(mode.name(), &addresses(&free_ports(1))[0], &[]);
        peer.start(Some(mode));
        peer.says(" is ready").await;
        let dial = async || TcpStream::connect(&peer.address).await.unwrap();
        assert!(link_is_answered(member.connect(dial().await).await.unwrap(), &message).await, "{mode:?}");
        assert!(!link_is_answered(dial().await, &message).await, "{mode:?}");

        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        socket.connect(&peer.address).await.unwrap();
        socket.send(&message).await.unwrap();
        let answer = clock::timeout(TIMEOUT, socket.recv(&mut vec![0; 1 << 16])).await.unwrap();
        let expected = if mode == TlsMode::Required { Err(std::io::ErrorKind::ConnectionRefused) } else { Ok(()) };
        assert_eq!(answer.map(drop).map_err(|error| error.kind()), expected, "{mode:?}");
    }
}

/// Opens the peer protocol with OpenSSL and no certificate, and prints the answer.
const WITHOUT_CERTIFICATE: &str = r#"
import socket, ssl, sys
host, port = sys.argv[2].split(":")
context = ssl.create_default_context(cafile=sys.argv[1])
context.verify_flags |= ssl.VERIFY_X509_STRICT
with context.wrap_socket(socket.create_connection((host, int(port)), 60), server_hostname=host) as tls:
    tls.sendall(b"KSPEER1\n")
    print(tls.makefile("rb").read())
"#;

#[tokio::test]
async fn tls_without_a_certificate_does_not_open_the_peer_protocol() {
    let site = Site::new();
    let (seeds, peers) = site.grid(1, REQUIRED).await;
    let mut python = Command::new(std::env::var("KEYSTEAD_PYTHON").unwrap_or_else(|_| "python3".to_owned()));
    let output = python.args(["-c", WITHOUT_CERTIFICATE]).arg(site.path("ca.crt")).arg(&seeds[0]).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains("requires TLS with a peer certificate"), "{output:?}");
    peers[0].says("the caller has no peer certificate").await;
}

#[tokio::test]
async fn a_plaintext_grid_moves_to_tls_peer_by_peer_without_a_failed_request() {
    let site = Site::new();
    let (seeds, mut peers) = site.grid(3, None).await;
    let mut client = patient_client().connect(seeds.clone()).await.unwrap();
    for mode in [TlsMode::Allowed, TlsMode::Preferred, TlsMode::Required] {
        let load = start_load(&client).await;
        for peer in &mut peers {
            peer.stop().await;
            peer.start(Some(mode));
            peer.says(" is ready").await;
            site.reaches(peer, ALIVE, 3).await;
            load.wait_for_progress(20).await;
        }
        finish_load(load, &client).await;
        client = site.client(&seeds).await;
    }
    for peer in &peers {
        assert_eq!(site.metric(peer, FAILURES).await, Some(0), "{}", peer.log());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn embedded_peers_and_their_own_clients_use_tls() {
    let (site, seeds) = (Site::new(), addresses(&free_ports(2)));
    let mut grids = Vec::new();
    for (at, address) in seeds.iter().enumerate() {
        let Files { certificate, key, ca } = site.issue(&format!("n{at}"));
        let builder = Grid::builder().listen(address).seeds(&seeds).partitions(4).memory();
        grids.push(builder.tls(certificate, key, ca).start().await.unwrap());
    }
    for grid in &grids {
        grid.wait_ready(TIMEOUT).await.unwrap();
    }
    let map = grids[0].map::<str, u32>("numbers").await.unwrap();
    for number in 0..20 {
        map.put(&number.to_string(), &number).await.unwrap();
    }
    assert!(grids[1].client().await.unwrap().get("numbers", "19").await.unwrap().is_some());
    for grid in grids {
        grid.shutdown().await;
    }
    let error = Grid::builder().listen("127.0.0.1:0").memory().tls_mode(TlsMode::Allowed).start().await.err().unwrap();
    assert_eq!((error.code, error.place.as_str()), (Code::InvalidConfig, "option tls_mode"));
}
