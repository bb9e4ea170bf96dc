//! Queries of keyed state. The leader confirms its leadership and returns applied rows; the peer that was asked
//! decodes them with its own code.

use super::{Answer, Leader, Request, not_found, unexpected};
use crate::errors::coded;
use crate::host::ShardHost;
use crate::layout::{Layout, slots_of};
use crate::runtime::Runtime;
use crate::service::StateKey;
use bytes::Bytes;
use keystead_base::clock::{Instant, ThreadKind, run_on};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::SLOTS;
use keystead_meta::pipelines::PipelineRow;
use keystead_stream::engine::rows::{self, Table};
use keystead_stream::engine::{Code as NodeCode, Host, JsonKeys, Scope, StateView, contain};
use keystead_stream::{KeyFormat, Timestamp};
use keystead_wire::report::{StateEntry, StatePage};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The most that a query returns for one key, with an allowance for each row.
const KEY_BYTES: usize = 3 << 20;
const ROW_BYTES: usize = 16;
/// A page of a scan takes no further key at this size.
const PAGE_BYTES: usize = 512 << 10;
const MAX_PAGE_KEYS: usize = 10_000;

/// The rows of one key, as (sub-key, value).
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct KeyRows {
    key: Bytes,
    rows: Vec<(Bytes, Bytes)>,
    /// The leader's processing time, by which state expires.
    now: Timestamp,
}

/// A keyed state of a pipeline.
struct Queried {
    id: u32,
    format: KeyFormat,
    view: StateView,
    /// With it, callers see keys as JSON instead of their stored form.
    json_keys: Option<Arc<dyn JsonKeys>>,
}

impl Runtime {
    pub(crate) async fn get(&self, row: &PipelineRow, state: &str, key: StateKey, until: Instant) -> Result<StatePage> {
        let state = self.queried(row, state)?;
        let key = match (key, &state.json_keys) {
            (StateKey::Bytes(key), None) => Ok(key),
            (StateKey::Text(text), None) => state.format.parse(&text).map(Bytes::from),
            (StateKey::Bytes(key), Some(keys)) => keys.to_stored(&String::from_utf8_lossy(&key)).map(Bytes::from),
            (StateKey::Text(text), Some(keys)) => keys.to_stored(&text).map(Bytes::from),
        };
        let key = key.map_err(|error| coded(&error).remedy("correct the key"))?;
        let (answer, _) = self.ask_at(row, Scope::of(&key).slot, Request::Get { id: state.id, key }, until).await?;
        let Answer::Rows { keys, .. } = answer else { return Err(unexpected()) };
        Ok(StatePage::new(state.format, state.entries(keys)?, None))
    }

    /// The cursor is a shard (4, big-endian) and the row key at which the scan continues. That key's slot decides.
    pub(crate) async fn scan(
        &self,
        row: &PipelineRow,
        state: &str,
        cursor: Option<Bytes>,
        limit: usize,
        until: Instant,
    ) -> Result<StatePage> {
        let (state, shards) = (self.queried(row, state)?, self.shards_of(row));
        let cursor = cursor.unwrap_or(Bytes::from_static(&[0; 4]));
        let first =
            cursor.first_chunk().map(|shard| u32::from_be_bytes(*shard)).filter(|first| *first < shards.count());
        let invalid =
            || Error::new(Code::InvalidToken, "the cursor is not one of this scan").remedy("start without one");
        let slot_of = |row: &[u8]| row.first_chunk().map(|slot| u16::from_be_bytes(*slot));
        let (slots, mut from) = (slots_of(&shards, first.ok_or_else(invalid)?), cursor.slice(4..));
        // In a cursor that a client has kept, the key may be empty or one of operator state.
        let mut slot = slot_of(&from).map_or(slots.first.0, |slot| if slot < SLOTS { slot } else { slots.last.0 });
        let (limit, mut entries, mut bytes) = (limit.clamp(1, MAX_PAGE_KEYS), Vec::new(), 0);
        loop {
            let request = Request::Scan { id: state.id, from, limit: limit - entries.len() };
            let (Answer::Rows { keys, next }, last) = self.ask_at(row, slot, request, until).await? else {
                return Err(unexpected());
            };
            let found = state.entries(keys)?;
            bytes += found.iter().map(|entry| entry.key.len() + entry.value.len()).sum::<usize>();
            entries.extend(found);
            let next = next.and_then(|next| Some((slot_of(&next).filter(|slot| *slot < SLOTS)?, next)));
            let is_page_full = entries.len() >= limit || bytes >= PAGE_BYTES || next.is_some();
            (slot, from) = next.unwrap_or_else(|| (last + 1, Bytes::copy_from_slice(&(last + 1).to_be_bytes())));
            if slot == SLOTS || is_page_full || Instant::now() + super::ATTEMPT / 4 >= until {
                let next = (slot < SLOTS).then(|| [&shards.of_slot(slot).to_be_bytes()[..], &from].concat().into());
                return Ok(StatePage::new(state.format, entries, next));
            }
        }
    }

    /// Finds a state by `uid/name`, by the uid of a stage with one keyed state, or by a name that is unique.
    fn queried(&self, row: &PipelineRow, wanted: &str) -> Result<Queried> {
        let nodes = row.graph.nodes.iter().enumerate();
        let keyed = nodes
            .flat_map(|(at, node)| node.states.iter().enumerate().map(move |(index, state)| (at, node, index, state)));
        let keyed: Vec<_> = keyed
            .filter_map(|(at, node, index, state)| Some((at, index, state.key?, &node.uid, &state.name)))
            .collect();
        let matching = |matches: &dyn Fn(&str, &str) -> bool| {
            let mut found = keyed.iter().filter(|(.., uid, name)| matches(uid, name));
            found.next().filter(|_| found.next().is_none())
        };
        let found = matching(&|uid, name| wanted.split_once('/') == Some((uid, name)))
            .or_else(|| matching(&|uid, _| uid == wanted))
            .or_else(|| matching(&|_, name| name == wanted));
        let Some(&(node, index, format, ..)) = found else {
            let known = keyed.iter().map(|(.., uid, name)| format!("{uid}/{name}")).collect();
            return Err(not_found(row, "single keyed state", wanted, known));
        };
        let dataflow = self.dataflow_of(row)?;
        let json_keys = dataflow.json_keys(node).cloned();
        let format = if json_keys.is_some() { KeyFormat::Json } else { format };
        let view = match dataflow.code().get(node) {
            Some(NodeCode::Operator { views, .. }) => views.get(index).cloned(),
            _ => None,
        };
        Ok(Queried {
            id: Layout::of_ids(row).state(node, index),
            format,
            view: view.ok_or_else(unexpected)?,
            json_keys,
        })
    }
}

impl Queried {
    fn entries(&self, keys: Vec<KeyRows>) -> Result<Vec<StateEntry>> {
        let mut entries = Vec::new();
        for KeyRows { key, rows, now } in keys.into_iter().filter(|key| !key.rows.is_empty()) {
            let value = contain(|| (self.view)(&rows, now)).map_err(|error| coded(&error))?;
            let key = match &self.json_keys {
                Some(keys) => keys.to_json(&key).map_err(|error| coded(&error))?.into(),
                None => key,
            };
            entries.extend(value.map(|value| StateEntry::new(key, value.into())));
        }
        Ok(entries)
    }
}

impl Leader<'_> {
    pub(super) async fn get(&self, id: u32, key: Bytes) -> Result<Answer> {
        self.read_rows(move |host| Ok(Answer::Rows { keys: vec![key_rows(host, id, &key)?], next: None })).await
    }

    pub(super) async fn scan(&self, id: u32, from: Bytes, limit: usize) -> Result<Answer> {
        self.read_rows(move |host| {
            let (mut keys, mut bytes, mut from) = (Vec::new(), 0, from.to_vec());
            while let Some((row, _)) = host.scan_from(Table::State, id, &from, 1).map_err(|error| coded(&error))?.pop()
            {
                let (scope, _) = rows::split(&row).ok_or_else(unexpected)?;
                let first = rows::key(Table::State, id, scope, &[]);
                if keys.len() >= limit.min(MAX_PAGE_KEYS) || bytes >= PAGE_BYTES {
                    return Ok(Answer::Rows { keys, next: Some(Bytes::copy_from_slice(&first)) });
                }
                if scope != Scope::OPERATOR {
                    let found = key_rows(host, id, scope.key)?;
                    bytes += size(&found.rows) + scope.key.len();
                    keys.push(found);
                }
                from = successor(&first);
            }
            Ok(Answer::Rows { keys, next: None })
        })
        .await
    }

    /// Reads after a leadership check, on a thread that may wait for values on disk.
    async fn read_rows(&self, read: impl FnOnce(&ShardHost) -> Result<Answer> + Send + 'static) -> Result<Answer> {
        self.port.confirm().await?;
        let env = &self.runtime.env;
        let mut host = ShardHost::new(self.port.rows.clone(), env.cluster.maps());
        host.tick(env.clock.unix_ms());
        let answer = run_on(&env.threads, ThreadKind::Backend, move || read(&host)).await?;
        // A replica that has stopped leading may be installing a snapshot, whose rows are of different moments.
        if self.port.has_ended() {
            Err(Error::new(Code::NoLeader, "the partition's leader has changed"))
        } else {
            answer
        }
    }
}

fn size(rows: &[(Bytes, Bytes)]) -> usize {
    rows.iter().map(|(sub, value)| ROW_BYTES + sub.len() + value.len()).sum()
}

/// All rows of a key, of one moment.
fn key_rows(host: &ShardHost, id: u32, key: &[u8]) -> Result<KeyRows> {
    const ATTEMPTS: usize = 8;
    const MAX_ROWS: usize = KEY_BYTES / ROW_BYTES + 1;
    let prefix = rows::key(Table::State, id, Scope::of(key), &[]);
    for _ in 0..ATTEMPTS {
        let before = host.rows.lengths(&prefix, None, MAX_ROWS);
        if before.iter().map(|(row, value)| ROW_BYTES + row.len() - prefix.len() + value).sum::<usize>() > KEY_BYTES {
            let what = format!("the state of key {} is larger than {KEY_BYTES} bytes", key.escape_ascii());
            return Err(Error::new(Code::TooLarge, what).remedy("write large state to a map or to files instead"));
        }
        // Cold values are loaded outside the lock, so a step that was applied meanwhile may have mixed two moments. The
        // scan of a replica on disk is of one moment.
        let (replica, applied) = (&host.rows.replica, host.rows.replica.applied_now());
        let has_cold = !replica.is_on_disk() && replica.any_cold(before.iter().map(|(row, _)| &row[..]));
        let found = host.scan(&prefix, &prefix, MAX_ROWS).map_err(|error| coded(&error))?;
        if found.len() <= 1 && before.len() <= 1 || !has_cold || host.rows.replica.applied_now() == applied {
            let rows = found.into_iter().map(|(row, value)| (row.slice(prefix.len()..), value)).collect();
            return Ok(KeyRows { key: Bytes::copy_from_slice(key), rows, now: host.now });
        }
        // The next attempt finds them in memory.
        before.iter().try_for_each(|(row, _)| host.rows.get(row).map(drop))?;
    }
    Err(Error::new(Code::Overloaded, "the state changes faster than it can be read from disk"))
}

/// The least bytes above everything that starts with the prefix. Row keys hold a table number, so there are some.
fn successor(prefix: &[u8]) -> Vec<u8> {
    let mut next = prefix.to_vec();
    while next.pop_if(|last| *last == u8::MAX).is_some() {}
    next.last_mut().into_iter().for_each(|last| *last += 1);
    next
}
