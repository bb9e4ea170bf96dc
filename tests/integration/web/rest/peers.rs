//! Peers as child processes, with their HTTP listeners.

use super::http::{Http, until};
use keystead_testkit::{PeerProcess, StartOptions, free_ports, http_get, loopback};
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

pub struct Peer {
    pub address: String,
    pub http: Http,
    pub process: PeerProcess,
}

/// Starts the first `running` of `count` peers, without waiting for them.
pub fn spawn(count: usize, running: usize, dir: &Path, options: &[&str]) -> Vec<Peer> {
    let addresses: Vec<String> = free_ports(2 * count).expect("ports").into_iter().map(loopback).collect();
    let (seeds, http) = addresses.split_at(count);
    let peer = |at: usize| {
        let (name, mut command) = (format!("n{}", at + 1), Command::new(env!("CARGO_BIN_EXE_keystead")));
        let data = dir.join(&name);
        StartOptions { name: Some(&name), listen: &seeds[at], http: Some(&http[at]), seeds, data: &data }
            .apply(&mut command);
        command.args(["--partitions", "6"]).args(options);
        let process = PeerProcess::spawn(&mut command, &data.with_extension("log")).expect("a peer starts");
        Peer { address: seeds[at].clone(), http: Http::new(&http[at]), process }
    };
    (0..running).map(peer).collect()
}

pub fn start(count: usize, dir: &Path, options: &[&str]) -> Vec<Peer> {
    let mut peers = spawn(count, count, dir, options);
    peers.iter_mut().for_each(|peer| peer.wait_for("/readyz"));
    peers
}

impl Peer {
    pub fn wait_for(&mut self, probe: &str) {
        until(probe, || {
            assert_eq!(self.process.try_wait().expect("a status"), None, "{}", self.process.log());
            http_get(&self.http.address, probe).ok().filter(|answer| answer.split(' ').nth(1) == Some("200"))
        });
    }

    /// Runs a command against this peer.
    pub fn keystead(&self, arguments: &[&str], token: Option<&str>, input: &str) -> String {
        keystead(&[arguments, &["--endpoint", &self.address]].concat(), token, input)
    }
}

/// Runs a command that must succeed, and returns its output.
pub fn keystead(arguments: &[&str], token: Option<&str>, input: &str) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_keystead"));
    command.args(arguments).envs(token.map(|token| ("KEYSTEAD_TOKEN", token)));
    // Without a token, `input` is also the password of `--user`.
    command.envs(token.is_none().then_some(("KEYSTEAD_PASSWORD", input)).filter(|_| arguments.contains(&"--user")));
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("runs");
    drop(child.stdin.take().expect("a pipe").write_all(input.as_bytes()));
    let output = child.wait_with_output().expect("ends");
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}
