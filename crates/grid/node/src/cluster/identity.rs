//! This node's identity, persisted in its data directory. Identity belongs to the disk, not to the address: a wiped
//! disk makes a new node.

use crate::replicas::rollback::History;
use keystead_base::PROTOCOL_VERSION;
use keystead_base::clock::Random;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{Incarnation, NodeId, ReplicaId};
use keystead_meta::BootstrapRecord;
use keystead_storage::disk::{Disk, OpenMode, is_full};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const FILE: &str = "node";
/// The format version of the whole directory. A start reads this file first and rewrites it before any other, so a
/// release refuses a directory that a later one has opened. All versions of this file have the same content.
const VERSION: u8 = PROTOCOL_VERSION as u8;
/// A file without meaning, which holds the space that a start needs on a full disk.
const RESERVE_FILE: &str = "reserve";
const RESERVE_BYTES: usize = 256 << 10;
/// One write frees only this much of it, because the log or another program takes what is left over.
const RESERVE_STEP: u64 = 16 << 10;

/// The on-disk format is: version (1) | crc32 of the rest (4, LE) | this struct as JSON.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Identity {
    /// The node id.
    pub node: NodeId,
    /// The current incarnation.
    pub incarnation: Incarnation,
    /// The bootstrap record of the grid that the node belongs to or has agreed to bootstrap.
    pub record: Option<BootstrapRecord>,
    /// Whether all bootstrap peers have acknowledged the record, as far as this node knows.
    pub founded: bool,
    /// The id of its meta group replica, for a node that joined.
    pub meta_replica: Option<ReplicaId>,
    /// Whether the log has been created. If so, a missing log means that the disk was partly wiped.
    pub log_created: bool,
    /// The backend that stores the state. A different backend would find nothing and treat all state as lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backend: Option<String>,
    /// Set while the meta group is being force-recovered from the local replica.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub founds_anew: Option<ForcedRecovery>,
    /// Set while another peer force-recovers the meta group and this node waits for its new replica id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promise: Option<Promise>,
    /// Its latest starts, by which an older copy of the directory is recognised.
    #[serde(default, skip_serializing_if = "History::is_empty")]
    pub history: History,
}

impl Identity {
    /// The id of a bootstrap peer's first meta group replica. These ids follow the order of the bootstrap record.
    pub fn bootstrap_replica(&self) -> Option<ReplicaId> {
        let founders = self.record.iter().flat_map(|record| &record.founders);
        founders.zip(1..).find(|(founder, _)| founder.node == self.node).map(|(_, replica)| replica)
    }
}

/// A forced recovery of the meta group on this node. It is persisted before it starts, so that it completes despite
/// crashes and never restarts with different parameters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForcedRecovery {
    /// The surviving local replica.
    pub from: ReplicaId,
    /// The first replica of the new group.
    pub to: ReplicaId,
    /// The surviving peers; all other members are lost.
    pub survivors: BTreeSet<NodeId>,
}

/// A durable promise that this node's meta group replica stays stopped and never votes again, so that another peer can
/// force-recover the group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Promise {
    /// The peer that force-recovers the group.
    pub to: NodeId,
    /// That peer's address.
    pub address: String,
    /// The surviving peers; all other members are lost.
    pub survivors: BTreeSet<NodeId>,
}

fn disk_error(error: &io::Error, path: &Path) -> Error {
    let what = format!("the node's identity cannot be read or written: {error}");
    let error = match error.kind() {
        _ if is_full(error) => Error::new(Code::DiskFull, what).remedy("free disk space and restart the peer"),
        io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => {
            Error::new(Code::DataDirUnwritable, what)
        }
        _ => Error::new(Code::DiskFailed, what),
    };
    error.at(path.display().to_string())
}

/// The identity file of a data directory.
pub struct IdentityFile {
    disk: Arc<dyn Disk>,
    path: PathBuf,
}

impl IdentityFile {
    /// The identity file in the given data directory.
    pub fn new(disk: Arc<dyn Disk>, dir: &Path) -> Self {
        IdentityFile { disk, path: dir.join(FILE) }
    }

    /// Whether a peer has started in the directory. Blocks.
    pub(crate) fn exists(&self) -> bool {
        self.disk.read(&self.path).is_ok()
    }

    /// The stored identity and the directory's format version; `None` if no peer has started here. Blocks.
    ///
    /// # Errors
    /// `CorruptLog` or `UnknownFormat` for a damaged or foreign file; `DiskFailed`.
    pub(crate) fn load(&self) -> Result<Option<(Identity, u32)>> {
        let bytes = match self.disk.read(&self.path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(disk_error(&error, &self.path)),
        };
        let identity = decode(&bytes).map_err(|error| error.at(self.path.display().to_string()))?;
        Ok(Some((identity, bytes[0].into())))
    }

    /// Loads the identity, or creates one, and increments its incarnation. The result is durable on return. Blocks.
    ///
    /// # Errors
    /// `CorruptLog` or `UnknownFormat` for a damaged or foreign file; `DiskFailed`.
    pub fn begin_incarnation(&self, random: &dyn Random) -> Result<Identity> {
        let mut identity = self.load()?.map_or_else(|| fresh(random), |(identity, _)| identity);
        identity.history.seed(identity.incarnation);
        identity.incarnation.0 += 1;
        self.save(&identity)?;
        // A peer runs as well without it.
        drop(self.fill_reserve());
        Ok(identity)
    }

    fn fill_reserve(&self) -> io::Result<()> {
        let path = self.path.with_file_name(RESERVE_FILE);
        let file =
            self.disk.open(&path, OpenMode::ReadWrite).or_else(|_| self.disk.open(&path, OpenMode::CreateNew))?;
        let length = file.len()?;
        // On a disk that is nearly full, the start that follows needs the space more.
        let room = self.disk.room(self.path.parent().unwrap_or(&path))?;
        if length >= RESERVE_BYTES as u64 || room.is_some_and(|room| room.free < 4 * RESERVE_BYTES as u64) {
            return Ok(());
        }
        file.write_all_at(&vec![0xA5; RESERVE_BYTES - length as usize], length)?;
        file.sync_data()
    }

    /// Frees a part of the reserve. Blocks.
    pub(crate) fn shrink_reserve(&self) -> io::Result<()> {
        let file = self.disk.open(&self.path.with_file_name(RESERVE_FILE), OpenMode::ReadWrite)?;
        file.set_len(file.len()?.saturating_sub(RESERVE_STEP))?;
        file.sync_data()
    }

    /// Replaces the file, durably. On a full disk it takes the space from the reserve. Blocks.
    ///
    /// # Errors
    /// `DiskFull`, `DataDirUnwritable`, `DiskFailed`.
    pub fn save(&self, identity: &Identity) -> Result<()> {
        let json = serde_json::to_vec(identity)
            .map_err(|error| Error::internal(format!("the node's identity cannot be encoded: {error}")))?;
        let mut bytes = vec![VERSION];
        bytes.extend_from_slice(&crc32fast::hash(&json).to_le_bytes());
        bytes.extend_from_slice(&json);
        let write = || self.disk.write_atomically(&self.path, &bytes);
        let written = match write() {
            Err(error) if is_full(&error) && self.shrink_reserve().is_ok() => write(),
            written => written,
        };
        written.map_err(|error| disk_error(&error, &self.path))
    }
}

/// The identity of a node that has never run.
pub fn fresh(random: &dyn Random) -> Identity {
    Identity {
        node: NodeId(random.next_u64()),
        incarnation: Incarnation(0),
        record: None,
        founded: false,
        meta_replica: None,
        log_created: false,
        backend: None,
        founds_anew: None,
        promise: None,
        history: History::default(),
    }
}

pub(crate) fn decode(bytes: &[u8]) -> Result<Identity> {
    let damaged = || {
        Error::new(Code::CorruptLog, "the node's identity file is damaged").remedy(
            "the replicas on this disk cannot be trusted: start with an empty data directory to join as a new node",
        )
    };
    match bytes {
        [1..=VERSION, a, b, c, d, json @ ..] if crc32fast::hash(json) == u32::from_le_bytes([*a, *b, *c, *d]) => {
            serde_json::from_slice(json).map_err(|_| damaged())
        }
        [version, ..] if !(1..=VERSION).contains(version) => {
            let what = format!("the data directory has format version {version}; this release reads up to {VERSION}");
            Err(Error::new(Code::UnknownFormat, what)
                .remedy("start the release that has last run in it, or a later one"))
        }
        _ => Err(damaged()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keystead_base::clock::SystemRandom;
    use keystead_storage::disk::StdDisk;

    #[test]
    fn a_restart_increments_the_incarnation_and_keeps_the_node_id() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = IdentityFile::new(Arc::new(StdDisk), dir.path());
        let first = file.begin_incarnation(&SystemRandom).expect("begins");
        let second = file.begin_incarnation(&SystemRandom).expect("begins again");
        assert_eq!((second.node, second.incarnation), (first.node, Incarnation(2)));
    }

    #[test]
    fn damage_is_an_error_and_never_a_new_node() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = IdentityFile::new(Arc::new(StdDisk), dir.path());
        file.begin_incarnation(&SystemRandom).expect("begins");
        let path = dir.path().join(FILE);
        let mut bytes = std::fs::read(&path).expect("reads");
        bytes[12] ^= 1;
        std::fs::write(&path, &bytes).expect("writes");
        assert_eq!(file.begin_incarnation(&SystemRandom).expect_err("damaged").code, Code::CorruptLog);
        bytes[0] = 9;
        std::fs::write(&path, &bytes).expect("writes");
        assert_eq!(file.begin_incarnation(&SystemRandom).expect_err("foreign").code, Code::UnknownFormat);
    }

    #[test]
    fn the_file_has_golden_bytes() {
        let identity = Identity { node: NodeId(7), incarnation: Incarnation(2), ..fresh(&SystemRandom) };
        let dir = tempfile::tempdir().expect("a directory");
        let file = IdentityFile::new(Arc::new(StdDisk), dir.path());
        file.save(&identity).expect("saves");
        let bytes = std::fs::read(dir.path().join(FILE)).expect("reads");
        let json =
            r#"{"node":7,"incarnation":2,"record":null,"founded":false,"meta_replica":null,"log_created":false}"#;
        assert_eq!(std::str::from_utf8(&bytes[5..]).expect("text"), json);
        assert_eq!(bytes[..5], *b"\x04\x94\x91\xea\x56");
    }

    #[test]
    fn a_file_of_an_earlier_version_opens_and_is_rewritten() {
        let json =
            br#"{"node":7,"incarnation":2,"record":null,"founded":false,"meta_replica":null,"log_created":false}"#;
        for version in [1, 2] {
            let dir = tempfile::tempdir().expect("a directory");
            std::fs::write(
                dir.path().join(FILE),
                [[version].as_slice(), b"\x94\x91\xea\x56".as_slice(), json].concat(),
            )
            .expect("writes");
            let file = IdentityFile::new(Arc::new(StdDisk), dir.path());
            let identity = file.begin_incarnation(&SystemRandom).expect("opens");
            assert_eq!((identity.node, identity.incarnation), (NodeId(7), Incarnation(3)));
            assert_eq!(file.load(), Ok(Some((identity, 4))));
        }
    }
}
