//! The libraries of `FUNCTION`, as the grid stores them: all in one value. A golden test pins its bytes.

use crate::args::{Result, ensure, fail, shown};
use crate::stored::{put_bytes, put_list, put_varint, take_bytes, take_list, take_varint};
use bytes::{Buf, Bytes};

const VERSION: u8 = 1;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Function {
    pub name: Bytes,
    /// Empty if it has none.
    pub description: Bytes,
    pub flags: Vec<Bytes>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Library {
    pub name: Bytes,
    pub code: Bytes,
    pub functions: Vec<Function>,
}

impl Library {
    /// The name in the code's first line, such as `#!lua name=shop`.
    pub(crate) fn name_in(code: &Bytes) -> Result<Bytes> {
        let line = code.strip_prefix(b"#!").ok_or(fail("ERR Missing library metadata"))?;
        let line = &line[..memchr::memchr(b'\n', line).ok_or(fail("ERR Invalid library metadata"))?];
        let mut words = line.split(u8::is_ascii_whitespace);
        let (engine, mut name) = (words.next().unwrap_or_default(), None);
        for word in words.filter(|word| !word.is_empty()) {
            let value = word.split_at_checked(5).filter(|(key, _)| key.eq_ignore_ascii_case(b"name="));
            let (_, value) = value.ok_or_else(|| format!("ERR Invalid metadata value given: {}", shown(word)))?;
            ensure(
                name.replace(value).is_none(),
                fail("ERR Invalid metadata value, name argument was given multiple times"),
            )?;
        }
        let name = name.ok_or(fail("ERR Library name was not given"))?;
        const INVALID: &str = "ERR Library names can only contain letters, numbers, or underscores(_) and must be at \
                               least one character long";
        ensure(
            !name.is_empty() && name.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_'),
            fail(INVALID),
        )?;
        ensure(engine.eq_ignore_ascii_case(b"lua"), format!("ERR Engine '{}' not found", shown(engine)).into())?;
        Ok(code.slice_ref(name))
    }

    pub(crate) fn function(&self, name: &[u8]) -> Option<&Function> {
        self.functions.iter().find(|function| function.name.eq_ignore_ascii_case(name))
    }
}

/// Adds a library. The names of functions are unique across libraries.
pub(crate) fn add(all: &mut Vec<Library>, new: &Library, replaces: bool) -> Result<()> {
    let is_free = replaces || all.iter().all(|old| old.name != new.name);
    ensure(is_free, format!("ERR Library '{}' already exists", shown(&new.name)).into())?;
    all.retain(|old| old.name != new.name);
    if let Some(taken) = new.functions.iter().find(|each| all.iter().any(|old| old.function(&each.name).is_some())) {
        return Err(format!("ERR Function {} already exists", shown(&taken.name)).into());
    }
    all.push(new.clone());
    Ok(())
}

pub(crate) fn encode(libraries: &[Library]) -> Bytes {
    let mut out = vec![VERSION];
    for Library { name, code, functions } in libraries {
        put_bytes(&mut out, name);
        put_bytes(&mut out, code);
        put_varint(&mut out, functions.len() as u64);
        for Function { name, description, flags } in functions {
            put_bytes(&mut out, name);
            put_bytes(&mut out, description);
            put_list(&mut out, flags);
        }
    }
    out.into()
}

pub(crate) fn decode(mut input: Bytes) -> Option<Vec<Library>> {
    let (input, mut libraries) = (&mut input, Vec::new());
    input.try_get_u8().ok().filter(|version| *version == VERSION)?;
    while !input.is_empty() {
        let (name, code, count) = (take_bytes(input)?, take_bytes(input)?, take_varint(input)?);
        let function =
            |_| Some(Function { name: take_bytes(input)?, description: take_bytes(input)?, flags: take_list(input)? });
        libraries.push(Library { name, code, functions: (0..count).map(function).collect::<Option<_>>()? });
    }
    Some(libraries)
}
