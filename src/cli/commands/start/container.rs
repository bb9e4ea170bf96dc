//! The default memory limit of a peer in a container.
//!
//! A limit can refuse writes, so a data directory that has run without one never gets it by default. A file marks those
//! that began with it.

use crate::config::parse_size;
use keystead_storage::disk::{Disk, StdDisk};
use std::io;
use std::path::Path;

/// Where a container sees its own limit, with cgroup v2 and v1.
const LIMIT_FILES: [&str; 2] = ["memory.max", "memory/memory.limit_in_bytes"];
/// cgroup v1 reports no limit as a huge number.
const UNLIMITED: u64 = 1 << 60;
/// Code, threads and connections, which no limit makes smaller.
const FIXED_BYTES: u64 = 128 << 20;
const LEAST_BYTES: u64 = 16 << 20;

const MARK: &str = "container-limit";
/// Every directory in which a peer has started has this file.
const IDENTITY: &str = "node";

/// The limit for a peer that names none. `data` is `None` for a peer without data.
pub(super) fn default_limit(cgroups: &Path, data: Option<&Path>) -> io::Result<Option<u64>> {
    let read = |file: &&str| parse_size(std::fs::read_to_string(cgroups.join(file)).ok()?.trim()).ok();
    let Some(container) = LIMIT_FILES.iter().find_map(read).filter(|bytes| *bytes < UNLIMITED) else { return Ok(None) };
    if let Some(data) = data.filter(|data| !data.join(MARK).exists()) {
        if data.join(IDENTITY).exists() {
            return Ok(None);
        }
        StdDisk.create_dir_all(data)?;
        std::fs::File::create(data.join(MARK))?;
        StdDisk.sync_dir(data)?;
    }
    Ok(Some((container.saturating_sub(FIXED_BYTES) / 4 * 3).max(LEAST_BYTES)))
}

/// Notes that the directory runs without a limit.
pub(super) fn forget_default(data: &Path) {
    // It usually has no mark, and the start reports a directory that cannot be written.
    drop(std::fs::remove_file(data.join(MARK)));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn container(file: &str, limit: &str) -> tempfile::TempDir {
        let cgroups = tempfile::tempdir().unwrap();
        std::fs::create_dir(cgroups.path().join("memory")).unwrap();
        std::fs::write(cgroups.path().join(file), format!("{limit}\n")).unwrap();
        cgroups
    }

    #[test]
    fn the_limit_is_a_share_of_the_containers() {
        for (file, limit, mib) in [
            ("memory.max", "2147483648", Some(1440)),
            ("memory.max", "67108864", Some(16)),
            ("memory.max", "max", None),
            ("memory/memory.limit_in_bytes", "536870912", Some(288)),
            ("memory/memory.limit_in_bytes", "9223372036854771712", None),
            ("memory.stat", "1", None),
        ] {
            assert_eq!(default_limit(container(file, limit).path(), None).unwrap().map(|it| it >> 20), mib, "{limit}");
        }
    }

    #[test]
    fn only_a_directory_that_began_with_the_default_keeps_it() {
        let cgroups = container("memory.max", "2147483648");
        let root = tempfile::tempdir().unwrap();
        let (new, older) = (root.path().join("new"), root.path().to_owned());
        let find = |data: &Path| default_limit(cgroups.path(), Some(data)).unwrap().map(|it| it >> 20);
        assert_eq!(find(&new), Some(1440));
        [&new, &older].iter().for_each(|data| std::fs::write(data.join("node"), "").unwrap());
        assert_eq!([find(&new), find(&older)], [Some(1440), None]);
        forget_default(&new);
        assert_eq!(find(&new), None);
    }
}
