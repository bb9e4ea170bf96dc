//! The files of a backup.
//!
//! `_backup` is written last. It is the line `keystead-backup VERSION CHECKSUM` and then the [`Manifest`] as JSON. A
//! data file is a sequence of rows: the row's key after its varint length, then 0 for a deleted row, or 1 and the value
//! after its varint length. Checksums are XXH3.

use crate::savepoint::Folder;
use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::MapDescriptor;
use keystead_meta::apps::App;
use keystead_meta::pipelines::CheckpointsRow;
use keystead_meta::secrets::Origin;
use keystead_stream::engine::varint;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use xxhash_rust::xxh3::xxh3_64;

pub(super) const MANIFEST: &str = "_backup";
pub(super) const DATA: &str = "maps";
pub(super) const SAVEPOINTS: &str = "pipelines";
const MAGIC: &str = "keystead-backup";
const VERSION: &str = "2";
/// Stored backups may have this version, which lacks only apps and secrets.
const WITHOUT_APPS: &str = "1";

/// A row's key, and its value unless it is deleted.
pub(super) type Row = (Bytes, Option<Bytes>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Manifest {
    /// The id of the request that made it.
    pub id: String,
    pub created_ms: u64,
    pub maps: Vec<MapDescriptor>,
    /// The definitions of SQL's tables and views.
    pub catalog: BTreeMap<String, String>,
    pub pipelines: Vec<SavedPipeline>,
    /// A later file overrides the rows of an earlier one.
    pub files: Vec<DataFile>,
    /// The deployed apps. Their files are entries of a map.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub apps: BTreeMap<String, App>,
    /// The files and variables of the secrets. Of one whose value the grid stores, there is only the name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub secrets: BTreeMap<String, Option<Origin>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SavedPipeline {
    pub name: String,
    /// Its folder inside [`SAVEPOINTS`].
    pub savepoint: String,
    pub is_paused: bool,
    pub checkpoints: Option<CheckpointsRow>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct DataFile {
    /// Its name inside [`DATA`].
    pub name: String,
    pub bytes: u64,
    pub checksum: u64,
    /// The slots of its rows.
    pub slots: RangeInclusive<u16>,
}

impl Manifest {
    pub fn encode(&self) -> Result<Bytes> {
        let json = serde_json::to_string(self).map_err(|error| Error::internal(error.to_string()))?;
        Ok(format!("{MAGIC} {VERSION} {:016x}\n{json}", xxh3_64(json.as_bytes())).into())
    }

    fn decode(bytes: &[u8]) -> Result<Manifest> {
        let (head, json) = str::from_utf8(bytes).ok().and_then(|text| text.split_once('\n')).unwrap_or_default();
        match head.split(' ').collect::<Vec<_>>()[..] {
            [MAGIC, VERSION | WITHOUT_APPS, checksum] if checksum == format!("{:016x}", xxh3_64(json.as_bytes())) => {
                serde_json::from_str(json).map_err(|_| damaged(MANIFEST))
            }
            [MAGIC, version, ..] if ![VERSION, WITHOUT_APPS].contains(&version) && version.parse::<u32>().is_ok() => {
                Err(Error::new(Code::UnknownFormat, format!("the backup has version {version}"))
                    .remedy("restore it with the release that made it, or a later one"))
            }
            _ => Err(damaged(MANIFEST)),
        }
    }

    /// The manifest in a folder, if it has one.
    pub async fn find(folder: &Folder) -> Result<Option<Manifest>> {
        let bytes = folder.with(|store| store.get(MANIFEST)).await?;
        bytes.map(|bytes| Manifest::decode(&bytes).map_err(|error| error.at(folder.url()))).transpose()
    }
}

impl DataFile {
    /// Describes the content of a new file.
    pub fn of(name: String, content: &[u8], slots: RangeInclusive<u16>) -> DataFile {
        DataFile { name, bytes: content.len() as u64, checksum: xxh3_64(content), slots }
    }

    /// Its rows, after its checksum has been verified.
    pub async fn read(&self, data: &Folder) -> Result<Vec<Row>> {
        let file = self.clone();
        let rows = data.with(move |store| {
            let is_intact = |bytes: &Bytes| bytes.len() as u64 == file.bytes && xxh3_64(bytes) == file.checksum;
            Ok(store.get(&file.name)?.filter(is_intact).and_then(|bytes| decode_rows(&bytes)))
        });
        rows.await?.ok_or_else(|| damaged(&self.name).at(data.url()))
    }
}

pub(super) fn encode_rows(rows: &[Row]) -> Bytes {
    let size = |(row, value): &Row| 8 + row.len() + value.as_ref().map_or(0, Bytes::len);
    let mut out = Vec::with_capacity(rows.iter().map(size).sum());
    for (row, value) in rows {
        varint::put_bytes(&mut out, row);
        out.push(value.is_some().into());
        value.iter().for_each(|value| varint::put_bytes(&mut out, value));
    }
    out.into()
}

fn decode_rows(content: &Bytes) -> Option<Vec<Row>> {
    let (mut rest, mut rows) = (&content[..], Vec::new());
    while !rest.is_empty() {
        let row = content.slice_ref(varint::take_bytes(&mut rest)?);
        let value = match rest.split_off_first()? {
            0 => None,
            1 => Some(content.slice_ref(varint::take_bytes(&mut rest)?)),
            _ => return None,
        };
        rows.push((row, value));
    }
    Some(rows)
}

fn damaged(name: &str) -> Error {
    Error::new(Code::CorruptRow, format!("the backup's file {name:?} is missing, truncated or damaged"))
        .remedy("copy the backup again from its origin, or use another")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_have_golden_bytes() {
        let rows = vec![(Bytes::from("a"), Some(Bytes::from("vv"))), (Bytes::from("b"), None)];
        assert_eq!(&encode_rows(&rows)[..], b"\x01a\x01\x02vv\x01b\x00");
        assert_eq!(decode_rows(&encode_rows(&rows)), Some(rows));
    }

    #[test]
    fn a_manifest_with_apps_has_golden_bytes() {
        let json = concat!(
            r#"{"id":"x","created_ms":1,"maps":[],"catalog":{},"pipelines":[],"files":[],"#,
            r#""apps":{"a":{"active":1,"tasks":["t"],"versions":[]}}}"#
        );
        let golden = format!("keystead-backup 2 {:016x}\n{json}", xxh3_64(json.as_bytes())).into_bytes();
        assert_eq!(Manifest::decode(&golden).unwrap().encode().unwrap(), golden);
    }

    #[test]
    fn a_manifest_with_secrets_has_golden_bytes() {
        let json = concat!(
            r#"{"id":"x","created_ms":1,"maps":[],"catalog":{},"pipelines":[],"files":[],"#,
            r#""secrets":{"a":null,"b":{"file":"/b"}}}"#
        );
        let golden = format!("keystead-backup 2 {:016x}\n{json}", xxh3_64(json.as_bytes())).into_bytes();
        assert_eq!(Manifest::decode(&golden).unwrap().encode().unwrap(), golden);
    }

    #[test]
    fn a_manifest_has_golden_bytes_and_every_change_to_it_is_noticed() {
        let json = concat!(
            r#"{"id":"x","created_ms":1,"maps":[],"catalog":{"t":"{}"},"pipelines":[{"name":"p","savepoint":"s","#,
            r#""is_paused":true,"checkpoints":null}],"files":[{"name":"f","bytes":2,"checksum":3,"#,
            r#""slots":{"start":4,"end":5}}]}"#
        );
        let file =
            |version| format!("keystead-backup {version} {:016x}\n{json}", xxh3_64(json.as_bytes())).into_bytes();
        let golden = file(2);
        assert_eq!(Manifest::decode(&file(1)).unwrap().encode().unwrap(), golden);
        assert_eq!(Manifest::decode(&golden).unwrap().encode().unwrap(), golden);
        for at in 0..golden.len() {
            let mut changed = golden.clone();
            changed[at] ^= 1;
            assert!(Manifest::decode(&changed).is_err() && Manifest::decode(&golden[..at]).is_err(), "byte {at}");
        }
    }
}
