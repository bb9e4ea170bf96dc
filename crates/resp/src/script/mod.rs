//! Lua scripts. Each run gets a fresh interpreter with limits of memory and time, so scripts share no state.

mod calls;
mod libraries;
mod patterns;
mod values;

use crate::args::{Fail, Result, fail, int, word};
use crate::context::Context;
use crate::limits::{MAX_SCRIPT_INSTRUCTIONS, MAX_SCRIPT_MEMORY};
use crate::reply::Reply;
use crate::unit::Effect;
use bytes::Bytes;
use mlua::chunk::ChunkMode;
use mlua::debug::DebugEvent;
use mlua::{Function, HookTriggers, Lua, LuaOptions, StdLib, Value, Variadic, VmState};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::atomic::Ordering;

/// Few, because one instruction can copy a large string. Each call is checked too: a library function can take longer.
const INSTRUCTIONS_PER_CHECK: u32 = 250;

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

/// The line that the function at this level of the stack has reached, if it is the script's.
fn line_at(lua: &Lua, level: usize) -> Option<usize> {
    let line = |debug: &mlua::debug::Debug| {
        debug.current_line().filter(|_| debug.source().source.is_some_and(|name| name == "@user_script"))
    };
    lua.inspect_stack(level, line).flatten()
}

/// `EVAL` and `EVAL_RO`. The connection has replaced the digest of an `EVALSHA` with the script.
pub(crate) fn eval(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let count = usize::try_from(int(&args[2])?).map_err(|_| fail("ERR Number of keys can't be negative"))?;
    let split = args[3..].split_at_checked(count);
    let (keys, arguments) = split.ok_or(fail("ERR Number of keys can't be greater than number of args"))?;
    let interrupt = cx.environment.interrupt.clone().ok_or(Fail::Aborted)?;
    let (stopped, checks) = (Rc::new(Cell::new(false)), Cell::new(0));
    let (may_write, mark) = (!word(&args[0]).ends_with("_ro"), cx.mark());
    let (resp3, failed_line, refusal) = Default::default();
    let run = Run { cx, may_write, stopped: stopped.clone(), resp3, failed_line, refusal };
    let outcome = interpreter().and_then(|lua| {
        lua.set_hook(HookTriggers::new().on_calls().every_nth_instruction(INSTRUCTIONS_PER_CHECK), move |_, debug| {
            if debug.event() == DebugEvent::Count {
                checks.set(checks.get() + u64::from(INSTRUCTIONS_PER_CHECK));
            }
            stopped.set(stopped.get() || interrupt.load(Ordering::Relaxed) || checks.get() > MAX_SCRIPT_INSTRUCTIONS);
            if stopped.get() { Err(mlua::Error::runtime("stopped")) } else { Ok(VmState::Continue) }
        })?;
        let reply = run.script(&lua, &args[1], keys, arguments);
        if let Some(libraries::Refusal(text)) = lua.remove_app_data() {
            run.refusal.borrow_mut().get_or_insert(Fail::Refused(text.into()));
        }
        reply
    });
    let reply = match outcome {
        _ if cx.effects.borrow().iter().any(|effect| matches!(effect, Effect::Redirect(_))) => return Ok(Reply::Nil),
        Err(mlua::Error::MemoryError(_)) | Ok(Err(Fail::Aborted)) => return Err(Fail::Aborted),
        _ if run.stopped.get() => return Err(Fail::Aborted),
        Err(error) => Err(format!("ERR {}", message(&error)).into()),
        Ok(reply) => reply,
    };
    // On Redis the script would have gone on, and it may have taken data that it has not put back yet.
    let error = match (&reply, run.refusal.take()) {
        (Err(error), Some(_)) | (Err(error @ Fail::Refused(_)), _) => error.clone().into_text(),
        (Ok(Reply::Error(text)), Some(_)) => text.clone(),
        (_, Some(refusal)) if calls::hides_key(&refusal) => refusal.into_text(),
        _ => return reply,
    };
    if cx.undo(mark) { Err(format!("{}; nothing was written", error.trim_end_matches('.')).into()) } else { reply }
}

struct Run<'a> {
    cx: &'a Context<'a>,
    may_write: bool,
    /// A limit was reached. The script cannot catch that.
    stopped: Rc<Cell<bool>>,
    /// Whether it has called `redis.setresp(3)`.
    resp3: Cell<bool>,
    /// The line of the last command that has failed.
    failed_line: Cell<Option<usize>>,
    /// Why something was refused that Redis would have done.
    refusal: RefCell<Option<Fail>>,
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
            let set_resp3 = scope.create_function(|_, resp3: bool| Ok(self.resp3.replace(resp3)))?;
            let may_call = scope.create_function(|_, name| self.may_call(&name))?;
            let describe = lua.create_function(|_, problem: Value| Ok(problem.as_error().map(message)))?;
            let locate = lua.create_function(locate)?;
            let refusal = lua.create_function(|lua, text: String| Ok(libraries::note_refusal(lua, text)))?;
            let sandbox: Function =
                prelude.call((invoke, must_stop, rehearse, locate, set_resp3, may_call, describe, refusal))?;
            let (succeeded, value): (bool, Value) = sandbox.call(script)?;
            let reply = values::to_reply(self.cx, &value, self.resp3.get());
            if succeeded || self.must_stop(&value) {
                return Ok(reply);
            }
            let text = match (reply, &value) {
                (Ok(Reply::Error(text)), _) => text,
                (_, Value::Error(error)) => format!("ERR {}", message(error)),
                (_, other) => format!("ERR {}", other.to_string()?),
            };
            let line = text.split("user_script:").nth(1).and_then(|rest| rest.split(':').next()?.parse().ok());
            let line = line.or(self.failed_line.get().filter(|_| value.is_table())).unwrap_or(1);
            Ok(Err(format!("{text} script: {}, on @user_script:{line}.", digest(source)).into()))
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
