//! The stored form of collections. Golden tests pin these bytes.
//!
//! A collection is a counted B-tree. Its root is in the key's entry, in a MessagePack header that any client can
//! display; a small collection has no other page. The schema number of the entry is the version of the format.

use crate::commands::members::key_of;
use bytes::{Buf, BufMut, Bytes};
use std::cmp::Ordering;

/// The schema number that marks an entry as a collection.
pub const COLLECTION_SCHEMA: u32 = 0xFFFF_FF01;

/// The type of a collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Fields with values.
    Hash,
    /// Distinct members.
    Set,
    /// Members with scores.
    SortedSet,
    /// A sequence.
    List,
    /// A log with consumer groups.
    Stream,
}

impl Kind {
    /// The name that `TYPE` replies.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Hash => "hash",
            Kind::Set => "set",
            Kind::SortedSet => "zset",
            Kind::List => "list",
            Kind::Stream => "stream",
        }
    }
}

/// The value of a collection's entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// The type.
    pub kind: Kind,
    /// The number of elements.
    pub length: u64,
    /// Bytes of the elements.
    pub bytes: u64,
    /// The random number in the rows of its pages; 0 if it has none.
    pub id: u64,
    /// The highest page number issued.
    pub pages: u64,
    /// The encoded root.
    pub root: Bytes,
}

const START: &[u8] = b"\x86\xa4type";
/// The names of the numbers, each followed by the marker of a 64-bit integer.
const NUMBERS: [&[u8]; 4] = [b"\xa6length\xcf", b"\xa5bytes\xcf", b"\xa2id\xcf", b"\xa5pages\xcf"];
const ROOT: &[u8] = b"\xa4root\xc6";

impl Header {
    /// A MessagePack map with a fixed layout.
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(88 + self.root.len());
        out.put_slice(START);
        out.put_u8(0xa0 | self.kind.name().len() as u8);
        out.put_slice(self.kind.name().as_bytes());
        for (name, number) in NUMBERS.into_iter().zip([self.length, self.bytes, self.id, self.pages]) {
            out.put_slice(name);
            out.put_u64(number);
        }
        out.put_slice(ROOT);
        out.put_u32(self.root.len() as u32);
        out.put_slice(&self.root);
        out.into()
    }

    /// Reads what [`Header::encode`] wrote.
    pub fn decode(data: &Bytes) -> Option<Self> {
        let (marker, rest) = data.strip_prefix(START)?.split_first()?;
        let (name, mut rest) = rest.split_at_checked(usize::from(marker ^ 0xa0))?;
        let kinds = [Kind::Hash, Kind::Set, Kind::SortedSet, Kind::List, Kind::Stream];
        let kind = kinds.into_iter().find(|kind| kind.name().as_bytes() == name)?;
        let mut numbers = [0; 4];
        for (name, number) in NUMBERS.into_iter().zip(&mut numbers) {
            rest = rest.strip_prefix(name)?;
            *number = rest.try_get_u64().ok()?;
        }
        rest = rest.strip_prefix(ROOT)?;
        let [length, bytes, id, pages] = numbers;
        let is_whole = rest.try_get_u32().ok()? as usize == rest.len();
        is_whole.then(|| Header { kind, length, bytes, id, pages, root: data.slice_ref(rest) })
    }
}

/// The entry of a hash that has all its fields in the root.
pub fn hash(fields: &std::collections::BTreeMap<String, String>) -> Bytes {
    let item = |(field, value): (&String, &String)| (key_of(field.as_bytes()).into(), value.clone().into());
    let mut items: Vec<Item> = fields.iter().map(item).collect();
    items.sort();
    let (length, bytes) = (items.len() as u64, items.iter().map(|(key, value)| (key.len() + value.len()) as u64).sum());
    Header { kind: Kind::Hash, length, bytes, id: 0, pages: 0, root: Node::Leaf(items).encode() }.encode()
}

/// The numbers of the pages directly below a page or a root, in order.
pub fn pages_below(page: &Bytes) -> Vec<u64> {
    match matches!(page.first(), Some(1 | 3)).then(|| Node::decode(page.clone())) {
        Some(Some(Node::Branch(children))) => children.iter().map(|child| child.page).collect(),
        _ => Vec::new(),
    }
}

/// Set in the first byte of the root of a hash with fields that expire.
pub(crate) const EXPIRING: u8 = 2;

/// A key and a value in a leaf.
pub(crate) type Item = (Bytes, Bytes);

/// A branch's reference to a page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Child {
    /// No key below the page is smaller. Unused for the first child.
    pub from: Bytes,
    /// The number of items below the page.
    pub count: u64,
    pub page: u64,
}

/// A page of a tree.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Node {
    Leaf(Vec<Item>),
    Branch(Vec<Child>),
}

impl Node {
    /// 0, then keys and values; or 1, then the first key, count and page of each child.
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(1024);
        out.push(u8::from(matches!(self, Node::Branch(_))));
        match self {
            Node::Leaf(items) => {
                for (key, value) in items {
                    put_bytes(&mut out, key);
                    put_bytes(&mut out, value);
                }
            }
            Node::Branch(children) => {
                for child in children {
                    put_bytes(&mut out, &child.from);
                    put_varint(&mut out, child.count);
                    put_varint(&mut out, child.page);
                }
            }
        }
        out.into()
    }

    pub(crate) fn decode(mut input: Bytes) -> Option<Self> {
        let mut node = match input.try_get_u8().ok()? & !EXPIRING {
            0 => Node::Leaf(Vec::with_capacity(16)),
            1 if !input.is_empty() => Node::Branch(Vec::with_capacity(33)),
            _ => return None,
        };
        while !input.is_empty() {
            let first = take_bytes(&mut input)?;
            match &mut node {
                Node::Leaf(items) => items.push((first, take_bytes(&mut input)?)),
                Node::Branch(children) => {
                    children.push(Child {
                        from: first,
                        count: take_varint(&mut input)?,
                        page: take_varint(&mut input)?,
                    });
                }
            }
        }
        Some(node)
    }

    /// The number of items in and below the page.
    pub(crate) fn count(&self) -> u64 {
        match self {
            Node::Leaf(items) => items.len() as u64,
            Node::Branch(children) => children.iter().map(|child| child.count).sum(),
        }
    }
}

/// Where the search for a key ends in a page.
pub(crate) enum Sought {
    /// In a leaf, with the key's value.
    Value(Option<Bytes>),
    /// At this child of a branch.
    Below(u64),
}

/// Searches an encoded page, which is faster than decoding it. Also returns the number of items before that place.
pub(crate) fn seek_in(mut page: Bytes, key: &[u8]) -> Option<(u64, Sought)> {
    let skip = |page: &mut Bytes| {
        let length = usize::try_from(take_varint(page)?).ok()?;
        let order = page.get(..length)?.cmp(key);
        page.advance(length);
        Some(order)
    };
    let (kind, mut rank) = (page.try_get_u8().ok()? & !EXPIRING, 0_u64);
    if kind == 1 {
        skip(&mut page)?;
        loop {
            let (count, child) = (take_varint(&mut page)?, take_varint(&mut page)?);
            if page.is_empty() || skip(&mut page)?.is_gt() {
                return Some((rank, Sought::Below(child)));
            }
            rank = rank.checked_add(count)?;
        }
    }
    while kind == 0 && !page.is_empty() {
        match skip(&mut page)? {
            Ordering::Less => _ = skip(&mut page)?,
            Ordering::Equal => return Some((rank, Sought::Value(Some(take_bytes(&mut page)?)))),
            Ordering::Greater => break,
        }
        rank += 1;
    }
    (kind == 0).then_some((rank, Sought::Value(None)))
}

/// Appends a number in LEB128.
pub(crate) fn put_varint(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

pub(crate) fn take_varint(input: &mut Bytes) -> Option<u64> {
    let last = input.iter().take(10).position(|byte| *byte < 0x80)?;
    let number = input[..=last].iter().rev().fold(0, |sum, byte| sum << 7 | u64::from(byte & 0x7f));
    input.advance(last + 1);
    Some(number)
}

/// Appends bytes after their length.
pub(crate) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

pub(crate) fn take_bytes(input: &mut Bytes) -> Option<Bytes> {
    let length = usize::try_from(take_varint(input)?).ok()?;
    (length <= input.len()).then(|| input.split_to(length))
}

/// Appends a list of byte strings after their number.
pub(crate) fn put_list(out: &mut Vec<u8>, list: &[Bytes]) {
    put_varint(out, list.len() as u64);
    list.iter().for_each(|bytes| put_bytes(out, bytes));
}

pub(crate) fn take_list(input: &mut Bytes) -> Option<Vec<Bytes>> {
    let count = take_varint(input)?;
    let mut list = Vec::with_capacity(count.min(16) as usize);
    for _ in 0..count {
        list.push(take_bytes(input)?);
    }
    Some(list)
}
