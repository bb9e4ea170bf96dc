//! Describes the measurement conditions: the machine and its current load.

use crate::cli::Options;
use keystead::clock::Instant;
use std::hash::{DefaultHasher, Hasher};
use std::io::{Seek, Write};
use std::time::Duration;

/// How often a sync is timed.
const SYNCS: usize = 50;
/// How long the cores are timed.
const SPIN: Duration = Duration::from_millis(200);

/// Human-readable lines. Values that the system does not report are omitted.
pub fn describe(options: &Options) -> Vec<String> {
    settle_disks();
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let mut said =
        vec![format!("{cores} cores for all peers and the load, which hash {:.0} MB/s together", speed(cores))];
    if let Ok(load) = std::fs::read_to_string("/proc/loadavg") {
        let now: Vec<&str> = load.split_whitespace().take(3).collect();
        said.push(format!("load average {} before the start", now.join(" ")));
    }
    if let Some(sync) = sync_ms() {
        said.push(format!("a synced write of 4 KiB takes {sync:.2} ms (median)"));
    }
    said.push(format!("backend {}", options.backend));
    said
}

/// Runs `sync`, if it exists, so that dirty pages from other programs (mostly the compiler) are not flushed during the
/// measurement.
fn settle_disks() {
    drop(std::process::Command::new("sync").status());
}

/// The combined hashing speed of all cores in MB/s. A virtual machine does not always get its advertised CPU, and the
/// same build then runs several times slower.
fn speed(cores: usize) -> f64 {
    let spin = || {
        let (begun, block, mut hasher, mut hashed) = (Instant::now(), [7_u8; 4096], DefaultHasher::new(), 0_u64);
        while begun.elapsed() < SPIN {
            hasher.write(&block);
            hashed += block.len() as u64;
        }
        std::hint::black_box(hasher.finish());
        hashed as f64 / begun.elapsed().as_secs_f64() / 1e6
    };
    std::thread::scope(|scope| {
        let all: Vec<_> = (0..cores).map(|_| scope.spawn(spin)).collect();
        all.into_iter().filter_map(|one| one.join().ok()).sum()
    })
}

fn sync_ms() -> Option<f64> {
    let mut file = tempfile::tempfile().ok()?;
    let mut times = Vec::with_capacity(SYNCS);
    for _ in 0..SYNCS {
        let begun = Instant::now();
        file.rewind().ok()?;
        file.write_all(&[7; 4096]).ok()?;
        file.sync_data().ok()?;
        times.push(begun.elapsed());
    }
    times.sort();
    Some(times[SYNCS / 2].as_secs_f64() * 1000.0)
}
