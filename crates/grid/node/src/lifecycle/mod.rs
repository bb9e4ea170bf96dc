//! Starts a node, supervises its background tasks and shuts it down in order.

pub(crate) mod assembly;
pub(crate) mod catching_up;
pub(crate) mod grid_service;
pub(crate) mod housekeeping;
pub(crate) mod log_space;
mod no_data;
pub(crate) mod node;
pub(crate) mod opening;
pub(crate) mod peer_calls;
pub(crate) mod settings;
pub(crate) mod starting;
pub(crate) mod supervisor;
mod version_check;
