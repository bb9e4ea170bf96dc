//! What all connectors share: the allowlist, object stores, secrets, and with the feature `sql` the trait by which a
//! connector serves SQL's tables. Each connector is a crate of its own.

#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used, clippy::expect_used)]
#![allow(missing_docs, reason = "most public items serve only the connectors")]

#[warn(missing_docs)]
pub mod allowlist;
pub mod blocking;
pub mod change;
#[warn(missing_docs)]
pub mod decimal;
pub mod errors;
pub mod https;
pub mod messages;
pub mod refused;
#[warn(missing_docs)]
pub mod secrets;
#[cfg(feature = "sql")]
pub mod sql;
#[warn(missing_docs)]
pub mod store;
#[cfg(feature = "test-util")]
pub mod testing;

pub use allowlist::Allowlist;
pub use decimal::{Decimal, ParseDecimalError};
