//! The calling side: openraft's requests to one replica.

use super::piggyback::piggybacked;
use super::{RaftNetworkConfig, Shared, kind, known_ends, snapshot};
use crate::rpc_codec as codec;
use crate::snapshot::SnapshotData;
use crate::types::{TypeConfig, Vote};
use bytes::Bytes;
use futures::Stream;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{GroupId, NodeId, ReplicaId};
use keystead_net::peer::Lane;
use openraft::OptionalSend;
use openraft::alias::SnapshotOf;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::{Backoff, RPCOption, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use openraft::{RPCTypes, RaftNetworkV2};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

/// Maximum retry backoff for an unreachable replica, in milliseconds.
const MAX_BACKOFF_MS: u64 = 500;

/// openraft's client for one replica.
pub struct ReplicaClient {
    pub(super) shared: Arc<Shared>,
    pub(super) target: ReplicaId,
    pub(super) node: NodeId,
    /// The replica rejected the last append because it lacks earlier entries.
    lacks_earlier: bool,
    /// Whether the replica's changes are being watched.
    followed: Arc<AtomicBool>,
}

type Failed = RPCError<TypeConfig>;
type Answers<'s> = BoxStream<'s, Result<AppendResult<TypeConfig>, Failed>>;

/// Call parameters, without the payload.
#[derive(Clone, Copy)]
pub(super) struct Call {
    pub(super) lane: Lane,
    pub(super) kind: u8,
    pub(super) deadline: Duration,
    pub(super) action: RPCTypes,
}

impl ReplicaClient {
    pub(super) fn new(shared: Arc<Shared>, target: ReplicaId, node: NodeId) -> Self {
        ReplicaClient { shared, target, node, lacks_earlier: false, followed: Arc::default() }
    }

    pub(super) async fn send(&self, call: Call, payload: Bytes) -> Result<Bytes> {
        let Shared { transport, group, .. } = &*self.shared;
        transport.call(self.node, call.lane, *group, call.kind, payload, call.deadline).await
    }

    /// Maps an error for openraft, which either backs off (unreachable) or retries immediately.
    pub(super) fn rpc_error(&self, call: Call, error: &Error) -> RPCError<TypeConfig> {
        match error.code {
            Code::PeerUnreachable
            | Code::NotReady
            | Code::ShuttingDown
            | Code::Overloaded
            | Code::ForeignGrid
            | Code::ProtocolMismatch
            | Code::DiskFull => RPCError::Unreachable(Unreachable::new(error)),
            Code::DeadlineExceeded => RPCError::Timeout(Timeout {
                action: call.action,
                id: self.shared.replica,
                target: self.target,
                timeout: call.deadline,
            }),
            _ => RPCError::Network(NetworkError::new(error)),
        }
    }

    /// Synthesizes the response to a new leader's append, if the last log id in the replica's vote response determines
    /// it.
    async fn synthesized_response(
        &self,
        request: &AppendEntriesRequest<TypeConfig>,
    ) -> Option<AppendResult<TypeConfig>> {
        let Shared { ends, log, .. } = &*self.shared;
        if request.entries.is_empty() {
            return None;
        }
        let end = ends.of(self.target, &request.vote);
        if let (Some(end), Some(log)) = (end, log)
            && let Some(answer) = known_ends::answer(request.prev_log_id.as_ref(), &request.entries, &end)
            && log.has(&end).await
        {
            self.shared.lease.record_synthesized_response();
            return Some(answer);
        }
        ends.forget(self.target, &request.vote);
        None
    }

    /// Fails if this replica may not request votes yet.
    fn check_may_campaign(&self, request: &VoteRequest<TypeConfig>) -> Result<(), Failed> {
        if request.leadership_transfer_from.is_some() {
            return Ok(());
        }
        self.shared.promise.check_may_campaign().map_err(|bound| RPCError::Unreachable(Unreachable::new(&bound)))
    }

    /// A small request on the control lane.
    async fn control<Q: Serialize, A: DeserializeOwned>(
        &self,
        kind: u8,
        action: RPCTypes,
        request: &Q,
    ) -> Result<A, RPCError<TypeConfig>> {
        let call = Call { lane: Lane::Control, kind, deadline: self.shared.config.vote_timeout, action };
        let answer = async {
            let payload = codec::encode_request(self.target, request)?;
            codec::decode_answer(self.send(call, payload).await?)
        };
        answer.await.map_err(|error| self.rpc_error(call, &error))
    }
}

impl RaftNetworkV2<TypeConfig> for ReplicaClient {
    type SnapshotData = SnapshotData;

    /// The first delays are short, because a new replica is often contacted just before it starts.
    fn backoff(&self) -> Option<Backoff> {
        let pauses = [20, 40, 80, 160].into_iter().chain(std::iter::repeat(MAX_BACKOFF_MS));
        Some(Backoff::new(pauses.map(Duration::from_millis)))
    }

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        if let Some(answer) = self.synthesized_response(&request).await {
            return Ok(answer);
        }
        let config = &self.shared.config;
        let interval = self.shared.heartbeat.get().copied().unwrap_or(Duration::MAX);
        let (lane, kind, deadline) = match request.entries.is_empty() {
            true => (Lane::Control, kind::HEARTBEAT, config.heartbeat_timeout.min(interval)),
            false => (Lane::Append, kind::APPEND, config.append_timeout),
        };
        let call = Call { lane, kind, deadline, action: RPCTypes::AppendEntries };
        // While openraft searches for the point of divergence, sending more than one entry is wasteful.
        let most = if self.lacks_earlier { 0 } else { config.max_append_bytes };
        let count = codec::fitting(&request.entries, most);
        let answer = async {
            let payload = codec::encode_append(self.target, &request, count, self.shared.lease.name_promise())?;
            let (answer, followed) = codec::decode_append_answer(self.send(call, payload).await?)?;
            self.followed.store(followed, Relaxed);
            // If only some entries were sent, openraft sends the remaining ones next.
            answer.into_result(request.prev_log_id, &request.entries[..count])
        };
        let answer = answer.await;
        if !request.entries.is_empty() && answer.is_ok() {
            self.lacks_earlier = matches!(answer, Ok(Err(AppendError::Conflict { .. })));
        }
        answer.map_err(|error| self.rpc_error(call, &error))
    }

    fn stream_append<'s, S>(&'s mut self, appends: S, option: RPCOption) -> BoxFuture<'s, Result<Answers<'s>, Failed>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let RaftNetworkConfig { commit_patience, followed_patience, .. } = self.shared.config;
        let (meta, followed) = (self.shared.group == GroupId::META, self.followed.clone());
        let linger = move || match () {
            () if meta => Duration::ZERO,
            () if followed.load(Relaxed) => followed_patience,
            () => commit_patience,
        };
        stream_append_sequential(self, piggybacked(appends, linger), option)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.check_may_campaign(&request)?;
        let answer: VoteResponse<TypeConfig> = self.control(kind::VOTE, RPCTypes::Vote, &request).await?;
        if let Some(last) = answer.last_log_id.filter(|_| answer.vote_granted && answer.vote == request.vote) {
            self.shared.ends.voted(self.target, &request.vote, last);
        }
        Ok(answer)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.check_may_campaign(&request)?;
        self.control(kind::PRE_VOTE, RPCTypes::PreVote, &request).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<TypeConfig, SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        // A snapshot changes the end of the replica's log.
        self.shared.ends.forget(self.target, &vote);
        tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = snapshot::send(self, vote, snapshot) => sent.map(SnapshotResponse::new).map_err(StreamingError::from),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.shared.lease.record_transfer(request.from_leader().leader_id.term);
        self.control(kind::TRANSFER, RPCTypes::TransferLeader, &request).await
    }
}
