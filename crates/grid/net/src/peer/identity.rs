//! Peer identities and handshake validation.

use bytes::Bytes;
use grid_proto::keystead::peer::v1::Greeting;
use keystead_base::PROTOCOL_VERSION;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{GridId, Incarnation, NodeId};
use std::sync::Arc;

/// A peer's identity, as sent in the handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerIdentity {
    /// Its grid; `None` before it has bootstrapped or joined one.
    pub grid: Option<GridId>,
    /// Its node id.
    pub node: NodeId,
    /// Its current incarnation.
    pub incarnation: Incarnation,
    /// Its display name.
    pub name: Arc<str>,
}

impl PeerIdentity {
    pub(super) fn greeting(&self) -> Greeting {
        Greeting {
            grid: self.grid.map_or_else(Bytes::new, |grid| Bytes::copy_from_slice(&grid.0.to_be_bytes())),
            node: self.node.0,
            incarnation: self.incarnation.0,
            name: self.name.to_string(),
            protocol_min: PROTOCOL_VERSION,
            protocol_max: PROTOCOL_VERSION,
        }
    }

    /// Parses a handshake, and rejects a peer of another protocol version or another grid.
    pub(super) fn accept(&self, greeting: &Greeting) -> Result<PeerIdentity> {
        let peer = PeerIdentity::of(greeting)?;
        if !(greeting.protocol_min..=greeting.protocol_max).contains(&PROTOCOL_VERSION) {
            let what = format!(
                "peer {} speaks protocol version {}, and peer {} version {PROTOCOL_VERSION}",
                peer.name, greeting.protocol_max, self.name
            );
            let remedy = "run the same release on all peers: stop the older peer, upgrade it and start it again";
            return Err(Error::new(Code::ProtocolMismatch, what).remedy(remedy));
        }
        self.same_grid(&peer)?;
        Ok(peer)
    }

    /// The sender of a handshake.
    pub(super) fn of(greeting: &Greeting) -> Result<PeerIdentity> {
        let them = || format!("peer {} ({})", greeting.name, NodeId(greeting.node));
        let grid = match greeting.grid.len() {
            0 => None,
            _ => match <[u8; 16]>::try_from(greeting.grid.as_ref()) {
                Ok(bytes) => Some(GridId(u128::from_be_bytes(bytes))),
                Err(_) => return Err(Error::new(Code::ProtocolMismatch, "a grid id of the wrong length").at(them())),
            },
        };
        Ok(PeerIdentity {
            grid,
            node: NodeId(greeting.node),
            incarnation: Incarnation(greeting.incarnation),
            name: greeting.name.as_str().into(),
        })
    }

    /// Rejects a peer of another grid. A peer without a grid is admitted, and the handler decides.
    pub(super) fn same_grid(&self, peer: &PeerIdentity) -> Result<()> {
        match (self.grid, peer.grid) {
            (Some(ours), Some(theirs)) if ours != theirs => {
                let what = format!("grid {theirs} does not match grid {ours}");
                Err(Error::new(Code::ForeignGrid, what).at(format!("peer {} ({})", peer.name, peer.node)))
            }
            _ => Ok(()),
        }
    }
}
