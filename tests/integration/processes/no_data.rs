//! Peers without data serve every protocol, and come and go without moving a partition or weakening a quorum.

use crate::common::process::{Peer, keystead, peers};
use crate::common::{addresses, free_ports, until};
use serde_json::Value;
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};

#[track_caller]
fn run(peer: &Peer, arguments: &[&str]) -> String {
    let output = keystead(&[&peer.address], &[arguments, &["--timeout", "60"]].concat());
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

fn list(peer: &Peer, command: &str) -> Vec<Value> {
    serde_json::from_str(&run(peer, &[command, "--json"])).unwrap()
}

fn ids_without_data(peer: &Peer) -> Vec<Value> {
    list(peer, "members").into_iter().filter(|it| it["no_data"] == true).map(|it| it["id"].clone()).collect()
}

fn placement(peer: &Peer) -> Vec<Value> {
    list(peer, "partitions").into_iter().map(|partition| partition["replicas"].clone()).collect()
}

fn add_options(peer: &mut Peer, options: &[&str]) {
    peer.options.extend(options.iter().map(|option| (*option).to_owned()));
}

async fn start(peers: &mut [Peer]) {
    peers.iter_mut().for_each(Peer::start);
    for peer in peers {
        peer.ready().await;
    }
}

/// The first line of each reply.
fn redis(address: &str, commands: &[&str]) -> Vec<String> {
    let mut connection = BufReader::new(std::net::TcpStream::connect(address).unwrap());
    let ask = |command: &&str| {
        let mut reply = String::new();
        write!(connection.get_mut(), "{command}\r\n").unwrap();
        connection.read_line(&mut reply).unwrap();
        reply.trim_end().to_owned()
    };
    commands.iter().map(ask).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn they_serve_while_peers_come_and_go() {
    let (dir, redis_address) = (tempfile::tempdir().unwrap(), addresses(&free_ports(1)).remove(0));
    let mut grid = peers(6, dir.path(), &["--partitions", "6"]);
    grid[3..5].iter_mut().for_each(|peer| add_options(peer, &["--no-data"]));
    add_options(&mut grid[3], &["--redis", &redis_address]);
    start(&mut grid[..5]).await;
    run(&grid[3], &["members", "--wait", "60"]);
    let (placed, first_ids) = (placement(&grid[3]), ids_without_data(&grid[0]));
    assert_eq!(first_ids.len(), 2);
    assert!(!placed.iter().any(|replicas| ["n4", "n5"].iter().any(|name| replicas.to_string().contains(name))));
    assert!(grid[0].ask("/metrics").unwrap().1.contains("keystead_members_without_data 2"));
    {
        let listed: Value = serde_json::from_str(&grid[0].ask("/api/v1/members").unwrap().1).unwrap();
        let marked = listed["members"].as_array().unwrap().iter().filter(|it| it["no_data"] == true);
        assert_eq!(Vec::from_iter(marked.map(|it| it["id"].clone())), first_ids);
    }
    let sql = |peer: &Peer, script: &str| run(peer, &["sql", "--format", "csv", "-e", script]);
    if cfg!(feature = "sql") {
        sql(&grid[4], "CREATE TABLE t (n INT PRIMARY KEY); CREATE MATERIALIZED VIEW v AS SELECT SUM(n) AS s FROM t");
    }
    run(&grid[4], &["create-map", "rates", "--replicated"]);
    let mut round = 0;
    let mut serves = |peer: &Peer| {
        round += 1;
        let put: Value =
            serde_json::from_str(&run(peer, &["put", "rates", "k", &round.to_string(), "--json"])).unwrap();
        let copied = run(peer, &["get", "rates", "k", "--local", "--at-least", &put["revision"].to_string()]);
        assert_eq!(copied.trim(), round.to_string());
        assert_eq!(run(peer, &["incr", "counters", "k"]).trim(), round.to_string());
        assert_eq!(
            redis(&redis_address, &["INCR a", "INCR b", "EXISTS a b c"]),
            [round, round, 2].map(|n| format!(":{n}"))
        );
        if cfg!(feature = "sql") {
            let sums =
                sql(peer, &format!("INSERT INTO t VALUES ({round}); FLUSH; SELECT s, SUM(n) FROM v, t GROUP BY s"));
            assert!(sums.trim_end().ends_with(&format!("\n{0},{0}", round * (round + 1) / 2)), "{sums}");
        }
    };
    serves(&grid[4]);

    grid[4].kill();
    start(&mut grid[4..5]).await;
    until("its predecessor is removed", async || !ids_without_data(&grid[0]).contains(&first_ids[1])).await;
    assert_eq!(ids_without_data(&grid[0]).len(), 2);
    serves(&grid[4]);
    grid[4].terminate();
    assert!(grid[4].ended().await.success() && !grid[4].words().contains("ERROR"), "{}", grid[4].words());
    until("it is removed", async || ids_without_data(&grid[0]) == first_ids[..1]).await;
    assert_eq!(placement(&grid[3]), placed);

    grid[0].kill();
    serves(&grid[3]);
    start(&mut grid[5..]).await;
    until("the new peer has replicas", async || placement(&grid[3]).iter().any(|it| it.to_string().contains("n6")))
        .await;
    serves(&grid[3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_peer_with_data_outlives_all_without() {
    let dir = tempfile::tempdir().unwrap();
    let config = dir.path().join("peer.toml");
    std::fs::write(&config, "[limits]\nmove_replace_after_ms = 8000\nmove_abandon_after_ms = 4000\n").unwrap();
    let mut grid = peers(3, dir.path(), &["--config", config.to_str().unwrap()]);
    grid.iter_mut().for_each(|peer| peer.seeds.truncate(1));
    grid[1..].iter_mut().for_each(|peer| add_options(peer, &["--no-data"]));
    grid[1].start();
    let waits = |peer: &Peer| peer.ask("/readyz").is_ok_and(|(_, why)| why.contains("without data cannot create"));
    until("it waits for a grid", async || waits(&grid[1])).await;
    grid[2].start();
    start(&mut grid[..1]).await;
    grid[1].ready().await;
    grid[2].ready().await;
    assert_eq!(run(&grid[1], &["members", "--wait", "60"]).matches("no data").count(), 2);
    let refusal = keystead(&[&grid[1].address], &["remove", "n1"]);
    assert!(String::from_utf8_lossy(&refusal.stderr).contains("no other member is left"), "{refusal:?}");

    grid[1..].iter_mut().for_each(Peer::kill);
    grid[0].kill();
    start(&mut grid[..1]).await;
    run(&grid[0], &["put", "a-new-map", "k", "v"]);
    until("they are removed", async || list(&grid[0], "members").len() == 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn they_ask_for_the_grids_logins_and_keep_their_audit_log() {
    let dir = tempfile::tempdir().unwrap();
    let mut grid = peers(2, dir.path(), &[]);
    grid.iter_mut().for_each(|peer| peer.seeds.truncate(1));
    add_options(&mut grid[1], &["--no-data"]);
    start(&mut grid[..1]).await;
    let mut create = Command::new(env!("CARGO_BIN_EXE_keystead"));
    create.args(["user", "create", "ann", "--grant", "admin", "--password-stdin", "--endpoint", &grid[0].address]);
    let mut create = create.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
    create.stdin.take().unwrap().write_all(b"a long password\n").unwrap();
    assert!(create.wait().unwrap().success());
    let audit_log = || std::fs::read_to_string(dir.path().join("n2/audit.log")).unwrap_or_default();
    for _ in 0..2 {
        let before = audit_log();
        start(&mut grid[1..]).await;
        assert_eq!(grid[1].ask("/api/v1/members").unwrap().0, 401);
        let mut members = Command::new(env!("CARGO_BIN_EXE_keystead"));
        members.args(["members", "--endpoint", &grid[1].address]).env("KEYSTEAD_USER", "ann");
        assert!(members.env("KEYSTEAD_PASSWORD", "a long password").output().unwrap().status.success());
        assert!(!members.env("KEYSTEAD_PASSWORD", "a wrong password").output().unwrap().status.success());
        until("the refusal is recorded", async || audit_log().len() > before.len()).await;
        assert!(audit_log().starts_with(&before));
        grid[1].kill();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn they_refuse_to_start_without_seeds_or_in_the_directory_of_a_peer_with_data() {
    let dir = tempfile::tempdir().unwrap();
    let mut grid = peers(1, dir.path(), &[]);
    start(&mut grid).await;
    run(&grid[0], &["put", "m", "k", "kept"]);
    grid[0].kill();
    add_options(&mut grid[0], &["--no-data"]);
    grid[0].start();
    assert!(!grid[0].ended().await.success() && grid[0].words().contains("belongs to a peer with data"));
    grid[0].options.clear();
    start(&mut grid).await;
    assert_eq!(run(&grid[0], &["get", "m", "k"]).trim(), "kept");

    let alone = keystead::Grid::builder().listen("127.0.0.1:0").memory().no_data().start().await;
    assert!(alone.is_err_and(|error| error.remedy.contains("--seeds")));
}
