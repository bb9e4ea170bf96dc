//! Peers as child processes that can be started, terminated, killed and restarted.

use super::{TIMEOUT, addresses, free_ports};
use keystead::clock::{self, Instant};
use keystead_testkit::{PeerProcess, StartOptions, http_get};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Output, Stdio};
use std::time::Duration;

/// Interval for polling a process or its HTTP endpoint.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A peer, running or not. Its process is killed on drop.
pub struct Peer {
    pub name: String,
    pub address: String,
    http: String,
    data: PathBuf,
    pub seeds: Vec<String>,
    pub options: Vec<String>,
    child: Option<PeerProcess>,
}

impl Peer {
    /// Starts the process on its existing data directory.
    pub fn start(&mut self) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_keystead"));
        let (name, http) = (Some(self.name.as_str()), Some(self.http.as_str()));
        StartOptions { name, listen: &self.address, http, seeds: &self.seeds, data: &self.data }.apply(&mut command);
        // The tests may run in a container.
        command.env("KEYSTEAD_MEMORY_LIMIT", "none");
        self.child = Some(PeerProcess::spawn(command.args(&self.options), &self.log()).expect("a peer starts"));
    }

    /// The path of the log file, which spans restarts.
    pub fn log(&self) -> PathBuf {
        self.data.with_extension("log")
    }

    /// The contents of the log file.
    pub fn words(&self) -> String {
        std::fs::read(self.log()).map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).unwrap_or_default()
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub fn kill(&mut self) {
        self.child = None;
    }

    /// Sends SIGKILL without waiting, so that several peers can die simultaneously.
    pub fn send_sigkill(&mut self) {
        if let Some(child) = &mut self.child {
            child.start_kill();
        }
    }

    /// Sends SIGTERM, as a service manager does.
    pub fn terminate(&self) {
        self.child.as_ref().expect("a running peer").signal("TERM").expect("the signal is sent");
    }

    /// Waits for the process to exit.
    pub async fn ended(&mut self) -> ExitStatus {
        let until = Instant::now() + TIMEOUT;
        loop {
            if let Some(status) = self.child.as_mut().and_then(|child| child.try_wait().expect("asked")) {
                self.child = None;
                return status;
            }
            assert!(Instant::now() < until, "{} did not exit: {}", self.name, self.words());
            clock::sleep(POLL_INTERVAL).await;
        }
    }

    /// Sends an HTTP GET and returns the status code and body.
    pub fn ask(&self, path: &str) -> std::io::Result<(u16, String)> {
        let answer = http_get(&self.http, path)?;
        let status = answer.split(' ').nth(1).and_then(|status| status.parse().ok()).unwrap_or(0);
        Ok((status, answer.split_once("\r\n\r\n").map(|(_, body)| body.to_owned()).unwrap_or_default()))
    }

    /// Waits until `/readyz` succeeds.
    pub async fn ready(&self) {
        let until = Instant::now() + TIMEOUT;
        loop {
            let answer = self.ask("/readyz");
            if answer.as_ref().is_ok_and(|(status, _)| *status == 200) {
                return;
            }
            assert!(Instant::now() < until, "{} is not ready: {answer:?}; {}", self.name, self.words());
            clock::sleep(POLL_INTERVAL).await;
        }
    }
}

/// Creates peers `n1`, `n2`, ... without starting them. The first three bootstrap the grid.
pub fn peers(count: usize, dir: &Path, options: &[&str]) -> Vec<Peer> {
    let mut listen = addresses(&free_ports(2 * count));
    let http = listen.split_off(count);
    let seeds: Vec<String> = listen.iter().take(3).cloned().collect();
    let peer = |(at, (address, http)): (usize, (&String, String))| Peer {
        name: format!("n{}", at + 1),
        address: address.clone(),
        http,
        data: dir.join(format!("n{}", at + 1)),
        seeds: seeds.clone(),
        options: options.iter().map(|option| (*option).to_owned()).collect(),
        child: None,
    };
    listen.iter().zip(http).enumerate().map(peer).collect()
}

/// Runs a `keystead` command against these peers.
pub fn keystead(endpoints: &[&str], arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_keystead"));
    command.args(arguments).args(["--endpoint", &endpoints.join(",")]);
    command.stdin(Stdio::null()).output().expect("the program runs")
}
