//! The one place that decides whether a caller may do something. For now everybody may do
//! everything that the listen address lets them reach; the seam is here so that a policy needs no
//! change elsewhere.

use crate::error::Result;

/// Who asks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Principal {
    /// Nobody is authenticated yet.
    Anonymous,
}

/// What is asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Reads entries.
    Read,
    /// Writes entries or runs a task.
    Write,
    /// Looks at the grid: members, partitions, maps.
    Inspect,
    /// Creates a map.
    CreateMap,
    /// Drops a map.
    DropMap,
    /// Removes or drains a member.
    ChangeMember,
    /// Pauses movement, or lets it go on.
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
