//! What a test reads from a harness: outputs, maps, dead letters, state and metrics.

use super::instance::STAGE_ID;
use super::run::Harness;
use crate::collector::Data;
use crate::engine::rows::{self, Table};
use crate::engine::{Code, Host, MemoryHost, Metrics, Role, Scope, StateView, partition_of};
use crate::error::{Error, ErrorKind, Result};
use crate::event::decode_event;
use crate::key::Key;
use crate::map_value;
use crate::time::Timestamp;
use bytes::Bytes;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;

/// An event that [`ErrorPolicy::DeadLetter`](crate::ErrorPolicy::DeadLetter) has set aside.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct DeadLetter {
    /// What went wrong.
    pub error: String,
    /// Where the event came from; may be empty.
    pub location: String,
    /// The event as text.
    pub input: String,
}

/// A stored row of a state: key, sub-key and value.
pub type StateRow = (Vec<u8>, Vec<u8>, Vec<u8>);

impl Harness {
    /// Takes the events that a sink or subscription has received since the last call.
    pub fn take<T: Data>(&mut self, uid: &str) -> Result<Vec<T>> {
        Ok(self.take_timed(uid)?.into_iter().map(|(_, event)| event).collect())
    }

    /// As [`Harness::take`], with the event times.
    pub fn take_timed<T: Data>(&mut self, uid: &str) -> Result<Vec<(Timestamp, T)>> {
        let at = self.find(uid, "sink", |role| matches!(role, Role::Sink { .. } | Role::Subscription))?;
        self.commit()?;
        let is_json = self.dataflow.graph().nodes[at].role == Role::Subscription;
        let decode =
            |payload: &[u8]| if is_json { Ok(serde_json::from_slice(payload)?) } else { decode_event(payload) };
        let received = self.nodes[at].received.drain(..);
        received.map(|queued| Ok((queued.record().time, decode(queued.record().payload)?))).collect()
    }

    /// The entries of the map with this name.
    pub fn map<K: Key + Ord, V: DeserializeOwned>(&mut self, map: &str) -> Result<BTreeMap<K, V>> {
        self.commit()?;
        let entries = self.maps.entries.get(map).into_iter().flatten();
        entries.map(|(key, value)| Ok((read_key(key)?, map_value::decode(map, value)?))).collect()
    }

    /// All dead letters so far, by stage, then by partition or split, then in order.
    pub fn dead_letters(&mut self) -> Result<Vec<DeadLetter>> {
        Ok(self.map::<String, DeadLetter>("")?.into_values().collect())
    }

    /// One key's state, as a query would return it.
    pub fn state<V: DeserializeOwned>(&mut self, uid: &str, name: &str, key: &impl Key) -> Result<Option<V>> {
        let (at, id, view) = self.find_state(uid, name)?;
        let key = key.to_bytes();
        let scope = Scope::of(&key);
        let instances = &self.nodes[at].instances;
        let host = &instances[partition_of(scope.slot, instances.len() as u32) as usize].host;
        self.view(&view, host, id, scope)
    }

    /// The state of each partition that has any, for operator and broadcast state.
    pub fn operator_state<V: DeserializeOwned>(&mut self, uid: &str, name: &str) -> Result<Vec<V>> {
        let (at, id, view) = self.find_state(uid, name)?;
        let instances = self.nodes[at].instances.iter();
        instances.filter_map(|instance| self.view(&view, &instance.host, id, Scope::OPERATOR).transpose()).collect()
    }

    /// The stored rows of a state, with those that have expired and are not yet swept.
    pub fn state_rows(&mut self, uid: &str, name: &str) -> Result<Vec<StateRow>> {
        let (at, id, _) = self.find_state(uid, name)?;
        let mut all = Vec::new();
        for instance in &self.nodes[at].instances {
            for (row, value) in instance.host.scan_slots(Table::State, id, None, usize::MAX)? {
                all.extend(rows::split(&row).map(|(scope, sub)| (scope.key.to_vec(), sub.to_vec(), value.to_vec())));
            }
        }
        Ok(all)
    }

    /// The number of rows that a stage stores, states and timers together. 0 shows that it has cleaned up.
    pub fn stored_rows(&mut self, uid: &str) -> Result<usize> {
        let at = self.find_stage(uid)?;
        Ok(self.nodes[at].instances.iter().map(|instance| instance.host.rows.len()).sum())
    }

    /// The bytes of state and output in a stage's largest step. A grid commits about 1 MiB at most.
    pub fn largest_step(&mut self, uid: &str) -> Result<usize> {
        let at = self.find_stage(uid)?;
        Ok(self.nodes[at].instances.iter().map(|instance| instance.largest_step).max().unwrap_or(0))
    }

    /// The number of events that a stage has counted as late.
    pub fn late_events(&mut self, uid: &str) -> Result<u64> {
        let at = self.find_stage(uid)?;
        Ok(self.nodes[at].instances.iter().map(|instance| instance.late).sum())
    }

    /// The watermark of a source or stage.
    pub fn watermark(&mut self, uid: &str) -> Result<Timestamp> {
        let at = self.find_stage(uid)?;
        Ok(self.nodes[at].watermark())
    }

    /// The counters and gauges of a source or stage and of the functions behind it, summed over the partitions.
    pub fn metrics(&mut self, uid: &str) -> Result<Metrics> {
        let at = self.find_stage(uid)?;
        let (node, mut sum) = (&mut self.nodes[at], Metrics::default());
        node.instances.iter_mut().for_each(|instance| sum.add(instance.out.metrics()));
        node.splits.iter_mut().for_each(|split| sum.add(split.out.metrics()));
        Ok(sum)
    }

    fn find_stage(&mut self, uid: &str) -> Result<usize> {
        self.commit()?;
        self.find(uid, "source or stage", |role| {
            matches!(role, Role::Operator | Role::Push { .. } | Role::Source { .. } | Role::Follow(_))
        })
    }

    /// The node, the id of the state's rows, and its view.
    fn find_state(&mut self, uid: &str, name: &str) -> Result<(usize, u32, StateView)> {
        let at = self.find_stage(uid)?;
        let names: Vec<&str> = self.dataflow.graph().nodes[at].states.iter().map(|state| &*state.name).collect();
        match (names.iter().position(|known| *known == name), &self.dataflow.code()[at]) {
            (Some(index), Code::Operator { views, .. }) => Ok((at, STAGE_ID + 1 + index as u32, views[index].clone())),
            _ => Err(Error::new(ErrorKind::Invalid, format!("the stage {uid:?} has no state {name:?}"))
                .with_remedy(format!("use one of {names:?}"))),
        }
    }

    fn view<V: DeserializeOwned>(
        &self,
        view: &StateView,
        host: &MemoryHost,
        id: u32,
        scope: Scope<'_>,
    ) -> Result<Option<V>> {
        let prefix = rows::key(Table::State, id, scope, &[]);
        let rows = host.scan(&prefix, &prefix, usize::MAX)?;
        let rows: Vec<(Bytes, Bytes)> =
            rows.into_iter().map(|(row, value)| (row.slice(prefix.len()..), value)).collect();
        view(&rows, self.now)?.map(|bytes| Ok(rmp_serde::from_slice(&bytes)?)).transpose()
    }
}

fn read_key<K: Key>(key: &[u8]) -> Result<K> {
    let name = std::any::type_name::<K>();
    K::read(key)
        .ok_or_else(|| Error::new(ErrorKind::Invalid, format!("the key {} is not a {name}", key.escape_ascii())))
}
