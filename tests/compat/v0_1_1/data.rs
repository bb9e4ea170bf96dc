//! A data directory, savepoints and a backup that 889cc2e wrote open whole, and their jobs continue with the results
//! that 889cc2e gave. `write-data.sh` describes the archive.

use crate::common::{TIMEOUT, addresses, free_ports};
use keystead::clock::{self, Instant};
use keystead_testkit::{PeerProcess, StartOptions};
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::Duration;
use tempfile::TempDir;

const PROGRAM: &str = env!("CARGO_BIN_EXE_keystead");
const SQL_JOBS: [&str; 6] = ["best", "hops", "pairs", "recent", "totals", "visits"];
const BUILT_IN_JOB: &str = "rolling";

/// The unpacked archive, and a peer that has it as its working directory.
struct Released {
    peer: Option<PeerProcess>,
    dir: TempDir,
    address: String,
    redis: String,
}

fn sorted_lines(text: &str) -> Vec<&str> {
    let mut lines: Vec<&str> = text.lines().collect();
    lines.sort_unstable();
    lines
}

impl Released {
    fn unpack() -> Self {
        let file = fs::File::open(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/compat/data/889cc2e.tar.gz"));
        let dir = tempfile::tempdir().unwrap();
        tar::Archive::new(flate2::read::GzDecoder::new(file.unwrap())).unpack(dir.path()).unwrap();
        let [address, redis] = addresses(&free_ports(2)).try_into().unwrap();
        Released { peer: None, dir, address, redis }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn text(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    /// Kills the peer if it runs, and starts it on this data directory.
    async fn start(&mut self, data: &str, partitions: &str) {
        self.peer = None;
        let (mut command, data) = (Command::new(PROGRAM), self.path(data));
        StartOptions { name: Some("n1"), listen: &self.address, http: None, seeds: &[], data: &data }
            .apply(&mut command);
        command.args(["--partitions", partitions, "--redis", &self.redis]).current_dir(&self.dir);
        self.peer = Some(PeerProcess::spawn(&mut command, &self.path("log")).unwrap());
        let give_up = Instant::now() + TIMEOUT;
        while !self.as_root(&["members", "--wait", "60"]).status.success() {
            assert!(Instant::now() < give_up, "the peer is not ready: {}", self.text("log"));
            clock::sleep(Duration::from_millis(100)).await;
        }
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(PROGRAM);
        command.args(arguments).args(["--endpoint", &self.address, "--timeout", "60"]);
        command.current_dir(&self.dir).stdin(Stdio::null());
        command
    }

    /// A grid without users ignores the token.
    fn as_root(&self, arguments: &[&str]) -> Output {
        self.command(arguments).args(["--token-file", "root.token"]).output().unwrap()
    }

    fn run(&self, arguments: &[&str]) -> String {
        let output = self.as_root(arguments);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{arguments:?}: {error}\n{}", self.text("log"));
        String::from_utf8(output.stdout).unwrap()
    }

    /// Waits until a command prints the lines of an archived file, in any order.
    async fn until_it_prints(&self, arguments: &[&str], file: &str) {
        let released = self.text(file);
        assert!(!released.is_empty(), "{file} is empty in the archive");
        let give_up = Instant::now() + TIMEOUT;
        loop {
            let output = self.as_root(arguments);
            let (now, error) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
            if sorted_lines(&now) == sorted_lines(&released) {
                return;
            }
            assert!(Instant::now() < give_up, "{arguments:?} prints\n{now}{error}\nand not\n{released}");
            clock::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Compares what each probe prints with the files in `before` or `after`.
    async fn assert_contents(&self, folder: &str) {
        for (number, probe) in self.text("probes").lines().enumerate() {
            self.until_it_prints(&probe.split('\t').collect::<Vec<_>>(), &format!("{folder}/{number}")).await;
        }
    }

    fn assert_redis_keys(&self) {
        let mut socket = TcpStream::connect(&self.redis).unwrap();
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        let script = format!("AUTH root {}\n{}QUIT\n", self.text("root.token").trim(), self.text("redis.commands"));
        socket.write_all(script.as_bytes()).unwrap();
        let mut replies = String::new();
        socket.read_to_string(&mut replies).unwrap();
        let (_login, replies) = replies.split_once("\r\n").unwrap();
        assert_eq!(replies, self.text("redis.replies"));
    }

    fn assert_users(&self) {
        let refusal = |mut command: Command| String::from_utf8(command.output().unwrap().stderr).unwrap();
        let get = ["get", "notes", "greeting"];
        assert!(refusal(self.command(&get)).contains("KS6004"), "a caller without credentials");
        let by_token = self.command(&get).args(["--token-file", "shop.token"]).output().unwrap();
        let mut login = self.command(&[&get[..], &["--user", "root"]].concat());
        let by_password = login.env("KEYSTEAD_PASSWORD", "the password of root").output().unwrap();
        for output in [by_token, by_password] {
            assert_eq!(String::from_utf8_lossy(&output.stdout), "naïve café\n", "{output:?}");
        }
        let write = self.command(&["put", "notes", "greeting", "hello", "--token-file", "shop.token"]);
        assert!(refusal(write).contains("KS6004"), "a write with the grant to read");
    }

    fn add_later_input(&self) {
        fs::rename(self.path("later.csv"), self.path("in/later.csv")).unwrap();
    }

    async fn assert_jobs_continue(&self) {
        self.add_later_input();
        self.assert_contents("after").await;
        // Three orders before the archive was written, and one after: 10.50 + 8.50 + 29.00 + 5.25.
        assert!(self.run(&["get", "totals", "ann"]).contains("53.25"));
    }

    async fn assert_restored_jobs_continue(&self, jobs: &[&str]) {
        self.add_later_input();
        for job in jobs {
            self.until_it_prints(&["scan", job], &format!("from-savepoints/{job}")).await;
        }
    }
}

#[tokio::test]
async fn a_data_directory_opens_whole_and_its_jobs_continue() {
    let mut released = Released::unpack();
    // The second start reads whatever the first one converted.
    for _ in 0..2 {
        released.start("data", "4").await;
        released.assert_contents("before").await;
        released.assert_redis_keys();
        released.assert_users();
    }
    released.assert_jobs_continue().await;
}

#[tokio::test]
async fn a_backup_is_restored_whole_and_its_jobs_continue() {
    let mut released = Released::unpack();
    released.start("new", "3").await;
    released.run(&["restore", "backup"]);
    released.assert_contents("before").await;
    released.assert_redis_keys();
    released.assert_jobs_continue().await;
}

#[tokio::test]
async fn jobs_continue_from_savepoints_with_their_saved_plans() {
    let mut released = Released::unpack();
    released.start("new", "3").await;
    let jobs = [&SQL_JOBS[..], &[BUILT_IN_JOB]].concat();
    for job in &jobs {
        released.run(&["pipeline", "run", "--from-savepoint", &format!("savepoints/{job}"), "--detach"]);
    }
    released.assert_restored_jobs_continue(&jobs).await;
}

/// The planner must give the stages and states the names and layouts that the savepoint has.
#[tokio::test]
async fn statements_that_are_planned_again_continue_from_savepoints() {
    let mut released = Released::unpack();
    released.start("new", "4").await;
    released.run(&["sql", "-f", "tables.sql"]);
    for job in SQL_JOBS {
        let (savepoint, insert) = (released.path("savepoints").join(job), released.text(&format!("jobs/{job}.sql")));
        released.run(&[
            "sql",
            "-e",
            &format!("SET 'execution.state-recovery.path' = '{}'; {insert}", savepoint.display()),
        ]);
    }
    released.assert_restored_jobs_continue(&SQL_JOBS).await;
}

#[tokio::test]
async fn a_changed_statement_finds_its_state_in_a_savepoint() {
    let mut released = Released::unpack();
    released.start("new", "3").await;
    released.run(&["sql", "-f", "tables.sql"]);
    let script = format!(
        "SET 'execution.state-recovery.path' = '{}';
         CREATE TABLE items (item STRING PRIMARY KEY NOT ENFORCED, n BIGINT) WITH ('connector' = 'keystead');
         EXECUTE STATEMENT SET BEGIN
           INSERT INTO items SELECT item, COUNT(*) FROM orders GROUP BY item;
           INSERT INTO totals (bought, least, items, spent, customer)
             SELECT LISTAGG(item), MIN(amount), COUNT(DISTINCT item), SUM(amount), customer FROM orders GROUP BY customer;
         END",
        released.path("savepoints/totals").display()
    );
    released.run(&["sql", "-e", &script]);
    released.assert_restored_jobs_continue(&["totals"]).await;
}

/// `write-subquery.sh` describes this archive.
fn unpack_subquery() -> Released {
    let (archive, dir) = (&include_bytes!("../data/889cc2e-subquery.tar.gz")[..], tempfile::tempdir().unwrap());
    tar::Archive::new(flate2::read::GzDecoder::new(archive)).unpack(dir.path()).unwrap();
    Released { dir, ..Released::unpack() }
}

#[tokio::test]
async fn a_statement_that_is_now_planned_differently_keeps_its_saved_plan() {
    let mut released = unpack_subquery();
    released.start("new", "3").await;
    released.run(&["sql", "-f", "tables.sql"]);
    let restore = |insert: &str| {
        let path = released.path("savepoint");
        released.as_root(&[
            "sql",
            "-e",
            &format!("SET 'execution.state-recovery.path' = '{}'; {insert}", path.display()),
        ])
    };
    let changed = restore(&released.text("job.sql").replace("> 0", "> 1"));
    assert!(String::from_utf8_lossy(&changed.stderr).contains("the savepoint has the state of"), "{changed:?}");
    let same = restore(&released.text("job.sql"));
    assert!(same.status.success() && String::from_utf8_lossy(&same.stderr).contains("plan of 0.1.1"), "{same:?}");
    // The parents of the other two new nodes are only in the saved state.
    released.add_later_input();
    fs::write(released.path("expected"), "\"id\",\"parent\"\n8,20\n").unwrap();
    released.until_it_prints(&["sql", "--format", "csv", "-e", "SELECT * FROM orphans"], "expected").await;
}

#[tokio::test]
async fn an_edit_that_the_released_planner_ignored_is_refused_for_a_new_job() {
    let mut released = unpack_subquery();
    released.start("new", "2").await;
    released.run(&["sql", "-f", "tables.sql"]);
    let insert = |offset: &str| {
        format!(
            "INSERT INTO orphans SELECT * FROM nodes n WHERE EXISTS (SELECT 1 FROM nodes WHERE id = n.parent {offset})"
        )
    };
    released.run(&["sql", "-e", &format!("SET 'pipeline.name' = 'j'; {}", insert(""))]);
    // The refusal names the join's state only if the job has some.
    fs::write(released.path("expected"), "\"id\",\"parent\"\n1,2\n").unwrap();
    released.until_it_prints(&["sql", "--format", "csv", "-e", "SELECT * FROM orphans"], "expected").await;
    let saved = released.run(&["pipeline", "stop", "j", "--savepoint", &released.path("saved").display().to_string()]);
    let script = format!("SET 'execution.state-recovery.path' = '{}'; {}", saved.trim(), insert("LIMIT 1 OFFSET 1"));
    let output = released.as_root(&["sql", "-e", &script]);
    assert!(String::from_utf8_lossy(&output.stderr).contains("the savepoint has the state of"), "{output:?}");
}

/// `write-window.sh` describes the archive.
#[tokio::test]
async fn a_job_whose_named_window_was_ignored_keeps_its_state_with_a_warning() {
    let (archive, dir) = (&include_bytes!("../data/889cc2e-window.tar.gz")[..], tempfile::tempdir().unwrap());
    tar::Archive::new(flate2::read::GzDecoder::new(archive)).unpack(dir.path()).unwrap();
    let mut released = Released { dir, ..Released::unpack() };
    released.start("new", "3").await;
    released.run(&["sql", "-f", "tables.sql"]);
    let (path, insert) = (released.path("savepoint"), released.text("job.sql"));
    let script = format!("SET 'execution.state-recovery.path' = '{}'; {insert}", path.display());
    let output = released.as_root(&["sql", "-e", &script]);
    assert!(output.status.success() && String::from_utf8_lossy(&output.stderr).contains("named windows"), "{output:?}");
    released.add_later_input();
    fs::write(released.path("expected"), "\"v\",\"total\"\n100,111\n").unwrap();
    released.until_it_prints(&["sql", "--format", "csv", "-e", "SELECT * FROM sums"], "expected").await;
}

/// `write-view.sh` describes the archive.
#[tokio::test]
async fn a_view_that_keeps_its_saved_plan_keeps_that_plans_types() {
    let (archive, dir) = (&include_bytes!("../data/889cc2e-view.tar.gz")[..], tempfile::tempdir().unwrap());
    tar::Archive::new(flate2::read::GzDecoder::new(archive)).unpack(dir.path()).unwrap();
    let mut released = Released { dir, ..Released::unpack() };
    released.start("new", "3").await;
    released.run(&["sql", "-f", "tables.sql"]);
    let path = format!("SET 'execution.state-recovery.path' = '{}';", released.path("savepoint").display());
    released.run(&["sql", "-e", &(path + &released.text("view.sql"))]);
    released.add_later_input();
    fs::write(released.path("expected"), "\"id\",\"total\"\n1,4.500000000000000\n").unwrap();
    released.until_it_prints(&["sql", "--format", "csv", "-e", "SELECT * FROM totals"], "expected").await;
}
