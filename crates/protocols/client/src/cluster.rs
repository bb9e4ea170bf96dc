//! Cluster queries and administration, served by any reachable peer.

use super::Client;
use super::peers::{CALL_TIMEOUT, GridChannel};
use super::retry::{Failure, Order, Policy, Timeout};
use bytes::Bytes;
use grid_proto::keystead::v1;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{HybridTime, KeyCodec, MapDescriptor, MapSpec, NodeId, ValueCodec};
use keystead_meta::{Preview, WhatIf};
use keystead_wire as wire;
use keystead_wire::report::{
    Checkup, Explanation, MemberInfo, PartitionInfo, Partitioning, PauseInfo, PlacementTable, RebalanceInfo,
};
use std::time::Duration;
use v1::cluster_client::ClusterClient;

/// How often a call checks whether the driver has learnt the partitions.
const PARTITIONS_POLL_INTERVAL: Duration = Duration::from_millis(10);

impl Client {
    /// Tries the known peers in turn, retrying as the error codes advise, until one responds or the deadline passes.
    pub(super) async fn ask<T, F>(&self, call: impl Fn(ClusterClient<GridChannel>) -> F + Sync) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>> + Send,
    {
        let (peers, call) = (&*self.shared.peers, &call);
        let answered = peers.call(self.any_peer(), move |turn| async move {
            Failure::of_reply(call(peers.cluster(&turn.peer).await.map_err(Failure::unsent)?).await)
        });
        Ok(answered.await?.1)
    }

    fn any_peer(&self) -> Policy<'static> {
        let deadline = Instant::now() + self.shared.config.deadline;
        Policy {
            // A reported loss of quorum is more informative than a later peer's error.
            keeps: |earlier, _| earlier.code == Code::NoMajority,
            ..Policy::read(deadline, Order::Rounds, Timeout::Share { at_most: CALL_TIMEOUT })
        }
    }

    /// The number of partitions, and the splits and merges in progress.
    ///
    /// # Errors
    /// When no peer answers.
    pub async fn partitioning(&self) -> Result<Partitioning> {
        self.ask_partitioning(None).await
    }

    /// Pins the number of partitions to a multiple or a divisor of the present one. It returns at once, and the grid
    /// splits or merges while it serves.
    ///
    /// # Errors
    /// `InvalidRequest` or `ConditionFailed` for a count that cannot be reached.
    pub async fn set_partitions(&self, count: u32) -> Result<Partitioning> {
        self.ask_partitioning(Some(v1::SetPartitioningRequest { count: Some(count) })).await
    }

    /// Lets the grid choose the number of partitions for its peers and its data.
    ///
    /// # Errors
    /// When no peer answers.
    pub async fn set_automatic_partitions(&self) -> Result<Partitioning> {
        self.ask_partitioning(Some(v1::SetPartitioningRequest { count: None })).await
    }

    async fn ask_partitioning(&self, set: Option<v1::SetPartitioningRequest>) -> Result<Partitioning> {
        let peers = &*self.shared.peers;
        let answered = peers.call(self.any_peer(), move |turn| async move {
            let mut stub = peers.partitioning(&turn.peer).await.map_err(Failure::unsent)?;
            let reply = match set {
                Some(request) => stub.set(request).await,
                None => stub.show(v1::ShowPartitioningRequest {}).await,
            };
            Failure::of_reply(reply)
        });
        Ok(wire::partitioning_from_wire(answered.await?.1))
    }

    /// Lists all members, sorted by name.
    ///
    /// # Errors
    /// The grid's error, or `PeerUnreachable`.
    pub async fn members(&self) -> Result<Vec<MemberInfo>> {
        let reply = self.ask(|mut client| async move { client.members(v1::MembersRequest {}).await }).await?;
        reply.members.into_iter().map(wire::member_from_wire).collect()
    }

    /// Splits the members into those that may hold partitions, and those that were started with `--no-data`.
    ///
    /// # Errors
    /// As [`Client::members`].
    #[doc(hidden)]
    pub async fn members_by_data(&self) -> Result<(Vec<MemberInfo>, Vec<MemberInfo>)> {
        let members = self.members().await?;
        if members.iter().all(|member| member.replicas > 0) {
            return Ok((members, Vec::new()));
        }
        let without = self.partitioning().await?.members_without_data;
        Ok(members.into_iter().partition(|member| !without.contains(&member.id)))
    }

    /// Permanently removes a member, given by name or id. If it is alive, its replicas move to other peers first.
    /// Returns its id immediately; poll `members` to see when it has left.
    ///
    /// # Errors
    /// `NoSuchMember`, or another error from the grid.
    pub async fn remove_member(&self, member: &str) -> Result<NodeId> {
        let request = v1::RemoveMemberRequest { member: member.to_owned() };
        let reply = self
            .ask(|mut client| {
                let request = request.clone();
                async move { client.remove_member(request).await }
            })
            .await?;
        wire::node_id(&reply.id)
    }

    /// Moves all replicas off a member, which stays in the grid; `undo` lets it hold replicas again. Returns its id
    /// immediately.
    ///
    /// # Errors
    /// `NoSuchMember`, or another error from the grid.
    pub async fn drain_member(&self, member: &str, undo: bool) -> Result<NodeId> {
        let request = v1::DrainMemberRequest { member: member.to_owned(), undo };
        let reply = self
            .ask(|mut client| {
                let request = request.clone();
                async move { client.drain_member(request).await }
            })
            .await?;
        wire::node_id(&reply.id)
    }

    /// Previews the moves that adding, draining or removing members would cause. Changes nothing.
    ///
    /// # Errors
    /// `NoSuchMember`, `InvalidRequest`, or another error from the grid.
    pub async fn plan_rebalance(&self, what_if: &WhatIf) -> Result<Preview> {
        let request = wire::what_if_to_wire(what_if);
        let reply = self
            .ask(|mut client| {
                let request = request.clone();
                async move { client.plan_rebalance(request).await }
            })
            .await?;
        wire::preview_from_wire(reply)
    }

    /// Returns the moves in progress with their reasons and progress, and who paused them, if anyone.
    ///
    /// # Errors
    /// The grid's error, or `PeerUnreachable`.
    pub async fn rebalance(&self) -> Result<RebalanceInfo> {
        let reply = self.ask(|mut client| async move { client.rebalance(v1::RebalanceRequest {}).await }).await?;
        Ok(wire::rebalance_from_wire(reply))
    }

    /// Pauses replica moves, recording `by` as the operator. Lost replicas are still re-created unless `repairs_too` is
    /// set. Returns the pause now in effect.
    ///
    /// # Errors
    /// `InvalidName`, or another error from the grid.
    pub async fn pause_rebalance(&self, by: &str, repairs_too: bool) -> Result<Option<PauseInfo>> {
        self.set_pause(v1::PauseRebalanceRequest { resume: false, by: by.to_owned(), repairs_too }).await
    }

    /// Resumes replica moves.
    ///
    /// # Errors
    /// The grid's error, or `PeerUnreachable`.
    pub async fn resume_rebalance(&self) -> Result<Option<PauseInfo>> {
        self.set_pause(v1::PauseRebalanceRequest { resume: true, ..Default::default() }).await
    }

    async fn set_pause(&self, request: v1::PauseRebalanceRequest) -> Result<Option<PauseInfo>> {
        let reply = self
            .ask(|mut client| {
                let request = request.clone();
                async move { client.pause_rebalance(request).await }
            })
            .await?;
        Ok(reply.pause.map(wire::pause_from_wire))
    }

    /// Lists all partitions.
    ///
    /// # Errors
    /// The grid's error, or `PeerUnreachable`.
    pub async fn partitions(&self) -> Result<Vec<PartitionInfo>> {
        let reply = self.ask(|mut client| async move { client.partitions(v1::PartitionsRequest {}).await }).await?;
        reply.partitions.into_iter().map(wire::partition_from_wire).collect()
    }

    /// Diagnoses the grid from the contacted peer's point of view, and suggests remedies.
    ///
    /// # Errors
    /// `PeerUnreachable`, or another error that prevents every peer from responding.
    pub async fn doctor(&self) -> Result<Checkup> {
        let reply = self.ask(|mut client| async move { client.doctor(v1::DoctorRequest {}).await }).await?;
        Ok(wire::checkup_from_wire(reply))
    }

    /// Explains where a key is placed and why.
    ///
    /// # Errors
    /// The grid's error, or `PeerUnreachable`.
    pub async fn explain(&self, key: impl AsRef<[u8]>, affinity: Option<Bytes>) -> Result<Explanation> {
        let request = v1::ExplainRequest { key: Bytes::copy_from_slice(key.as_ref()), affinity };
        let reply = self
            .ask(|mut client| {
                let request = request.clone();
                async move { client.explain(request).await }
            })
            .await?;
        wire::explanation_from_wire(reply)
    }

    /// Returns the partition leaders known to the contacted peer.
    ///
    /// # Errors
    /// The grid's error, or `PeerUnreachable`.
    pub async fn placement(&self) -> Result<PlacementTable> {
        let reply = self.ask(|mut client| async move { client.placement(v1::PlacementRequest {}).await }).await?;
        wire::placement_from_wire(reply)
    }

    /// Lists all maps, sorted by name.
    ///
    /// # Errors
    /// The grid's error, or `PeerUnreachable`.
    pub async fn maps(&self) -> Result<Vec<MapDescriptor>> {
        let reply = self.ask(|mut client| async move { client.maps(v1::MapsRequest::default()).await }).await?;
        reply.maps.into_iter().map(wire::map_from_wire).collect()
    }

    /// Creates a map without options, or returns the existing one regardless of its options.
    ///
    /// # Errors
    /// `MapExists` when it exists with other codecs, or another error from the grid.
    pub async fn create_map(
        &self,
        name: &str,
        key_codec: KeyCodec,
        value_codec: ValueCodec,
        schema: u32,
    ) -> Result<MapDescriptor> {
        self.create_map_as(&MapSpec::new(name, key_codec, value_codec).schema(schema)).await
    }

    /// Creates a map from a specification, including options, or returns the existing one.
    ///
    /// # Errors
    /// `MapExists` when it exists with other codecs, schema or options; `InvalidRequest` for invalid options; or
    /// another error from the grid.
    pub async fn create_map_as(&self, spec: &MapSpec) -> Result<MapDescriptor> {
        let request = wire::map_spec_to_wire(spec);
        let reply = self
            .ask(|mut client| {
                let request = request.clone();
                async move { client.create_map(request).await }
            })
            .await?;
        self.wait_for_partitions().await;
        reply.map.map(wire::map_from_wire).unwrap_or_else(|| Err(Error::internal("a reply without the map")))
    }

    /// Waits briefly for the partitions if the client connected before the grid was bootstrapped. Without them, a
    /// multi-entry operation takes one request per slot. It cannot wait itself, since later writes would overtake it.
    async fn wait_for_partitions(&self) {
        let until = Instant::now() + self.shared.config.attempt_timeout.min(self.shared.config.deadline);
        while self.boundaries().is_empty() && Instant::now() < until {
            clock::sleep(PARTITIONS_POLL_INTERVAL).await;
        }
    }

    /// Returns the grid's time at a peer.
    ///
    /// # Errors
    /// The grid's error, or `PeerUnreachable`.
    pub async fn time(&self) -> Result<HybridTime> {
        let reply = self.ask(|mut client| async move { client.time(v1::TimeRequest {}).await }).await?;
        Ok(HybridTime(reply.time))
    }
}
