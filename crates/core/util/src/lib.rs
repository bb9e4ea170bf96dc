//! Small mechanisms that several Keystead crates share. They use no clock, runtime or source of randomness.

#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used, clippy::expect_used)]

mod backoff;
pub mod fence;
mod percent;
mod process_memory;
mod spelling;
mod splitmix;

pub use backoff::Backoff;
pub use percent::{percent_decoded, percent_decoded_setting};
pub use process_memory::{PROCESS_MEMORY, ProcessMemory};
pub use spelling::nearest;
pub use splitmix::{SplitMix, mix};
