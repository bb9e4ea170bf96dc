//! A peer with the Redis and Postgres listeners, whose users are managed from the command line.
#![allow(clippy::disallowed_methods)]

use keystead_security::tls::cert;
use keystead_testkit::{PeerProcess, StartOptions, free_ports, loopback};
use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

const PROGRAM: &str = env!("CARGO_BIN_EXE_keystead");
pub const TIMEOUT: Duration = Duration::from_secs(120);
/// Every user's. SCRAM clients normalise what is not ASCII.
pub const PASSWORD: &str = "corrèct horse";

pub struct Peer {
    pub process: PeerProcess,
    pub endpoint: String,
    pub redis: u16,
    #[cfg_attr(not(feature = "sql"), allow(dead_code))]
    pub postgres: u16,
    has_tls: bool,
    /// The token of the first user.
    admin: OnceLock<String>,
    directory: tempfile::TempDir,
}

/// Polls until a condition holds.
#[track_caller]
pub fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !holds() {
        assert!(Instant::now() < deadline, "timed out: {what}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Runs a program, and returns whether it succeeded and all that it printed.
pub fn said(command: &mut Command, input: &str) -> (bool, String) {
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("runs");
    // A command that fails early does not read its input.
    drop(child.stdin.take().expect("a pipe").write_all(input.as_bytes()));
    let output = child.wait_with_output().expect("ends");
    (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

/// Whether a prerequisite is installed, judged by a command. The test is skipped if it is not.
pub fn has(prerequisite: &str, program: &str, arguments: &[&str]) -> bool {
    let runs = Command::new(program).args(arguments).output().is_ok_and(|output| output.status.success());
    keystead_testkit::require(prerequisite, runs)
}

impl Peer {
    /// Starts a grid of one without users, with TLS in this mode if one is given.
    pub fn start(tls_mode: Option<&str>) -> Peer {
        Peer::with_limits(tls_mode, "")
    }

    /// The same, with these lines in the `[limits]` table.
    pub fn with_limits(tls_mode: Option<&str>, limits: &str) -> Peer {
        let (directory, ports) = (tempfile::tempdir().expect("a directory"), free_ports(3).expect("ports"));
        let (endpoint, mut command) = (loopback(ports[0]), Command::new(PROGRAM));
        let data = directory.path().join("data");
        StartOptions { name: Some("n1"), listen: &endpoint, http: None, seeds: &[], data: &data }.apply(&mut command);
        command.current_dir(&directory).args(["--partitions", "2", "--audit-log", "audit.log"]);
        std::fs::write(directory.path().join("config.toml"), format!("[limits]\n{limits}")).expect("written");
        command.args(["--config", "config.toml"]);
        let files = directory.path().join("files");
        std::fs::create_dir(&files).expect("created");
        command.arg("--allow-files").arg(&files).env("KEYSTEAD_SAVEPOINT_DIR", files.join("savepoints"));
        command.args(["--redis", &loopback(ports[1])]);
        if cfg!(feature = "sql") {
            command.args(["--postgres", &loopback(ports[2])]);
        }
        if let Some(mode) = tls_mode {
            let ca = cert::create_ca("test", 2).expect("a CA");
            let own = cert::create_peer(&ca, "n1", &["localhost", "127.0.0.1"], 1).expect("signed");
            for (name, pem) in [("ca.crt", &ca.certificate), ("n1.crt", &own.certificate), ("n1.key", &own.key)] {
                std::fs::write(directory.path().join(name), pem).expect("written");
            }
            command.args(["--tls-ca", "ca.crt", "--tls-cert", "n1.crt", "--tls-key", "n1.key", "--tls-mode", mode]);
        }
        let process = PeerProcess::spawn(&mut command, &directory.path().join("log")).expect("starts");
        let (redis, postgres, has_tls) = (ports[1], ports[2], tls_mode.is_some());
        let peer = Peer { process, endpoint, redis, postgres, has_tls, admin: OnceLock::new(), directory };
        until("the peer is ready", || peer.try_run(&["maps"], "").0);
        peer
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub fn audit_log(&self) -> String {
        std::fs::read_to_string(self.path("audit.log")).unwrap_or_default()
    }

    /// `keystead` with these arguments and no credentials.
    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(PROGRAM);
        for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("KEYSTEAD_")) {
            command.env_remove(name);
        }
        command.args(arguments).args(["--endpoint", &self.endpoint, "--timeout", "60"]);
        if self.has_tls {
            command.arg("--tls-ca").arg(self.path("ca.crt"));
        }
        command
    }

    fn try_run(&self, arguments: &[&str], input: &str) -> (bool, String) {
        said(self.command(arguments).envs(self.admin.get().map(|token| ("KEYSTEAD_TOKEN", token))), input)
    }

    /// Runs a command as the administrator.
    #[track_caller]
    pub fn run(&self, arguments: &[&str]) -> String {
        let (is_ok, text) = self.try_run(arguments, PASSWORD);
        assert!(is_ok, "{arguments:?}: {text}\n{}", self.process.log());
        text
    }

    /// Creates the first user, `root`, and returns its token.
    pub fn secure(&self) -> String {
        self.run(&["user", "create", "root", "--grant", "admin", "--password-stdin"]);
        let mut command = self.command(&["token", "create", "root", "--user", "root"]);
        let token = first_line(said(command.env("KEYSTEAD_PASSWORD", PASSWORD), ""));
        self.admin.get_or_init(|| token).clone()
    }

    /// Creates a user, and returns a token of it.
    pub fn add_user(&self, name: &str, grants: &[&str]) -> String {
        let mut arguments = vec!["user", "create", name, "--password-stdin"];
        arguments.extend(grants.iter().flat_map(|grant| ["--grant", grant]));
        self.run(&arguments);
        first_line(self.try_run(&["token", "create", name], ""))
    }
}

#[track_caller]
fn first_line((is_ok, text): (bool, String)) -> String {
    assert!(is_ok, "{text}");
    text.lines().next().expect("a line").to_owned()
}
