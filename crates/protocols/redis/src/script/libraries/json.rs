//! `cjson`: its settings, and encoding.

use super::{check_depth, check_size, json_decode, number_of, raised, shape};
use crate::limits::MAX_JSON_DEPTH;
use mlua::{IntoLua, Lua, LuaString, Result, Table, Value};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Atomic only because an interpreter moves between threads.
#[derive(Default)]
pub(super) struct Setting(AtomicUsize);

impl Setting {
    pub(super) fn get(&self) -> usize {
        self.0.load(Relaxed)
    }

    fn set(&self, value: usize) {
        self.0.store(value, Relaxed);
    }
}

/// A switch is 0 for off and 1 for on.
#[derive(Default)]
pub(super) struct Settings {
    /// Whether a sparse array becomes an object. Unlike in Redis, it does by default.
    converts_sparse: Setting,
    /// An array is sparse if its greatest index exceeds `safe_length`, and its number of values times this ratio.
    sparse_ratio: Setting,
    safe_length: Setting,
    encode_depth: Setting,
    pub decode_depth: Setting,
    precision: Setting,
    /// Has no effect.
    keeps_buffer: Setting,
    /// With 2, infinities and NaN become `null`.
    encodes_invalid: Setting,
    pub decodes_invalid: Setting,
}

impl Settings {
    pub(super) fn reset(&self) {
        self.converts_sparse.set(1);
        self.sparse_ratio.set(2);
        self.safe_length.set(10);
        self.encode_depth.set(MAX_JSON_DEPTH);
        self.decode_depth.set(MAX_JSON_DEPTH);
        self.precision.set(14);
        self.keeps_buffer.set(1);
        self.encodes_invalid.set(0);
        self.decodes_invalid.set(1);
    }
}

/// Sets a number unless the argument is `nil`, and returns it.
fn set_number(lua: &Lua, setting: &Setting, new: Option<i64>, (least, most): (i64, i64)) -> Result<usize> {
    match new {
        Some(new) if (least..=most).contains(&new) => setting.set(new as usize),
        Some(_) => return Err(raised(lua, format!("expected integer between {least} and {most}"))),
        None => {}
    }
    Ok(setting.get())
}

/// The same for a switch, which takes a boolean or one of the names.
fn set_switch(lua: &Lua, setting: &Setting, new: Value, names: &[&str]) -> Result<Value> {
    match &new {
        Value::Nil => {}
        Value::Boolean(is_on) => setting.set(usize::from(*is_on)),
        _ => {
            let named = names.iter().position(|name| new.as_string().is_some_and(|new| new == name));
            setting.set(named.ok_or_else(|| raised(lua, format!("expected one of: {}", names.join(", "))))?);
        }
    }
    if setting.get() < 2 { (setting.get() == 1).into_lua(lua) } else { names[setting.get()].into_lua(lua) }
}

pub(super) fn install(lua: &Lua, cjson: &Table) -> Result<Arc<Settings>> {
    const ANY: i64 = i32::MAX as i64;
    const SWITCH: &[&str] = &["off", "on"];
    type Field = fn(&Settings) -> &Setting;
    let settings = Arc::<Settings>::default();
    settings.reset();
    let numbers: [(&str, Field, i64); 3] = [
        ("encode_max_depth", |all| &all.encode_depth, ANY),
        ("decode_max_depth", |all| &all.decode_depth, ANY),
        ("encode_number_precision", |all| &all.precision, 17),
    ];
    for (name, field, most) in numbers {
        let all = settings.clone();
        cjson.raw_set(name, lua.create_function(move |lua, new| set_number(lua, field(&all), new, (1, most)))?)?;
    }
    let switches: [(&str, Field, &[&str]); 3] = [
        ("encode_keep_buffer", |all| &all.keeps_buffer, SWITCH),
        ("encode_invalid_numbers", |all| &all.encodes_invalid, &["off", "on", "null"]),
        ("decode_invalid_numbers", |all| &all.decodes_invalid, SWITCH),
    ];
    for (name, field, names) in switches {
        let all = settings.clone();
        cjson.raw_set(name, lua.create_function(move |lua, new| set_switch(lua, field(&all), new, names))?)?;
    }
    let all = settings.clone();
    let sparse = move |lua: &Lua, (converts, ratio, length)| {
        Ok((
            set_switch(lua, &all.converts_sparse, converts, SWITCH)?,
            set_number(lua, &all.sparse_ratio, ratio, (0, ANY))?,
            set_number(lua, &all.safe_length, length, (0, ANY))?,
        ))
    };
    cjson.raw_set("encode_sparse_array", lua.create_function(sparse)?)?;

    let all = settings.clone();
    let encode = move |lua: &Lua, value: Value| {
        let mut encoder = Encoder { lua, settings: &all, out: Vec::new() };
        encoder.value(&value, 0)?;
        lua.create_string(encoder.out)
    };
    cjson.raw_set("encode", lua.create_function(encode)?)?;
    let all = settings.clone();
    let decode = move |lua: &Lua, text: LuaString| json_decode::decode(lua, &all, &text.as_bytes());
    cjson.raw_set("decode", lua.create_function(decode)?)?;
    let new = |lua: &Lua, ()| {
        let other = lua.create_table()?;
        install(lua, &other).map(|_| other)
    };
    cjson.raw_set("new", lua.create_function(new)?)?;
    cjson.raw_set("null", Value::NULL).map(|()| settings)
}

struct Encoder<'a> {
    lua: &'a Lua,
    settings: &'a Settings,
    out: Vec<u8>,
}

impl Encoder<'_> {
    fn value(&mut self, value: &Value, depth: usize) -> Result<()> {
        match value {
            Value::Boolean(flag) => self.out.extend(flag.to_string().bytes()),
            Value::Integer(number) => self.number(*number as f64)?,
            Value::Number(number) => self.number(*number)?,
            Value::String(text) => self.string(&text.as_bytes())?,
            Value::Table(table) => self.table(table, depth + 1)?,
            _ => self.out.extend(b"null"),
        }
        check_size(self.lua, self.out.len())
    }

    fn number(&mut self, number: f64) -> Result<()> {
        let text = match self.settings.encodes_invalid.get() {
            _ if number.is_finite() => significant_digits(number, self.settings.precision.get()),
            0 => return Err(raised(self.lua, "Cannot serialise number: must not be NaN or Inf")),
            1 => number.to_string().to_lowercase(),
            _ => "null".to_owned(),
        };
        self.out.extend(text.bytes());
        Ok(())
    }

    fn string(&mut self, text: &[u8]) -> Result<()> {
        self.out.push(b'"');
        for &byte in text {
            match byte {
                b'"' | b'\\' | b'/' => self.out.extend([b'\\', byte]),
                8..=10 | 12 | 13 => self.out.extend([b'\\', b"btn fr"[usize::from(byte - 8)]]),
                0..32 | 127 => self.out.extend(format!("\\u{byte:04x}").bytes()),
                _ => self.out.push(byte),
            }
            check_size(self.lua, self.out.len())?;
        }
        self.out.push(b'"');
        Ok(())
    }

    /// The length, if the table is to be an array.
    fn array_length(&self, table: &Table) -> Result<Option<usize>> {
        let (count, Some(length @ 1..)) = shape(self.lua, table)? else { return Ok(None) };
        let ratio = self.settings.sparse_ratio.get();
        let is_sparse = ratio > 0 && length > count * ratio && length > self.settings.safe_length.get();
        if is_sparse && self.settings.converts_sparse.get() == 0 {
            return Err(raised(self.lua, "Cannot serialise table: excessively sparse array"));
        }
        Ok((!is_sparse).then_some(length))
    }

    fn table(&mut self, table: &Table, depth: usize) -> Result<()> {
        let too_deep = || format!("Cannot serialise, excessive nesting ({depth})");
        check_depth(self.lua, depth, self.settings.encode_depth.get(), too_deep)?;
        if let Some(length) = self.array_length(table)? {
            for index in 1..=length {
                self.out.push(if index == 1 { b'[' } else { b',' });
                self.value(&table.raw_get(index)?, depth)?;
            }
            self.out.push(b']');
            return Ok(());
        }
        self.out.push(b'{');
        for (at, pair) in table.pairs::<Value, Value>().enumerate() {
            let (key, value) = pair?;
            self.out.extend((at > 0).then_some(b','));
            self.key(&key)?;
            self.value(&value, depth)?;
        }
        self.out.push(b'}');
        Ok(())
    }

    fn key(&mut self, key: &Value) -> Result<()> {
        if let Value::String(text) = key {
            self.string(&text.as_bytes())?;
        } else if key.is_boolean() || number_of(key).is_some() {
            self.out.push(b'"');
            self.value(key, 0)?;
            self.out.push(b'"');
        } else {
            let text = format!("Cannot serialise {}: table key must be a number or string", key.type_name());
            return Err(raised(self.lua, text));
        }
        self.out.push(b':');
        Ok(())
    }
}

/// A finite number as C's `%.*g` prints it.
fn significant_digits(number: f64, digits: usize) -> String {
    fn trimmed(text: &str) -> &str {
        if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { text }
    }
    let scientific = format!("{number:.*e}", digits - 1);
    let (mantissa, exponent) = scientific.split_once('e').unwrap_or_default();
    let exponent: i32 = exponent.parse().unwrap_or(0);
    match usize::try_from(digits as i32 - 1 - exponent) {
        Ok(places) if exponent >= -4 => trimmed(&format!("{number:.places$}")).to_owned(),
        _ => format!("{}e{exponent:+03}", trimmed(mantissa)),
    }
}
