//! What a program reads and produces in one superstep of one block.

use super::rows::{self, FILE, Header, INBOX, INPUT, OUTPUT, Rows, sub};
use super::{Flow, MESSAGE};
use crate::codec::{self, Encoder, Reader};
use bytes::Bytes;
use keystead_stream::engine::{Context, Scope};
use keystead_stream::{Data, Error, ErrorKind, Result};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

/// A row of results is written again if a piece emits only some of them.
const OUTPUT_BYTES: usize = 32 << 10;

/// Names bytes that a block keeps between supersteps: a kind that the program chooses, and an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct File(pub u8, pub u32);

/// What one block has sent this one.
pub(crate) struct Message {
    /// The same for all receivers.
    pub summary: Bytes,
    pub body: Bytes,
}

/// One part of a superstep's result. It fits into a step.
pub(super) enum Effect {
    Write(Vec<u8>, Bytes),
    /// To a block: the start of the payload, and its rest.
    Send(usize, Vec<u8>, Bytes),
}

/// A superstep that has been computed.
pub(super) struct Computed {
    pub effects: VecDeque<Effect>,
    /// To be stored after the last effect.
    pub header: Header,
    pub counts: Vec<(&'static str, u64)>,
}

pub(crate) struct Block<'a> {
    pub number: usize,
    /// The number of blocks.
    pub count: usize,
    pub superstep: u32,
    pub store: Store<'a>,
    summary: Vec<u8>,
    bodies: Vec<Vec<u8>>,
    written: BTreeMap<File, Vec<u8>>,
    output: Vec<Vec<u8>>,
    counts: Vec<(&'static str, u64)>,
}

/// The block's files, as the previous superstep has left them.
#[derive(Clone, Copy)]
pub(crate) struct Store<'a> {
    cx: &'a Context<'a>,
    rows: &'a Rows,
    scope: Scope<'a>,
    header: &'a Header,
}

impl Store<'_> {
    /// Empty if there is no such file.
    pub fn read(&self, file: File) -> Result<Bytes> {
        self.header.files.get(&file).map_or(Ok(Bytes::new()), |version| self.joined(&rows::file(file, *version)))
    }

    fn joined(&self, prefix: &[u8]) -> Result<Bytes> {
        Ok(rows::joined(&self.rows.all(self.cx, self.scope, prefix)?))
    }
}

impl<'a> Block<'a> {
    pub(super) fn new(
        (number, count): (usize, usize),
        (cx, rows, scope): (&'a Context<'a>, &'a Rows, Scope<'a>),
        header: &'a Header,
    ) -> Self {
        let (summary, written, output, counts) = Default::default();
        let (store, bodies) = (Store { cx, rows, scope, header }, vec![Vec::new(); count]);
        Block { number, count, superstep: header.superstep, store, summary, bodies, written, output, counts }
    }

    /// The events of an input, in no defined order. Only the first superstep has them.
    pub fn input(&self, input: u8) -> Result<Bytes> {
        self.store.joined(&sub(INPUT, &[input.into()]))
    }

    /// What each block has sent in the previous superstep, from its last attempt.
    pub fn inbox(&self) -> Result<Vec<Message>> {
        let Store { cx, rows, scope, .. } = self.store;
        let prefix = sub(INBOX, &[self.superstep]);
        let (sender, attempt) = (prefix.len() + 4, prefix.len() + 8);
        let (all, mut inbox) = (rows.all(cx, scope, &prefix)?, Vec::with_capacity(self.count));
        for parts in all.chunk_by(|a, b| a.0.get(..sender) == b.0.get(..sender)) {
            let last = parts.chunk_by(|a, b| a.0.get(..attempt) == b.0.get(..attempt)).next_back();
            let bytes = rows::joined(last.unwrap_or_default());
            let mut reader = Reader(&bytes);
            inbox.push(Message { summary: bytes.slice_ref(reader.bytes()?), body: bytes.slice_ref(reader.0) });
        }
        if self.superstep > 0 && inbox.len() != self.count {
            return Err(Error::new(ErrorKind::Fatal, "some blocks have ended the iteration and others have not")
                .with_remedy("let the convergence test depend only on the total, and launch the pipeline again"));
        }
        Ok(inbox)
    }

    /// Replaces a file. An empty one is deleted.
    pub fn write(&mut self, file: File, bytes: Vec<u8>) {
        self.written.insert(file, bytes);
    }

    /// The body of the message to a block.
    pub fn body(&mut self, receiver: usize) -> &mut Vec<u8> {
        &mut self.bodies[receiver]
    }

    pub fn has_bodies(&self) -> bool {
        self.bodies.iter().any(|body| !body.is_empty())
    }

    /// Sets what all blocks get.
    pub fn summarize<T: Data>(&mut self, summary: &T) -> Result<()> {
        self.summary.clear();
        Encoder::new().encode(summary, &mut self.summary)
    }

    /// Adds an event to the stage's output.
    pub fn emit<T: Data>(&mut self, encoder: &Encoder<T>, event: &T) -> Result<()> {
        let mut row = self.output.pop_if(|row| row.len() < OUTPUT_BYTES).unwrap_or_default();
        codec::put_with(&mut row, |out| encoder.encode(event, out))?;
        self.output.push(row);
        Ok(())
    }

    /// Adds to one of the stage's counters.
    pub fn add_to(&mut self, counter: &'static str, amount: u64) {
        self.counts.push((counter, amount));
    }

    /// Counts a superstep of the user's program, once for all blocks.
    pub fn count_superstep(&mut self) {
        self.add_to("supersteps", (self.number == 0).into());
    }

    pub(super) fn into_effects(self, flow: Flow) -> Computed {
        let (superstep, before) = (self.superstep, self.store.header);
        let (attempt, mut effects) = (before.attempts, VecDeque::new());
        let mut header = Header { superstep: superstep + 1, attempts: 0, ..before.clone() };
        let mut garbage = vec![if superstep == 0 { vec![INPUT] } else { sub(INBOX, &[superstep]) }];
        garbage.extend((0..attempt).flat_map(|lost| [FILE, OUTPUT].map(|tag| sub(tag, &[superstep, lost]))));
        if flow == Flow::Finish {
            header.is_finished = true;
            garbage.push(vec![FILE]);
        } else {
            // Each block starts with another receiver, so that no shard gets all messages at once.
            let mut bodies = Vec::from_iter(self.bodies.into_iter().enumerate());
            bodies.rotate_left(self.number);
            for (receiver, body) in bodies {
                let mut message = Vec::with_capacity(8 + self.summary.len() + body.len());
                codec::put_bytes(&mut message, &self.summary);
                message.extend(body);
                effects.extend(rows::parts(message.into()).map(|(part, bytes)| {
                    Effect::Send(receiver, sub(MESSAGE, &[superstep + 1, self.number as u32, attempt, part]), bytes)
                }));
            }
            for (file, bytes) in self.written {
                garbage.extend(header.files.remove(&file).map(|version| rows::file(file, version)));
                if !bytes.is_empty() {
                    header.files.insert(file, (superstep, attempt));
                    let prefix = rows::file(file, (superstep, attempt));
                    let row =
                        |(part, bytes): (u32, _)| Effect::Write([&prefix[..], &part.to_be_bytes()].concat(), bytes);
                    effects.extend(rows::parts(bytes.into()).map(row));
                }
            }
        }
        header.output = (!self.output.is_empty()).then(|| sub(OUTPUT, &[superstep, attempt]).into());
        let row = |(part, bytes): (u32, Vec<u8>)| Effect::Write(sub(OUTPUT, &[superstep, attempt, part]), bytes.into());
        effects.extend((0..).zip(self.output).map(row));
        header.garbage = garbage.into_iter().map(Bytes::from).collect();
        Computed { effects, header, counts: self.counts }
    }
}
