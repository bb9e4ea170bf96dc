//! Peer processes die while others join: the planner, the joining peer, or the peer being replaced.

use super::*;
use std::io::{Read, Write};
use std::process::{Child, Command, Stdio};

/// A peer process, killed on drop.
struct Process(Child);

impl Process {
    fn kill(mut self) {
        self.0.kill().expect("SIGKILL");
        self.0.wait().expect("it ends");
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Client and HTTP addresses for five peer processes.
struct Places {
    dir: tempfile::TempDir,
    listen: Vec<String>,
    http: Vec<String>,
}

impl Places {
    fn new(replace_after_ms: u32) -> Places {
        let dir = tempfile::tempdir().expect("a directory");
        let all = addresses(&free_ports(10));
        let (listen, http) = all.split_at(5);
        let limits = format!(
            "[limits]\nmove_settle_ms = 200\nmove_replace_after_ms = {replace_after_ms}\nmove_abandon_after_ms = 1000\nmoves_per_grid = 1\n"
        );
        std::fs::write(dir.path().join("keystead.toml"), limits).expect("writes");
        Places { listen: listen.to_vec(), http: http.to_vec(), dir }
    }

    fn start(&self, at: usize) -> Process {
        let name = format!("n{}", at + 1);
        let mut command = Command::new(env!("CARGO_BIN_EXE_keystead"));
        command.args(["start", "--name", &name, "--listen", &self.listen[at], "--http", &self.http[at]]);
        command.args(["--seeds", &self.listen[..3].join(","), "--partitions", &PARTITIONS.to_string()]);
        command.arg("--config").arg(self.dir.path().join("keystead.toml"));
        command.arg("--data").arg(self.dir.path().join(&name));
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        Process(command.spawn().expect("a peer starts"))
    }

    /// Connects a client to the running peers.
    async fn client(&self) -> Client {
        let give_up = clock::Instant::now() + TIMEOUT;
        loop {
            match Client::connect(self.listen.clone(), ClientConfig::default()).await {
                Ok(client) => return client,
                Err(error) => assert!(clock::Instant::now() < give_up, "{error}"),
            }
            clock::sleep(Duration::from_millis(50)).await;
        }
    }

    /// The number of moves that a peer has started. Only the meta group's leader starts any.
    fn moves_begun(&self, at: usize) -> u64 {
        let Ok(mut stream) = std::net::TcpStream::connect(&self.http[at]) else { return 0 };
        let request = "GET /metrics HTTP/1.1\r\nHost: peer\r\nConnection: close\r\n\r\n";
        let mut text = String::new();
        if stream.write_all(request.as_bytes()).is_err() || stream.read_to_string(&mut text).is_err() {
            return 0;
        }
        let line = text.lines().find_map(|line| line.strip_prefix("keystead_moves_begun_total "));
        line.and_then(|number| number.trim().parse().ok()).unwrap_or(0)
    }
}

/// Polls any reachable peer until the partitions satisfy `holds`.
async fn until_client(client: &Client, what: &str, holds: impl Fn(&[PartitionInfo]) -> bool) {
    let give_up = clock::Instant::now() + TIMEOUT;
    loop {
        let partitions = client.partitions().await.unwrap_or_default();
        if partitions.len() == PARTITIONS as usize && holds(&partitions) {
            return;
        }
        assert!(clock::Instant::now() < give_up, "{what}: {partitions:#?}");
        clock::sleep(Duration::from_millis(20)).await;
    }
}

/// Waits until the joining peer holds every partition. Returns the reasons of the moves observed meanwhile.
async fn why_all_come_to(client: &Client, newcomer: &str) -> Vec<MoveReason> {
    let (give_up, mut reasons) = (clock::Instant::now() + TIMEOUT, Vec::new());
    loop {
        // The request fails during a planner failover.
        let moves = client.rebalance().await.map(|rebalance| rebalance.moves).unwrap_or_default();
        reasons.extend(moves.into_iter().map(|one| one.why));
        let partitions = client.partitions().await.unwrap_or_default();
        let held = shares(&partitions).0.get(newcomer).copied().unwrap_or_default();
        if held == PARTITIONS as usize && !is_moving(&partitions) {
            return reasons;
        }
        assert!(clock::Instant::now() < give_up, "{newcomer} does not hold all: {partitions:#?}");
        clock::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_joining_after_a_death_takes_only_the_dead_peers_replicas() {
    // The moves must not wait until the peer is declared dead.
    let places = Places::new(10 * TIMEOUT.as_millis() as u32);
    let mut peers: Vec<Option<Process>> = (0..3).map(|at| Some(places.start(at))).collect();
    let client = places.client().await;
    until_client(&client, "three replicas", |partitions| have_replicas(partitions, 3)).await;
    peers[0].take().expect("runs").kill();
    peers.push(Some(places.start(3)));
    let reasons = why_all_come_to(&client, "n4").await;
    assert!(!reasons.is_empty() && reasons.iter().all(|why| *why == MoveReason::Away), "{reasons:?}");

    // After the planner dies, the next meta leader has never received a message from it.
    let planner = (1..4).max_by_key(|at| places.moves_begun(*at)).expect("three");
    peers[planner].take().expect("runs").kill();
    let _fifth = places.start(4);
    let reasons = why_all_come_to(&client, "n5").await;
    assert!(!reasons.is_empty() && reasons.iter().all(|why| *why == MoveReason::Away), "{reasons:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn moves_go_on_when_the_joiner_or_the_planner_dies_in_the_middle_and_a_dead_peer_is_removed() {
    let places = Places::new(2_000);
    let mut peers: Vec<Option<Process>> = (0..3).map(|at| Some(places.start(at))).collect();
    let client = places.client().await;
    until_client(&client, "three replicas", |partitions| have_replicas(partitions, 3)).await;
    let writers = Writers::start(client.clone()).await;

    // The joining peer dies while it receives partitions, so its moves are abandoned.
    let joiner = places.start(3);
    until_client(&client, "a partition moves", is_moving).await;
    joiner.kill();
    until_client(&client, "the moves are abandoned", |partitions| !is_moving(partitions)).await;
    writers.more().await;

    // It restarts. The planner then dies during a move, and another peer takes over.
    let _joiner = places.start(3);
    until_client(&client, "the joiner holds something", |partitions| shares(partitions).0.contains_key("n4")).await;
    let planner = (0..3).max_by_key(|at| places.moves_begun(*at)).expect("three");
    assert!(places.moves_begun(planner) > 0, "a peer has started moves");
    // The joining peer may have its share already, so drain another peer temporarily to force a move.
    let emptied = format!("n{}", (planner + 1) % 3 + 1);
    client.drain_member(&emptied, false).await.expect("is accepted");
    until_client(&client, "a partition moves again", is_moving).await;
    peers[planner].take().expect("runs").kill();
    client.drain_member(&emptied, true).await.expect("is accepted");
    let dead = format!("n{}", planner + 1);
    until_client(&client, "the dead peer's replicas are re-created", |partitions| {
        !is_moving(partitions) && have_replicas(partitions, 3) && !shares(partitions).0.contains_key(&dead)
    })
    .await;

    // Remove the dead peer by name from the command line.
    let removed = Command::new(env!("CARGO_BIN_EXE_keystead"))
        .args(["remove", &dead, "--json", "--endpoint", &places.listen[3]])
        .output()
        .expect("runs");
    let said = String::from_utf8_lossy(&removed.stdout).into_owned();
    assert!(removed.status.success() && said.contains("\"removed\""), "{removed:?}");
    assert_eq!(client.members().await.expect("members").len(), 3);
    let remove = |name: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_keystead"));
        command.args(["remove", name, "--endpoint", &places.listen[3]]).output().expect("runs")
    };
    let again = remove(&dead);
    assert!(again.status.success(), "a retried removal succeeds: {again:?}");
    let unknown = remove("nobody");
    assert_eq!(unknown.status.code(), Some(3), "{unknown:?}");
    writers.more().await;
    writers.finish(&client).await;
}
