//! Runs the demo as a process, in pipeline and task mode. All totals must match while one peer is killed and another
//! joins, and no process or file may remain however the demo exits.

#![cfg(target_os = "linux")]

use crate::alone;
use keystead_testkit::require;
use serde_json::Value;
use std::io::Write;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// Generous timeout for one step.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The demo command, with its own directory for temporary files.
fn demo(temporary: &TempDir, args: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_keystead"));
    command.arg("demo").args(args).env("TMPDIR", temporary.path()).stderr(Stdio::null());
    command
}

/// Counts the demo's peers: processes whose command line contains the directory.
fn peers(temporary: &TempDir) -> usize {
    let wanted = temporary.path().to_string_lossy().into_owned();
    let is_number = |name: &str| name.bytes().all(|byte| byte.is_ascii_digit());
    let processes = std::fs::read_dir("/proc").expect("processes").flatten();
    let numbered = processes.filter(|entry| is_number(&entry.file_name().to_string_lossy()));
    let lines = numbered.filter_map(|entry| std::fs::read(entry.path().join("cmdline")).ok());
    lines.filter(|line| String::from_utf8_lossy(line).contains(&wanted)).count()
}

#[allow(clippy::disallowed_methods)]
fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    let begin = Instant::now();
    while !holds() {
        assert!(begin.elapsed() < TIMEOUT, "timed out waiting for {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

fn is_empty(directory: &Path) -> bool {
    std::fs::read_dir(directory).expect("the directory").next().is_none()
}

/// Starts a demo that would run for minutes and waits for its peers.
fn long_demo(temporary: &TempDir) -> Child {
    let demo = demo(temporary, &["--events", "100000", "--rate", "200"]).stdout(Stdio::null()).spawn();
    let demo = demo.expect("the demo starts");
    wait_until("three peers", || peers(temporary) == 3);
    demo
}

/// Runs the demo, asserts success and returns its JSON report.
fn figures_of(run: &mut Command) -> Value {
    let run = run.arg("--json").stderr(Stdio::piped()).output().expect("the demo runs");
    let (out, errors) = (String::from_utf8_lossy(&run.stdout), String::from_utf8_lossy(&run.stderr));
    assert!(run.status.success(), "{out}{errors}");
    serde_json::from_str(&out).expect("one JSON object")
}

#[test]
fn every_output_of_the_pipeline_agrees_through_a_kill_and_a_join() {
    let _alone = alone();
    let temporary = tempfile::tempdir().expect("a directory");
    let figures = figures_of(&mut demo(&temporary, &["--events", "8000", "--rate", "1000"]));
    assert!(figures["mode"] == "pipeline" && figures["agrees"] == true, "{figures:#}");
    assert!(figures["answered"] == 8000 && figures["state_reads_local"] == 8000, "{figures:#}");
    assert_eq!(figures["state_reads_over_network"], 0);
    // The killed peer computed totals before it died, and the joining peer after it started.
    for peer in ["killed", "joined"].map(|role| figures[role].as_str().expect("a name")) {
        assert!(figures["answers_by_peer"][peer].as_u64() > Some(0), "{figures:#}");
    }
    let times = ["killed_at_s", "joined_at_s", "joined_first_answer_s", "seconds"].map(|key| figures[key].as_f64());
    assert!(times[0].is_some() && times.is_sorted(), "{figures:#}");
    assert_eq!(peers(&temporary), 0);
    assert!(is_empty(temporary.path()));
}

#[test]
fn the_pipeline_over_real_invoices_equals_the_reference_program() {
    let shared = Path::new(env!("CARGO_MANIFEST_DIR")).join("../shared");
    let (input, program) = (shared.join("data/retail.csv"), shared.join("reference/rolling_total.py"));
    let reference = Command::new("python3").arg(&program).arg(&input).output();
    if !require("shared", input.exists() && program.exists()) || !require("python", reference.is_ok()) {
        return;
    }
    let reference = reference.expect("python3 runs");
    assert!(reference.status.success(), "{}", String::from_utf8_lossy(&reference.stderr));
    let _alone = alone();
    let temporary = tempfile::tempdir().expect("a directory");
    let output = temporary.path().join("totals.csv");
    let figures = figures_of(demo(&temporary, &["--rate", "0", "--input"]).arg(&input).arg("--output").arg(&output));
    assert_eq!(figures["events"], 28_000);
    assert!(std::fs::read(output).expect("the totals") == reference.stdout, "the outputs differ");
}

#[test]
fn a_small_untidy_table_from_a_pipe_gives_its_totals_and_a_report() {
    let table = "\u{feff}Sales\r\ncustomerid;invoicedate;quantity;unitprice\r\n\
        7;2010-12-20 08:34;2;1,50\r\n;2010-12-20;1;1\r\n7;never;1;1\r\n7;2010-12-01T09:00:00Z;1;0,05\r\n\
        7;2010-12-21;-1;1,00\r\n";
    let _alone = alone();
    let temporary = tempfile::tempdir().expect("a directory");
    let mut run = demo(&temporary, &["--input", "/dev/stdin", "--skip-bad", "--output", "totals.csv"]);
    run.current_dir(temporary.path()).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut run = run.spawn().expect("the demo starts");
    run.stdin.take().expect("a pipe").write_all(table.as_bytes()).expect("the demo reads");
    let run = run.wait_with_output().expect("the demo ends");
    let (report, progress) = (String::from_utf8_lossy(&run.stdout), String::from_utf8_lossy(&run.stderr));
    assert!(run.status.success(), "{report}{progress}");
    assert!(progress.contains("100 %  3 of 3 events"), "{progress}");
    assert!(report.contains("broken rows left out") && report.contains("No event was lost"), "{report}");
    let totals = std::fs::read_to_string(temporary.path().join("totals.csv")).expect("the totals");
    assert_eq!(totals, "row,customer,total_pence\n1,7,300\n4,7,5\n5,7,200\n");
}

#[test]
#[ignore = "slow: run by .ci/nightly"]
fn every_answer_of_a_task_agrees_though_a_peer_is_killed() {
    let _alone = alone();
    let temporary = tempfile::tempdir().expect("a directory");
    let elsewhere = tempfile::tempdir().expect("a directory");
    let output = elsewhere.path().join("totals.csv");
    let path = output.to_string_lossy().into_owned();
    let mut run = demo(&temporary, &["--tasks", "--events", "25000", "--rate", "250", "--json", "--output", &path]);
    // Environment variables meant for other peers must not affect the demo's peers.
    run.env("KEYSTEAD_REPLICAS", "1").env("KEYSTEAD_BACKEND", "none").env("KEYSTEAD_CONFIG", "/nowhere");
    let run = run.output().expect("the demo runs");
    let figures: Value = serde_json::from_slice(&run.stdout).expect("one JSON object");
    assert!(run.status.success(), "{figures:#}");
    assert_eq!(figures["agrees"], true);
    assert_eq!(figures["answered"], 25000);
    assert_eq!(figures["joiner_led"], true, "{figures:#}");
    assert!(figures["answers_by_peer"]["n4"].as_u64() >= Some(1250), "{figures:#}");
    assert_eq!(figures["state_reads_over_network"], 0);
    assert!(figures["killed_led_partitions"].as_u64() > Some(0), "{figures:#}");
    let totals = std::fs::read_to_string(output).expect("the answers");
    assert_eq!(totals.lines().next(), Some("row,customer,total_pence"));
    assert_eq!(totals.lines().count(), 25001);
    assert_eq!(peers(&temporary), 0);
    assert!(is_empty(temporary.path()));
}

#[test]
fn a_demo_with_tasks_that_ends_before_the_joined_peer_leads_fails_and_says_why() {
    let _alone = alone();
    let temporary = tempfile::tempdir().expect("a directory");
    let mut run = demo(&temporary, &["--tasks", "--events", "2000", "--rate", "4000", "--json"]);
    let run = run.stderr(Stdio::piped()).output().expect("the demo runs");
    let figures: Value = serde_json::from_slice(&run.stdout).expect("one JSON object");
    let said = String::from_utf8_lossy(&run.stderr).into_owned();
    assert_eq!(run.status.code(), Some(1), "{figures:#} {said}");
    assert_eq!((&figures["agrees"], &figures["joiner_led"]), (&true.into(), &false.into()), "{said}");
    let last = said.lines().last().unwrap_or_default();
    for word in ["KS3004", "peer n4 joined and answered", "less than 5 %", "its last log lines: ", "use more events"] {
        assert!(last.contains(word), "{word:?} is not in {said}");
    }
    assert_eq!(peers(&temporary), 0);
    assert!(is_empty(temporary.path()));
}

#[test]
fn a_demo_with_tasks_and_without_a_rate_waits_for_the_joined_peer() {
    let _alone = alone();
    let temporary = tempfile::tempdir().expect("a directory");
    let run =
        demo(&temporary, &["--tasks", "--events", "6000", "--rate", "0", "--json"]).output().expect("the demo runs");
    let figures: Value = serde_json::from_slice(&run.stdout).expect("one JSON object");
    assert!(run.status.success(), "{figures:#}");
    assert_eq!((&figures["agrees"], &figures["joiner_led"]), (&true.into(), &true.into()), "{figures:#}");
    assert!(figures["mode"] == "tasks" && figures["answers_by_peer"]["n4"].as_u64() >= Some(300), "{figures:#}");
    let (waited, seconds) = (figures["waited_for_joiner_s"].as_f64(), figures["seconds"].as_f64());
    assert!(waited > Some(0.0) && waited < seconds, "{figures:#}");
    assert!(figures["longest_gap_after_kill_ms"].as_f64() < seconds.map(|seconds| seconds * 1e3), "{figures:#}");
}

#[test]
fn a_demo_that_is_told_to_stop_leaves_nothing_behind() {
    let _alone = alone();
    let temporary = tempfile::tempdir().expect("a directory");
    let mut demo = long_demo(&temporary);
    let told = Command::new("kill").args(["-INT", &demo.id().to_string()]).status().expect("kill runs");
    assert!(told.success());
    assert_eq!(demo.wait().expect("it ends").code(), Some(1));
    assert_eq!(peers(&temporary), 0);
    assert!(is_empty(temporary.path()));
}

#[test]
fn the_peers_of_a_killed_demo_end_with_it() {
    let _alone = alone();
    let temporary = tempfile::tempdir().expect("a directory");
    let mut demo = long_demo(&temporary);
    demo.kill().expect("it runs");
    demo.wait().expect("it ends");
    wait_until("the end of the peers", || peers(&temporary) == 0);
}
