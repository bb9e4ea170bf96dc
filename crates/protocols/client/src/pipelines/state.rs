//! Queries of a pipeline's keyed state, by key and by scan.

use super::RunningPipeline;
use bytes::Bytes;
use grid_proto::keystead::v1;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::msgpack;
use keystead_stream::{Key, KeyFormat};
use keystead_wire::pipelines as convert;
use keystead_wire::report::{StateEntry, StatePage};
use serde::de::DeserializeOwned;
use std::any::type_name;
use std::collections::VecDeque;
use std::marker::PhantomData;
use v1::get_state_request::Key as WireKey;

/// One keyed state of a pipeline. Reads are linearizable, also during a failover.
#[derive(Clone, Debug)]
pub struct StateQuery {
    pipeline: RunningPipeline,
    state: String,
}

impl StateQuery {
    pub(super) fn new(pipeline: RunningPipeline, state: &str) -> Self {
        StateQuery { pipeline, state: state.to_owned() }
    }

    /// One key's state.
    ///
    /// # Errors
    /// `NoSuchJob` for an unknown state, `WrongCodec` for a key of another type than the state's, `ValueMismatch` if
    /// the state is not a `V`.
    pub async fn get<V: DeserializeOwned>(&self, key: &impl Key) -> Result<Option<V>> {
        self.get_typed(key).await
    }

    async fn get_typed<K: Key, V: DeserializeOwned>(&self, key: &K) -> Result<Option<V>> {
        let page = self.fetch(WireKey::KeyBytes(key.to_bytes().into())).await?;
        if page.key_format != K::FORMAT {
            return Err(self.wrong_key::<K>(page.key_format));
        }
        page.entries.first().map(|entry| self.decode(entry)).transpose()
    }

    /// One key's state, with the key written as text: `42`, `alice`, or JSON for a composite key.
    ///
    /// # Errors
    /// As [`StateQuery::get`]; `InvalidRequest` if the text is not a key of this state.
    pub async fn get_text<V: DeserializeOwned>(&self, key: &str) -> Result<Option<V>> {
        self.page_of(key).await?.entries.first().map(|entry| self.decode(entry)).transpose()
    }

    /// The undecoded entry of a key that is written as text, if there is one.
    #[doc(hidden)]
    pub async fn page_of(&self, key: &str) -> Result<StatePage> {
        self.fetch(WireKey::KeyText(key.to_owned())).await
    }

    /// All keys with their state, in slot order. Each entry is linearizable; the scan is not a snapshot.
    pub fn scan<K: Key, V: DeserializeOwned>(&self) -> StateScan<K, V> {
        StateScan { query: self.clone(), ready: VecDeque::new(), cursor: None, is_last: false, types: PhantomData }
    }

    /// At most `limit` undecoded entries from a cursor on; 0 stands for the peer's limit.
    ///
    /// # Errors
    /// `NoSuchJob` for an unknown state; what else the grid answers.
    pub async fn page(&self, cursor: Option<Bytes>, limit: u32) -> Result<StatePage> {
        let (pipeline, state) = (self.pipeline.name.clone(), self.state.clone());
        let request = v1::ScanStateRequest { pipeline, state, cursor, limit, deadline_ms: 0 };
        let reply = self.pipeline.pipelines.call(request, |mut stub, request, deadline_ms| {
            Box::pin(async move { stub.scan_state(v1::ScanStateRequest { deadline_ms, ..request }).await })
        });
        convert::state_from_wire(reply.await?)
    }

    async fn fetch(&self, key: WireKey) -> Result<StatePage> {
        let (pipeline, state) = (self.pipeline.name.clone(), self.state.clone());
        let request = v1::GetStateRequest { pipeline, state, key: Some(key), deadline_ms: 0 };
        let reply = self.pipeline.pipelines.call(request, |mut stub, request, deadline_ms| {
            Box::pin(async move { stub.get_state(v1::GetStateRequest { deadline_ms, ..request }).await })
        });
        convert::state_from_wire(reply.await?)
    }

    fn decode<V: DeserializeOwned>(&self, entry: &StateEntry) -> Result<V> {
        msgpack::from_slice(&entry.value).map_err(|error| {
            let what = format!("the state {} cannot be read as {}: {error}", self.state, type_name::<V>());
            Error::new(Code::ValueMismatch, what).remedy("`keystead pipeline state` shows what it holds")
        })
    }

    fn wrong_key<K>(&self, format: KeyFormat) -> Error {
        let what = format!("the state {} has {format:?} keys, which {} does not match", self.state, type_name::<K>());
        Error::new(Code::WrongCodec, what).remedy("use the type that the stream is keyed by")
    }
}

/// A scan over a keyed state. It holds one page at a time.
pub struct StateScan<K, V> {
    query: StateQuery,
    ready: VecDeque<(K, StateEntry)>,
    cursor: Option<Bytes>,
    is_last: bool,
    types: PhantomData<fn() -> V>,
}

impl<K: Key, V: DeserializeOwned> StateScan<K, V> {
    /// The next key with its state; `None` at the end.
    ///
    /// # Errors
    /// As [`StateQuery::get`].
    pub async fn next(&mut self) -> Result<Option<(K, V)>> {
        while self.ready.is_empty() && !self.is_last {
            let page = self.query.page(self.cursor.clone(), 0).await?;
            let keyed = |entry: StateEntry| {
                let key = K::read(&entry.key).filter(|_| page.key_format == K::FORMAT);
                Ok((key.ok_or_else(|| self.query.wrong_key::<K>(page.key_format))?, entry))
            };
            self.ready = page.entries.into_iter().map(keyed).collect::<Result<_>>()?;
            self.is_last = page.next.is_none();
            self.cursor = page.next;
        }
        self.ready.pop_front().map(|(key, entry)| Ok((key, self.query.decode(&entry)?))).transpose()
    }

    /// All remaining entries, in memory.
    ///
    /// # Errors
    /// As [`StateQuery::get`].
    pub async fn collect(mut self) -> Result<Vec<(K, V)>> {
        let mut entries = Vec::new();
        while let Some(entry) = self.next().await? {
            entries.push(entry);
        }
        Ok(entries)
    }
}
