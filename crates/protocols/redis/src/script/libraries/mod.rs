//! The libraries that Redis gives to scripts, and the start of `redis`.
//!
//! Lua's strings are bytes, and scripts store and compare what these libraries produce. They are therefore written to
//! give Redis's bytes, which general JSON and MessagePack libraries do not.

mod bit;
mod json;
mod json_decode;
mod msgpack;
mod random;
mod structs;

use crate::limits::{MAX_JSON_DEPTH, MAX_UNIT_BYTES};
use mlua::{Error, Lua, LuaString, MultiValue, Result, Table, Value};
use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Lua's stack holds no more.
const MAX_RESULTS: usize = 8_000;

/// Kept in the interpreter once a script has reached a limit that Redis does not have.
pub(super) struct Refusal(pub String);

pub(super) fn note_refusal(lua: &Lua, text: String) -> String {
    lua.set_app_data(Refusal(text.clone()));
    text
}

/// The flag that stops the running script.
struct Interrupt(Arc<AtomicBool>);

/// What the libraries remember from call to call.
pub(super) struct State {
    json: Arc<json::Settings>,
    random: Arc<random::Generator>,
}

impl State {
    pub(super) fn reset(&self, lua: &Lua, interrupt: Arc<AtomicBool>, seed: u64) {
        lua.set_app_data(Interrupt(interrupt));
        self.json.reset();
        self.random.seed(seed as u32);
    }
}

pub(super) fn install(lua: &Lua) -> Result<State> {
    let library = |name: &str| -> Result<Table> {
        let table = lua.create_table()?;
        lua.globals().raw_set(name, &table).map(|()| table)
    };
    let sha1hex = |lua: &Lua, text: Option<LuaString>| {
        Ok(super::digest(&text.ok_or_else(|| raised(lua, "wrong number of arguments"))?.as_bytes()))
    };
    library("redis")?.raw_set("sha1hex", lua.create_function(sha1hex)?)?;
    msgpack::install(lua, &library("cmsgpack")?)?;
    structs::install(lua, &library("struct")?)?;
    bit::install(lua, &library("bit")?)?;
    Ok(State {
        json: json::install(lua, &library("cjson")?)?,
        random: random::install(lua, &lua.globals().raw_get("math")?)?,
    })
}

/// An error that names the calling line, as those of Lua's own libraries do.
fn raised(lua: &Lua, text: impl Display) -> Error {
    match super::line_at(lua, 1) {
        Some(line) => Error::runtime(format!("user_script:{line}: {text}")),
        None => Error::runtime(text),
    }
}

/// Checks the size of a result outside the interpreter, whose memory limit does not cover it.
fn check_size(lua: &Lua, bytes: usize) -> Result<()> {
    match bytes <= MAX_UNIT_BYTES {
        true => Ok(()),
        false => Err(raised(lua, note_refusal(lua, "the encoded value exceeds the limit of 12 MiB".to_owned()))),
    }
}

/// Checks JSON's nesting against the script's setting and against our limit.
fn check_depth(lua: &Lua, depth: usize, setting: usize, text: impl FnOnce() -> String) -> Result<()> {
    if depth > MAX_JSON_DEPTH {
        return Err(raised(lua, note_refusal(lua, text())));
    }
    if depth > setting { Err(raised(lua, text())) } else { Ok(()) }
}

fn add_result(lua: &Lua, results: &mut MultiValue, value: Value) -> Result<()> {
    results.push_back(value);
    if results.len() <= MAX_RESULTS { Ok(()) } else { Err(raised(lua, "too many results")) }
}

fn number_of(value: &Value) -> Option<f64> {
    match value {
        Value::Integer(number) => Some(*number as f64),
        Value::Number(number) => Some(*number),
        _ => None,
    }
}

/// A table's number of keys and, if they are all positive integers, the greatest.
fn shape(lua: &Lua, table: &Table) -> Result<(usize, Option<usize>)> {
    // Walking an emptied table takes long and produces nothing, so no other limit would end a repeated walk.
    if lua.app_data_ref::<Interrupt>().is_some_and(|flag| flag.0.load(Ordering::Relaxed)) {
        return Err(Error::runtime("stopped"));
    }
    table.pairs::<Value, Value>().try_fold((0, Some(0)), |(count, greatest), pair| {
        let index = number_of(&pair?.0).filter(|index| *index >= 1.0 && index.fract() == 0.0);
        Ok((count + 1, greatest.zip(index).map(|(greatest, index)| (index as usize).max(greatest))))
    })
}
