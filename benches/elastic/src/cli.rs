//! The options.

use clap::{Args, Parser, Subcommand};
use std::fmt;
use std::path::PathBuf;

/// Measures what clients observe while peers join, leave and die.
///
/// Each scenario starts its own peer processes on free ports, with default settings unless it says otherwise. It
/// applies a load, injects faults or membership changes, and prints each figure with its bound.
#[derive(Clone, Debug, Parser)]
#[command(
    name = "bench-elastic",
    after_help = "\
Exit status: 0 every bound holds, 1 it could not be measured, 2 wrong usage, 3 a bound does not hold.

Example:
  cargo run --release -p bench-elastic -- failover --kills 5"
)]
pub struct Options {
    /// The scenario to run.
    #[command(subcommand)]
    pub point: Point,
    /// Print JSON; progress goes to standard error
    #[arg(long, global = true)]
    pub json: bool,
    /// Storage backend of the peers
    #[arg(long, global = true, value_enum, default_value_t = Backend::Sled)]
    pub backend: Backend,
    /// A keystead binary to start peers from [default: the version built into this program]
    #[arg(long, global = true, value_name = "FILE")]
    pub program: Option<PathBuf>,
    /// Keep the peers' logs in this directory, and for `elastic` every response and move; RUST_LOG sets the log level
    #[arg(long, global = true, value_name = "DIR")]
    pub logs: Option<PathBuf>,
}

/// The scenarios.
#[derive(Clone, Debug, Subcommand)]
pub enum Point {
    /// Run every scenario that has bounds, in sequence and with default options; takes about 15 minutes
    All,
    /// Kill or stop peers under load; measures the gaps that clients see and checks for data loss
    Failover(FailoverArgs),
    /// Add two peers under load, then drain one; measures errors, pauses, latency and bytes moved
    Elastic(ElasticArgs),
    /// Measure the CPU and memory use of idle peers
    Idle(IdleArgs),
    /// Lose a peer permanently and re-create its replicas elsewhere; compares the rate with a plain copy
    Recreate(RecreateArgs),
    /// Kill all peers simultaneously and restart them; measures recovery time and checks for data loss
    Power(PowerArgs),
    /// Run another build concurrently under the same load; compares CPU time and latency
    Beside(BesideArgs),
}

/// `failover`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
A gap is the longest time without a response, of reads or of writes, in one partition after one kill.

Example:
  cargo run --release -p bench-elastic -- failover --stop --kills 5")]
pub struct FailoverArgs {
    /// Number of kills; the peers are killed round-robin
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub kills: u32,
    /// Stop the peers (SIGSTOP) instead of killing them, and resume them later
    #[arg(long)]
    pub stop: bool,
    /// Operations per second, half of them reads
    #[arg(long, default_value_t = 5000, value_parser = clap::value_parser!(u32).range(64..=1_000_000))]
    pub rate: u32,
    /// Partitions of the grid
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=4096))]
    pub partitions: u32,
    /// Seconds until a killed peer restarts or a stopped peer resumes [default: 2; stopped: 5]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=60))]
    pub away: Option<u32>,
    /// Also run a pipeline of 50,000 events a second that holds at least this many timers
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1_000..=100_000_000))]
    pub timers: Option<u32>,
}

/// `elastic`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
A tenth of the requests comes from simple clients, which use one peer each and never retry.
A third of all requests goes to partitions that are seen to move and to as many others. The time between two requests
counts in a pause, too: with 64 partitions 13 ms at the mean there, and 48 ms in the fifth of a second before a move is
seen.

Example:
  cargo run --release -p bench-elastic -- elastic --entries 100000")]
pub struct ElasticArgs {
    /// Entries that the grid holds
    #[arg(long, default_value_t = 1 << 20, value_parser = clap::value_parser!(u32).range(1000..=100_000_000))]
    pub entries: u32,
    /// Bytes of a value
    #[arg(long, default_value_t = 1024, value_parser = clap::value_parser!(u32).range(8..=100_000))]
    pub value_size: u32,
    /// Operations per second, half of them reads
    #[arg(long, default_value_t = 2000, value_parser = clap::value_parser!(u32).range(64..=1_000_000))]
    pub rate: u32,
    /// Partitions of the grid [default: the peers' default]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=4096))]
    pub partitions: Option<u32>,
    /// Seconds of baseline load before any move; of two such spans the one with the lower p99 is used
    #[arg(long, default_value_t = 15, value_parser = clap::value_parser!(u32).range(1..=3600))]
    pub calm_seconds: u32,
    /// Timeout for joining and for draining, in seconds
    #[arg(long, default_value_t = 300, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(1..=86_400))]
    pub within: u32,
}

/// `idle`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Example:
  cargo run --release -p bench-elastic -- idle --partitions 64")]
pub struct IdleArgs {
    /// Partitions of the grids that are measured, one after the other
    #[arg(long, value_name = "A,B", value_delimiter = ',', default_values_t = [64, 1024])]
    pub partitions: Vec<u32>,
    /// Seconds of idle time before the measurement
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(0..=3600))]
    pub rest_seconds: u32,
    /// Seconds that are measured
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u32).range(1..=3600))]
    pub seconds: u32,
}

/// `recreate`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
The grid is configured to replace a lost peer after 2 s instead of 60.

Example:
  cargo run --release -p bench-elastic -- recreate --entries 100000")]
pub struct RecreateArgs {
    /// Entries that the grid holds
    #[arg(long, default_value_t = 1 << 20, value_parser = clap::value_parser!(u32).range(1000..=100_000_000))]
    pub entries: u32,
    /// Bytes of a value
    #[arg(long, default_value_t = 1024, value_parser = clap::value_parser!(u32).range(8..=100_000))]
    pub value_size: u32,
    /// Operations per second, half of them reads
    #[arg(long, default_value_t = 2000, value_parser = clap::value_parser!(u32).range(64..=1_000_000))]
    pub rate: u32,
    /// Seconds of baseline load before the loss
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=3600))]
    pub calm_seconds: u32,
    /// Timeout in seconds
    #[arg(long, default_value_t = 150, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(1..=86_400))]
    pub within: u32,
}

/// `power`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Example:
  cargo run --release -p bench-elastic -- power --cuts 3")]
pub struct PowerArgs {
    /// Number of times that all peers are killed
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub cuts: u32,
    /// Entries that the grid holds
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(1000..=100_000_000))]
    pub entries: u32,
    /// Bytes of a value
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(8..=100_000))]
    pub value_size: u32,
    /// Operations per second, half of them reads
    #[arg(long, default_value_t = 2000, value_parser = clap::value_parser!(u32).range(64..=1_000_000))]
    pub rate: u32,
}

/// `beside`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Machine noise affects both builds equally, so the ratio reveals small differences.

Example:
  cargo run --release -p bench-elastic -- beside ./keystead-before")]
pub struct BesideArgs {
    /// The other keystead binary
    pub other: PathBuf,
    /// Peers of each grid
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=9))]
    pub peers: u32,
    /// Operations per second of each grid, half of them reads
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(64..=1_000_000))]
    pub rate: u32,
    /// Bytes of a value
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(8..=100_000))]
    pub value_size: u32,
    /// Number of rounds to compare
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub rounds: u32,
    /// Seconds of a round
    #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(u32).range(1..=3600))]
    pub seconds: u32,
}

/// The values of `keystead start --backend`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Backend {
    /// The default.
    Sled,
    /// Everything in RAM, checkpoints in files.
    Memory,
    /// Requires --program with a build that includes fjall.
    Fjall,
}

impl fmt::Display for Backend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Backend::Sled => "sled",
            Backend::Memory => "memory",
            Backend::Fjall => "fjall",
        })
    }
}
