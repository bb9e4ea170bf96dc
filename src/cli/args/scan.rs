//! Options of `transact`, and of the commands on whole maps.

use super::Connection;
use clap::Args;

/// `transact`.
#[derive(Debug, Args)]
#[command(
    after_help = "All keys need the same {tag}, so that they share a slot. Exit status 1 if a check fails. Written entries get \
     the map's time to live.\n\nExample:\n  keystead transact carts --check '{7}:total=12' --put '{7}:total=30' \
     --delete '{7}:coupon'"
)]
pub(crate) struct TransactArgs {
    /// The map
    pub(crate) map: String,
    /// A key and the revision that its entry must have, or KEY=absent to require no entry. Split at the last =
    #[arg(long, value_name = "KEY=REVISION", value_parser = check)]
    pub(crate) check: Vec<(String, Option<u64>)>,
    /// A key and the value that its entry must have. Split at the first =
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    pub(crate) check_value: Vec<(String, String)>,
    /// A key and its new value. Split at the first =, so only the value may contain one
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    pub(crate) put: Vec<(String, String)>,
    /// A key to delete
    #[arg(long, value_name = "KEY")]
    pub(crate) delete: Vec<String>,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

pub(crate) fn pair(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or_else(|| format!("\"{text}\" is not KEY=VALUE"))?;
    Ok((key.to_owned(), value.to_owned()))
}

pub(crate) fn check(text: &str) -> Result<(String, Option<u64>), String> {
    let wrong = || format!("\"{text}\" is neither KEY=REVISION nor KEY=absent");
    // Split at the last `=`: a key may contain one, a revision cannot.
    let (key, revision) = text.rsplit_once('=').ok_or_else(wrong)?;
    match revision {
        "absent" => Ok((key.to_owned(), None)),
        number => Ok((key.to_owned(), Some(number.parse().map_err(|_| wrong())?))),
    }
}

/// `scan`.
#[derive(Debug, Args)]
#[command(
    after_help = "Entries are ordered by partition, slot and key. Each partition's part of a page is consistent, and \
     the whole scan only with --snapshot. With --limit, one page is printed, followed by the token of the \
     next.\n\nExample:\n  keystead scan orders --prefix 2026- --limit 100"
)]
pub(crate) struct ScanArgs {
    /// The map
    pub(crate) map: String,
    /// Only keys that start with this text
    #[arg(long, default_value = "", allow_hyphen_values = true)]
    pub(crate) prefix: String,
    /// Print one page of at most N entries [default: all pages]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) limit: Option<u32>,
    /// Continue after the page that printed this token
    #[arg(long, value_name = "TOKEN", value_parser = token)]
    pub(crate) token: Option<crate::types::Cursor>,
    /// Read all entries as they were at one moment
    #[arg(long, conflicts_with_all = ["limit", "token"])]
    pub(crate) snapshot: bool,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// Parses a page token from hex.
fn token(text: &str) -> Result<crate::types::Cursor, String> {
    let bytes = hex::decode(text).map_err(|_| format!("\"{text}\" is not a page token"))?;
    crate::types::Cursor::from_token(&bytes.into()).map_err(|error| format!("{}; {}", error.what, error.remedy))
}

/// `size`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  keystead size orders")]
pub(crate) struct SizeArgs {
    /// The map
    pub(crate) map: String,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `clear`.
#[derive(Debug, Args)]
#[command(after_help = "Entries written concurrently may remain.\n\nExample:\n  keystead clear orders")]
pub(crate) struct ClearArgs {
    /// The map
    pub(crate) map: String,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `drop`.
#[derive(Debug, Args)]
#[command(
    after_help = "The map disappears immediately; its entries are deleted in the background. A map created later under the same \
     name is a different map.\n\nExample:\n  keystead drop orders"
)]
pub(crate) struct DropArgs {
    /// The map
    pub(crate) map: String,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `maps`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  keystead maps --json")]
pub(crate) struct MapsArgs {
    #[command(flatten)]
    pub(crate) connection: Connection,
}
