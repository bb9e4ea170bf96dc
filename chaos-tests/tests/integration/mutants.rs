//! The checks catch the planted bugs that are quick to find. The `mutants` command tests all of them.

use std::process::Command;

#[test]
#[ignore = "slow: run by .ci/nightly"]
fn planted_bugs_are_caught() {
    let output =
        Command::new(env!("CARGO_BIN_EXE_chaos-tests")).args(["mutants", "--quick"]).output().expect("it starts");
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{printed}\n{}", String::from_utf8_lossy(&output.stderr));
    assert!(printed.lines().count() > 2 + 5, "hardly any bug was planted:\n{printed}");
}

#[test]
fn a_bug_that_does_not_exist_is_refused() {
    let output = Command::new(env!("CARGO_BIN_EXE_chaos-tests")).args(["mutants", "--bug", "none"]).output();
    let output = output.expect("it starts");
    assert!(!output.status.success());
    assert!(String::from_utf8_lossy(&output.stderr).contains("there is no bug \"none\"; there are: skip-fsync"));
}
