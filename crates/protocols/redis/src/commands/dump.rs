//! `DUMP` and `RESTORE`, in the plain encodings of Redis's RDB format, which every Redis can restore. Its compact
//! encodings and streams are not supported. `FUNCTION DUMP` has the same format.

use super::prelude::*;
use super::{list, members, sorted_set};
use crate::context::Entry;
use crate::limits::MAX_STRING_BYTES;
use bytes::{Buf, BufMut};
use crc::{CRC_64_REDIS, Crc};

static CHECKSUM: Crc<u64> = Crc::<u64>::new(&CRC_64_REDIS);
/// The version written, and that of Redis 7.2.
const VERSIONS: (u16, u16) = (9, 11);
const TYPES: [(u8, Kind); 4] = [(1, Kind::List), (2, Kind::Set), (4, Kind::Hash), (5, Kind::SortedSet)];
/// Precedes the code of a library, from this version on.
const LIBRARY: (u8, u16) = (245, 10);
const UNSUPPORTED: Fail = refuse("ERR Bad data format: only the RDB types 0, 1, 2, 4 and 5 can be restored");

fn put_length(out: &mut Vec<u8>, length: u64) {
    match length {
        0..64 => out.put_u8(length as u8),
        64..16384 => out.put_u16(0x4000 | length as u16),
        _ => out.put_uint(0x80 << 32 | length, 5),
    }
}

fn put_string(out: &mut Vec<u8>, data: &[u8]) {
    put_length(out, data.len() as u64);
    out.put_slice(data);
}

fn take_length(input: &mut Bytes) -> Option<u64> {
    match *input.first()? {
        0..0x40 => input.try_get_uint(1).ok(),
        0x40..0x80 => Some(input.try_get_uint(2).ok()? & 0x3fff),
        0x80 => Some(input.try_get_uint(5).ok()? & 0xffff_ffff),
        _ => None,
    }
}

/// `room` is what all compressed strings of the payload may still expand to.
fn take_string(input: &mut Bytes, room: &mut u64) -> Result<Bytes> {
    if let Some(&marker @ 0xc0..=0xc2) = input.first() {
        input.advance(1);
        let number = match marker {
            0xc0 => input.try_get_i8().map(i32::from),
            0xc1 => input.try_get_i16_le().map(i32::from),
            _ => input.try_get_i32_le(),
        };
        return Ok(number.map_err(|_| UNSUPPORTED)?.to_string().into());
    }
    let is_compressed = input.starts_with(&[0xc3]);
    input.advance(is_compressed.into());
    let length = take_length(input).ok_or(UNSUPPORTED)?;
    let expanded = is_compressed.then(|| take_length(input).ok_or(UNSUPPORTED)).transpose()?;
    ensure(length <= input.len() as u64, UNSUPPORTED)?;
    let data = input.split_to(length as usize);
    let Some(expanded) = expanded else { return Ok(data) };
    *room = room.checked_sub(expanded).ok_or(refuse("ERR the expanded payload exceeds the limit of 8 MiB"))?;
    decompress(&data, expanded as usize).map(Bytes::from).ok_or(UNSUPPORTED)
}

/// LZF: runs of literal bytes, and references to the output so far.
fn decompress(mut input: &[u8], length: usize) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(length);
    while let Some(control) = input.split_off_first().filter(|_| out.len() <= length).map(|byte| usize::from(*byte)) {
        if control < 32 {
            out.extend_from_slice(input.split_off(..=control)?);
            continue;
        }
        let count = 2 + (control >> 5) + if control >> 5 == 7 { usize::from(*input.split_off_first()?) } else { 0 };
        let start = out.len().checked_sub(((control & 31) << 8 | usize::from(*input.split_off_first()?)) + 1)?;
        (start..start + count).for_each(|at| out.push(out[at]));
    }
    (out.len() == length).then_some(out)
}

fn sealed(mut out: Vec<u8>, version: u16) -> Vec<u8> {
    out.put_u16_le(version);
    out.put_u64_le(CHECKSUM.checksum(&out));
    out
}

pub(crate) fn of_libraries<'a>(codes: impl Iterator<Item = &'a Bytes>) -> Vec<u8> {
    let mut out = Vec::new();
    for code in codes {
        out.push(LIBRARY.0);
        put_string(&mut out, code);
    }
    sealed(out, LIBRARY.1)
}

/// The code of each library in a dump.
pub(crate) fn libraries_in(payload: &Bytes) -> Result<Vec<Bytes>> {
    let mut input = verified(payload).ok_or(fail("ERR DUMP payload version or checksum are wrong"))?;
    let (mut codes, mut room) = (Vec::new(), MAX_STRING_BYTES as u64);
    while let Ok(marker) = input.try_get_u8() {
        ensure(marker == LIBRARY.0, fail("ERR given type is not a function"))?;
        codes.push(take_string(&mut input, &mut room)?);
    }
    Ok(codes)
}

pub(crate) fn dump(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let Some(entry) = cx.entry(&args[1])? else { return Ok(Reply::Nil) };
    let mut out = vec![0];
    if entry.is_collection {
        let tree = Tree::of(cx, &entry)?;
        ensure(tree.further == 0, refuse("ERR DUMP does not support fields that expire"))?;
        let known = TYPES.iter().find(|(_, kind)| *kind == tree.kind);
        out[0] = known.ok_or(refuse("ERR DUMP does not support streams"))?.0;
        put_length(&mut out, tree.length()?);
        if tree.kind == Kind::List {
            list::values(&tree, 0..tree.count(), false)?.iter().for_each(|value| put_string(&mut out, value));
        } else {
            for (member, value) in members::all(&tree)? {
                put_string(&mut out, &member);
                match tree.kind {
                    Kind::Hash => put_string(&mut out, &value),
                    Kind::SortedSet => out.put_f64_le(sorted_set::score_of(&value)),
                    _ => {}
                }
            }
        }
    } else {
        put_string(&mut out, &entry.data);
    }
    Ok(Reply::bulk(sealed(out, VERSIONS.0)))
}

/// The payload without its version and checksum.
fn verified(payload: &Bytes) -> Option<Bytes> {
    let (checked, checksum) = payload.split_last_chunk()?;
    let (body, version) = checked.split_last_chunk()?;
    let is_valid = u16::from_le_bytes(*version) <= VERSIONS.1 && CHECKSUM.checksum(checked).to_le_bytes() == *checksum;
    is_valid.then(|| payload.slice_ref(body))
}

pub(crate) fn restore(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let (mut replaces, mut base, mut options) = (false, cx.now_ms, Options(&args[4..]));
    while let Some(option) = options.keyword() {
        match option.as_str() {
            "replace" => replaces = true,
            "absttl" => base = 0,
            "idletime" | "freq" => drop(int(options.value()?)?),
            _ => return Err(SYNTAX),
        }
    }
    ensure(replaces || cx.entry(&args[1])?.is_none(), fail("BUSYKEY Target key name already exists."))?;
    let expires_ms = match int(&args[2])? {
        ..0 => return Err(fail("ERR Invalid TTL value, must be >= 0")),
        0 => 0,
        ms => ms.saturating_add(base as i64) as u64,
    };
    cx.charge(args[3].len())?;
    let mut input = verified(&args[3]).ok_or(fail("ERR DUMP payload version or checksum are wrong"))?;
    let (marker, mut room) = (input.try_get_u8().map_err(|_| UNSUPPORTED)?, MAX_STRING_BYTES as u64);
    if marker == 0 {
        cx.put(&args[1], Entry { data: take_string(&mut input, &mut room)?, expires_ms, ..Entry::default() });
        return Ok(OK);
    }
    let mut tree = Tree::new(cx, TYPES.iter().find(|(known, _)| *known == marker).ok_or(UNSUPPORTED)?.1);
    tree.expires_ms = expires_ms;
    for rank in 0..take_length(&mut input).ok_or(UNSUPPORTED)? {
        let element = take_string(&mut input, &mut room)?;
        match tree.kind {
            Kind::List => tree.insert_at(rank, &element)?,
            Kind::Hash => drop(tree.put(members::key_of(&element), take_string(&mut input, &mut room)?)?),
            Kind::Set => drop(tree.put(members::key_of(&element), Bytes::new())?),
            _ => {
                let score = input.try_get_f64_le().ok().filter(|score| !score.is_nan()).ok_or(UNSUPPORTED)?;
                sorted_set::insert(&mut tree, &element, score)?;
            }
        }
    }
    tree.replace(&args[1]).map(|()| OK)
}
