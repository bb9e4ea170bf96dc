//! A job from captured tables into a table of the same server ends with the rows of the server's own query. Each test
//! starts a server of its own, if `.ci/servers start mariadb mysql` has shown that this works here.
#![allow(clippy::disallowed_methods)]

use crate::common::process::{Peer, keystead, peers};
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

const PASSWORD: &str = "keystead-test-password";
const QUERY: &str = "SELECT MOD(a.id, 7), COUNT(*), SUM(a.k), SUM(b.n), MAX(a.pad) FROM sbtest1 a
    LEFT JOIN (SELECT k, COUNT(*) AS n FROM sbtest2 GROUP BY k) b ON b.k = a.id GROUP BY MOD(a.id, 7)";
const TOTALS: &str = "g BIGINT, n BIGINT, k BIGINT, matches BIGINT, pad VARCHAR(60), PRIMARY KEY (g)";

#[track_caller]
fn stdout(output: Output) -> String {
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// The error says what is still wrong.
#[track_caller]
fn until(mut holds: impl FnMut() -> Result<(), String>) {
    let deadline = Instant::now() + Duration::from_secs(240);
    while let Err(what) = holds() {
        assert!(Instant::now() < deadline, "timed out: {what}");
        std::thread::sleep(Duration::from_millis(300));
    }
}

struct Server {
    name: &'static str,
    dir: tempfile::TempDir,
    port: u16,
}

impl Server {
    fn start(name: &'static str) -> Option<Self> {
        keystead_testkit::require_server(&format!("KEYSTEAD_TEST_{}", name.to_uppercase()))?;
        let server =
            Self { name, dir: tempfile::tempdir().unwrap(), port: keystead_testkit::free_ports(1).unwrap()[0] };
        stdout(server.control("start"));
        Some(server)
    }

    fn control(&self, action: &str) -> Output {
        let base = self.port - if self.name == "mariadb" { 6 } else { 7 };
        let mut servers = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.ci/servers"));
        servers.env("KEYSTEAD_SERVERS_DIR", self.dir.path()).env("KEYSTEAD_SERVERS_PORT", base.to_string());
        servers.args([action, self.name]).output().unwrap()
    }

    fn login(&self, prefix: &str) -> [String; 4] {
        let port = self.port.to_string();
        [("host", "127.0.0.1"), ("port", &port), ("user", "keystead"), ("password", PASSWORD)]
            .map(|(name, value)| format!("--{prefix}{name}={value}"))
    }

    fn run(&self, statements: &str) -> String {
        stdout(
            Command::new("mariadb")
                .args(["--no-defaults", "--ssl", "-BNe", statements])
                .args(self.login(""))
                .output()
                .unwrap(),
        )
    }

    fn sysbench(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new("sysbench");
        command.args(["oltp_write_only", "--tables=2", "--table-size=30000", "--rand-type=uniform"]);
        command.args(self.login("mysql-")).args(arguments);
        command
    }

    fn job(&self) -> String {
        let (port, authority) = (self.port, format!("{}/{}/ca.pem", self.dir.path().display(), self.name));
        let login = "'username' = 'keystead', 'password' = SECRET db";
        let [first, second] = ["sbtest1", "sbtest2"].map(|name| {
            format!(
                "CREATE TABLE {name} (id INT PRIMARY KEY NOT ENFORCED, k INT, pad STRING)
                 WITH ('connector' = 'mysql-cdc', 'hostname' = '127.0.0.1', 'port' = '{port}', {login},
                 'database-name' = 'sbtest', 'table-name' = '{name}',
                 'jdbc.properties.serverSslCert' = '{authority}', 'scan.incremental.snapshot.chunk.size' = '4000')"
            )
        });
        format!(
            "CREATE SECRET db AS '{PASSWORD}'; {first}; {second}; CREATE TABLE totals ({TOTALS} NOT ENFORCED) WITH
             ('connector' = 'jdbc', 'url' = 'jdbc:{}://127.0.0.1:{port}/sbtest', 'table-name' = 'totals', {login});
             SET 'pipeline.name' = 'totals'; INSERT INTO totals {QUERY}",
            self.name
        )
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.control("stop");
        if std::thread::panicking() {
            let log = std::fs::read(self.dir.path().join(self.name).join("log")).unwrap_or_default();
            eprintln!("the server's log:\n{}", String::from_utf8_lossy(&log));
        }
    }
}

fn start(peers: &mut [Peer]) {
    peers.iter_mut().for_each(Peer::start);
    for peer in peers {
        until(|| if peer.ask("/readyz").is_ok_and(|(status, _)| status == 200) { Ok(()) } else { Err(peer.words()) });
    }
}

fn follow_sysbench(name: &'static str) {
    if !keystead_testkit::require("sysbench", Command::new("sysbench").arg("--version").output().is_ok()) {
        return;
    }
    let Some(server) = Server::start(name) else { return };
    server.run(&format!(
        "CREATE DATABASE sbtest; CREATE TABLE sbtest.totals ({TOTALS}); SET GLOBAL max_binlog_size = 262144"
    ));
    stdout(server.sysbench(&["prepare"]).output().unwrap());
    // A run ends with the server, at the latest.
    let load =
        |time| server.sysbench(&["--threads=3", "--rate=50", time, "run"]).stdout(Stdio::null()).spawn().unwrap();
    let dir = tempfile::tempdir().unwrap();
    let mut peers = peers(4, dir.path(), &["--partitions", "6"]);
    let addresses = Vec::from_iter(peers[..3].iter().map(|peer| peer.address.clone()));
    let command = |arguments: &[&str]| keystead(&Vec::from_iter(addresses.iter().map(String::as_str)), arguments);
    let totals = || server.run("SELECT * FROM sbtest.totals ORDER BY 1");
    let wait = |other: String, until_equal: bool| {
        until(|| {
            let (rows, shown) = (totals(), String::from_utf8(command(&["pipeline", "show", "totals"]).stdout).unwrap());
            assert!(!shown.contains("(sql): failed"), "{shown}");
            if (rows == other) == until_equal { Ok(()) } else { Err(format!("{shown}\n{rows}\n{other}")) }
        });
    };
    let (progress, agree) =
        (|| wait(totals(), false), || wait(server.run(&format!("USE sbtest; {QUERY} ORDER BY 1")), true));

    start(&mut peers[..3]);
    let mut first = load("--time=1200");
    stdout(command(&["sql", "-e", &server.job()]));
    // Every peer dies once, so the source loses its leader.
    for at in 0..3 {
        progress();
        peers[at].kill();
        progress();
        start(&mut peers[at..=at]);
    }
    start(&mut peers[3..]);
    progress();
    stdout(server.control("stop"));
    first.wait().unwrap();
    stdout(server.control("start"));
    agree();

    let mut second = load("--time=5");
    progress();
    peers[0].kill();
    assert!(second.wait().unwrap().success());
    agree();
    // A new snapshot would hide a lost change.
    assert!(
        peers.iter().map(Peer::words).all(|words| !words.contains(PASSWORD) && !words.contains("change capture reads"))
    );
}

/// The tests' servers start at different times, and MariaDB can crash when it loses a temporary table.
#[test]
fn a_starting_server_leaves_the_temporary_tables_of_others_alone() {
    let table = tempfile::Builder::new().prefix("#sql-temptable-").suffix(".MAI").tempfile().unwrap();
    for name in ["mariadb", "mysql"] {
        if Server::start(name).is_some() {
            assert!(table.path().exists(), "{name} deleted it");
        }
    }
}

#[test]
#[ignore = "slow: sysbench through four kills, a join and a restart"]
fn totals_of_sysbench_are_exact_despite_kills_a_join_and_a_restart_of_mariadb() {
    follow_sysbench("mariadb");
}

#[test]
#[ignore = "slow: sysbench through four kills, a join and a restart"]
fn totals_of_sysbench_are_exact_despite_kills_a_join_and_a_restart_of_mysql() {
    follow_sysbench("mysql");
}
