//! The counted B-tree behind every collection. Items are found by key or by rank in O(log n) page reads. Changes stay
//! in the tree until it is saved, so a command that fails halfway leaves nothing behind.
//!
//! Empty pages are deleted, but sparse ones are not merged: the height is bounded by the largest size so far.

use crate::args::{DAMAGED, REPLY_TOO_LARGE, Result, WRONG_TYPE, ensure};
use crate::context::{Context, Entry};
use crate::limits::MAX_UNIT_BYTES;
use crate::stored::{Child, EXPIRING, Header, Item, Kind, Node, Sought, seek_in};
use bytes::Bytes;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;

/// A leaf is split above this size. Every change rewrites one leaf and its ancestors, so pages are small.
const LEAF_BYTES: usize = 1024;
const MAX_CHILDREN: usize = 32;
/// Only a damaged tree with a cycle gets this deep.
const MAX_HEIGHT: usize = 32;

/// An open collection.
pub(crate) struct Tree<'a> {
    context: &'a Context<'a>,
    pub kind: Kind,
    pub expires_ms: u64,
    /// Whether it was read from an entry.
    pub exists: bool,
    pub bytes: u64,
    /// The items of a hash that are not members, but say when those expire.
    pub further: u64,
    id: u64,
    pages: u64,
    root: Node,
    /// Changed pages; `None` for a deleted one.
    changed: BTreeMap<u64, Option<Node>>,
    pub is_changed: bool,
}

#[derive(Clone, Copy)]
enum Position<'k> {
    Key(&'k [u8]),
    Rank(u64),
}

fn size(item: &Item) -> usize {
    item.0.len() + item.1.len() + 2
}

/// The child that holds a key.
fn child_of(children: &[Child], key: &[u8]) -> usize {
    children[1..].partition_point(|child| child.from[..] <= *key)
}

/// As [`seek_in`].
fn seek_decoded(node: &Node, key: &[u8]) -> (u64, Sought) {
    match node {
        Node::Leaf(items) => {
            let at = items.partition_point(|item| item.0[..] < *key);
            (at as u64, Sought::Value(items.get(at).filter(|item| item.0 == key).map(|item| item.1.clone())))
        }
        Node::Branch(children) => {
            let at = child_of(children, key);
            (children[..at].iter().map(|child| child.count).sum(), Sought::Below(children[at].page))
        }
    }
}

/// The part of `range` that lies in `start..start + count`, relative to `start`.
fn within(range: &Range<u64>, start: u64, count: u64) -> Range<u64> {
    range.start.saturating_sub(start).min(count)..range.end.saturating_sub(start).min(count)
}

impl<'a> Tree<'a> {
    pub(crate) fn new(context: &'a Context<'a>, kind: Kind) -> Self {
        let (root, changed) = (Node::Leaf(Vec::new()), BTreeMap::new());
        Tree {
            context,
            kind,
            expires_ms: 0,
            exists: false,
            bytes: 0,
            further: 0,
            id: 0,
            pages: 0,
            root,
            changed,
            is_changed: false,
        }
    }

    /// The collection in an entry, of any kind.
    pub(crate) fn of(context: &'a Context<'a>, entry: &Entry) -> Result<Self> {
        ensure(entry.is_collection, WRONG_TYPE)?;
        let Header { kind, length, bytes, id, pages, root } = entry.header().ok_or(DAMAGED)?;
        let root = Node::decode(root).ok_or(DAMAGED)?;
        let further = if kind == Kind::Hash { root.count().saturating_sub(length) } else { 0 };
        if further > 0 {
            context.note_time_read();
        }
        Ok(Tree {
            expires_ms: entry.expires_ms,
            exists: true,
            bytes,
            further,
            id,
            pages,
            root,
            ..Tree::new(context, kind)
        })
    }

    /// The number of items.
    pub(crate) fn count(&self) -> u64 {
        self.root.count()
    }

    /// The number of elements, as Redis counts them.
    pub(crate) fn length(&self) -> Result<u64> {
        Ok(match self.kind {
            Kind::SortedSet => self.count() / 2,
            Kind::Stream => self.ranks_of(crate::commands::stream::ENTRIES)?.count() as u64,
            _ => self.count().saturating_sub(self.further),
        })
    }

    fn read(&self, page: u64) -> Result<Cow<'_, Node>> {
        match self.changed.get(&page) {
            Some(node) => self.context.charge(64).and(node.as_ref().map(Cow::Borrowed).ok_or(DAMAGED)),
            None => Node::decode(self.context.page(self.id, page)?).map(Cow::Owned).ok_or(DAMAGED),
        }
    }

    /// Reads a page in order to change it. It counts as deleted until it is put back.
    fn take(&mut self, page: u64) -> Result<Node> {
        match self.changed.insert(page, None) {
            Some(node) => self.context.charge(64).and(node.ok_or(DAMAGED)),
            None => Node::decode(self.context.page(self.id, page)?).ok_or(DAMAGED),
        }
    }

    /// The number of smaller keys, and the key's value.
    pub(crate) fn seek(&self, key: &[u8]) -> Result<(u64, Option<Bytes>)> {
        let (mut rank, mut sought) = seek_decoded(&self.root, key);
        for _ in 0..MAX_HEIGHT {
            let page = match sought {
                Sought::Value(value) => return Ok((rank, value)),
                Sought::Below(page) => page,
            };
            let (before, next) = match self.changed.contains_key(&page) {
                true => seek_decoded(&*self.read(page)?, key),
                false => seek_in(self.context.page(self.id, page)?, key).ok_or(DAMAGED)?,
            };
            (rank, sought) = (rank + before, next);
        }
        Err(DAMAGED)
    }

    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        Ok(self.seek(key)?.1)
    }

    /// The number of smaller keys.
    pub(crate) fn rank(&self, key: &[u8]) -> Result<u64> {
        Ok(self.seek(key)?.0)
    }

    /// The number of keys that are smaller than `prefix` or start with it.
    pub(crate) fn rank_after(&self, prefix: &[u8]) -> Result<u64> {
        match prefix.iter().rposition(|byte| *byte != 0xff) {
            Some(last) => self.rank(&[&prefix[..last], &[prefix[last] + 1]].concat()),
            None => Ok(self.count()),
        }
    }

    /// The ranks of the keys that start with `prefix`.
    pub(crate) fn ranks_of(&self, prefix: &[u8]) -> Result<Range<u64>> {
        Ok(self.rank(prefix)?..self.rank_after(prefix)?)
    }

    /// Visits the items of these ranks until `visit` returns false.
    pub(crate) fn walk(&self, ranks: Range<u64>, reverse: bool, mut visit: impl FnMut(&Item) -> bool) -> Result<()> {
        self.walk_below(&self.root, ranks, reverse, MAX_HEIGHT, &mut visit).map(drop)
    }

    fn walk_below(
        &self,
        node: &Node,
        ranks: Range<u64>,
        reverse: bool,
        height: usize,
        visit: &mut dyn FnMut(&Item) -> bool,
    ) -> Result<bool> {
        ensure(height > 0, DAMAGED)?;
        let children = match node {
            Node::Leaf(items) => {
                let ranks = within(&ranks, 0, items.len() as u64);
                let mut items = items.get(ranks.start as usize..ranks.end as usize).unwrap_or_default().iter();
                return Ok(if reverse { items.rev().all(visit) } else { items.all(visit) });
            }
            Node::Branch(children) => children,
        };
        let (mut start, mut parts) = (0, Vec::new());
        for child in children {
            parts.extend(Some((child.page, within(&ranks, start, child.count))).filter(|(_, part)| !part.is_empty()));
            start += child.count;
        }
        if reverse {
            parts.reverse();
        }
        for (page, part) in parts {
            if !self.walk_below(&*self.read(page)?, part, reverse, height - 1, visit)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The items of these ranks, if they are not far more than a reply can hold.
    pub(crate) fn items(&self, ranks: Range<u64>, reverse: bool) -> Result<Vec<Item>> {
        let (mut items, mut left) = (Vec::new(), Some(4 * MAX_UNIT_BYTES));
        self.walk(ranks, reverse, |item| {
            items.push(item.clone());
            left = left.and_then(|left| left.checked_sub(size(item) + 8));
            left.is_some()
        })?;
        left.map(|_| items).ok_or(REPLY_TOO_LARGE)
    }

    pub(crate) fn all(&self) -> Result<Vec<Item>> {
        self.items(0..self.count(), false)
    }

    /// The item of a rank that exists.
    pub(crate) fn at(&self, rank: u64) -> Result<Item> {
        self.items(rank..rank + 1, false)?.pop().ok_or(DAMAGED)
    }

    /// Sets a key's value, and returns the old one.
    pub(crate) fn put(&mut self, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Result<Option<Bytes>> {
        let (key, value, mut old) = (key.into(), value.into(), None);
        self.edit(Position::Key(&key), &mut |items, at| match items.get_mut(at).filter(|item| item.0 == key) {
            Some(item) => old = Some(std::mem::replace(&mut item.1, value.clone())),
            None => items.insert(at, (key.clone(), value.clone())),
        })?;
        Ok(old)
    }

    /// Removes a key, and returns its value.
    pub(crate) fn remove(&mut self, key: &[u8]) -> Result<Option<Bytes>> {
        let (rank, old) = self.seek(key)?;
        if old.is_some() {
            self.remove_ranks(rank..rank + 1)?;
        }
        Ok(old)
    }

    /// Inserts into a list, whose keys are all empty.
    pub(crate) fn insert_at(&mut self, rank: u64, value: &Bytes) -> Result<()> {
        self.edit(Position::Rank(rank), &mut |items, at| items.insert(at, (Bytes::new(), value.clone())))
    }

    /// Lets `change` edit the leaf of a position, given the position's index in it.
    fn edit(&mut self, position: Position<'_>, change: &mut dyn FnMut(&mut Vec<Item>, usize)) -> Result<()> {
        self.context.charge(64)?;
        self.is_changed = true;
        let mut root = std::mem::replace(&mut self.root, Node::Leaf(Vec::new()));
        self.edit_below(&mut root, position, change)?;
        let is_oversized = match &root {
            Node::Leaf(items) => items.iter().map(size).sum::<usize>() > LEAF_BYTES,
            Node::Branch(children) => children.len() > MAX_CHILDREN,
        };
        if is_oversized {
            let mut children = Vec::new();
            self.place(root, Bytes::new(), None, &mut children);
            root = Node::Branch(children);
        }
        self.root = root;
        Ok(())
    }

    fn edit_below(
        &mut self,
        node: &mut Node,
        mut position: Position<'_>,
        change: &mut dyn FnMut(&mut Vec<Item>, usize),
    ) -> Result<()> {
        match node {
            Node::Leaf(items) => {
                let at = match position {
                    Position::Key(key) => items.partition_point(|item| item.0[..] < *key),
                    Position::Rank(rank) => items.len().min(rank as usize),
                };
                let bytes = |items: &[Item]| items.iter().map(size).sum::<usize>() as u64;
                let before = bytes(items);
                change(items, at);
                self.bytes = self.bytes.saturating_add(bytes(items)).saturating_sub(before);
            }
            Node::Branch(children) => {
                let mut at = 0;
                match &mut position {
                    Position::Key(key) => at = child_of(children, key),
                    Position::Rank(rank) => {
                        while at + 1 < children.len() && *rank > children[at].count {
                            *rank -= children[at].count;
                            at += 1;
                        }
                    }
                }
                let Child { from, page, .. } = children[at].clone();
                let (mut child, mut parts) = (self.take(page)?, Vec::new());
                self.edit_below(&mut child, position, change)?;
                self.place(child, from, Some(page), &mut parts);
                children.splice(at..=at, parts);
            }
        }
        Ok(())
    }

    /// Stores a node as one page, or as several if it is too large.
    fn place(&mut self, mut node: Node, from: Bytes, page: Option<u64>, parts: &mut Vec<Child>) {
        let right = match &mut node {
            Node::Leaf(items) if items.len() > 1 && items.iter().map(size).sum::<usize>() > LEAF_BYTES => {
                let right = items.split_off(items.len() / 2);
                // The shortest prefix that separates the halves.
                let (last, first) = (&items[items.len() - 1].0, &right[0].0);
                let common = last.iter().zip(first.iter()).take_while(|(a, b)| a == b).count();
                Some((first.slice(..first.len().min(common + 1)), Node::Leaf(right)))
            }
            Node::Branch(children) if children.len() > MAX_CHILDREN => {
                let right = children.split_off(children.len() / 2);
                Some((right[0].from.clone(), Node::Branch(right)))
            }
            _ => None,
        };
        if let Some((separator, right)) = right {
            self.place(node, from, page, parts);
            return self.place(right, separator, None, parts);
        }
        self.pages += u64::from(page.is_none());
        let page = page.unwrap_or(self.pages);
        parts.push(Child { from, count: node.count(), page });
        self.changed.insert(page, Some(node));
    }

    /// Removes the items of these ranks.
    pub(crate) fn remove_ranks(&mut self, ranks: Range<u64>) -> Result<()> {
        if ranks.is_empty() {
            return Ok(());
        }
        self.is_changed = true;
        let mut root = std::mem::replace(&mut self.root, Node::Leaf(Vec::new()));
        if ranks.start == 0 && ranks.end >= root.count() {
            // The pages are deleted in the background, like those of a deleted key.
            (self.id, self.bytes) = (0, 0);
            self.changed.clear();
            return Ok(());
        }
        self.remove_below(&mut root, ranks)?;
        while let Node::Branch(children) = &root
            && let [only] = &children[..]
        {
            root = self.take(only.page)?;
        }
        self.root = root;
        Ok(())
    }

    fn remove_below(&mut self, node: &mut Node, ranks: Range<u64>) -> Result<()> {
        match node {
            Node::Leaf(items) => {
                let ranks = within(&ranks, 0, items.len() as u64);
                let removed: usize =
                    items.drain(ranks.start as usize..ranks.end as usize).map(|item| size(&item)).sum();
                self.bytes = self.bytes.saturating_sub(removed as u64);
            }
            Node::Branch(children) => {
                let mut start = 0;
                for child in children.iter_mut() {
                    let part = within(&ranks, start, child.count);
                    start += child.count;
                    if !part.is_empty() {
                        let mut node = self.take(child.page)?;
                        self.remove_below(&mut node, part)?;
                        child.count = node.count();
                        self.changed.insert(child.page, (child.count > 0).then_some(node));
                    }
                }
                children.retain(|child| child.count > 0);
            }
        }
        Ok(())
    }

    /// Writes the changes, if there are any. An empty collection deletes its key.
    pub(crate) fn save(self, key: &Bytes) -> Result<()> {
        if self.is_changed { self.replace(key) } else { Ok(()) }
    }

    /// Makes this the key's value, whatever the key held.
    pub(crate) fn replace(self, key: &Bytes) -> Result<()> {
        if self.count() == 0 {
            return self.context.delete(key).map(drop);
        }
        let id = match self.root {
            Node::Leaf(_) => 0,
            Node::Branch(_) if self.id == 0 => self.context.new_id(),
            Node::Branch(_) => self.id,
        };
        let (kind, length, mut root) = (self.kind, self.length()?, self.root.encode());
        if self.further > 0 {
            root = [&[root[0] | EXPIRING], &root[1..]].concat().into();
        }
        let data = Header { kind, length, bytes: self.bytes, id, pages: self.pages, root }.encode();
        if id != 0 {
            let pages = self.changed.iter().map(|(page, node)| ((id, *page), node.as_ref().map(Node::encode)));
            self.context.writes.borrow_mut().pages.extend(pages);
        }
        self.context.put(key, Entry { data, is_collection: true, expires_ms: self.expires_ms, revision: 0 });
        Ok(())
    }

    /// A new collection with the same items.
    pub(crate) fn copy(&self) -> Result<Self> {
        let mut copy =
            Tree { expires_ms: self.expires_ms, further: self.further, ..Tree::new(self.context, self.kind) };
        for item in self.all()? {
            copy.edit(Position::Rank(copy.count()), &mut |items, _| items.push(item.clone()))?;
        }
        Ok(copy)
    }
}
