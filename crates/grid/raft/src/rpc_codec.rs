//! Wire format of Raft messages. Each request starts with a format version and the target replica id. Replica ids are
//! never reused, so a message for a replica that this node no longer has is rejected, not misdelivered.
//!
//! Appends have a custom encoding because they carry the payloads on the hot path. All other messages are small and use
//! MessagePack with field names. Integers are little-endian.

use super::types::{Entry, EntryPayload, LeaderId, LogId, LogPayload, SnapshotMeta, TypeConfig, Vote};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::ReplicaId;
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use openraft::vote::RaftLeaderId;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::time::Duration;

const VERSION: u8 = 1;
/// Bytes reserved for a chunk's trailing header, excluding the metadata.
const PART_TAIL: usize = 64;
/// Encoded size of an entry, excluding its payload.
const ENTRY_HEAD: usize = 8 + 8 + 1 + 4;

fn damaged(what: &str) -> Error {
    Error::new(Code::ProtocolMismatch, format!("a Raft message is damaged: {what}"))
}

/// Reads a message sequentially, with bounds checks.
struct Reader(Bytes);

impl Reader {
    /// Opens a request and returns its target replica.
    fn request(bytes: Bytes) -> Result<(ReplicaId, Reader)> {
        let mut reader = Reader::answer(bytes)?;
        Ok((reader.u64()?, reader))
    }

    fn answer(bytes: Bytes) -> Result<Reader> {
        let mut reader = Reader(bytes);
        match reader.u8()? {
            VERSION => Ok(reader),
            other => Err(damaged(&format!("format version {other}"))),
        }
    }

    fn take(&mut self, length: usize) -> Result<Bytes> {
        if self.0.len() < length {
            return Err(damaged("it is too short"));
        }
        Ok(self.0.split_to(length))
    }

    fn u8(&mut self) -> Result<u8> {
        Ok(self.take(1)?.get_u8())
    }

    fn u32(&mut self) -> Result<u32> {
        Ok(self.take(4)?.get_u32_le())
    }

    fn u64(&mut self) -> Result<u64> {
        Ok(self.take(8)?.get_u64_le())
    }

    fn flag(&mut self) -> Result<bool> {
        match self.u8()? {
            0 => Ok(false),
            1 => Ok(true),
            other => Err(damaged(&format!("flag {other}"))),
        }
    }

    fn vote(&mut self) -> Result<Vote> {
        let (term, voted_for) = (self.u64()?, self.u64()?);
        Ok(Vote { leader_id: LeaderId { term, voted_for }, committed: self.flag()? })
    }

    /// Milliseconds; 0 stands for none.
    fn promise(&mut self) -> Result<Option<Duration>> {
        let ms = self.take(2)?.get_u16_le();
        Ok((ms > 0).then(|| Duration::from_millis(ms.into())))
    }

    fn log_id(&mut self) -> Result<LogId> {
        let (term, index) = (self.u64()?, self.u64()?);
        Ok(log_id(term, index))
    }

    fn optional_log_id(&mut self) -> Result<Option<LogId>> {
        if self.flag()? { self.log_id().map(Some) } else { Ok(None) }
    }

    fn block(&mut self) -> Result<Bytes> {
        let length = self.u32()? as usize;
        self.take(length)
    }

    fn entry(&mut self) -> Result<Entry> {
        let log_id = self.log_id()?;
        let kind = self.u8()?;
        let body = self.block()?;
        let payload = match kind {
            0 => EntryPayload::Blank,
            1 => EntryPayload::Normal(LogPayload(body)),
            2 => EntryPayload::Membership(from_msgpack(&body)?),
            other => return Err(damaged(&format!("entry kind {other}"))),
        };
        Ok(Entry { log_id, payload })
    }

    fn end(self) -> Result<()> {
        if self.0.is_empty() { Ok(()) } else { Err(damaged("it is too long")) }
    }
}

/// The log id of an entry; a term has one leader, so the term names it.
pub(super) fn log_id(term: u64, index: u64) -> LogId {
    LogId { leader_id: LeaderId { term, voted_for: 0 }.to_committed(), index }
}

fn put_head(to: &mut BytesMut, target: ReplicaId) {
    to.put_u8(VERSION);
    to.put_u64_le(target);
}

fn put_vote(to: &mut BytesMut, vote: &Vote) {
    to.put_u64_le(vote.leader_id.term);
    to.put_u64_le(vote.leader_id.voted_for);
    to.put_u8(u8::from(vote.committed));
}

fn put_log_id(to: &mut BytesMut, log_id: &LogId) {
    to.put_u64_le(log_id.leader_id.term);
    to.put_u64_le(log_id.index);
}

fn put_optional_log_id(to: &mut BytesMut, log_id: Option<&LogId>) {
    to.put_u8(u8::from(log_id.is_some()));
    if let Some(log_id) = log_id {
        put_log_id(to, log_id);
    }
}

fn put_block(to: &mut BytesMut, block: &[u8]) -> Result<()> {
    let length = u32::try_from(block.len()).map_err(|_| Error::new(Code::TooLarge, "an entry of over 4 GiB"))?;
    to.put_u32_le(length);
    to.put_slice(block);
    Ok(())
}

fn put_entry(to: &mut BytesMut, entry: &Entry) -> Result<()> {
    put_log_id(to, &entry.log_id);
    match &entry.payload {
        EntryPayload::Blank => {
            to.put_u8(0);
            put_block(to, &[])
        }
        EntryPayload::Normal(payload) => {
            to.put_u8(1);
            put_block(to, &payload.0)
        }
        EntryPayload::Membership(membership) => {
            to.put_u8(2);
            put_block(to, &to_msgpack(membership)?)
        }
    }
}

/// How many entries fit into `max_bytes`; at least one unless `entries` is empty.
pub(super) fn fitting(entries: &[Entry], max_bytes: usize) -> usize {
    let mut bytes = 0;
    let fit = entries.iter().take_while(|entry| {
        bytes += entry_bytes(entry);
        bytes <= max_bytes
    });
    fit.count().max(1).min(entries.len())
}

fn entry_bytes(entry: &Entry) -> usize {
    ENTRY_HEAD
        + match &entry.payload {
            EntryPayload::Normal(payload) => payload.0.len(),
            // An estimate suffices: memberships are small.
            EntryPayload::Blank | EntryPayload::Membership(_) => 64,
        }
}

/// Encodes an append of the first `count` of its entries.
pub(super) fn encode_append(
    target: ReplicaId,
    request: &AppendEntriesRequest<TypeConfig>,
    count: usize,
    promise: Option<Duration>,
) -> Result<Bytes> {
    let entries = &request.entries[..count.min(request.entries.len())];
    let mut to = BytesMut::with_capacity(80 + entries.iter().map(entry_bytes).sum::<usize>());
    put_head(&mut to, target);
    put_vote(&mut to, &request.vote);
    let promise_ms = promise.unwrap_or_default().as_millis();
    to.put_u16_le(u16::try_from(promise_ms).map_err(|_| Error::internal("a promise of over a minute"))?);
    put_optional_log_id(&mut to, request.prev_log_id.as_ref());
    put_optional_log_id(&mut to, request.leader_commit.as_ref());
    to.put_u32_le(u32::try_from(entries.len()).map_err(|_| Error::internal("over 4 G entries in an append"))?);
    for entry in entries {
        put_entry(&mut to, entry)?;
    }
    Ok(to.freeze())
}

/// The promise that an append asks for, if it names one, without decoding the rest.
pub(super) fn promise_of_append(bytes: Bytes) -> Result<Option<Duration>> {
    let (_, mut reader) = Reader::request(bytes)?;
    reader.vote()?;
    reader.promise()
}

/// Decodes an append.
pub(super) fn decode_append(bytes: Bytes) -> Result<(ReplicaId, AppendEntriesRequest<TypeConfig>)> {
    let (target, mut reader) = Reader::request(bytes)?;
    let vote = reader.vote()?;
    reader.promise()?;
    let prev_log_id = reader.optional_log_id()?;
    let leader_commit = reader.optional_log_id()?;
    let count = reader.u32()? as usize;
    // The count may be corrupt, so bound the allocation by the remaining bytes.
    let mut entries = Vec::with_capacity(count.min(reader.0.len() / ENTRY_HEAD));
    for _ in 0..count {
        entries.push(reader.entry()?);
    }
    reader.end()?;
    Ok((target, AppendEntriesRequest { vote, prev_log_id, entries, leader_commit }))
}

/// The sender's vote, without decoding the rest of the append.
pub(super) fn vote_of_append(bytes: Bytes) -> Result<Vote> {
    Reader::request(bytes)?.1.vote()
}

/// A follower's response to an append. It leaves out the log ids that the leader knows from its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AppendAnswer {
    /// The follower has all entries of the request.
    Success,
    /// The follower lacks the entry before them.
    Conflict,
    /// The follower has seen a later leader or candidate.
    HigherVote(Vote),
}

impl From<AppendResult<TypeConfig>> for AppendAnswer {
    fn from(result: AppendResult<TypeConfig>) -> Self {
        match result {
            Ok(_) => AppendAnswer::Success,
            Err(AppendError::Conflict { .. }) => AppendAnswer::Conflict,
            Err(AppendError::HigherVote(vote)) => AppendAnswer::HigherVote(vote),
        }
    }
}

impl AppendAnswer {
    /// The result of a request that sent these entries after `previous`.
    pub(super) fn into_result(self, previous: Option<LogId>, sent: &[Entry]) -> Result<AppendResult<TypeConfig>> {
        match self {
            AppendAnswer::Success => Ok(Ok(sent.last().map(|entry| entry.log_id).or(previous))),
            AppendAnswer::Conflict => {
                let log_id = previous.ok_or_else(|| damaged("a conflict before the first entry"))?;
                Ok(Err(AppendError::Conflict { log_id, hint: None }))
            }
            AppendAnswer::HigherVote(vote) => Ok(Err(AppendError::HigherVote(vote))),
        }
    }
}

/// Encodes an append response.
pub(super) fn encode_append_answer(answer: &AppendAnswer) -> Bytes {
    let mut to = BytesMut::with_capacity(32);
    to.put_u8(VERSION);
    match answer {
        AppendAnswer::Success => to.put_u8(0),
        AppendAnswer::Conflict => to.put_u8(2),
        AppendAnswer::HigherVote(vote) => {
            to.put_u8(3);
            put_vote(&mut to, vote);
        }
    }
    to.freeze()
}

/// Response kind: success, and the replica's changes are being watched.
const TAKEN_AND_FOLLOWED: u8 = 4;

/// Marks an encoded append response as coming from a watched replica. Only a success response can carry the mark.
pub(super) fn followed_answer(answer: Bytes) -> Bytes {
    match &answer[..] {
        [VERSION, 0] => Bytes::from_static(&[VERSION, TAKEN_AND_FOLLOWED]),
        _ => answer,
    }
}

/// Decodes an append response, and whether the replica's changes are being watched.
pub(super) fn decode_append_answer(bytes: Bytes) -> Result<(AppendAnswer, bool)> {
    let mut reader = Reader::answer(bytes)?;
    let kind = reader.u8()?;
    let answer = match kind {
        0 | TAKEN_AND_FOLLOWED => AppendAnswer::Success,
        2 => AppendAnswer::Conflict,
        3 => AppendAnswer::HigherVote(reader.vote()?),
        other => return Err(damaged(&format!("answer {other}"))),
    };
    reader.end()?;
    Ok((answer, kind == TAKEN_AND_FOLLOWED))
}

/// One chunk of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SnapshotPart {
    /// Distinguishes successive transfers of one sender.
    pub(super) transfer: u64,
    /// The sender's vote.
    pub(super) vote: Vote,
    /// The chunk's number, from 0; in the final message, the number of chunks.
    pub(super) sequence: u32,
    /// Present in chunk 0 only.
    pub(super) meta: Option<SnapshotMeta>,
    /// The body's CRC-32, computed by the sender.
    pub(super) crc: u32,
    /// Rows; in the last message, the trailer.
    pub(super) body: Bytes,
}

/// Encodes a chunk or the final message. The rows come first, followed by the header and its length, so that the rows
/// need not be copied.
pub(super) fn encode_part(target: ReplicaId, part: SnapshotPart) -> Result<Bytes> {
    let SnapshotPart { transfer, vote, sequence, meta, crc, body } = part;
    let meta = meta.as_ref().map(to_msgpack).transpose()?.unwrap_or_default();
    let body_length = body.len();
    // Does not copy if the buffer is uniquely owned.
    let mut to = BytesMut::from(body);
    to.reserve(PART_TAIL + meta.len());
    to.put_u8(VERSION);
    to.put_u64_le(target);
    to.put_u64_le(transfer);
    put_vote(&mut to, &vote);
    to.put_u32_le(sequence);
    put_block(&mut to, &meta)?;
    to.put_u32_le(crc);
    to.put_u32_le((to.len() - body_length) as u32);
    Ok(to.freeze())
}

/// Decodes a chunk or the final message.
pub(super) fn decode_part(bytes: Bytes) -> Result<(ReplicaId, SnapshotPart)> {
    let mut body = bytes;
    let mut cut = |length: usize| {
        let at = body.len().checked_sub(length).ok_or_else(|| damaged("it is too short"))?;
        Ok::<_, Error>(body.split_off(at))
    };
    let length = cut(4)?.get_u32_le() as usize;
    let mut reader = Reader::answer(cut(length)?)?;
    let target = reader.u64()?;
    let (transfer, vote, sequence) = (reader.u64()?, reader.vote()?, reader.u32()?);
    let meta = reader.block()?;
    let meta = if meta.is_empty() { None } else { Some(from_msgpack(&meta)?) };
    let crc = reader.u32()?;
    reader.end()?;
    Ok((target, SnapshotPart { transfer, vote, sequence, meta, crc, body }))
}

/// The response to a chunk: the receiver's vote, as a map that may have one more field.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ChunkAnswer {
    leader_id: LeaderId,
    committed: bool,
    /// See `Machine::takes_files_from`. Only for the first chunk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) files_from: Option<u64>,
}

impl ChunkAnswer {
    pub(super) fn vote(&self) -> Vote {
        Vote { leader_id: self.leader_id, committed: self.committed }
    }
}

/// Adds the receiver's wish for files to an encoded response.
pub(super) fn asking_for_files(answer: Bytes, least_rows: u64) -> Result<Bytes> {
    encode_answer(&ChunkAnswer { files_from: Some(least_rows), ..decode_answer(answer)? })
}

/// Encodes a small request.
pub(super) fn encode_request<T: Serialize>(target: ReplicaId, request: &T) -> Result<Bytes> {
    let mut to = BytesMut::new();
    put_head(&mut to, target);
    to.put_slice(&to_msgpack(request)?);
    Ok(to.freeze())
}

/// Decodes a small request.
pub(super) fn decode_request<T: DeserializeOwned>(bytes: Bytes) -> Result<(ReplicaId, T)> {
    let (target, reader) = Reader::request(bytes)?;
    Ok((target, from_msgpack(&reader.0)?))
}

/// Encodes a small response.
pub(super) fn encode_answer<T: Serialize>(answer: &T) -> Result<Bytes> {
    let mut to = vec![VERSION];
    to.append(&mut to_msgpack(answer)?);
    Ok(to.into())
}

/// Decodes a small response.
pub(super) fn decode_answer<T: DeserializeOwned>(bytes: Bytes) -> Result<T> {
    from_msgpack(&Reader::answer(bytes)?.0)
}

fn to_msgpack<T: Serialize>(value: &T) -> Result<Vec<u8>> {
    rmp_serde::to_vec_named(value).map_err(|error| Error::internal(format!("a Raft message is not encodable: {error}")))
}

fn from_msgpack<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    keystead_base::types::msgpack::from_slice(bytes).map_err(|error| damaged(&error.to_string()))
}

#[cfg(test)]
mod tests;
