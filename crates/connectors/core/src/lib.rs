//! Sources and sinks for Keystead pipelines: [`Files`] reads CSV, JSON lines and text, and [`ToFiles`] writes files.

#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used, clippy::expect_used)]

mod allowlist;
mod blocking;
mod csv;
mod decimal;
#[cfg(feature = "elasticsearch")]
pub mod elasticsearch;
mod files;
mod https;
#[cfg(feature = "kafka")]
pub mod kafka;
#[cfg(feature = "kinesis")]
pub mod kinesis;
#[cfg(any(feature = "kafka", feature = "kinesis", test))]
mod messages;
mod options;
pub mod postgres;
mod refused;
pub mod store;
mod to_files;
mod values;

pub use allowlist::Allowlist;
pub use decimal::{Decimal, ParseDecimalError};
pub use files::Files;
pub use files::raw::{BinaryFiles, TextFiles};
pub use options::{DateOrder, DecimalMark, FileFormat, FileOptions, TimeUnit};
pub use to_files::ToFiles;

/// The rules for text that the file connectors apply, for formats that are implemented elsewhere.
pub mod text {
    pub use crate::csv::is_formula;
    pub use crate::values::text::from_windows_1252;

    /// Not at the crate's root, where `use keystead::stream::*` would let it shadow the crate `csv`.
    #[doc(hidden)]
    pub mod csv {
        pub use crate::csv::*;
    }
}

/// For the connectors that are crates of their own.
#[doc(hidden)]
pub mod connector_support {
    pub use crate::blocking::{causes, runtime, wait};
    pub use crate::https::{http_client, install_crypto_provider};
    pub use crate::postgres::connection::{failed as postgres_failed, refused as postgres_refused};
    pub use crate::refused::find_refused;
    pub use crate::values::{listed, printable, quoted};
}
