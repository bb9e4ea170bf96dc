//! Writes batches as bulk requests. Every document has an id that is the same when its batch is published again, so
//! a repeat overwrites it with the same content. Every write has a [`Condition`].

use super::cluster::{Body, Connection, Elasticsearch, invalid};
use super::condition::{Condition, Reader};
use keystead_connectors::errors::quoted;
use keystead_stream::{BatchId, Error, ErrorKind, Result};
use keystead_util::{Backoff, fence};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt;
use std::sync::OnceLock;
use std::time::Duration;
use xxhash_rust::xxh3::xxh3_64;

const MAX_ID_BYTES: usize = 512;
const MAX_INDEX_BYTES: usize = 255;
/// The most bytes of an action's first line, without its index and id.
const ACTION_BYTES: usize = 110;
/// Requests in a row that may meet nothing but conflicts before the pipeline reports that it waits.
const MAX_CONFLICTS: u32 = 16;
const CONFLICT: u16 = 409;
const TOO_LARGE: u16 = 413;
const MAX_PAUSE: Duration = Duration::from_secs(5);

/// Positions in a batch, each with its reason.
type Refused = Vec<(usize, Error)>;

/// A document to write or to delete.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DocumentChange {
    /// Its index, if that is not the writer's.
    pub index: Option<String>,
    /// Its id. Without one, the id follows from its batch and its position there.
    pub id: Option<String>,
    /// The whole document as a JSON object; `None` deletes it.
    pub json: Option<Vec<u8>>,
}

impl DocumentChange {
    /// Adds a new document.
    pub fn append(json: Vec<u8>) -> Self {
        DocumentChange { index: None, id: None, json: Some(json) }
    }

    /// Adds or replaces the document with this id.
    pub fn upsert(id: impl Into<String>, json: Vec<u8>) -> Self {
        DocumentChange { index: None, id: Some(id.into()), json: Some(json) }
    }

    /// Deletes the document with this id, if it exists.
    pub fn delete(id: impl Into<String>) -> Self {
        DocumentChange { index: None, id: Some(id.into()), json: None }
    }
}

/// Refuses an id that no cluster takes, with an error about one event.
pub fn check_id(id: &str) -> Result<()> {
    if (1..=MAX_ID_BYTES).contains(&id.len()) {
        return Ok(());
    }
    let cause = format!("a document's id has 1 to {MAX_ID_BYTES} bytes, not {}", id.len());
    Err(Error::failed(cause).with_remedy("choose another key, or hash it"))
}

/// Refuses an index name that no cluster takes, with an error about one event.
pub fn check_index(name: &str) -> Result<()> {
    let is_barred = |c: char| c.is_uppercase() || c.is_control() || "\\/*?\"<>| ,#:".contains(c);
    if matches!(name, "" | "." | "..")
        || name.len() > MAX_INDEX_BYTES
        || name.starts_with(['_', '-', '+'])
        || name.contains(is_barred)
    {
        let remedy = "use up to 255 lower-case letters, digits, `.`, `_` and `-`, and start with a letter or digit";
        return Err(Error::failed(format!("{} cannot name an index", quoted(name))).with_remedy(remedy));
    }
    Ok(())
}

/// Writes the batches of a sink to an index.
pub struct IndexWriter {
    cluster: Elasticsearch,
    index: String,
    max_actions: usize,
    max_bytes: usize,
    retries: u32,
    first_pause: Duration,
    skips_refused: bool,
    connection: OnceLock<Result<Connection>>,
    reader: Reader,
}

/// One action of a bulk request.
struct Action<'a> {
    /// Its change's position in the batch.
    at: usize,
    index: &'a str,
    id: String,
    /// `None` deletes the document.
    json: Option<&'a [u8]>,
    /// `None` while the document's state is not known.
    condition: Option<Condition>,
}

impl Action<'_> {
    fn bytes(&self) -> usize {
        ACTION_BYTES + self.index.len() + self.id.len() + self.json.map_or(0, <[u8]>::len)
    }

    fn condition(&self) -> Condition {
        self.condition.unwrap_or(Condition::unknown(self.json.is_none()))
    }

    fn write(&self, lines: &mut Vec<u8>) {
        let verb = if self.json.is_some() { "index" } else { "delete" };
        let parameters = self.condition().parameters(self.index, &self.id);
        lines.extend(format!("{}\n", json!({ verb: parameters })).bytes());
        if let Some(json) = self.json {
            // In JSON a line break can only be white space. Here it would start another action.
            lines.extend(json.iter().map(|byte| if *byte == b'\n' { b' ' } else { *byte }));
            lines.push(b'\n');
        }
    }
}

#[derive(Deserialize)]
struct Answer {
    /// Each has one entry, named after its action.
    items: Vec<BTreeMap<String, Item>>,
}

#[derive(Deserialize)]
struct Item {
    #[serde(rename = "_id")]
    id: Option<String>,
    status: u16,
    error: Option<Reason>,
}

#[derive(Default, Deserialize)]
struct Reason {
    #[serde(rename = "type")]
    kind: String,
    reason: Option<String>,
    index: Option<Value>,
    shard: Option<Value>,
}

impl IndexWriter {
    /// Writes to this index, which the cluster creates if its settings allow that.
    pub fn new(cluster: Elasticsearch, index: impl Into<String>) -> Self {
        IndexWriter {
            cluster,
            index: index.into(),
            max_actions: 1_000,
            max_bytes: 2 << 20,
            retries: 8,
            first_pause: Duration::from_millis(50),
            skips_refused: false,
            connection: OnceLock::new(),
            reader: Reader::default(),
        }
    }

    /// Sets the most actions in a request. Default: 1,000.
    #[must_use]
    pub fn max_actions(self, actions: usize) -> Self {
        IndexWriter { max_actions: actions, ..self }
    }

    /// Sets the most bytes in a request; a larger document is sent alone. Default: 2 MiB.
    #[must_use]
    pub fn max_bytes(self, bytes: usize) -> Self {
        IndexWriter { max_bytes: bytes, ..self }
    }

    /// Sets how often a request is repeated before the pipeline reports that it waits, and the first pause, which
    /// doubles up to 5 seconds. Default: 8 times, from 50 ms.
    #[must_use]
    pub fn backoff(self, retries: u32, first_pause: Duration) -> Self {
        IndexWriter { retries, first_pause, ..self }
    }

    /// Logs and drops a document that is refused for its content, id or index name, instead of stopping the pipeline.
    #[must_use]
    pub fn skip_refused(self) -> Self {
        IndexWriter { skips_refused: true, ..self }
    }

    /// Reports wrong hosts or credentials before a launch. Blocks.
    pub fn check(&self) -> Result<()> {
        let checked = self.connection().and_then(|connection| {
            let mut answer = connection.send("/", Body::None);
            for _ in 1..connection.node_count() {
                answer = answer.or_else(|_| connection.send("/", Body::None));
            }
            match answer? {
                // A user who may only write is not allowed to see the cluster's version.
                (200 | 403, _) => Ok(()),
                (status, body) => Err(connection.refusal(status, &body)),
            }
        });
        checked.map_err(|error| error.at(self.to_string()))
    }

    /// Writes a batch. Of several changes to one document only the last is sent, so retries cannot reorder them.
    ///
    /// A sink of your own must call this on the thread of its `publish`, where a replaced peer is noticed.
    pub fn publish(&self, id: &BatchId, changes: &[DocumentChange]) -> Result<()> {
        let refused = self.write(id, changes).map_err(|error| error.at(self.to_string()))?;
        refused.into_iter().next().map_or(Ok(()), |(_, reason)| Err(reason))
    }

    /// The changes that the cluster refuses; the others are written. The rules of `Sink::find_refused` apply.
    pub fn find_refused(&self, id: &BatchId, changes: &[DocumentChange]) -> Result<Vec<(usize, Error)>> {
        let find = || {
            let refused = self.write(id, changes)?;
            self.write(id, &self.leftovers(id, changes, &refused)).map(|_| refused)
        };
        find().map_err(|error| error.at(self.to_string()))
    }

    /// Without the refused changes, the later documents get the ids of earlier positions. These deletes remove the
    /// copies that the shorter batch does not overwrite.
    fn leftovers(&self, batch: &BatchId, changes: &[DocumentChange], refused: &Refused) -> Vec<DocumentChange> {
        let refused: HashSet<usize> = refused.iter().map(|(at, _)| *at).collect();
        let rest: Vec<_> = changes.iter().enumerate().filter(|(at, _)| !refused.contains(at)).collect();
        let is_overwritten = |at: usize, old: &DocumentChange| {
            rest.get(at).is_some_and(|(_, new)| new.id.is_none() && self.index_of(new) == self.index_of(old))
        };
        let stale =
            changes.iter().enumerate().filter(|(at, change)| change.id.is_none() && !is_overwritten(*at, change));
        stale
            .map(|(at, old)| DocumentChange {
                index: old.index.clone(),
                ..DocumentChange::delete(made_up_id(batch, at))
            })
            .collect()
    }

    fn index_of<'a>(&'a self, change: &'a DocumentChange) -> &'a str {
        change.index.as_deref().unwrap_or(&self.index)
    }

    fn connection(&self) -> Result<&Connection> {
        self.connection.get_or_init(|| self.cluster.connect()).as_ref().map_err(Error::clone)
    }

    fn write(&self, id: &BatchId, changes: &[DocumentChange]) -> Result<Refused> {
        let mut refused = Refused::new();
        let mut rest = self.actions(id, changes, &mut refused)?;
        while !rest.is_empty() {
            let mut bytes = 0;
            let fitting = rest.iter().take(self.max_actions).take_while(|action| {
                bytes += action.bytes();
                bytes <= self.max_bytes
            });
            let count = fitting.count().max(1);
            self.send_all(rest.drain(..count).collect(), &mut refused)?;
        }
        Ok(refused)
    }

    fn actions<'a>(
        &'a self,
        batch: &BatchId,
        changes: &'a [DocumentChange],
        refused: &mut Refused,
    ) -> Result<Vec<Action<'a>>> {
        let (mut actions, mut seen) = (Vec::new(), HashSet::new());
        for (at, change) in changes.iter().enumerate().rev() {
            let index = self.index_of(change);
            let id = change.id.clone().unwrap_or_else(|| made_up_id(batch, at));
            if change.index.is_none() {
                check_index(index).map_err(|error| invalid(error.cause(), error.remedy()))?;
            }
            // A wrong id would make the cluster refuse the whole request.
            if let Err(error) = check_index(index).and_then(|()| check_id(&id)) {
                refused.extend(self.refusal(at, index, &id, error.cause()));
            } else if change.id.as_ref().is_none_or(|id| seen.insert((index, id))) {
                // A made-up id is new, unless its batch is repeated.
                let condition = (change.id.is_none() && change.json.is_some()).then_some(Condition::NEW);
                actions.push(Action { at, index, id, json: change.json.as_deref(), condition });
            }
        }
        actions.reverse();
        Ok(actions)
    }

    /// Sends one request, and then again those of its actions that the cluster could not take.
    fn send_all(&self, mut actions: Vec<Action<'_>>, refused: &mut Refused) -> Result<()> {
        let (mut failures, mut conflicts, mut backoff) = (0, 0, Backoff::new(self.first_pause, MAX_PAUSE));
        let is_read = self.read_conditions(&mut actions)?;
        while !actions.is_empty() {
            // The conditions are known by now, so they cannot describe what a successor has written.
            if !fence::holds() {
                return Err(Error::new(ErrorKind::Unavailable, "this peer may no longer lead the partition"));
            }
            let (before, outcome) = (actions.len(), self.send(&mut actions, refused));
            // A cluster that takes some each time must not be sent the batch from its start for ever.
            let counted = |count: u32| if actions.len() < before { 0 } else { count + 1 };
            match outcome {
                Ok(()) if !actions.is_empty() => {
                    conflicts = counted(conflicts);
                    if conflicts >= MAX_CONFLICTS {
                        let cause = format!("each write of the document {} meets a conflict", quoted(&actions[0].id));
                        let remedy = "key the stream by the document's id, and stop its other writers";
                        return Err(Error::new(ErrorKind::Unavailable, cause).with_remedy(remedy));
                    }
                }
                Err(error) if error.kind() == ErrorKind::Unavailable => {
                    failures = counted(failures);
                    if failures > self.retries {
                        return Err(error);
                    }
                    std::thread::sleep(backoff.next_delay());
                }
                other => other?,
            }
        }
        if !is_read {
            self.reader.note_unread();
        }
        Ok(())
    }

    /// Returns `false` if the cluster has not told the states that are missing.
    fn read_conditions(&self, actions: &mut Vec<Action<'_>>) -> Result<bool> {
        let unread: Vec<_> = actions.iter_mut().filter(|action| action.condition.is_none()).collect();
        if unread.is_empty() {
            return Ok(true);
        }
        let documents: Vec<_> = unread.iter().map(|action| (action.index, action.id.as_str())).collect();
        let Some(conditions) = self.reader.read(self.connection()?, &documents) else { return Ok(false) };
        unread.into_iter().zip(conditions).for_each(|(action, condition)| action.condition = condition);
        // A delete with a version would create its index.
        actions.retain(|action| action.json.is_some() || action.condition != Some(Condition::NoIndex));
        Ok(true)
    }

    /// Sends the actions, and leaves those that must be sent again. Without an error, those have met a conflict.
    fn send(&self, actions: &mut Vec<Action<'_>>, refused: &mut Refused) -> Result<()> {
        let (connection, mut lines) = (self.connection()?, Vec::new());
        actions.iter().for_each(|action| action.write(&mut lines));
        let path = "_bulk?filter_path=items.*._id,items.*.status,items.*.error";
        let (status, body) = connection.send(path, Body::JsonLines(lines.into()))?;
        if status == TOO_LARGE {
            if let [Action { at, index, id, .. }] = &actions[..] {
                refused.extend(self.refusal(*at, index, id, "it is larger than a request may be (status 413)"));
                actions.clear();
                return Ok(());
            }
            let mut second = actions.split_off(actions.len() / 2);
            let outcome = self.send(actions, refused).and_then(|()| self.send(&mut second, refused));
            actions.append(&mut second);
            return outcome;
        }
        let answer = serde_json::from_slice::<Answer>(&body).ok().filter(|_| status == 200);
        let items: Vec<(String, Item)> = answer.into_iter().flat_map(|answer| answer.items).flatten().collect();
        if items.len() != actions.len() {
            return Err(connection.refusal(status, &body));
        }
        let (mut outcome, mut conflicts) = (Ok(()), HashMap::new());
        for (action, (verb, item)) in std::mem::take(actions).into_iter().zip(items) {
            if item.status < 300 || (item.status == 404 && verb == "delete") {
                continue;
            }
            let Reason { kind, reason, index, shard } = item.error.unwrap_or_default();
            if item.status == CONFLICT {
                let condition = Some(action.condition().after_conflict(&action.id, &reason.unwrap_or_default()));
                // An ingest pipeline can give many actions one document, and each request would write only one.
                let document = item.id.zip(index).zip(shard);
                if let Some(earlier) = document.and_then(|document| conflicts.insert(document, action.at)) {
                    actions.retain(|action| action.at != earlier);
                }
                actions.push(Action { condition, ..action });
                continue;
            }
            let why = format!("{kind}: {}", reason.unwrap_or_default());
            let why = format!("{} (status {})", connection.quote(&why), item.status);
            // A block is what a full disk causes.
            if matches!(item.status, 408 | 429 | 500..) || kind == "cluster_block_exception" {
                let cause = format!("the cluster cannot take documents at the moment: {why}");
                outcome = Err(Error::new(ErrorKind::Unavailable, cause));
                actions.push(action);
            } else if item.status == 400 && kind != "index_closed_exception" {
                refused.extend(self.refusal(action.at, action.index, &action.id, &why));
            } else {
                let cause = format!("the index {} cannot be written: {why}", quoted(action.index));
                let remedy = "create or open the index, check the user's permissions, and resume the pipeline";
                return Err(Error::new(ErrorKind::Fatal, cause).with_remedy(remedy));
            }
        }
        outcome
    }

    /// `None` if the document is skipped.
    fn refusal(&self, at: usize, index: &str, id: &str, why: &str) -> Option<(usize, Error)> {
        let cause = format!("the document {} for the index {} is refused: {why}", quoted(id), quoted(index));
        if self.skips_refused {
            tracing::warn!("{cause}; it is skipped");
            return None;
        }
        let remedy = "correct the index's mapping and resume the pipeline, or launch it from a savepoint with the \
                      error policy dead-letter";
        Some((at, Error::new(ErrorKind::Fatal, cause).at(self.to_string()).with_remedy(remedy)))
    }
}

/// The form of these ids must not change between releases, or a repeated batch would be duplicated.
fn made_up_id(batch: &BatchId, at: usize) -> String {
    let BatchId { pipeline, launch, sink, partition, number } = batch;
    let series = xxh3_64(format!("{launch}:{}:{pipeline}{sink}", pipeline.len()).as_bytes());
    format!("{series:016x}-{partition}-{number}-{at}")
}

impl fmt::Display for IndexWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "index {} at {}", quoted(&self.index), self.cluster)
    }
}
