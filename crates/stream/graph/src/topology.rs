//! Builds a block's part of a graph in two supersteps, and reads it.
//!
//! A block keeps the edges that leave its vertices, in one file for each block that they lead to. That file lists the
//! *targets* in a fixed order, each with its sources. The other block knows which of its vertices each position
//! stands for, so a message needs no key, and all messages from a block to a vertex are next to each other.

use crate::blocks::{self, Block, File, Inputs, Message, Store};
use crate::codec::{self, Encoder, Reader, put, put_bytes};
use crate::graph::Edge;
use crate::mail;
use foldhash::HashMap;
use keystead_stream::{Data, Error, Key, Result, Stream};

const EDGE_INPUT: u8 = 0;
const DATA_INPUT: u8 = 1;

/// By page: each vertex's key, outgoing and incoming edges, and encoded data or nothing.
const VERTICES: u8 = 0;
/// By receiver: for each target its number of edges, and for each of those the rise of the source's index and the value.
const EDGES: u8 = 1;
/// By receiver: each target's key and number of edges. It is also the first message.
const TARGETS: u8 = 2;
/// By sender: the index of the vertex at each position.
const POSITIONS: u8 = 3;
/// Programs number their own files from here on.
pub(crate) const FIRST_FREE: u8 = 4;

/// The vertices in one page.
pub(crate) const PAGE: usize = 4_096;
/// The first superstep in which the graph is complete.
pub(crate) const READY: u32 = 2;

/// How a program sees the edges.
#[derive(Clone, Copy, Default)]
pub(crate) struct Shape {
    pub has_values: bool,
    pub is_undirected: bool,
    /// A directed edge is also followed backwards, and is then not parallel to an edge in that direction.
    pub has_reverse: bool,
    pub is_distinct: bool,
    pub drops_loops: bool,
    /// Whether the program reads [`targets`].
    pub keeps_targets: bool,
}

/// An edge arrives as its source, its target, flags (1: the reverse of a directed edge; 2: any reverse) and its value.
pub(crate) fn add_inputs<K: Key + Data, E: Data, V: Data>(
    inputs: &Inputs,
    shape: Shape,
    edges: &Stream<Edge<K, E>>,
    vertices: Option<&Stream<(K, V)>>,
) {
    let add = |edges: &Stream<Edge<K, E>>, is_reverse: bool| {
        let (encoder, is_marked) = (Encoder::<E>::new(), is_reverse && !shape.is_undirected);
        inputs.add(
            (EDGE_INPUT, edges),
            move |edge| if is_reverse { &edge.target } else { &edge.source },
            move |edge, out| {
                codec::put_key(out, if is_reverse { &edge.source } else { &edge.target })?;
                out.push(u8::from(is_marked) | u8::from(is_reverse) << 1);
                if shape.has_values { codec::put_with(out, |out| encoder.encode(&edge.value, out)) } else { Ok(()) }
            },
        );
    };
    add(edges, false);
    if shape.is_undirected || shape.has_reverse {
        add(edges, true);
    }
    vertices.into_iter().for_each(|vertices| inputs.add_pairs(DATA_INPUT, vertices));
}

/// One vertex of a block.
#[derive(Clone, Copy, Default)]
pub(crate) struct Entry<'a> {
    pub key: &'a [u8],
    pub outgoing: u64,
    pub incoming: u64,
    /// Empty without any.
    pub data: &'a [u8],
}

impl<'a> Entry<'a> {
    pub fn read_all(page: &'a [u8], into: &mut Vec<Entry<'a>>) -> Result<()> {
        let mut page = Reader(page);
        while page.has_more() {
            into.push(Entry {
                key: page.bytes()?,
                outgoing: page.number()?,
                incoming: page.number()?,
                data: page.bytes()?,
            });
        }
        Ok(())
    }
}

fn write_vertices(block: &mut Block<'_>, vertices: &[Entry<'_>]) {
    for (at, page) in (0..).zip(vertices.chunks(PAGE)) {
        let mut file = Vec::new();
        for vertex in page {
            put_bytes(&mut file, vertex.key);
            put(&mut file, vertex.outgoing);
            put(&mut file, vertex.incoming);
            put_bytes(&mut file, vertex.data);
        }
        block.write(File(VERTICES, at), file);
    }
}

/// One page of the vertices, for [`Entry::read_all`]. It is empty after the last.
pub(crate) fn page(store: Store<'_>, at: usize) -> Result<bytes::Bytes> {
    store.read(File(VERTICES, at as u32))
}

pub(crate) fn pages(store: Store<'_>) -> Result<Vec<bytes::Bytes>> {
    (0..).map(|at| page(store, at)).take_while(|page| !page.as_ref().is_ok_and(|page| page.is_empty())).collect()
}

/// The vertices of those pages, by their index.
pub(crate) fn vertices(pages: &[bytes::Bytes]) -> Result<Vec<Entry<'_>>> {
    let mut all = Vec::with_capacity(pages.len() * PAGE);
    pages.iter().try_for_each(|page| Entry::read_all(page, &mut all)).map(|()| all)
}

/// The vertices of a block, and the index of each key.
#[derive(Default)]
struct Index<'a> {
    vertices: Vec<Entry<'a>>,
    by_key: HashMap<&'a [u8], u32>,
}

impl<'a> Index<'a> {
    #[inline]
    fn of(&mut self, key: &'a [u8]) -> u32 {
        *self.by_key.entry(key).or_insert_with(|| {
            self.vertices.push(Entry { key, ..Entry::default() });
            self.vertices.len() as u32 - 1
        })
    }
}

/// An edge of the input, to be sorted.
#[derive(Clone, Copy)]
struct Loaded {
    /// Of its target.
    hash: u64,
    source: u32,
    /// Where its target begins in the input.
    offset: u32,
}

/// The target of an edge, its source, whether it is the reverse of a directed edge, and its value.
type Parts<'a> = (&'a [u8], u32, bool, &'a [u8]);

/// Also returns whether the edge is the reverse of any.
#[inline]
fn read_edge<'a>(reader: &mut Reader<'a>, source: u32, shape: Shape) -> Result<(Parts<'a>, bool)> {
    let (target, flags) = (reader.bytes()?, reader.number()?);
    Ok(((target, source, flags & 1 != 0, if shape.has_values { reader.bytes()? } else { &[] }), flags & 2 != 0))
}

/// The first superstep: sorts the input, and sends each block its targets. The result does not depend on the input's
/// order, so neither do sums of floating-point numbers. `repeated` makes the error for a key with data twice.
pub(crate) fn load(block: &mut Block<'_>, shape: Shape, repeated: fn(&[u8], &str) -> Error) -> Result<()> {
    let (input, data) = (block.input(EDGE_INPUT)?, block.input(DATA_INPUT)?);
    if u32::try_from(input.len()).is_err() {
        return Err(Error::failed("one block has more than 4 GiB of edges").with_remedy("use more blocks"));
    }
    let (mut index, mut edges, mut reader) = (Index::default(), Vec::new(), Reader(&input));
    while reader.has_more() {
        let key = reader.bytes()?;
        let (source, offset) = (index.of(key), (input.len() - reader.0.len()) as u32);
        let ((target, ..), is_reverse) = read_edge(&mut reader, source, shape)?;
        if !(shape.drops_loops || shape.is_undirected && is_reverse) || target != key {
            edges.push(Loaded { hash: blocks::hash(target), source, offset });
        }
    }
    for pair in mail::pairs(&data) {
        let (key, data) = pair?;
        let at = index.of(key);
        if !std::mem::replace(&mut index.vertices[at as usize].data, data).is_empty() {
            return Err(repeated(key, "row of vertex data"));
        }
    }
    let mut sorted = Vec::from_iter(index.vertices.into_iter().zip(0..));
    sorted.sort_unstable_by_key(|(vertex, _)| vertex.key);
    let (mut vertices, first_seen): (Vec<Entry<'_>>, Vec<usize>) = sorted.into_iter().unzip();
    let mut renumbered = vec![0; vertices.len()];
    (0..).zip(first_seen).for_each(|(new, old)| renumbered[old] = new);
    edges.iter_mut().for_each(|edge| edge.source = renumbered[edge.source as usize]);
    edges.sort_unstable_by_key(|edge| edge.hash);
    blocks::beat()?;

    let (mut files, mut same_hash, mut kept) = (vec![Vec::new(); block.count], Vec::new(), 0);
    for run in edges.chunk_by(|a, b| a.hash == b.hash) {
        same_hash.clear();
        for edge in run {
            same_hash.push(read_edge(&mut Reader(&input[edge.offset as usize..]), edge.source, shape)?.0);
        }
        same_hash.sort_unstable();
        if shape.is_distinct {
            same_hash.dedup_by_key(|(target, source, is_reverse, _)| (*target, *source, *is_reverse));
        }
        let receiver = blocks::block_of(run[0].hash, block.count);
        for to_target in same_hash.chunk_by(|a, b| a.0 == b.0) {
            put_bytes(block.body(receiver), to_target[0].0);
            put(block.body(receiver), to_target.len() as u64);
            write_edges(&mut files[receiver], to_target, shape);
            to_target.iter().for_each(|(_, source, ..)| vertices[*source as usize].outgoing += 1);
            kept += to_target.len() as u64;
        }
    }
    for (receiver, file) in files.into_iter().enumerate() {
        block.write(File(EDGES, receiver as u32), file);
        if shape.keeps_targets {
            let targets = block.body(receiver).clone();
            block.write(File(TARGETS, receiver as u32), targets);
        }
    }
    write_vertices(block, &vertices);
    block.add_to("edges", kept);
    Ok(())
}

fn write_edges(file: &mut Vec<u8>, to_target: &[Parts<'_>], shape: Shape) {
    put(file, to_target.len() as u64);
    let mut last = 0;
    for (_, source, _, value) in to_target {
        put(file, (source - std::mem::replace(&mut last, *source)).into());
        if shape.has_values {
            put_bytes(file, value);
        }
    }
}

/// The second superstep: adds the vertices that only edges lead to, and notes which one each position stands for.
/// `linked` gets each position's sender, index and vertex. Returns the number of vertices.
pub(crate) fn link(
    block: &mut Block<'_>,
    inbox: &[Message],
    mut linked: impl FnMut(&mut Block<'_>, usize, u32, &Entry<'_>),
) -> Result<usize> {
    let pages = pages(block.store)?;
    let vertices = vertices(&pages)?;
    let mut index = Index { by_key: vertices.iter().map(|vertex| vertex.key).zip(0..).collect(), vertices };
    for (sender, message) in inbox.iter().enumerate() {
        let (mut targets, mut positions) = (Reader(&message.body), Vec::new());
        while targets.has_more() {
            let at = index.of(targets.bytes()?);
            index.vertices[at as usize].incoming += targets.number()?;
            put(&mut positions, at.into());
            linked(block, sender, at, &index.vertices[at as usize]);
        }
        block.write(File(POSITIONS, sender as u32), positions);
    }
    write_vertices(block, &index.vertices);
    block.add_to("vertices", index.vertices.len() as u64);
    Ok(index.vertices.len())
}

/// The index of the vertex at each position of a sender.
pub(crate) fn positions(store: Store<'_>, sender: usize) -> Result<Vec<u64>> {
    Reader(&store.read(File(POSITIONS, sender as u32))?).numbers()
}

/// The targets in a block, by position.
pub(crate) fn targets<K: Key>(store: Store<'_>, receiver: usize) -> Result<Vec<K>> {
    let (file, mut targets) = (store.read(File(TARGETS, receiver as u32))?, Vec::new());
    let mut reader = Reader(&file);
    while reader.has_more() {
        targets.push(codec::key(reader.bytes()?)?);
        reader.number()?;
    }
    Ok(targets)
}

/// Decodes the value of an edge. `()` is not stored.
#[inline]
pub(crate) fn edge_value<E: Data>(bytes: &[u8]) -> Result<E> {
    (&() as &dyn std::any::Any).downcast_ref::<E>().map_or_else(|| codec::value(bytes), |unit| Ok(unit.clone()))
}

/// Calls `visit` with the target's position, the source's index and the encoded value of each edge to a block, in
/// the order of the positions.
#[inline]
pub(crate) fn each_edge(
    store: Store<'_>,
    (receiver, shape): (usize, Shape),
    mut visit: impl FnMut(usize, usize, &[u8]) -> Result<()>,
) -> Result<()> {
    let file = store.read(File(EDGES, receiver as u32))?;
    let (mut reader, mut position) = (Reader(&file), 0);
    while reader.has_more() {
        let mut source = 0;
        for _ in 0..reader.number()? {
            source += reader.index()?;
            visit(position, source, if shape.has_values { reader.bytes()? } else { &[] })?;
        }
        position += 1;
    }
    Ok(())
}
