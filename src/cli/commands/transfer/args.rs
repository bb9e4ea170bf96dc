//! Options of `export` and `import`.

use crate::cli::args::Connection;
use clap::{Args, ValueEnum};
use std::path::PathBuf;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Format {
    /// JSON lines; lossless
    Jsonl,
    /// A table of text keys and values
    Csv,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Entries keep the time to live that they have left, and their affinity. The export is not a snapshot:
it may or may not include what is written meanwhile.

Example:
  keystead export orders > orders.jsonl")]
pub(crate) struct ExportArgs {
    /// The map
    pub(super) map: String,
    /// The format of the output
    #[arg(long, value_enum, default_value = "jsonl")]
    pub(super) format: Format,
    #[command(flatten)]
    pub(super) connection: Connection,
}

#[derive(Debug, Args)]
#[command(
    after_help = r#"Reads what `export` writes, lines such as {"key":"42","value":"open","ttl_ms":60000}, or CSV with the
columns key, value and optionally ttl_ms. Creates the map if needed and overwrites existing keys.

Example:
  keystead import orders orders.jsonl
  keystead import prices prices.csv --key-column sku --value-column price
  keystead import --from-redis redis://127.0.0.1:6379"#
)]
pub(crate) struct ImportArgs {
    /// The map
    #[arg(required_unless_present = "from_redis", default_value = "redis", hide_default_value = true)]
    pub(super) map: String,
    /// The file, or - for standard input
    #[arg(required_unless_present = "from_redis", default_value = "-", hide_default_value = true)]
    pub(super) file: PathBuf,
    /// Copy all keys of a running Redis, with their types and times to live, into the map `redis`
    #[arg(long, value_name = "URL", conflicts_with_all = ["map", "file", "format", "key_column", "value_column", "encoding"])]
    pub(super) from_redis: Option<String>,
    /// The format of the file [default: csv for *.csv and *.tsv or with a CSV option, else jsonl]
    #[arg(long, value_enum)]
    format: Option<Format>,
    /// The CSV column that holds the keys [default: key]
    #[arg(long, value_name = "NAME")]
    pub(super) key_column: Option<String>,
    /// The CSV column that holds the values [default: value]
    #[arg(long, value_name = "NAME")]
    pub(super) value_column: Option<String>,
    /// The encoding of a CSV file without a byte order mark, such as windows-1252 [default: utf-8]
    #[arg(long, value_name = "LABEL")]
    pub(super) encoding: Option<String>,
    #[command(flatten)]
    pub(super) connection: Connection,
}

impl ImportArgs {
    pub(super) fn has_csv_options(&self) -> bool {
        self.key_column.is_some() || self.value_column.is_some() || self.encoding.is_some()
    }

    pub(super) fn format(&self) -> Format {
        let name = self.file.to_string_lossy().to_lowercase();
        let is_table = [".csv", ".tsv", ".csv.gz", ".tsv.gz"].iter().any(|suffix| name.ends_with(suffix));
        self.format.unwrap_or(if is_table || self.has_csv_options() { Format::Csv } else { Format::Jsonl })
    }
}
