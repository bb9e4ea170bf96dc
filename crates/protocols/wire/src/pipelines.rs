//! Pipelines, their figures, state and output, to and from the messages of the `Pipelines` service.

use super::{error_from_wire, error_to_wire, msgpack_as_json};
use crate::report::{
    Output, OutputPage, PipelineInfo, PipelineReport, PipelineState, StageReport, StateEntry, StatePage,
};
use grid_proto::keystead::v1;
use keystead_base::error::{Code, Error, Result};
use keystead_stream::{KeyFormat, Progress, Timestamp};

const STATES: [(PipelineState, v1::PipelineState); 4] = [
    (PipelineState::Running, v1::PipelineState::Running),
    (PipelineState::Paused, v1::PipelineState::Paused),
    (PipelineState::Failed, v1::PipelineState::Failed),
    (PipelineState::Finished, v1::PipelineState::Finished),
];

const KEY_FORMATS: [(KeyFormat, v1::StateKeyFormat); 5] = [
    (KeyFormat::Bytes, v1::StateKeyFormat::Bytes),
    (KeyFormat::Utf8, v1::StateKeyFormat::Utf8),
    (KeyFormat::U64, v1::StateKeyFormat::U64),
    (KeyFormat::I64, v1::StateKeyFormat::I64),
    (KeyFormat::Json, v1::StateKeyFormat::Json),
];

fn number_of<T: PartialEq, W: Copy + Into<i32>>(table: &[(T, W)], value: T) -> i32 {
    table.iter().find(|(own, _)| *own == value).map_or(0, |(_, wire)| (*wire).into())
}

fn value_of<T: Copy, W: Copy + Into<i32>>(table: &[(T, W)], number: i32, what: &str) -> Result<T> {
    let found = table.iter().find(|(_, wire)| (*wire).into() == number);
    found.map(|(own, _)| *own).ok_or_else(|| {
        Error::new(Code::ProtocolMismatch, format!("the peer sent an unknown {what}, number {number}"))
            .remedy("upgrade this client")
    })
}

/// A pipeline's arguments; empty text stands for null.
pub fn arguments_from_wire(json: &str) -> Result<serde_json::Value> {
    if json.is_empty() {
        return Ok(serde_json::Value::Null);
    }
    serde_json::from_str(json).map_err(|error| {
        Error::new(Code::InvalidRequest, format!("the pipeline's arguments are not JSON: {error}"))
            .remedy(r#"pass JSON text, such as {"input": "/data/orders.csv"}"#)
    })
}

pub fn info_to_wire(info: PipelineInfo) -> v1::PipelineInfo {
    v1::PipelineInfo {
        name: info.name,
        kind: info.kind,
        arguments_json: info.arguments.to_string(),
        state: number_of(&STATES, info.state),
        error: info.error.as_ref().map(error_to_wire),
        launched_ms: info.launched_ms,
        finished_ms: info.finished_ms,
        plan: info.plan,
        restored_from: info.restored_from,
        checkpoints: info.checkpoints.map(super::savepoints::schedule_to_wire),
    }
}

pub fn info_from_wire(info: Option<v1::PipelineInfo>) -> Result<PipelineInfo> {
    let info = info.ok_or_else(|| Error::internal("a reply without the pipeline"))?;
    Ok(PipelineInfo {
        name: info.name,
        kind: info.kind,
        arguments: arguments_from_wire(&info.arguments_json)?,
        state: value_of(&STATES, info.state, "pipeline state")?,
        error: info.error.map(error_from_wire),
        launched_ms: info.launched_ms,
        finished_ms: info.finished_ms,
        plan: info.plan,
        restored_from: info.restored_from,
        checkpoints: info.checkpoints.map(super::savepoints::schedule_from_wire),
    })
}

pub fn report_to_wire(report: PipelineReport) -> v1::ShowPipelineReply {
    v1::ShowPipelineReply {
        pipeline: Some(info_to_wire(report.info)),
        stages: report.stages.into_iter().map(stage_to_wire).collect(),
        missing_partitions: report.missing_partitions,
    }
}

pub fn report_from_wire(reply: v1::ShowPipelineReply) -> Result<PipelineReport> {
    Ok(PipelineReport {
        info: info_from_wire(reply.pipeline)?,
        stages: reply.stages.into_iter().map(stage_from_wire).collect(),
        missing_partitions: reply.missing_partitions,
    })
}

fn stage_to_wire(stage: StageReport) -> v1::StageReport {
    v1::StageReport {
        uid: stage.uid,
        label: stage.label,
        events_in: stage.events_in,
        events_out: stage.events_out,
        rate: stage.rate,
        late: stage.late,
        dead_letters: stage.dead_letters,
        watermark_ms: stage.watermark.map(|time| time.0),
        watermark_lag_ms: stage.watermark_lag_ms,
        state_bytes: stage.state_bytes,
        backpressure: stage.backpressure,
        progress: stage.progress.map(|Progress { done, total }| v1::SourceProgress { done, total }),
        states: stage.states,
        counters: stage.counters.into_iter().map(|(name, value)| v1::StageCounter { name, value }).collect(),
        gauges: stage.gauges.into_iter().map(|(name, value)| v1::StageGauge { name, value }).collect(),
        errors: stage.errors,
    }
}

fn stage_from_wire(stage: v1::StageReport) -> StageReport {
    StageReport {
        uid: stage.uid,
        label: stage.label,
        events_in: stage.events_in,
        events_out: stage.events_out,
        rate: stage.rate,
        late: stage.late,
        dead_letters: stage.dead_letters,
        watermark: stage.watermark_ms.map(Timestamp),
        watermark_lag_ms: stage.watermark_lag_ms,
        state_bytes: stage.state_bytes,
        backpressure: stage.backpressure,
        progress: stage.progress.map(|v1::SourceProgress { done, total }| Progress { done, total }),
        states: stage.states,
        counters: stage.counters.into_iter().map(|counter| (counter.name, counter.value)).collect(),
        gauges: stage.gauges.into_iter().map(|gauge| (gauge.name, gauge.value)).collect(),
        errors: stage.errors,
    }
}

pub fn state_to_wire(page: StatePage) -> v1::StatePage {
    let entry = |entry: StateEntry| v1::StateEntry {
        key_text: page.key_format.show(&entry.key),
        json: msgpack_as_json(&entry.value).map(|json| json.to_string()).unwrap_or_default(),
        key: entry.key,
        msgpack: entry.value,
    };
    v1::StatePage {
        key_format: number_of(&KEY_FORMATS, page.key_format),
        entries: page.entries.into_iter().map(entry).collect(),
        next_cursor: page.next,
    }
}

pub fn state_from_wire(page: v1::StatePage) -> Result<StatePage> {
    Ok(StatePage {
        key_format: value_of(&KEY_FORMATS, page.key_format, "key format")?,
        entries: page.entries.into_iter().map(|entry| StateEntry { key: entry.key, value: entry.msgpack }).collect(),
        next: page.next_cursor,
    })
}

pub fn outputs_to_wire(page: OutputPage) -> v1::OutputPage {
    let output = |output: Output| v1::PipelineOutput {
        partition: output.partition,
        position: output.position,
        time_ms: output.time.0,
        json: String::from_utf8_lossy(&output.json).into_owned(),
    };
    v1::OutputPage { outputs: page.outputs.into_iter().map(output).collect(), token: page.token, last: page.is_last }
}

pub fn outputs_from_wire(page: v1::OutputPage) -> OutputPage {
    let output = |output: v1::PipelineOutput| Output {
        partition: output.partition,
        position: output.position,
        time: Timestamp(output.time_ms),
        json: output.json.into(),
    };
    OutputPage { outputs: page.outputs.into_iter().map(output).collect(), token: page.token, is_last: page.last }
}
