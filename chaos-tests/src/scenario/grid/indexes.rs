//! An index that is built, dropped and built again during the faults of `views`: its searches equal a scan.
//!
//! Only SQL defines and searches indexes, and the simulated peers have none, so a task beside each peer does both.

use super::Records;
use super::pipelines::{CALM_UNTIL, QUIET_FROM};
use crate::checks::Violation;
use crate::dice::Dice;
use crate::trace;
use bytes::Bytes;
use keystead::clock::sleep;
use keystead::error::{Code, Error, Result};
use keystead::types::{ReplyBody, Value, ValueCodec};
use keystead_base::types::table::{Action, Found, Outcome, TableOp};
use keystead_base::types::{Op, Request};
use keystead_index::{Column, Definition, Kind, Range, Scalar, Search, fingerprint};
use keystead_meta::catalog;
use keystead_node::{GridService, Node};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included};
use std::rc::Rc;
use std::sync::Weak;
use std::time::Duration;

pub(super) const CHECK: &str = "an index equals a scan";
pub(super) const MAP: &str = "documents";
const SEARCHED: std::ops::Range<i64> = 100..900;

type Entries = BTreeMap<Bytes, Bytes>;

/// What the last search of all partitions has found.
pub(super) type Searched = Rc<RefCell<Option<Entries>>>;

/// Mostly a number; sometimes none, or one that the index cannot read.
pub(super) fn document(dice: &mut Dice) -> Value {
    let text = match dice.below(20) {
        0 => "{}".to_owned(),
        1 => r#"{"n":"text"}"#.to_owned(),
        _ => format!(r#"{{"n":{}}}"#, dice.below(1_000)),
    };
    Value { codec: ValueCodec::Json, schema: 0, data: text.into() }
}

/// Whether a search must return a document.
pub(super) fn is_searched(document: &[u8]) -> bool {
    let json: serde_json::Value = serde_json::from_slice(document).unwrap_or_default();
    json["n"].is_string() || json["n"].as_i64().is_some_and(|number| SEARCHED.contains(&number))
}

fn columns() -> Vec<Column> {
    vec![Column { name: "n".to_owned(), kind: Kind::Integer, in_key: None }]
}

async fn define(node: &Node, exists: bool) -> Result<()> {
    let index = Definition { name: "by_n".to_owned(), map: MAP.to_owned(), columns: columns() };
    let text = serde_json::json!({ "indexes": [index] }).to_string();
    let (old, new) = if exists { (None, Some(&*text)) } else { (Some(&*text), None) };
    node.meta_store.change(|view| Ok(((), catalog::replace(view, MAP, old, new)?))).await
}

/// `None` while a partition has no complete index.
async fn search(node: &Node) -> Result<Option<Entries>> {
    let bounds = [SEARCHED.start, SEARCHED.end].map(Scalar::Integer);
    let ranges = vec![Range::of(&[], [Included(&bounds[0]), Excluded(&bounds[1])])];
    let search = Search { index: fingerprint(&columns()), ranges, is_descending: false, top: None };
    let (partitions, mut all) = (node.snapshots.links().partitions(), Entries::new());
    for slots in partitions.iter().copied() {
        let op = Op::Table(TableOp { map: MAP.to_owned(), action: Action::Find(slots, search.clone()) });
        let (read, ack) = Default::default();
        let reply = node.execute(Request { affinity: None, op, read, ack, stamp: None, deadline_ms: 1_000 }, 0).await?;
        let ReplyBody::Table(Outcome::Found(Found::Entries { sorted, irregular, .. })) = reply.body else {
            return Ok(None);
        };
        for (key, value) in sorted.into_iter().chain(irregular) {
            if all.insert(key, value.data).is_some() {
                return Err(Error::new(Code::CorruptRow, "a search has found an entry twice"));
            }
        }
    }
    Ok((!partitions.is_empty()).then_some(all))
}

/// Runs beside one life of a peer.
pub(super) async fn run(name: String, seed: u64, records: Records, searched: Searched) {
    let mut dice = Dice::new(seed, "index");
    let mut moments =
        [(); 3].map(|()| CALM_UNTIL + Duration::from_millis(dice.below((QUIET_FROM - CALM_UNTIL).as_millis() as u64)));
    moments.sort();
    loop {
        sleep(Duration::from_millis(400)).await;
        let Some(node) = records.nodes.borrow().get(&name).and_then(Weak::upgrade) else { continue };
        let exists = moments.iter().filter(|moment| **moment <= trace::now()).count() % 2 == 1;
        // Faults may refuse either, and the next round tries again.
        if define(&node, exists).await.is_err() || !exists {
            continue;
        }
        match search(&node).await {
            Ok(Some(found)) => *searched.borrow_mut() = Some(found),
            Err(error) if error.code == Code::CorruptRow => {
                return records.violations.borrow_mut().push(Violation { check: CHECK, what: error.to_string() });
            }
            _ => {}
        }
    }
}
