//! The libraries that Redis gives to scripts: `cjson`, `cmsgpack`, `bit`, and the start of `redis`.

use crate::limits::{MAX_DEPTH, MAX_UNIT_BYTES};
use mlua::{Error, Lua, LuaString, Result, Table, Value, Variadic};
use serde::de::{self, DeserializeSeed, MapAccess, SeqAccess};
use serde::ser::{self, Serialize, SerializeMap, SerializeSeq, Serializer};
use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

pub(super) fn install(lua: &Lua, interrupt: Arc<AtomicBool>) -> Result<()> {
    let library = |name: &str| -> Result<Table> {
        let table = lua.create_table()?;
        lua.globals().raw_set(name, &table).map(|()| table)
    };
    library("redis")?
        .raw_set("sha1hex", lua.create_function(|_, text: LuaString| Ok(super::digest(&text.as_bytes())))?)?;

    let cjson = library("cjson")?;
    cjson.raw_set("null", Value::NULL)?;
    let flag = interrupt.clone();
    let encode = move |_: &Lua, value: Value| {
        let encoded =
            Encoded { value: &value, is_json: true, depth: 0, room: &Cell::new(MAX_UNIT_BYTES), interrupt: &flag };
        serde_json::to_string(&encoded).map(|text| text.replace('/', "\\/")).map_err(Error::runtime)
    };
    cjson.raw_set("encode", lua.create_function(encode)?)?;
    let decode = |lua: &Lua, text: LuaString| {
        let text = text.as_bytes();
        let mut input = serde_json::Deserializer::from_slice(&text);
        let value = Decoder { lua, is_json: true, depth: 0 }.deserialize(&mut input);
        value.and_then(|value| input.end().map(|()| value)).map_err(Error::runtime)
    };
    cjson.raw_set("decode", lua.create_function(decode)?)?;

    let cmsgpack = library("cmsgpack")?;
    let pack = move |lua: &Lua, values: Variadic<Value>| {
        let (mut out, room) = (Vec::new(), Cell::new(MAX_UNIT_BYTES));
        for value in values.iter() {
            let encoded = Encoded { value, is_json: false, depth: 0, room: &room, interrupt: &interrupt };
            rmp_serde::encode::write(&mut out, &encoded).map_err(Error::runtime)?;
        }
        lua.create_string(out)
    };
    cmsgpack.raw_set("pack", lua.create_function(pack)?)?;
    let unpack = |lua: &Lua, data: LuaString| {
        let (data, mut values) = (data.as_bytes(), Variadic::new());
        let mut rest = &data[..];
        // Lua's stack holds no more results than this.
        while !rest.is_empty() && values.len() < 8000 {
            let decoder = Decoder { lua, is_json: false, depth: 0 };
            values.push(decoder.deserialize(&mut rmp_serde::Deserializer::new(&mut rest)).map_err(Error::runtime)?);
        }
        Ok(values)
    };
    cmsgpack.raw_set("unpack", lua.create_function(unpack)?)?;
    install_bit(lua, &library("bit")?)
}

fn install_bit(lua: &Lua, bit: &Table) -> Result<()> {
    fn bits(number: f64) -> u32 {
        number.round_ties_even() as i64 as u32
    }
    type Operation = fn(u32, u32) -> u32;
    let folds: [(&str, Operation); 9] = [
        ("tobit", |a, _| a),
        ("band", |a, b| a & b),
        ("bor", |a, b| a | b),
        ("bxor", |a, b| a ^ b),
        ("lshift", u32::wrapping_shl),
        ("rshift", u32::wrapping_shr),
        ("arshift", |a, b| (a as i32).wrapping_shr(b) as u32),
        ("rol", u32::rotate_left),
        ("ror", u32::rotate_right),
    ];
    for (name, operation) in folds {
        let fold = move |_: &Lua, (first, rest): (f64, Variadic<f64>)| {
            Ok(rest.iter().copied().map(bits).fold(bits(first), operation) as i32)
        };
        bit.raw_set(name, lua.create_function(fold)?)?;
    }
    bit.raw_set("bnot", lua.create_function(|_, number: f64| Ok(!bits(number) as i32))?)?;
    bit.raw_set("bswap", lua.create_function(|_, number: f64| Ok(bits(number).swap_bytes() as i32))?)?;
    let hex = |_: &Lua, (number, digits): (f64, Option<i32>)| {
        let digits = digits.unwrap_or(8);
        let text = format!("{:08x}", bits(number)).split_off(8 - digits.unsigned_abs().min(8) as usize);
        Ok(if digits < 0 { text.to_uppercase() } else { text })
    };
    bit.raw_set("tohex", lua.create_function(hex)?)
}

/// A Lua value on its way to JSON or MessagePack.
struct Encoded<'a> {
    value: &'a Value,
    is_json: bool,
    depth: usize,
    /// Bytes that may still be produced.
    room: &'a Cell<usize>,
    /// Walking an emptied table takes long and produces nothing.
    interrupt: &'a AtomicBool,
}

impl Serialize for Encoded<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> std::result::Result<S::Ok, S::Error> {
        let size = 2 + if let Value::String(text) = self.value { text.as_bytes().len() } else { 0 };
        let room = self.room.get().checked_sub(size).filter(|_| self.depth < MAX_DEPTH);
        self.room.set(room.ok_or_else(|| ser::Error::custom("Cannot serialise, the value is too large or too deep"))?);
        let table = match self.value {
            Value::Boolean(flag) => return out.serialize_bool(*flag),
            Value::Integer(number) => return out.serialize_i64(*number),
            Value::Number(number) if self.is_json && !number.is_finite() => {
                return Err(ser::Error::custom("Cannot serialise number: must not be NaN or Inf"));
            }
            Value::Number(number) => return out.serialize_f64(*number),
            Value::String(text) if self.is_json || text.to_str().is_ok() => {
                return out.serialize_str(&text.to_string_lossy());
            }
            Value::String(text) => return out.serialize_bytes(&text.as_bytes()),
            Value::Table(table) => table,
            _ => return out.serialize_unit(),
        };
        if self.interrupt.load(Ordering::Relaxed) {
            return Err(ser::Error::custom("stopped"));
        }
        let inner = |value| Encoded { value, depth: self.depth + 1, ..*self };
        let (mut count, mut is_array, length) = (0, true, table.raw_len());
        for (key, _) in table.pairs::<Value, Value>().flatten() {
            is_array &= matches!(key, Value::Integer(index) if (1..=length as i64).contains(&index));
            count += 1;
        }
        if is_array && (count > 0 || !self.is_json) {
            let mut array = out.serialize_seq(Some(length))?;
            for index in 1..=length {
                let value = table.raw_get::<Value>(index).map_err(ser::Error::custom)?;
                array.serialize_element(&Encoded { value: &value, ..inner(self.value) })?;
            }
            return array.end();
        }
        let mut map = out.serialize_map(Some(count))?;
        for (key, value) in table.pairs::<Value, Value>().flatten() {
            let (key, value) =
                (Encoded { value: &key, ..inner(self.value) }, Encoded { value: &value, ..inner(self.value) });
            map.serialize_entry(&key, &value)?;
        }
        map.end()
    }
}

/// Builds Lua values directly, so that the interpreter's memory limit covers them.
#[derive(Clone, Copy)]
struct Decoder<'a> {
    lua: &'a Lua,
    is_json: bool,
    depth: usize,
}

impl<'de> DeserializeSeed<'de> for Decoder<'_> {
    type Value = Value;

    fn deserialize<D: de::Deserializer<'de>>(self, input: D) -> std::result::Result<Value, D::Error> {
        match self.depth < MAX_DEPTH {
            true => input.deserialize_any(Decoder { depth: self.depth + 1, ..self }),
            false => Err(de::Error::custom("Found too many nested data structures")),
        }
    }
}

impl<'de> de::Visitor<'de> for Decoder<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut std::fmt::Formatter) -> std::fmt::Result {
        f.write_str("a value that Lua can hold")
    }

    fn visit_unit<E>(self) -> std::result::Result<Value, E> {
        Ok(if self.is_json { Value::NULL } else { Value::Nil })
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
