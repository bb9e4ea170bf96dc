//! Runs the shell blocks of the guides against real peers. The Rust blocks are doctests (`src/manual.rs`).

use crate::common::TIMEOUT;
use crate::common::process::peers;
use keystead::clock;
use std::path::Path;
use std::process::{Output, Stdio};
use tokio::process::Command;

/// The lines of a page's `sh` blocks, in order. Blocks marked `sh no-run` are left out.
fn script(page: &str) -> String {
    let (mut script, mut inside) = (String::new(), false);
    for line in page.lines() {
        if line.starts_with("```") {
            inside = line == "```sh";
        } else if inside {
            script.push_str(line);
            script.push('\n');
        }
    }
    script
}

/// Runs a script in `dir` until a command fails, with the binary under test on the `PATH`.
async fn bash(script: &str, dir: &Path, endpoint: &str) -> Output {
    let binaries = Path::new(env!("CARGO_BIN_EXE_keystead")).parent().expect("a directory");
    let path = format!("{}:{}", binaries.display(), std::env::var("PATH").expect("a PATH"));
    // The default timeout of 5 s is too short for unoptimised peers beside other tests.
    let script = format!("keystead() {{ command keystead \"$@\" --timeout {}; }}\n{script}", TIMEOUT.as_secs());
    let mut command = Command::new("bash");
    command.args(["-ex", "-o", "pipefail", "-c", &script]).current_dir(dir);
    command.env("PATH", path).env("KEYSTEAD_ENDPOINT", endpoint).stdin(Stdio::null()).kill_on_drop(true);
    clock::timeout(5 * TIMEOUT, command.output()).await.expect("the script ends").expect("bash runs")
}

/// Runs a page against a new grid of `count` peers and returns what it printed.
async fn run_page(page: &str, count: usize) -> String {
    let dir = tempfile::tempdir().expect("a directory");
    let mut peers = peers(count, dir.path(), &[]);
    for peer in &mut peers {
        peer.start();
    }
    for peer in &peers {
        peer.ready().await;
    }
    let endpoints: Vec<&str> = peers.iter().map(|peer| peer.address.as_str()).collect();
    let output = bash(&script(page), dir.path(), &endpoints.join(",")).await;
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{printed}\n{}", String::from_utf8_lossy(&output.stderr));
    printed
}

#[tokio::test]
async fn the_commands_of_the_guide_work() {
    let printed = run_page(include_str!("../../../docs/GUIDE.md"), 1).await;
    for expected in ["open", "1.08", "19.5"] {
        assert!(printed.lines().any(|line| line == expected), "no line {expected:?} in:\n{printed}");
    }
}

#[cfg(feature = "sql")]
#[tokio::test]
async fn the_first_sql_job_gives_the_results_on_its_page() {
    let printed = run_page(include_str!("../../../docs/FIRST-SQL-JOB.md"), 1).await;
    let rows = ["08:00:00.000 mug 28.50", "08:00:00.000 pen 6.75", "09:00:00.000 pen 6.75", "pen 13.50"];
    let words = printed.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(rows.iter().all(|row| words.contains(row)), "{printed}");
}

#[tokio::test]
async fn the_commands_of_the_operations_page_work() {
    let printed = run_page(include_str!("../../../docs/OPERATIONS.md"), 3).await;
    assert!(["n1", "n2", "n3"].iter().all(|name| printed.contains(name)), "{printed}");
}

#[tokio::test]
async fn a_wrong_command_fails_its_page() {
    let page = "```sh no-run\necho skipped\n```\n```sh\necho first\nkeystead no-such-command\necho last\n```\n";
    let dir = tempfile::tempdir().expect("a directory");
    let output = bash(&script(page), dir.path(), "").await;
    assert_eq!((output.status.code(), output.stdout.as_slice()), (Some(2), b"first\n".as_slice()));
}
