//! Interpreters that outlive a script, with the scripts that they have compiled.
//!
//! A script can reach only its own globals, which are copies: see `prelude.lua`. What Rust keeps for it is reset here.

use super::Call;
use super::{libraries, locate, message};
use crate::args::Result;
use crate::limits::MAX_SCRIPT_MEMORY;
use bytes::Bytes;
use mlua::chunk::ChunkMode;
use mlua::{Function, Lua, LuaOptions, LuaString, RegistryKey, StdLib, Table, Value};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

const MAX_IDLE: usize = 16;
/// An interpreter is not kept if it holds more, with its garbage and the sources of its scripts.
const MAX_IDLE_BYTES: usize = 8 << 20;

/// A longer script could lack the memory to compile beside the others.
pub(super) const MAX_POOLED_SOURCE_BYTES: usize = 1 << 20;

/// One pool for the process, because each script runs on a new thread.
static IDLE: Mutex<Vec<Interpreter>> = Mutex::new(Vec::new());

/// The memory of the idle interpreters.
pub(crate) fn idle_bytes() -> usize {
    IDLE.lock().iter().map(|idle| idle.lua.used_memory() + idle.source_bytes).sum()
}

pub(super) struct Interpreter {
    /// Scripts with their sources, by the hash of these. Not as functions: Rust can hold only about 8,000 references.
    compiled: HashMap<u64, (Box<[u8]>, RegistryKey)>,
    source_bytes: usize,
    /// Returns the globals for a script, and the metatable of its strings.
    pub begin: Function,
    /// Lua's own `pcall`.
    protected_call: Function,
    /// See `library.lua`.
    run_library: Function,
    libraries: libraries::State,
    pub lua: Lua,
}

impl Interpreter {
    pub(super) fn new() -> mlua::Result<Self> {
        let lua = Lua::new_with(StdLib::TABLE | StdLib::STRING | StdLib::MATH, LuaOptions::new())?;
        lua.set_memory_limit(MAX_SCRIPT_MEMORY)?;
        let libraries = libraries::install(&lua)?;
        let describe = lua.create_function(|_, problem: Value| Ok(problem.as_error().map(message)))?;
        let refusal = lua.create_function(|lua, text: String| Ok(libraries::note_refusal(lua, text)))?;
        // Before the prelude, which removes what this needs.
        let run_library = lua.load(include_str!("library.lua")).set_name("@sandbox").call(())?;
        let prelude = lua.load(include_str!("prelude.lua")).set_name("@sandbox");
        let (begin, protected_call) = prelude.call((lua.create_function(locate)?, describe, refusal))?;
        Ok(Interpreter {
            compiled: HashMap::new(),
            source_bytes: 0,
            begin,
            protected_call,
            run_library,
            libraries,
            lua,
        })
    }

    /// The one that has run last, or a new one.
    pub(super) fn take() -> mlua::Result<Self> {
        let idle = IDLE.lock().pop();
        idle.map_or_else(Interpreter::new, Ok)
    }

    /// Keeps it for another script, if there is room.
    pub(super) fn give_back(self) {
        self.lua.remove_global_hook();
        self.lua.set_type_metatable::<LuaString>(None);
        if self.lua.used_memory() + self.source_bytes <= MAX_IDLE_BYTES {
            let mut idle = IDLE.lock();
            if idle.len() < MAX_IDLE {
                idle.push(self);
            }
        }
    }

    /// Gives the libraries their first settings.
    pub(super) fn reset(&self, interrupt: Arc<AtomicBool>, seed: u64) {
        self.libraries.reset(&self.lua, interrupt, seed);
    }

    /// Only text is accepted: Lua does not verify bytecode.
    pub(super) fn compile(&mut self, source: &[u8]) -> Result<Function> {
        let failed = |error| format!("ERR Error compiling script (new function): {}", message(&error));
        let hash = xxhash_rust::xxh3::xxh3_64(source);
        if let Some((_, key)) = self.compiled.get(&hash).filter(|known| *known.0 == *source) {
            return Ok(self.lua.registry_value(key).map_err(failed)?);
        }
        let has_shebang = source.starts_with(b"#!");
        // The line of a shebang stays, so that errors have the right line numbers.
        let start = if has_shebang { memchr::memchr(b'\n', source).unwrap_or(source.len()) } else { 0 };
        let chunk = self.lua.load(&source[start..]).set_name("@user_script").set_mode(ChunkMode::Text);
        let script = chunk.into_function().map_err(failed)?;
        self.compiled.insert(hash, (source.into(), self.lua.create_registry_value(&script).map_err(failed)?));
        self.source_bytes += source.len() + 64;
        Ok(script)
    }

    /// Runs a compiled script with these globals.
    pub(super) fn call(&self, script: &Function, globals: Table, call: &Call) -> mlua::Result<(bool, Value)> {
        let (keys, arguments) = (self.strings(call.keys)?, self.strings(call.arguments)?);
        script.set_environment(globals.clone())?;
        let outcome = if let Some(name) = call.function {
            let name = self.lua.create_string(name)?;
            self.protected_call.call((&self.run_library, script, globals, name, keys, arguments))
        } else {
            globals.raw_set("KEYS", keys)?;
            globals.raw_set("ARGV", arguments)?;
            self.protected_call.call(script)
        };
        // Otherwise each cached script would keep the values of its last run alive.
        script.set_environment(self.lua.globals())?;
        outcome
    }

    fn strings(&self, list: &[Bytes]) -> mlua::Result<Table> {
        // One at a time, because of the limit on references.
        let strings = self.lua.create_table_with_capacity(list.len(), 0)?;
        list.iter().try_for_each(|arg| strings.raw_push(self.lua.create_string(arg)?)).map(|()| strings)
    }
}
