//! Watches a map's changes, delivering each change once.
//!
//! A watch reconnects through any reachable peer and resumes after the last message it returned. It holds one message
//! at a time, so a slow consumer buffers at most the connection's flow-control window.

use super::core::Peer;
use super::peers::error_of;
use super::retry::{self, Failure, Order, Policy, Timeout};
use super::{Client, MapKey, TypedMap};
use bytes::Bytes;
use futures::Stream;
use grid_proto::keystead::v1;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result, Retry};
use keystead_base::types::{
    BIND_TOKENS, PartitionId, RemovalCause, Value, ValueCodec, WatchEvent, WatchKeys, WatchKind, WatchMessage,
    WatchRequest, WatchStart, WatchToken,
};
use keystead_wire as wire;
use keystead_wire::report::LocalEntry;
use serde::de::DeserializeOwned;
use std::collections::VecDeque;
use std::marker::PhantomData;
use std::time::Duration;
use tonic::Streaming;

/// A peer that sends nothing for this long is considered unreachable; it should report progress every few seconds.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
/// How long after its deadline a peer's response is still accepted.
const GRACE: Duration = Duration::from_secs(1);

/// Configures a watch. By default it covers the whole map from now on.
#[derive(Clone)]
pub struct WatchBuilder {
    client: Client,
    request: WatchRequest,
    bind_tokens: bool,
}

impl Client {
    /// Follows the changes of a map.
    pub fn watch(&self, map: &str) -> WatchBuilder {
        let request = WatchRequest { map: map.to_owned(), ..WatchRequest::default() };
        WatchBuilder { client: self.clone(), request, bind_tokens: false }
    }
}

impl Client {
    /// Reads an entry of a replicated map from the local replica of the first peer that responds, ideally the one
    /// nearest to the caller. Waits until the replica has reached revision `at_least`, for example that of the caller's
    /// last write.
    ///
    /// # Errors
    /// `NoSuchMap`, `NoLocalCopy`, `DeadlineExceeded`, or `PeerUnreachable`.
    pub async fn get_local(&self, map: &str, key: impl AsRef<[u8]>, at_least: u64) -> Result<LocalEntry> {
        let (config, peers) = (&self.shared.config, &*self.shared.peers);
        let deadline = Instant::now() + config.deadline;
        let policy = match at_least {
            0 => Policy {
                // A peer that times out has no replica yet; another may.
                is_final: |Failure { error, .. }, _| {
                    error.code.retry() != Retry::OtherPeer && error.code != Code::DeadlineExceeded
                },
                ..Policy::read(deadline, Order::Rounds, Timeout::Share { at_most: config.attempt_timeout })
            },
            // A peer that waits for a revision may need all of the remaining time.
            _ => Policy {
                is_final: |Failure { error, .. }, _| error.code.retry() != Retry::OtherPeer,
                ..Policy::read(deadline, Order::Rounds, Timeout::Remaining { grace: GRACE })
            },
        };
        let key = Bytes::copy_from_slice(key.as_ref());
        let answered = peers.call(policy, move |turn| {
            // Let the peer time out first: its error is more informative than a client-side timeout.
            let at_peer = if at_least == 0 { turn.within * 3 / 4 } else { turn.within };
            let deadline_ms = u32::try_from(at_peer.as_millis()).unwrap_or(u32::MAX).max(1);
            let request = v1::GetLocalRequest { map: map.to_owned(), key: key.clone(), at_least, deadline_ms };
            async move {
                let mut stub = peers.watch(&turn.peer).await.map_err(Failure::unsent)?;
                Failure::of_reply(stub.get_local(request).await)
            }
        });
        wire::local_entry_from_wire(answered.await?.1)
    }
}

impl WatchBuilder {
    /// Only this key.
    #[must_use]
    pub fn key(mut self, key: impl AsRef<[u8]>) -> Self {
        self.request.keys = WatchKeys::Key(Bytes::copy_from_slice(key.as_ref()));
        self
    }

    /// Only keys that start with these bytes.
    #[must_use]
    pub fn prefix(mut self, prefix: impl AsRef<[u8]>) -> Self {
        self.request.keys = WatchKeys::Prefix(Bytes::copy_from_slice(prefix.as_ref()));
        self
    }

    /// The affinity of the keys, if their writes set one.
    #[must_use]
    pub fn affinity(mut self, affinity: impl Into<Bytes>) -> Self {
        self.request.affinity = Some(affinity.into());
        self
    }

    /// Resumes from the token of an earlier watch of the same map.
    #[must_use]
    pub fn from(mut self, token: WatchToken) -> Self {
        self.request.start = WatchStart::Token(token);
        self
    }

    /// Starts with the existing entries, unless a token is given. Also, if the watch falls behind a partition's
    /// retained history, that partition restarts with a [`WatchKind::Reset`] instead of failing with `Compacted`.
    #[must_use]
    pub fn snapshot(mut self) -> Self {
        self.request.resnapshot = true;
        self
    }

    /// Binds the tokens to the grid's history: a grid that was restored to before a token, or another grid, refuses it
    /// with `InvalidToken` even if it has reached the same revisions. Use it for tokens that are stored.
    /// Writes that a single partition lost in `keystead recover` are not detected once it has reached the token's
    /// revision again.
    #[must_use]
    pub fn bind_tokens(mut self) -> Self {
        self.bind_tokens = true;
        self
    }

    /// Creates the watch. Nothing is sent until the first message is requested.
    pub fn start(mut self) -> Watch {
        if self.request.resnapshot && self.request.start == WatchStart::Now {
            self.request.start = WatchStart::Snapshot;
        }
        Watch { client: self.client, request: self.request, bind_tokens: self.bind_tokens, connection: None, turn: 0 }
    }
}

/// An active watch. It ends only with an error; [`Watch::token`] returns its position.
pub struct Watch {
    client: Client,
    request: WatchRequest,
    bind_tokens: bool,
    connection: Option<(Peer, Streaming<v1::WatchMessage>)>,
    turn: usize,
}

impl Watch {
    /// Returns the next message. Each change is delivered once despite failures. Cancel-safe.
    ///
    /// # Errors
    /// Non-retryable errors such as `Compacted` and `NoSuchMap`; the last peer's error when no peer responded within
    /// the client's deadline.
    pub async fn next(&mut self) -> Result<WatchMessage> {
        let mut retry_until = None;
        loop {
            let error = match self.attempt().await {
                Ok(message) => {
                    self.request.start = WatchStart::Token(message.token.clone());
                    return Ok(message);
                }
                Err(error) => error,
            };
            if let Some((peer, _)) = self.connection.take()
                && error.code == Code::PeerUnreachable
            {
                self.client.shared.peers.forget(&peer);
            }
            self.turn = self.turn.wrapping_add(1);
            if error.code.retry() == Retry::Never {
                return Err(error);
            }
            let deadline = *retry_until.get_or_insert_with(|| Instant::now() + self.client.shared.config.deadline);
            if Instant::now() >= deadline {
                return Err(error);
            }
            clock::sleep(self.client.shared.config.backoff_max).await;
        }
    }

    /// The watch's position; `None` before its first message.
    pub fn token(&self) -> Option<&WatchToken> {
        match &self.request.start {
            WatchStart::Token(token) => Some(token),
            WatchStart::Now | WatchStart::Snapshot => None,
        }
    }

    /// Converts the watch to a stream, which ends after its first error.
    pub fn into_stream(self) -> impl Stream<Item = Result<WatchMessage>> {
        futures::stream::unfold(Some(self), |watch| async {
            let mut watch = watch?;
            let next = watch.next().await;
            let rest = next.is_ok().then_some(watch);
            Some((next, rest))
        })
    }

    async fn attempt(&mut self) -> Result<WatchMessage> {
        if self.connection.is_none() {
            self.connection = Some(self.connect().await?);
        }
        let Some((peer, messages)) = &mut self.connection else {
            return Err(Error::internal("a watch without a connection"));
        };
        let lost = |what: &str| Error::new(Code::PeerUnreachable, what).at(&**peer);
        match clock::timeout(IDLE_TIMEOUT, messages.message()).await {
            Ok(Ok(Some(message))) => wire::watch_message_from_wire(message),
            Ok(Ok(None)) => Err(lost("the peer ended the watch")),
            Ok(Err(status)) => Err(error_of(&status)),
            Err(clock::Elapsed) => Err(lost("the peer has been silent")),
        }
    }

    async fn connect(&self) -> Result<(Peer, Streaming<v1::WatchMessage>)> {
        let shared = &self.client.shared;
        let peer = self.client.peer(self.turn)?;
        let asked = async {
            let mut client = shared.peers.watch(&peer).await?;
            let mut request = tonic::Request::new(wire::watch_request_to_wire(&self.request));
            if self.bind_tokens {
                request.metadata_mut().insert(BIND_TOKENS, tonic::metadata::MetadataValue::from_static("1"));
            }
            let answer = client.watch(request).await;
            Ok::<_, Error>(answer.map_err(|status| error_of(&status))?.into_inner())
        };
        let opened = retry::within(&peer, shared.config.attempt_timeout, asked).await;
        let messages = opened.map_err(|error| self.client.lost(&peer, error))?;
        Ok((peer, messages))
    }
}

/// A key that can be read back from its bytes.
pub trait FromKey: MapKey + Sized {
    /// Decodes a key; `None` if the bytes are not a valid encoding.
    fn from_key(bytes: &[u8]) -> Option<Self>;
}

impl FromKey for String {
    fn from_key(bytes: &[u8]) -> Option<Self> {
        std::str::from_utf8(bytes).ok().map(str::to_owned)
    }
}

impl FromKey for i64 {
    fn from_key(bytes: &[u8]) -> Option<Self> {
        Some((u64::from_be_bytes(bytes.try_into().ok()?) ^ (1 << 63)) as i64)
    }
}

impl FromKey for Vec<u8> {
    fn from_key(bytes: &[u8]) -> Option<Self> {
        Some(bytes.to_vec())
    }
}

/// What happened to a typed entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TypedChange<K, V> {
    /// An existing entry from the snapshot.
    Entry(K, V),
    /// It was written.
    Put(K, V),
    /// It was removed.
    Removed(K, RemovalCause),
    /// Discard the partition's entries; a new snapshot of them follows.
    Reset,
}

/// One typed event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TypedEvent<K, V> {
    /// The partition of the change.
    pub partition: PartitionId,
    /// The revision of the change in its partition.
    pub revision: u64,
    /// What happened.
    pub change: TypedChange<K, V>,
}

/// A watch of typed keys and values.
pub struct TypedWatch<K, V> {
    watch: Watch,
    ready: VecDeque<WatchEvent>,
    kinds: PhantomData<fn() -> (K, V)>,
}

impl<K: MapKey + ?Sized, V> TypedMap<K, V> {
    /// Follows the map's changes: `map.watch().snapshot().typed::<String, V>()`, or untyped with
    /// `start`.
    pub fn watch(&self) -> WatchBuilder {
        self.client().watch(self.map_name())
    }
}

impl WatchBuilder {
    /// Begins the watch of a map of MessagePack values with typed keys.
    pub fn typed<K: FromKey, V: DeserializeOwned>(self) -> TypedWatch<K, V> {
        TypedWatch { watch: self.start(), ready: VecDeque::new(), kinds: PhantomData }
    }
}

impl<K: FromKey, V: DeserializeOwned> TypedWatch<K, V> {
    /// The next event.
    ///
    /// # Errors
    /// As [`Watch::next`]; `WrongCodec` for a key or value that is not of the types.
    pub async fn next(&mut self) -> Result<TypedEvent<K, V>> {
        loop {
            if let Some(event) = self.ready.pop_front() {
                return typed(event);
            }
            self.ready.extend(self.watch.next().await?.events);
        }
    }

    /// A token after all returned events; `None` while events of the current message are still buffered.
    pub fn token(&self) -> Option<&WatchToken> {
        self.watch.token().filter(|_| self.ready.is_empty())
    }
}

fn typed<K: FromKey, V: DeserializeOwned>(event: WatchEvent) -> Result<TypedEvent<K, V>> {
    let wrong = |what: &str| Error::new(Code::WrongCodec, format!("an event's {what} is not of the watch's type"));
    let key = || K::from_key(&event.key).ok_or_else(|| wrong("key"));
    let value = |value: &Value| match value.codec {
        ValueCodec::Msgpack => {
            keystead_base::types::msgpack::from_slice(&value.data).map_err(|error| wrong(&format!("value ({error})")))
        }
        _ => Err(wrong("value")),
    };
    let change = match &event.kind {
        WatchKind::Entry(entry) => TypedChange::Entry(key()?, value(entry)?),
        WatchKind::Put(entry) => TypedChange::Put(key()?, value(entry)?),
        WatchKind::Removed(cause) => TypedChange::Removed(key()?, *cause),
        WatchKind::Reset => TypedChange::Reset,
    };
    Ok(TypedEvent { partition: event.partition, revision: event.revision, change })
}
