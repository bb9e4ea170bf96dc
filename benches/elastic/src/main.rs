//! Measures what clients observe while peers join, leave and die, by running a load against real peer processes.
//!
//! Prints each figure with its bound, if any, as a table or as JSON, plus charts over time. Peers use free loopback
//! ports and a temporary directory, and are cleaned up however this program exits.

mod answers;
mod caller;
mod chart;
mod cli;
mod conditions;
mod copy;
mod fleet;
mod gauges;
mod host;
mod janitor;
mod keys;
mod ledger;
mod load;
mod moves;
mod points;
mod report;
mod stage;

use clap::Parser;
use std::ffi::OsString;
use std::process::ExitCode;
use tokio::signal::unix::{SignalKind, signal};

/// The peers' allocator, as in the binary that users start.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// First argument that makes this program run as a Keystead peer, with the remaining arguments.
const AS_PEER: &str = "as-keystead";

/// Exit status when everything was measured, and a bound does not hold.
const BOUND_MISSED: u8 = 3;

fn main() -> ExitCode {
    let mut arguments = std::env::args_os().skip(1);
    let first = arguments.next().unwrap_or_default();
    if first == AS_PEER {
        let peer = std::iter::once(OsString::from("keystead")).chain(arguments);
        return ExitCode::from(keystead::cli::run(peer));
    }
    if first == copy::AS_RECEIVER {
        return ended(copy::receive(&arguments.next().unwrap_or_default()).map(|()| true));
    }
    let options = cli::Options::parse();
    // The load generator leaves one core for the peers.
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let workers = cores.saturating_sub(1).max(1);
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(workers).enable_all().build();
    ended(runtime.map_err(anyhow::Error::from).and_then(|runtime| runtime.block_on(run_until_signal(&options))))
}

fn ended(measured: anyhow::Result<bool>) -> ExitCode {
    match measured {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::from(BOUND_MISSED),
        Err(error) => {
            eprintln!("bench-elastic: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Measures until done or interrupted by a signal; the peers are cleaned up in both cases.
async fn run_until_signal(options: &cli::Options) -> anyhow::Result<bool> {
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    tokio::select! {
        measured = Box::pin(points::run(options)) => measured,
        _ = interrupt.recv() => anyhow::bail!("interrupted"),
        _ = terminate.recv() => anyhow::bail!("terminated"),
    }
}
