//! The changes of one batch, and the JSON in which they reach the server.

use serde_json::Value;
use serde_json::value::RawValue;
use std::collections::BTreeMap;

/// The changes of one batch, in order. Rows are JSON objects.
#[derive(Clone, Debug, Default)]
pub struct PostgresChanges {
    pub(super) all: Vec<Change>,
}

#[derive(Clone, Debug)]
pub(super) struct Change {
    row: String,
    pub(super) deletes: bool,
}

type Members = BTreeMap<String, Box<RawValue>>;

impl PostgresChanges {
    /// Inserts a row, or replaces the one with its key.
    pub fn upsert(&mut self, row: &str) {
        self.all.push(Change { row: row.to_owned(), deletes: false });
    }

    /// Deletes the row with this row's key.
    pub fn delete(&mut self, row: &str) {
        self.all.push(Change { row: row.to_owned(), deletes: true });
    }

    /// Turns the text in these members into JSON strings, unless it is a document.
    pub(super) fn quote_plain_text(&mut self, names: &[&String]) {
        fn quote(value: &mut Value) {
            match value {
                Value::String(text) if serde_json::from_str::<&RawValue>(text).is_err() => {
                    *value = value.to_string().into()
                }
                Value::Array(elements) => elements.iter_mut().for_each(quote),
                _ => {}
            }
        }
        let quoted = |row: &str| -> serde_json::Result<String> {
            let mut members: Members = serde_json::from_str(row)?;
            for (_, member) in members.iter_mut().filter(|(name, _)| names.contains(name)) {
                let mut value = serde_json::from_str(member.get())?;
                quote(&mut value);
                *member = serde_json::value::to_raw_value(&value)?;
            }
            serde_json::to_string(&members)
        };
        for change in self.all.iter_mut().filter(|_| !names.is_empty()) {
            // The server reports a row that is not JSON.
            change.row = quoted(&change.row).unwrap_or_else(|_| std::mem::take(&mut change.row));
        }
    }
}

impl Change {
    /// The change without the members outside the key; `None` if there is no key.
    pub(super) fn only_key(&self, key: &[String]) -> Option<Change> {
        let mut members: Members = serde_json::from_str(&self.row).ok().filter(|_| !key.is_empty())?;
        members.retain(|name, _| key.contains(name));
        Some(Change { row: serde_json::to_string(&members).ok()?, deletes: self.deletes })
    }
}

/// For each change, the index of the last one with its key.
pub(super) fn last_of_key(changes: &[Change], key: &[String]) -> Vec<usize> {
    let mut seen = BTreeMap::new();
    let last =
        |(at, change): (usize, &Change)| change.only_key(key).map_or(at, |key| *seen.entry(key.row).or_insert(at));
    let mut last: Vec<usize> = changes.iter().enumerate().rev().map(last).collect();
    last.reverse();
    last
}

/// A JSON array of `[deletes, row]`.
pub(super) fn to_json<'a>(changes: impl IntoIterator<Item = &'a Change>) -> String {
    let mut json = "[".to_owned();
    for Change { row, deletes } in changes {
        json.extend([if json.len() > 1 { "," } else { "" }, if *deletes { "[true," } else { "[false," }, row, "]"]);
    }
    json + "]"
}
