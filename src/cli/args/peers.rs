//! Options of `start`, `dev`, `demo` and `bench`.

use super::Connection;
use clap::Args;
use std::path::PathBuf;

/// `demo`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Example:\n  keystead demo --input retail.csv --output totals.csv")]
pub struct DemoArgs {
    /// A CSV file with the columns CustomerID, InvoiceDate, Quantity and UnitPrice; without it card transactions are
    /// generated
    #[arg(long, value_name = "FILE")]
    pub input: Option<PathBuf>,
    /// Where to write the total at every event, as CSV
    #[arg(long, value_name = "FILE")]
    pub output: Option<PathBuf>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    /// Skip and count malformed rows
    #[arg(long)]
    pub skip_bad: bool,
    /// Events per second; 0 is unthrottled, with a pause until the joining peer leads its share of partitions
    #[arg(long, default_value_t = 2000)]
    pub rate: u64,
    /// Seed for the generated events
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// Number of events to generate
    #[arg(long, default_value_t = 50_000, value_parser = clap::value_parser!(u64).range(1..=100_000_000))]
    pub events: u64,
}

/// `dev`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
It prints the address of the web console, and launches a sample pipeline.
While it runs, type: kill N, start N, add, load RATE, quit.

Example:
  keystead dev --load 500")]
pub struct DevArgs {
    /// Initial rate of writes and reads per second
    #[arg(long, value_name = "RATE", default_value_t = 0)]
    pub load: u32,
    /// Print a JSON object at each refresh
    #[arg(long)]
    pub json: bool,
}

/// `start`. Every option can also come from a `KEYSTEAD_*` variable or from the file.
#[derive(Clone, Debug, Default, Args)]
#[command(
    after_help = "Options override environment variables (KEYSTEAD_LISTEN and so on), which override the file. The log goes to \
     standard error; RUST_LOG=warn reduces it.\n\nExample, three peers on one machine:\n  \
     S=127.0.0.1:7401,127.0.0.1:7402,127.0.0.1:7403\n  keystead start --name n1 --listen 127.0.0.1:7401 --seeds $S \
     &\n  keystead start --name n2 --listen 127.0.0.1:7402 --seeds $S &\n  keystead start --name n3 --listen \
     127.0.0.1:7403 --seeds $S &"
)]
pub struct StartArgs {
    /// The peer's name, for people [default: from its address, as n7401 or n7401-10.0.0.5]
    #[arg(long)]
    pub name: Option<String>,
    /// Listen address for clients and peers; port 0 picks a free port [default: 127.0.0.1:7401]
    #[arg(long, value_name = "HOST:PORT")]
    pub listen: Option<String>,
    /// Address advertised to clients and peers [default: the listen address]
    #[arg(long, value_name = "HOST:PORT")]
    pub advertise: Option<String>,
    /// Address for the console, the REST API, /healthz, /readyz and /metrics [default: disabled]
    #[arg(long, value_name = "HOST:PORT")]
    pub http: Option<String>,
    /// Addresses to find the grid by, in any order; a name stands for all its addresses
    /// [default: none, a grid of one]
    #[arg(long, value_name = "A,B,C", value_delimiter = ',')]
    pub seeds: Option<Vec<String>>,
    /// The data directory [default: the platform's, with keystead/LISTEN_PORT]
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// Pins the partitions of a new grid; `keystead repartition` changes them later
    /// [default: the grid chooses, by its peers, data and load]
    #[arg(long)]
    pub partitions: Option<u32>,
    /// Replicas per partition of a new grid [default: 3]
    #[arg(long)]
    pub replicas: Option<u32>,
    /// Storage backend: sled, memory or fjall (if compiled in) [default: sled]
    #[arg(long, value_parser = backend)]
    pub backend: Option<crate::config::Backend>,
    /// RAM limit, such as 512MiB, or none; rows that do not fit are served from disk, but the memory backend refuses
    /// writes [default: in a container a share of its limit, otherwise none]
    #[arg(long, value_name = "SIZE")]
    pub memory_limit: Option<String>,
    /// The peer's zone
    #[arg(long)]
    pub zone: Option<String>,
    /// The peer's share of partitions, relative to the others' [default: 1]
    #[arg(long)]
    pub weight: Option<u32>,
    /// Allow a network-reachable address even though traffic is not encrypted
    #[arg(long)]
    pub insecure: bool,
    /// Stop when standard input ends; for programs that start peers
    #[arg(long, hide = true)]
    pub exit_with_parent: bool,
    /// Source address for connections to other peers, so that a proxy can identify them
    #[arg(long, hide = true, value_name = "IP")]
    pub connect_from: Option<std::net::IpAddr>,
    /// A TOML file with these options [default: none]
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
}

/// `bench`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Example:
  keystead bench --ops 200000 --reads 50 --json
  keystead bench --load task --keys 200 --buckets 168
  keystead bench --load pipeline --ops 20000000 --keys 100000")]
pub struct BenchArgs {
    /// Total number of operations
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(1..))]
    pub ops: u64,
    /// Concurrent operations
    #[arg(long, default_value_t = 256, value_parser = clap::value_parser!(u32).range(1..=65_536))]
    pub concurrency: u32,
    /// Value size in bytes
    #[arg(long, default_value_t = 100, value_name = "BYTES", value_parser = clap::value_parser!(u32).range(0..=524_288))]
    pub value_size: u32,
    /// Percentage of operations that are linearizable reads
    #[arg(long, default_value_t = 0, value_name = "PERCENT", value_parser = clap::value_parser!(u32).range(0..=100))]
    pub reads: u32,
    /// Number of distinct keys
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..=1_000_000_000))]
    pub keys: u64,
    /// Connection and output options.
    #[command(flatten)]
    pub connection: Connection,
}

/// Parses a backend name. The error omits its code, because the usage message adds one.
fn backend(text: &str) -> Result<crate::config::Backend, String> {
    text.parse().map_err(|error: crate::error::Error| error.what)
}
