//! Opens a connection to a peer, directly or through a relay, and performs the handshake.

use super::error_codec::decode_error;
use super::transport::Context;
use super::wire::{Incoming, OPENING, Outgoing, halves};
use super::{PeerIdentity, relay};
use crate::TlsError;
use crate::grpc::GatedIo;
use grid_proto::keystead::peer::v1::{ToCallee, ToCaller, to_callee, to_caller};
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error};
use keystead_base::types::NodeId;
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// Multiplies the connect timeout. TLS adds a round trip and signatures, which take long between overloaded peers.
const TLS_TIMEOUT_FACTOR: u32 = 3;

/// The destination of a connection.
#[derive(Clone, Debug)]
pub(super) enum Target {
    /// A node, at its current address.
    Node(NodeId),
    /// Any node at this address.
    Address(Arc<str>),
}

impl Target {
    /// An error that names this destination.
    pub(super) fn error(&self, code: Code, what: &str) -> Error {
        Error::new(code, what).at(match self {
            Target::Node(node) => format!("peer {node}"),
            Target::Address(address) => address.to_string(),
        })
    }
}

/// A connection after its handshake.
pub(super) struct Greeted {
    pub(super) inbound: Incoming<ToCaller>,
    pub(super) outbound: Outgoing,
    pub(super) me: PeerIdentity,
    pub(super) peer: PeerIdentity,
    /// How long the handshake took.
    pub(super) round_trip: Duration,
}

/// Why there is no connection.
pub(super) struct Failure {
    pub(super) error: Box<Error>,
    /// Nothing answered, so another route might work.
    pub(super) is_cut: bool,
}

impl Failure {
    pub(super) fn cut(error: Error) -> Self {
        Failure { error: error.into(), is_cut: true }
    }

    fn refused(error: Error) -> Self {
        Failure { error: error.into(), is_cut: false }
    }
}

/// Connects to `target`. Each step has the connect timeout plus `allowance`, so that a long round trip fits in each.
pub(super) async fn dial(
    context: &Context,
    target: &Target,
    relay: Option<NodeId>,
    allowance: Duration,
) -> Result<Greeted, Failure> {
    let factor = if context.network.acceptor().has_tls() { TLS_TIMEOUT_FACTOR } else { 1 };
    let within = context.config.connect_timeout * factor + allowance;
    let (Some(relay), Target::Node(node)) = (relay, target) else { return direct(context, target, within).await };
    let tunnel = async {
        let first_hop = direct(context, &Target::Node(relay), within).await?;
        in_time(target, within * 2, relay::open(first_hop, *node)).await
    };
    let io = tunnel.await.map_err(|Failure { error, .. }| {
        Failure::cut(target.error(Code::PeerUnreachable, &format!("peer {relay} does not relay: {}", error.what)))
    })?;
    let greeted = in_time(target, within, greet(context, io)).await?;
    is_target(target, greeted, &format!("behind peer {relay}"))
}

async fn direct(context: &Context, target: &Target, within: Duration) -> Result<Greeted, Failure> {
    let address = address_of(context, target).map_err(Failure::refused)?;
    let greeted = async {
        let io = in_time(target, within, connect(context, &address)).await?;
        in_time(target, within, greet(context, io)).await
    };
    let greeted = greeted.await.map_err(|Failure { error, is_cut }| Failure {
        error: if error.place.is_empty() { error.at(&*address).into() } else { error },
        is_cut,
    })?;
    is_target(target, greeted, &format!("at {address}"))
}

pub(super) fn address_of(context: &Context, target: &Target) -> Result<Arc<str>, Error> {
    match target {
        Target::Address(address) => Ok(address.clone()),
        Target::Node(node) => (context.addresses.address_of(*node).map(Arc::from))
            .ok_or_else(|| target.error(Code::PeerUnreachable, "the peer's address is unknown")),
    }
}

pub(super) async fn connect(context: &Context, address: &str) -> Result<GatedIo, Failure> {
    context.network.connect(address).await.map(GatedIo::new).map_err(|error| Failure {
        is_cut: TlsError::within(&error).is_none(),
        error: Error::new(Code::PeerUnreachable, format!("no connection: {error}")).into(),
    })
}

pub(super) async fn in_time<T>(
    target: &Target,
    within: Duration,
    step: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let late = |_| Err(Failure::cut(target.error(Code::PeerUnreachable, "connection and handshake timed out")));
    clock::timeout(within, step).await.unwrap_or_else(late)
}

async fn greet(context: &Context, io: GatedIo) -> Result<Greeted, Failure> {
    let (me, began) = ((context.me)(), Instant::now());
    let unreachable = |what: String| Error::new(Code::PeerUnreachable, what);
    let (mut inbound, mut outbound) = halves::<ToCaller>(io, OPENING);
    let greeting = ToCallee { content: Some(to_callee::Content::Greeting(me.greeting())) };
    let sent = outbound.send(&greeting).await;
    sent.map_err(|error| Failure::cut(unreachable(format!("could not send the handshake: {error}"))))?;
    let first = inbound.read().await;
    if let Some(failure) = first.as_ref().and_then(|first| TlsError::within(first.as_ref().err()?)) {
        return Err(Failure::refused(unreachable(failure.what.clone())));
    }
    let peer = match first.and_then(io::Result::ok).map(|first| first.content) {
        Some(Some(to_caller::Content::Greeting(greeting))) => me.accept(&greeting),
        Some(Some(to_caller::Content::Refused(error))) => Err(decode_error(&error)),
        Some(_) => Err(Error::new(Code::ProtocolMismatch, "the peer sent no handshake")),
        None => return Err(Failure::cut(unreachable("the connection closed during the handshake".to_owned()))),
    };
    Ok(Greeted { inbound, outbound, me, peer: peer.map_err(Failure::refused)?, round_trip: began.elapsed() })
}

fn is_target(target: &Target, greeted: Greeted, place: &str) -> Result<Greeted, Failure> {
    match target {
        Target::Node(node) if *node != greeted.peer.node => {
            let what = format!("peer {} answers {place}", greeted.peer.node);
            Err(Failure::refused(target.error(Code::PeerUnreachable, &what)))
        }
        _ => Ok(greeted),
    }
}
