//! Runs a system's servers as child processes on free loopback ports, in a temporary directory. Dropping them kills the
//! processes and deletes the directory.

use crate::AS_PEER;
use crate::cli::{EtcdTo, Options};
use crate::target::{Etcd, GridTarget, Redis, System, Target, etcd_leader};
use anyhow::{Context, Result};
use keystead::clock::{self, Instant};
use keystead_testkit::{PeerProcess, StartOptions, free_ports, loopback};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;
use tempfile::TempDir;

/// Servers of each system.
pub const SERVERS: usize = 3;
/// Timeout for a system to become ready.
const READY_WITHIN: Duration = Duration::from_secs(60);
/// Retry interval.
const POLL: Duration = Duration::from_millis(100);
/// CPU accounting ticks per second, the same on all Linux systems.
const TICKS: f64 = 100.0;

/// A system's servers.
pub struct Servers {
    system: System,
    addresses: Vec<String>,
    children: Vec<PeerProcess>,
    _directory: TempDir,
}

impl Servers {
    /// Starts the servers; they may not answer yet.
    ///
    /// # Errors
    /// When a program is missing or cannot be started.
    pub fn start(system: System, options: &Options) -> Result<Self> {
        let directory = tempfile::Builder::new().prefix("bench-peers-").tempdir()?;
        let ports = free_ports(2 * SERVERS)?;
        let (serve, second) = ports.split_at(SERVERS);
        let addresses: Vec<String> = serve.iter().map(|port| loopback(*port)).collect();
        let mut servers = Servers { system, addresses, children: Vec::new(), _directory: directory };
        for at in 0..SERVERS {
            let data = servers._directory.path().join(format!("n{at}"));
            std::fs::create_dir_all(&data)?;
            let mut command = match system {
                System::Keystead => servers.keystead(at, &data, options)?,
                System::Etcd => servers.etcd(at, &data, second),
                System::Redis => servers.redis(at, &data, serve),
            };
            let log = servers._directory.path().join(format!("n{at}.log"));
            let program = command.get_program().to_string_lossy().into_owned();
            let child = PeerProcess::spawn(command.stdin(Stdio::null()), &log)
                .with_context(|| format!("{program} cannot be started; install it, or leave it out with --systems"))?;
            servers.children.push(child);
        }
        Ok(servers)
    }

    fn keystead(&self, at: usize, data: &Path, options: &Options) -> Result<Command> {
        let mut command = Command::new(std::env::current_exe()?);
        let (name, seeds) = (format!("n{at}"), &self.addresses);
        StartOptions { name: Some(&name), listen: &seeds[at], http: None, seeds, data }.apply(command.arg(AS_PEER));
        command.args(["--partitions", &options.partitions.to_string()]).env("RUST_LOG", "warn");
        Ok(command)
    }

    fn etcd(&self, at: usize, data: &Path, peer_ports: &[u16]) -> Command {
        let url = |address: &str| format!("http://{address}");
        let cluster: Vec<String> =
            peer_ports.iter().enumerate().map(|(at, port)| format!("n{at}=http://127.0.0.1:{port}")).collect();
        let (client, peer) = (url(&self.addresses[at]), url(&loopback(peer_ports[at])));
        let mut command = Command::new("etcd");
        command
            .args(["--name", &format!("n{at}"), "--log-level", "error", "--initial-cluster-state", "new"])
            .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
            .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer])
            .args(["--initial-cluster", &cluster.join(","), "--quota-backend-bytes", "8589934592"])
            .arg("--data-dir")
            .arg(data);
        command
    }

    fn redis(&self, at: usize, data: &Path, ports: &[u16]) -> Command {
        let mut command = Command::new("redis-server");
        command
            .args(["--bind", "127.0.0.1", "--port", &ports[at].to_string(), "--save", "", "--protected-mode", "no"])
            .args(["--appendonly", "yes", "--appendfsync", "always", "--auto-aof-rewrite-percentage", "0"])
            .args(["--repl-diskless-sync-delay", "0"])
            .arg("--dir")
            .arg(data);
        if at > 0 {
            command.args(["--replicaof", "127.0.0.1", &ports[0].to_string()]);
        }
        command
    }

    /// Connects as soon as the system responds.
    ///
    /// # Errors
    /// On timeout; includes the end of the first server's log.
    pub async fn connect(&self, options: &Options) -> Result<Target> {
        let give_up = Instant::now() + READY_WITHIN;
        loop {
            let error = match self.try_connect(options).await {
                Ok(target) => return Ok(target),
                Err(error) => error,
            };
            if Instant::now() >= give_up {
                let log = std::fs::read_to_string(self._directory.path().join("n0.log")).unwrap_or_default();
                let last = log.lines().last().unwrap_or("nothing").to_owned();
                return Err(error.context(format!("{} does not respond; end of its log: {last}", self.system)));
            }
            clock::sleep(POLL).await;
        }
    }

    async fn try_connect(&self, options: &Options) -> Result<Target> {
        let probe = "probe".to_owned();
        let target = match self.system {
            System::Keystead => Target::Grid(GridTarget::connect(self.addresses.clone()).await?),
            System::Etcd => {
                let leader = etcd_leader(&self.addresses).await?;
                let asked = if options.etcd_to == EtcdTo::Leader { vec![leader] } else { self.addresses.clone() };
                Target::Etcd(Etcd::connect(&asked, options.connections).await?)
            }
            System::Redis => {
                let redis = Redis::connect(&self.addresses[0], options.connections).await?;
                let replicas = redis.replicas().await?;
                anyhow::ensure!(replicas == SERVERS - 1, "{replicas} replicas are connected");
                Target::Redis(redis)
            }
        };
        target.put(probe, vec![0]).await?;
        Ok(target)
    }

    /// The servers' user and system CPU time in seconds, or `None` if the kernel does not report it.
    pub fn cpu_seconds(&self) -> Option<f64> {
        self.children.iter().map(|child| cpu_seconds(&format!("/proc/{}/stat", child.id()))).sum()
    }
}

/// Seconds of CPU that this process has used.
pub fn own_cpu_seconds() -> Option<f64> {
    cpu_seconds("/proc/self/stat")
}

fn cpu_seconds(stat: &str) -> Option<f64> {
    let text = std::fs::read_to_string(stat).ok()?;
    // The second field, the program name, is in parentheses and may contain spaces.
    let mut fields = text.rsplit_once(')')?.1.split_whitespace().skip(11);
    let (user, system): (f64, f64) = (fields.next()?.parse().ok()?, fields.next()?.parse().ok()?);
    Some((user + system) / TICKS)
}
