//! Savepoints. The service reports progress; these operations wait for the end.

use super::call::Call;
use super::reply::{self, Reply};
use grid_proto::keystead::v1;
use keystead_web::input::Raw;
use keystead_wire::{self as wire, savepoints::from_wire};
use serde::Deserialize;
use serde_json::json;
use tonic::{Response, Status};

fn new_id(call: &Call) -> String {
    format!("{:012x}", call.random() >> 16)
}

/// Repeats a request until its work has ended. The id in it names the work, and each call waits in the service.
async fn finished<F>(ask: impl Fn() -> F) -> Reply
where
    F: Future<Output = Result<Response<v1::SavepointStatus>, Status>>,
{
    loop {
        match ask().await?.into_inner() {
            v1::SavepointStatus { error: Some(error), .. } => return Err(wire::error_from_wire(error).into()),
            v1::SavepointStatus { savepoint: Some(saved), .. } => return reply::json(&from_wire(saved)),
            _ => {}
        }
    }
}

pub(super) async fn create(call: &Call) -> Reply {
    #[derive(Default, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    struct Body {
        directory: Option<String>,
        stop: bool,
    }
    let Body { directory, stop } = call.json()?;
    let request = v1::CreateSavepointRequest { id: new_id(call), pipeline: call.name.clone(), directory, stop };
    finished(|| async { call.pipelines().create_savepoint(call.request(request.clone())).await }).await
}

pub(super) async fn list(call: &Call) -> Reply {
    let request = v1::ListSavepointsRequest { directory: call.query.text("directory").map(str::to_owned) };
    let found = call.pipelines().list_savepoints(call.request(request)).await?.into_inner().savepoints;
    reply::json(&json!({ "savepoints": found.into_iter().map(from_wire).collect::<Vec<_>>() }))
}

pub(super) async fn show(call: &Call) -> Reply {
    let (url, verify) = (call.query.required("url")?.to_owned(), call.query.flag("verify")?);
    let request = v1::ShowSavepointRequest { id: new_id(call), url, verify };
    finished(|| async { call.pipelines().show_savepoint(call.request(request.clone())).await }).await
}

pub(super) async fn dispose(call: &Call) -> Reply {
    let request = v1::DisposeSavepointRequest { id: new_id(call), url: call.query.required("url")?.to_owned() };
    finished(|| async { call.pipelines().dispose_savepoint(call.request(request.clone())).await }).await
}

pub(super) async fn restore(call: &Call) -> Reply {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Body {
        url: String,
        name: Option<String>,
        kind: Option<String>,
        #[serde(default)]
        arguments: Raw,
        #[serde(default)]
        allow_non_restored_state: bool,
    }
    let Body { url, name, kind, arguments, allow_non_restored_state } = call.json()?;
    let (id, arguments_json) = (new_id(call), arguments.text().map(str::to_owned));
    let request = v1::RestoreSavepointRequest { id, url, name, kind, arguments_json, allow_non_restored_state };
    finished(|| async { call.pipelines().restore_savepoint(call.request(request.clone())).await }).await
}
