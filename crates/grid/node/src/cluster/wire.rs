//! The non-Raft messages between nodes: frame kinds and their payloads. Each payload is a version byte followed by
//! MessagePack with field names.

use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{GroupId, HybridTime, NodeId, ReplicaId, Request};
use keystead_meta::BootstrapRecord;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The frame kinds; 1 to 15 are reserved for Raft.
pub mod kind {
    /// A request for the leader of a group.
    pub const FORWARD: u8 = 32;
    /// A read-only [`FORWARD`]. It has its own kind so that the transport counts such reads.
    pub const FORWARD_READ: u8 = 38;
    /// Requests a node's identity and bootstrap settings.
    pub const HELLO: u8 = 33;
    /// The bootstrap record, to be persisted and acknowledged.
    pub const RECORD: u8 = 34;
    /// A node's request to become a member.
    pub const JOIN: u8 = 35;
    /// Requests the status of a node and its replicas.
    pub const STATUS: u8 = 36;
    /// Requests a peer's health report for `doctor`.
    pub const DOCTOR: u8 = 56;
    /// Requests a peer's counters for the console.
    pub const STATS: u8 = 57;
    /// Requests the state of a peer's workers, with the output of the named app.
    pub const WORKERS: u8 = 58;
    /// A long poll for the changes after the given positions.
    pub const WATCH: u8 = 44;
    /// The id of a cancelled task.
    pub const CANCEL: u8 = 48;
    /// A scatter's step, for partitions that the receiver leads.
    pub const MAP: u8 = 49;
    /// Requests that the given replicas park. See [`super::ParkRequest`].
    pub const PARK: u8 = 60;
    /// Probes whether the given replicas still lead. See [`super::LeaderProbe`].
    pub const LEADER_PROBE: u8 = 61;
    /// Requests an inventory of the receiver's replicas, for forced recovery.
    pub const INVENTORY: u8 = 70;
    /// Requests a promise to keep the receiver's meta group replica stopped, because the sender force-recovers the
    /// group.
    pub const PROMISE: u8 = 71;
    /// Requests that the receiver runs the forced recovery, because it has the most advanced meta group replica.
    pub const RECOVER: u8 = 72;
    /// Which incarnations and log positions have you seen of me?
    pub const WITNESS: u8 = 74;
    /// Is this origin of a watch token part of your history?
    pub const ORIGIN: u8 = 75;
    /// The first user is about to be created.
    pub const EXPECT_USERS: u8 = 76;
    /// Records, acknowledgements and watermarks of a pipeline.
    pub const PIPELINE_FRAME: u8 = 80;
    /// A client's requests to the leaders of a pipeline's partitions.
    pub const PIPELINE_QUERY: u8 = 81;
    /// A call of a stateless SQL function, for a peer without data.
    pub const FUNCTION: u8 = 82;
    /// Messages, scripts, addresses and waits of Redis clients.
    pub const REDIS: u8 = 110;
}

/// A forwarded request. Requests are forwarded at most once.
#[derive(Debug, Serialize, Deserialize)]
pub struct Forward {
    /// The request.
    pub request: Request,
    /// Number of peers that it has passed through, including the sender.
    pub hops: u32,
    /// The sender's span, in the W3C form.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub traceparent: Option<String>,
}

/// A node's bootstrap settings and state.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Hello {
    /// The node.
    pub node: NodeId,
    /// Its name.
    pub name: String,
    /// Its advertised address.
    pub address: String,
    /// Its zone.
    pub zone: Option<String>,
    /// Its weight.
    pub weight: u32,
    /// The bootstrap record of its grid, if all bootstrap peers have acknowledged one.
    pub grid: Option<BootstrapRecord>,
    /// Its part in a bootstrap. Absent once it has a grid.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bootstrap: Option<BootstrapState>,
}

/// The state that a peer without a grid advertises, so that all choose the same founders.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct BootstrapState {
    /// Its seeds as configured, for messages.
    pub configured: Vec<String>,
    /// The node at each distinct seed, if that answers; empty until it has asked them.
    pub seeds: Vec<Option<NodeId>>,
    /// The partition count, if it was given one.
    pub partitions: Option<u32>,
    /// The grid id of the record that it has proposed or acknowledged.
    pub pending: Option<String>,
}

/// A node's request to become a member.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Join {
    /// The node's description, as in [`Hello`].
    pub hello: Hello,
    /// Its current incarnation.
    pub incarnation: u64,
    /// For an existing member: its meta group replica that lost its log and must be replaced.
    pub lost: Option<ReplicaId>,
    /// False for a peer that only serves clients, and never votes.
    pub holds_data: bool,
}

/// The response to a join request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Welcome {
    /// The grid's bootstrap record.
    pub record: BootstrapRecord,
    /// The id of the member's meta group replica.
    pub meta_replica: ReplicaId,
}

/// The status of one group on one node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct GroupReport {
    /// The group.
    pub group: GroupId,
    /// The replica.
    pub replica: ReplicaId,
    /// The leader's node, as known to this replica.
    pub leader: Option<NodeId>,
    /// The term.
    pub term: u64,
    /// The applied index.
    pub applied: u64,
    /// Number of rows in its state.
    pub rows: u64,
    /// Total size of their keys and values, in bytes.
    pub bytes: u64,
    /// Whether it is parked.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub parked: bool,
    /// The recent share of time that its executor was busy, in percent, unless one key causes most of that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub busy_percent: Option<u32>,
}

/// The progress of an outgoing snapshot transfer.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TransferReport {
    /// The group.
    pub group: GroupId,
    /// The receiving replica.
    pub replica: ReplicaId,
    /// Bytes delivered so far.
    pub bytes: u64,
    /// The estimated total, in bytes.
    pub of: u64,
    /// The elapsed time, in milliseconds.
    pub ms: u64,
}

/// The status of a node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct StatusReport {
    /// The groups that it hosts.
    pub groups: Vec<GroupReport>,
    /// The clock of the node's machine.
    pub time: HybridTime,
    /// The health fault that makes it give up its leaderships, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trouble: Option<String>,
    /// Its outgoing snapshot transfers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub transfers: Vec<TransferReport>,
    /// Its snapshot rate limit in bytes per second, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copy_rate: Option<u64>,
    /// Whether its threads queue for a CPU.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_cpu: bool,
    /// The time that its partitions use, in milliseconds, once it has compared its clock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agreed_ms: Option<u64>,
    /// Whether it is too slow to take leaderships for the sake of balance.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_slow: bool,
}

/// A leader's request that another replica parks together with it. The response has one boolean per request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ParkRequest {
    /// The group.
    pub group: GroupId,
    /// The replica that should park.
    pub replica: ReplicaId,
    /// The leader's term.
    pub term: u64,
    /// The leading replica.
    pub leader: ReplicaId,
    /// The index of the last log entry, which is committed.
    pub last: u64,
}

/// A parked replica's probe of a suspected leader. The response has one boolean per probe: whether that replica still
/// leads in that term.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderProbe {
    /// The group.
    pub group: GroupId,
    /// The leading replica.
    pub leader: ReplicaId,
    /// The term in which it leads.
    pub term: u64,
}

const VERSION: u8 = 1;

/// Encodes a payload.
///
/// # Errors
/// `Internal`: a failure to encode plain data is a bug.
pub fn encode<T: Serialize>(payload: &T) -> Result<Bytes> {
    let mut out = vec![VERSION];
    payload
        .serialize(&mut rmp_serde::Serializer::new(&mut out).with_struct_map())
        .map_err(|error| Error::internal(format!("a message cannot be encoded: {error}")))?;
    Ok(out.into())
}

/// Decodes the output of [`encode`].
///
/// # Errors
/// `ProtocolMismatch`.
pub fn decode<T: DeserializeOwned>(payload: &[u8]) -> Result<T> {
    let bad = |what: String| Error::new(Code::ProtocolMismatch, what);
    let body = payload
        .strip_prefix(&[VERSION])
        .ok_or_else(|| bad(format!("unsupported message version {:?}", payload.first())))?;
    keystead_base::types::msgpack::from_slice(body)
        .map_err(|error| bad(format!("a message cannot be decoded: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use keystead_base::types::{AckLevel, Op, ReadLevel, SessionId, SessionStamp};

    #[test]
    fn a_forwarded_request_has_golden_bytes() {
        let request = Request {
            affinity: None,
            op: Op::Get { map: "m".into(), key: Bytes::from_static(b"k") },
            read: ReadLevel::Local,
            ack: AckLevel::MajorityFsync,
            stamp: None,
            deadline_ms: 5,
        };
        let forward = Forward { request: request.clone(), hops: 1, traceparent: None };
        let bytes = encode(&forward).expect("encodes");
        let expected: &[u8] =
            b"\x01\x82\xa7request\x86\xa8affinity\xc0\xa2op\x81\xa3Get\x82\xa3map\xa1m\xa3key\xc4\x01k\
            \xa4read\xa5Local\xa3ack\xadMajorityFsync\xa5stamp\xc0\xabdeadline_ms\x05\xa4hops\x01";
        assert_eq!(&bytes[..], expected);
        assert_eq!(decode::<Forward>(&bytes).expect("decodes").request, request);
        assert_eq!(decode::<Forward>(b"\x02").expect_err("foreign").code, Code::ProtocolMismatch);

        let traced = encode(&Forward { traceparent: Some("00-t".into()), ..forward }).expect("encodes");
        assert_eq!(traced, [b"\x01\x83", &expected[2..], b"\xabtraceparent\xa400-t"].concat());
        assert_eq!(decode::<Forward>(&traced).expect("decodes").traceparent.as_deref(), Some("00-t"));
    }

    #[test]
    fn a_stamp_has_golden_bytes() {
        let stamp = SessionStamp {
            session: SessionId(1),
            number: 9,
            lowest_unanswered: 2,
            previous: Some(7),
            first_sent: HybridTime(5),
            given_up: Vec::new(),
        };
        let plain: &[u8] = b"\xa7session\x01\xa6number\x09\xb1lowest_unanswered\x02\xa8previous\x07\xaafirst_sent\x05";
        assert_eq!(encode(&stamp).expect("encodes"), [b"\x01\x85", plain].concat());
        let naming = SessionStamp { given_up: vec![(3, 4)], ..stamp.clone() };
        let bytes = encode(&naming).expect("encodes");
        assert_eq!(bytes, [b"\x01\x86", plain, b"\xa8given_up\x91\x92\x03\x04"].concat());
        for stamp in [stamp, naming] {
            assert_eq!(decode::<SessionStamp>(&encode(&stamp).expect("encodes")).expect("decodes"), stamp);
        }
    }

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    #[test]
    fn node_messages_have_golden_bytes() {
        let hello = Hello {
            node: NodeId(1),
            name: "n".into(),
            address: "a:1".into(),
            zone: None,
            weight: 2,
            grid: None,
            bootstrap: None,
        };
        let join = Join { hello, incarnation: 3, lost: Some(4), holds_data: true };
        assert_eq!(hex(&encode(&join).expect("encodes")), GOLDEN_JOIN);
        assert_eq!(decode::<Join>(&encode(&join).expect("encodes")).expect("decodes"), join);
        let group = GroupReport {
            busy_percent: None,
            group: GroupId(1),
            replica: 2,
            leader: Some(NodeId(3)),
            term: 4,
            applied: 5,
            rows: 6,
            bytes: 7,
            parked: false,
        };
        let report = StatusReport { groups: vec![group], time: HybridTime(7), ..StatusReport::default() };
        assert_eq!(hex(&encode(&report).expect("encodes")), GOLDEN_STATUS);
        assert_eq!(decode::<StatusReport>(&encode(&report).expect("encodes")).expect("decodes"), report);
        let record = BootstrapRecord {
            grid: keystead_base::types::GridId(1),
            founders: Vec::new(),
            founder_list: Vec::new(),
            partitions: 2,
            replicas: 3,
            created_ms: 4,
        };
        let welcome = Welcome { record, meta_replica: 5 };
        assert_eq!(hex(&encode(&welcome).expect("encodes")), GOLDEN_WELCOME);
    }

    #[test]
    fn parking_messages_have_golden_bytes() {
        let requests = [ParkRequest { group: GroupId(1), replica: 2, term: 3, leader: 4, last: 5 }];
        let bytes = encode(&requests).expect("encodes");
        assert_eq!(&bytes[..], b"\x01\x91\x85\xa5group\x01\xa7replica\x02\xa4term\x03\xa6leader\x04\xa4last\x05");
        assert_eq!(decode::<Vec<ParkRequest>>(&bytes).expect("decodes"), requests);
        let probes = [LeaderProbe { group: GroupId(1), leader: 2, term: 3 }];
        let bytes = encode(&probes).expect("encodes");
        assert_eq!(&bytes[..], b"\x01\x91\x83\xa5group\x01\xa6leader\x02\xa4term\x03");
        assert_eq!(decode::<Vec<LeaderProbe>>(&bytes).expect("decodes"), probes);
        assert_eq!(&encode(&vec![true, false]).expect("encodes")[..], b"\x01\x92\xc3\xc2");
    }

    const GOLDEN_JOIN: &str = "0184a568656c6c6f86a46e6f646501a46e616d65a16ea761646472657373a3613a31a47a6f6e65c0a677656967687402\
        a467726964c0ab696e6361726e6174696f6e03a46c6f737404aa686f6c64735f64617461c3";
    const GOLDEN_STATUS: &str = "0182a667726f7570739187a567726f757001a77265706c69636102a66c656164657203a47465726d04\
        a76170706c69656405a4726f777306a5627974657307a474696d6507";
    const GOLDEN_WELCOME: &str = "0182a67265636f726486a467726964d92030303030303030303030303030303030303030303030303030303030\
        30303031a8666f756e6465727390ac666f756e6465725f6c69737490aa706172746974696f6e7302a87265706c\
        6963617303aa637265617465645f6d7304ac6d6574615f7265706c69636105";
}
