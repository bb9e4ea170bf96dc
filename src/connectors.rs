//! The connectors that are crates of their own. The others are in [`stream`](crate::stream), where a name such as
//! `http` would hide the crate of that name from a program that imports `stream::*`.

#[cfg(feature = "cdc")]
pub use keystead_cdc as cdc;
#[cfg(feature = "schemas")]
pub use keystead_formats as schemas;
#[cfg(feature = "http")]
pub use keystead_http as http;
#[cfg(feature = "iceberg")]
pub use keystead_iceberg as iceberg;
#[cfg(feature = "mysql")]
pub use keystead_mysql as mysql;
pub use keystead_secrets as secrets;
