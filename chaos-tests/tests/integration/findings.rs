//! The real code passes each counterexample of the protocol models, with a few seeds.

use chaos_tests::scenario::{Finding, findings};
use std::collections::BTreeSet;
use std::process::Command;

/// What was found wrong, if anything.
fn simulate(finding: &Finding, arguments: &[&str]) -> Option<String> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_chaos-tests"));
    // A busy machine may leave a seed little CPU time for minutes.
    command.args(["simulate", "--hung-after", "1200", "--scenario", finding.name]);
    let output = command.args(arguments).output().expect("it starts");
    let printed = String::from_utf8_lossy(&output.stdout);
    (!output.status.success()).then(|| format!("{} ({}):\n{printed}", finding.name, finding.finding))
}

fn assert_all_are_withstood(seeds: &str) {
    let failed: Vec<String> = findings().iter().filter_map(|finding| simulate(finding, &["--seeds", seeds])).collect();
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}

#[test]
fn every_counterexample_is_withstood() {
    assert_all_are_withstood("0..1");
}

#[test]
#[ignore = "slow: run by .ci/nightly"]
fn every_counterexample_is_withstood_with_more_seeds() {
    assert_all_are_withstood("1..4");
}

#[test]
fn they_replay_from_their_seeds() {
    for finding in findings().iter().step_by(5) {
        assert_eq!(simulate(finding, &["--seeds", "4..5", "--twice"]), None);
    }
}

#[test]
fn each_has_a_name_of_its_own() {
    let all = findings();
    let names: BTreeSet<&str> = all.iter().map(|finding| finding.name).collect();
    assert_eq!(names.len(), all.len());
}
