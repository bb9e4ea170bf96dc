//! A typed map's entries in a transaction.

use super::TypedMap;
use crate::TransactionContext;
use crate::keys::MapKey;
use keystead_base::error::Result;
use keystead_base::types::Codec;

impl<K: MapKey + ?Sized, V, C: Codec<V>> TypedMap<K, V, C> {
    /// Reads an entry in a transaction of [`Client::atomically`](crate::Client::atomically).
    ///
    /// # Errors
    /// As [`TypedMap::get`].
    pub async fn get_in(&self, transaction: &TransactionContext, key: &K) -> Result<Option<V>> {
        let key = key.to_key();
        let stored = transaction.get(&self.name, &key).await?;
        stored.map(|stored| Ok(self.decode(&key, &stored)?.value)).transpose()
    }

    /// Writes an entry in a transaction. If the transaction has read it, fields unknown to `V` are preserved, as by
    /// [`TypedMap::update`].
    ///
    /// # Errors
    /// `ValueMismatch` when the value cannot be encoded, or those fields cannot be preserved.
    pub fn put_in(&self, transaction: &TransactionContext, key: &K, value: &V) -> Result<()> {
        let key = key.to_key();
        let value = match transaction.known(&self.name, &key).flatten() {
            Some(stored) => self.rewrite(&key, value, &stored)?,
            None => self.encode(&key, value)?,
        };
        transaction.put(&self.name, key, value);
        Ok(())
    }

    /// Deletes an entry in a transaction.
    pub fn delete_in(&self, transaction: &TransactionContext, key: &K) {
        transaction.delete(&self.name, key.to_key());
    }
}
