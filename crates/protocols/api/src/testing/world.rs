//! The in-memory grid that fake peers share.
//!
//! Keeps entries, maps and sessions, replies as a partition would, and records the writes it executes.

use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::*;
use keystead_node::PauseInfo;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// One execution: session, number, slot, operation.
pub type Executed = (u64, u64, Slot, Op);

/// The grid's state.
#[derive(Default)]
pub struct State {
    pub entries: BTreeMap<(String, Bytes), StoredValue>,
    pub maps: Vec<MapDescriptor>,
    pub revision: u64,
    pub sessions: BTreeMap<u64, (u64, BTreeMap<u64, Result<ReplyBody>>)>,
    pub given_up: BTreeMap<u64, Vec<NumberRange>>,
    pub executed: Vec<Executed>,
    pub leader: String,
    pub term: u64,
    pub pause: Option<PauseInfo>,
}

/// What all peers share.
#[derive(Default)]
pub struct World {
    pub state: Mutex<State>,
}

impl World {
    pub fn new() -> Arc<Self> {
        let world = Arc::new(World::default());
        world.add_map("m", KeyCodec::Utf8, ValueCodec::Utf8);
        world
    }

    pub fn add_map(&self, name: &str, key_codec: KeyCodec, value_codec: ValueCodec) {
        self.add_map_of(&MapSpec::new(name, key_codec, value_codec));
    }

    pub fn add_map_of(&self, wanted: &MapSpec) -> MapDescriptor {
        let mut state = self.state.lock().expect("lock");
        let map = wanted.descriptor(MapId(state.maps.len() as u32 + 1));
        state.maps.push(map.clone());
        map
    }

    pub fn lead(&self, address: &str) {
        let mut state = self.state.lock().expect("lock");
        state.leader = address.to_owned();
        state.term += 1;
    }

    pub fn executed(&self) -> Vec<Executed> {
        self.state.lock().expect("lock").executed.clone()
    }

    pub fn forget_sessions(&self) {
        for (lowest, answers) in self.state.lock().expect("lock").sessions.values_mut() {
            *lowest = u64::MAX;
            answers.clear();
        }
    }

    /// Executes a request as a partition does: deduplicated, and ordered after its predecessor.
    pub fn execute(&self, request: &Request) -> Result<ReplyBody> {
        let mut state = self.state.lock().expect("lock");
        let state = &mut *state;
        let key = request.op.routing_key().cloned().unwrap_or_default();
        let slot = slot_of(request.affinity.as_deref().unwrap_or(affinity_of(&key)));
        let Some(stamp) = request.stamp.clone() else { return apply(state, &request.op) };
        let session = state.sessions.entry(stamp.session.0).or_default();
        if session.0 == u64::MAX {
            return Err(Error::new(Code::SessionEnded, "forgotten"));
        }
        session.0 = session.0.max(stamp.lowest_unanswered);
        session.1 = session.1.split_off(&session.0);
        if let Some(kept) = session.1.get(&stamp.number) {
            return kept.clone();
        }
        let given_up = state.given_up.entry(stamp.session.0).or_default();
        let is_named = given_up.iter().any(|(first, last)| (*first..=*last).contains(&stamp.number));
        if is_named || stamp.number < session.0 {
            return Err(Error::new(Code::SessionEnded, "already given up"));
        }
        if let Some(previous) = stamp.previous
            && previous >= session.0
            && !session.1.contains_key(&previous)
        {
            return Err(Error::new(Code::ResendFrom, format!("resend from {previous}")));
        }
        given_up.extend(&stamp.given_up);
        let answer = apply(state, &request.op);
        state.executed.push((stamp.session.0, stamp.number, slot, request.op.clone()));
        if let Some(session) = state.sessions.get_mut(&stamp.session.0) {
            session.1.insert(stamp.number, answer.clone());
        }
        answer
    }
}

fn holds(condition: &Condition, present: Option<&StoredValue>) -> bool {
    match condition {
        Condition::Always => true,
        Condition::Absent => present.is_none(),
        Condition::Present => present.is_some(),
        Condition::Value(value) => present.is_some_and(|present| present.value == *value),
        Condition::Revision(at) => present.is_some_and(|present| present.revision == *at),
    }
}

fn apply(state: &mut State, op: &Op) -> Result<ReplyBody> {
    if let Some(map) = op.map()
        && !state.maps.iter().any(|known| known.name == map)
    {
        return Err(Error::new(Code::NoSuchMap, format!("there is no map \"{map}\"")));
    }
    let entry = |state: &State, map: &String, key: &Bytes| state.entries.get(&(map.clone(), key.clone())).cloned();
    Ok(match op {
        Op::Forget { .. } => return Err(Error::new(Code::InvalidRequest, "clients send no such operation")),
        Op::Transact { map, checks, writes } => {
            for (key, expected) in checks {
                let present = entry(state, map, key);
                if !holds(expected, present.as_ref()) {
                    return Ok(ReplyBody::CheckFailed { key: key.clone(), present });
                }
            }
            state.revision += 1;
            for (key, value) in writes {
                match value {
                    Some(value) => {
                        let stored = StoredValue::new(state.revision, value.clone());
                        drop(state.entries.insert((map.clone(), key.clone()), stored));
                    }
                    None => drop(state.entries.remove(&(map.clone(), key.clone()))),
                }
            }
            ReplyBody::Written { revision: state.revision, previous: None }
        }
        Op::Scan { map, prefix, from, limit, .. } => {
            let id = state.maps.iter().find(|known| known.name == *map).map_or(MapId(0), |known| known.id);
            let after = from.as_ref().and_then(|from| from.after.clone());
            // All entries count as slot 0, so the scan is in key order.
            let of_map = state.entries.iter().filter(|((of, key), _)| of == map && key.starts_with(prefix));
            let mut rest = of_map.filter(|((_, key), _)| after.as_ref().is_none_or(|after| key > after));
            let entries: Vec<_> =
                rest.by_ref().take(*limit as usize).map(|((_, key), stored)| (key.clone(), stored.clone())).collect();
            let more = rest.next().is_some();
            let after = entries.last().map(|(key, _)| key.clone());
            let next = more.then_some(Cursor { map: id, slot: Slot(0), after });
            ReplyBody::Page { entries, next }
        }
        Op::Size { map, .. } => {
            let of_map = || state.entries.iter().filter(|((of, _), _)| of == map);
            let bytes = of_map().map(|((_, key), stored)| (key.len() + stored.value.data.len()) as u64).sum();
            ReplyBody::Size { entries: of_map().count() as u64, bytes }
        }
        Op::Clear { map, limit, .. } => {
            let of_map = state.entries.keys().filter(|(of, _)| of == map).take(*limit as usize);
            let gone: Vec<_> = of_map.cloned().collect();
            gone.iter().for_each(|key| drop(state.entries.remove(key)));
            let more = state.entries.keys().any(|(of, _)| of == map);
            let id = state.maps.iter().find(|known| known.name == *map).map_or(MapId(0), |known| known.id);
            ReplyBody::Cleared { deleted: gone.len() as u64, next: if more { Cursor::at_slot(id, 0) } else { None } }
        }
        Op::Get { map, key } => ReplyBody::Entry(entry(state, map, key)),
        Op::GetMany { map, keys } => ReplyBody::Entries(keys.iter().map(|key| entry(state, map, key)).collect()),
        Op::Put { map, key, value, condition, previous, ttl_ms } => {
            let present = entry(state, map, key);
            if !holds(condition, present.as_ref()) {
                return Ok(ReplyBody::ConditionFailed(present));
            }
            state.revision += 1;
            // The clock is fixed at 0.
            let expires_ms = ttl_ms.unwrap_or(0);
            let stored = StoredValue { expires_ms, ..StoredValue::new(state.revision, value.clone()) };
            state.entries.insert((map.clone(), key.clone()), stored);
            ReplyBody::Written { revision: state.revision, previous: present.filter(|_| *previous) }
        }
        Op::Touch { map, key, ttl_ms } => {
            let revision = state.revision + 1;
            match state.entries.get_mut(&(map.clone(), key.clone())) {
                None => ReplyBody::Touched { existed: false, revision: 0 },
                Some(present) => {
                    (present.revision, present.expires_ms) = (revision, ttl_ms.unwrap_or(0));
                    state.revision = revision;
                    ReplyBody::Touched { existed: true, revision }
                }
            }
        }
        Op::PutMany { map, entries } => {
            state.revision += 1;
            for (key, value) in entries {
                let stored = StoredValue::new(state.revision, value.clone());
                state.entries.insert((map.clone(), key.clone()), stored);
            }
            ReplyBody::Written { revision: state.revision, previous: None }
        }
        Op::Delete { map, key, condition, previous } => {
            let present = entry(state, map, key);
            if !holds(condition, present.as_ref()) {
                return Ok(ReplyBody::ConditionFailed(present));
            }
            state.entries.remove(&(map.clone(), key.clone()));
            let existed = present.is_some();
            state.revision += u64::from(existed);
            let revision = if existed { state.revision } else { 0 };
            ReplyBody::Deleted { existed, revision, previous: present.filter(|_| *previous) }
        }
        Op::Increment { map, key, delta } => {
            let present = entry(state, map, key);
            let text = present.map_or(Ok("0".to_owned()), |stored| String::from_utf8(stored.value.data.to_vec()));
            let number: i64 = text
                .ok()
                .and_then(|text| text.parse().ok())
                .ok_or_else(|| Error::new(Code::WrongCodec, "the entry holds no number"))?;
            state.revision += 1;
            let value = Value::utf8((number + delta).to_string());
            state.entries.insert((map.clone(), key.clone()), StoredValue::new(state.revision, value));
            ReplyBody::Number { value: number + delta, revision: state.revision }
        }
        Op::Task { name, payload, .. } if name == "echo" => ReplyBody::Task(payload.clone()),
        Op::Job { .. } | Op::QuorumProbe { .. } | Op::Table(_) | Op::Step(_) | Op::Repartition(_) => {
            return Err(Error::new(Code::InvalidRequest, "clients send no such operation"));
        }
        Op::Transaction(_) | Op::Redis(_) => return Err(Error::internal("the fake grid does not run this operation")),
        Op::Barrier { .. } => ReplyBody::Revision(0),
        Op::Task { name, .. } | Op::PartitionTask { name, .. } => {
            return Err(Error::new(Code::NoSuchTask, format!("there is no task \"{name}\"")));
        }
    })
}
