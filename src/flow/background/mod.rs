//! The background work policy: how fast work that no client waits for may go.
//!
//! It sets the priority of checkpoints and snapshot installs, the rate of snapshot transfers, and the moment of an
//! optional leadership transfer.

mod copy_rate;
mod priority;
mod transfer_delay;

pub use copy_rate::BudgetConfig;
pub(crate) use copy_rate::{CopyBudget, CopySample};
pub use priority::Priority;
pub(crate) use priority::Urgency;
pub(super) use transfer_delay::TransferDelay;
