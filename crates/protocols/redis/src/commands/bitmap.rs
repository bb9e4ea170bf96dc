//! Bitmaps and bit fields, which are strings.

use super::prelude::*;
use super::string::clamped_range;
use crate::context::check_length;
use crate::numbers::parse_int;
use std::ops::Range;

const BAD_OFFSET: Fail = fail("ERR bit offset is not an integer or out of range");

/// A bit offset. With `#`, it counts fields of `width` bits.
fn offset(arg: &[u8], width: Option<u32>) -> Result<u64> {
    let (digits, scale) = match (arg, width) {
        ([b'#', digits @ ..], Some(width)) => (digits, u64::from(width)),
        _ => (arg, 1),
    };
    at_least(digits, 0, BAD_OFFSET)?.checked_mul(scale).filter(|offset| *offset < 1 << 32).ok_or(BAD_OFFSET)
}

fn bit(data: &[u8], at: u64) -> bool {
    data.get((at / 8) as usize).is_some_and(|byte| byte & (0x80 >> (at % 8)) != 0)
}

fn set_bit(data: &mut [u8], at: u64, value: bool) {
    let (byte, mask) = (&mut data[(at / 8) as usize], 0x80 >> (at % 8));
    *byte = if value { *byte | mask } else { *byte & !mask };
}

/// A copy that is long enough for so many bits.
fn grown(cx: &Context, data: &[u8], bits: u64) -> Result<Vec<u8>> {
    check_length(bits.div_ceil(8))?;
    cx.charge((bits.div_ceil(8) as usize).saturating_sub(data.len()))?;
    let mut data = data.to_vec();
    data.resize(data.len().max(bits.div_ceil(8) as usize), 0);
    Ok(data)
}

pub(crate) fn getbit(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let at = offset(&args[2], None)?;
    Ok(bit(&cx.string(&args[1])?.unwrap_or_default().data, at).into())
}

pub(crate) fn setbit(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let at = offset(&args[2], None)?;
    ensure(matches!(&args[3][..], b"0" | b"1"), fail("ERR bit is not an integer or out of range"))?;
    let old = cx.string(&args[1])?.unwrap_or_default();
    let mut data = grown(cx, &old.data, at + 1)?;
    set_bit(&mut data, at, args[3][0] == b'1');
    if data != old.data {
        cx.put_string(&args[1], data, old.expires_ms);
    }
    Ok(bit(&old.data, at).into())
}

/// The bits from `start` to `end`, which count bytes unless `unit` is `BIT`.
fn bit_range(start: i64, end: i64, unit: Option<&Bytes>, len: usize) -> Result<Range<u64>> {
    let scale = match unit.map(|unit| word(unit)).as_deref() {
        None | Some("byte") => 8,
        Some("bit") => 1,
        Some(_) => return Err(SYNTAX),
    };
    let range = clamped_range(start, end, len as u64 * 8 / scale);
    Ok(range.start * scale..range.end * scale)
}

/// The bytes that a range touches, each with its position and without the bits outside of the range.
fn masked(data: &[u8], range: Range<u64>, invert: bool) -> impl Iterator<Item = (u64, u8)> {
    (range.start / 8..range.end.div_ceil(8)).map(move |at| {
        let (before, after) = (range.start.saturating_sub(at * 8), (at * 8 + 8).saturating_sub(range.end));
        let byte = if invert { !data[at as usize] } else { data[at as usize] };
        (at, byte & (0xff >> before) & (0xff << after))
    })
}

pub(crate) fn bitcount(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let Some(entry) = cx.string(&args[1])? else { return Ok(Reply::Int(0)) };
    let (start, end) = match args.len() {
        2 => (0, -1),
        4 | 5 => (int(&args[2])?, int(&args[3])?),
        _ => return Err(SYNTAX),
    };
    if start < 0 && start > end {
        return Ok(Reply::Int(0));
    }
    let range = bit_range(start, end, args.get(4), entry.data.len())?;
    Ok(masked(&entry.data, range, false).map(|(_, byte)| u64::from(byte.count_ones())).sum::<u64>().into())
}

pub(crate) fn bitpos(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let wanted = int(&args[2])?;
    ensure(matches!(wanted, 0 | 1), fail("ERR The bit argument must be 1 or 0."))?;
    let Some(entry) = cx.string(&args[1])? else { return Ok(Reply::Int(-wanted)) };
    ensure(args.len() <= 6, SYNTAX)?;
    let start = args.get(3).map_or(Ok(0), |start| int(start))?;
    bit_range(0, 0, args.get(5), 0)?;
    let range = bit_range(start, args.get(4).map_or(Ok(-1), |end| int(end))?, args.get(5), entry.data.len())?;
    Ok(match masked(&entry.data, range.clone(), wanted == 0).find(|(_, byte)| *byte != 0) {
        Some((at, byte)) => (at * 8 + u64::from(byte.leading_zeros())).into(),
        // Without an end, the string counts as padded with zeros.
        None if wanted == 0 && args.len() < 5 && !range.is_empty() => range.end.into(),
        None => Reply::Int(-1),
    })
}

pub(crate) fn bitop(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let combine: fn(u8, u8) -> u8 = match word(&args[1]).as_str() {
        "and" => |a, b| a & b,
        "or" => |a, b| a | b,
        "xor" => |a, b| a ^ b,
        "not" if args.len() == 4 => |a, _| a,
        "not" => return Err(fail("ERR BITOP NOT must be called with a single source key.")),
        _ => return Err(SYNTAX),
    };
    let mut result = cx.string(&args[3])?.unwrap_or_default().data.to_vec();
    for key in &args[4..] {
        let source = cx.string(key)?.unwrap_or_default().data;
        result.resize(result.len().max(source.len()), 0);
        cx.charge(result.len())?;
        let padded = source.iter().copied().chain(std::iter::repeat(0));
        result.iter_mut().zip(padded).for_each(|(byte, other)| *byte = combine(*byte, other));
    }
    if is(&args[1], "not") {
        result.iter_mut().for_each(|byte| *byte = !*byte);
    }
    let length = result.len();
    match length {
        0 => drop(cx.delete(&args[2])?),
        _ => cx.put_string(&args[2], result, 0),
    }
    Ok(length.into())
}

#[derive(Clone, Copy)]
enum Overflow {
    Wrap,
    Saturate,
    Fail,
}

/// One operation of `BITFIELD`.
struct Field {
    signed: bool,
    width: u32,
    offset: u64,
    /// Whether it adds, and the operand; `None` for `GET`.
    write: Option<(bool, i64)>,
    overflow: Overflow,
}

impl Field {
    fn wrap(&self, value: i128) -> i128 {
        let unused = 128 - self.width;
        if self.signed { (value << unused) >> unused } else { value & ((1 << self.width) - 1) }
    }

    fn run(&self, data: &mut [u8]) -> Reply {
        let bits = self.offset..self.offset + u64::from(self.width);
        let old = self.wrap(bits.clone().fold(0, |sum, at| sum << 1 | i128::from(bit(data, at))));
        let wanted = match self.write {
            None => return Reply::Int(old as i64),
            Some((true, operand)) => old + i128::from(operand),
            Some((false, operand)) if self.signed => i128::from(operand),
            Some((false, operand)) => i128::from(operand as u64),
        };
        let most = (1 << (self.width - u32::from(self.signed))) - 1;
        let clamped = wanted.clamp(if self.signed { -most - 1 } else { 0 }, most);
        let new = match self.overflow {
            Overflow::Wrap => self.wrap(wanted),
            Overflow::Fail if clamped != wanted => return Reply::Nil,
            _ => clamped,
        };
        bits.rev().enumerate().for_each(|(place, at)| set_bit(data, at, new >> place & 1 == 1));
        Reply::Int(if matches!(self.write, Some((true, _))) { new } else { old } as i64)
    }
}

pub(crate) fn bitfield(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    const BAD_TYPE: Fail =
        fail("ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.");
    let (mut fields, mut overflow, mut options) = (Vec::new(), Overflow::Wrap, Options(&args[2..]));
    while let Some(option) = options.keyword() {
        match (option.as_str(), options.0.len()) {
            ("get", 2..) | ("set" | "incrby", 3..) => {}
            ("overflow", 1..) => {
                overflow = match word(options.value()?).as_str() {
                    "wrap" => Overflow::Wrap,
                    "sat" => Overflow::Saturate,
                    "fail" => Overflow::Fail,
                    _ => return Err(fail("ERR Invalid OVERFLOW type specified")),
                };
                continue;
            }
            _ => return Err(SYNTAX),
        }
        let (signed, width) = match options.value()?.split_first().map(|(sign, width)| (*sign, parse_int(width))) {
            Some((b'i', Some(width @ 1..=64))) => (true, width as u32),
            Some((b'u', Some(width @ 1..=63))) => (false, width as u32),
            _ => return Err(BAD_TYPE),
        };
        let offset = offset(options.value()?, Some(width))?;
        let write = if option == "get" { None } else { Some((option == "incrby", int(options.value()?)?)) };
        fields.push(Field { signed, width, offset, write, overflow });
    }
    let end =
        fields.iter().filter(|field| field.write.is_some()).map(|field| field.offset + u64::from(field.width)).max();
    ensure(end.is_none() || is(&args[0], "bitfield"), fail("ERR BITFIELD_RO only supports the GET subcommand"))?;
    cx.charge(64 * fields.len())?;
    let old = cx.string(&args[1])?.unwrap_or_default();
    let mut data = grown(cx, &old.data, end.unwrap_or(0))?;
    let replies = fields.iter().map(|field| field.run(&mut data)).collect();
    if data != old.data {
        cx.put_string(&args[1], data, old.expires_ms);
    }
    Ok(Reply::Array(replies))
}
