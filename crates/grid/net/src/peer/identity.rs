//! Peer identities and handshake validation.

use bytes::Bytes;
use grid_proto::keystead::peer::v1::Greeting;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{GridId, Incarnation, NodeId};
use std::sync::Arc;

/// The oldest protocol that this version speaks.
pub const PROTOCOL_MIN: u32 = 1;
/// The newest protocol that this version speaks. Protocol 2 adds the frames of pipelines, and 3 the restores
/// that convert state.
pub const PROTOCOL_MAX: u32 = 3;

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
            protocol_min: PROTOCOL_MIN,
            protocol_max: PROTOCOL_MAX,
        }
    }

    /// Parses a handshake and rejects an incompatible peer.
    pub(super) fn accept(&self, greeting: &Greeting) -> Result<PeerIdentity> {
        let them = format!("peer {} ({})", greeting.name, NodeId(greeting.node));
        if greeting.protocol_min > PROTOCOL_MAX || greeting.protocol_max < PROTOCOL_MIN {
            let range = (greeting.protocol_min, greeting.protocol_max);
            let what = format!("they speak protocols {range:?}, we speak {:?}", (PROTOCOL_MIN, PROTOCOL_MAX));
            return Err(Error::new(Code::ProtocolMismatch, what).at(them));
        }
        let grid = match greeting.grid.len() {
            0 => None,
            _ => match <[u8; 16]>::try_from(greeting.grid.as_ref()) {
                Ok(bytes) => Some(GridId(u128::from_be_bytes(bytes))),
                Err(_) => return Err(Error::new(Code::ProtocolMismatch, "a grid id of the wrong length").at(them)),
            },
        };
        let peer = PeerIdentity {
            grid,
            node: NodeId(greeting.node),
            incarnation: Incarnation(greeting.incarnation),
            name: greeting.name.as_str().into(),
        };
        self.same_grid(&peer)?;
        Ok(peer)
    }

    /// As [`PeerIdentity::accept`], and refuses a peer that is older than the grid's active version.
    pub(super) fn accept_from(&self, greeting: &Greeting, oldest: u32) -> Result<PeerIdentity> {
        let peer = self.accept(greeting)?;
        if greeting.protocol_max < oldest {
            let what = format!("the grid uses format version {oldest}; this peer supports {}", greeting.protocol_max);
            return Err(Error::new(Code::ProtocolMismatch, what).at(format!("peer {} ({})", peer.name, peer.node)));
        }
        Ok(peer)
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
