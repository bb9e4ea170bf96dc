//! A handler's read-only view of its peer's replicas of replicated maps. This is the only way to read outside the
//! task's slot, and it never uses the network.

use super::context::place;
use crate::SlotView;
use keystead_base::error::{Error, Result};
use keystead_base::types::{Schema, Value, read_value};
use serde::de::DeserializeOwned;

/// This peer's replica of a replicated map, as of each read. A task that is re-run after a failure may see a newer
/// revision; the first run that commits determines the result.
pub struct Replicated<'a> {
    pub(super) view: &'a dyn SlotView,
    pub(super) map: String,
}

impl Replicated<'_> {
    /// Returns the value of a key and the replica's revision.
    ///
    /// # Errors
    /// `NoSuchMap`; `NoLocalCopy` if the map is not replicated or has not reached this peer yet.
    pub fn get_value(&self, key: &[u8]) -> Result<(Option<Value>, u64)> {
        let (entry, revision) = self.view.replicated(&self.map, key)?;
        Ok((entry.map(|entry| entry.value), revision))
    }

    /// The value of a key, decoded by its own codec.
    ///
    /// # Errors
    /// As [`Replicated::get_value`]; `ValueMismatch` when the value is not a `T`; `WrongCodec` for raw bytes.
    pub fn get<T: DeserializeOwned>(&self, key: &[u8]) -> Result<Option<T>> {
        let (value, _) = self.get_value(key)?;
        let place = |error: Error| error.at(place(&self.map, key));
        value.map(|value| read_value(Schema::default(), &value).map_err(place)).transpose()
    }
}
