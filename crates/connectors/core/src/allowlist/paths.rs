//! Resolves a path that may not exist yet.

use std::path::{Component, Path, PathBuf};

/// The absolute path with its links resolved. `None` if that cannot be known: for a broken link, and for `..` after a
/// directory that does not exist or a wildcard.
pub(super) fn resolve(path: &Path) -> Option<PathBuf> {
    let absolute = std::path::absolute(path).ok()?;
    let existing = absolute.ancestors().find(|ancestor| ancestor.symlink_metadata().is_ok())?;
    let rest = absolute.strip_prefix(existing).ok()?;
    if rest.components().any(|part| !matches!(part, Component::Normal(_))) {
        return None;
    }
    let mut real = existing.canonicalize().ok()?;
    real.extend(rest);
    Some(real)
}
