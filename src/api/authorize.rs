//! The single authorization check for all calls. Currently every caller that can reach the listen address may do
//! everything; a policy can be added here without changes elsewhere.

use crate::error::Result;

/// The identity of a caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Principal {
    /// An unauthenticated caller; currently all of them.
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

/// Whether `principal` may do `action` to `resource` (the name of a map or pipeline, or empty).
///
/// # Errors
/// `Unauthorized`; never, as long as there is no policy.
pub fn authorize(principal: &Principal, action: Action, resource: &str) -> Result<()> {
    let _ = (principal, action, resource);
    Ok(())
}
