//! `--allow-files` and `--allow-urls`, through pipelines, SQL and backups.

#![allow(clippy::disallowed_methods)]

use keystead_testkit::{PeerProcess, StartOptions, free_ports, loopback};
use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

const PROGRAM: &str = env!("CARGO_BIN_EXE_keystead");
const OUTSIDE: &str = "outside the directories";

struct Peer {
    address: String,
    _process: PeerProcess,
}

impl Peer {
    /// Its data directory is `root/in/data`.
    fn start(root: &Path, options: &[&str]) -> Peer {
        let address = loopback(free_ports(1).expect("a port")[0]);
        let mut command = Command::new(PROGRAM);
        let data = root.join("in/data");
        StartOptions { name: None, listen: &address, http: None, seeds: &[], data: &data }.apply(&mut command);
        command.args(["--partitions", "2"]).args(options).current_dir(root);
        let process = PeerProcess::spawn(&mut command, &root.join("peer.log")).expect("starts");
        let deadline = Instant::now() + Duration::from_secs(120);
        while !process.log().contains("is ready") {
            assert!(Instant::now() < deadline, "{}", process.log());
            std::thread::sleep(Duration::from_millis(50));
        }
        Peer { address, _process: process }
    }

    /// The standard output, or all output of a failed command.
    fn run(&self, arguments: &[&str]) -> Result<String, String> {
        let mut command = Command::new(PROGRAM);
        let output = command.args(arguments).args(["--endpoint", &self.address]).stdin(Stdio::null()).output();
        let output = output.expect("starts");
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        if output.status.success() { Ok(text) } else { Err(text + &String::from_utf8_lossy(&output.stderr)) }
    }

    #[track_caller]
    fn refuses(&self, arguments: &[&str], reason: &str) {
        let error = self.run(arguments).expect_err(&arguments.join(" "));
        assert!(error.contains(reason) && !error.contains("private words"), "{arguments:?}: {error}");
    }
}

fn files() -> tempfile::TempDir {
    let root = tempfile::tempdir().expect("a directory");
    for (directory, text) in [("in", "public words\n"), ("out", "private words\n")] {
        fs::create_dir(root.path().join(directory)).expect("created");
        fs::write(root.path().join(directory).join("a.txt"), text).expect("written");
    }
    fs::create_dir(root.path().join("in/links")).expect("created");
    std::os::unix::fs::symlink(root.path().join("out/a.txt"), root.path().join("in/links/a.txt")).expect("linked");
    root
}

#[test]
fn pipelines_and_backups_stay_inside_the_allowed_directories() {
    let root = files();
    let at = |name: &str| root.path().join(name).display().to_string();
    let peer = Peer::start(root.path(), &["--allow-files", "in"]);
    peer.run(&["pipeline", "run", "word-count", &at("in/a.txt"), "--name", "allowed"]).expect("allowed");
    for (name, path) in [("direct", "out/a.txt"), ("parent", "in/../out/a.txt"), ("link", "in/links")] {
        peer.refuses(&["pipeline", "run", "word-count", &at(path), "--name", name], OUTSIDE);
    }
    peer.refuses(&["savepoint", "create", "allowed", &at("out/saved")], OUTSIDE);
    peer.refuses(&["backup", &at("out/backup")], OUTSIDE);
    peer.refuses(&["backup", &at("in/data/backup")], "belongs to the peer itself");
    assert_eq!(fs::read_dir(at("out")).expect("listed").count(), 1);
    peer.run(&["backup", &at("in/backup")]).expect("allowed");
}

#[test]
fn a_server_that_is_not_listed_gets_no_connection() {
    let root = files();
    let server = TcpListener::bind("127.0.0.1:0").expect("listens");
    server.set_nonblocking(true).expect("set");
    let address = server.local_addr().expect("bound");
    let peer = Peer::start(root.path(), &["--allow-urls", "s3://lake"]);
    let options = format!("endpoint=http://{address}&skip_signature=true&retries=0");
    peer.refuses(&["backup", &format!("s3://other/a?{options}")], "--allow-urls");
    peer.refuses(&["backup", &format!("s3://lake/a?{options}")], "\"endpoint\"");
    if cfg!(feature = "sql") {
        let table = format!("'connector' = 'jdbc', 'url' = 'jdbc:postgresql://{address}/a', 'table-name' = 'a'");
        let script = format!("CREATE TEMPORARY TABLE t (a INT) WITH ({table}); SELECT * FROM t");
        peer.refuses(&["sql", "-e", &script], "--allow-urls");
    }
    assert!(server.accept().is_err(), "the peer connected");
}

#[cfg(feature = "sql")]
#[test]
fn sql_reads_and_writes_only_allowed_files() {
    let root = files();
    let peer = Peer::start(root.path(), &["--allow-files", "in"]);
    let script = |path: &str, statement: &str| {
        let path = root.path().join(path);
        let options = format!("'connector' = 'filesystem', 'format' = 'raw', 'path' = '{}'", path.display());
        format!("CREATE TEMPORARY TABLE t (line STRING) WITH ({options}); {statement}")
    };
    let read = peer.run(&["sql", "-e", &script("in/a.txt", "SELECT * FROM t")]).expect("allowed");
    assert!(read.contains("public words"), "{read}");
    for path in ["out/a.txt", "in/links", "in/*/../../out/a.txt"] {
        peer.refuses(&["sql", "-e", &script(path, "SELECT * FROM t")], OUTSIDE);
    }
    peer.refuses(&["sql", "-e", &script("out/new", "INSERT INTO t VALUES ('a')")], OUTSIDE);
    assert!(!root.path().join("out/new").exists());
}
