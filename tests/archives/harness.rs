//! Unpacks an archive, starts peers on it, and compares what commands print with what the release printed.
#![cfg_attr(not(all(feature = "sql", target_os = "linux")), allow(dead_code))]

use crate::common::{TIMEOUT, addresses, free_ports};
use keystead_base::clock::{self, Instant};
use keystead_testkit::{PeerProcess, StartOptions};
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::Duration;
use tempfile::TempDir;

const PROGRAM: &str = env!("CARGO_BIN_EXE_keystead");
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How often a test opens a data directory. The second start reads whatever the first one converted.
pub(crate) const STARTS: usize = 2;

/// An unpacked archive. It is the working directory of its peers and commands.
pub(crate) struct Archive {
    peers: Vec<PeerProcess>,
    dir: TempDir,
    /// One for each of up to three peers. Commands go to the first.
    addresses: Vec<String>,
    redis: String,
    /// Further options of `keystead start`; at first those in the archive's file `options`.
    pub(crate) options: Vec<String>,
}

impl Archive {
    /// Unpacks `data/NAME.tar.gz`.
    pub(crate) fn unpack(name: &str) -> Self {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/archives/data/{name}.tar.gz"));
        let dir = tempfile::tempdir().unwrap();
        tar::Archive::new(flate2::read::GzDecoder::new(fs::File::open(path).unwrap())).unpack(dir.path()).unwrap();
        let options = fs::read_to_string(dir.path().join("options")).unwrap_or_default();
        let options = options.split_whitespace().map(str::to_owned).collect();
        let mut addresses = addresses(&free_ports(4));
        let redis = addresses.pop().unwrap();
        Archive { peers: Vec::new(), dir, addresses, redis, options }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub(crate) fn text(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
    }

    /// The names in one of the archive's folders, in order. There is at least one.
    pub(crate) fn names_in(&self, folder: &str) -> Vec<String> {
        let entries = fs::read_dir(self.path(folder)).unwrap();
        let mut names: Vec<_> = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        assert!(!names.is_empty(), "{folder} is empty in the archive");
        names.sort();
        names
    }

    /// The names of the `.sql` files in a folder, without that ending.
    pub(crate) fn scripts_in(&self, folder: &str) -> Vec<String> {
        self.names_in(folder).iter().filter_map(|file| file.strip_suffix(".sql")).map(str::to_owned).collect()
    }

    /// Kills the peers that run, and starts one on an archived data directory.
    pub(crate) async fn start(&mut self, data: &str) {
        self.start_peers(&[data], &[]).await;
    }

    /// Kills the peers that run, and starts a new grid of one.
    pub(crate) async fn start_empty(&mut self, partitions: u32) {
        self.start_peers(&["new"], &["--partitions", &partitions.to_string()]).await;
    }

    /// Kills the peers that run, and starts `n1`, `n2`, ... on these data directories.
    pub(crate) async fn start_peers(&mut self, directories: &[&str], options: &[&str]) {
        self.peers.clear();
        let seeds = if directories.len() > 1 { &self.addresses[..] } else { &[] };
        for (index, directory) in directories.iter().enumerate() {
            let name = format!("n{}", index + 1);
            let data = self.path(directory);
            let mut command = Command::new(PROGRAM);
            StartOptions { name: Some(&name), listen: &self.addresses[index], http: None, seeds, data: &data }
                .apply(&mut command);
            if index == 0 {
                command.args(["--redis", &self.redis]);
            }
            // The tests may run in a container.
            command.env("KEYSTEAD_MEMORY_LIMIT", "none");
            // An archived secret names this variable.
            command.env("KEYSTEAD_SECRET_SHOP", "from the environment");
            command.args(&self.options).args(options).current_dir(&self.dir);
            self.peers.push(PeerProcess::spawn(&mut command, &self.path("log")).unwrap());
        }
        self.until_ready().await;
    }

    async fn until_ready(&mut self) {
        let give_up = Instant::now() + TIMEOUT;
        while !self.output(&["members", "--wait", "5"]).status.success() {
            let has_exited = self.peers.iter_mut().any(|peer| peer.try_wait().unwrap().is_some());
            assert!(!has_exited && Instant::now() < give_up, "the grid is not ready: {}", self.text("log"));
            clock::sleep(POLL_INTERVAL).await;
        }
    }

    /// The address of the first peer.
    pub(crate) fn address(&self) -> &str {
        &self.addresses[0]
    }

    /// A command without credentials.
    pub(crate) fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(PROGRAM);
        command.args(arguments).args(["--endpoint", self.address(), "--timeout", "60"]);
        command.current_dir(&self.dir).stdin(Stdio::null());
        command
    }

    /// Runs a command, as `root` if the archive has users. A grid without users ignores the token.
    pub(crate) fn output(&self, arguments: &[&str]) -> Output {
        let mut command = self.command(arguments);
        if self.path("root.token").exists() {
            command.args(["--token-file", "root.token"]);
        }
        command.output().unwrap()
    }

    /// Runs a command that must succeed, and returns what it printed.
    pub(crate) fn run(&self, arguments: &[&str]) -> String {
        let output = self.output(arguments);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{arguments:?}: {error}\n{}", self.text("log"));
        String::from_utf8(output.stdout).unwrap()
    }

    /// Waits until a command prints the lines of an archived file, in any order.
    pub(crate) async fn until_it_prints(&self, arguments: &[&str], file: &str) {
        self.until_it_prints_apart_from(arguments, file, &[]).await;
    }

    async fn until_it_prints_apart_from(&self, arguments: &[&str], file: &str, optional: &[String]) {
        let released = self.text(file);
        let required_lines = |text: &str| -> Vec<String> {
            sorted_lines(text).into_iter().map(str::to_owned).filter(|line| !optional.contains(line)).collect()
        };
        let give_up = Instant::now() + TIMEOUT;
        loop {
            let output = self.output(arguments);
            let now = String::from_utf8_lossy(&output.stdout);
            if output.status.success() && required_lines(&now) == required_lines(&released) {
                return;
            }
            let error = String::from_utf8_lossy(&output.stderr);
            assert!(
                Instant::now() < give_up,
                "{arguments:?} prints\n{now}{error}\nand not\n{released}\n{}",
                self.text("log")
            );
            clock::sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until each command in the file `probes` prints what the file of its number in `folder` has. A folder may
    /// have a `probes` of its own.
    pub(crate) async fn assert_probes(&self, folder: &str) {
        let own = format!("{folder}/probes");
        let probes = self.text(if self.path(&own).exists() { &own } else { "probes" });
        for (number, probe) in probes.lines().enumerate() {
            self.until_it_prints(&arguments_of(probe), &format!("{folder}/{number}")).await;
        }
    }

    /// Waits until a SQL job has failed with this reason.
    pub(crate) async fn until_it_has_failed(&self, job: &str, reason: &str) {
        let give_up = Instant::now() + TIMEOUT;
        let has_failed =
            |line: &str| line.contains(job) && line.to_lowercase().contains("failed") && line.contains(reason);
        loop {
            let jobs = self.run(&["sql", "--format", "csv", "-e", "SHOW JOBS"]);
            if jobs.lines().any(has_failed) {
                return;
            }
            assert!(Instant::now() < give_up, "{job} has not failed with {reason:?}:\n{jobs}{}", self.text("log"));
            clock::sleep(POLL_INTERVAL).await;
        }
    }

    /// Runs a command that must fail, and whose error has each of these words.
    pub(crate) fn assert_refused(&self, arguments: &[&str], reasons: &[&str]) {
        let output = self.output(arguments);
        let error = String::from_utf8_lossy(&output.stderr);
        let has_reasons = reasons.iter().all(|reason| error.contains(reason));
        assert!(!output.status.success() && has_reasons, "{arguments:?}: {error}");
    }

    /// Runs each command in the file `writes`, and returns what they printed.
    pub(crate) fn run_writes(&self) -> Vec<String> {
        self.text("writes").lines().map(|write| self.run(&arguments_of(write))).collect()
    }

    /// Runs the writes, and compares what each prints with the file of its number in `answers`.
    pub(crate) fn assert_writes(&self) {
        for (number, answer) in self.run_writes().iter().enumerate() {
            let released = self.text(&format!("answers/{number}"));
            assert_eq!(sorted_lines(answer), sorted_lines(&released), "write {number}");
        }
    }

    /// Runs a script whose job starts from `savepoints/JOB`.
    pub(crate) fn run_from_savepoint(&self, job: &str, script: &str) {
        let savepoint = self.path("savepoints").join(job);
        self.run(&["sql", "-e", &format!("SET 'execution.state-recovery.path' = '{}'; {script}", savepoint.display())]);
    }

    /// Waits until each map, which a job fills from a savepoint, has the entries in the file of its name in `folder`.
    pub(crate) async fn assert_maps(&self, folder: &str, maps: &[String]) {
        for map in maps {
            let optional = self.unchanged_entries(map);
            self.until_it_prints_apart_from(&["scan", map], &format!("{folder}/{map}"), &optional).await;
        }
    }

    /// The entries that the later input leaves as they were. Whether a job writes such an entry again depends on how its
    /// commits divide that input.
    fn unchanged_entries(&self, map: &str) -> Vec<String> {
        let Some(number) = self.text("probes").lines().position(|probe| arguments_of(probe) == ["scan", map]) else {
            return Vec::new();
        };
        let before = self.text(&format!("before/{number}"));
        let after = self.text(&format!("after/{number}"));
        after.lines().filter(|entry| before.lines().any(|earlier| earlier == *entry)).map(str::to_owned).collect()
    }

    /// Sends the Redis commands in `NAME.commands`, and compares the replies with `NAME.replies`.
    pub(crate) fn assert_redis_replies(&self, name: &str) {
        let mut socket = TcpStream::connect(&self.redis).unwrap();
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        let token = fs::read_to_string(self.path("root.token")).unwrap_or_else(|_| "none".to_owned());
        let script = format!("AUTH root {}\n{}QUIT\n", token.trim(), self.text(&format!("{name}.commands")));
        socket.write_all(script.as_bytes()).unwrap();
        let mut replies = String::new();
        socket.read_to_string(&mut replies).unwrap();
        let (_login, replies) = replies.split_once("\r\n").unwrap();
        assert_eq!(replies, self.text(&format!("{name}.replies")));
    }

    /// `root` has a password, and `shop` may only read the map `notes`.
    pub(crate) fn assert_users(&self) {
        let refusal = |mut command: Command| String::from_utf8(command.output().unwrap().stderr).unwrap();
        let get = ["get", "notes", "greeting"];
        assert!(refusal(self.command(&get)).contains("KS6004"), "a caller without credentials");
        let by_token = self.command(&get).args(["--token-file", "shop.token"]).output().unwrap();
        let mut login = self.command(&get);
        login.args(["--user", "root"]).env("KEYSTEAD_PASSWORD", "the password of root");
        for output in [by_token, login.output().unwrap()] {
            assert_eq!(String::from_utf8_lossy(&output.stdout), "naïve café\n", "{output:?}");
        }
        let write = self.command(&["put", "notes", "greeting", "hello", "--token-file", "shop.token"]);
        assert!(refusal(write).contains("KS6004"), "a write with the grant to read");
    }

    /// Moves each file `later.*` into the folder that the jobs watch.
    pub(crate) fn add_later_input(&self) {
        for name in self.names_in(".").iter().filter(|name| name.starts_with("later.")) {
            fs::rename(self.path(name), self.path("in").join(name)).unwrap();
        }
    }
}

/// An archived command has tabs between its arguments.
pub(crate) fn arguments_of(line: &str) -> Vec<&str> {
    line.split('\t').collect()
}

pub(crate) fn sorted_lines(text: &str) -> Vec<&str> {
    let mut lines: Vec<&str> = text.lines().collect();
    lines.sort_unstable();
    lines
}
