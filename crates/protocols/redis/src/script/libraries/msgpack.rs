//! `cmsgpack`.

use super::{add_result, check_size, note_refusal, number_of, raised, shape};
use crate::limits::MAX_DEPTH;
use mlua::{Error, Lua, LuaString, MultiValue, Result, Table, Value};
use rmp::encode::{self, ByteBuf};
use serde::de::{self, DeserializeSeed, MapAccess, SeqAccess};

/// Redis packs `nil` in place of the tables at this depth. Here that happens only to a value that is deeper than
/// [`MAX_DEPTH`], such as one that contains itself.
const CUT_DEPTH: usize = 16;

pub(super) fn install(lua: &Lua, cmsgpack: &Table) -> Result<()> {
    let pack = |lua: &Lua, values: MultiValue| {
        let mut encoder = Encoder { lua, out: ByteBuf::new() };
        for value in &values {
            let start = encoder.out.as_slice().len();
            if !encoder.value(value, MAX_DEPTH, false)? {
                encoder.out.as_mut_vec().truncate(start);
                encoder.value(value, CUT_DEPTH, true)?;
            }
        }
        lua.create_string(encoder.out.as_slice())
    };
    cmsgpack.raw_set("pack", lua.create_function(pack)?)?;
    let all = |lua: &Lua, data: LuaString| unpack(lua, &data.as_bytes(), 0, 0);
    cmsgpack.raw_set("unpack", lua.create_function(all)?)?;
    let one =
        |lua: &Lua, (data, offset): (LuaString, Option<i64>)| unpack(lua, &data.as_bytes(), 1, offset.unwrap_or(0));
    cmsgpack.raw_set("unpack_one", lua.create_function(one)?)?;
    let some = |lua: &Lua, (data, limit, offset): (LuaString, i64, Option<i64>)| {
        unpack(lua, &data.as_bytes(), limit, offset.unwrap_or(0))
    };
    cmsgpack.raw_set("unpack_limit", lua.create_function(some)?)
}

struct Encoder<'a> {
    lua: &'a Lua,
    out: ByteBuf,
}

impl Encoder<'_> {
    /// Packs `levels` of tables. Deeper ones become `nil` if it `cuts`, and otherwise it stops and returns false.
    fn value(&mut self, value: &Value, levels: usize, cuts: bool) -> Result<bool> {
        let out = &mut self.out;
        match (value, number_of(value)) {
            (Value::Table(table), _) if levels > 0 => return self.table(table, levels - 1, cuts),
            (Value::Table(_), _) if !cuts => return Ok(false),
            (Value::Boolean(flag), _) => encode::write_bool(out, *flag).map_err(Error::runtime)?,
            (Value::String(text), _) => {
                encode::write_str_len(out, text.as_bytes().len() as u32).map_err(Error::runtime)?;
                out.as_mut_vec().extend_from_slice(&text.as_bytes());
            }
            (_, Some(number)) if number.fract() == 0.0 && (i64::MIN as f64..i64::MAX as f64).contains(&number) => {
                encode::write_sint(out, number as i64).map_err(Error::runtime)?;
            }
            (_, Some(number)) if f64::from(number as f32) == number => {
                encode::write_f32(out, number as f32).map_err(Error::runtime)?;
            }
            (_, Some(number)) => encode::write_f64(out, number).map_err(Error::runtime)?,
            _ => encode::write_nil(out).map_err(Error::runtime)?,
        }
        check_size(self.lua, self.out.as_slice().len()).map(|()| true)
    }

    fn table(&mut self, table: &Table, levels: usize, cuts: bool) -> Result<bool> {
        let (count, greatest) = shape(self.lua, table)?;
        check_size(self.lua, self.out.as_slice().len())?;
        if greatest == Some(count) {
            encode::write_array_len(&mut self.out, count as u32).map_err(Error::runtime)?;
            for index in 1..=count {
                if !self.value(&table.raw_get(index)?, levels, cuts)? {
                    return Ok(false);
                }
            }
            return Ok(true);
        }
        encode::write_map_len(&mut self.out, count as u32).map_err(Error::runtime)?;
        for pair in table.pairs::<Value, Value>() {
            let (key, value) = pair?;
            if !self.value(&key, levels, cuts)? || !self.value(&value, levels, cuts)? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// All values if both numbers are 0. Otherwise the next offset, or -1 at the end, precedes up to `limit` values.
fn unpack(lua: &Lua, data: &[u8], limit: i64, offset: i64) -> Result<MultiValue> {
    let length = data.len();
    if offset < 0 || limit < 0 {
        return Err(raised(lua, format!("Invalid request to unpack with offset of {offset} and limit of {length}.")));
    }
    let beyond = || raised(lua, format!("Start offset {offset} greater than input length {length}."));
    let (mut rest, mut values) = (data.get(offset as usize..).ok_or_else(beyond)?, MultiValue::new());
    let takes_all = (limit, offset) == (0, 0);
    while !rest.is_empty() && (takes_all || values.len() < limit as usize) {
        let value = Decoder { lua, depth: 0 }.deserialize(&mut rmp_serde::Deserializer::new(&mut rest));
        add_result(lua, &mut values, value.map_err(|error| raised(lua, describe(error)))?)?;
    }
    if !takes_all {
        values.push_front(Value::Integer(if rest.is_empty() { -1 } else { (length - rest.len()) as i64 }));
    }
    Ok(values)
}

fn describe(error: rmp_serde::decode::Error) -> String {
    use rmp_serde::decode::Error::{InvalidDataRead, InvalidMarkerRead, Syntax};
    match error {
        InvalidMarkerRead(_) | InvalidDataRead(_) => "Missing bytes in input.".to_owned(),
        Syntax(text) => text,
        _ => "Bad data format in input.".to_owned(),
    }
}

/// Builds Lua values directly, so that the interpreter's memory limit covers them.
#[derive(Clone, Copy)]
struct Decoder<'a> {
    lua: &'a Lua,
    depth: usize,
}

impl<'de> DeserializeSeed<'de> for Decoder<'_> {
    type Value = Value;

    fn deserialize<D: de::Deserializer<'de>>(self, input: D) -> std::result::Result<Value, D::Error> {
        match self.depth <= MAX_DEPTH {
            true => input.deserialize_any(Decoder { depth: self.depth + 1, ..self }),
            false => Err(de::Error::custom(note_refusal(self.lua, "Found too many nested data structures".into()))),
        }
    }
}

impl<'de> de::Visitor<'de> for Decoder<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut std::fmt::Formatter) -> std::fmt::Result {
        f.write_str("a value that Lua can hold")
    }

    fn visit_unit<E>(self) -> std::result::Result<Value, E> {
        Ok(Value::Nil)
    }

    fn visit_bool<E>(self, flag: bool) -> std::result::Result<Value, E> {
        Ok(Value::Boolean(flag))
    }

    fn visit_i64<E>(self, number: i64) -> std::result::Result<Value, E> {
        Ok(Value::Number(number as f64))
    }

    fn visit_u64<E>(self, number: u64) -> std::result::Result<Value, E> {
        Ok(Value::Number(number as f64))
    }

    fn visit_f64<E>(self, number: f64) -> std::result::Result<Value, E> {
        Ok(Value::Number(number))
    }

    fn visit_str<E: de::Error>(self, text: &str) -> std::result::Result<Value, E> {
        self.visit_bytes(text.as_bytes())
    }

    fn visit_bytes<E: de::Error>(self, data: &[u8]) -> std::result::Result<Value, E> {
        self.lua.create_string(data).map(Value::String).map_err(E::custom)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> std::result::Result<Value, A::Error> {
        let (table, mut index) = (self.lua.create_table().map_err(de::Error::custom)?, 0);
        while let Some(item) = items.next_element_seed(self)? {
            index += 1;
            table.raw_set(index, item).map_err(de::Error::custom)?;
        }
        Ok(Value::Table(table))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> std::result::Result<Value, A::Error> {
        let table = self.lua.create_table().map_err(de::Error::custom)?;
        while let Some((key, value)) = entries.next_entry_seed(self, self)? {
            table.raw_set(key, value).map_err(de::Error::custom)?;
        }
        Ok(Value::Table(table))
    }
}
