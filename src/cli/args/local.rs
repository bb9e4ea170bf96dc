//! Options of `dev` and `demo`, which run peers of their own.

use clap::Args;
use std::path::PathBuf;

/// `demo`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Example:\n  keystead demo --input retail.csv --output totals.csv")]
pub(crate) struct DemoArgs {
    /// A CSV file with the columns CustomerID, InvoiceDate, Quantity and UnitPrice; without it card transactions are
    /// generated
    #[arg(long, value_name = "FILE")]
    pub(crate) input: Option<PathBuf>,
    /// Where to write the total at every event, as CSV
    #[arg(long, value_name = "FILE")]
    pub(crate) output: Option<PathBuf>,
    /// Print JSON
    #[arg(long)]
    pub(crate) json: bool,
    /// Skip and count malformed rows
    #[arg(long)]
    pub(crate) skip_bad: bool,
    /// Events per second; 0 is unthrottled, with a pause until the joining peer leads its share of partitions
    #[arg(long, default_value_t = 2000)]
    pub(crate) rate: u64,
    /// Seed for the generated events
    #[arg(long, default_value_t = 1)]
    pub(crate) seed: u64,
    /// Number of events to generate
    #[arg(long, default_value_t = 50_000, value_parser = clap::value_parser!(u64).range(1..=100_000_000))]
    pub(crate) events: u64,
    /// Send one task for each event instead of running a pipeline
    #[arg(long)]
    pub(crate) tasks: bool,
}

/// `dev`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
It prints the address of the web console, and launches a sample pipeline.
While it runs, type: kill N, start N, add, load RATE, quit.

Example:
  keystead dev --load 500")]
pub(crate) struct DevArgs {
    /// Initial rate of writes and reads per second
    #[arg(long, value_name = "RATE", default_value_t = 0)]
    pub(crate) load: u32,
    /// Print a JSON object at each refresh
    #[arg(long)]
    pub(crate) json: bool,
    /// The console's port; each peer takes the next four, for the grid, HTTP, Postgres and Redis [default: free ports]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=65_000))]
    pub(crate) port: Option<u16>,
}
