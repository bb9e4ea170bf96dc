//! The receiving side: dispatches an incoming frame to a group's `Raft`.

use super::incoming::End;
use super::{IncomingSnapshots, kind};
use crate::rpc_codec as codec;
use crate::snapshot::SnapshotData;
use crate::types::{LogId, TypeConfig};
use bytes::Bytes;
use keystead_base::clock;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{GroupId, ReplicaId};
use openraft::Raft;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest, VoteRequest, VoteResponse};
use openraft::storage::RaftStateMachine;

/// Handles a Raft frame and returns the response.
///
/// # Errors
/// `NotReady` when the frame is for another replica or its snapshot must be resent; `ShuttingDown` when the group has
/// stopped; `ProtocolMismatch` when the frame is malformed.
pub async fn dispatch<SM>(
    raft: &Raft<TypeConfig, SM>,
    receptions: &IncomingSnapshots,
    group: GroupId,
    kind: u8,
    payload: Bytes,
) -> Result<Bytes>
where
    SM: RaftStateMachine<TypeConfig, SnapshotData = SnapshotData>,
{
    match kind {
        kind::HEARTBEAT | kind::APPEND => {
            let request = meant_for(raft.node_id(), codec::decode_append(payload)?)?;
            check_contiguous(&request)?;
            let result = raft.append_entries(request).await.map_err(stopped)?;
            Ok(codec::encode_append_answer(&result.into()))
        }
        kind::VOTE => {
            let request: VoteRequest<TypeConfig> = meant_for(raft.node_id(), codec::decode_request(payload)?)?;
            codec::encode_answer(&raft.vote(request).await.map_err(stopped)?)
        }
        kind::PRE_VOTE => {
            let request: VoteRequest<TypeConfig> = meant_for(raft.node_id(), codec::decode_request(payload)?)?;
            codec::encode_answer(&raft.pre_vote(request).await.map_err(stopped)?)
        }
        kind::TRANSFER => {
            let request: TransferLeaderRequest<TypeConfig> =
                meant_for(raft.node_id(), codec::decode_request(payload)?)?;
            codec::encode_answer(&raft.handle_transfer_leader(request).await.map_err(stopped)?)
        }
        kind::SNAPSHOT_CHUNK => snapshot_piece(raft, receptions, group, payload).await,
        kind::SNAPSHOT_END => snapshot_end(raft, receptions, group, payload).await,
        other => Err(Error::new(Code::ProtocolMismatch, format!("unknown Raft message kind {other}"))),
    }
}

/// Whether a pre-vote was refused and the candidate's log is behind the local one.
pub fn lacks_entries(asked: Bytes, answer: Bytes) -> bool {
    let request = codec::decode_request::<VoteRequest<TypeConfig>>(asked);
    let answer = codec::decode_answer::<VoteResponse<TypeConfig>>(answer);
    match (request, answer) {
        (Ok((_, request)), Ok(answer)) => !answer.vote_granted && request.last_log_id < answer.last_log_id,
        _ => false,
    }
}

/// Whether a vote request results from a leadership transfer.
pub fn is_leadership_transfer(asked: Bytes) -> bool {
    codec::decode_request::<VoteRequest<TypeConfig>>(asked)
        .is_ok_and(|(_, request)| request.leadership_transfer_from.is_some())
}

/// The term that a request for a vote or pre-vote names.
pub(crate) fn term_of_candidate(asked: Bytes) -> Result<u64> {
    Ok(codec::decode_request::<VoteRequest<TypeConfig>>(asked)?.1.vote.leader_id.term)
}

/// The term of an append, a heartbeat or a part of a snapshot.
pub(crate) fn term_of_leader(asked: u8, payload: Bytes) -> Result<u64> {
    let vote = match asked {
        kind::HEARTBEAT | kind::APPEND => codec::vote_of_append(payload)?,
        _ => codec::decode_part(payload)?.1.vote,
    };
    Ok(vote.leader_id.term)
}

/// The voter's last log id from a vote response, if the vote was granted.
pub fn end_of_voter(answer: &Bytes) -> Option<LogId> {
    let answer = codec::decode_answer::<VoteResponse<TypeConfig>>(answer.clone()).ok()?;
    answer.last_log_id.filter(|_| answer.vote_granted)
}

/// Removes the last log id from a vote response.
///
/// # Errors
/// `ProtocolMismatch` when the bytes are not a vote response.
pub fn without_end(answer: Bytes) -> Result<Bytes> {
    let answer = codec::decode_answer::<VoteResponse<TypeConfig>>(answer)?;
    codec::encode_answer(&VoteResponse { last_log_id: None, ..answer })
}

/// Marks an append response as coming from a replica whose changes are being watched.
pub fn followed(answer: Bytes) -> Bytes {
    codec::followed_answer(answer)
}

/// openraft checks this in debug builds only. A gap would put entries at the wrong place of the log.
fn check_contiguous(request: &AppendEntriesRequest<TypeConfig>) -> Result<()> {
    let mut next = request.prev_log_id.map_or(Some(0), |previous| previous.index.checked_add(1));
    for index in request.entries.iter().map(|entry| entry.log_id.index) {
        if next != Some(index) {
            return Err(Error::new(Code::ProtocolMismatch, format!("an append has a gap before entry {index}")));
        }
        next = index.checked_add(1);
    }
    Ok(())
}

fn meant_for<T>(here: &ReplicaId, (target, request): (ReplicaId, T)) -> Result<T> {
    if target == *here {
        return Ok(request);
    }
    Err(Error::new(Code::NotReady, format!("the message is for replica {target}, but this node has replica {here}")))
}

fn stopped(error: impl std::fmt::Display) -> Error {
    Error::new(Code::ShuttingDown, format!("the group has stopped: {error}"))
}

async fn snapshot_piece<SM>(
    raft: &Raft<TypeConfig, SM>,
    receptions: &IncomingSnapshots,
    group: GroupId,
    payload: Bytes,
) -> Result<Bytes>
where
    SM: RaftStateMachine<TypeConfig, SnapshotData = SnapshotData>,
{
    let part = meant_for(raft.node_id(), codec::decode_part(payload)?)?;
    let vote = raft.metrics().borrow_watched().vote;
    // A deposed leader finds out here, before it sends the remaining chunks. Votes of one term may be incomparable;
    // openraft makes the final decision.
    let superseded = vote > part.vote;
    if !superseded {
        receptions.piece(group, *raft.node_id(), part).await?;
    }
    codec::encode_answer(&vote)
}

async fn snapshot_end<SM>(
    raft: &Raft<TypeConfig, SM>,
    receptions: &IncomingSnapshots,
    group: GroupId,
    payload: Bytes,
) -> Result<Bytes>
where
    SM: RaftStateMachine<TypeConfig, SnapshotData = SnapshotData>,
{
    let part = meant_for(raft.node_id(), codec::decode_part(payload)?)?;
    let vote = part.vote;
    let End { whole, mut answer } = receptions.end(group, *raft.node_id(), part)?;
    if let Some((snapshot, installing)) = whole {
        let raft = raft.clone();
        // A separate task, because installation may outlast the call, which is then retried.
        clock::spawn(async move {
            match raft.install_full_snapshot(vote, *snapshot).await {
                Ok(response) => installing.succeeded(response.vote),
                Err(error) => tracing::debug!(%group, %error, "a snapshot was not installed"),
            }
        });
    }
    let answer = answer.wait_for(Option::is_some).await.ok().and_then(|answer| *answer);
    codec::encode_answer(&answer.ok_or_else(|| Error::new(Code::NotReady, "the snapshot could not be installed"))?)
}
