//! The condition on each write that makes the cluster refuse it if it arrives late.
//!
//! The writer learns a document's state, then proves that no successor has begun, and then writes on the condition that
//! the state is the same. Any later write changes the state first or meets a conflict, after which it repeats the three
//! steps. No clock or batch number is compared, so it does not matter who wrote the index before.

use super::cluster::{Body, Connection};
use keystead_stream::{ErrorKind, Result};
use serde::Deserialize;
use serde_json::{Value, json};

const NOT_IMPLEMENTED: u16 = 501;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Condition {
    /// The document's last write is this one. Unlike a version, that stays false when a delete has been forgotten.
    Unchanged { seq_no: u64, primary_term: u64 },
    /// The document, or the record of its delete, has at most this version.
    AtMost(u64),
    /// As [`Condition::NEW`], in an index that does not exist.
    NoIndex,
}

#[derive(Deserialize)]
struct Answer {
    docs: Vec<Value>,
}

impl Condition {
    /// For a document that is absent or cannot be read. If it has a version, the conflict names that.
    pub(super) const NEW: Condition = Condition::AtMost(0);

    /// The present state of each document, given by its index and id.
    pub(super) fn read(connection: &Connection, documents: &[(&str, &str)]) -> Result<Vec<Condition>> {
        if documents.is_empty() {
            return Ok(Vec::new());
        }
        let docs: Vec<_> = documents.iter().map(|(index, id)| json!({ "_index": index, "_id": id })).collect();
        let path = "_mget?_source=false&filter_path=docs.found,docs._seq_no,docs._primary_term,docs.error.type";
        let (status, body) = connection.send(path, Body::Json(json!({ "docs": docs }).to_string().into()))?;
        match serde_json::from_slice(&body) {
            Ok(Answer { docs }) if docs.len() == documents.len() => Ok(docs.iter().map(Condition::of).collect()),
            _ => match connection.refusal(status, &body) {
                error if error.kind() == ErrorKind::Unavailable && status != NOT_IMPLEMENTED => Err(error),
                // The user may be allowed only to write, and a gateway may know only bulk requests.
                _ => Ok(vec![Condition::NEW; documents.len()]),
            },
        }
    }

    fn of(document: &Value) -> Condition {
        match (document["_seq_no"].as_u64(), document["_primary_term"].as_u64()) {
            (Some(seq_no), Some(primary_term @ 1..)) => Condition::Unchanged { seq_no, primary_term },
            _ if document["error"]["type"] == "index_not_found_exception" => Condition::NoIndex,
            _ => Condition::NEW,
        }
    }

    /// The state that a conflict reports. Nothing else shows the version of a deleted document.
    pub(super) fn after_conflict(id: &str, reason: &str) -> Condition {
        // The reason starts with the id, which may hold any text.
        let reason = reason.split_once(&format!("[{id}]: ")).map_or(reason, |(_, rest)| rest);
        let version = || reason.rsplit_once("current version [")?.1.split_once(']')?.0.parse().ok();
        version().map_or(Condition::NEW, Condition::AtMost)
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
        }
    }
}
