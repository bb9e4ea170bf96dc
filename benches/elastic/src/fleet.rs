//! Starts, kills, stops and restarts peer processes for a scenario.
//!
//! Provides client addresses and access to each peer's HTTP endpoint. A peer keeps its name, address and data across
//! restarts.

use crate::AS_PEER;
use crate::cli::Options;
use crate::janitor::Janitor;
use anyhow::{Context, Result, bail};
use keystead::client::{Client, ClientConfig};
use keystead::clock::{self, Instant};
use keystead_testkit::{StartOptions, free_ports, loopback};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

/// Timeout for peers to become ready.
const READY_WITHIN: Duration = Duration::from_secs(60);
/// Polling interval.
const POLL: Duration = Duration::from_millis(50);
/// The number of seeds that bootstrap the grid.
const BOOTSTRAP_PEERS: usize = 3;

/// The grid's bootstrap settings.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// Partitions; `None` is the default.
    pub partitions: Option<u32>,
    /// Lines of a configuration file; none is the default.
    pub config: Option<&'static str>,
}

/// One peer, running or not.
pub struct Peer {
    /// Its name.
    pub name: String,
    /// Where clients and peers reach it.
    pub address: String,
    http: String,
    data: PathBuf,
    log: PathBuf,
    child: Option<Child>,
}

/// All peers. Dropping this kills the processes and deletes their data.
pub struct Fleet {
    peers: Vec<Peer>,
    options: Options,
    settings: Settings,
    directory: PathBuf,
    janitor: Janitor,
}

impl Fleet {
    /// Bootstraps a grid of `count` peers and waits until they are ready.
    ///
    /// # Errors
    /// If a peer cannot be started or is not ready in time.
    pub async fn found(count: usize, options: &Options, settings: Settings) -> Result<Fleet> {
        let directory = tempfile::Builder::new().prefix("bench-elastic-").tempdir()?.keep();
        let janitor = Janitor::start(&directory)?;
        if let Some(text) = settings.config {
            std::fs::write(directory.join("keystead.toml"), text)?;
        }
        if let Some(logs) = &options.logs {
            std::fs::create_dir_all(logs).with_context(|| format!("cannot create {}", logs.display()))?;
        }
        let mut fleet = Fleet { peers: Vec::new(), options: options.clone(), settings, directory, janitor };
        for _ in 0..count {
            fleet.name_one()?;
        }
        for at in 0..count {
            fleet.start(at)?;
        }
        fleet.all_ready().await?;
        Ok(fleet)
    }

    /// Starts an additional peer and returns its index. It may not be ready yet.
    ///
    /// # Errors
    /// If it cannot be started.
    pub fn join(&mut self) -> Result<usize> {
        let at = self.name_one()?;
        self.start(at)?;
        Ok(at)
    }

    fn name_one(&mut self) -> Result<usize> {
        let at = self.peers.len();
        let name = format!("n{}", at + 1);
        let ports = free_ports(2)?;
        let (address, http) = (loopback(ports[0]), loopback(ports[1]));
        let log = self.options.logs.as_ref().unwrap_or(&self.directory).join(format!("{name}.log"));
        let data = self.directory.join(&name);
        self.peers.push(Peer { name, address, http, data, log, child: None });
        Ok(at)
    }

    /// Starts a peer that does not run.
    ///
    /// # Errors
    /// When it cannot be started.
    pub fn start(&mut self, at: usize) -> Result<()> {
        let seeds: Vec<String> = self.peers.iter().take(BOOTSTRAP_PEERS).map(|peer| peer.address.clone()).collect();
        let peer = &self.peers[at];
        let log = std::fs::File::options().create(true).append(true).open(&peer.log)?;
        let mut command = match &self.options.program {
            Some(program) => Command::new(program),
            None => {
                let mut own = Command::new(std::env::current_exe()?);
                own.arg(AS_PEER);
                own
            }
        };
        let (name, http) = (Some(peer.name.as_str()), Some(peer.http.as_str()));
        StartOptions { name, listen: &peer.address, http, seeds: &seeds, data: &peer.data }.apply(command.as_std_mut());
        command.args(["--backend", &self.options.backend.to_string()]);
        if let Some(partitions) = self.settings.partitions {
            command.args(["--partitions", &partitions.to_string()]);
        }
        if self.settings.config.is_some() {
            command.arg("--config").arg(self.directory.join("keystead.toml"));
        }
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let child = command.process_group(self.janitor.group()).kill_on_drop(true).spawn();
        self.peers[at].child = Some(child.context("a peer cannot be started")?);
        Ok(())
    }

    /// The peers.
    pub fn peers(&self) -> &[Peer] {
        &self.peers
    }

    /// The addresses of the running peers.
    pub fn endpoints(&self) -> Vec<String> {
        self.peers.iter().filter(|peer| peer.child.is_some()).map(|peer| peer.address.clone()).collect()
    }

    /// A client of the grid, with default settings.
    ///
    /// # Errors
    /// When no peer answers.
    pub async fn client(&self) -> Result<Client> {
        Ok(Client::connect(self.endpoints(), ClientConfig::default()).await?)
    }

    /// Kills a peer with SIGKILL and waits for it to exit.
    ///
    /// # Errors
    /// If a peer had exited unexpectedly.
    pub async fn kill(&mut self, at: usize) -> Result<()> {
        self.check_running()?;
        if let Some(mut child) = self.peers[at].child.take() {
            child.kill().await?;
        }
        Ok(())
    }

    /// Kills a peer permanently and deletes its data.
    ///
    /// # Errors
    /// On an I/O error.
    pub async fn lose(&mut self, at: usize) -> Result<()> {
        self.kill(at).await?;
        Ok(std::fs::remove_dir_all(&self.peers[at].data)?)
    }

    /// The peers' data directory, deleted on drop.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Kills all peers simultaneously.
    ///
    /// # Errors
    /// If a peer had exited unexpectedly.
    pub async fn kill_all(&mut self) -> Result<()> {
        self.check_running()?;
        for child in self.peers.iter_mut().filter_map(|peer| peer.child.as_mut()) {
            child.start_kill()?;
        }
        for peer in &mut self.peers {
            if let Some(mut child) = peer.child.take() {
                child.wait().await?;
            }
        }
        Ok(())
    }

    /// Sends a signal to a peer: `STOP` or `CONT`.
    ///
    /// # Errors
    /// When it cannot be sent.
    pub async fn signal(&self, at: usize, signal: &str) -> Result<()> {
        let id = self.peers[at].process().context("a peer does not run")?;
        let sent = Command::new("kill").args([format!("-{signal}"), id.to_string()]).status().await?;
        anyhow::ensure!(sent.success(), "SIG{signal} cannot be sent to {}", self.peers[at].name);
        Ok(())
    }

    /// Checks that no peer has exited unexpectedly.
    ///
    /// # Errors
    /// If one has; includes the end of its log.
    pub fn check_running(&mut self) -> Result<()> {
        for peer in &mut self.peers {
            let Some(status) = peer.child.as_mut().and_then(|child| child.try_wait().ok().flatten()) else { continue };
            peer.child = None;
            bail!("{} exited unexpectedly, {status}; end of its log: {}", peer.name, log_tail(&peer.log));
        }
        Ok(())
    }

    /// Waits until every running peer is ready.
    ///
    /// # Errors
    /// On timeout; includes the response of a peer that is not ready.
    pub async fn all_ready(&mut self) -> Result<()> {
        let give_up = Instant::now() + READY_WITHIN;
        loop {
            self.check_running()?;
            let mut lacks = None;
            for peer in self.peers.iter().filter(|peer| peer.child.is_some()) {
                let answer = peer.ask("/readyz").await;
                if !answer.as_ref().is_ok_and(|answer| answer.contains(" 200 ")) {
                    lacks = Some(format!("{} does not serve: {answer:?}", peer.name));
                }
            }
            let Some(lacks) = lacks else { return Ok(()) };
            anyhow::ensure!(Instant::now() < give_up, lacks);
            clock::sleep(POLL).await;
        }
    }
}

impl Peer {
    /// Its process id, while it runs.
    pub fn process(&self) -> Option<u32> {
        self.child.as_ref().and_then(Child::id)
    }

    /// Sends an HTTP GET and returns the response, including headers.
    ///
    /// # Errors
    /// On a network error or timeout.
    pub async fn ask(&self, path: &str) -> Result<String> {
        let asked = async {
            let mut stream = TcpStream::connect(&self.http).await?;
            stream.write_all(format!("GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n").as_bytes()).await?;
            let mut answer = String::new();
            stream.read_to_string(&mut answer).await?;
            Ok(answer)
        };
        clock::timeout(Duration::from_secs(5), asked).await.map_err(|_| anyhow::anyhow!("the request timed out"))?
    }
}

fn log_tail(log: &Path) -> String {
    let text = std::fs::read(log).unwrap_or_default();
    let text = String::from_utf8_lossy(&text[text.len().saturating_sub(4096)..]).into_owned();
    let lines: Vec<&str> = text.lines().filter(|line| !line.trim().is_empty()).collect();
    lines[lines.len().saturating_sub(3)..].join(" | ")
}
