//! Compares Keystead with etcd and Redis on one machine, one system at a time.
//!
//! Needs `etcd` and `redis-server` on the path, unless the options exclude them. Prints medians and per-round ratios as
//! a table or as JSON, and enforces no bounds. Every system gets the same loops, keys, values, connections and requests
//! in flight. It runs alone while it is measured, with its data in a temporary directory that is removed afterwards.

mod cli;
mod load;
mod phases;
mod report;
mod servers;
mod target;

use clap::Parser;
use std::ffi::OsString;
use std::process::ExitCode;

/// The peers' allocator, as in the binary that users start.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// First argument that makes this program run as a Keystead peer, with the remaining arguments.
const AS_PEER: &str = "as-keystead";

fn main() -> ExitCode {
    let mut arguments = std::env::args_os().skip(1);
    if arguments.next().is_some_and(|first| first == AS_PEER) {
        let peer = std::iter::once(OsString::from("keystead")).chain(arguments);
        return ExitCode::from(keystead::cli::run(peer));
    }
    let options = cli::Options::parse();
    // The load generator leaves one core for the system under test.
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let workers = cores.saturating_sub(1).max(1);
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(workers).enable_all().build();
    let measured = runtime.map_err(anyhow::Error::from).and_then(|runtime| runtime.block_on(phases::run(&options)));
    match measured {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("bench-peers: {error:#}");
            ExitCode::FAILURE
        }
    }
}
