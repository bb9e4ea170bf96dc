//! Apps, their workers and their logs.

use super::call::Call;
use super::reply::{self, Failure, Reply};
use grid_proto::keystead::v1;
use keystead_wire as wire;
use keystead_wire::report::AppList;
use serde_json::json;

async fn report(call: &Call, log_of: &str) -> Result<AppList, Failure> {
    let request = v1::ListAppsRequest { log_of: log_of.to_owned() };
    Ok(wire::app_list_from_wire(call.apps().list(call.request(request)).await?.into_inner()))
}

pub(super) async fn list(call: &Call) -> Reply {
    let list = report(call, "").await?;
    reply::json(&json!(list))
}

pub(super) async fn logs(call: &Call) -> Reply {
    let mut list = report(call, &call.name).await?;
    list.workers.retain(|worker| worker.app == call.name);
    reply::json(&json!({ "workers": list.workers, "silent_peers": list.silent_peers }))
}
