//! `commit`: one transaction over any entries of any maps.

use super::entries::{key_bytes, refused, value_of};
use crate::cli::args::Connection;
use crate::cli::render::output;
use crate::cli::render::stored::{self, Object};
use crate::cli::security::SecurityArgs;
use crate::client::BatchOutcome;
use crate::error::{Code, Error, Result};
use crate::types::Condition;
use clap::Args;
use serde_json::json;
use std::io::Write;

#[derive(Debug, Args)]
#[command(after_help = "\
Steps:
  put MAP KEY VALUE         if-absent MAP KEY
  delete MAP KEY            if-present MAP KEY
  incr MAP KEY NUMBER       if-value MAP KEY VALUE
  get MAP KEY               if-revision MAP KEY REVISION

All conditions are checked first; if one fails, nothing happens. The other steps then run in order, at
one moment. Each `get` and `incr` prints a line, which is empty for a missing entry. If a key or value
begins with a hyphen, put `--` before the steps.

Example:
  keystead commit if-absent transfers 7 put transfers 7 done incr accounts ann -5 incr accounts bob 5")]
pub(crate) struct CommitArgs {
    /// The steps
    #[arg(value_name = "STEP", required = true, allow_negative_numbers = true)]
    words: Vec<String>,
    #[command(flatten)]
    connection: Connection,
}

/// A verb, a map, a key, and an argument that is empty for a verb without one.
type Step<'a> = [&'a str; 4];

fn invalid(what: String) -> Error {
    Error::new(Code::InvalidRequest, what).remedy("`keystead help commit` lists the steps")
}

fn steps(mut words: &[String]) -> Result<Vec<Step<'_>>> {
    let mut steps = Vec::new();
    while let Some(verb) = words.first() {
        let length = match verb.as_str() {
            "get" | "delete" | "if-absent" | "if-present" => 3,
            "put" | "incr" | "if-value" | "if-revision" => 4,
            _ => return Err(invalid(format!("{verb:?} is not a step"))),
        };
        let step;
        (step, words) =
            words.split_at_checked(length).ok_or_else(|| invalid(format!("the last {verb} lacks an argument")))?;
        steps.push([0, 1, 2, 3].map(|at| step.get(at).map_or("", String::as_str)));
    }
    Ok(steps)
}

fn number<T: std::str::FromStr>(verb: &str, text: &str) -> Result<T> {
    text.parse().map_err(|_| invalid(format!("{verb} needs a whole number, not {text:?}")))
}

pub(crate) async fn commit(args: &CommitArgs, security: &SecurityArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    let steps = steps(&args.words)?;
    let client = security.connect(&args.connection).await?;
    let (maps, mut batch) = (client.maps().await?, client.atomic_batch());
    for [verb, name, key, argument] in steps.iter().copied() {
        let map = maps.iter().find(|map| map.name == name);
        let key = key_bytes(key, map)?;
        batch = match verb {
            "put" => batch.put(name, key, value_of(argument, map)?),
            "delete" => batch.delete(name, key),
            "incr" => batch.increment(name, key, number(verb, argument)?),
            "if-absent" => batch.check(name, key, Condition::Absent),
            "if-present" => batch.check(name, key, Condition::Present),
            "if-value" => batch.check(name, key, Condition::Value(value_of(argument, map)?)),
            "if-revision" => batch.check(name, key, Condition::Revision(number(verb, argument)?)),
            _ => batch.get(name, key),
        };
    }
    let results = match Box::pin(batch.commit()).await? {
        BatchOutcome::Committed(results) => results,
        BatchOutcome::Refused { item, present } => {
            let [_, map, key, _] = steps.get(item).copied().unwrap_or_default();
            return Err(refused(map, key, present.as_ref()));
        }
        _ => return Err(Error::internal("unexpected reply type")),
    };
    for ([_, map, key, _], entry) in steps.iter().zip(results).filter(|(step, _)| matches!(step[0], "get" | "incr")) {
        match (entry, args.connection.json) {
            (Some(entry), true) => Object::new(json!({ "map": map, "key": key })).entry(&entry).print(out)?,
            (None, true) => output::json(out, &json!({ "map": map, "key": key, "absent": true }))?,
            (Some(entry), false) => stored::print_value(out, &entry.value)?,
            (None, false) => output::line(out, "")?,
        }
    }
    if args.connection.json { output::json(out, &json!({ "committed": true })) } else { Ok(()) }
}
