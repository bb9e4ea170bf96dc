//! Runs a unit against rows, and returns its answer and its writes.

use crate::Appended;
use crate::args::{CROSS_SLOT, Fail, REPLY_TOO_LARGE, Result, ensure, fail};
use crate::context::{Context, Environment, Rows, Writes};
use crate::limits::MAX_UNIT_BYTES;
use crate::reply::Reply;
use crate::table;
use crate::unit::{Answer, Effect, Unit, Work};
use bytes::Bytes;

/// The result of a unit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// The answer, which may be sent once the writes are committed.
    pub answer: Answer,
    /// The writes.
    pub writes: Writes,
    /// How much of the budget it used.
    pub spent: usize,
}

/// Runs a unit. `None` if it exceeds the budget, is interrupted, or is a script and cannot be interrupted; it then has
/// no effect and may be run again.
pub fn execute(rows: &dyn Rows, environment: &Environment, unit: &Unit) -> Option<Outcome> {
    execute_noting(rows, environment, unit).map(|(outcome, _)| outcome)
}

/// As [`execute`], and also returns the entries that its writes add to streams.
pub fn execute_noting(rows: &dyn Rows, environment: &Environment, unit: &Unit) -> Option<(Outcome, Vec<Appended>)> {
    let mut context = Context::new(rows, environment, unit.slot, unit.resp3);
    context.origin = unit.origin;
    let reply = match run_unit(&context, unit) {
        Ok(reply) => reply,
        Err(Fail::Aborted) => return None,
        Err(Fail::Error(text) | Fail::Refused(text)) => Reply::Error(text.into_owned()),
    };
    let (spent, mut effects) = (context.spent(), context.effects.take());
    if let Some(redirect) = effects.iter().find(|effect| matches!(effect, Effect::Redirect(_))) {
        let answer = Answer { effects: vec![redirect.clone()], ..Answer::error(CROSS_SLOT.into_text()) };
        return Some((Outcome { answer, spent, ..Outcome::default() }, Vec::new()));
    }
    // Commands in transactions and scripts do not block.
    let may_block = matches!(&unit.work, Work::Command(args) if table::find(args).is_ok_and(table::Spec::blocks));
    effects.retain(|effect| may_block || !matches!(effect, Effect::Block { .. }));
    let appended = context.appended.take();
    let (answer, writes) = (Answer { reply: reply.to_bytes(unit.resp3), effects }, context.into_writes());
    let refusal = match answer.reply.len() + effect_bytes(&answer.effects) + write_bytes(&writes) {
        0..=MAX_UNIT_BYTES => return Some((Outcome { answer, writes, spent }, appended)),
        _ if writes.entries.is_empty() => REPLY_TOO_LARGE,
        _ => fail("ERR the writes and the reply exceed the limit of 12 MiB; nothing was written"),
    };
    Some((Outcome { answer: Answer::error(refusal.into_text()), spent, ..Outcome::default() }, Vec::new()))
}

fn effect_bytes(effects: &[Effect]) -> usize {
    let bytes = |effect: &Effect| match effect {
        Effect::Publish(args) | Effect::Block { retry: args, .. } => args.iter().map(|arg| arg.len() + 4).sum(),
        Effect::Redirect(_) => 0,
    };
    effects.iter().map(bytes).sum()
}

/// An upper bound of the writes' size in a log entry, where a key's bytes may be escaped.
fn write_bytes(writes: &Writes) -> usize {
    let entries = writes.entries.iter().map(|(key, entry)| 2 * key.len() + entry.as_ref().map_or(0, |e| e.data.len()));
    let pages = writes.pages.values().map(|page| page.as_ref().map_or(0, Bytes::len));
    entries.chain(pages).map(|bytes| bytes + 48).sum()
}

fn run_unit(context: &Context, unit: &Unit) -> Result<Reply> {
    let revision = |key: &Bytes| Ok(context.entry(key)?.map_or(0, |entry| entry.revision));
    match &unit.work {
        Work::Command(args) => run(context, args, unit.writes),
        Work::Revisions(keys) => {
            keys.iter().map(|key| revision(key).map(Reply::from)).collect::<Result<_>>().map(Reply::Array)
        }
        Work::Transaction(watched, commands) => {
            for (key, seen) in watched {
                if revision(key)? != *seen {
                    return Ok(Reply::NilArray);
                }
            }
            let (mut replies, mut bytes) = (Vec::new(), 0);
            for args in commands {
                let reply = match run(context, args, unit.writes) {
                    Err(Fail::Error(text) | Fail::Refused(text)) => Reply::Error(text.into_owned()),
                    other => other?,
                };
                let encoded = reply.to_bytes(unit.resp3);
                bytes += encoded.len();
                replies.push(Reply::Encoded(encoded));
                if bytes > MAX_UNIT_BYTES {
                    // The unit is refused for its size.
                    break;
                }
            }
            Ok(Reply::Array(replies))
        }
    }
}

fn run(context: &Context, args: &[Bytes], may_write: bool) -> Result<Reply> {
    let spec = table::find(args)?;
    ensure(may_write || !spec.writes(), fail("READONLY a write was sent as a read"))?;
    spec.run(context, args)
}
