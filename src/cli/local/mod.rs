//! Runs local peers as child processes in a temporary directory, for `demo` and `dev`.
//!
//! The peers run this program's own executable, and can be added, killed and restarted. Dropping [`Peers`] kills them
//! and removes the directory. If the command itself is killed, the peers stop when their standard input closes.

pub(super) mod endpoint;
mod parent;

pub(super) use parent::exit_with_parent;

use crate::clock::{self, Instant};
use crate::config::{Listeners, Protocol, Setting};
use crate::error::{Code, Error, Result};
use parking_lot::{Mutex, MutexGuard, RwLock};
use std::fs::File;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;

/// Number of bootstrap peers.
pub(super) const BOOTSTRAP_PEERS: usize = 3;
/// Every peer has a port for the grid and one for HTTP.
const OWN_PORTS: usize = 2;
/// The range searched for free ports. It lies below the ephemeral port range.
const PORTS: std::ops::Range<u16> = 20_000..32_000;
/// Timeout for an HTTP request.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);
/// Interval between readiness checks.
const POLL: Duration = Duration::from_millis(50);
/// Timeout for the peers to become ready.
const READY_WITHIN: Duration = Duration::from_secs(60);
/// Lines of a peer's log that an error shows.
const LOG_LINES: usize = 3;

/// One peer's process.
pub(super) struct Peer {
    /// Its name: `n` and its number.
    pub(super) name: String,
    /// Where clients reach it.
    pub(super) address: String,
    http: String,
    /// Where it serves other protocols.
    pub(super) listeners: Listeners,
    child: Mutex<Option<Child>>,
}

/// The processes and their directory.
pub(super) struct Peers {
    program: PathBuf,
    seeds: Vec<String>,
    /// The other protocols that every peer serves.
    protocols: Vec<Protocol>,
    /// The first peer's first port, if the user has chosen it.
    first_port: Option<u16>,
    peers: RwLock<Vec<Arc<Peer>>>,
    directory: Mutex<Option<TempDir>>,
    /// Runs deployed apps.
    python: Option<PathBuf>,
}

impl Peers {
    /// Starts the bootstrap peers; see [`Peers::wait_ready`].
    ///
    /// # Errors
    /// `Internal` if no port is free, or the directory or a process cannot be created.
    pub(super) fn start() -> Result<Peers> {
        Peers::launch(Vec::new(), None, None)
    }

    /// As [`Peers::start`], with a listener for each of these protocols on every peer. They run deployed apps.
    pub(super) fn serving(protocols: Vec<Protocol>, first_port: Option<u16>) -> Result<Peers> {
        Peers::launch(protocols, first_port, worker_python())
    }

    fn launch(protocols: Vec<Protocol>, first_port: Option<u16>, python: Option<PathBuf>) -> Result<Peers> {
        let directory =
            tempfile::Builder::new().prefix("keystead-peers-").tempdir().map_err(cannot("temporary directory"))?;
        let program = std::env::current_exe().map_err(cannot("own program file"))?;
        let each = OWN_PORTS + protocols.len();
        let ports = match first_port {
            Some(first) => chosen_ports(first, 0..BOOTSTRAP_PEERS, &protocols)?,
            None => free_ports(each * BOOTSTRAP_PEERS, &[])?,
        };
        let seeds: Vec<String> = ports.chunks(each).map(|ports| loopback(ports[0])).collect();
        let started = Peers {
            program,
            seeds,
            protocols,
            first_port,
            python,
            peers: RwLock::default(),
            directory: Mutex::new(Some(directory)),
        };
        for ports in ports.chunks(each) {
            started.spawn_next(ports)?;
        }
        Ok(started)
    }

    /// Starts another peer, which joins the grid. Returns its name.
    ///
    /// # Errors
    /// As [`Peers::start`].
    pub(super) fn add(&self) -> Result<String> {
        let all = self.all();
        if let Some(first) = self.first_port {
            return self.spawn_next(&chosen_ports(first, all.len()..all.len() + 1, &self.protocols)?);
        }
        let used = all.iter().flat_map(|peer| [&peer.address, &peer.http].into_iter().chain(peer.listeners.values()));
        self.spawn_next(&free_ports(OWN_PORTS + self.protocols.len(), &used.cloned().collect::<Vec<_>>())?)
    }

    fn spawn_next(&self, ports: &[u16]) -> Result<String> {
        let name = format!("n{}", self.all().len() + 1);
        let listeners = self.protocols.iter().copied().zip(ports[OWN_PORTS..].iter().copied().map(loopback)).collect();
        let peer = Peer {
            name: name.clone(),
            address: loopback(ports[0]),
            http: loopback(ports[1]),
            listeners,
            child: Mutex::new(None),
        };
        self.run(&peer)?;
        self.peers.write().push(Arc::new(peer));
        Ok(name)
    }

    /// The temporary directory, which every peer sees.
    pub(super) fn path(&self) -> Result<PathBuf> {
        let directory = self.directory.lock();
        let path = directory.as_ref().map(|directory| directory.path().to_owned());
        path.ok_or_else(|| cannot("temporary directory")(ErrorKind::NotFound.into()))
    }

    /// Starts a peer's process.
    fn run(&self, peer: &Peer) -> Result<()> {
        let directory = self.path()?;
        let log = File::options().create(true).append(true).open(log_of(&directory, &peer.name));
        let log = log.map_err(cannot("log file"))?;
        let errors = log.try_clone().map_err(cannot("log file"))?;
        let mut command = Command::new(&self.program);
        // Inherited `KEYSTEAD_*` variables are meant for another peer and would act as options here.
        let is_setting = |name: &str| name.starts_with("KEYSTEAD_") && !name.starts_with("KEYSTEAD_SECRET_");
        for (name, _) in std::env::vars_os().filter(|(name, _)| is_setting(&name.to_string_lossy())) {
            command.env_remove(name);
        }
        command.envs(self.python.iter().map(|python| (Setting::WorkerPython.variable(), python)));
        let child = command
            .args(["start", "--exit-with-parent", "--name", &peer.name, "--listen", &peer.address])
            .args(peer.listeners.iter().map(|(protocol, address)| format!("--{}={address}", protocol.option())))
            .args(["--http", &peer.http, "--seeds", &self.seeds.join(",")])
            .arg("--data")
            .arg(directory.join(&peer.name))
            .env("KEYSTEAD_SAVEPOINT_DIR", directory.join("savepoints"))
            // Each would take the share of a container that is meant for one peer.
            .env("KEYSTEAD_MEMORY_LIMIT", "none")
            .env("RUST_LOG", "warn")
            .stdin(Stdio::piped())
            .stdout(log)
            .stderr(errors)
            .spawn()
            .map_err(cannot("peer process"))?;
        *peer.child() = Some(child);
        Ok(())
    }

    /// Restarts a killed or exited peer with its data. Returns whether there was such a peer.
    ///
    /// # Errors
    /// As [`Peers::start`].
    pub(super) fn start_again(&self, name: &str) -> Result<bool> {
        let Some(peer) = self.find(name).filter(|peer| peer.has_ended()) else { return Ok(false) };
        self.run(&peer)?;
        Ok(true)
    }

    /// All peers, in the order in which they were first started.
    pub(super) fn all(&self) -> Vec<Arc<Peer>> {
        self.peers.read().clone()
    }

    fn find(&self, name: &str) -> Option<Arc<Peer>> {
        self.all().into_iter().find(|peer| peer.name == name)
    }

    /// The peers' addresses.
    pub(super) fn addresses(&self) -> Vec<String> {
        self.all().iter().map(|peer| peer.address.clone()).collect()
    }

    /// Waits until every peer reports that it is ready.
    ///
    /// # Errors
    /// `NotReady` with the peer's reason and the end of its log.
    pub(super) async fn wait_ready(&self) -> Result<()> {
        let deadline = Instant::now() + READY_WITHIN;
        for peer in self.all() {
            loop {
                let why = match endpoint::get(&peer.http, "/readyz", REQUEST_TIMEOUT).await {
                    Ok((200, _)) => break,
                    Ok((_, body)) => body.trim().to_owned(),
                    Err(error) => error.what,
                };
                let ended = peer.has_ended();
                if ended || Instant::now() >= deadline {
                    let what = if ended { "the peer has exited".to_owned() } else { format!("not ready: {why}") };
                    let last = self.path().map(|path| last_lines(&log_of(&path, &peer.name))).unwrap_or_default();
                    return Err(Error::new(Code::NotReady, format!("{what}; its last log lines: {last}"))
                        .at(format!("peer {}", peer.name))
                        .remedy("run it again; `keystead start` by hand shows the whole log"));
                }
                clock::sleep(POLL).await;
            }
        }
        Ok(())
    }

    /// The last lines of a peer's log.
    pub(super) fn log_tail(&self, name: &str) -> String {
        self.path().map(|path| last_lines(&log_of(&path, name))).unwrap_or_default()
    }

    /// Kills the named peer with SIGKILL. Returns whether it was running.
    pub(super) fn kill(&self, name: &str) -> bool {
        self.find(name).is_some_and(|peer| peer.kill())
    }

    /// The sum of a counter over one peer's metrics; `None` if it is not there.
    pub(super) async fn counters(&self, name: &str, counters: [&str; 2]) -> [Option<u64>; 2] {
        let Some(peer) = self.find(name) else { return [None; 2] };
        match endpoint::get(&peer.http, "/metrics", REQUEST_TIMEOUT).await {
            Ok((200, metrics)) => counters.map(|counter| endpoint::counter(&metrics, counter)),
            _ => [None; 2],
        }
    }

    /// Names of the peers whose processes run.
    pub(super) fn alive(&self) -> Vec<String> {
        self.all().iter().filter(|peer| !peer.has_ended()).map(|peer| peer.name.clone()).collect()
    }

    /// Kills the remaining peers and removes the directory.
    pub(super) fn stop(&self) {
        for peer in self.all() {
            peer.kill();
        }
        let directory = self.directory.lock().take();
        if let Some(directory) = directory {
            let path = directory.path().to_owned();
            if let Err(error) = directory.close() {
                tracing::warn!(%error, path = %path.display(), "the temporary directory could not be removed");
            }
        }
    }
}

impl Drop for Peers {
    fn drop(&mut self) {
        self.stop();
    }
}

impl Peer {
    fn child(&self) -> MutexGuard<'_, Option<Child>> {
        self.child.lock()
    }

    /// The id of its process, unless it has been killed.
    pub(super) fn process_id(&self) -> Option<u32> {
        self.child().as_ref().map(Child::id)
    }

    /// Its HTTP address.
    pub(super) fn http(&self) -> &str {
        &self.http
    }

    /// Kills the process with SIGKILL. Returns whether it was running.
    fn kill(&self) -> bool {
        let Some(mut child) = self.child().take() else { return false };
        // The process must be reaped even if it has already exited.
        let killed = child.kill().is_ok();
        drop(child.wait());
        killed
    }

    /// Whether its process has exited.
    pub(super) fn has_ended(&self) -> bool {
        self.child().as_mut().is_none_or(|child| !matches!(child.try_wait(), Ok(None)))
    }
}

fn log_of(directory: &Path, name: &str) -> PathBuf {
    directory.join(format!("{name}.log"))
}

fn cannot(what: &'static str) -> impl Fn(std::io::Error) -> Error {
    move |error| Error::new(Code::Internal, format!("could not obtain the {what}: {error}")).remedy("run it again")
}

fn loopback(port: u16) -> String {
    format!("{}:{port}", Ipv4Addr::LOCALHOST)
}

/// Finds distinct ports that are currently free for both TCP and UDP and are not in `used`.
fn free_ports(count: usize, used: &[String]) -> Result<Vec<u16>> {
    // Concurrent commands start their search at different offsets.
    let width = u32::from(PORTS.end - PORTS.start);
    let start = std::process::id().wrapping_mul(61) % width;
    let ports = (0..width).map(|step| PORTS.start + ((start + step) % width) as u16);
    let free: Vec<u16> = ports.filter(|port| !used.contains(&loopback(*port)) && is_free(*port)).take(count).collect();
    if free.len() == count { Ok(free) } else { Err(cannot("port")(ErrorKind::AddrInUse.into())) }
}

/// The ports of some peers, counted from the first peer's. A protocol that this build lacks leaves a gap.
fn chosen_ports(first: u16, peers: std::ops::Range<usize>, protocols: &[Protocol]) -> Result<Vec<u16>> {
    let served = Protocol::ALL.iter().enumerate().filter(|(_, protocol)| protocols.contains(protocol));
    let offsets: Vec<usize> = (0..OWN_PORTS).chain(served.map(|(at, _)| OWN_PORTS + at)).collect();
    let starts = peers.map(|peer| usize::from(first) + peer * (OWN_PORTS + Protocol::ALL.len()));
    let take = |port: usize| {
        u16::try_from(port).ok().filter(|port| is_free(*port)).ok_or_else(|| {
            Error::cannot_listen("TCP", &ErrorKind::AddrInUse.into())
                .at(format!("port {port}"))
                .remedy("choose another --port")
        })
    };
    starts.flat_map(|start| offsets.iter().map(move |offset| start + offset)).map(take).collect()
}

fn is_free(port: u16) -> bool {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok() && UdpSocket::bind((Ipv4Addr::LOCALHOST, port)).is_ok()
}

fn last_lines(log: &Path) -> String {
    let text = std::fs::read(log).map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).unwrap_or_default();
    let lines: Vec<&str> = text.lines().filter(|line| !line.trim().is_empty()).collect();
    if lines.is_empty() { "none".to_owned() } else { lines[lines.len().saturating_sub(LOG_LINES)..].join(" / ") }
}

/// The interpreter for the apps of a temporary grid. There is none if its variable is set and empty.
pub(super) fn worker_python() -> Option<PathBuf> {
    match std::env::var_os(Setting::WorkerPython.variable()) {
        Some(program) => (!program.is_empty()).then(|| program.into()),
        None => Some(default_python(&std::env::current_exe().unwrap_or_default())),
    }
}

/// A wheel installs the Python client with this program, in a virtual environment that need not be activated.
fn default_python(program: &Path) -> PathBuf {
    // A program that needs bundled libraries lies below `lib/pythonX.Y/site-packages`.
    let packages = program.ancestors().find(|folder| folder.ends_with("site-packages"));
    let environment = packages.map_or(program.ancestors().nth(2), |folder| folder.ancestors().nth(3));
    environment.filter(|it| it.join("pyvenv.cfg").is_file()).map_or("python3".into(), |it| it.join("bin/python3"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn free_ports_differ_and_avoid_what_is_taken() {
        // Another test of this process may be probing the same port.
        let take = |_| {
            let ports = free_ports(3, &[]).expect("free");
            Some((TcpListener::bind((Ipv4Addr::LOCALHOST, ports[0])).ok()?, ports))
        };
        let (taken, first) = (0..10).find_map(take).expect("it was free");
        let second = free_ports(6, &[loopback(first[1])]).expect("free");
        drop(taken);
        assert!(!second.contains(&first[0]) && !second.contains(&first[1]));
        let unique: std::collections::BTreeSet<u16> = second.iter().copied().collect();
        assert_eq!(unique.len(), 6);
    }

    #[test]
    fn a_program_in_a_virtual_environment_uses_its_python() {
        let root = tempfile::tempdir().expect("a directory");
        let python = |program: &str| default_python(&root.path().join(program));
        assert_eq!(python("bin/keystead"), Path::new("python3"));
        std::fs::write(root.path().join("pyvenv.cfg"), "").expect("written");
        for program in ["bin/keystead", "lib/python3.11/site-packages/keystead.scripts/keystead"] {
            assert_eq!(python(program), root.path().join("bin/python3"));
        }
        assert_eq!(python("target/debug/keystead"), Path::new("python3"));
    }

    #[test]
    fn a_chosen_port_that_is_taken_is_named() {
        let taken = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("free");
        let port = taken.local_addr().expect("an address").port();
        let error = chosen_ports(port - 8, 2..3, &[]).expect_err("taken");
        assert_eq!(error.place, format!("port {port}"));
    }

    fn sleeper(name: &str) -> Arc<Peer> {
        let child = Command::new("sleep").arg("600").stdin(Stdio::piped()).spawn().expect("sleep starts");
        let (address, http, listeners) = Default::default();
        Arc::new(Peer { name: name.to_owned(), address, http, listeners, child: Mutex::new(Some(child)) })
    }

    #[test]
    fn dropping_kills_the_processes_and_removes_the_directory() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().to_owned();
        let peers = Peers {
            python: None,
            program: PathBuf::from("true"),
            seeds: Vec::new(),
            first_port: None,
            protocols: Vec::new(),
            peers: RwLock::new(vec![sleeper("n1"), sleeper("n2")]),
            directory: Mutex::new(Some(directory)),
        };
        let pids: Vec<u32> = peers.all().iter().filter_map(|peer| peer.child().as_ref().map(Child::id)).collect();
        assert_eq!(peers.alive(), ["n1", "n2"]);
        assert!(!peers.start_again("n2").expect("asked"), "it runs");
        assert!(peers.kill("n2") && !peers.kill("n2") && !peers.kill("n9"));
        assert_eq!(peers.alive(), ["n1"]);
        assert!(peers.start_again("n2").expect("started") && !peers.start_again("n9").expect("asked"));
        drop(peers);
        assert!(!path.exists());
        for pid in pids {
            assert!(!Path::new(&format!("/proc/{pid}")).exists(), "process {pid} lives");
        }
    }

    #[test]
    fn an_error_shows_the_end_of_the_log() {
        let directory = tempfile::tempdir().expect("a directory");
        let log = directory.path().join("n1.log");
        assert_eq!(last_lines(&log), "none");
        std::fs::write(&log, "one\ntwo\n\nthree\nfour\n").expect("written");
        assert_eq!(last_lines(&log), "two / three / four");
    }
}
