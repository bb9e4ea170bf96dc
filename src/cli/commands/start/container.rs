//! The default memory limit of a peer in a container.
//!
//! A limit can refuse writes, so a data directory that has run without one never gets it by default. A file marks those
//! that began with it.

use crate::config::parse_size;
use std::path::{Path, PathBuf};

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

/// The limit that a peer takes from its container.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct DefaultLimit {
    pub(super) bytes: u64,
    /// The file that the data directory still needs.
    mark: Option<PathBuf>,
}

impl DefaultLimit {
    /// `data` is `None` for a peer without data.
    pub(super) fn find(cgroups: &Path, data: Option<&Path>) -> Option<Self> {
        let read = |file: &&str| parse_size(std::fs::read_to_string(cgroups.join(file)).ok()?.trim()).ok();
        let container = LIMIT_FILES.iter().find_map(read).filter(|bytes| *bytes < UNLIMITED)?;
        let bytes = (container.saturating_sub(FIXED_BYTES) / 4 * 3).max(LEAST_BYTES);
        let unmarked = data.filter(|data| !data.join(MARK).exists());
        let is_older = unmarked.is_some_and(|data| data.join(IDENTITY).exists());
        (!is_older).then(|| DefaultLimit { bytes, mark: unmarked.map(|data| data.join(MARK)) })
    }

    /// Makes later starts take the default too. Call it once the data directory exists.
    pub(super) fn remember(&self) -> std::io::Result<()> {
        self.mark.iter().try_for_each(|mark| {
            std::fs::File::create(mark)?;
            mark.parent().into_iter().try_for_each(|data| std::fs::File::open(data)?.sync_all())
        })
    }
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
            assert_eq!(
                DefaultLimit::find(container(file, limit).path(), None).map(|it| it.bytes >> 20),
                mib,
                "{limit}"
            );
        }
    }

    #[test]
    fn only_a_directory_that_began_with_the_default_keeps_it() {
        let cgroups = container("memory.max", "2147483648");
        let [new, older] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let find = |data: &tempfile::TempDir| DefaultLimit::find(cgroups.path(), Some(data.path()));
        let first = find(&new).unwrap();
        [&new, &older].iter().for_each(|data| std::fs::write(data.path().join("node"), "").unwrap());
        first.remember().unwrap();
        assert_eq!([find(&new).map(|it| it.bytes), find(&older).map(|it| it.bytes)], [Some(first.bytes), None]);
    }
}
