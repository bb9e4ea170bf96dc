//! One call of a task in a worker. It takes the place of a handler on a task thread, so ordering, locks and
//! deduplication are those of any task.

use crate::link::{Link, violation};
use bytes::Bytes;
use grid_proto::keystead::v1::{self, WorkerFailureKind, from_worker, task_read::What, to_worker};
use keystead_base::config::Limits;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{TaskPayload, Value};
use keystead_partition::TaskCall;
use keystead_partition::compute::{Handled, TaskContext, TaskError};
use keystead_wire as wire;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Precedes the lines of a stack trace in an error.
pub const TRACE_HEADING: &str = "\nfrom the worker:\n";

/// A call ends this long before its thread would count as stuck.
const DEADLINE_MARGIN: Duration = Duration::from_millis(100);
const MAX_READ_BYTES: usize = 8 << 20;
const MAX_SCANNED: usize = 65_536;
/// A larger value is sent only on request.
const MAX_CARRIED_BYTES: usize = 64 << 10;
const MAX_USED_MAPS: usize = 8;
/// Errors travel in gRPC's trailers, for which clients allow 8 KiB.
const MAX_MESSAGE_BYTES: usize = 300;
const MAX_TRACE_BYTES: usize = 1_100;

/// The maps that each task has used, and whether it has read its own key there. A call carries these to save round trips.
#[derive(Default)]
pub(crate) struct UsedMaps(Mutex<BTreeMap<String, BTreeMap<String, bool>>>);

impl UsedMaps {
    fn note(&self, task: &str, map: String, reads_own_key: bool) {
        let mut tasks = self.0.lock();
        let maps = tasks.entry(task.to_owned()).or_default();
        if maps.len() < MAX_USED_MAPS || maps.contains_key(&map) {
            *maps.entry(map).or_default() |= reads_own_key;
        }
    }
}

pub(crate) fn run(
    link: &Arc<Link>,
    used: &UsedMaps,
    context: &mut TaskContext<'_>,
    task: &TaskCall,
    limits: &Limits,
) -> Handled<TaskPayload> {
    let timeout = task.deadline.saturating_sub(DEADLINE_MARGIN);
    let call = link.call(timeout)?;
    let mut next = to_worker::Body::Task(first_message(used, context, task, timeout));
    let mut read_errors = BTreeMap::new();
    loop {
        let request = match call.exchange(next)? {
            from_worker::Body::Read(request) => request,
            from_worker::Body::Effects(effects) => return Ok(apply(context, effects, limits)?),
            from_worker::Body::Failure(failure) => return Err(error_of(&failure, read_errors)),
            _ => return Err(violation("sent a message that is no part of a task's call").into()),
        };
        next = to_worker::Body::Entries(match read(context, &request, limits) {
            Ok(entries) => {
                used.note(&task.name, request.map, request.what == Some(What::Get(task.key.clone())));
                entries
            }
            Err(error) => {
                let entries = v1::TaskEntries { error: Some(wire::error_to_wire(&error)), ..Default::default() };
                read_errors.insert(error.code.to_string(), error);
                entries
            }
        });
    }
}

fn first_message(used: &UsedMaps, context: &mut TaskContext<'_>, task: &TaskCall, timeout: Duration) -> v1::WorkerTask {
    let (mut maps, mut state) = (Vec::new(), Vec::new());
    let used = used.0.lock().get(&task.name).cloned().unwrap_or_default();
    for (name, reads_own_key) in used {
        let Ok(map) = describe(context, &name) else { continue };
        if reads_own_key
            && let Ok(value) = context.get_value(&name, &task.key)
            && value.as_ref().is_none_or(|value| value.data.len() <= MAX_CARRIED_BYTES)
        {
            state.push(entries(map.clone(), value.map(|value| (task.key.clone(), value))));
        }
        maps.push(map);
    }
    v1::WorkerTask {
        name: task.name.clone(),
        key: task.key.clone(),
        payload: Some(wire::payload_to_wire(task.payload.clone())),
        now_ms: task.now_ms,
        timeout_ms: timeout.as_millis() as u32,
        maps,
        state,
        has_affinity: task.affinity.is_some(),
    }
}

fn describe(context: &TaskContext<'_>, name: &str) -> Result<v1::TaskMap> {
    wire::check_name("map", name)?;
    let map =
        context.descriptor(name).ok_or_else(|| Error::new(Code::NoSuchMap, format!("there is no map {name:?}")))?;
    let (key_codec, value_codec) = (wire::key_codec_to_wire(map.key_codec), wire::value_codec_to_wire(map.value_codec));
    Ok(v1::TaskMap { name: map.name, key_codec, value_codec, schema: map.schema })
}

fn entries(map: v1::TaskMap, found: impl IntoIterator<Item = (Bytes, Value)>) -> v1::TaskEntries {
    let entry = |(key, value)| v1::TaskEntry { key, value: Some(wire::value_to_wire(value)) };
    v1::TaskEntries { map: Some(map), entries: found.into_iter().map(entry).collect(), error: None }
}

fn read(context: &mut TaskContext<'_>, request: &v1::TaskRead, limits: &Limits) -> Result<v1::TaskEntries> {
    let (name, map) = (&request.map, describe(context, &request.map)?);
    if let Some(What::Get(key) | What::Replicated(key)) = &request.what {
        wire::check_key("key", key, limits)?;
    }
    let one = |key: &Bytes, value: Option<Value>| Vec::from_iter(value.map(|value| (key.clone(), value)));
    let found = match &request.what {
        None => Vec::new(),
        Some(What::Get(key)) => one(key, context.get_value(name, key)?),
        Some(What::Replicated(key)) => one(key, context.replicated(name).get_value(key)?.0),
        Some(What::Scan(prefix)) => {
            scan((request.limit as usize).min(MAX_SCANNED + 1), |count| context.scan(name, prefix, count))?
        }
    };
    if bytes_of(&found) > MAX_READ_BYTES || found.len() > MAX_SCANNED {
        let what = format!("a task reads at most {MAX_SCANNED} entries and {MAX_READ_BYTES} bytes at a time");
        return Err(Error::new(Code::TooLarge, what).remedy("scan with a limit or a longer prefix"));
    }
    Ok(entries(map, found))
}

fn bytes_of(found: &[(Bytes, Value)]) -> usize {
    found.iter().map(|(key, value)| key.len() + value.data.len()).sum()
}

/// Reads more each time, so that a scan of large values is refused before it has loaded them all.
fn scan(limit: usize, mut read: impl FnMut(usize) -> Result<Vec<(Bytes, Value)>>) -> Result<Vec<(Bytes, Value)>> {
    let mut count = limit.min(128);
    loop {
        let found = read(count)?;
        if found.len() < count || count == limit || bytes_of(&found) > MAX_READ_BYTES {
            return Ok(found);
        }
        count = limit.min(count * 4);
    }
}

fn apply(context: &mut TaskContext<'_>, effects: v1::TaskEffects, limits: &Limits) -> Result<TaskPayload> {
    let result = wire::payload_from_wire(effects.result)?;
    wire::check_size("result", result.data.len(), limits.max_payload_bytes)?;
    for v1::TaskChange { map, key, value } in effects.writes {
        wire::check_name("map", &map)?;
        wire::check_key("key", &key, limits)?;
        match value {
            Some(_) => context.put_value(&map, &key, wire::new_value(value, limits)?)?,
            None => context.delete(&map, &key)?,
        }
    }
    Ok(result)
}

fn error_of(failure: &v1::WorkerFailure, mut read_errors: BTreeMap<String, Error>) -> TaskError {
    let (code, message) = (shortened(&failure.code, 100), shortened(&failure.message, MAX_MESSAGE_BYTES));
    match (failure.kind(), read_errors.remove(&code)) {
        (WorkerFailureKind::Application, _) => TaskError::new(code, message),
        (WorkerFailureKind::Payload, _) => Error::new(Code::TaskCodec, message).into(),
        (WorkerFailureKind::Read, Some(error)) => error.into(),
        _ => {
            let what = format!("the function raised {code}: {message}{}", shortened_trace(&failure.trace));
            Error::new(Code::TaskPanicked, what.trim_end()).remedy("fix the function").into()
        }
    }
}

/// What follows an error's first sentence.
pub(crate) fn shortened_trace(trace: &str) -> String {
    match trace.trim_end() {
        "" => String::new(),
        trace => format!("{TRACE_HEADING}{}", shortened(trace, MAX_TRACE_BYTES)),
    }
}

/// Leaves out the middle of a long text: Java's traces begin with the failing line, and Python's end with it.
pub(crate) fn shortened(text: &str, most: usize) -> String {
    if text.len() <= most {
        return text.to_owned();
    }
    let [head, tail] = [0, text.len() - most / 2].map(|at| String::from_utf8_lossy(&text.as_bytes()[at..][..most / 2]));
    format!("{head} ... {tail}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scan_ends_soon_after_it_has_become_too_large() {
        let loaded = |bytes: usize| {
            let entry = (Bytes::new(), Value::bytes(vec![0; bytes]));
            scan(MAX_SCANNED, |count| Ok(vec![entry.clone(); count.min(50_000)])).unwrap().len()
        };
        assert_eq!([1, 10_000, 1_000_000].map(loaded), [50_000, 2_048, 128]);
    }

    #[test]
    fn a_worker_can_pass_on_only_an_error_that_it_was_given() {
        let missing = Error::new(Code::NoSuchMap, "no map");
        let outcome = |code: Code| {
            let (kind, code) = (WorkerFailureKind::Read.into(), code.to_string());
            let failure = v1::WorkerFailure { kind, code, message: "€".repeat(9_999), trace: "€".repeat(9_999) };
            error_of(&failure, [(missing.code.to_string(), missing.clone())].into())
        };
        assert_eq!(outcome(Code::NoSuchMap), TaskError::Grid(missing.clone()));
        let TaskError::Grid(error) = outcome(Code::NotLeader) else { panic!("an application's error") };
        assert!(error.code == Code::TaskPanicked && error.what.len() < 1_500, "{error}");
    }
}
