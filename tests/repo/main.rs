//! Checks of the sources and the documents.

mod architecture;
mod error_table;
mod manual;
mod metrics_table;
mod targets;
