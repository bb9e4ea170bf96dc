//! The operator of a source that follows a map: it decodes each change and gives it its time.

use super::watermark::{SplitClock, Timing};
use crate::chain::Chain;
use crate::collector::{Collector, Data};
use crate::engine::{Code, Context, EntryChange, Follow, MapValue, Operator, Output, Record, contain};
use crate::error::{Error, ErrorKind, Result};
use crate::{Key, MapCodec, Timestamp, map_value};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// An event of [`Pipeline::changes`](crate::Pipeline::changes).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MapChange<K, V> {
    /// The entry's key.
    pub key: K,
    /// The `new` of the key's previous event; `None` in its first.
    pub old: Option<V>,
    /// `None` if the entry was deleted, has expired or was evicted.
    pub new: Option<V>,
}

pub(super) fn code<K: Key + Data, V: Data>(
    map: String,
    timing: Timing<MapChange<K, V>>,
    chain: Chain<MapChange<K, V>>,
) -> Code {
    Follow::code(move || Box::new(Changes { map: map.clone(), timing: timing.clone(), clock: None, next: chain() }))
}

struct Changes<T> {
    map: String,
    timing: Timing<T>,
    clock: Option<SplitClock<T>>,
    next: Box<dyn Collector<T>>,
}

impl<K: Key + Data, V: Data> Changes<MapChange<K, V>> {
    fn decode(&self, version: Option<(MapCodec, &[u8])>) -> Result<Option<V>> {
        let value = version.map(|(codec, data)| MapValue { codec, data: Bytes::copy_from_slice(data) });
        value.map(|value| map_value::decode(&self.map, &value)).transpose()
    }

    /// A value that cannot be read counts as no entry, so that each `old` is the previous `new`.
    fn emit(&mut self, change: &EntryChange<'_>, now: Timestamp, out: &mut Output) -> Result<()> {
        let Some(key) = K::read(change.key) else {
            let error = Error::new(ErrorKind::BadInput, format!("the key is no {}", std::any::type_name::<K>()));
            return change.new.map_or(Ok(()), |_| Err(error.with_remedy("use the type that it was written with")));
        };
        let (new, outcome) = self.decode(change.new).map_or_else(|error| (None, Err(error)), |new| (new, Ok(())));
        let event = MapChange { key, old: self.decode(change.old).unwrap_or_default(), new };
        if event.old.is_some() || event.new.is_some() {
            let clock = match &mut self.clock {
                Some(clock) => clock,
                unset => unset.insert(self.timing.start(&[])?),
            };
            let watermark = clock.emit(event, now, false, self.next.as_mut(), out)?;
            out.advance_watermark(watermark.unwrap_or(Timestamp::MIN));
        }
        outcome
    }
}

impl<K: Key + Data, V: Data> Operator for Changes<MapChange<K, V>> {
    fn on_record(&mut self, _: usize, record: &Record<'_>, cx: &mut Context<'_>) -> Result<()> {
        let change = EntryChange::read(record.payload)?;
        contain(|| self.emit(&change, record.time, cx.output())).or_else(|error| {
            let place = format!("map {:?}, key {:?}", self.map, K::FORMAT.show(change.key));
            let value = change.new.map(|(_, data)| data.escape_ascii().to_string());
            cx.output().reject(error.at(place), &value.unwrap_or_default())
        })
    }

    fn flush(&mut self, _: &mut Context<'_>) -> Result<()> {
        Ok(())
    }
}
