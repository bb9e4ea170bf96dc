//! The process of one deployed worker.

use super::{files, socket};
use crate::Hub;
use crate::app::LocalApp;
use crate::link::{Link, unavailable};
use keystead_base::clock::{self, JoinHandle};
use keystead_base::error::{Code, Error, Result};
use keystead_meta::apps::Version;
use rustix::process::{Pid, Signal, kill_process_group};
use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::net::UnixListener;
use tokio::net::unix::pipe;
use tokio::process::{Child, ChildStdin, Command};
use tokio::sync::oneshot;

const START_WITHIN: Duration = Duration::from_secs(60);
const MEMORY_INTERVAL: Duration = Duration::from_millis(250);
/// For the exit status and the last output of a worker that has ended.
const EXIT_WAIT: Duration = Duration::from_millis(200);
/// Longer lines of output are divided.
const LINE_BYTES: u64 = 1_000;

/// The directory of a peer's worker files, which no restart needs.
pub(super) fn directory(hub: &Hub) -> Result<PathBuf> {
    std::path::absolute(hub.node()?.settings.data.join("worker-files")).map_err(cannot("find the data directory"))
}

fn failed(what: String) -> Error {
    Error::new(Code::TaskFailed, what)
}

fn cannot(action: &str) -> impl Fn(io::Error) -> Error {
    move |error| failed(format!("the peer cannot {action}: {error}"))
}

fn private_directory(inside: &Path) -> io::Result<TempDir> {
    tempfile::Builder::new().prefix("keystead-").permissions(Permissions::from_mode(0o700)).tempdir_in(inside)
}

/// Dropping it kills the process and those that it has started.
struct Process {
    child: Child,
    group: Option<Pid>,
    memory_limit: u64,
    /// The worker exits when this closes, so it does not outlive a peer that is killed.
    _stdin: Option<ChildStdin>,
    _files: TempDir,
}

impl Process {
    async fn spawn(hub: &Hub, python: &Path, file: (&str, &[u8]), socket: &Path) -> Result<(Self, pipe::Receiver)> {
        let parent = directory(hub)?;
        let written = async {
            tokio::fs::create_dir_all(&parent).await?;
            let files = private_directory(&parent)?;
            // Python searches its working directory first, where the file could hide a module.
            tokio::fs::create_dir(files.path().join("work")).await?;
            tokio::fs::write(files.path().join(file.0), file.1).await.map(|()| files)
        };
        let files = written.await.map_err(cannot("write the app's file"))?;
        let spawn = || {
            let is_path = python.components().count() > 1;
            let mut command = Command::new(if is_path { std::path::absolute(python)? } else { python.to_owned() });
            for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("KEYSTEAD_")) {
                command.env_remove(name);
            }
            let (output, writer) = io::pipe()?;
            let output = pipe::Receiver::from_owned_fd(output.into())?;
            command.args(["-u", "-m", "keystead.worker"]).arg(files.path().join(file.0)).arg("--socket").arg(socket);
            command.current_dir(files.path().join("work")).process_group(0);
            Ok((command.stdin(Stdio::piped()).stdout(writer.try_clone()?).stderr(writer).spawn()?, output))
        };
        let (mut child, output) = spawn().map_err(cannot(&format!("run {}", python.display())))?;
        let group = child.id().and_then(|id| Pid::from_raw(id as i32));
        let memory_limit = hub.options.memory_bytes;
        Ok((Process { _stdin: child.stdin.take(), child, group, memory_limit, _files: files }, output))
    }

    /// Completes when it exits or exceeds its memory. Cancel-safe.
    async fn failure(&mut self) -> Error {
        loop {
            if let Ok(status) = clock::timeout(MEMORY_INTERVAL, self.child.wait()).await {
                // At once, because the group's id is free again when its last process has ended.
                self.kill();
                let status = status.map_or_else(|error| error.to_string(), |status| status.to_string());
                return failed(format!("the worker ended with {status}"));
            }
            if self.resident_bytes().is_some_and(|bytes| bytes > self.memory_limit) {
                self.kill();
                return failed(format!("the worker exceeded its {} MiB of --worker-memory", self.memory_limit >> 20));
            }
        }
    }

    /// Known only on Linux.
    fn resident_bytes(&self) -> Option<u64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.child.id()?)).ok()?;
        let kib = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?.split_whitespace().next()?;
        Some(kib.parse::<u64>().ok()? << 10)
    }

    fn kill(&mut self) {
        // It fails if all have ended already.
        let _ = self.group.take().map(|group| kill_process_group(group, Signal::KILL));
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

fn keep_output(output: pipe::Receiver, app: Arc<LocalApp>) -> JoinHandle<()> {
    clock::spawn(async move {
        let (mut output, mut line) = (BufReader::new(output), Vec::new());
        while let Ok(1..) = (&mut output).take(LINE_BYTES).read_until(b'\n', &mut line).await {
            app.log(String::from_utf8_lossy(&line).trim_end().to_owned());
            line.clear();
            tokio::task::coop::consume_budget().await;
        }
    })
}

/// A process that has connected.
pub(super) struct Worker {
    pub(super) link: Arc<Link>,
    process: Process,
    _socket: oneshot::Sender<()>,
}

impl Worker {
    /// Runs a file, whose output goes to the app's log.
    pub(super) async fn start(hub: &Hub, app: &Arc<LocalApp>, version: &Version, content: &[u8]) -> Result<Worker> {
        let peer = hub.node()?.settings.name.clone();
        let python = hub.options.python.as_ref().ok_or_else(|| {
            Error::new(Code::InvalidConfig, format!("peer {peer} does not run deployed code"))
                .remedy("start every peer with --worker-python python3, or run the worker yourself")
        })?;
        files::check_name(&version.file_name)?;
        // Not in the data directory, because a socket's path has about 100 bytes at most.
        let folder = private_directory(&std::env::temp_dir()).map_err(cannot("create a temporary directory"))?;
        let path = folder.path().join("s");
        let listener = UnixListener::bind(&path).map_err(cannot("create a socket"))?;
        let ((connect, connected), (close, closed)) = (oneshot::channel(), oneshot::channel());
        clock::spawn(socket::serve(listener, (peer, version.number), hub.sql.get().cloned(), connect, closed));
        let (mut process, output) = Process::spawn(hub, python, (&version.file_name, content), &path).await?;
        let output = keep_output(output, app.clone());
        let error = tokio::select! {
            biased;
            Ok(link) = connected => return Ok(Worker { link: link?, process, _socket: close }),
            error = process.failure() => error,
            () = clock::sleep(START_WITHIN) => failed(format!("the worker did not connect within {START_WITHIN:?}")),
        };
        drop(process);
        drop(clock::timeout(EXIT_WAIT, output).await);
        Err(error)
    }

    /// Completes when it can serve no more. Cancel-safe.
    pub(super) async fn failure(&mut self) -> Error {
        let error = tokio::select! {
            biased;
            error = self.link.ended() => error,
            error = self.process.failure() => return error,
        };
        match error.code {
            // The exit status says more than a closed connection.
            Code::TaskNotCarried => clock::timeout(EXIT_WAIT, self.process.failure()).await.unwrap_or(error),
            _ => error,
        }
    }

    /// Lets its open calls finish, which their deadlines bound.
    pub(super) async fn retire(self) {
        while self.link.open_calls().is_some_and(|calls| calls > 0) {
            clock::sleep(Duration::from_millis(10)).await;
        }
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.link.end(unavailable("the worker was stopped"));
    }
}
