//! Reads a group's entries from a log that is not open, and repairs nothing.

use super::format::{self, RECORD_HEAD};
use super::recovery::recover;
use super::segment::{disk_error, segment_name};
use crate::disk::{Disk, OpenMode};
use bytes::Bytes;
use keystead_base::error::Result;
use keystead_base::types::GroupId;
use std::path::Path;

/// The intact entries of a group's replicas, each replica's in order. Some may not be committed. Blocks.
///
/// # Errors
/// The disk's; `UnknownFormat`.
pub fn stored_entries(disk: &dyn Disk, dir: &Path, group: GroupId) -> Result<Vec<Bytes>> {
    let found = recover(disk, dir)?;
    let replicas = found.rebuild.replicas.iter().filter(|(key, _)| key.0 == group);
    let mut entries = Vec::new();
    for place in replicas.flat_map(|(_, replica)| replica.entries.values().flatten()) {
        let path = dir.join(segment_name(place.segment));
        let mut bytes = vec![0; RECORD_HEAD + place.length as usize];
        disk.open(&path, OpenMode::Read)
            .and_then(|file| file.read_exact_at(&mut bytes, place.offset.into()))
            .map_err(|error| disk_error("a log segment cannot be read", &path, &error))?;
        if let Some(record) = format::record_at(&bytes, 0, bytes.len()).filter(|record| record.sound) {
            entries.push(Bytes::from(bytes).slice(record.body));
        }
    }
    Ok(entries)
}
