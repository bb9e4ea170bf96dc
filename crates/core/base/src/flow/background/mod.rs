//! The background work policy: how fast work that no client waits for may go.
//!
//! It sets the priority of checkpoints and snapshot installs, and the rate of snapshot transfers.

mod copy_rate;
mod priority;

pub use copy_rate::BudgetConfig;
pub use copy_rate::CopyBudget;
pub use copy_rate::CopySample;
pub use priority::Priority;
pub use priority::Urgency;
