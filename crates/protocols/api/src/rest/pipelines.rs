//! Pipelines: their graphs and figures, their life cycle, their input and their state.

use super::call::{Call, Empty};
use super::reply::{self, Failure, Reply, error_json};
use super::values::{Key, Shown, ShownKey};
use grid_proto::keystead::v1::{self, get_state_request};
use keystead_base::error::{Code, Error, Result};
use keystead_runtime::engine::{Graph, Role};
use keystead_runtime::{KeyFormat, PipelineInfo, StageReport, Timestamp};
use keystead_web::input::{self, Raw};
use keystead_wire::pipelines as convert;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Value, json};

fn info_json(info: &PipelineInfo) -> Value {
    json!({
        "name": info.name,
        "kind": info.kind,
        "arguments": info.arguments,
        "state": info.state.name(),
        "error": info.error.as_ref().map(error_json),
        "launched_ms": info.launched_ms,
        "finished_ms": info.finished_ms,
        "restored_from": info.restored_from,
        "checkpoints": info.checkpoints.as_ref().map(|schedule| json!({
            "interval_ms": schedule.interval.as_millis() as u64,
            "directory": schedule.directory,
            "keep": schedule.keep,
        })),
    })
}

fn info_reply(response: tonic::Response<v1::PipelineReply>) -> Reply {
    reply::json(&info_json(&convert::info_from_wire(response.into_inner().pipeline)?))
}

fn named(call: &Call) -> tonic::Request<v1::PipelineRequest> {
    call.request(v1::PipelineRequest { name: call.name.clone() })
}

pub(super) async fn list(call: &Call) -> Reply {
    let list = call.pipelines().list(call.request(v1::ListPipelinesRequest {})).await?.into_inner();
    let all = list.pipelines.into_iter().map(|info| convert::info_from_wire(Some(info)).map(|info| info_json(&info)));
    reply::json(&json!({ "pipelines": all.collect::<Result<Vec<_>>>()?, "kinds": list.kinds }))
}

fn stage_json(stage: &StageReport, graph: &Graph) -> Value {
    let role = graph.find(&stage.uid).map_or(&Role::Operator, |at| &graph.nodes[at].role);
    let map = match role {
        Role::MapSink { map, .. } if !map.is_empty() => Some(map),
        _ => None,
    };
    json!({
        "uid": stage.uid,
        "label": stage.label,
        "role": json!(role)["role"],
        "map": map,
        "events_in": stage.events_in,
        "events_out": stage.events_out,
        "rate": stage.rate,
        "late": stage.late,
        "dead_letters": stage.dead_letters,
        "watermark_ms": stage.watermark.filter(|time| *time < Timestamp::MAX).map(|time| time.0),
        "ended": stage.watermark == Some(Timestamp::MAX),
        "watermark_lag_ms": stage.watermark_lag_ms,
        "state_bytes": stage.state_bytes,
        "backpressure": stage.backpressure,
        "progress": stage.progress,
        "states": stage.states,
        "counters": stage.counters,
        "gauges": stage.gauges,
        "errors": stage.errors,
    })
}

pub(super) async fn show(call: &Call) -> Reply {
    let report = convert::report_from_wire(call.pipelines().show(named(call)).await?.into_inner())?;
    // The service has the edges only as text. It has checked the caller, and has brought this view up to date.
    let view = call.site.node.directory.view();
    let row = view.pipelines.get(&call.name).filter(|each| each.row.launched_ms == report.info.launched_ms);
    let graph =
        &row.ok_or_else(|| Error::new(Code::NoSuchJob, "the pipeline has just been cancelled").remedy(""))?.row.graph;
    let uid = |at: usize| graph.nodes.get(at).map(|node| &node.uid);
    let edges = graph.edges.iter();
    let mut fields = info_json(&report.info);
    fields["stages"] = report.stages.iter().map(|stage| stage_json(stage, graph)).collect();
    fields["edges"] =
        edges.map(|it| json!({ "from": uid(it.from), "to": uid(it.to), "routing": it.routing })).collect();
    fields["missing_partitions"] = report.missing_partitions.into();
    fields["plan"] = report.info.plan.into();
    reply::json(&fields)
}

pub(super) async fn launch(call: &Call) -> Reply {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Body {
        kind: String,
        #[serde(default)]
        arguments: Raw,
    }
    let Body { kind, arguments } = call.json()?;
    // To the service, an empty name would stand for the kind.
    keystead_wire::check_name("pipeline", &call.name)?;
    let arguments_json = arguments.text().unwrap_or_default().to_owned();
    let request = v1::LaunchPipelineRequest { name: call.name.clone(), kind, arguments_json };
    info_reply(call.pipelines().launch(call.request(request)).await?)
}

pub(super) async fn cancel(call: &Call) -> Reply {
    info_reply(call.pipelines().cancel(named(call)).await?)
}

pub(super) async fn pause(call: &Call) -> Reply {
    call.json::<Empty>()?;
    info_reply(call.pipelines().pause(named(call)).await?)
}

pub(super) async fn resume(call: &Call) -> Reply {
    call.json::<Empty>()?;
    info_reply(call.pipelines().resume(named(call)).await?)
}

pub(super) async fn push(call: &Call) -> Reply {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Body {
        source: String,
        producer: String,
        first: u64,
        events: Vec<Box<RawValue>>,
        #[serde(default)]
        finish: bool,
    }
    let Body { source, producer, first, events, finish } = call.json()?;
    let (pipeline, events_json) = (call.name.clone(), events.iter().map(|event| event.get().to_owned()).collect());
    let request = v1::PushRequest { pipeline, source, producer, first, events_json, finish, deadline_ms: 0 };
    let next = call.pipelines().push(call.request(request)).await?.into_inner().next;
    reply::json(&json!({ "next": next }))
}

#[derive(Serialize)]
struct StateEntry {
    #[serde(flatten)]
    key: ShownKey,
    value: Shown,
}

#[derive(Serialize)]
struct StatePage {
    key_format: KeyFormat,
    entries: Vec<StateEntry>,
    next_page: Option<String>,
}

fn state_page(call: &Call, mut page: v1::StatePage) -> Result<StatePage, Failure> {
    let (entries, as_text) = (std::mem::take(&mut page.entries), call.query.flag("as_text")?);
    let page = convert::state_from_wire(page)?;
    let entry = |entry: v1::StateEntry| StateEntry {
        key: ShownKey::new(page.key_format, &entry.key),
        value: Shown::json(&entry.json).quoted_if(as_text),
    };
    Ok(StatePage {
        key_format: page.key_format,
        entries: entries.into_iter().map(entry).collect(),
        next_page: page.next.as_deref().map(input::page_token),
    })
}

pub(super) async fn scan_state(call: &Call) -> Reply {
    let request = v1::ScanStateRequest {
        pipeline: call.name.clone(),
        state: call.query.required("state")?.to_owned(),
        cursor: call.query.page()?.map(Into::into),
        limit: call.page_limit()?,
        deadline_ms: 0,
    };
    reply::json(&state_page(call, call.pipelines().scan_state(call.request(request)).await?.into_inner())?)
}

pub(super) async fn get_state(call: &Call) -> Reply {
    let key = match Key::in_query(&call.query)? {
        Key::Text(text) => get_state_request::Key::KeyText(text.to_owned()),
        Key::Encoded(bytes) => get_state_request::Key::KeyBytes(bytes),
    };
    let state = call.query.required("state")?.to_owned();
    let request = v1::GetStateRequest { pipeline: call.name.clone(), state, key: Some(key), deadline_ms: 0 };
    let page = state_page(call, call.pipelines().get_state(call.request(request)).await?.into_inner())?;
    let missing = || Error::new(Code::NoSuchKey, "the state has no such key").remedy("scan the state to see its keys");
    reply::json(page.entries.first().ok_or_else(missing)?)
}
