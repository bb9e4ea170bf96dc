//! Runs `keystead dev` as a process: typed commands take effect and appear in its status output.

#![cfg(target_os = "linux")]
#![allow(clippy::disallowed_methods)]

use serde_json::Value;
use std::io::{BufRead, BufReader, Lines, Write};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

/// Generous timeout for one step.
const TIMEOUT: Duration = Duration::from_secs(90);

/// A development grid, killed on drop.
struct Dev {
    child: Child,
    statuses: Lines<BufReader<ChildStdout>>,
}

impl Drop for Dev {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Dev {
    fn start(temporary: &std::path::Path) -> Dev {
        let mut command = Command::new(env!("CARGO_BIN_EXE_keystead"));
        command.args(["dev", "--json", "--load", "50"]).env("TMPDIR", temporary);
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().expect("starts");
        let statuses = BufReader::new(child.stdout.take().expect("its output")).lines();
        Dev { child, statuses }
    }

    fn type_in(&mut self, line: &str) {
        writeln!(self.child.stdin.as_mut().expect("its input"), "{line}").expect("takes it");
    }

    /// Reads status lines until one satisfies `holds`.
    fn until(&mut self, what: &str, holds: impl Fn(&Value) -> bool) {
        let begin = Instant::now();
        let mut last = Value::Null;
        while begin.elapsed() < TIMEOUT {
            let line = self.statuses.next().unwrap_or_else(|| panic!("it ended before {what}; last: {last}"));
            last = serde_json::from_str(&line.expect("a line")).expect("JSON");
            if holds(&last) {
                return;
            }
        }
        panic!("timed out waiting for {what}; last: {last}");
    }
}

/// A peer's state and how many partitions it leads.
fn peer(status: &Value, name: &str) -> Option<(String, u64)> {
    let peer = status["peers"].as_array()?.iter().find(|peer| peer["name"] == name)?;
    Some((peer["state"].as_str()?.to_owned(), peer["leaders"].as_u64()?))
}

fn serves(status: &Value, name: &str) -> bool {
    peer(status, name).is_some_and(|(state, leaders)| state == "serving" && leaders > 0)
}

#[test]
fn a_peer_that_is_killed_and_one_that_is_added_are_shown() {
    let temporary = tempfile::tempdir().expect("a directory");
    let mut dev = Dev::start(temporary.path());
    dev.until("three leaders", |status| ["n1", "n2", "n3"].iter().all(|name| serves(status, name)));
    dev.type_in("kill 2");
    let led_by = |status: &Value, name: &str| {
        status["leaders"].as_array().is_some_and(|leaders| leaders.iter().any(|leader| leader == name))
    };
    dev.until("the dead peer's successors", |status| {
        peer(status, "n2").is_some_and(|(state, _)| state == "dead")
            && status["leaderless"] == 0
            && !led_by(status, "n2")
    });
    dev.type_in("nonsense");
    dev.type_in("add");
    dev.until("a move", |status| status["moving"].as_u64() > Some(0) || serves(status, "n4"));
    dev.until("a fourth leader", |status| serves(status, "n4"));
    dev.type_in("start 2");
    dev.until("four leaders and no moves", |status| {
        ["n1", "n2", "n3", "n4"].iter().all(|name| serves(status, name))
            && status["moving"] == 0
            && status["under_replicated"] == 0
    });
    dev.type_in("quit");
    assert!(dev.child.wait().expect("ends").success());
    assert!(std::fs::read_dir(temporary.path()).expect("the directory").next().is_none(), "it left something behind");
}
