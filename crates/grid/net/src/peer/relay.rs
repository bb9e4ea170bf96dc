//! Carries a connection between two peers that cannot reach each other.
//!
//! The caller greets a third peer and sends one frame of the kind [`RELAY`], whose payload is the target's node id in
//! eight little-endian bytes. The relay connects to the address that it knows for that node, responds, and from then on
//! copies bytes. The caller and the target perform their own handshake through it. There is never more than one relay.

use super::dial::{self, Failure, Greeted, Target};
use super::error_codec::{decode_error, encode_error};
use super::transport::Context;
use super::wire::{Incoming, Outgoing, reunite};
use crate::grpc::GatedIo;
use bytes::Bytes;
use grid_proto::keystead::peer::v1::response_frame::Outcome;
use grid_proto::keystead::peer::v1::{
    RequestFrame, Requests, ResponseFrame, Responses, ToCallee, ToCaller, to_callee, to_caller,
};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{GroupId, NodeId};

/// The kind of frame that asks for a relay. The handler sees it first, and permits it by any successful response. Peers
/// that cannot relay refuse it as unknown.
pub const RELAY: u8 = u8::MAX;
/// How long the handler may take to permit it.
const PERMIT_WITHIN_MS: u32 = 1_000;
/// The relay's buffer for each direction.
const BUFFER_BYTES: usize = 64 << 10;

/// Asks the peer at the other end to relay to `target`, and returns the connection that leads there.
pub(super) async fn open(first_hop: Greeted, target: NodeId) -> Result<GatedIo, Failure> {
    let Greeted { mut inbound, mut outbound, .. } = first_hop;
    let closed = || Failure::cut(Error::new(Code::PeerUnreachable, "the connection closed"));
    let payload = Bytes::copy_from_slice(&target.0.to_le_bytes());
    let (group, kind) = (GroupId::META.0, RELAY.into());
    let frames = vec![RequestFrame { id: 1, group, kind, deadline_ms: PERMIT_WITHIN_MS, payload }];
    let request = ToCallee { content: Some(to_callee::Content::Requests(Requests { frames })) };
    outbound.send(&request).await.map_err(|_| closed())?;
    let Some(ToCaller { content: Some(to_caller::Content::Responses(responses)) }) = inbound.next().await else {
        return Err(closed());
    };
    match responses.frames.into_iter().next().and_then(|frame| frame.outcome) {
        Some(Outcome::Error(error)) => Err(Failure::cut(decode_error(&error))),
        _ => reunite(inbound, outbound).ok_or_else(closed),
    }
}

/// Responds to a request for a relay, and copies until either side closes. `permit` is the handler's response.
pub(super) async fn serve(
    context: &Context,
    request: RequestFrame,
    permit: Result<Bytes>,
    (inbound, mut outbound): (Incoming<ToCallee>, Outgoing),
) {
    let onward = match permit {
        Ok(_) => connect(context, &request.payload).await,
        Err(error) => Err(error),
    };
    let outcome =
        onward.as_ref().map_or_else(|error| Outcome::Error(encode_error(error)), |_| Outcome::Payload("".into()));
    let frames = vec![ResponseFrame { id: request.id, outcome: Some(outcome) }];
    let response = ToCaller { content: Some(to_caller::Content::Responses(Responses { frames })) };
    let (Ok(()), Ok(mut onward)) = (outbound.send(&response).await, onward) else { return outbound.close().await };
    let Some(mut caller) = reunite(inbound, outbound) else { return };
    let copy = tokio::io::copy_bidirectional_with_sizes(&mut caller, &mut onward, BUFFER_BYTES, BUFFER_BYTES);
    if let Some(Err(error)) = context.stop.run_until_cancelled(copy).await {
        tracing::debug!(%error, "a relayed connection broke");
    }
}

async fn connect(context: &Context, payload: &[u8]) -> Result<GatedIo> {
    let node = <[u8; 8]>::try_from(payload).map(u64::from_le_bytes);
    let node = node.map_err(|_| Error::new(Code::ProtocolMismatch, "a request for a relay names no peer"))?;
    let target = Target::Node(NodeId(node));
    let address = dial::address_of(context, &target)?;
    let connected = dial::in_time(&target, context.config.connect_timeout * 2, dial::connect(context, &address));
    connected.await.map_err(|failure| *failure.error)
}
