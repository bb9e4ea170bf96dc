//! Deployed files, as entries `APP/SHA256/TIME/N` of a map, so that they are replicated and backed up like any data.
//! With the time of the deployment in the key, deleting an old version cannot hit a new one of the same file.
//!
//! Users who are not admins may write that map. A file therefore runs only if it has the digest in the metadata.

use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{Condition, KeyCodec, MapSpec, Op, ReplyBody, Request, Value, ValueCodec};
use keystead_meta::apps::Version;
use keystead_node::{GridService, Node};
use keystead_wire::report::MAX_APP_BYTES;

const MAP: &str = "keystead:apps";
/// Part of the stored format.
const CHUNK_BYTES: usize = 256 << 10;
const DEADLINE_MS: u32 = 10_000;

fn sha256(content: &[u8]) -> String {
    hex::encode(ring::digest::digest(&ring::digest::SHA256, content))
}

/// The name becomes a path on every peer.
pub(super) fn check_name(name: &str) -> Result<()> {
    let is_plain = name.len() <= 200 && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.+".contains(c));
    if is_plain && !name.starts_with('.') && (name.ends_with(".py") || name.ends_with(".whl")) {
        return Ok(());
    }
    Err(Error::new(Code::InvalidName, "the file is not named like a Python file or a wheel")
        .remedy("use up to 200 letters, digits and -_.+, ending in .py or .whl"))
}

pub(crate) fn describe(file_name: String, content: &[u8]) -> Result<Version> {
    check_name(&file_name)?;
    keystead_wire::check_size("file", content.len(), MAX_APP_BYTES)?;
    Ok(Version { file_name, bytes: content.len() as u64, sha256: sha256(content), ..Version::default() })
}

fn keys(app: &str, version: &Version) -> Vec<Bytes> {
    let chunks = (version.bytes as usize).min(MAX_APP_BYTES).div_ceil(CHUNK_BYTES);
    (0..chunks).map(|chunk| format!("{app}/{}/{}/{chunk}", version.sha256, version.deployed_ms).into()).collect()
}

async fn execute(node: &Node, op: Op) -> Result<ReplyBody> {
    let (read, ack) = Default::default();
    let command = Request { affinity: None, op, read, ack, stamp: None, deadline_ms: DEADLINE_MS };
    Ok(node.execute(command, 0).await?.body)
}

pub(crate) async fn store(node: &Node, app: &str, version: &Version, content: &Bytes) -> Result<()> {
    node.ensure_map(MapSpec::new(MAP, KeyCodec::Utf8, ValueCodec::Bytes)).await?;
    for (key, chunk) in keys(app, version).into_iter().zip(content.chunks(CHUNK_BYTES)) {
        let entries = vec![(key, Value::bytes(chunk.to_vec()))];
        execute(node, Op::PutMany { map: MAP.to_owned(), entries }).await?;
    }
    Ok(())
}

pub(super) async fn load(node: &Node, app: &str, version: &Version) -> Result<Vec<u8>> {
    let mut content = Vec::new();
    for key in keys(app, version) {
        match execute(node, Op::Get { map: MAP.to_owned(), key }).await {
            Ok(ReplyBody::Entry(Some(entry))) => content.extend_from_slice(&entry.value.data),
            Err(error) if error.code != Code::NoSuchMap => return Err(error),
            _ => break,
        }
    }
    if sha256(&content) != version.sha256 {
        let what = format!("its file in the map {MAP} has been changed or deleted, and must be deployed again");
        return Err(Error::new(Code::CorruptRow, what));
    }
    Ok(content)
}

pub(crate) async fn delete(node: &Node, app: &str, version: &Version) -> Result<()> {
    for key in keys(app, version) {
        execute(node, Op::Delete { map: MAP.to_owned(), key, condition: Condition::default(), previous: false })
            .await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_have_golden_bytes() {
        let version = Version { deployed_ms: 7, ..describe("a.py".into(), b"abc").unwrap() };
        assert_eq!(
            keys("bank", &version),
            ["bank/ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad/7/0"]
        );
        assert_eq!([262_144, 262_145].map(|bytes| keys("a", &Version { bytes, ..version.clone() }).len()), [1, 2]);
    }

    #[test]
    fn a_name_cannot_leave_its_directory() {
        for name in ["../a.py", "/a.py", "a/b.py", ".py", "a.sh", ""] {
            assert!(check_name(name).is_err(), "{name}");
        }
        check_name("bank-1.0+local-py3-none-any.whl").unwrap();
    }
}
