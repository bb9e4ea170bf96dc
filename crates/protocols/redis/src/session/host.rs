//! What a session needs from the peer that serves its connection.

use super::{Denied, Role};
use crate::hub::{Found, Hub, Query};
use crate::unit::{Answer, Unit};
use bytes::Bytes;

const UNSUPPORTED: &str = "ERR this server does not support that";

/// A peer that serves the Redis protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Its node id.
    pub id: u64,
    /// The host of its Redis listener.
    pub host: String,
    /// The port of that listener.
    pub port: u16,
}

/// Which peer serves which slots.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topology {
    /// The live peers with a listener; the first is this one.
    pub peers: Vec<Peer>,
    /// The first slot, last slot and peer index of each range, in order and without gaps.
    pub ranges: Vec<(u16, u16, usize)>,
    /// The version of the placement.
    pub epoch: u64,
}

/// Where a scan resumes: in a slot, and there after a key.
pub type Position = (u16, Option<Bytes>);

/// A page of keys in the order of slot and key, with the names of their types.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyPage {
    /// The keys.
    pub keys: Vec<(Bytes, &'static str)>,
    /// Where the next page begins; `None` after the last slot.
    pub next: Option<Position>,
}

/// The peer behind one connection. An error is the text for the client.
pub trait Host: Send {
    /// The state that the peer's connections share.
    fn hub(&self) -> &Hub;

    /// The time in Unix milliseconds.
    fn now_ms(&self) -> u64;

    /// A random number.
    fn random(&self) -> u64;

    /// The value of a `CONFIG GET` parameter or an `INFO` field that depends on the peer.
    fn fact(&self, name: &str) -> u64;

    /// Fails, and records the refusal, unless the connection's user has the role now.
    fn check(&self, role: Role) -> Result<(), Denied>;

    /// As [`Host::check`], without the record.
    fn allows(&self, role: Role) -> bool;

    /// Whether the connection must log in before it can do anything.
    fn needs_login(&self) -> bool;

    /// The user that has logged in.
    fn user(&self) -> Option<&str>;

    /// Logs in with a password or a token.
    fn log_in(&mut self, user: &str, secret: &str) -> impl Future<Output = Result<(), Denied>> + Send;

    /// Forgets the login.
    fn log_out(&mut self);

    /// Records an administrative command that has run.
    fn audit(&self, command: &str);

    /// Runs units and returns an answer for each. Those of one slot keep their order, as does one that [`Unit::follows`].
    fn execute(&mut self, units: Vec<Unit>) -> impl Future<Output = Vec<Answer>> + Send;

    /// Runs units of any slots, all in order.
    fn execute_in_order(&mut self, units: Vec<Unit>) -> impl Future<Output = Vec<Answer>> + Send {
        self.execute(units)
    }

    /// As [`Host::wait`], for keys of several slots, each with a revision of its own.
    fn wait_for_any(
        &mut self,
        _keys: &[(Bytes, u64)],
        _deadline_ms: Option<u64>,
        _queues: bool,
        _role: Role,
    ) -> impl Future<Output = bool> + Send {
        async { false }
    }

    /// Whether the last wait ended only for messages, and it is another connection's turn to try its command.
    fn is_behind_others(&self) -> bool {
        false
    }

    /// Selects the wait queue of this consumer group or key type, until [`Host::stop_waiting`].
    fn wait_in_group(&mut self, _group: &Bytes) {}

    /// Makes the later calls use a database.
    fn select(&mut self, database: u8) -> impl Future<Output = Result<(), String>> + Send {
        async move { if database == 0 { Ok(()) } else { Err(UNSUPPORTED.to_owned()) } }
    }

    /// The number of keys in each database that has been used. Without `waits`, it fails soon if a partition is slow.
    fn sizes(&mut self, _waits: bool) -> impl Future<Output = Result<Vec<(u8, u64)>, String>> + Send {
        async { Ok(vec![(0, self.size().await?)]) }
    }

    /// Deletes the keys of all databases.
    fn clear_all(&mut self) -> impl Future<Output = Result<(), String>> + Send {
        self.clear()
    }

    /// A value that the grid keeps for all peers, and its revision.
    fn setting(&mut self, _name: &str) -> impl Future<Output = Result<Option<(Bytes, u64)>, String>> + Send {
        async { Ok(None) }
    }

    /// Writes such a value if it still has the revision (0: it does not exist), and returns whether it had.
    fn replace_setting(
        &mut self,
        _name: &str,
        _value: Bytes,
        _revision: u64,
    ) -> impl Future<Output = Result<bool, String>> + Send {
        async { Err(UNSUPPORTED.to_owned()) }
    }

    /// Stores the classes of keyspace notifications, and gives them to the hubs of all peers.
    fn set_notifications(&mut self, classes: &str) -> impl Future<Output = Result<(), String>> + Send {
        self.hub().set_notifications(classes.as_bytes());
        async { Ok(()) }
    }

    /// Returns once the hub is told of every later change, for as long as it [needs](Hub::needs_changes) them.
    fn follow_changes(&mut self) -> impl Future<Output = Result<(), String>> + Send {
        async { Err(UNSUPPORTED.to_owned()) }
    }

    /// Gives channels and messages to the hubs of the other live peers.
    fn publish_elsewhere(&mut self, _messages: &[(Bytes, Bytes)]) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// Sends the replies so far and empties `out`. Returns false if the connection is closed.
    fn send(&mut self, out: &mut Vec<u8>) -> impl Future<Output = bool> + Send;

    /// Appends the messages that have arrived for this connection.
    fn take_messages(&mut self, out: &mut Vec<u8>);

    /// Waits until one of the keys may have been written after `revision`, or `role` is revoked. With `queues`, the
    /// connections that wait for the same keys take turns. Returns false at the deadline, or when the connection is
    /// closed. It may return true early, and should when a message arrives. A writer that does not queue reads for a
    /// consumer group, and is also woken when a key is deleted.
    fn wait(
        &mut self,
        keys: &[Bytes],
        revision: u64,
        deadline_ms: Option<u64>,
        queues: bool,
        role: Role,
    ) -> impl Future<Output = bool> + Send;

    /// Gives up the turn that [`Host::wait`] took.
    fn stop_waiting(&mut self);

    /// Reads about `count` keys.
    fn scan(&mut self, from: Position, count: usize) -> impl Future<Output = Result<KeyPage, String>> + Send;

    /// Counts all keys.
    fn size(&mut self) -> impl Future<Output = Result<u64, String>> + Send;

    /// Deletes all keys.
    fn clear(&mut self) -> impl Future<Output = Result<(), String>> + Send;

    /// Queries the hubs of the other live peers. Those that do not answer in time are left out.
    fn ask_peers(&mut self, query: &Query) -> impl Future<Output = Found> + Send;

    /// The current placement.
    fn topology(&mut self) -> impl Future<Output = Result<Topology, String>> + Send;

    /// The Redis address of a slot's leader, if that is another live peer with a listener.
    fn leader_elsewhere(&self, slot: u16) -> Option<String>;
}
