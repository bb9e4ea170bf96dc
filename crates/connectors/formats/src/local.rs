//! Reads the local files that options name: schemas and certificates.

use crate::errors::{fatal, shown};
use crate::registry::MAX_SCHEMA_BYTES;
use keystead_connectors::Allowlist;
use keystead_stream::Result;
use std::path::Path;
use std::{fs, io};

pub(crate) fn read(path: &Path) -> Result<Vec<u8>> {
    Allowlist::installed().check_file(path)?;
    let content =
        fs::metadata(path).and_then(|found| match found.is_file() && found.len() <= MAX_SCHEMA_BYTES as u64 {
            true => fs::read(path),
            false => {
                Err(io::Error::other(format!("it is not a regular file of at most {} MiB", MAX_SCHEMA_BYTES >> 20)))
            }
        });
    content.map_err(|error| {
        fatal(format!("{} cannot be read: {error}", shown(path.display())), "name a file that every peer sees")
    })
}

/// Says nothing about a file outside the allowlist.
pub(crate) fn exists(path: &Path) -> bool {
    Allowlist::installed().check_file(path).is_ok() && path.exists()
}
