//! `FUNCTION`, and the lookup for `FCALL`. A call carries its library to the partition's leader, as `EVALSHA` does.

use super::{Host, Session, decoded};
use crate::args::{Options, Result, ensure, fail, is, shown, unknown_subcommand, word};
use crate::commands::dump;
use crate::functions::{self, Function, Library};
use crate::glob;
use crate::limits::MAX_UNIT_BYTES;
use crate::reply::{OK, Reply};
use crate::table::{self, Spec};
use crate::unit::{Unit, Work};
use bytes::Bytes;

/// The name under which the host stores the libraries.
const SETTING: &str = "functions";
/// How often a change is tried while other connections change the libraries.
const MAX_ATTEMPTS: usize = 100;

/// What `FCALL` has in place of a script. Without a name, the call lists the library's functions.
fn call_of(name: &[u8], code: &[u8]) -> Bytes {
    [name, b"\n", code].concat().into()
}

/// Whether the subcommand changes the libraries.
pub(super) fn is_change(subcommand: &[u8]) -> bool {
    ["load", "delete", "flush", "restore"].iter().any(|name| is(subcommand, name))
}

impl<H: Host> Session<H> {
    /// The libraries, and their revision.
    async fn libraries(&mut self) -> Result<(Vec<Library>, u64)> {
        let Some((stored, revision)) = self.host.setting(SETTING).await? else { return Ok((Vec::new(), 0)) };
        Ok((functions::decode(stored).ok_or(fail("ERR the stored functions are damaged"))?, revision))
    }

    /// Replaces the function's name with its call. A function with the flag `no-writes` runs as a read.
    pub(super) async fn resolve_function(&mut self, spec: &'static Spec, args: &mut [Bytes]) -> Result<&'static Spec> {
        // One read serves a pipeline: it began after all of these commands had arrived.
        if self.libraries.is_none() {
            self.libraries = Some(self.libraries().await?.0);
            self.calls.clear();
        }
        let found = self.libraries.iter().flatten().find_map(|library| Some((library, library.function(&args[1])?)));
        let (library, function) = found.ok_or(fail("ERR Function not found"))?;
        let only_reads = function.flags.iter().any(|flag| flag == "no-writes");
        ensure(only_reads || spec.writes(), fail("ERR Can not execute a script with write flag using *_ro command."))?;
        let spec = table::named(b"fcall_ro").filter(|_| only_reads).unwrap_or(spec);
        // The calls of one function share a copy of its library. Many different ones run before more is copied.
        let call = self.calls.entry(function.name.clone()).or_insert_with(|| call_of(&function.name, &library.code));
        (args[0], args[1]) = (spec.name.into(), call.clone());
        if self.calls.values().map(Bytes::len).sum::<usize>() > MAX_UNIT_BYTES {
            self.calls.clear();
            self.run_gathered().await;
        }
        Ok(spec)
    }

    /// Runs a library's code on a leader, where scripts have their limits, to learn its functions.
    async fn inspect_library(&mut self, code: &Bytes) -> Result<Library> {
        let name = Library::name_in(code)?;
        let work = Work::Command(vec!["fcall_ro".into(), call_of(b"", code), "0".into()]);
        let listed = decoded(&self.execute_one(Unit::new(None, false, work)).await.reply)?;
        let function = |item: &Reply| {
            let mut parts = item.items().iter().filter_map(Reply::bytes).cloned();
            Function {
                name: parts.next().unwrap_or_default(),
                description: parts.next().unwrap_or_default(),
                flags: parts.collect(),
            }
        };
        let functions = Vec::from_iter(listed.items().iter().map(function));
        ensure(!functions.is_empty(), fail("ERR No functions registered"))?;
        Ok(Library { name, code: code.clone(), functions })
    }

    async fn change_libraries(&mut self, change: impl Fn(&mut Vec<Library>) -> Result<()> + Send) -> Result<Reply> {
        for _ in 0..MAX_ATTEMPTS {
            let (old, revision) = self.libraries().await?;
            let mut new = old.clone();
            change(&mut new)?;
            if new == old || self.host.replace_setting(SETTING, functions::encode(&new), revision).await? {
                self.host.audit("function-change");
                return Ok(OK);
            }
        }
        Err(fail("ERR other connections keep changing the functions; nothing was written"))
    }

    pub(super) async fn function(&mut self, args: &[Bytes]) -> Result<Reply> {
        match (word(&args[1]).as_str(), &args[2..]) {
            ("load", [options @ .., code]) => {
                if let Some(other) = options.iter().find(|option| !is(option, "replace")) {
                    return Err(format!("ERR Unknown option given: {}", shown(other)).into());
                }
                let library = self.inspect_library(code).await?;
                self.change_libraries(|all| functions::add(all, &library, !options.is_empty())).await?;
                Ok(Reply::Bulk(library.name))
            }
            ("delete", [name]) => {
                let delete = |all: &mut Vec<Library>| {
                    let at = all.iter().position(|library| library.name == name).ok_or(fail("ERR Library not found"));
                    at.map(|at| drop(all.remove(at)))
                };
                self.change_libraries(delete).await
            }
            ("flush", mode @ ([] | [_])) => {
                let is_known = mode.iter().all(|mode| is(mode, "sync") || is(mode, "async"));
                ensure(is_known, fail("ERR FUNCTION FLUSH only supports SYNC|ASYNC option"))?;
                self.restore_libraries(&[], "flush").await
            }
            ("restore", [payload, policy @ ..]) if policy.len() <= 1 => {
                let policy = policy.first().map_or("append".to_owned(), |policy| word(policy));
                const WRONG: &str = "ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.";
                ensure(matches!(policy.as_str(), "append" | "replace" | "flush"), fail(WRONG))?;
                self.restore_libraries(&dump::libraries_in(payload)?, &policy).await
            }
            ("dump", []) => {
                Ok(Reply::bulk(dump::of_libraries(self.libraries().await?.0.iter().map(|each| &each.code))))
            }
            ("list", options) => list(self.libraries().await?.0, options),
            ("stats", []) => {
                let (all, _) = self.libraries().await?;
                let functions: usize = all.iter().map(|library| library.functions.len()).sum();
                let counts =
                    Reply::fields([("libraries_count", all.len().into()), ("functions_count", functions.into())]);
                Ok(Reply::fields([("running_script", Reply::Nil), ("engines", Reply::fields([("LUA", counts)]))]))
            }
            ("kill", []) => Err(fail("NOTBUSY No scripts in execution right now.")),
            _ => Err(unknown_subcommand(args)),
        }
    }

    async fn restore_libraries(&mut self, codes: &[Bytes], policy: &str) -> Result<Reply> {
        let mut libraries = Vec::new();
        for code in codes {
            functions::add(&mut libraries, &self.inspect_library(code).await?, false)?;
        }
        let restore = |all: &mut Vec<Library>| {
            let is_replaced = |old: &Library| policy == "replace" && libraries.iter().any(|new| new.name == old.name);
            all.retain(|old| policy != "flush" && !is_replaced(old));
            libraries.iter().try_for_each(|library| functions::add(all, library, false))
        };
        self.change_libraries(restore).await
    }
}

fn list(libraries: Vec<Library>, options: &[Bytes]) -> Result<Reply> {
    let (mut options, mut pattern, mut with_code) = (Options(options), None, false);
    while let Ok(option) = options.value() {
        match word(option).as_str() {
            "withcode" if !with_code => with_code = true,
            "libraryname" if pattern.is_none() => {
                pattern = Some(options.value().map_err(|_| fail("ERR library name argument was not given"))?);
            }
            _ => return Err(format!("ERR Unknown argument {}", shown(option)).into()),
        }
    }
    let describe = |Function { name, description, flags }| {
        Reply::fields([
            ("name", Reply::Bulk(name)),
            ("description", Some(description).filter(|text| !text.is_empty()).into()),
            ("flags", Reply::Set(flags.into_iter().map(Reply::Status).collect())),
        ])
    };
    let (mut listed, mut matcher) = (Vec::new(), glob::Matcher::new(libraries.iter().map(|each| &each.name)));
    for Library { name, code, functions } in libraries {
        if pattern
            .map_or(Ok(true), |pattern| matcher.matches(&pattern.to_ascii_lowercase(), &name.to_ascii_lowercase()))?
        {
            let functions = Reply::Array(functions.into_iter().map(describe).collect());
            let fields =
                [("library_name", Reply::Bulk(name)), ("engine", Reply::bulk("LUA")), ("functions", functions)];
            listed.push(Reply::fields(
                fields.into_iter().chain(with_code.then_some(("library_code", Reply::Bulk(code)))),
            ));
        }
    }
    Ok(Reply::Array(listed))
}
