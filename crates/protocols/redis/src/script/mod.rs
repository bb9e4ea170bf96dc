//! Lua scripts. Each run has globals of its own and limits of memory and time, so scripts share no state.

mod calls;
mod interpreter;
mod libraries;
mod listing;
mod patterns;
mod values;

pub(crate) use interpreter::idle_bytes;

use crate::args::{Fail, Result, ensure, fail, int, shown, word};
use crate::context::Context;
use crate::limits::MAX_SCRIPT_INSTRUCTIONS;
use crate::reply::Reply;
use crate::unit::Effect;
use bytes::Bytes;
use interpreter::{Interpreter, MAX_POOLED_SOURCE_BYTES};
use mlua::debug::DebugEvent;
use mlua::{HookTriggers, Lua, LuaString, Table, Value, Variadic, VmState};
use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

/// Few, because one instruction can copy a large string. Each call is checked too: a library function can take longer.
const INSTRUCTIONS_PER_CHECK: u32 = 250;

/// The SHA-1 digest in hexadecimal, which names a script.
pub(crate) fn digest(source: &[u8]) -> String {
    hex::encode(ring::digest::digest(&ring::digest::SHA1_FOR_LEGACY_USE_ONLY, source))
}

/// Checks that a script compiles.
pub(crate) fn check(source: &[u8]) -> Result<()> {
    shebang_allows_writes(source)?;
    let interpreter = if source.len() <= MAX_POOLED_SOURCE_BYTES { Interpreter::take() } else { Interpreter::new() };
    let mut interpreter = interpreter.map_err(|error| format!("ERR {}", message(&error)))?;
    let compiled = interpreter.compile(source).map(drop);
    interpreter.give_back();
    compiled
}

/// Reads a script's first line, such as `#!lua flags=no-writes`. A misspelt flag must not leave the script free to write.
fn shebang_allows_writes(source: &[u8]) -> Result<bool> {
    let Some(line) = source.strip_prefix(b"#!") else { return Ok(true) };
    let line = &line[..memchr::memchr(b'\n', line).unwrap_or(line.len())];
    let mut words = line.split(u8::is_ascii_whitespace);
    let is_lua = words.next().is_some_and(|engine| engine.eq_ignore_ascii_case(b"lua"));
    ensure(is_lua, fail("ERR Unexpected engine in script shebang"))?;
    let mut allows_writes = true;
    for option in words.filter(|option| !option.is_empty()) {
        let unknown = || format!("ERR Unknown lua shebang option: {}; only flags= is allowed", shown(option));
        let flags = option.strip_prefix(b"flags=").ok_or_else(unknown)?;
        for flag in flags.split(|byte| *byte == b',') {
            match flag {
                b"no-writes" => allows_writes = false,
                b"" | b"allow-oom" | b"allow-stale" | b"no-cluster" | b"allow-cross-slot-keys" => {}
                _ => {
                    const KNOWN: &str = "no-writes, allow-oom, allow-stale, no-cluster or allow-cross-slot-keys";
                    return Err(format!("ERR Unexpected flag in script shebang: {}; use {KNOWN}", shown(flag)).into());
                }
            }
        }
    }
    Ok(allows_writes)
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

/// What is to run.
struct Call<'a> {
    source: &'a [u8],
    /// The name of a function, if the source is its library.
    function: Option<&'a [u8]>,
    keys: &'a [Bytes],
    arguments: &'a [Bytes],
}

/// `EVAL`, `FCALL` and their kin. The connection has replaced the digest of an `EVALSHA` with the script, and has added
/// a line break and the library to the name of a function.
pub(crate) fn eval(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let count = usize::try_from(int(&args[2])?).map_err(|_| fail("ERR Number of keys can't be negative"))?;
    let split = args[3..].split_at_checked(count);
    let (keys, arguments) = split.ok_or(fail("ERR Number of keys can't be greater than number of args"))?;
    let call = match memchr::memchr(b'\n', &args[1]).filter(|_| word(&args[0]).starts_with("fcall")) {
        Some(end) => Call { source: &args[1][end + 1..], function: Some(&args[1][..end]), keys, arguments },
        None => Call { source: &args[1], function: None, keys, arguments },
    };
    // A function's flags are not in its library's shebang: the connection has turned them into the command's name.
    let allows_writes = call.function.is_some() || shebang_allows_writes(call.source)?;
    let interrupt = cx.environment.interrupt.clone().ok_or(Fail::Aborted)?;
    let (may_write, mut mark) = (allows_writes && !word(&args[0]).ends_with("_ro"), cx.mark());
    let mut run = Run::new(cx, may_write, interrupt.clone(), args[1].len() <= MAX_POOLED_SOURCE_BYTES);
    let mut outcome = run.script(&call);
    // The result must not depend on the garbage of earlier scripts.
    if run.is_pooled && (run.depends_on_memory.get() || matches!(outcome, Err(mlua::Error::MemoryError(_)))) {
        cx.rewind(mark);
        (mark, run) = (cx.mark(), Run::new(cx, may_write, interrupt, false));
        outcome = run.script(&call);
    }
    let reply = match outcome {
        _ if cx.effects.borrow().iter().any(|effect| matches!(effect, Effect::Redirect(_))) => return Ok(Reply::Nil),
        Err(mlua::Error::MemoryError(_)) | Ok(Err(Fail::Aborted)) => return Err(Fail::Aborted),
        _ if run.stopped.load(Relaxed) => return Err(Fail::Aborted),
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
    interrupt: Arc<AtomicBool>,
    /// Whether its interpreter is one of the pool.
    is_pooled: bool,
    /// It has run out of memory, or has asked for the garbage collector of a pooled interpreter.
    depends_on_memory: Cell<bool>,
    /// A limit was reached. The script cannot catch that.
    stopped: Arc<AtomicBool>,
    /// Whether it has called `redis.setresp(3)`.
    resp3: Cell<bool>,
    /// The line of the last command that has failed.
    failed_line: Cell<Option<usize>>,
    /// Why something was refused that Redis would have done.
    refusal: RefCell<Option<Fail>>,
}

impl<'a> Run<'a> {
    fn new(cx: &'a Context<'a>, may_write: bool, interrupt: Arc<AtomicBool>, is_pooled: bool) -> Self {
        let (depends_on_memory, stopped, resp3, failed_line, refusal) = Default::default();
        Run { cx, may_write, interrupt, is_pooled, depends_on_memory, stopped, resp3, failed_line, refusal }
    }

    fn script(&self, call: &Call) -> mlua::Result<Result<Reply>> {
        let mut interpreter = if self.is_pooled { Interpreter::take() } else { Interpreter::new() }?;
        interpreter.reset(self.interrupt.clone(), self.cx.random());
        let reply = self.script_in(&mut interpreter, call);
        if let Some(libraries::Refusal(text)) = interpreter.lua.remove_app_data() {
            self.refusal.borrow_mut().get_or_insert(Fail::Refused(text.into()));
        }
        if self.is_pooled && reply.is_ok() && !self.stopped.load(Relaxed) {
            interpreter.give_back();
        }
        reply
    }

    /// Stops the script at its limits of time and instructions.
    fn set_hook(&self, lua: &Lua) -> mlua::Result<()> {
        let (stopped, interrupt, checks) = (self.stopped.clone(), self.interrupt.clone(), AtomicU64::new(0));
        let triggers = HookTriggers::new().on_calls().every_nth_instruction(INSTRUCTIONS_PER_CHECK);
        lua.set_global_hook(triggers, move |_, debug| {
            let is_spent = debug.event() == DebugEvent::Count
                && checks.fetch_add(1, Relaxed) >= MAX_SCRIPT_INSTRUCTIONS / u64::from(INSTRUCTIONS_PER_CHECK);
            if is_spent || interrupt.load(Relaxed) {
                stopped.store(true, Relaxed);
            }
            if stopped.load(Relaxed) { Err(mlua::Error::runtime("stopped")) } else { Ok(VmState::Continue) }
        })
    }

    fn stop(&self) -> mlua::Error {
        self.stopped.store(true, Relaxed);
        mlua::Error::runtime("stopped")
    }

    fn script_in(&self, interpreter: &mut Interpreter, call: &Call) -> mlua::Result<Result<Reply>> {
        let script = match interpreter.compile(call.source) {
            Ok(script) => script,
            Err(error) => return Ok(Err(error)),
        };
        let lua = &interpreter.lua;
        lua.scope(|scope| {
            let invoke = scope.create_function(|lua, args: Variadic<Value>| self.invoke(lua, &args))?;
            let must_stop = scope.create_function(|_, problem: Value| Ok(self.must_stop(&problem)))?;
            let rehearse = scope.create_function(|lua, arguments| self.rehearse(lua, arguments))?;
            let set_resp3 = scope.create_function(|_, resp3: bool| Ok(self.resp3.replace(resp3)))?;
            let may_call = scope.create_function(|_, name| self.may_call(&name))?;
            let ask_collector = |_: &Lua, ()| -> mlua::Result<()> {
                self.depends_on_memory.set(true);
                Err(self.stop())
            };
            let collector = self.is_pooled.then(|| scope.create_function(ask_collector)).transpose()?;
            let (globals, of_strings): (Table, Table) =
                interpreter.begin.call((invoke, must_stop, rehearse, set_resp3, may_call, collector))?;
            lua.set_type_metatable::<LuaString>(Some(of_strings));
            self.set_hook(lua)?;
            let (succeeded, value) = interpreter.call(&script, globals, call)?;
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
            Ok(Err(match call.function {
                None => format!("{text} script: {}, on @user_script:{line}.", digest(call.source)),
                Some([]) => format!("ERR Error registering functions: {text}"),
                Some(name) => format!("{text} script: {}, on @user_function:{line}.", shown(name)),
            }
            .into()))
        })
    }

    /// Whether an error that the script has caught comes from a limit.
    fn must_stop(&self, problem: &Value) -> bool {
        let is_memory = match problem {
            Value::String(text) => text.as_bytes() == b"not enough memory".as_slice(),
            Value::Error(error) => message(error).contains("not enough memory"),
            _ => false,
        };
        self.depends_on_memory.set(self.depends_on_memory.get() || is_memory);
        self.stopped.fetch_or(is_memory, Relaxed) || is_memory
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
            Err(patterns::Stopped) => Err(self.stop()),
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
