//! This node's identity, its view of the other peers, bootstrap, and the messages between peers.

pub(crate) mod bootstrap;
pub(crate) mod directory;
pub(crate) mod identity;
pub(crate) mod ports;
#[cfg(test)]
pub(crate) mod testing;
pub(crate) mod wire;
