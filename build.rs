//! Has the linker merge identical functions in a release binary, if it can. Unoptimised DataFusion has many of them.

use std::env;
use std::path::Path;
use std::process::Command;

/// lld, mold and gold have this option; GNU ld and Apple's linker do not.
const FOLD: &str = "-Wl,--icf=all";

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    // A profile or a backtrace would show a merged function under another's name.
    let is_for_debugging = env::var("DEBUG").is_ok_and(|debug| debug != "false");
    if env::var("PROFILE").is_ok_and(|profile| profile == "release")
        && !is_for_debugging
        && linker_folds() == Some(true)
    {
        println!("cargo::rustc-link-arg-bins={FOLD}");
    }
}

/// Links an empty program with the option, and with the target, linker and flags of this build.
fn linker_folds() -> Option<bool> {
    let directory = env::var_os("OUT_DIR")?;
    let source = Path::new(&directory).join("probe.rs");
    std::fs::write(&source, "fn main() {}").ok()?;
    let mut rustc = Command::new(env::var_os("RUSTC")?);
    rustc.arg(source).arg("--out-dir").arg(directory).arg("--target").arg(env::var_os("TARGET")?);
    rustc.args(env::var("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")));
    rustc.args(env::var("CARGO_ENCODED_RUSTFLAGS").ok()?.split('\x1f').filter(|flag| !flag.is_empty()));
    Some(rustc.arg(format!("-Clink-arg={FOLD}")).output().ok()?.status.success())
}
