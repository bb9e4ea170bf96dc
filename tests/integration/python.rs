//! Runs the walkthrough of docs/GRPC.md: a Python client, generated through server reflection, exercises every service
//! while one peer is killed and another joins.

use crate::common::{self, TIMEOUT, addresses, free_ports};
use keystead::client::{Client, ClientConfig};
use keystead::clock;
use keystead::types::{KeyCodec, ValueCodec};
use keystead_testkit::require;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::RecvTimeoutError;
use std::time::Duration;

/// Overall timeout, in case one of the script's waits has no timeout of its own.
const WALKTHROUGH_TIMEOUT: Duration = Duration::from_secs(600);

const SERVICES: [&str; 5] = ["common", "kv", "watch", "tasks", "cluster"];

/// A child process, killed on drop.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A Python interpreter that has the required packages.
fn python() -> Option<String> {
    let python = std::env::var("KEYSTEAD_PYTHON").unwrap_or_else(|_| "python3".to_owned());
    let asked = Command::new(&python).args(["-c", "import grpc, grpc_tools, grpc_reflection, grpc_status"]).output();
    require("grpcio", asked.is_ok_and(|asked| asked.status.success())).then_some(python)
}

fn script(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("examples/python").join(name)
}

/// Starts peer `at` from `examples/own_peer.rs`.
fn start(addresses: &[String], at: usize, dir: &Path) -> Process {
    let mut path = PathBuf::from(env!("CARGO_BIN_EXE_keystead"));
    path.pop();
    let path = path.join("examples").join(format!("own_peer{}", std::env::consts::EXE_SUFFIX));
    assert!(path.exists(), "{} is missing: `cargo build --examples` makes it", path.display());
    let name = format!("n{}", at + 1);
    let mut command = Command::new(path);
    command.args([&name, &addresses[at], &addresses[..3].join(",")]).arg(dir.join(&name)).arg("8");
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    Process(command.spawn().expect("a peer starts"))
}

/// Waits until the grid has formed.
async fn formed(addresses: &[String]) {
    let until = clock::Instant::now() + TIMEOUT;
    loop {
        let attempt = async {
            let client = Client::connect(addresses.to_vec(), ClientConfig::default()).await?;
            client.create_map("ready", KeyCodec::Utf8, ValueCodec::Utf8, 0).await
        };
        match attempt.await {
            Ok(_) => return,
            Err(error) => assert!(clock::Instant::now() < until, "{error}"),
        }
        clock::sleep(Duration::from_millis(50)).await;
    }
}

/// Runs a command to completion and returns its standard output.
fn run(command: &mut Command) -> String {
    let run = command.output().expect("starts");
    let (out, errors) = (String::from_utf8_lossy(&run.stdout), String::from_utf8_lossy(&run.stderr));
    assert!(run.status.success(), "{command:?}: {}\n{out}{errors}", run.status);
    out.into_owned()
}

/// Fetches a peer's service descriptors and generates Python code from them.
fn generate(python: &str, peer: &str, dir: &Path) -> PathBuf {
    let (contract, code) = (dir.join("keystead.binpb"), dir.join("python"));
    std::fs::create_dir(&code).expect("a directory");
    let told = run(Command::new(python).arg(script("reflect.py")).arg(peer).arg(&contract));
    let files = SERVICES.map(|name| format!("keystead/v1/{name}.proto"));
    for file in &files {
        assert!(told.contains(file), "{file} in {told}");
    }
    let option = |name: &str, path: &Path| format!("--{name}={}", path.display());
    let mut protoc = Command::new(python);
    protoc.args(["-m", "grpc_tools.protoc"]).arg(option("descriptor_set_in", &contract));
    protoc.arg(option("python_out", &code)).arg(option("grpc_python_out", &code)).args(&files);
    run(&mut protoc);
    code
}

/// Reads errors with `rpc_status`, and as the released `grid.py` does. Map names vary the length of the text.
const READ_ERRORS: &str = r#"
import sys, grpc
from grpc_status import rpc_status
from keystead.v1 import common_pb2, kv_pb2, kv_pb2_grpc, watch_pb2, watch_pb2_grpc

channel = grpc.insecure_channel(sys.argv[1])
kv, watch = kv_pb2_grpc.KvStub(channel), watch_pb2_grpc.WatchStub(channel)
calls = [(name, lambda name=name: kv.Get(kv_pb2.GetRequest(map=name, key=b"k"))) for name in
         ("m" * length for length in range(1, 129))]
calls.append(("gone", lambda: next(watch.Watch(watch_pb2.WatchRequest(map="gone")))))
for name, call in calls:
    try:
        call()
    except grpc.RpcError as failed:
        wrapped = common_pb2.Error()
        assert rpc_status.from_call(failed).details[0].Unpack(wrapped)
        bare = common_pb2.Error.FromString(dict(failed.trailing_metadata())["grpc-status-details-bin"])
        for error in wrapped, bare:
            assert (error.code, error.retry) == ("KS2001", common_pb2.RETRY_NEVER) and name in error.what, error
        print("read")
"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn python_reads_errors_both_as_rich_status_and_bare() {
    let Some(python) = python() else { return };
    let dir = tempfile::tempdir().expect("a directory");
    let peer = common::start_peer(&addresses(&free_ports(1)), 0, dir.path(), 2).await;
    peer.wait_ready(TIMEOUT).await.expect("serves");
    let code = generate(&python, peer.address(), dir.path());
    let printed = run(Command::new(&python).args(["-c", READ_ERRORS, peer.address()]).env("PYTHONPATH", code));
    assert_eq!(printed.lines().count(), 129, "{printed}");
    peer.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_go_example_writes_once_and_reads_errors() {
    let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("examples/go");
    if !require("go", example.join("v1").exists() && Command::new("go").arg("version").output().is_ok()) {
        return;
    }
    let dir = tempfile::tempdir().expect("a directory");
    let peer = common::start_peer(&addresses(&free_ports(1)), 0, dir.path(), 2).await;
    let printed = run(Command::new("go").args(["run", ".", peer.address()]).current_dir(example));
    assert!(printed.starts_with("visits: 1\nvisits: 1\nerror: NotFound KS2001 RETRY_NEVER "), "{printed}");
    peer.shutdown().await;
}

#[allow(clippy::disallowed_methods)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_generated_client_does_everything_while_a_peer_is_killed_and_another_joins() {
    let Some(python) = python() else { return };
    let dir = tempfile::tempdir().expect("a directory");
    let addresses = addresses(&free_ports(4));
    let mut peers: Vec<Process> = (0..3).map(|at| start(&addresses, at, dir.path())).collect();
    formed(&addresses[..3]).await;
    let code = generate(&python, &addresses[0], dir.path());

    let mut walk = Command::new(&python);
    walk.arg("-u").arg(script("walk.py")).arg(addresses[..3].join(",")).args(["--job", "rebuild", "--trouble"]);
    walk.env("PYTHONPATH", &code).env("PYTHONDONTWRITEBYTECODE", "1");
    walk.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut walk = Process(walk.spawn().expect("starts"));
    let out = BufReader::new(walk.0.stdout.take().expect("is piped"));
    let (sender, lines) = std::sync::mpsc::channel();
    std::thread::spawn(move || out.lines().try_for_each(|line| sender.send(line.expect("text"))));
    let mut printed = Vec::new();
    let end = clock::Instant::now() + WALKTHROUGH_TIMEOUT;
    loop {
        let line = match lines.recv_timeout(end.saturating_duration_since(clock::Instant::now())) {
            Ok(line) => line,
            Err(RecvTimeoutError::Disconnected) => break,
            Err(RecvTimeoutError::Timeout) => panic!("the walkthrough timed out: {printed:#?}"),
        };
        if line.contains("kill a member") {
            peers[1].0.kill().expect("SIGKILL");
            peers.push(start(&addresses, 3, dir.path()));
        }
        printed.push(line);
    }
    let status = walk.0.wait().expect("ends");
    let errors = std::io::read_to_string(walk.0.stderr.take().expect("is piped")).expect("text");
    assert!(status.success(), "{status}: {printed:#?}\n{errors}");
    let joined = printed.iter().any(|line| line.contains("n4 leads "));
    let end = printed.last().is_some_and(|line| line.contains("checks hold") && line.contains("each seen once"));
    assert!(joined && end && peers.len() == 4, "{printed:#?}");
}
