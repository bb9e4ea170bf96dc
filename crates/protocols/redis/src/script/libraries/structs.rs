//! `struct`: values as the bytes of C types, with the sizes of 64-bit Linux.

use super::{add_result, check_size, raised};
use mlua::{Error, Lua, LuaString, MultiValue, Result, Table, Value};

const MAX_INTEGER_BYTES: usize = 32;

pub(super) fn install(lua: &Lua, library: &Table) -> Result<()> {
    library.raw_set("pack", lua.create_function(pack)?)?;
    library.raw_set("unpack", lua.create_function(unpack)?)?;
    library.raw_set("size", lua.create_function(size)?)
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Signed,
    Unsigned,
    Float,
    Padding,
    /// With a size of 0, it has the string's length when packed, and the previous value as its length when unpacked.
    Bytes,
    /// A string that ends with a zero byte.
    Terminated,
}

/// The rest of a format, and the settings that it has made so far.
struct Format<'a> {
    lua: &'a Lua,
    function: &'static str,
    rest: &'a [u8],
    is_big_endian: bool,
    alignment: usize,
}

impl<'a> Format<'a> {
    fn new(lua: &'a Lua, function: &'static str, format: &'a [u8]) -> Self {
        let rest = &format[..memchr::memchr(0, format).unwrap_or(format.len())];
        Format { lua, function, rest, is_big_endian: false, alignment: 1 }
    }

    fn bad_argument(&self, number: usize, why: &str) -> Error {
        raised(self.lua, format!("bad argument #{number} to '{}' ({why})", self.function))
    }

    fn number_or(&mut self, default: usize) -> Result<usize> {
        let (digits, rest) = self.rest.split_at(self.rest.iter().take_while(|byte| byte.is_ascii_digit()).count());
        self.rest = rest;
        match String::from_utf8_lossy(digits).parse::<i32>() {
            Ok(number) => Ok(number as usize),
            Err(_) if digits.is_empty() => Ok(default),
            Err(_) => Err(raised(self.lua, "integral size overflow")),
        }
    }

    /// The next field's kind and size, and its aligned position after `position` bytes.
    fn next(&mut self, position: usize) -> Result<Option<(Kind, usize, usize)>> {
        while let Some(&option) = self.rest.split_off_first() {
            let integer = if option.is_ascii_lowercase() { Kind::Signed } else { Kind::Unsigned };
            let (kind, size) = match option {
                b'b' | b'B' => (integer, 1),
                b'h' | b'H' => (integer, 2),
                b'l' | b'L' | b'T' => (integer, 8),
                b'i' | b'I' => (integer, self.number_or(4)?),
                b'f' => (Kind::Float, 4),
                b'd' => (Kind::Float, 8),
                b'x' => (Kind::Padding, 1),
                b'c' => (Kind::Bytes, self.number_or(1)?),
                b's' => (Kind::Terminated, 0),
                _ => {
                    self.set(option)?;
                    continue;
                }
            };
            if kind != Kind::Bytes && size > MAX_INTEGER_BYTES {
                return Err(raised(
                    self.lua,
                    format!("integral size {size} is larger than limit of {MAX_INTEGER_BYTES}"),
                ));
            }
            let mask = if kind == Kind::Bytes { 0 } else { size.min(self.alignment).saturating_sub(1) };
            return Ok(Some((kind, size, position + ((mask + 1 - (position & mask)) & mask))));
        }
        Ok(None)
    }

    fn set(&mut self, option: u8) -> Result<()> {
        match option {
            b' ' => {}
            b'<' | b'>' => self.is_big_endian = option == b'>',
            b'!' => self.alignment = self.number_or(8)?,
            _ => return Err(self.bad_argument(1, &format!("invalid format option '{}'", option.escape_ascii()))),
        }
        match self.alignment.is_power_of_two() {
            true => Ok(()),
            false => Err(raised(self.lua, format!("alignment {} is not a power of 2", self.alignment))),
        }
    }

    /// Turns a number's bytes from little-endian into the format's order, or back.
    fn order(&self, bytes: &mut [u8]) {
        if self.is_big_endian {
            bytes.reverse();
        }
    }
}

fn pack(lua: &Lua, (format, values): (LuaString, MultiValue)) -> Result<LuaString> {
    let (format, mut out) = (format.as_bytes(), Vec::new());
    let (mut format, mut values, mut argument) = (Format::new(lua, "pack", &format), values.into_iter(), 1);
    while let Some((kind, size, start)) = format.next(out.len())? {
        out.resize(start, 0);
        argument += usize::from(kind != Kind::Padding);
        let mut value = || values.next().unwrap_or(Value::Nil);
        match kind {
            Kind::Padding => out.push(0),
            Kind::Bytes | Kind::Terminated => {
                let text =
                    lua.coerce_string(value())?.ok_or_else(|| format.bad_argument(argument, "string expected"))?;
                let text = text.as_bytes();
                let taken = if size == 0 { Some(&text[..]) } else { text.get(..size) };
                // Redis names the argument after the string.
                out.extend(taken.ok_or_else(|| format.bad_argument(argument + 1, "string too short"))?);
                out.extend((kind == Kind::Terminated).then_some(0));
            }
            _ => {
                let number =
                    lua.coerce_number(value())?.ok_or_else(|| format.bad_argument(argument, "number expected"))?;
                let bits = match (kind, size) {
                    (Kind::Float, 4) => (number as f32).to_bits().into(),
                    (Kind::Float, _) => number.to_bits(),
                    _ if number < 0.0 => number as i64 as u64,
                    _ => number as u64,
                };
                out.extend(bits.to_le_bytes());
                out.resize(start + size, 0);
                format.order(&mut out[start..]);
            }
        }
        check_size(lua, out.len())?;
    }
    lua.create_string(out)
}

/// The values, and then the position after them.
fn unpack(lua: &Lua, (format, data, first): (LuaString, LuaString, Option<i64>)) -> Result<MultiValue> {
    let (format, data) = (format.as_bytes(), data.as_bytes());
    let (mut format, mut values) = (Format::new(lua, "unpack", &format), MultiValue::new());
    let position = usize::try_from(first.unwrap_or(1)).ok().and_then(|first| first.checked_sub(1));
    let mut position = position.ok_or_else(|| format.bad_argument(3, "offset must be 1 or greater"))?;
    while let Some((kind, mut size, start)) = format.next(position)? {
        let too_short = || format.bad_argument(2, "data string too short");
        let rest = data.get(start..).ok_or_else(too_short)?;
        if kind == Kind::Terminated {
            size = 1 + memchr::memchr(0, rest).ok_or_else(|| raised(lua, "unfinished string in data"))?;
        } else if (kind, size) == (Kind::Bytes, 0) {
            let previous = lua.coerce_number(values.pop_back().unwrap_or(Value::Nil))?;
            size = previous.ok_or_else(|| raised(lua, "format 'c0' needs a previous size"))? as i64 as usize;
        }
        let field = rest.get(..size).ok_or_else(too_short)?;
        position = start + size;
        let value = match kind {
            Kind::Padding => continue,
            Kind::Bytes => Value::String(lua.create_string(field)?),
            Kind::Terminated => Value::String(lua.create_string(&field[..size - 1])?),
            _ => Value::Number(number_in(&format, kind, field)),
        };
        add_result(lua, &mut values, value)?;
    }
    values.push_back(Value::Number((position + 1) as f64));
    Ok(values)
}

/// Of a longer integer, the low 64 bits count.
fn number_in(format: &Format, kind: Kind, field: &[u8]) -> f64 {
    let mut bytes = field.to_vec();
    format.order(&mut bytes);
    let bits = bytes.iter().rev().fold(0_u64, |bits, byte| bits << 8 | u64::from(*byte));
    let unused = 64 - 8 * field.len().clamp(1, 8);
    match (kind, field.len()) {
        (Kind::Float, 4) => f32::from_bits(bits as u32).into(),
        (Kind::Float, _) => f64::from_bits(bits),
        (Kind::Signed, _) => ((bits << unused) as i64 >> unused) as f64,
        _ => bits as f64,
    }
}

fn size(lua: &Lua, format: LuaString) -> Result<f64> {
    let format = format.as_bytes();
    let (mut format, mut position) = (Format::new(lua, "size", &format), 0);
    while let Some((kind, size, start)) = format.next(position)? {
        match (kind, size) {
            (Kind::Terminated, _) => return Err(format.bad_argument(1, "option 's' has no fixed size")),
            (Kind::Bytes, 0) => return Err(format.bad_argument(1, "option 'c0' has no fixed size")),
            _ => position = start + size,
        }
    }
    Ok(position as f64)
}
