//! Replies as Lua values, and Lua values as replies.

use crate::args::{REPLY_TOO_LARGE, Result, ensure, refuse};
use crate::context::Context;
use crate::limits::{MAX_DEPTH, MAX_UNIT_BYTES};
use crate::numbers::format_double;
use crate::reply::{Reply, put_bulk, put_simple};
use bytes::Bytes;
use mlua::{Lua, LuaString, Table, Value};

/// `resp3` is the protocol that the script has chosen.
pub(super) fn to_lua(lua: &Lua, reply: Reply, resp3: bool) -> mlua::Result<Value> {
    let string = |text: &[u8]| lua.create_string(text).map(Value::String);
    let wrapped = |name: &str, value: Value| lua.create_table_from([(name, value)]).map(Value::Table);
    match reply {
        Reply::Status(text) => wrapped("ok", string(&text)?),
        Reply::Error(text) => wrapped("err", string(text.as_bytes())?),
        Reply::Int(number) => Ok(Value::Number(number as f64)),
        Reply::Bulk(data) => string(&data),
        Reply::Encoded(data) => to_lua(lua, Reply::decode(&data).ok().flatten().map_or(Reply::Nil, |it| it.0), resp3),
        Reply::Text(text) => string(text.as_bytes()),
        Reply::Double(number) if resp3 => wrapped("double", Value::Number(number)),
        Reply::Double(number) => string(format_double(number).as_bytes()),
        Reply::Nil | Reply::NilArray => Ok(if resp3 { Value::Nil } else { Value::Boolean(false) }),
        Reply::Set(items) if resp3 => {
            let set = lua.create_table()?;
            items.into_iter().try_for_each(|item| set.raw_set(to_lua(lua, item, resp3)?, true))?;
            wrapped("set", Value::Table(set))
        }
        Reply::Map(items) if resp3 => {
            let (map, mut items) = (lua.create_table()?, items.into_iter());
            while let Some((key, value)) = items.next().zip(items.next()) {
                map.raw_set(to_lua(lua, key, resp3)?, to_lua(lua, value, resp3)?)?;
            }
            wrapped("map", Value::Table(map))
        }
        Reply::Pairs(items) if resp3 => {
            to_lua(lua, Reply::Array(items.chunks(2).map(|pair| Reply::Array(pair.to_vec())).collect()), resp3)
        }
        Reply::Array(items) | Reply::Set(items) | Reply::Map(items) | Reply::Pairs(items) | Reply::Push(items) => {
            let table = lua.create_table_with_capacity(items.len(), 0)?;
            items.into_iter().zip(1..).try_for_each(|(item, at)| table.raw_set(at, to_lua(lua, item, resp3)?))?;
            Ok(Value::Table(table))
        }
    }
}

/// A script's result, for the client's protocol. `resp3` is the protocol that the script has chosen.
pub(super) fn to_reply(cx: &Context, value: &Value, resp3: bool) -> Result<Reply> {
    Conversion { cx, resp3, room: MAX_UNIT_BYTES }.value(value, 0)
}

struct Conversion<'a> {
    cx: &'a Context<'a>,
    resp3: bool,
    /// Bounds the size, since a small table can contain itself many times.
    room: usize,
}

impl Conversion<'_> {
    fn take(&mut self, bytes: usize) -> Result<()> {
        self.room.checked_sub(bytes).map(|left| self.room = left).ok_or(REPLY_TOO_LARGE)
    }

    fn copy(&mut self, text: &LuaString) -> Result<Bytes> {
        self.take(text.as_bytes().len()).map(|()| text.as_bytes().to_vec().into())
    }

    fn value(&mut self, value: &Value, depth: usize) -> Result<Reply> {
        ensure(depth < MAX_DEPTH, refuse("ERR reached lua stack limit"))?;
        self.take(8)?;
        match value {
            Value::String(text) => self.copy(text).map(Reply::Bulk),
            Value::Integer(number) => Ok(Reply::Int(*number)),
            Value::Number(number) => Ok(Reply::Int(*number as i64)),
            Value::Boolean(flag) if self.resp3 && self.cx.resp3.get() => {
                Ok(Reply::Encoded(if *flag { "#t\r\n" } else { "#f\r\n" }.into()))
            }
            Value::Boolean(flag) if *flag || self.resp3 => Ok(Reply::from(*flag)),
            Value::Table(table) => self.table(table, depth + 1),
            _ => Ok(Reply::Nil),
        }
    }

    fn table(&mut self, table: &Table, depth: usize) -> Result<Reply> {
        let field = |table: &Table, name: &str| table.raw_get::<Value>(name).unwrap_or(Value::Nil);
        for name in ["err", "ok", "double", "big_number", "verbatim_string", "map", "set"] {
            return match (name, field(table, name)) {
                ("err", Value::String(text)) => Ok(Reply::Error(String::from_utf8_lossy(&self.copy(&text)?).into())),
                ("ok", Value::String(text)) => self.copy(&text).map(Reply::Status),
                ("double", Value::Number(number)) => Ok(Reply::Double(number)),
                ("double", Value::Integer(number)) => Ok(Reply::Double(number as f64)),
                ("big_number", Value::String(digits)) => {
                    self.only_resp3(&digits, |out, digits| put_simple(out, b'(', digits))
                }
                ("verbatim_string", Value::Table(parts)) => {
                    let (Value::String(format), Value::String(text)) =
                        (field(&parts, "format"), field(&parts, "string"))
                    else {
                        continue;
                    };
                    let format: Vec<u8> = format.as_bytes().iter().chain(b"   ").take(3).copied().collect();
                    self.only_resp3(&text, |out, text| put_bulk(out, b'=', &[&format[..], b":", text].concat()))
                }
                ("map", Value::Table(map)) => self.entries(&map, 2, depth).map(Reply::Map),
                ("set", Value::Table(set)) => self.entries(&set, 1, depth).map(Reply::Set),
                _ => continue,
            };
        }
        let items = table.sequence_values::<Value>().map_while(|item| item.ok());
        items.map(|item| self.value(&item, depth)).collect::<Result<_>>().map(Reply::Array)
    }

    /// A text of a type that RESP2 lacks, and sends as a bulk string.
    fn only_resp3(&mut self, text: &LuaString, encode: impl FnOnce(&mut Vec<u8>, &[u8])) -> Result<Reply> {
        let (text, mut out) = (self.copy(text)?, Vec::new());
        if !self.cx.resp3.get() {
            return Ok(Reply::Bulk(text));
        }
        encode(&mut out, &text);
        Ok(Reply::Encoded(out.into()))
    }

    /// A table's keys, with their values if the width is 2.
    fn entries(&mut self, table: &Table, width: usize, depth: usize) -> Result<Vec<Reply>> {
        // Walking an emptied table takes long and uses no room.
        self.cx.charge(0)?;
        let parts =
            table.pairs::<Value, Value>().flatten().flat_map(|(key, value)| [key, value].into_iter().take(width));
        parts.map(|part| self.value(&part, depth)).collect()
    }
}
