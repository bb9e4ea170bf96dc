//! The manifest: the file that names a tree's runs. Replacing it commits a flush or a merge. Numbers are little-endian.
//!
//! ```text
//! manifest = "KSTREE" | version (2) = 1 | live bytes (8) | number of runs (4) | run*, newest first | meta | crc32 (4)
//! run      = number (8) | bytes of its entries (8) | offset (8) and length (4) of its top block
//! ```

use crate::lsm::block::Handle;
use bytes::{Buf, BufMut, Bytes};
use keystead_base::error::{Code, Error, Result};

const MAGIC: &[u8] = b"KSTREE";
const VERSION: u16 = 1;

/// What is known of a run without reading it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RunInfo {
    /// Unique in its directory.
    pub(crate) number: u64,
    pub(crate) entry_bytes: u64,
    pub(crate) top: Handle,
}

impl RunInfo {
    pub(crate) fn file_bytes(&self) -> u64 {
        self.top.offset.saturating_add(self.top.length.into())
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Manifest {
    /// The bytes of entries that a merge of all runs would leave.
    pub(crate) live_bytes: u64,
    pub(crate) runs: Vec<RunInfo>,
    /// The owner's.
    pub(crate) meta: Bytes,
}

impl Manifest {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = MAGIC.to_vec();
        out.put_u16_le(VERSION);
        out.put_u64_le(self.live_bytes);
        out.put_u32_le(self.runs.len() as u32);
        for run in &self.runs {
            out.put_u64_le(run.number);
            out.put_u64_le(run.entry_bytes);
            run.top.put(&mut out);
        }
        out.put_slice(&self.meta);
        out.put_u32_le(crc32fast::hash(&out));
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self> {
        let damaged = || crate::lsm::store::damaged("its manifest has a wrong checksum or length");
        let intact = bytes.split_last_chunk::<4>().filter(|(body, crc)| crc32fast::hash(body).to_le_bytes() == **crc);
        let mut input = intact.and_then(|(body, _)| body.strip_prefix(MAGIC)).ok_or_else(damaged)?;
        match input.try_get_u16_le().map_err(|_| damaged())? {
            VERSION => Manifest::take(input).ok_or_else(damaged),
            other => Err(Error::new(Code::UnknownFormat, format!("a partition on disk has format version {other}"))),
        }
    }

    fn take(mut input: &[u8]) -> Option<Self> {
        let (live_bytes, count) = (input.try_get_u64_le().ok()?, input.try_get_u32_le().ok()?);
        let run = |_| {
            let (number, entry_bytes) = (input.try_get_u64_le().ok()?, input.try_get_u64_le().ok()?);
            Some(RunInfo { number, entry_bytes, top: Handle::take(&mut input)? })
        };
        let runs = (0..count).map(run).collect::<Option<_>>()?;
        Some(Manifest { live_bytes, runs, meta: Bytes::copy_from_slice(input) })
    }
}
