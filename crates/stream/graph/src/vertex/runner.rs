//! Runs a vertex program on a block: delivers the messages, computes the vertices, and sends along the edges.
//!
//! A body has the messages of [`mail`] after their length, and then for each message along an edge the rise of its
//! target's position and its value.

use super::adjacency::Adjacency;
use super::{Shared, Vertex, VertexProgram};
use crate::blocks::{self, Block, File, Flow, Message, Program, Store};
use crate::codec::{self, Encoder, Reader, damaged, put};
use crate::mail::{self, Messages, Outbox};
use crate::topology::{self, Entry, FIRST_FREE, PAGE, READY, Shape};
use crate::total::{self, Limit};
use foldhash::HashMap;
use keystead_stream::engine::contain;
use keystead_stream::{Data, Error, Key, Result};
use std::marker::PhantomData;

/// By page: each vertex's value after its length.
const VALUES: u8 = FIRST_FREE;
/// The number of vertices, and then the rise of each active one's index.
const ACTIVE: File = File(FIRST_FREE + 1, 0);
/// The watchdog hears of every so many vertices.
const BEAT: usize = 16;

pub(crate) struct Runner<K, E, V, P> {
    program: P,
    shape: Shape,
    limit: Limit,
    /// What a graph without vertices fails with.
    pub if_empty: Option<Error>,
    types: PhantomData<fn(K, E, V)>,
}

impl<K, E, V, P> Runner<K, E, V, P> {
    pub fn new(program: P, shape: Shape, limit: Limit) -> Self {
        Runner { program, shape, limit, if_empty: None, types: PhantomData }
    }
}

fn write_active(block: &mut Block<'_>, is_active: &[bool]) {
    let (mut file, mut last) = (Vec::new(), 0);
    put(&mut file, is_active.len() as u64);
    for at in (0..is_active.len()).filter(|at| is_active[*at]) {
        put(&mut file, (at - std::mem::replace(&mut last, at)) as u64);
    }
    block.write(ACTIVE, file);
}

fn read_active(store: Store<'_>) -> Result<Vec<bool>> {
    let file = store.read(ACTIVE)?;
    let mut reader = Reader(&file);
    let (mut is_active, mut at) = (vec![false; reader.index()?], 0);
    while reader.has_more() {
        at += reader.index()?;
        *is_active.get_mut(at).ok_or_else(damaged)? = true;
    }
    Ok(is_active)
}

impl<K: Key + Data, E: Data, V: Data, P: VertexProgram<K, E, V>> Program for Runner<K, E, V, P> {
    fn superstep(&self, block: &mut Block<'_>) -> Result<Flow> {
        let inbox = block.inbox()?;
        match block.superstep.checked_sub(READY) {
            Some(superstep) => return self.run(block, superstep, &inbox),
            None if block.superstep == 0 => topology::load(block, self.shape, mail::repeated::<K>)?,
            None => {
                let vertices = topology::link(block, &inbox, |_, _, _, _| {})?;
                write_active(block, &vec![true; vertices]);
                block.summarize(&(vertices > 0, (vertices as u64, P::Total::default())))?;
            }
        }
        Ok(Flow::Continue)
    }
}

impl<K: Key + Data, E: Data, V: Data, P: VertexProgram<K, E, V>> Runner<K, E, V, P> {
    fn run(&self, block: &mut Block<'_>, superstep: u32, inbox: &[Message]) -> Result<Flow> {
        let (has_work, (vertices, previous)) = total::merged::<(u64, P::Total)>(inbox)?;
        if let Some(error) = self.if_empty.as_ref().filter(|_| vertices == 0) {
            return Err(error.clone());
        } else if self.limit.ends(superstep, !has_work || superstep > 0 && self.program.has_converged(&previous))? {
            return self.finish(block);
        }
        let mut is_active = read_active(block.store)?;
        let messages = self.deliver(block.store, inbox, is_active.len())?;
        let combine = |into: &mut P::Message, other| self.program.combine(into, other);
        let mut shared = Shared {
            superstep,
            vertices,
            previous,
            added: P::Total::default(),
            spread: Vec::from_iter(is_active.iter().map(|_| Messages::new())),
            outbox: Outbox::new(&combine),
            adjacency: Adjacency::new(block.store, block.count, self.shape),
        };
        for (page, (is_active, messages)) in is_active.chunks_mut(PAGE).zip(messages.chunks(PAGE)).enumerate() {
            is_active.iter_mut().zip(messages).for_each(|(is_active, messages)| *is_active |= !messages.is_empty());
            if is_active.contains(&true) {
                self.run_page(block, page, (is_active, messages), &mut shared)?;
            }
        }
        drop(messages);
        let spreads = shared.spread.iter().any(|messages| !messages.is_empty());
        for (receiver, by_key) in shared.outbox.into_bodies(block)?.into_iter().enumerate() {
            let mut body = Vec::new();
            codec::put_bytes(&mut body, &by_key);
            if spreads {
                self.spread(block.store, receiver, &shared.spread, &mut body)?;
            }
            if body != [0] {
                *block.body(receiver) = body;
            }
        }
        write_active(block, &is_active);
        block.count_superstep();
        block.summarize(&(block.has_bodies() || is_active.contains(&true), (is_active.len() as u64, shared.added)))?;
        Ok(Flow::Continue)
    }

    /// The messages of each vertex.
    fn deliver(&self, store: Store<'_>, inbox: &[Message], vertices: usize) -> Result<Vec<Messages<P::Message>>> {
        let (mut messages, mut by_key) = (Vec::from_iter((0..vertices).map(|_| Messages::new())), Vec::new());
        let mut add = |at: usize, message| -> Result<()> {
            let messages = messages.get_mut(at).ok_or_else(damaged)?;
            mail::add(messages, message, |into, other| self.program.combine(into, other));
            Ok(())
        };
        for (sender, message) in inbox.iter().enumerate().filter(|(_, message)| !message.body.is_empty()) {
            let mut reader = Reader(&message.body);
            by_key.extend(Some(reader.bytes()?).filter(|pairs| !pairs.is_empty()));
            let (positions, mut position) = (topology::positions(store, sender)?, 0);
            while reader.has_more() {
                position += reader.index()?;
                add(*positions.get(position).ok_or_else(damaged)? as usize, reader.value()?)?;
            }
        }
        if !by_key.is_empty() {
            let pages = topology::pages(store)?;
            let index: HashMap<&[u8], usize> = topology::vertices(&pages)?.iter().map(|it| it.key).zip(0..).collect();
            for pair in by_key.into_iter().flat_map(mail::pairs) {
                let (key, message) = pair?;
                let missing = || {
                    Error::failed(format!("a message was sent to {}, which is no vertex", mail::show::<K>(key)))
                        .with_remedy("send only to vertices of the graph")
                };
                add(*index.get(key).ok_or_else(missing)?, codec::value(message)?)?;
            }
        }
        Ok(messages)
    }

    /// The stored value of the next vertex, or its first one.
    fn value(&self, id: &K, entry: &Entry<'_>, stored: &mut Reader<'_>) -> Result<P::Value> {
        if stored.has_more() {
            return codec::value(stored.bytes()?);
        }
        Ok(self.program.init(id, (!entry.data.is_empty()).then(|| codec::value(entry.data)).transpose()?))
    }

    /// Computes the active vertices of a page, and leaves those active that have asked for it.
    fn run_page(
        &self,
        block: &mut Block<'_>,
        page: usize,
        (is_active, messages): (&mut [bool], &[Messages<P::Message>]),
        shared: &mut Shared<'_, K, E, P::Message, P::Total>,
    ) -> Result<()> {
        let (vertices, stored) = (topology::page(block.store, page)?, block.store.read(File(VALUES, page as u32))?);
        let (mut entries, mut values, mut file) = (Vec::new(), Reader(&stored), Vec::with_capacity(stored.len()));
        Entry::read_all(&vertices, &mut entries)?;
        let (encoder, superstep) = (Encoder::<P::Value>::new(), shared.superstep);
        for (at, ((entry, is_active), messages)) in entries.into_iter().zip(is_active).zip(messages).enumerate() {
            if at % BEAT == 0 {
                blocks::beat()?;
            }
            if !*is_active {
                codec::put_bytes(&mut file, values.bytes()?);
                continue;
            }
            let (id, index) = (codec::key(entry.key)?, page * PAGE + at);
            let mut vertex = Vertex { id, index, entry, stays_active: false, shared };
            let computed = contain(|| {
                let mut value = self.value(&vertex.id, &entry, &mut values)?;
                self.program.compute(&mut value, messages, &mut vertex)?;
                codec::put_with(&mut file, |out| encoder.encode(&value, out))
            });
            computed.map_err(|error| mail::at_key::<K>(error, entry.key, superstep))?;
            *is_active = vertex.stays_active;
        }
        if file != stored {
            block.write(File(VALUES, page as u32), file);
        }
        Ok(())
    }

    /// Appends what the vertices send along their edges to one block.
    fn spread(
        &self,
        store: Store<'_>,
        receiver: usize,
        sent: &[Messages<P::Message>],
        body: &mut Vec<u8>,
    ) -> Result<()> {
        let (encoder, mut written) = (Encoder::<P::Message>::new(), 0);
        let mut write = |(position, message): (usize, P::Message)| {
            put(body, (position - std::mem::replace(&mut written, position)) as u64);
            encoder.encode(&message, body)
        };
        let mut open: Option<(usize, P::Message)> = None;
        topology::each_edge(store, (receiver, self.shape), |position, source, value| {
            for message in sent.get(source).ok_or_else(damaged)? {
                let mut message = self.program.along(message, &topology::edge_value(value)?);
                if let Some((_, into)) = open.as_mut().filter(|(own, _)| *own == position) {
                    message = message.and_then(|message| self.program.combine(into, message));
                }
                if let Some(complete) = message.and_then(|message| open.replace((position, message))) {
                    write(complete)?;
                }
            }
            Ok(())
        })?;
        open.map_or(Ok(()), write).and_then(|()| blocks::beat())
    }

    fn finish(&self, block: &mut Block<'_>) -> Result<Flow> {
        let encoder = Encoder::<(K, P::Value)>::new();
        for (page, vertices) in (0..).zip(topology::pages(block.store)?) {
            let (stored, mut entries) = (block.store.read(File(VALUES, page))?, Vec::new());
            let mut values = Reader(&stored);
            Entry::read_all(&vertices, &mut entries)?;
            for entry in entries {
                let id = codec::key(entry.key)?;
                let value = self.value(&id, &entry, &mut values)?;
                block.emit(&encoder, &(id, value))?;
            }
        }
        Ok(Flow::Finish)
    }
}
