//! A partition's log entries: a run's marker, or a batch of absolute puts and deletes. They are persisted and sent
//! between peers; golden tests pin the encoding.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use keystead_base::error::{Code, Error, Result};
pub use keystead_base::types::RemovalCause;
use keystead_base::types::RunId;
use keystead_stream::engine::rows::{Writes, id_of};

const VERSION: u8 = 2;
/// Stored logs may have this version, which lacks only [`Change::Remove`].
const WITHOUT_REMOVALS: u8 = 1;
const KIND_MARKER: u8 = 1;
const KIND_BATCH: u8 = 2;

/// A change to a row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Sets the value. The value of a map entry contains its revision.
    Put(Bytes),
    /// Deletes a row that is not a map entry.
    Drop,
    /// Deletes a map entry, with its own revision.
    Remove {
        /// The partition's revision of the removal.
        revision: u64,
        /// The cause of the removal.
        cause: RemovalCause,
    },
}

/// One row's change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowWrite {
    /// The row (see [`super::rows`]).
    pub row: Bytes,
    /// The change.
    pub change: Change,
}

impl RowWrite {
    /// A row's new value.
    pub fn put(row: Bytes, value: Bytes) -> Self {
        RowWrite { row, change: Change::Put(value) }
    }

    /// Deletes a row that is not a map entry.
    pub fn drop(row: Bytes) -> Self {
        RowWrite { row, change: Change::Drop }
    }

    /// Deletes a map entry.
    pub fn remove(row: Bytes, revision: u64, cause: RemovalCause) -> Self {
        RowWrite { row, change: Change::Remove { revision, cause } }
    }

    /// The row's new value; `None` for a deletion.
    pub fn value(&self) -> Option<&Bytes> {
        match &self.change {
            Change::Put(value) => Some(value),
            Change::Drop | Change::Remove { .. } => None,
        }
    }
}

/// Begins a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marker {
    /// The Raft term of the run. A term has at most one leader, so it identifies the leader.
    pub term: u64,
    /// The run.
    pub run: RunId,
}

/// The writes of one executor turn.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    /// The term that it was computed in.
    pub term: u64,
    /// The run that it was computed in.
    pub run: RunId,
    /// Its number within the run, from 1.
    pub number: u64,
    /// The writes, in apply order. A map entry can appear several times, so that watches see each change; any other row
    /// appears once.
    pub writes: Vec<RowWrite>,
}

/// A partition's log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PartitionEntry {
    /// Begins a run.
    Marker(Marker),
    /// Changes rows.
    Batch(Batch),
}

/// Bytes that a write takes in an entry.
pub fn encoded_len(write: &RowWrite) -> usize {
    14 + write.row.len() + write.value().map_or(0, Bytes::len)
}

impl Batch {
    /// Encodes the batch with a pipeline's writes, which are encoded already, in front of its own.
    pub(super) fn encode_after(&self, encoded: &Writes) -> Bytes {
        let size: usize = self.writes.iter().map(encoded_len).sum();
        let mut out = BytesMut::with_capacity(30 + encoded.as_bytes().len() + size);
        out.put_slice(&[VERSION, KIND_BATCH]);
        out.put_u64_le(self.term);
        out.put_u64_le(self.run.0);
        out.put_u64_le(self.number);
        out.put_u32_le(encoded.count() + self.writes.len() as u32);
        out.put_slice(encoded.as_bytes());
        for write in &self.writes {
            out.put_u32_le(write.row.len() as u32);
            out.put_slice(&write.row);
            match &write.change {
                Change::Drop => out.put_u8(0),
                Change::Put(value) => {
                    out.put_u8(1);
                    out.put_u32_le(value.len() as u32);
                    out.put_slice(value);
                }
                Change::Remove { revision, cause } => {
                    out.put_u8(2);
                    out.put_u64_le(*revision);
                    out.put_u8(*cause as u8);
                }
            }
        }
        out.freeze()
    }
}

impl PartitionEntry {
    /// version (1) | kind (1) | term (8) | run (8), then for a batch: number (8) | count (4) |
    /// per write: row length (4) | row | then 0 for a row dropped; 1 | value length (4) | value; or
    /// 2 | revision (8) | cause (1) for an entry removed. Little-endian.
    pub fn encode(&self) -> Bytes {
        match self {
            PartitionEntry::Marker(marker) => {
                let mut out = BytesMut::with_capacity(18);
                out.put_slice(&[VERSION, KIND_MARKER]);
                out.put_u64_le(marker.term);
                out.put_u64_le(marker.run.0);
                out.freeze()
            }
            PartitionEntry::Batch(batch) => batch.encode_after(&Writes::default()),
        }
    }

    /// Reads what [`PartitionEntry::encode`] wrote, without copying rows and values.
    ///
    /// # Errors
    /// `UnknownFormat` for a version or kind that is not known, `CorruptLog` for bytes that end early.
    pub fn decode(bytes: &Bytes) -> Result<Self> {
        PartitionEntry::decode_after(bytes, |_| false).map(|(_, entry)| entry)
    }

    /// As [`PartitionEntry::decode`], but the writes of pipelines at the start of a batch stay encoded.
    pub(crate) fn decode_to_apply(bytes: &Bytes) -> Result<(Steps<'_>, Self)> {
        PartitionEntry::decode_after(bytes, |row| id_of(row).is_some())
    }

    fn decode_after(bytes: &Bytes, stays: impl Fn(&[u8]) -> bool) -> Result<(Steps<'_>, Self)> {
        let mut input = bytes.clone();
        let short = || Error::new(Code::CorruptLog, format!("a partition entry of {} bytes is truncated", bytes.len()));
        let unknown = || Error::new(Code::UnknownFormat, "a partition entry holds a change of an unknown kind");
        let version = input.try_get_u8().map_err(|_| short())?;
        let kind = input.try_get_u8().map_err(|_| short())?;
        if version != VERSION && version != WITHOUT_REMOVALS {
            return Err(Error::new(Code::UnknownFormat, format!("a partition entry has format version {version}")));
        }
        let term = input.try_get_u64_le().map_err(|_| short())?;
        let run = RunId(input.try_get_u64_le().map_err(|_| short())?);
        match kind {
            KIND_MARKER => Ok((Steps::default(), PartitionEntry::Marker(Marker { term, run }))),
            KIND_BATCH => {
                let number = input.try_get_u64_le().map_err(|_| short())?;
                let count = input.try_get_u32_le().map_err(|_| short())?;
                let all = Steps { encoded: &bytes[bytes.len() - input.len()..], count };
                let (mut rest, mut ahead) = (all.clone(), all.clone());
                while ahead.next().is_some_and(|(row, _)| stays(row)) {
                    rest = ahead.clone();
                }
                input.advance(input.len() - rest.encoded.len());
                let (steps, count) = (Steps { count: count - rest.count, ..all }, rest.count);
                let mut writes = Vec::with_capacity((count as usize).min(bytes.len() / 5));
                for _ in 0..count {
                    let row = take(&mut input).ok_or_else(short)?;
                    let change = match input.try_get_u8().map_err(|_| short())? {
                        0 => Change::Drop,
                        1 => Change::Put(take(&mut input).ok_or_else(short)?),
                        2 if version == VERSION => {
                            let revision = input.try_get_u64_le().map_err(|_| short())?;
                            let cause = RemovalCause::from_number(input.try_get_u8().map_err(|_| short())?);
                            Change::Remove { revision, cause: cause.ok_or_else(unknown)? }
                        }
                        _ => return Err(unknown()),
                    };
                    writes.push(RowWrite { row, change });
                }
                Ok((steps, PartitionEntry::Batch(Batch { term, run, number, writes })))
            }
            other => Err(Error::new(Code::UnknownFormat, format!("a partition entry is of kind {other}"))),
        }
    }
}

/// Encoded puts and drops, as (row, value). They end before any other or damaged write.
#[derive(Clone, Default)]
pub(crate) struct Steps<'a> {
    encoded: &'a [u8],
    pub(crate) count: u32,
}

impl<'a> Iterator for Steps<'a> {
    type Item = (&'a [u8], Option<&'a [u8]>);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let take = |input: &mut &'a [u8]| {
            let length = input.try_get_u32_le().ok()?;
            input.split_off(..length as usize)
        };
        self.count = self.count.checked_sub(1)?;
        match (take(&mut self.encoded)?, self.encoded.split_off_first()?) {
            (row, 0) => Some((row, None)),
            (row, 1) => Some((row, Some(take(&mut self.encoded)?))),
            _ => None,
        }
    }
}

fn take(input: &mut Bytes) -> Option<Bytes> {
    let length = input.try_get_u32_le().ok()? as usize;
    (length <= input.len()).then(|| input.split_to(length))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn batch() -> PartitionEntry {
        PartitionEntry::Batch(Batch {
            term: 1,
            run: RunId(2),
            number: 3,
            writes: vec![
                RowWrite::put(Bytes::from_static(b"r"), Bytes::from_static(b"vv")),
                RowWrite::drop(Bytes::from_static(b"d")),
            ],
        })
    }

    fn removals() -> PartitionEntry {
        let write = RowWrite::remove(Bytes::from_static(b"e"), 258, RemovalCause::Evicted);
        PartitionEntry::Batch(Batch { term: 1, run: RunId(2), number: 3, writes: vec![write] })
    }

    #[test]
    fn entries_have_golden_bytes() {
        let marker = PartitionEntry::Marker(Marker { term: 5, run: RunId(6) });
        assert_eq!(&marker.encode()[..], b"\x02\x01\x05\0\0\0\0\0\0\0\x06\0\0\0\0\0\0\0");
        let expected: &[u8] = b"\x02\x02\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\x02\0\0\0\
            \x01\0\0\0r\x01\x02\0\0\0vv\x01\0\0\0d\0";
        assert_eq!(&batch().encode()[..], expected);
        assert_eq!(PartitionEntry::decode(&marker.encode()), Ok(marker));
        assert_eq!(PartitionEntry::decode(&batch().encode()), Ok(batch()));
        let expected: &[u8] = b"\x02\x02\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\x01\0\0\0\
            \x01\0\0\0e\x02\x02\x01\0\0\0\0\0\0\x02";
        assert_eq!(&removals().encode()[..], expected);
        assert_eq!(PartitionEntry::decode(&removals().encode()), Ok(removals()));
    }

    #[test]
    fn the_writes_of_a_pipeline_are_encoded_like_any_other() {
        let mut encoded = Writes::default();
        encoded.put(b"r", b"vv");
        encoded.delete(b"d");
        let empty = Batch { term: 1, run: RunId(2), number: 3, writes: Vec::new() };
        assert_eq!(empty.encode_after(&encoded), batch().encode());
    }

    #[test]
    fn entries_of_version_1_are_read() {
        for entry in [PartitionEntry::Marker(Marker { term: 5, run: RunId(6) }), batch()] {
            let mut bytes = entry.encode().to_vec();
            bytes[0] = 1;
            assert_eq!(PartitionEntry::decode(&bytes.into()), Ok(entry));
        }
    }

    #[test]
    fn a_removal_in_a_batch_of_version_1_is_refused() {
        let mut bytes = removals().encode().to_vec();
        bytes[0] = 1;
        assert_eq!(PartitionEntry::decode(&bytes.into()).expect_err("unknown").code, Code::UnknownFormat);
    }

    #[test]
    fn every_cut_is_noticed() {
        for whole in [batch().encode(), removals().encode()] {
            for length in 0..whole.len() {
                assert!(PartitionEntry::decode(&whole.slice(..length)).is_err(), "cut at {length}");
            }
        }
    }

    proptest! {
        #[test]
        fn batches_round_trip(term: u64, run: u64, number: u64, writes: Vec<(Vec<u8>, Result<Vec<u8>, Option<u64>>)>) {
            let writes = writes.into_iter().map(|(row, change)| match change {
                Ok(value) => RowWrite::put(row.into(), value.into()),
                Err(None) => RowWrite::drop(row.into()),
                Err(Some(revision)) => RowWrite::remove(row.into(), revision, RemovalCause::Expired),
            });
            let entry = PartitionEntry::Batch(Batch { term, run: RunId(run), number, writes: writes.collect() });
            prop_assert_eq!(PartitionEntry::decode(&entry.encode()).expect("decodes"), entry);
        }

        #[test]
        fn garbage_never_panics(bytes: Vec<u8>) {
            let _ = PartitionEntry::decode(&Bytes::from(bytes));
        }
    }
}
