//! Members, partitions, rebalancing, `doctor` and the figures for charts.

use super::call::{Call, Empty};
use super::reply::{self, Reply};
use grid_proto::keystead::v1;
use keystead_base::error::Result;
use keystead_base::flow::LATENCY_BOUNDS_US;
use keystead_node::GridService;
use keystead_node::access::{Resource, Role};
use keystead_wire as wire;
use keystead_wire::view::{MemberView, MoveView, PartitionView};
use serde::Deserialize;
use serde_json::{Map, json};

/// Who has paused rebalancing, if the caller has no name.
const ANONYMOUS: &str = "http";

pub(super) async fn members(call: &Call) -> Reply {
    let members = call.cluster().members(call.request(v1::MembersRequest {})).await?.into_inner().members;
    let without_data = Vec::from_iter(call.site.node.directory.view().members_without_data());
    let members = members.into_iter().map(|member| {
        let member = wire::member_from_wire(member)?;
        Ok(json!(MemberView::of(&member).without_data(without_data.contains(&member.id))))
    });
    reply::json(&json!({ "members": members.collect::<Result<Vec<_>>>()? }))
}

pub(super) async fn remove_member(call: &Call) -> Reply {
    let request = call.request(v1::RemoveMemberRequest { member: call.name.clone() });
    let id = call.cluster().remove_member(request).await?.into_inner().id;
    reply::json(&json!({ "id": id }))
}

pub(super) async fn drain_member(call: &Call) -> Reply {
    #[derive(Default, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    struct Body {
        undo: bool,
    }
    let request = call.request(v1::DrainMemberRequest { member: call.name.clone(), undo: call.json::<Body>()?.undo });
    let id = call.cluster().drain_member(request).await?.into_inner().id;
    reply::json(&json!({ "id": id }))
}

pub(super) async fn partitions(call: &Call) -> Reply {
    let all = call.cluster().partitions(call.request(v1::PartitionsRequest {})).await?.into_inner().partitions;
    let all = all.into_iter().map(wire::partition_from_wire).collect::<Result<Vec<_>>>()?;
    reply::json(&json!({ "partitions": all.iter().map(PartitionView::with_bytes).collect::<Vec<_>>() }))
}

pub(super) async fn rebalance(call: &Call) -> Reply {
    let status = call.cluster().rebalance(call.request(v1::RebalanceRequest {})).await?;
    let status = wire::rebalance_from_wire(status.into_inner());
    let budgets: Map<_, _> = status.budgets.into_iter().map(|budget| (budget.peer, json!(budget.rate))).collect();
    let moves: Vec<_> = status.moves.iter().map(MoveView::of).collect();
    let partitioning = call.site.node.partitioning().await?;
    reply::json(&json!({ "moves": moves, "pause": status.pause, "budgets": budgets, "partitioning": partitioning }))
}

pub(super) async fn pause_rebalance(call: &Call) -> Reply {
    #[derive(Default, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    struct Body {
        repairs_too: bool,
    }
    let Body { repairs_too } = call.json()?;
    let by = call.caller()?.name().filter(|name| wire::check_name("user", name).is_ok()).unwrap_or(ANONYMOUS);
    set_pause(call, v1::PauseRebalanceRequest { resume: false, by: by.to_owned(), repairs_too }).await
}

pub(super) async fn resume_rebalance(call: &Call) -> Reply {
    call.json::<Empty>()?;
    set_pause(call, v1::PauseRebalanceRequest { resume: true, ..Default::default() }).await
}

async fn set_pause(call: &Call, request: v1::PauseRebalanceRequest) -> Reply {
    let pause = call.cluster().pause_rebalance(call.request(request)).await?.into_inner().pause;
    reply::json(&json!({ "pause": pause.map(wire::pause_from_wire) }))
}

pub(super) async fn doctor(call: &Call) -> Reply {
    let checkup = call.cluster().doctor(call.request(v1::DoctorRequest {})).await?;
    let checkup = wire::checkup_from_wire(checkup.into_inner());
    let mut fields = json!(checkup);
    fields["well"] = checkup.is_well().into();
    reply::json(&fields)
}

pub(super) async fn stats(call: &Call) -> Reply {
    call.check(Role::Read, Resource::Any).await?;
    let node = &call.site.node;
    let peers = node.stats.gather().await;
    reply::json(&json!({ "time_ms": node.time().ms(), "latency_bounds_us": LATENCY_BOUNDS_US, "peers": peers }))
}
