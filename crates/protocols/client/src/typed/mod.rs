//! Maps with typed keys and values, on top of a [`Client`].
//!
//! Keys have a canonical, order-preserving encoding, and values use a [`Codec`]. Each entry records its codec and its
//! writer's schema version. Different program versions can share a map: a field added later has a default in the newer
//! program, and the older program preserves it in updates. A stored value of an unexpected type is an error that names
//! the map, key and versions.

mod atomic;
mod stored;

use super::keys::MapKey;
use super::{Client, Conditional, Size};
use futures::stream::{BoxStream, StreamExt};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{Codec, Condition, MapOptions, MapSpec, Msgpack, Schema};
use std::marker::PhantomData;
use std::time::Duration;

/// The maximum number of attempts of an update that conflicts with concurrent writes.
const UPDATE_ATTEMPTS: usize = 1000;

/// Schema versions and creation options of a typed map.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TypedOptions {
    /// The schema version of the values that this program writes. Default 0.
    pub schema: u32,
    /// The newest schema version that it reads. Default: any, since fields are matched by name.
    pub accepts_up_to: Option<u32>,
    /// The options used if the map has to be created; `None` means no limits.
    pub map: Option<MapOptions>,
}

/// A value with its revision and its writer's schema version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry<V> {
    /// The value.
    pub value: V,
    /// Revision of the write that made it.
    pub revision: u64,
    /// Schema version of the program that wrote it.
    pub schema: u32,
}

/// A map with keys `K` and values `V`, encoded by the codec `C`. Clones share the client.
pub struct TypedMap<K: ?Sized, V, C = Msgpack> {
    client: Client,
    name: String,
    schema: Schema,
    kinds: PhantomData<fn(&K, C) -> V>,
}

impl<K: ?Sized, V, C> Clone for TypedMap<K, V, C> {
    fn clone(&self) -> Self {
        TypedMap { client: self.client.clone(), name: self.name.clone(), schema: self.schema, kinds: PhantomData }
    }
}

impl<K: ?Sized, V, C> TypedMap<K, V, C> {
    pub(super) fn client(&self) -> &Client {
        &self.client
    }

    pub(super) fn map_name(&self) -> &str {
        &self.name
    }
}

impl<K: MapKey + ?Sized, V> TypedMap<K, V>
where
    Msgpack: Codec<V>,
{
    /// Opens a map with MessagePack values, creating it if necessary.
    ///
    /// # Errors
    /// `MapExists` when it exists with other key or value codecs, or another error from the grid.
    pub async fn open(client: Client, name: &str) -> Result<Self> {
        Self::open_with(client, name, TypedOptions::default()).await
    }
}

impl<K: MapKey + ?Sized, V, C: Codec<V>> TypedMap<K, V, C> {
    /// Opens a map, creating it if necessary. An existing map is accepted even if it was created with another schema
    /// version.
    ///
    /// # Errors
    /// As [`TypedMap::open`].
    pub async fn open_with(client: Client, name: &str, options: TypedOptions) -> Result<Self> {
        let mut spec = MapSpec::new(name, K::CODEC, C::CODEC).schema(options.schema);
        spec.options = options.map;
        let map = match client.create_map_as(&spec).await {
            Err(error) if error.code == Code::MapExists => {
                let known = client.maps().await?.into_iter().find(|map| map.name == name);
                let same = |map: &keystead_base::types::MapDescriptor| {
                    map.key_codec == K::CODEC
                        && map.value_codec == C::CODEC
                        && spec.options.as_ref().is_none_or(|options| *options == map.options)
                };
                known.filter(same).ok_or(error)?
            }
            created => created?,
        };
        let schema = Schema { writes: options.schema, accepts_up_to: options.accepts_up_to };
        Ok(TypedMap { client, name: map.name, schema, kinds: PhantomData })
    }

    /// The map's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Reads an entry, linearizably.
    ///
    /// # Errors
    /// `WrongCodec`, `NewerSchema` or `ValueMismatch` when this program cannot read the stored value, or another error
    /// from the grid.
    pub async fn get(&self, key: &K) -> Result<Option<V>> {
        Ok(self.entry(key).await?.map(|entry| entry.value))
    }

    /// Reads an entry with its revision and its writer's schema version.
    ///
    /// # Errors
    /// As [`TypedMap::get`].
    pub async fn entry(&self, key: &K) -> Result<Option<Entry<V>>> {
        let key = key.to_key();
        let stored = self.client.get(&self.name, &key).await?;
        stored.map(|stored| self.decode(&key, &stored)).transpose()
    }

    /// Overwrites an entry and returns its revision. Fields that only another version knows are lost;
    /// [`TypedMap::update`] preserves them.
    ///
    /// # Errors
    /// `ValueMismatch` when the value cannot be encoded, or another error from the grid.
    pub async fn put(&self, key: &K, value: &V) -> Result<u64> {
        let key = key.to_key();
        let value = self.encode(&key, value)?;
        Ok(self.client.put(&self.name, key, value).await?.revision)
    }

    /// Writes an entry that expires after `ttl` (zero means never), overriding the map's default. Returns its revision.
    ///
    /// # Errors
    /// As [`TypedMap::put`].
    pub async fn put_with_ttl(&self, key: &K, value: &V, ttl: Duration) -> Result<u64> {
        let key = key.to_key();
        let value = self.encode(&key, value)?;
        Ok(self.client.put_with_ttl(&self.name, key, value, ttl).await?.revision)
    }

    /// Resets an entry's time to live (`None` uses the map's default; zero never expires). Returns whether the entry
    /// existed.
    ///
    /// # Errors
    /// The grid's error.
    pub async fn touch(&self, key: &K, ttl: Option<Duration>) -> Result<bool> {
        Ok(self.client.touch(&self.name, key.to_key(), ttl).await?.existed)
    }

    /// Writes an entry if there is none; whether it was written.
    ///
    /// # Errors
    /// As [`TypedMap::put`].
    pub async fn put_if_absent(&self, key: &K, value: &V) -> Result<bool> {
        let key = key.to_key();
        let value = self.encode(&key, value)?;
        Ok(self.client.put_if_absent(&self.name, key, value).await?.is_written())
    }

    /// Writes an entry if there is one; whether it was written.
    ///
    /// # Errors
    /// As [`TypedMap::put`].
    pub async fn replace(&self, key: &K, value: &V) -> Result<bool> {
        let key = key.to_key();
        let value = self.encode(&key, value)?;
        Ok(self.client.replace(&self.name, key, value).await?.is_written())
    }

    /// Writes an entry if the present one has this revision; whether it was written.
    ///
    /// # Errors
    /// As [`TypedMap::put`].
    pub async fn compare_and_set(&self, key: &K, revision: u64, value: &V) -> Result<bool> {
        let key = key.to_key();
        let value = self.encode(&key, value)?;
        Ok(self.client.compare_and_set_revision(&self.name, key, revision, value).await?.is_written())
    }

    /// Writes an entry and returns the previous value.
    ///
    /// # Errors
    /// As [`TypedMap::put`] and [`TypedMap::get`]; the write takes effect even if the old value cannot be decoded.
    pub async fn get_and_put(&self, key: &K, value: &V) -> Result<Option<V>> {
        let key = key.to_key();
        let replaced = self.client.get_and_put(&self.name, &key, self.encode(&key, value)?).await?;
        replaced.previous.map(|stored| Ok(self.decode(&key, &stored)?.value)).transpose()
    }

    /// Reads, changes and writes back an entry, retrying on conflicts with concurrent writes. Returns the written
    /// value.
    ///
    /// `change` receives `None` for a missing entry and returns `None` to delete it. Fields unknown to `V` and the
    /// newer of the two schema versions are preserved, so an older program can safely update a newer one's entries. The
    /// time to live restarts, as with a put.
    ///
    /// # Errors
    /// As [`TypedMap::get`]; `Overloaded` when every attempt conflicts.
    pub async fn update(&self, key: &K, change: impl Fn(Option<V>) -> Option<V>) -> Result<Option<V>> {
        let key = key.to_key();
        for _ in 0..UPDATE_ATTEMPTS {
            let stored = self.client.get(&self.name, &key).await?;
            let present = stored.as_ref().map(|stored| self.decode(&key, stored)).transpose()?;
            let Some(value) = change(present.map(|entry| entry.value)) else {
                let Some(stored) = stored else { return Ok(None) };
                let condition = Condition::Revision(stored.revision);
                match self.client.remove_if(&self.name, &key, condition).await? {
                    super::Removed::Deleted(_) => return Ok(None),
                    super::Removed::Refused { .. } => continue,
                }
            };
            let written = match &stored {
                None => self.client.put_if_absent(&self.name, &key, self.encode(&key, &value)?).await?,
                Some(stored) => {
                    let new = self.rewrite(&key, &value, stored)?;
                    self.client.compare_and_set_revision(&self.name, &key, stored.revision, new).await?
                }
            };
            if matches!(written, Conditional::Written(_)) {
                return Ok(Some(value));
            }
        }
        Err(Error::new(Code::Overloaded, "every update attempt conflicted with a concurrent write")
            .at(self.place(&key)))
    }

    /// Deletes an entry and returns whether it existed.
    ///
    /// # Errors
    /// The grid's error.
    pub async fn delete(&self, key: &K) -> Result<bool> {
        Ok(self.client.delete(&self.name, key.to_key()).await?.existed)
    }

    /// Deletes an entry and returns its value.
    ///
    /// # Errors
    /// As [`TypedMap::get`]; the deletion takes effect even if the value cannot be decoded.
    pub async fn get_and_delete(&self, key: &K) -> Result<Option<V>> {
        let key = key.to_key();
        let deleted = self.client.get_and_delete(&self.name, &key).await?;
        deleted.map(|stored| Ok(self.decode(&key, &stored)?.value)).transpose()
    }

    /// Deletes an entry if the condition holds, and returns whether it was deleted. A value in the condition must use
    /// this map's codec: see [`TypedMap::remove_if_is`].
    ///
    /// # Errors
    /// The grid's error.
    pub async fn remove_if(&self, key: &K, condition: Condition) -> Result<bool> {
        let removed = self.client.remove_if(&self.name, key.to_key(), condition).await?;
        Ok(matches!(removed, super::Removed::Deleted(deleted) if deleted.existed))
    }

    /// Deletes an entry if it equals this value as this program encodes it, and returns whether it was deleted. An
    /// entry with fields that only another version knows does not match.
    ///
    /// # Errors
    /// As [`TypedMap::put`].
    pub async fn remove_if_is(&self, key: &K, value: &V) -> Result<bool> {
        let value = self.encode(&key.to_key(), value)?;
        self.remove_if(key, Condition::Value(value)).await
    }

    /// Reads an entry of a replicated map from a peer's local replica, once that has reached revision `at_least` (0
    /// accepts any). Also returns the replica's revision.
    ///
    /// # Errors
    /// As [`TypedMap::get`] and [`Client::get_local`].
    pub async fn get_local(&self, key: &K, at_least: u64) -> Result<(Option<V>, u64)> {
        let key = key.to_key();
        let local = self.client.get_local(&self.name, &key, at_least).await?;
        let value = local.entry.map(|stored| self.decode(&key, &stored)).transpose()?;
        Ok((value.map(|entry| entry.value), local.revision))
    }

    /// Deletes all entries and returns their number. Concurrent writes may survive.
    ///
    /// # Errors
    /// As [`Client::clear`].
    pub async fn clear(&self) -> Result<u64> {
        self.client.clear(&self.name).await
    }

    /// All entries, by partition, slot and key: see [`Client::scan`].
    pub fn scan(&self) -> BoxStream<'static, Result<(K::Owned, V)>>
    where
        K: 'static,
        V: 'static,
    {
        self.scan_prefix(b"")
    }

    /// As [`TypedMap::scan`], for entries whose encoded keys start with `prefix`. For text keys this is a text prefix.
    pub fn scan_prefix(&self, prefix: impl AsRef<[u8]>) -> BoxStream<'static, Result<(K::Owned, V)>>
    where
        K: 'static,
        V: 'static,
    {
        let map = self.clone();
        let entries = self.client.scan(&self.name, prefix);
        entries
            .map(move |found| {
                let (key, stored) = found?;
                let wrong =
                    || Error::new(Code::ValueMismatch, "the key is not of the expected type").at(map.place(&key));
                Ok((K::read_key(&key).ok_or_else(wrong)?, map.decode(&key, &stored)?.value))
            })
            .boxed()
    }

    /// Counts the entries.
    ///
    /// # Errors
    /// The grid's error.
    pub async fn size(&self) -> Result<Size> {
        self.client.size(&self.name).await
    }
}

#[cfg(test)]
mod tests;
