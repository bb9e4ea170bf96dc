//! Handles requests from other peers: Raft messages, forwarded requests, bootstrap and joins.

use crate::admin::doctor::Doctor;
use crate::admin::status::Status;
use crate::cluster::bootstrap::Bootstrap;
use crate::cluster::wire;
use crate::cluster::wire::{Forward, Join, Welcome, kind};
use crate::control::meta_store::MetaStore;
use crate::control::recovery::Recover;
use crate::leadership::parking::Parking;
use crate::replicas::hosting::Hosting;
use crate::replicas::rollback;
use crate::routing::router::{Router, removal_as_shutdown};
use crate::routing::spans;
use crate::tasks::scatter_step::Mapper;
use crate::watch::Watching;
use bytes::Bytes;
use keystead_base::clock;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{GroupId, Incarnation};
use keystead_meta::{self as meta, BootstrapRecord, MemberRow};
use keystead_net::peer::{IncomingFrame, PeerHandler, PeerIdentity, RELAY};
use keystead_raft::{answer_questions, network};
use keystead_runtime::Runtime;
use std::sync::Arc;
use std::time::Duration;
use tracing::Instrument;

/// How long a join request waits for the new member's meta group replica id.
const JOIN_TIMEOUT: Duration = Duration::from_secs(8);

/// Handles requests from other peers.
pub struct PeerCalls {
    /// Bootstrap and joins.
    pub bootstrap: Arc<Bootstrap>,
    /// The node's replicas.
    pub hosting: Arc<Hosting>,
    /// Forwarded requests.
    pub router: Arc<Router>,
    /// The cluster metadata.
    pub meta_store: Arc<MetaStore>,
    /// Serves the watches of other peers.
    pub watching: Arc<Watching>,
    /// Status reports.
    pub status: Arc<Status>,
    /// Runs scatter steps.
    pub mapper: Arc<Mapper>,
    /// Detailed health reports.
    pub doctor: Arc<Doctor>,
    /// Parks and wakes replicas.
    pub parking: Arc<Parking>,
    /// Forced recovery after a loss of quorum.
    pub recover: Arc<Recover>,
    /// Pipeline frames and queries.
    pub pipelines: Arc<Runtime>,
    /// Counters for the console.
    pub(crate) stats: Arc<crate::admin::stats::Stats>,
    /// Calls of workers' functions.
    pub(crate) functions: Arc<crate::tasks::functions::FunctionCalls>,
    /// Requests for Redis clients.
    pub(crate) redis: Arc<crate::redis::Peers>,
    /// Learns that the first user is coming.
    pub(crate) access: Arc<crate::access::Access>,
}

#[async_trait::async_trait]
impl PeerHandler for PeerCalls {
    async fn handle(&self, from: &PeerIdentity, frame: IncomingFrame) -> Result<Bytes> {
        self.refuse_removed(from)?;
        let answer = self.answer(from, frame).await;
        // The caller would take `MemberRemoved` to mean its own removal. If the error came from a third peer, it is
        // about this peer, so report that this peer is shutting down.
        answer.map_err(|error| match self.refuse_removed(from) {
            Err(removed) if error.code == Code::MemberRemoved => removed,
            _ => removal_as_shutdown(error),
        })
    }
}

impl PeerCalls {
    async fn answer(&self, from: &PeerIdentity, frame: IncomingFrame) -> Result<Bytes> {
        if from.grid.is_none() && ![kind::HELLO, kind::RECORD, kind::JOIN].contains(&frame.kind) {
            return Err(Error::new(Code::ForeignGrid, "a peer without a grid may only bootstrap or join one"));
        }
        if frame.kind <= network::kind::LAST {
            self.refuse_superseded(from)?;
            self.hosting.parts.gate.pass(from.node).await?;
        }
        match frame.kind {
            network::kind::CONFIRM | network::kind::HEAR => answer_questions(frame.payload, |group, replica| {
                let hosted = self.hosting.get(group).filter(|hosted| hosted.group.replica() == replica)?;
                let counts = frame.kind == network::kind::CONFIRM || !hosted.group.has_stopped();
                hosted.group.saved_vote().filter(|_| counts)
            }),
            raft if raft <= network::kind::LAST => {
                let hosted = self.hosting.get(frame.group).ok_or_else(|| {
                    Error::new(Code::NotReady, "this peer holds no replica of the group").at(frame.group.to_string())
                })?;
                if raft == network::kind::PRE_VOTE && self.parking.trusts_leader(frame.group) {
                    // A parked replica holds no lease and would grant the pre-vote even though the leader is alive.
                    match hosted.leadership().is_me {
                        true => drop(hosted.group.wake()),
                        false => self.hosting.suspect(frame.group),
                    }
                    return Err(Error::new(Code::NotReady, "the group is parked; its leader is probed first"));
                }
                let receptions = &self.hosting.parts.receptions;
                let answer = hosted.group.receive(from.node, receptions, frame.kind, frame.payload).await;
                // Wake the replica only now: with its timers running but its lease not yet renewed by the leader's
                // message, it would campaign immediately.
                hosted.group.heard(raft);
                answer
            }
            // Boxed because this future is large and would otherwise be allocated and copied for every Raft message.
            _ => Box::pin(self.answer_for_node(from, frame)).await,
        }
    }

    /// Handles all messages other than Raft's.
    async fn answer_for_node(&self, from: &PeerIdentity, frame: IncomingFrame) -> Result<Bytes> {
        match frame.kind {
            RELAY => Ok(Bytes::new()),
            // Otherwise peers that list it as a seed could choose it as a founder.
            kind::HELLO
                if self.bootstrap.directory.is_without_data() && self.bootstrap.directory.record().is_none() =>
            {
                Err(Error::new(Code::NotReady, "it holds no data and cannot create a grid; list other peers as seeds"))
            }
            kind::HELLO => wire::encode(&self.bootstrap.hello()),
            kind::RECORD => {
                self.bootstrap.acknowledge(BootstrapRecord::decode(&frame.payload)?).await?;
                Ok(Bytes::new())
            }
            kind::JOIN => wire::encode(&self.admit(wire::decode(&frame.payload)?).await?),
            kind::FORWARD | kind::FORWARD_READ => {
                let forward: Forward = wire::decode(&frame.payload)?;
                let span = keystead_telemetry::spans::forwarded("forwarded", forward.traceparent.as_deref());
                let executed = self.router.execute_forwarded(frame.group, forward);
                wire::encode(&spans::finish(&span, executed.instrument(span.clone()).await)?)
            }
            kind::WATCH => wire::encode(&self.watching.pulls().pull(wire::decode(&frame.payload)?).await?),
            kind::PARK => wire::encode(&self.parking.park_request(from, &wire::decode::<Vec<_>>(&frame.payload)?)),
            kind::LEADER_PROBE => wire::encode(&self.parking.answer(&wire::decode::<Vec<_>>(&frame.payload)?)),
            kind::STATUS => wire::encode(&self.status.own_report(frame.payload.is_empty())),
            kind::DOCTOR => wire::encode(&self.doctor.report().await),
            kind::WORKERS => wire::encode(&self.doctor.local_workers(&wire::decode::<String>(&frame.payload)?)),
            kind::STATS => wire::encode(&self.stats.report()),
            kind::MAP => wire::encode(&self.mapper.map(wire::decode(&frame.payload)?).await),
            kind::INVENTORY => wire::encode(&self.recover.inventory().await?),
            kind::WITNESS => wire::encode(&rollback::inventory(&self.hosting, from.node).await?),
            kind::ORIGIN => wire::encode(&self.watching.is_own_history(wire::decode(&frame.payload)?)),
            kind::PROMISE => self.recover.promise(wire::decode(&frame.payload)?).await.map(|()| Bytes::new()),
            kind::RECOVER => self.recover.recover(true).await.map(|_| Bytes::new()),
            kind::PIPELINE_FRAME => self.pipelines.receive_frame(from.node, &frame.payload).map(|()| Bytes::new()),
            kind::PIPELINE_QUERY => self.pipelines.answer_query(&frame.payload).await,
            kind::FUNCTION => self.functions.answer(frame.payload).await,
            kind::EXPECT_USERS => self.access.expect_users().await.map(|()| Bytes::new()),
            kind::REDIS => self.redis.answer(&frame.payload).await,
            kind::CANCEL => {
                self.hosting.cancelled.insert(wire::decode(&frame.payload)?);
                Ok(Bytes::new())
            }
            other => Err(Error::new(Code::ProtocolMismatch, format!("unknown message kind {other}"))),
        }
    }

    /// Rejects every request from a node that was removed, with an error that says so.
    fn refuse_removed(&self, from: &PeerIdentity) -> Result<()> {
        let directory = self.meta_store.directory();
        if from.grid.is_some() && directory.is_excluded(from.node) {
            return Err(Error::new(Code::NotReady, "the grid is being force-recovered without this peer"));
        }
        let view = directory.view();
        match view.removed.get(&from.node) {
            None => Ok(()),
            Some(removed) => {
                let what = format!("node {} ({}) was removed from the grid", from.node, removed.row.name);
                Err(Error::new(Code::MemberRemoved, what))
            }
        }
    }

    /// A process whose identity a later start has taken over has no say in any group.
    fn refuse_superseded(&self, from: &PeerIdentity) -> Result<()> {
        match self.meta_store.directory().view().member(from.node) {
            Some(row) if row.incarnation > from.incarnation => {
                Err(Error::new(Code::NotReady, format!("the grid knows a later start of peer {}", row.name)))
            }
            _ => Ok(()),
        }
    }

    /// Admits a node: writes its member row and waits for the id of its meta group replica.
    async fn admit(&self, join: Join) -> Result<Welcome> {
        let directory = self.meta_store.directory();
        let record = directory.record().ok_or_else(|| Error::new(Code::NotReady, "this peer has no grid yet"))?;
        let hello = join.hello;
        let node = hello.node;
        let row = MemberRow {
            node,
            name: hello.name,
            address: hello.address,
            zone: hello.zone,
            weight: hello.weight,
            incarnation: Incarnation(join.incarnation),
            since: self.router.time().ms(),
            intent: Default::default(),
            tasks: Vec::new(),
            extra: if join.holds_data { Default::default() } else { meta::no_data::mark() },
        };
        self.access.before_announcement(self.meta_store.change(|view| Ok(((), meta::joined(view, &row)?)))).await?;
        if let Some(lost) = join.lost {
            self.meta_store
                .change(|view| {
                    let replacement = meta::replacement(view, GroupId::META, lost)?;
                    Ok(((), replacement.map(|replacement| replacement.changes).unwrap_or_default()))
                })
                .await?;
        }
        let mut view = directory.watch_view();
        let placed = |view: &meta::MetaView| {
            let held = view.held_by(node).find(|(group, _)| *group == GroupId::META);
            held.map(|(_, replica)| replica).filter(|replica| Some(*replica) != join.lost)
        };
        let found = clock::timeout(JOIN_TIMEOUT, view.wait_for(|view| placed(view).is_some())).await;
        let meta_replica = match found {
            Ok(Ok(view)) => placed(&view),
            _ => None,
        };
        let meta_replica = meta_replica.ok_or_else(|| {
            Error::new(Code::NotReady, "timed out waiting for the meta group to assign a replica id to the new member")
        })?;
        // A join during a forced recovery may have received an id in the old group, which is no longer valid.
        if directory.identity().founds_anew.is_some() || placed(&directory.view()) != Some(meta_replica) {
            return Err(Error::new(Code::NotReady, "the meta group is being force-recovered"));
        }
        Ok(Welcome { record, meta_replica })
    }
}
