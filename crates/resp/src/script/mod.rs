//! Lua scripts. Each run gets a fresh interpreter with limits of memory and time, so scripts share no state.

mod libraries;
mod patterns;

use crate::args::{Fail, Result, ensure, fail, int, is, word};
use crate::context::Context;
use crate::limits::{MAX_DEPTH, MAX_SCRIPT_INSTRUCTIONS, MAX_SCRIPT_MEMORY, MAX_UNIT_BYTES};
use crate::numbers::format_double;
use crate::reply::Reply;
use crate::table;
use crate::unit::Effect;
use bytes::Bytes;
use mlua::chunk::ChunkMode;
use mlua::debug::DebugEvent;
use mlua::{Function, HookTriggers, Lua, LuaOptions, StdLib, Value, Variadic, VmState};
use std::cell::Cell;
use std::rc::Rc;
use std::sync::atomic::Ordering;

/// Few, because one instruction can copy a large string. Each call is checked too: a library function can take longer.
const INSTRUCTIONS_PER_CHECK: u32 = 250;
const READ_ONLY: Fail = fail("ERR Write commands are not allowed from read-only scripts.");

/// The SHA-1 digest in hexadecimal, which names a script.
pub(crate) fn digest(source: &[u8]) -> String {
    hex::encode(ring::digest::digest(&ring::digest::SHA1_FOR_LEGACY_USE_ONLY, source))
}

fn interpreter() -> mlua::Result<Lua> {
    let lua = Lua::new_with(StdLib::TABLE | StdLib::STRING | StdLib::MATH, LuaOptions::new())?;
    lua.set_memory_limit(MAX_SCRIPT_MEMORY)?;
    Ok(lua)
}

/// Only text is accepted: Lua does not verify bytecode.
fn compile(lua: &Lua, source: &[u8]) -> Result<Function> {
    // The line of a shebang stays, so that errors have the right line numbers.
    let start = if source.starts_with(b"#!lua") { memchr::memchr(b'\n', source).unwrap_or(source.len()) } else { 0 };
    let compiled = lua.load(&source[start..]).set_name("@user_script").set_mode(ChunkMode::Text).into_function();
    compiled.map_err(|error| format!("ERR Error compiling script (new function): {}", message(&error)).into())
}

/// Checks that a script compiles.
pub(crate) fn check(source: &[u8]) -> Result<()> {
    compile(&interpreter().map_err(|error| format!("ERR {}", message(&error)))?, source).map(drop)
}

fn message(error: &mlua::Error) -> String {
    match error {
        mlua::Error::SyntaxError { message, .. } | mlua::Error::RuntimeError(message) => message.clone(),
        mlua::Error::CallbackError { cause, .. } => message(cause),
        other => other.to_string(),
    }
}

/// `EVAL` and `EVAL_RO`. The connection has replaced the digest of an `EVALSHA` with the script.
pub(crate) fn eval(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let count = usize::try_from(int(&args[2])?).map_err(|_| fail("ERR Number of keys can't be negative"))?;
    let split = args[3..].split_at_checked(count);
    let (keys, arguments) = split.ok_or(fail("ERR Number of keys can't be greater than number of args"))?;
    let interrupt = cx.environment.interrupt.clone().ok_or(Fail::Aborted)?;
    let (stopped, checks) = (Rc::new(Cell::new(false)), Cell::new(0));
    let run = Run { cx, may_write: !word(&args[0]).ends_with("_ro"), stopped: stopped.clone() };
    let outcome = interpreter().and_then(|lua| {
        lua.set_hook(HookTriggers::new().on_calls().every_nth_instruction(INSTRUCTIONS_PER_CHECK), move |_, debug| {
            if debug.event() == DebugEvent::Count {
                checks.set(checks.get() + u64::from(INSTRUCTIONS_PER_CHECK));
            }
            stopped.set(stopped.get() || interrupt.load(Ordering::Relaxed) || checks.get() > MAX_SCRIPT_INSTRUCTIONS);
            if stopped.get() { Err(mlua::Error::runtime("stopped")) } else { Ok(VmState::Continue) }
        })?;
        run.script(&lua, &args[1], keys, arguments)
    });
    match outcome {
        _ if cx.effects.borrow().iter().any(|effect| matches!(effect, Effect::Redirect(_))) => Ok(Reply::Nil),
        Err(mlua::Error::MemoryError(_)) => Err(Fail::Aborted),
        _ if run.stopped.get() => Err(Fail::Aborted),
        Err(error) => Err(format!("ERR {}", message(&error)).into()),
        Ok(reply) => reply,
    }
}

struct Run<'a> {
    cx: &'a Context<'a>,
    may_write: bool,
    /// A limit was reached. The script cannot catch that.
    stopped: Rc<Cell<bool>>,
}

impl Run<'_> {
    fn script(&self, lua: &Lua, source: &[u8], keys: &[Bytes], arguments: &[Bytes]) -> mlua::Result<Result<Reply>> {
        let script = match compile(lua, source) {
            Ok(script) => script,
            Err(error) => return Ok(Err(error)),
        };
        for (name, list) in [("KEYS", keys), ("ARGV", arguments)] {
            // One at a time: Rust can hold only about 8,000 references into the interpreter.
            let strings = lua.create_table_with_capacity(list.len(), 0)?;
            for arg in list {
                strings.raw_push(lua.create_string(arg)?)?;
            }
            lua.globals().raw_set(name, strings)?;
        }
        libraries::install(lua, self.cx.environment.interrupt.clone().unwrap_or_default())?;
        lua.scope(|scope| {
            let invoke = scope.create_function(|lua, args: Variadic<Value>| self.invoke(lua, &args))?;
            let must_stop = scope.create_function(|_, problem: Value| Ok(self.must_stop(&problem)))?;
            let prelude = lua.load(include_str!("prelude.lua")).set_name("@sandbox");
            let rehearse = scope.create_function(|lua, arguments| self.rehearse(lua, arguments))?;
            let sandbox: Function = prelude.call((invoke, must_stop, rehearse, lua.create_function(locate)?))?;
            let (succeeded, value): (bool, Value) = sandbox.call(script)?;
            let mut room = MAX_UNIT_BYTES;
            let reply = to_reply(&value, 0, &mut room);
            if succeeded || self.must_stop(&value) {
                return Ok(reply);
            }
            let text = match (reply, &value) {
                (Ok(Reply::Error(text)), _) => text,
                (_, Value::Error(error)) => format!("ERR {}", message(error)),
                (_, other) => format!("ERR {}", other.to_string()?),
            };
            let line = text.split("user_script:").nth(1).and_then(|rest| rest.split(':').next()?.parse::<u32>().ok());
            Ok(Err(format!("{text} script: {}, on @user_script:{}.", digest(source), line.unwrap_or(1)).into()))
        })
    }

    /// Whether an error that the script has caught comes from a limit.
    fn must_stop(&self, problem: &Value) -> bool {
        let is_memory = match problem {
            Value::String(text) => text.as_bytes() == b"not enough memory".as_slice(),
            Value::Error(error) => message(error).contains("not enough memory"),
            _ => false,
        };
        self.stopped.set(self.stopped.get() || is_memory);
        self.stopped.get()
    }

    /// Runs [`patterns::rehearse`] with Lua's positions. It leaves arguments of the wrong type for Lua to refuse.
    fn rehearse(&self, lua: &Lua, arguments: (Value, Value, Value, Value, bool)) -> mlua::Result<Option<usize>> {
        let (text, pattern, first, count, may_anchor) = arguments;
        let (Some(text), Some(pattern)) = (lua.coerce_string(text)?, lua.coerce_string(pattern)?) else {
            return Ok(None);
        };
        let (text, pattern) = (text.as_bytes(), pattern.as_bytes());
        let Some(start) = offset(lua, first, text.len())? else { return Ok(None) };
        let count = lua.coerce_number(count)?.map_or(usize::MAX, |count| (count as i64 as i32).max(0) as usize);
        let unanchored = pattern.strip_prefix(b"^").filter(|_| may_anchor);
        let must_stop = || self.cx.charge(0).is_err();
        match patterns::rehearse(
            &text,
            unanchored.unwrap_or(&pattern),
            (start, count),
            unanchored.is_some(),
            &must_stop,
        ) {
            Ok(next) => Ok(next.map(|next| next + 1)),
            Err(patterns::Stopped) => {
                self.stopped.set(true);
                Err(mlua::Error::runtime("stopped"))
            }
        }
    }

    /// `redis.pcall`.
    fn invoke(&self, lua: &Lua, values: &[Value]) -> mlua::Result<Value> {
        let resp3 = self.cx.resp3.replace(false);
        let reply = self.command(values);
        self.cx.resp3.set(resp3);
        match reply {
            Ok(reply) => to_lua(lua, reply),
            Err(Fail::Error(text)) => to_lua(lua, Reply::Error(text.into_owned())),
            Err(Fail::Aborted) => {
                self.stopped.set(true);
                Err(mlua::Error::runtime("stopped"))
            }
        }
    }

    fn command(&self, values: &[Value]) -> Result<Reply> {
        let cx = self.cx;
        ensure(!values.is_empty(), fail("ERR Please specify at least one argument for this redis lib call"))?;
        let argument = |value: &Value| match value {
            Value::String(text) => cx.charge(64 + text.as_bytes().len()).map(|()| text.as_bytes().to_vec().into()),
            Value::Integer(number) => Ok(number.to_string().into()),
            Value::Number(number) => Ok(format_double(*number).into()),
            _ => Err(fail("ERR Lua redis lib command arguments must be strings or integers")),
        };
        let args: Vec<Bytes> = values.iter().map(argument).collect::<Result<_>>()?;
        args.iter().try_for_each(|arg| crate::context::check_length(arg.len() as u64))?;
        table::named(&args[0]).ok_or(fail("ERR Unknown Redis command called from script"))?;
        let spec =
            table::find(&args).map_err(|_| fail("ERR Wrong number of args calling Redis command from script"))?;
        match spec.name {
            "ping" if args.len() == 1 => return Ok(Reply::status("PONG")),
            "echo" => return Ok(Reply::Bulk(args[1].clone())),
            "time" => return Ok(Reply::bulks([cx.now_ms / 1000, cx.now_ms % 1000 * 1000].map(|n| n.to_string()))),
            "select" if is(&args[1], "0") => return Ok(crate::reply::OK),
            "publish" | "spublish" => {
                ensure(self.may_write, READ_ONLY)?;
                cx.effects.borrow_mut().push(Effect::Publish(args));
                return Ok(Reply::Int(0));
            }
            _ => ensure(!spec.is_script(), fail("ERR This Redis command is not allowed from script"))?,
        }
        ensure(self.may_write || !spec.writes(), READ_ONLY)?;
        match (spec.slot(&args)?, cx.slot) {
            (Some(slot), None) => {
                cx.effects.borrow_mut().push(Effect::Redirect(slot));
                Err(Fail::Aborted)
            }
            (Some(slot), Some(own)) if slot != own => {
                Err(fail("ERR Script attempted to access a non local key in a cluster node"))
            }
            _ => spec.run(cx, &args),
        }
    }
}

/// The offset at which a search of `length` bytes starts, given Lua's position. `None` if that is not a number.
fn offset(lua: &Lua, position: Value, length: usize) -> mlua::Result<Option<usize>> {
    let position = if position.is_nil() { Some(1.0) } else { lua.coerce_number(position)? };
    // In C, a number beyond the integers becomes the least of them.
    let position = position.map(|position| if position < i64::MAX as f64 { position as i64 } else { i64::MIN });
    let length = length as i64;
    Ok(position.map(|position| if position < 0 { position + length } else { position - 1 }.clamp(0, length) as usize))
}

/// The position of plain text, or the end. Lua's own search takes quadratic time, and is started from there.
fn locate(lua: &Lua, (text, wanted, first): (Value, Value, Value)) -> mlua::Result<Option<usize>> {
    let (Some(text), Some(wanted)) = (lua.coerce_string(text)?, lua.coerce_string(wanted)?) else { return Ok(None) };
    let (text, wanted) = (text.as_bytes(), wanted.as_bytes());
    let find = |start: usize| memchr::memmem::find(&text[start..], &wanted).map_or(text.len(), |found| start + found);
    Ok(offset(lua, first, text.len())?.map(|start| find(start) + 1))
}

fn to_lua(lua: &Lua, reply: Reply) -> mlua::Result<Value> {
    let string = |text: &[u8]| lua.create_string(text).map(Value::String);
    let wrapped = |name: &str, text: &[u8]| lua.create_table_from([(name, string(text)?)]).map(Value::Table);
    match reply {
        Reply::Status(text) => wrapped("ok", &text),
        Reply::Error(text) => wrapped("err", text.as_bytes()),
        Reply::Int(number) => Ok(Value::Number(number as f64)),
        Reply::Bulk(data) | Reply::Encoded(data) => string(&data),
        Reply::Text(text) => string(text.as_bytes()),
        Reply::Double(number) => string(format_double(number).as_bytes()),
        Reply::Nil | Reply::NilArray => Ok(Value::Boolean(false)),
        Reply::Array(items) | Reply::Set(items) | Reply::Map(items) | Reply::Pairs(items) | Reply::Push(items) => {
            let table = lua.create_table_with_capacity(items.len(), 0)?;
            items.into_iter().try_for_each(|item| table.raw_push(to_lua(lua, item)?))?;
            Ok(Value::Table(table))
        }
    }
}

/// `room` bounds the size, since a small table can contain itself many times.
fn to_reply(value: &Value, depth: usize, room: &mut usize) -> Result<Reply> {
    ensure(depth < MAX_DEPTH, fail("ERR reached lua stack limit"))?;
    let mut take = |bytes: usize| room.checked_sub(bytes).map(|left| *room = left).ok_or(crate::args::REPLY_TOO_LARGE);
    take(8)?;
    let mut copy = |text: &mlua::LuaString| take(text.as_bytes().len()).map(|()| Bytes::from(text.as_bytes().to_vec()));
    let table = match value {
        Value::String(text) => return copy(text).map(Reply::Bulk),
        Value::Integer(number) => return Ok(Reply::Int(*number)),
        Value::Number(number) => return Ok(Reply::Int(*number as i64)),
        Value::Boolean(true) => return Ok(Reply::Int(1)),
        Value::Table(table) => table,
        _ => return Ok(Reply::Nil),
    };
    let field = |name: &str| table.raw_get::<Value>(name).unwrap_or(Value::Nil);
    match (field("err"), field("ok"), field("double")) {
        (Value::String(text), ..) => Ok(Reply::Error(String::from_utf8_lossy(&copy(&text)?).into_owned())),
        (_, Value::String(text), _) => copy(&text).map(Reply::Status),
        (.., Value::Number(number)) => Ok(Reply::Double(number)),
        (.., Value::Integer(number)) => Ok(Reply::Double(number as f64)),
        _ => {
            let items = table.sequence_values::<Value>().map_while(|item| item.ok());
            items.map(|item| to_reply(&item, depth + 1, room)).collect::<Result<_>>().map(Reply::Array)
        }
    }
}
