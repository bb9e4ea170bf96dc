//! Prints pipelines and the figures of their stages, as tables or JSON.

use super::{Out, note, print_json, print_line};
use crate::cli::render::{escape, output};
use crate::clock::{SystemClock, WallClock};
use crate::error::Result;
use crate::stream::{PipelineInfo, PipelineReport, StageReport, Timestamp, cancel_warning};
use serde_json::{Value, json};

const STAGE_COLUMNS: [&str; 9] =
    ["STAGE", "IN", "OUT", "RATE", "WATERMARK LAG", "STATE", "BACKPRESSURE", "LATE", "DEAD LETTERS"];

pub(super) fn info_json(info: &PipelineInfo) -> Value {
    json!({
        "name": info.name,
        "kind": info.kind,
        "arguments": info.arguments,
        "state": info.state.name(),
        "error": info.error.as_ref().map(|error| output::error(error)["error"].take()),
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

pub(super) fn report_json(report: &PipelineReport) -> Value {
    let mut fields = info_json(&report.info);
    fields["stages"] = json!(report.stages);
    fields["missing_partitions"] = json!(report.missing_partitions);
    fields["plan"] = json!(report.info.plan);
    fields
}

pub(super) fn list(pipelines: &[PipelineInfo], kinds: &[String], json: bool, out: Out<'_>) -> Result<()> {
    if json {
        let pipelines: Vec<Value> = pipelines.iter().map(info_json).collect();
        return print_json(out, &json!({ "pipelines": pipelines, "kinds": kinds }));
    }
    let row = |info: &PipelineInfo| {
        let error = info.error.as_ref().map(|error| error.brief()).unwrap_or_default();
        [&info.name, &info.kind, info.state.name(), &age(info), &error].map(escape::text).to_vec()
    };
    let rows: Vec<_> = pipelines.iter().map(row).collect();
    output::table(out, &["NAME", "KIND", "STATE", "AGE", ""], &["AGE"], &rows)?;
    output::line(out, "")?;
    print_line(out, &format!("Kinds: {}", kinds.join(", ")))
}

pub(super) fn state(info: &PipelineInfo, json: bool, out: Out<'_>) -> Result<()> {
    if json {
        return print_json(out, &info_json(info));
    }
    print_line(out, &format!("{} is {}", info.name, info.state.name()))
}

pub(super) fn cancelled(info: &PipelineInfo, json: bool, out: Out<'_>) -> Result<()> {
    if json {
        let mut fields = info_json(info);
        fields["state"] = "cancelled".into();
        return print_json(out, &fields);
    }
    if let Some(warning) = cancel_warning(info) {
        note(&format!("warning: {warning}"));
    }
    print_line(out, &format!("{} is cancelled; what it wrote to maps and files stays", info.name))
}

pub(super) fn report(report: &PipelineReport, json: bool, out: Out<'_>) -> Result<()> {
    if json {
        return print_json(out, &report_json(report));
    }
    let info = &report.info;
    let mut lines = vec![format!("{} ({}): {}, launched {} ago", info.name, info.kind, info.state.name(), age(info))];
    lines.extend(argument_lines(&info.kind, &info.arguments));
    lines.extend(info.restored_from.iter().map(|url| format!("Restored from: {url}")));
    lines.extend(info.checkpoints.iter().map(|it| format!("Checkpoints: {}", super::savepoint::schedule_text(it))));
    lines.extend(info.error.iter().map(|error| format!("Error: {error}")));
    if !report.missing_partitions.is_empty() {
        lines.push(format!("The figures lack the partitions {:?}, which did not answer.", report.missing_partitions));
    }
    lines.push(String::new());
    lines.iter().try_for_each(|line| print_line(out, line))?;

    let rows: Vec<_> = report.stages.iter().map(stage_row).collect();
    output::table(out, &STAGE_COLUMNS, &STAGE_COLUMNS[1..], &rows)?;

    let mut lines = vec![String::new()];
    lines.extend(report.stages.iter().flat_map(details));
    if lines.len() > 1 {
        lines.push(String::new());
    }
    lines.push("Plan:".to_owned());
    lines.extend(info.plan.lines().map(|line| format!("  {line}")));
    lines.iter().try_for_each(|line| print_line(out, line))
}

/// The arguments as JSON, except a SQL job's statement, which follows with its own line breaks.
fn argument_lines(kind: &str, arguments: &Value) -> Vec<String> {
    let Some(statement) = arguments["statement"].as_str().filter(|_| kind == "sql") else {
        return vec![format!("Arguments: {arguments}")];
    };
    let mut others = arguments.as_object().cloned().unwrap_or_default();
    others.remove("statement");
    let mut lines = vec![format!("Arguments: {}", Value::Object(others)), "SQL:".to_owned()];
    lines.extend(statement.lines().map(|line| format!("  {}", line.replace('\t', "    "))));
    lines
}

fn stage_row(stage: &StageReport) -> Vec<String> {
    let lag = match stage.watermark_lag_ms {
        _ if stage.watermark == Some(Timestamp::MAX) => "ended".to_owned(),
        Some(lag) => duration(lag),
        None => "-".to_owned(),
    };
    vec![
        escape::text(&stage.uid),
        stage.events_in.to_string(),
        stage.events_out.to_string(),
        format!("{:.0}/s", stage.rate),
        lag,
        output::size(stage.state_bytes),
        format!("{:.0}%", stage.backpressure * 100.0),
        stage.late.to_string(),
        stage.dead_letters.to_string(),
    ]
}

/// What does not fit into a stage's row.
fn details(stage: &StageReport) -> Vec<String> {
    let uid = &stage.uid;
    let read = stage.progress.filter(|progress| progress.total > 0);
    let read = read.map(|progress| u128::from(progress.done) * 100 / u128::from(progress.total));
    let mut lines: Vec<String> = read.iter().map(|percent| format!("Progress of {uid}: {percent}%")).collect();
    lines.extend(stage.states.iter().map(|state| format!("State: {}", state_name(stage, state))));
    lines.extend(stage.counters.iter().map(|(name, value)| format!("Counter {uid}/{name}: {value}")));
    lines.extend(stage.gauges.iter().map(|(name, value)| format!("Gauge {uid}/{name}: {value}")));
    lines.extend(stage.errors.iter().map(|error| format!("Retrying in {uid}: {error}")));
    lines
}

/// The shortest name that `pipeline state` takes for one of a stage's states.
pub(super) fn state_name(stage: &StageReport, state: &str) -> String {
    if stage.states.len() == 1 { stage.uid.clone() } else { format!("{}/{state}", stage.uid) }
}

fn age(info: &PipelineInfo) -> String {
    duration(SystemClock.unix_ms().saturating_sub(info.launched_ms))
}

pub(super) fn duration(millis: u64) -> String {
    match millis {
        0..1_000 => format!("{millis} ms"),
        1_000..120_000 => format!("{:.1} s", millis as f64 / 1e3),
        120_000..7_200_000 => format!("{} min", millis / 60_000),
        7_200_000..172_800_000 => format!("{} h", millis / 3_600_000),
        _ => format!("{} d", millis / 86_400_000),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_statement_of_a_sql_job_gets_its_own_lines() {
        let arguments = json!({ "reads": ["a"], "statement": "INSERT INTO b\r\n\tSELECT \"n\" FROM a" });
        let expected = [r#"Arguments: {"reads":["a"]}"#, "SQL:", "  INSERT INTO b", "      SELECT \"n\" FROM a"];
        assert_eq!(argument_lines("sql", &arguments), expected);
        assert_eq!(argument_lines("tally", &arguments), [format!("Arguments: {arguments}")]);
        assert_eq!(argument_lines("sql", &Value::Null), ["Arguments: null"]);
    }
}
