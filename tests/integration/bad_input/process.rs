//! Helpers that run the binary as a one-shot command or as a long-running peer.
#![allow(clippy::disallowed_methods)]

use crate::common::TIMEOUT;
use keystead_testkit::{PeerProcess, StartOptions};
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

/// The exit status and output of a process.
#[derive(Debug)]
pub struct Said {
    pub status: Option<i32>,
    pub out: String,
    pub err: String,
}

impl Said {
    /// Asserts the exit status and that standard error contains every one of `words`.
    #[track_caller]
    pub fn says(&self, status: i32, words: &[&str]) {
        assert_eq!(self.status, Some(status), "{self:?}");
        for word in words {
            assert!(self.err.contains(word), "{word:?} is not in {self:?}");
        }
        assert!(!self.err.contains("panicked"), "{self:?}");
    }
}

impl From<Output> for Said {
    fn from(output: Output) -> Self {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        Said { status: output.status.code(), out: text(&output.stdout), err: text(&output.stderr) }
    }
}

fn command<S: AsRef<std::ffi::OsStr>>(arguments: impl IntoIterator<Item = S>) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_keystead"));
    command.args(arguments).stdin(Stdio::null()).env_remove("KEYSTEAD_ENDPOINT");
    command
}

/// Runs `keystead` with these arguments to completion.
pub fn keystead<S: AsRef<std::ffi::OsStr>>(arguments: impl IntoIterator<Item = S>) -> Said {
    command(arguments).output().expect("keystead runs").into()
}

/// As [`keystead`], for a command that prints little and must not hang. One that is killed for it has no status.
pub fn without_hanging(arguments: &[&str]) -> Said {
    let mut child = command(arguments).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("keystead runs");
    let until = Instant::now() + TIMEOUT;
    while child.try_wait().expect("a status").is_none() && Instant::now() < until {
        std::thread::sleep(Duration::from_millis(30));
    }
    child.kill().expect("it ends");
    child.wait_with_output().expect("its output").into()
}

/// A peer process, killed on drop.
pub struct Peer {
    child: PeerProcess,
    pub address: String,
    pub http: String,
}

/// Options for starting a peer.
pub struct Start<'a> {
    pub address: &'a str,
    pub seeds: &'a [String],
    pub data: &'a Path,
    pub more: &'a [&'a str],
    /// File size limit in KiB, which simulates a full disk.
    pub file_kib: Option<u64>,
}

impl<'a> Start<'a> {
    pub fn new(address: &'a str, seeds: &'a [String], data: &'a Path) -> Self {
        Start { address, seeds, data, more: &[], file_kib: None }
    }

    fn command(&self, http: &str) -> Command {
        let program = env!("CARGO_BIN_EXE_keystead");
        let mut command = match self.file_kib {
            None => Command::new(program),
            // Ignore SIGXFSZ so that it does not kill the peer. Set only the soft limit, so that it can be raised
            // later.
            Some(kib) => {
                let mut shell = Command::new("sh");
                let blocks = kib * 2;
                shell.args(["-c", &format!("trap '' XFSZ; ulimit -S -f {blocks}; exec \"$0\" \"$@\""), program]);
                shell
            }
        };
        let Start { address: listen, seeds, data, .. } = *self;
        StartOptions { name: None, listen, http: Some(http), seeds, data }.apply(&mut command);
        command.args(["--partitions", "4"]).args(self.more).stdout(Stdio::null());
        command
    }

    /// Starts the peer without waiting for it.
    pub fn spawn(&self) -> Peer {
        let http = crate::common::addresses(&crate::common::free_ports(1)).remove(0);
        let log = self.data.with_extension("log");
        let child = PeerProcess::spawn(&mut self.command(&http), &log).expect("a peer starts");
        Peer { child, address: self.address.to_owned(), http }
    }

    /// Starts the peer and waits for it to exit.
    pub fn ends(&self) -> Said {
        let http = crate::common::addresses(&crate::common::free_ports(1)).remove(0);
        let output = self.command(&http).output().expect("a peer starts");
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        Said { status: output.status.code(), out: text(&output.stdout), err: text(&output.stderr) }
    }
}

impl Peer {
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Kills the peer with SIGKILL.
    pub fn kill(&mut self) {
        self.child.kill();
    }

    /// The peer's standard error so far.
    pub fn log(&self) -> String {
        self.child.log()
    }

    pub fn wait_ready(&self) {
        let until = Instant::now() + TIMEOUT;
        while !self.readyz().starts_with("HTTP/1.0 200") {
            assert!(Instant::now() < until, "{} is not ready: {} {}", self.address, self.readyz(), self.log());
            std::thread::sleep(Duration::from_millis(30));
        }
    }

    /// The response of `/readyz`.
    pub fn readyz(&self) -> String {
        self.http_get("/readyz").unwrap_or_default()
    }

    pub fn http_get(&self, path: &str) -> std::io::Result<String> {
        keystead_testkit::http_get(&self.http, path)
    }

    /// The resident set size in bytes.
    pub fn resident_bytes(&self) -> u64 {
        self.child.memory("VmRSS").expect("a running process")
    }
}

#[track_caller]
pub fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    let until = Instant::now() + TIMEOUT;
    while !holds() {
        assert!(Instant::now() < until, "timed out waiting for {what}");
        std::thread::sleep(Duration::from_millis(30));
    }
}

/// Starts three peers under `dir` and waits until they are ready.
pub fn three(dir: &Path, more: &[&str]) -> (Vec<String>, Vec<Peer>) {
    let seeds = crate::common::addresses(&crate::common::free_ports(3));
    let start = |at: usize| {
        let data = dir.join(format!("n{}", at + 1));
        Start { more, ..Start::new(&seeds[at], &seeds, &data) }.spawn()
    };
    let peers: Vec<Peer> = (0..3).map(start).collect();
    peers.iter().for_each(Peer::wait_ready);
    (seeds, peers)
}

/// Runs a command against `peer`.
pub fn at(peer: &str, arguments: &[&str]) -> Said {
    let mut all = arguments.to_vec();
    all.extend(["--endpoint", peer]);
    keystead(all)
}
