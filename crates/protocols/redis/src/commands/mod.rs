//! The commands on keys, a file for each family. Each checks its arguments in Redis's order, so that a command with
//! several mistakes gets the same error.

pub(crate) mod bitmap;
pub(crate) mod dump;
mod fields;
pub(crate) mod geo;
mod geohash;
pub(crate) mod hash;
pub(crate) mod hash_expiry;
pub(crate) mod hyperloglog;
pub(crate) mod keys;
pub(crate) mod list;
pub(crate) mod members;
pub(crate) mod set;
pub(crate) mod sort;
pub(crate) mod sorted_algebra;
pub(crate) mod sorted_range;
pub(crate) mod sorted_set;
pub(crate) mod stream;
pub(crate) mod stream_groups;
pub(crate) mod stream_info;
pub(crate) mod stream_pending;
pub(crate) mod string;

/// What nearly every command uses.
mod prelude {
    pub(super) use crate::args::*;
    pub(super) use crate::context::Context;
    pub(super) use crate::events::Change;
    pub(super) use crate::reply::{OK, Reply};
    pub(super) use crate::stored::Kind;
    pub(super) use crate::tree::Tree;
    pub(super) use bytes::Bytes;
}

use crate::unit::Effect;
use prelude::*;

/// The reply of a blocking command that found nothing. Its connection repeats `retry` when a key changes.
fn block(cx: &Context, timeout_ms: u64, retry: &[Bytes]) -> Result<Reply> {
    let revision = cx.environment.revision;
    cx.effects.borrow_mut().push(Effect::Block { timeout_ms, revision, retry: retry.to_vec() });
    Ok(Reply::NilArray)
}

/// The reply to `HELP`.
fn help(args: &[Bytes], subcommands: &[&'static str]) -> Result<Reply> {
    ensure(args.len() == 2, wrong_arity(&format!("{}|help", word(&args[0]))))?;
    Ok(Reply::Array(subcommands.iter().map(|usage| Reply::status(usage)).collect()))
}

/// A letter of the command's name in lower case, which tells related commands apart.
fn letter(args: &[Bytes], at: usize) -> u8 {
    args[0][at].to_ascii_lowercase()
}

/// The arguments of `LMPOP`, `ZMPOP` and their blocking forms.
struct MultiPop<'a> {
    keys: &'a [Bytes],
    from_end: bool,
    count: u64,
    timeout_ms: Option<u64>,
}

impl<'a> MultiPop<'a> {
    fn parse(args: &'a [Bytes], [start, end]: [&str; 2]) -> Result<Self> {
        let blocks = letter(args, 0) == b'b';
        let at = 1 + usize::from(blocks);
        let keys = at_least(&args[at], 1, fail("ERR numkeys should be greater than 0"))?;
        let (keys, rest) = args[at + 1..].split_at_checked(keys as usize).ok_or(SYNTAX)?;
        let mut options = Options(rest);
        let from_end = options.take(end);
        ensure(from_end || options.take(start), SYNTAX)?;
        let count = match options.take("count") {
            true => at_least(options.value()?, 1, fail("ERR count should be greater than 0"))?,
            false => 1,
        };
        ensure(options.0.is_empty(), SYNTAX)?;
        Ok(MultiPop { keys, from_end, count, timeout_ms: blocks.then(|| timeout_ms(&args[1])).transpose()? })
    }

    fn found_nothing(&self, cx: &Context, args: &[Bytes]) -> Result<Reply> {
        self.timeout_ms.map_or(Ok(Reply::NilArray), |timeout_ms| block(cx, timeout_ms, args))
    }
}
