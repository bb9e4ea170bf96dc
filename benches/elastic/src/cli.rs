//! The options.

use clap::{Args, Parser, Subcommand};
use std::fmt;
use std::path::PathBuf;

/// Measures what users notice while peers join, leave and die.
///
/// Each point starts its own peers as processes on free ports, with default settings except those that
/// it names, loads them, does something to them, and prints figures beside their bounds.
#[derive(Clone, Debug, Parser)]
#[command(
    name = "bench-elastic",
    after_help = "\
Exit status: 0 every bound holds, 1 it could not be measured, 2 wrong usage, 3 a bound does not hold.

Example:
  cargo run --release -p bench-elastic -- failover --kills 5"
)]
pub struct Options {
    /// What is measured.
    #[command(subcommand)]
    pub point: Point,
    /// Print JSON; progress goes to standard error
    #[arg(long, global = true)]
    pub json: bool,
    /// Where the peers keep rows besides RAM
    #[arg(long, global = true, value_enum, default_value_t = Backend::Sled)]
    pub backend: Backend,
    /// A keystead binary to start peers from [default: what this program was built with]
    #[arg(long, global = true, value_name = "FILE")]
    pub program: Option<PathBuf>,
    /// Keep the peers' logs in this directory, and of `elastic` every answer and move; RUST_LOG says how much they tell
    #[arg(long, global = true, value_name = "DIR")]
    pub logs: Option<PathBuf>,
}

/// What can be measured.
#[derive(Clone, Debug, Subcommand)]
pub enum Point {
    /// Everything below that has bounds, one after the other, as the defaults say; takes about a quarter of an hour
    All,
    /// Peers are killed or stopped under load: the gaps that clients see, and whether anything is lost
    Failover(FailoverArgs),
    /// Two peers join under load, then one is drained: errors, pauses, latencies, bytes moved
    Elastic(ElasticArgs),
    /// Peers that nobody asks anything: their share of a core, and their memory
    Idle(IdleArgs),
    /// A peer is lost for good and re-created elsewhere: how fast, against a plain copy
    Recreate(RecreateArgs),
    /// All peers are killed at once and started again: how soon the grid serves, and whether anything is lost
    Power(PowerArgs),
    /// Another build under the same load at the same time: processor time and latencies of both
    Beside(BesideArgs),
}

/// `failover`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
A gap is the longest time without an answer, of reads or of writes, in one partition after one kill.

Example:
  cargo run --release -p bench-elastic -- failover --stop --kills 5")]
pub struct FailoverArgs {
    /// How often a peer is killed; they take turns
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub kills: u32,
    /// Stop the peers (SIGSTOP) instead of killing them, and let them go on later
    #[arg(long)]
    pub stop: bool,
    /// Operations per second, half of them reads
    #[arg(long, default_value_t = 5000, value_parser = clap::value_parser!(u32).range(64..=1_000_000))]
    pub rate: u32,
    /// Partitions of the grid
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=4096))]
    pub partitions: u32,
    /// Seconds until a killed peer is started again, or a stopped one goes on [default: 2; stopped: 5]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=60))]
    pub away: Option<u32>,
}

/// `elastic`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
A tenth of the requests comes from simple clients, which know one peer each and never try again.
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
    /// Partitions of the grid [default: the peers' own]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=4096))]
    pub partitions: Option<u32>,
    /// Seconds of load before anything moves, to compare with; of two such spans the calmer counts
    #[arg(long, default_value_t = 15, value_parser = clap::value_parser!(u32).range(1..=3600))]
    pub calm_seconds: u32,
    /// Give up when joining, or draining, takes longer than so many seconds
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
    /// Seconds of silence before the measurement
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(0..=3600))]
    pub rest_seconds: u32,
    /// Seconds that are measured
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u32).range(1..=3600))]
    pub seconds: u32,
}

/// `recreate`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
The grid is told to replace a lost peer after 2 s instead of 60.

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
    /// Seconds of load before the loss, to compare with
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=3600))]
    pub calm_seconds: u32,
    /// Give up when it takes longer than so many seconds
    #[arg(long, default_value_t = 150, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(1..=86_400))]
    pub within: u32,
}

/// `power`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Example:
  cargo run --release -p bench-elastic -- power --cuts 3")]
pub struct PowerArgs {
    /// How often everything is killed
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
What disturbs the machine disturbs both alike, so that the ratio tells small differences.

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
    /// How often both are compared
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub rounds: u32,
    /// Seconds of a round
    #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(u32).range(1..=3600))]
    pub seconds: u32,
}

/// What `keystead start --backend` takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Backend {
    /// The default.
    Sled,
    /// Everything in RAM, checkpoints in files.
    Memory,
    /// Only where --program names a build with it.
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
