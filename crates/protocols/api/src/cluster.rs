//! The `Cluster` service. The guard has applied the rules that name no map.

use super::access::Requester;
use super::{Edge, wire};
use grid_proto::keystead::v1;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::MapId;
use keystead_meta::MemberIntent;
use keystead_node::PauseInfo;
use keystead_node::access::{Resource, Role};
use tonic::{Request, Response, Status};

pub(super) type Call<T> = Result<Response<T>, Status>;

pub(super) fn answer<T>(outcome: Result<T>) -> Call<T> {
    outcome.map(Response::new).map_err(|error: Error| wire::status(&error))
}

impl Edge {
    async fn explain_key(&self, request: v1::ExplainRequest) -> Result<v1::ExplainReply> {
        wire::check_key("key", &request.key, &self.limits)?;
        if let Some(affinity) = &request.affinity {
            wire::check_key("affinity", affinity, &self.limits)?;
        }
        self.service.explain(request.key, request.affinity).await.map(wire::explanation_to_wire)
    }

    async fn ensure_map(&self, who: Requester, request: v1::CreateMapRequest) -> Result<v1::CreateMapReply> {
        wire::check_name("map", &request.name)?;
        let name = request.name.clone();
        let resource = Resource::Map(&name);
        who.require(Role::Read, resource).await?;
        let wanted = wire::map_spec_from_wire(request)?;
        // Clients open a map by creating it, so a reader gets one that exists.
        if !who.allows(Role::Write, resource)
            && let Some(map) = self.service.fresh_maps().await?.into_iter().find(|map| map.name == name)
        {
            if !wanted.matches(&map) {
                let what = format!("map {name:?} has other codecs or options than the request");
                return Err(Error::new(Code::MapExists, what));
            }
            return Ok(v1::CreateMapReply { map: Some(wire::map_to_wire(map)) });
        }
        who.require(Role::Write, resource).await?;
        let map = match self.service.maps().iter().any(|map| map.name == name) {
            true => self.service.ensure_map(wanted).await?,
            false => who.audited(&resource.to_string(), self.service.ensure_map(wanted)).await?,
        };
        Ok(v1::CreateMapReply { map: Some(wire::map_to_wire(map)) })
    }

    async fn drop_named(&self, who: Requester, request: v1::DropMapRequest) -> Result<v1::DropMapReply> {
        wire::check_name("map", &request.name)?;
        let resource = Resource::Map(&request.name);
        who.require(Role::Admin, resource).await?;
        let dropped = self.service.drop_map(&request.name, request.id.map(MapId));
        let (map, pending_partitions) = who.audited(&resource.to_string(), dropped).await?;
        Ok(v1::DropMapReply { map: Some(wire::map_to_wire(map)), pending_partitions })
    }

    async fn all_maps(&self, who: Requester, fresh: bool) -> Result<v1::MapsReply> {
        let maps = if fresh { self.service.fresh_maps().await? } else { self.service.maps() };
        let readable = maps.into_iter().filter(|map| who.allows(Role::Read, Resource::Map(&map.name)));
        Ok(v1::MapsReply { maps: readable.map(wire::map_to_wire).collect() })
    }

    async fn all_members(&self) -> Result<v1::MembersReply> {
        let members = self.service.members().await?;
        Ok(v1::MembersReply { members: members.into_iter().map(wire::member_to_wire).collect() })
    }

    async fn intend(&self, who: Requester, member: &str, intent: MemberIntent) -> Result<String> {
        let who = if intent == MemberIntent::Active { who.doing("member.undrain") } else { who };
        who.audited(&format!("member:{member}"), self.service.intend(member, intent)).await.map(|node| node.to_string())
    }

    async fn examine(&self) -> Result<v1::DoctorReply> {
        Ok(wire::checkup_to_wire(self.service.doctor().await))
    }

    async fn plan(&self, request: v1::PlanRebalanceRequest) -> Result<v1::PlanRebalanceReply> {
        self.service.preview(wire::what_if_from_wire(request)?).await.map(wire::preview_to_wire)
    }

    async fn pause(&self, who: Requester, request: v1::PauseRebalanceRequest) -> Result<Option<PauseInfo>> {
        let v1::PauseRebalanceRequest { resume, by, repairs_too } = request;
        if !resume {
            wire::check_name("person", &by)?;
        }
        let who = if resume { who.doing("rebalance.resume") } else { who };
        who.audited("grid", self.service.pause((!resume).then_some((by, repairs_too)))).await
    }

    async fn all_partitions(&self) -> Result<v1::PartitionsReply> {
        let partitions = self.service.partitions().await?;
        Ok(v1::PartitionsReply { partitions: partitions.into_iter().map(wire::partition_to_wire).collect() })
    }
}

#[tonic::async_trait]
impl v1::cluster_server::Cluster for Edge {
    async fn members(&self, _request: Request<v1::MembersRequest>) -> Call<v1::MembersReply> {
        answer(self.all_members().await)
    }

    async fn partitions(&self, _request: Request<v1::PartitionsRequest>) -> Call<v1::PartitionsReply> {
        answer(self.all_partitions().await)
    }

    async fn doctor(&self, _request: Request<v1::DoctorRequest>) -> Call<v1::DoctorReply> {
        answer(self.examine().await)
    }

    async fn explain(&self, request: Request<v1::ExplainRequest>) -> Call<v1::ExplainReply> {
        answer(self.explain_key(request.into_inner()).await)
    }

    async fn placement(&self, _request: Request<v1::PlacementRequest>) -> Call<v1::PlacementReply> {
        Ok(Response::new(wire::placement_to_wire(self.service.placement())))
    }

    async fn maps(&self, request: Request<v1::MapsRequest>) -> Call<v1::MapsReply> {
        answer(self.all_maps(Requester::of(&request)?, request.into_inner().fresh).await)
    }

    async fn create_map(&self, request: Request<v1::CreateMapRequest>) -> Call<v1::CreateMapReply> {
        answer(self.ensure_map(Requester::of(&request)?, request.into_inner()).await)
    }

    async fn drop_map(&self, request: Request<v1::DropMapRequest>) -> Call<v1::DropMapReply> {
        answer(self.drop_named(Requester::of(&request)?, request.into_inner()).await)
    }

    async fn remove_member(&self, request: Request<v1::RemoveMemberRequest>) -> Call<v1::RemoveMemberReply> {
        let id = self.intend(Requester::of(&request)?, &request.into_inner().member, MemberIntent::Removing).await;
        answer(id.map(|id| v1::RemoveMemberReply { id }))
    }

    async fn drain_member(&self, request: Request<v1::DrainMemberRequest>) -> Call<v1::DrainMemberReply> {
        let who = Requester::of(&request)?;
        let v1::DrainMemberRequest { member, undo } = request.into_inner();
        let intent = if undo { MemberIntent::Active } else { MemberIntent::Draining };
        answer(self.intend(who, &member, intent).await.map(|id| v1::DrainMemberReply { id }))
    }

    async fn plan_rebalance(&self, request: Request<v1::PlanRebalanceRequest>) -> Call<v1::PlanRebalanceReply> {
        answer(self.plan(request.into_inner()).await)
    }

    async fn rebalance(&self, _request: Request<v1::RebalanceRequest>) -> Call<v1::RebalanceReply> {
        answer(self.service.rebalance().await.map(wire::rebalance_to_wire))
    }

    async fn pause_rebalance(&self, request: Request<v1::PauseRebalanceRequest>) -> Call<v1::PauseRebalanceReply> {
        let pause = self.pause(Requester::of(&request)?, request.into_inner()).await;
        answer(pause.map(|pause| v1::PauseRebalanceReply { pause: pause.map(wire::pause_to_wire) }))
    }

    async fn recover(&self, request: Request<v1::RecoverRequest>) -> Call<v1::RecoverReply> {
        let report = match request.get_ref().accept_data_loss {
            true => Requester::of(&request)?.audited("grid", self.service.recover(true)).await,
            false => self.service.recover(false).await,
        };
        answer(report.map(wire::recovery_to_wire))
    }

    async fn time(&self, _request: Request<v1::TimeRequest>) -> Call<v1::TimeReply> {
        Ok(Response::new(v1::TimeReply { time: self.service.time().0 }))
    }
}
