//! Puts batches into a stream, at least once. Kinesis has no transactions and does not recognise repeats, so the writer
//! remembers which records of an unfinished batch were accepted and sends only the others again.

use super::Kinesis;
use super::api::{Api, RETRIES};
use aws_sdk_kinesis::primitives::Blob;
use aws_sdk_kinesis::types::PutRecordsRequestEntry;
use keystead_connectors::blocking;
use keystead_stream::{BatchId, Error, ErrorKind, Result};
use parking_lot::Mutex;
use std::collections::{HashMap, HashSet};
use std::fmt;
use std::sync::OnceLock;
use xxhash_rust::xxh3::xxh3_64;

const MAX_KEY_CHARS: usize = 256;
/// These sizes include the partition keys.
const MAX_RECORD_BYTES: usize = 1 << 20;
const MAX_REQUEST_BYTES: usize = 5 << 20;
const MAX_REQUEST_RECORDS: usize = 500;
/// The length of a partition key that the writer makes up.
const MADE_UP_KEY_BYTES: usize = 16;

/// A record to write.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KinesisRecord {
    /// Its partition key, which picks the shard. Records without one are spread evenly.
    pub key: Option<String>,
    /// Its data.
    pub data: Vec<u8>,
}

impl KinesisRecord {
    /// A record with this partition key and data.
    pub fn new(key: Option<String>, data: Vec<u8>) -> Self {
        KinesisRecord { key, data }
    }

    /// Refuses a key or a size that Kinesis does not take, with an error about one event.
    pub fn check(key: Option<&str>, data_bytes: usize) -> Result<()> {
        let bytes = key.map_or(MADE_UP_KEY_BYTES, str::len) + data_bytes;
        if key.is_some_and(|key| !(1..=MAX_KEY_CHARS).contains(&key.encode_utf16().count())) {
            let cause = format!("a partition key has 1 to {MAX_KEY_CHARS} characters");
            return Err(Error::failed(cause).with_remedy("choose another key, or hash it"));
        } else if bytes > MAX_RECORD_BYTES {
            let cause = format!("a record with its key has {bytes} bytes, and Kinesis takes {MAX_RECORD_BYTES}");
            return Err(Error::new(ErrorKind::TooLarge, cause).with_remedy("shorten or split the event"));
        }
        Ok(())
    }
}

/// A sink's launch, uid and partition.
type Series = (u64, String, u32);

/// Writes the batches of a sink to one stream.
pub struct KinesisWriter {
    stream: Kinesis,
    request_records: usize,
    is_ordered: bool,
    is_fixed: bool,
    api: OnceLock<Result<Api>>,
    /// The number of the batch that was published last, and the positions of its records that were not accepted.
    unsent: Mutex<HashMap<Series, (u64, Vec<usize>)>>,
}

impl KinesisWriter {
    /// Writes to this stream.
    pub fn new(stream: Kinesis) -> Self {
        let (api, unsent) = (OnceLock::new(), Mutex::default());
        KinesisWriter { stream, request_records: MAX_REQUEST_RECORDS, is_ordered: false, is_fixed: false, api, unsent }
    }

    /// Sets the most records in a request, up to the default of 500.
    #[must_use]
    pub fn request_records(self, records: usize) -> Self {
        KinesisWriter { request_records: records.clamp(1, MAX_REQUEST_RECORDS), ..self }
    }

    /// Keeps the order of a partition's records that have the same key. A request then has one record of each key, so
    /// this is slow with few keys.
    #[must_use]
    pub fn ordered(self) -> Self {
        KinesisWriter { is_ordered: true, ..self }
    }

    /// Gives the records without a key the number of their partition as the key.
    #[must_use]
    pub fn fixed_keys(self) -> Self {
        KinesisWriter { is_fixed: true, ..self }
    }

    /// Reports a missing stream or wrong keys before a launch. Blocks.
    pub fn check(&self) -> Result<()> {
        self.api()?.summary().map(drop)
    }

    /// Writes a batch, or what is left of it if this writer has been given it before.
    pub fn publish(&self, id: &BatchId, records: &[KinesisRecord]) -> Result<()> {
        for record in records {
            KinesisRecord::check(record.key.as_deref(), record.data.len()).map_err(|error| {
                Error::new(ErrorKind::Fatal, error.cause()).at(self.to_string()).with_remedy(error.remedy())
            })?;
        }
        let series = (id.launch, id.sink.clone(), id.partition);
        let lock = || self.unsent.lock();
        let known = lock().remove(&series).filter(|(number, _)| *number == id.number);
        let mut unsent = known.map_or_else(|| (0..records.len()).collect(), |(_, unsent)| unsent);
        let outcome = self.send(id, records, &mut unsent);
        lock().insert(series, (id.number, unsent));
        outcome
    }

    fn api(&self) -> Result<&Api> {
        self.api.get_or_init(|| self.stream.connect()).as_ref().map_err(Error::clone)
    }

    fn send(&self, id: &BatchId, records: &[KinesisRecord], unsent: &mut Vec<usize>) -> Result<()> {
        let (api, mut attempt) = (self.api()?, 0);
        while !unsent.is_empty() {
            let (positions, entries) = self.request(id, records, unsent)?;
            let (mut accepted, mut failure) = (HashSet::new(), None);
            for (at, outcome) in positions.into_iter().zip(api.put(&entries)?) {
                match api.not_put(&outcome) {
                    Some(error) => failure = Some(error),
                    None => _ = accepted.insert(at),
                }
            }
            unsent.retain(|at| !accepted.contains(at));
            match failure {
                Some(error) if attempt == RETRIES || error.kind() != ErrorKind::Unavailable => return Err(error),
                Some(_) => {
                    blocking::back_off(attempt);
                    attempt += 1;
                }
                None => attempt = 0,
            }
        }
        Ok(())
    }

    /// The next request, and the position of each of its records.
    fn request(
        &self,
        id: &BatchId,
        records: &[KinesisRecord],
        unsent: &[usize],
    ) -> Result<(Vec<usize>, Vec<PutRecordsRequestEntry>)> {
        let (mut positions, mut entries, mut keys, mut bytes) = (Vec::new(), Vec::new(), HashSet::new(), 0);
        for (at, record) in unsent.iter().filter_map(|at| Some((*at, records.get(*at)?))) {
            let key = match &record.key {
                Some(key) => key.clone(),
                None if self.is_fixed => id.partition.to_string(),
                None => {
                    let BatchId { launch, sink, partition, number, .. } = id;
                    format!("{:016x}", xxh3_64(format!("{launch}:{partition}:{number}:{at}:{sink}").as_bytes()))
                }
            };
            if self.is_ordered && !keys.insert(key.clone()) {
                continue;
            }
            bytes += key.len() + record.data.len();
            if entries.len() == self.request_records || bytes > MAX_REQUEST_BYTES {
                break;
            }
            positions.push(at);
            entries
                .push(PutRecordsRequestEntry::builder().partition_key(key).data(Blob::new(&record.data[..])).build()?);
        }
        Ok((positions, entries))
    }
}

impl fmt::Display for KinesisWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, at least once", self.stream)
    }
}
