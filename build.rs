//! Makes a release binary smaller with the options that the linker has.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Merges identical functions, of which unoptimised DataFusion has many. GNU ld and Apple's linker lack it.
const FOLD: &str = "-Wl,--icf=all";
/// Stores relocations as bitmaps. The loader must know them: glibc does since 2.36.
const PACK: &str = "-Wl,-z,pack-relative-relocs";

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if !env::var("PROFILE").is_ok_and(|profile| profile == "release") {
        return;
    }
    // A profile or a backtrace would show a merged function under another's name.
    let is_for_debugging = env::var("DEBUG").is_ok_and(|debug| debug != "false");
    if !is_for_debugging && link_probe(FOLD).is_some() {
        println!("cargo::rustc-link-arg-bins={FOLD}");
    }
    let runs = |probe| Command::new(probe).output().is_ok_and(|output| output.status.success());
    if env::var_os("TARGET") == env::var_os("HOST") && link_probe(PACK).is_some_and(runs) {
        println!("cargo::rustc-link-arg-bins={PACK}");
    }
}

/// Links a small program with the option, and with the target, linker and flags of this build.
fn link_probe(option: &str) -> Option<PathBuf> {
    let program = Path::new(&env::var_os("OUT_DIR")?).join("probe");
    let source = program.with_extension("rs");
    std::fs::write(&source, "fn main() { println!() }").ok()?;
    let mut rustc = Command::new(env::var_os("RUSTC")?);
    rustc.arg(source).arg("-o").arg(&program).arg("--target").arg(env::var_os("TARGET")?);
    rustc.args(env::var("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")));
    rustc.args(env::var("CARGO_ENCODED_RUSTFLAGS").ok()?.split('\x1f').filter(|flag| !flag.is_empty()));
    // Some linkers only warn about an option that they do not know.
    let output = rustc.arg(format!("-Clink-arg={option}")).arg("-Clink-arg=-Wl,--fatal-warnings").output().ok()?;
    output.status.success().then_some(program)
}
