//! The commands that a script calls.

use super::listing::Listing;
use super::{Run, line_at, values};
use crate::args::{CROSS_SLOT, Fail, Result, database, ensure, fail, int, is, refuse};
use crate::context::check_length;
use crate::numbers::format_double;
use crate::reply::{OK, Reply};
use crate::table::{self, Spec};
use crate::unit::Effect;
use bytes::Bytes;
use mlua::{Lua, LuaString, Value};

const READ_ONLY: Fail = fail("ERR Write commands are not allowed from read-only scripts.");
const OTHER_SLOT: Fail = refuse("ERR Script attempted to access a non local key in a cluster node");
const OTHER_DATABASE: Fail = refuse("ERR a script cannot select another database");
const NOT_ALLOWED: &str = "ERR This Redis command is not allowed from script";

/// Whether the refusal concerns a key that exists elsewhere. A script that goes on would take it for missing.
pub(super) fn hides_key(refusal: &Fail) -> bool {
    *refusal == OTHER_SLOT || *refusal == CROSS_SLOT || *refusal == OTHER_DATABASE
}

impl Run<'_> {
    /// `redis.pcall`.
    pub(super) fn invoke(&self, lua: &Lua, values: &[Value]) -> mlua::Result<Value> {
        let of_client = self.cx.resp3.replace(self.resp3.get());
        let reply = self.command(values);
        self.cx.resp3.set(of_client);
        let reply = match reply {
            Ok(reply) => reply,
            Err(Fail::Aborted) => return Err(self.stop()),
            Err(error) => {
                self.failed_line.set((1..4).find_map(|level| line_at(lua, level)));
                if matches!(error, Fail::Refused(_)) && !self.refusal.borrow().as_ref().is_some_and(hides_key) {
                    self.refusal.replace(Some(error.clone()));
                }
                Reply::Error(error.into_text())
            }
        };
        values::to_lua(lua, reply, self.resp3.get())
    }

    /// `redis.acl_check_cmd`. There are no rules for single keys.
    pub(super) fn may_call(&self, name: &LuaString) -> mlua::Result<bool> {
        let unknown = || mlua::Error::runtime("Invalid command passed to redis.acl_check_cmd()");
        let spec = table::named(&name.as_bytes()).ok_or_else(unknown)?;
        Ok(self.may_write || !spec.writes() && !spec.name.ends_with("publish"))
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
        args.iter().try_for_each(|arg| check_length(arg.len() as u64))?;
        table::named(&args[0]).ok_or(refuse("ERR Unknown Redis command called from script"))?;
        let spec =
            table::find(&args).map_err(|_| fail("ERR Wrong number of args calling Redis command from script"))?;
        if !spec.is_data() || spec.is_script() {
            return self.command_without_keys(spec, args);
        }
        ensure(self.may_write || !spec.writes(), READ_ONLY)?;
        let slot = if cx.spans_slots() { spec.first_slot(&args)? } else { spec.slot(&args)? };
        self.check_slot(slot)?;
        spec.run(cx, &args)
    }

    /// Checks that the script may use the slot. One that has no slot yet is sent there.
    fn check_slot(&self, slot: Option<u16>) -> Result<()> {
        let cx = self.cx;
        match (slot, cx.slot) {
            (Some(slot), None) => {
                cx.effects.borrow_mut().push(Effect::Redirect(slot));
                Err(Fail::Aborted)
            }
            (Some(slot), Some(own)) if slot != own && !cx.spans_slots() => Err(OTHER_SLOT),
            _ => Ok(()),
        }
    }

    fn command_without_keys(&self, spec: &Spec, args: Vec<Bytes>) -> Result<Reply> {
        let now_ms = self.cx.now_ms;
        match (spec.name, &args[1..]) {
            ("ping", []) => Ok(Reply::status("PONG")),
            ("ping" | "echo", [text]) => Ok(Reply::Bulk(text.clone())),
            ("time", _) => {
                self.cx.note_time_read();
                Ok(Reply::bulks([now_ms / 1000, now_ms % 1000 * 1000].map(|number| number.to_string())))
            }
            ("select", [number]) if database(number)? == self.cx.database() => Ok(OK),
            ("select", _) => Err(OTHER_DATABASE),
            // No follower has the script's writes yet.
            ("wait", [replicas, timeout]) => int(replicas).and(int(timeout)).map(|_| Reply::Int(0)),
            ("cluster", [subcommand, key]) if is(subcommand, "keyslot") => Ok(crate::slot_of(key).into()),
            ("publish" | "spublish", _) => {
                ensure(self.may_write, READ_ONLY)?;
                self.cx.effects.borrow_mut().push(Effect::Publish(args));
                Ok(Reply::Int(0))
            }
            ("keys" | "scan", _) => {
                let listing = Listing::parse(spec.name == "scan", &args)?;
                self.check_slot(Some(listing.slot()))?;
                listing.run(self.cx)
            }
            // Redis allows these.
            ("dbsize" | "randomkey" | "flushall" | "flushdb" | "move" | "swapdb", _)
            | ("info" | "cluster" | "command" | "pubsub" | "slowlog" | "waitaof", _) => Err(refuse(NOT_ALLOWED)),
            _ => Err(fail(NOT_ALLOWED)),
        }
    }
}
