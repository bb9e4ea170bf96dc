//! Counts and lists the triangles of a graph, without its directions, loops and parallel edges.
//!
//! Each edge points from the end with fewer edges to that with more, so no vertex has more than about √(2m) *higher*
//! neighbours, however many it has. A vertex sends that list to the blocks of those neighbours, which intersect it
//! with their own. A *number* names a vertex: its index times the count of blocks, plus its block.

use crate::blocks::{self, Block, File, Flow, Message, Program, Store};
use crate::codec::{self, Encoder, Reader, damaged, put};
use crate::graph::Graph;
use crate::topology::{self, FIRST_FREE, READY, Shape};
use crate::{mail, total};
use foldhash::HashMap;
use keystead_stream::{Data, Key, Result, Stream};
use serde::{Deserialize, Serialize};
use std::marker::PhantomData;
use std::sync::Arc;

/// Each vertex's higher neighbours, as a list.
const HIGHER: File = File(FIRST_FREE, 0);
/// The first vertex that has not sent its list, and then each vertex's triangles.
const COUNTS: File = File(FIRST_FREE + 1, 0);
/// By block: its reply, which has the index and degree of each target.
const REPLIES: u8 = FIRST_FREE + 2;

/// A block sends in one superstep at most these bytes, and lists with at most these pairs of neighbours. A pair may
/// become a triangle in the receiver's memory.
const ROUND_BYTES: usize = 16 << 20;
const COUNTED_PAIRS: usize = 1 << 26;
const LISTED_PAIRS: usize = 1 << 19;

/// The triangles at one vertex. Each triangle counts at all three of its corners.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Triangles {
    /// Their number.
    pub count: u64,
    /// The vertex's distinct neighbours.
    pub neighbours: u64,
}

impl Triangles {
    /// The local clustering coefficient: the share of the pairs of neighbours that are linked, or 0 without pairs.
    pub fn clustering_coefficient(&self) -> f64 {
        let pairs = self.neighbours as f64 * (self.neighbours as f64 - 1.0) / 2.0;
        if self.count == 0 { 0.0 } else { self.count as f64 / pairs }
    }
}

impl<K: Key + Data + Ord, E: Data, V: Data> Graph<K, E, V> {
    /// Each vertex with its triangles. Directions, loops and parallel edges are ignored.
    pub fn triangle_counts(&self, uid: &str) -> Stream<(K, Triangles)> {
        self.find_triangles((uid, "triangle count"), false)
    }

    /// Each vertex with its [clustering coefficient](Triangles::clustering_coefficient).
    pub fn clustering_coefficients(&self, uid: &str) -> Stream<(K, f64)> {
        self.triangle_counts(uid).map(|(vertex, triangles)| (vertex, triangles.clustering_coefficient()))
    }

    /// Each triangle once, with its corners in ascending order.
    pub fn triangles(&self, uid: &str) -> Stream<[K; 3]> {
        self.find_triangles((uid, "triangle list"), true)
    }

    fn find_triangles<Out: Data>(&self, name: (&str, &str), lists: bool) -> Stream<Out> {
        let graph = self.without_values().undirected().distinct();
        let shape = Shape { drops_loops: true, keeps_targets: lists, ..graph.shape() };
        graph.add_stage(name, shape, Arc::new(Finder::<K> { shape, lists, key: PhantomData }))
    }
}

struct Finder<K> {
    shape: Shape,
    lists: bool,
    key: PhantomData<fn(K)>,
}

/// Appends ascending numbers: their count, and the rise of each.
fn put_list(out: &mut Vec<u8>, list: &[u64]) {
    put(out, list.len() as u64);
    list.iter().fold(0, |last, number| {
        put(out, number - last);
        *number
    });
}

fn take_list(reader: &mut Reader<'_>) -> Result<Vec<u64>> {
    let mut last = 0;
    let mut next = |reader: &mut Reader<'_>| {
        last += reader.number()?;
        Ok(last)
    };
    (0..reader.number()?).map(|_| next(reader)).collect()
}

/// The number and degree of each target in a block's reply.
fn replied(reply: &[u8], (sender, blocks): (usize, usize)) -> Result<Vec<(u64, u64)>> {
    let numbers = Reader(reply).numbers()?;
    Ok(numbers.as_chunks::<2>().0.iter().map(|pair| (pair[0] * blocks as u64 + sender as u64, pair[1])).collect())
}

/// Calls `found` with each number that two ascending lists share.
#[inline]
fn intersect(a: &[u64], b: &[u64], mut found: impl FnMut(u64) -> Result<()>) -> Result<()> {
    let (mut in_a, mut in_b) = (0, 0);
    while let (Some(x), Some(y)) = (a.get(in_a), b.get(in_b)) {
        if x == y {
            found(*x)?;
        }
        (in_a, in_b) = (in_a + usize::from(x <= y), in_b + usize::from(y <= x));
    }
    Ok(())
}

impl<K: Key + Data + Ord> Program for Finder<K> {
    fn superstep(&self, block: &mut Block<'_>) -> Result<Flow> {
        let inbox = block.inbox()?;
        match block.superstep {
            0 => topology::load(block, self.shape, mail::repeated::<K>)?,
            1 => drop(topology::link(block, &inbox, |block, sender, index, vertex| {
                [index.into(), vertex.outgoing].into_iter().for_each(|number| put(block.body(sender), number));
            })?),
            READY => {
                let higher = self.orient(block, &inbox)?;
                self.send(block, &higher, &mut vec![0; higher.len() + 1], HashMap::default())?;
            }
            _ => {
                let mut counts = Reader(&block.store.read(COUNTS)?).numbers()?;
                if !total::merged::<()>(&inbox)?.0 {
                    return self.finish(block, &counts[1..]);
                }
                let (file, mut higher) = (block.store.read(HIGHER)?, Vec::new());
                let mut reader = Reader(&file);
                while reader.has_more() {
                    higher.push(take_list(&mut reader)?);
                }
                let credits = self.receive(block, &inbox, &higher, &mut counts[1..])?;
                self.send(block, &higher, &mut counts, credits)?;
            }
        }
        Ok(Flow::Continue)
    }
}

impl<K: Key + Data + Ord> Finder<K> {
    /// Finds and stores each vertex's higher neighbours.
    fn orient(&self, block: &mut Block<'_>, replies: &[Message]) -> Result<Vec<Vec<u64>>> {
        let pages = topology::pages(block.store)?;
        let vertices = topology::vertices(&pages)?;
        let mut higher = vec![Vec::new(); vertices.len()];
        for (sender, reply) in replies.iter().enumerate() {
            let targets = replied(&reply.body, (sender, block.count))?;
            topology::each_edge(block.store, (sender, self.shape), |position, source, _| {
                let ((number, degree), own) = targets.get(position).zip(vertices.get(source)).ok_or_else(damaged)?;
                if (*degree, *number) > (own.outgoing, (source * block.count + block.number) as u64) {
                    higher[source].push(*number);
                }
                Ok(())
            })?;
            if self.lists {
                block.write(File(REPLIES, sender as u32), reply.body.to_vec());
            }
        }
        let mut file = Vec::new();
        for list in &mut higher {
            list.sort_unstable();
            put_list(&mut file, list);
        }
        block.write(HIGHER, file);
        Ok(higher)
    }

    /// A body has the triangles that were found for the receiver's vertices, as indexes and counts after their
    /// length, and then each vertex's number and list.
    fn send(
        &self,
        block: &mut Block<'_>,
        higher: &[Vec<u64>],
        counts: &mut [u64],
        credits: HashMap<u64, u64>,
    ) -> Result<()> {
        let blocks = block.count as u64;
        let (mut credited, mut lists) = (vec![Vec::new(); block.count], vec![Vec::new(); block.count]);
        for (number, count) in credits {
            [number / blocks, count].into_iter().for_each(|it| put(&mut credited[(number % blocks) as usize], it));
        }
        let (mut next, mut bytes, mut pairs, mut encoded) = (counts[0] as usize, 0, 0, Vec::new());
        let most_pairs = if self.lists { LISTED_PAIRS } else { COUNTED_PAIRS };
        while let Some(list) = higher.get(next).filter(|_| bytes < ROUND_BYTES && pairs < most_pairs) {
            if list.len() > 1 {
                encoded.clear();
                put(&mut encoded, (next * block.count + block.number) as u64);
                put_list(&mut encoded, list);
                let mut receivers = Vec::from_iter(list.iter().map(|number| (number % blocks) as usize));
                receivers.sort_unstable();
                receivers.dedup();
                receivers.iter().for_each(|receiver| lists[*receiver].extend_from_slice(&encoded));
                (bytes, pairs) = (bytes + receivers.len() * encoded.len(), pairs + list.len() * list.len() / 2);
            }
            next += 1;
        }
        for (receiver, (credited, lists)) in credited.into_iter().zip(lists).enumerate() {
            if !credited.is_empty() || !lists.is_empty() {
                codec::put_bytes(block.body(receiver), &credited);
                block.body(receiver).extend(lists);
            }
        }
        counts[0] = next as u64;
        let mut file = Vec::new();
        counts.iter().for_each(|count| put(&mut file, *count));
        block.write(COUNTS, file);
        block.count_superstep();
        block.summarize(&(block.has_bodies(), ()))
    }

    /// Adds what other blocks have found to `counts`, and returns what this one finds, by number.
    fn receive(
        &self,
        block: &mut Block<'_>,
        inbox: &[Message],
        higher: &[Vec<u64>],
        counts: &mut [u64],
    ) -> Result<HashMap<u64, u64>> {
        let names = if self.lists { names::<K>(block.store, (block.number, block.count))? } else { HashMap::default() };
        let (blocks, own, encoder) = (block.count as u64, block.number as u64, Encoder::<[K; 3]>::new());
        let (mut credits, mut found) = (HashMap::default(), 0);
        for message in inbox.iter().filter(|message| !message.body.is_empty()) {
            let mut reader = Reader(&message.body);
            for pair in Reader(reader.bytes()?).numbers()?.as_chunks::<2>().0 {
                *counts.get_mut(pair[0] as usize).ok_or_else(damaged)? += pair[1];
            }
            while reader.has_more() {
                let (first, list) = (reader.number()?, take_list(&mut reader)?);
                for second in list.iter().filter(|number| *number % blocks == own) {
                    let (index, before) = ((second / blocks) as usize, found);
                    intersect(&list, higher.get(index).ok_or_else(damaged)?, |third| {
                        found += 1;
                        if !self.lists {
                            *credits.entry(third).or_default() += 1;
                            return Ok(());
                        }
                        let name = |number| names.get(&number).cloned().ok_or_else(damaged);
                        let mut corners = [name(first)?, name(*second)?, name(third)?];
                        corners.sort_unstable();
                        block.emit(&encoder, &corners)
                    })?;
                    if found > before && !self.lists {
                        *counts.get_mut(index).ok_or_else(damaged)? += found - before;
                        *credits.entry(first).or_default() += found - before;
                    }
                }
            }
            blocks::beat()?;
        }
        block.add_to("triangles", found);
        Ok(credits)
    }

    fn finish(&self, block: &mut Block<'_>, counts: &[u64]) -> Result<Flow> {
        let (pages, encoder) = (topology::pages(block.store)?, Encoder::<(K, Triangles)>::new());
        for (vertex, count) in topology::vertices(&pages)?.iter().zip(counts).filter(|_| !self.lists) {
            block
                .emit(&encoder, &(codec::key(vertex.key)?, Triangles { count: *count, neighbours: vertex.outgoing }))?;
        }
        Ok(Flow::Finish)
    }
}

/// The keys of a block's vertices and of their neighbours, by number.
fn names<K: Key>(store: Store<'_>, (own, blocks): (usize, usize)) -> Result<HashMap<u64, K>> {
    let mut names = HashMap::default();
    for sender in 0..blocks {
        let numbers = replied(&store.read(File(REPLIES, sender as u32))?, (sender, blocks))?;
        names.extend(numbers.into_iter().map(|(number, _)| number).zip(topology::targets::<K>(store, sender)?));
    }
    for (index, vertex) in topology::vertices(&topology::pages(store)?)?.iter().enumerate() {
        names.insert((index * blocks + own) as u64, codec::key(vertex.key)?);
    }
    Ok(names)
}
