//! Finds the members of the grid in a data directory that an earlier release has written, without changing it.

use bytes::Bytes;
use keystead_base::error::{Code, Result};
use keystead_base::types::{GroupId, MapId, StoredValue, slot_of};
use keystead_meta::{MemberRow, MetaKey, Row};
use keystead_partition::entry::PartitionEntry;
use keystead_partition::rows;
use keystead_raft::{EntryPayload, decode_entry};
use keystead_storage::disk::Disk;
use keystead_storage::log::stored_entries;
use keystead_storage::migrate::checkpoint_rows;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

/// In the data directory, while its checkpoints are read.
const SCRATCH_DIR: &str = "inspection.tmp";

/// The members' addresses, from the meta group's checkpoint and log. A damaged part is left out, because the
/// start that follows repairs or reports it. Blocks.
///
/// # Errors
/// `DiskFull`, if there is no room to read the checkpoint.
pub(crate) fn member_addresses(disk: &dyn Disk, data: &Path) -> Result<Vec<String>> {
    let mut addresses = BTreeMap::new();
    let mut apply = |row: &Bytes, value: Option<&Bytes>| {
        if is_member_row(row) {
            addresses.insert(row.clone(), value.and_then(address_in));
        }
    };
    for (row, value) in readable(|| checkpoint_rows(&data.join("state"), &data.join(SCRATCH_DIR), GroupId::META))? {
        apply(&row, Some(&value));
    }
    // Entries hold whole rows, so those that the checkpoint already covers do no harm.
    for entry in readable(|| stored_entries(disk, &data.join("log"), GroupId::META))? {
        if let Ok(EntryPayload::Normal(payload)) = decode_entry(&entry).map(|entry| entry.payload)
            && let Ok(PartitionEntry::Batch(batch)) = PartitionEntry::decode(&payload.0)
        {
            for write in &batch.writes {
                apply(&write.row, write.value());
            }
        }
    }
    Ok(addresses.into_values().flatten().collect())
}

fn readable<T>(read: impl FnOnce() -> Result<Vec<T>>) -> Result<Vec<T>> {
    // A database can panic on damaged files.
    let problem = match catch_unwind(AssertUnwindSafe(read)) {
        Ok(Ok(found)) => return Ok(found),
        Ok(Err(error)) if error.code == Code::DiskFull => return Err(error),
        Ok(Err(error)) => error.to_string(),
        Err(_) => "the state database is damaged".to_owned(),
    };
    tracing::warn!("some members may not be asked for their version, because the metadata cannot be read: {problem}");
    Ok(Vec::new())
}

fn is_member_row(row: &Bytes) -> bool {
    let is_meta_row = row.starts_with(&rows::map_prefix(slot_of(b""), MapId(0), b""));
    let key = rows::map_key(row).filter(|_| is_meta_row);
    matches!(key.and_then(|key| MetaKey::parse(str::from_utf8(&key).ok()?)), Some(MetaKey::Member(_)))
}

fn address_in(value: &Bytes) -> Option<String> {
    let stored = StoredValue::decode(value).ok()?;
    Some(MemberRow::decode(&stored.value.data).ok()?.address)
}
