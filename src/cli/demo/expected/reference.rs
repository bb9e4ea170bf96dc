//! Compares the expected totals with a reference program on real input. Both are outside the repository; the test is
//! skipped if they are absent.

use crate::cli::demo::retail::InputFile;
use crate::cli::demo::{Mode, expected, output};
use keystead_testkit::require;
use std::path::PathBuf;
use std::process::Command;

#[test]
fn the_computation_equals_the_reference_program() {
    let shared = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../shared");
    let (input, program) = (shared.join("data/retail.csv"), shared.join("reference/rolling_total.py"));
    let reference = Command::new("python3").arg(&program).arg(&input).output();
    if !require("shared", input.exists() && program.exists()) || !require("python", reference.is_ok()) {
        return;
    }
    let reference = reference.expect("python3 runs");
    assert!(reference.status.success(), "the reference program failed: {}", String::from_utf8_lossy(&reference.stderr));
    let reference = reference.stdout;
    let events = InputFile::open(&input).and_then(|file| file.read(false, Mode::Tasks)).expect("readable").events;
    assert_eq!(events.len(), 28_000);
    let ours = output::to_bytes(&events, &expected::totals(&events));
    assert!(ours == reference, "the outputs differ");
}
