//! Starts and kills peer processes and reads their resource usage.

use crate::{Done, Options};
use keystead::clock::Instant;
use keystead_testkit::{PeerProcess, http_get};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

/// A peer as a process.
pub struct Peer {
    child: PeerProcess,
    /// Where clients reach it.
    pub address: String,
    http: String,
    /// Its data directory.
    pub data: PathBuf,
    command: Vec<String>,
}

fn spawn(command: &[String], log: &Path) -> Done<PeerProcess> {
    let program = std::env::var_os("KEYSTEAD_BENCH_PROGRAM").unwrap_or(env!("CARGO_BIN_EXE_keystead").into());
    Ok(PeerProcess::spawn(Command::new(program).args(command).stdin(Stdio::piped()), log)?)
}

impl Peer {
    /// Starts one; `at` is its number.
    pub fn start(options: &Options, dir: &Path, at: usize, seeds: &[String], http: u16) -> Done<Peer> {
        let (name, data) = (format!("n{}", at + 1), dir.join(format!("n{}", at + 1)));
        let http = format!("127.0.0.1:{http}");
        let mut command: Vec<String> =
            ["start", "--exit-with-parent", "--name", &name, "--listen", &seeds[at]].map(str::to_owned).to_vec();
        let partitions = options.partitions.to_string();
        let replicas = options.replicas.to_string();
        for (option, value) in [
            ("--http", http.as_str()),
            ("--data", &data.display().to_string()),
            ("--partitions", &partitions),
            ("--replicas", &replicas),
            ("--backend", &options.backend),
        ] {
            command.extend([option.to_owned(), value.to_owned()]);
        }
        if seeds.len() > 1 {
            command.extend(["--seeds".to_owned(), seeds.join(",")]);
        }
        if let Some(limit) = &options.memory_limit {
            command.extend(["--memory-limit".to_owned(), limit.clone()]);
        }
        let child = spawn(&command, &dir.join(format!("{name}.log")))?;
        Ok(Peer { child, address: seeds[at].clone(), http, data, command })
    }

    /// Kills the peer with SIGKILL and restarts it on the same data. Returns the time until it is ready.
    pub fn restart(&mut self, dir: &Path) -> Done<Duration> {
        self.child.kill();
        let begun = Instant::now();
        self.child = spawn(&self.command, &dir.join("restarted.log"))?;
        self.wait_ready()?;
        Ok(begun.elapsed())
    }

    /// Waits until it serves.
    pub fn wait_ready(&mut self) -> Done<()> {
        let begun = Instant::now();
        loop {
            if self.is_ready().unwrap_or(false) {
                return Ok(());
            }
            if let Some(status) = self.child.try_wait()? {
                return Err(format!("the peer exited: {status}").into());
            }
            if begun.elapsed() > Duration::from_secs(300) {
                return Err("the peer is not ready after 300 s".into());
            }
            pause(5);
        }
    }

    fn is_ready(&self) -> Done<bool> {
        Ok(http_get(&self.http, "/readyz")?.split_whitespace().nth(1) == Some("200"))
    }

    /// The process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// A figure of /proc/PID/status, in bytes.
    pub fn memory(&self, name: &str) -> u64 {
        self.child.memory(name).unwrap_or(0)
    }

    /// Reads one of the peer's metrics.
    pub fn metric(&self, name: &str) -> Option<u64> {
        let answer = http_get(&self.http, "/metrics").ok()?;
        answer.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok())
    }
}

#[allow(clippy::disallowed_methods)] // A program that measures other processes.
fn pause(ms: u64) {
    std::thread::sleep(Duration::from_millis(ms));
}

/// Bytes of the files below a directory.
pub fn disk_bytes(dir: &Path) -> u64 {
    let Ok(entries) = fs::read_dir(dir) else { return 0 };
    let size = |entry: fs::DirEntry| match entry.metadata() {
        Ok(meta) if meta.is_dir() => disk_bytes(&entry.path()),
        Ok(meta) => meta.len(),
        Err(_) => 0,
    };
    entries.flatten().map(size).sum()
}
