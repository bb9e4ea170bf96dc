//! Names of release 0.1.0, which had no users. Nothing here is used any more: `keystead_node::access` has the check.

use keystead_base::error::Result;

/// The identity of a caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Principal {
    /// An unauthenticated caller.
    Anonymous,
}

/// The kind of operation requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Reads entries.
    Read,
    /// Writes entries or runs a task.
    Write,
    /// Inspects the grid: members, partitions, maps.
    Inspect,
    /// Creates a map.
    CreateMap,
    /// Drops a map.
    DropMap,
    /// Removes or drains a member.
    ChangeMember,
    /// Pauses or resumes replica moves.
    PauseMovement,
}

/// Allows everything, as a grid without users does. It knows no grid, so it cannot apply one's users.
///
/// # Errors
/// None.
pub fn authorize(principal: &Principal, action: Action, resource: &str) -> Result<()> {
    let _ = (principal, action, resource);
    Ok(())
}
