//! The condition on each write that makes the cluster refuse it if it arrives late.
//!
//! The writer learns a document's state, then proves that no successor has begun, and then writes on the condition that
//! the state is the same. Any later write changes the state first or meets a conflict, after which it repeats the three
//! steps. No clock or batch number is compared, so it does not matter who wrote the index before.

use super::cluster::{Body, Connection};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Once;
use std::sync::atomic::{AtomicU32, Ordering};

/// No shard reaches this term, and a gateway that keeps numbers as doubles does not round it.
const UNREACHED_TERM: u64 = 1 << 52;
/// The most requests between two attempts at a read that keeps failing.
const MAX_UNREAD: u32 = 1_024;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Condition {
    /// The document's last write is this one. Unlike a version, that stays false when a delete has been forgotten.
    Unchanged { seq_no: u64, primary_term: u64 },
    /// The document, or the record of its delete, has at most this version.
    AtMost(u64),
    /// As [`Condition::NEW`], in an index that does not exist.
    NoIndex,
    /// None, because the state cannot be learned.
    Always,
}

#[derive(Deserialize)]
struct Answer {
    docs: Vec<Value>,
}

/// Reads the states of documents, which only saves conflicts. The user may be allowed only to write, and a gateway may
/// fail in any way at what is not a bulk request, so a failed read is no error.
#[derive(Default)]
pub(super) struct Reader {
    /// The bulk requests that have succeeded since a read last did.
    unread: AtomicU32,
}

impl Reader {
    /// The present state of each document, given by its index and id; `None` if they were not read.
    pub(super) fn read(&self, connection: &Connection, documents: &[(&str, &str)]) -> Option<Vec<Option<Condition>>> {
        // Each attempt may take the whole timeout, so they become rare.
        let unread = self.unread.load(Ordering::Relaxed);
        if !unread.is_power_of_two() && !unread.is_multiple_of(MAX_UNREAD) {
            return None;
        }
        let docs: Vec<_> = documents.iter().map(|(index, id)| json!({ "_index": index, "_id": id })).collect();
        let path = "_mget?_source=false&filter_path=docs.found,docs._seq_no,docs._primary_term,docs.error.type";
        let (_, body) = connection.ask(path, Body::Json(json!({ "docs": docs }).to_string().into())).ok()?;
        let Answer { docs } =
            serde_json::from_slice(&body).ok().filter(|it: &Answer| it.docs.len() == documents.len())?;
        self.unread.store(0, Ordering::Relaxed);
        Some(docs.iter().map(Condition::of).collect())
    }

    /// Notes that documents which were not read could be written, so that no outage explains it.
    pub(super) fn note_unread(&self) {
        self.unread.fetch_add(1, Ordering::Relaxed);
    }
}

impl Condition {
    /// For a document that is absent or cannot be read. If it has a version, the conflict names that.
    pub(super) const NEW: Condition = Condition::AtMost(0);

    /// For a document whose state is not known. A delete with a version would create a missing index, or be refused
    /// for that, so it first has a condition that is never true. A conflict then shows that the index exists.
    pub(super) fn unknown(deletes: bool) -> Condition {
        if deletes { Condition::Unchanged { seq_no: 0, primary_term: UNREACHED_TERM } } else { Condition::NEW }
    }

    fn of(document: &Value) -> Option<Condition> {
        match (document["_seq_no"].as_u64(), document["_primary_term"].as_u64()) {
            (Some(seq_no), Some(primary_term @ 1..)) => Some(Condition::Unchanged { seq_no, primary_term }),
            _ if document["error"]["type"] == "index_not_found_exception" => Some(Condition::NoIndex),
            _ => document["found"].is_boolean().then_some(Condition::NEW),
        }
    }

    /// The state that the conflict with this condition reports. Nothing else shows the version of a deleted document.
    pub(super) fn after_conflict(self, id: &str, reason: &str) -> Condition {
        // The reason starts with the id, which may hold any text.
        let reason = reason.split_once(&format!("[{id}]: ")).map_or(reason, |(_, rest)| rest);
        let number = |label: &str| reason.rsplit_once(label)?.1.split_once(']')?.0.parse::<u64>().ok();
        match (number("current version ["), number("document has seqNo [").zip(number("and primary term ["))) {
            (Some(version), _) => Condition::AtMost(version),
            (_, Some((seq_no, primary_term @ 1..))) => Condition::Unchanged { seq_no, primary_term },
            _ if matches!(self, Condition::Unchanged { .. }) => Condition::NEW,
            _ => {
                static WARNING: Once = Once::new();
                WARNING.call_once(|| {
                    tracing::warn!(
                        "a conflict in Elasticsearch names no version, so a late request can restore an older \
                         document; let the gateway pass the reasons of errors"
                    );
                });
                Condition::Always
            }
        }
    }

    /// The parameters of a bulk action.
    pub(super) fn parameters(self, index: &str, id: &str) -> Value {
        match self {
            Condition::Unchanged { seq_no, primary_term } => {
                json!({ "_index": index, "_id": id, "if_seq_no": seq_no, "if_primary_term": primary_term })
            }
            Condition::AtMost(version) => {
                json!({ "_index": index, "_id": id, "version": version.saturating_add(1), "version_type": "external" })
            }
            Condition::NoIndex => Condition::NEW.parameters(index, id),
            Condition::Always => json!({ "_index": index, "_id": id }),
        }
    }
}
