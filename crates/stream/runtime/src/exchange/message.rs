//! What the peers of a pipeline send each other, and its encoding.
//!
//! A frame is: version (1) | launch | the sending peer's epoch | the count of shards, or 0 if they have never been
//! split | messages. Each message is a tag and numbers. All numbers are varints.

use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use keystead_stream::Timestamp;
use keystead_stream::engine::varint::{put, put_bytes, put_signed, take, take_bytes, take_signed};

const VERSION: u8 = 1;
const CHUNK: u8 = 1;
const ACK: u8 = 2;
const REPORT: u8 = 3;

/// Records of one channel. Without records it is a probe, which asks whether everything up to `after` has arrived.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Chunk {
    pub edge: usize,
    /// The split, or the sending stage's shard.
    pub sender: u32,
    pub receiver: u32,
    /// The end of the channel's previous chunk; 0 if the sender knows that all earlier records are committed.
    pub after: u64,
    /// The position after the last record.
    pub end: u64,
    pub count: u32,
    pub records: Bytes,
}

/// The receiver has committed every record of the channel below `next`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ack {
    pub edge: usize,
    pub sender: u32,
    pub receiver: u32,
    pub next: u64,
    /// It has seen a gap, and wants the unacknowledged chunks again.
    pub resend: bool,
}

/// What one shard promises. It also tells the other peers where the shard runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Report {
    pub shard: u32,
    pub term: u64,
    /// Differs for each start of the shard's instance.
    pub start: u64,
    /// Its input has ended, and all of its output has been delivered.
    pub done: bool,
    /// A bit for each node whose output from before a split has not been delivered.
    pub older: u64,
    /// By node.
    pub nodes: Vec<Promise>,
}

/// What one shard says about one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Promise {
    /// Every record that the node has yet to deliver from this shard is late, or not older than this.
    pub watermark: Timestamp,
    /// The least watermark of its open splits that are not idle; `MAX` without one. Idle splits follow it.
    pub least_active: Timestamp,
    /// The greatest watermark of its open splits; `MIN` without one.
    pub greatest: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Message {
    Chunk(Chunk),
    Ack(Ack),
    Report(Report),
}

impl Message {
    /// About how many bytes it takes in a frame.
    pub(super) fn size(&self) -> usize {
        match self {
            Message::Chunk(chunk) => 32 + chunk.records.len(),
            Message::Ack(_) => 16,
            Message::Report(report) => 16 + 30 * report.nodes.len(),
        }
    }

    fn encode(&self, out: &mut Vec<u8>) {
        let mut head = |tag: u8, numbers: &[u64]| {
            out.push(tag);
            numbers.iter().for_each(|number| put(out, *number));
        };
        match self {
            Message::Chunk(Chunk { edge, sender, receiver, after, end, count, records }) => {
                head(CHUNK, &[*edge as u64, (*sender).into(), (*receiver).into(), *after, *end, (*count).into()]);
                put_bytes(out, records);
            }
            Message::Ack(Ack { edge, sender, receiver, next, resend }) => {
                head(ACK, &[*edge as u64, (*sender).into(), (*receiver).into(), *next, (*resend).into()]);
            }
            Message::Report(Report { shard, term, start, done, older, nodes }) => {
                head(REPORT, &[*older, (*shard).into(), *term, *start, (*done).into(), nodes.len() as u64]);
                let times = nodes.iter().flat_map(|node| [node.watermark, node.least_active, node.greatest]);
                times.for_each(|time| put_signed(out, time.0));
            }
        }
    }

    fn decode(frame: &Bytes, rest: &mut &[u8]) -> Option<Message> {
        let small = |rest: &mut &[u8]| u32::try_from(take(rest)?).ok();
        Some(match *rest.split_off_first()? {
            CHUNK => Message::Chunk(Chunk {
                edge: small(rest)? as usize,
                sender: small(rest)?,
                receiver: small(rest)?,
                after: take(rest)?,
                end: take(rest)?,
                count: small(rest)?,
                records: frame.slice_ref(take_bytes(rest)?),
            }),
            ACK => Message::Ack(Ack {
                edge: small(rest)? as usize,
                sender: small(rest)?,
                receiver: small(rest)?,
                next: take(rest)?,
                resend: take(rest)? == 1,
            }),
            REPORT => {
                let older = take(rest)?;
                let (shard, term, start, done) = (small(rest)?, take(rest)?, take(rest)?, take(rest)? == 1);
                let count = small(rest)?;
                let mut time = || take_signed(rest).map(Timestamp);
                let promise = |_| Some(Promise { watermark: time()?, least_active: time()?, greatest: time()? });
                let nodes = (0..count).map(promise).collect::<Option<_>>()?;
                Message::Report(Report { shard, term, start, done, older, nodes })
            }
            _ => return None,
        })
    }
}

/// What a frame's messages belong to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Generation {
    pub launch: u64,
    /// The count of its shards, if they have been split.
    pub shards: Option<u32>,
}

pub(super) fn encode_frame(Generation { launch, shards }: Generation, epoch: u64, messages: &[Message]) -> Bytes {
    let mut out = Vec::with_capacity(24 + messages.iter().map(Message::size).sum::<usize>());
    out.push(VERSION);
    for number in [launch, epoch, shards.unwrap_or(0).into()] {
        put(&mut out, number);
    }
    messages.iter().for_each(|message| message.encode(&mut out));
    out.into()
}

/// A frame's generation, epoch and messages. Records are not copied.
pub(crate) fn decode_frame(frame: &Bytes) -> Result<(Generation, u64, Vec<Message>)> {
    let decode = || {
        let mut rest = frame.strip_prefix(&[VERSION])?;
        let (launch, epoch) = (take(&mut rest)?, take(&mut rest)?);
        let shards = Some(u32::try_from(take(&mut rest)?).ok()?).filter(|shards| *shards > 0);
        let mut messages = Vec::new();
        while !rest.is_empty() {
            messages.push(Message::decode(frame, &mut rest)?);
        }
        Some((Generation { launch, shards }, epoch, messages))
    };
    decode().ok_or_else(|| Error::new(Code::ProtocolMismatch, "a pipeline's frame cannot be decoded"))
}
