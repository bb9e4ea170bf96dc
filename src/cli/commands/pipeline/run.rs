//! `pipeline run`: turns options into a kind's arguments, launches it, and says how to get at the result.

use super::args::RunArgs;
use super::follow::follow;
use super::{Out, note, print_json, print_line, savepoint, show};
use crate::client::{Pipelines, RunningPipeline};
use crate::error::{Code, Error, Result};
use crate::stream::{PipelineReport, PipelineState, Restore};
use keystead_files::FileOptions;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use std::path::Path;
use std::time::Duration;

/// The built-in kinds that read files and write a map.
const FILE_KINDS: [&str; 2] = ["rolling-total", "word-count"];
/// How long `run` watches a pipeline that is not known to be bounded, for early errors and for progress.
const PROBATION: Duration = Duration::from_secs(3);
/// How often `--watch` looks for new files.
const WATCH_MS: u64 = 1_000;

pub(super) async fn run(pipelines: &Pipelines, args: &RunArgs, out: Out<'_>) -> Result<()> {
    let url = args.from_savepoint.as_deref().map(savepoint::location).transpose()?;
    let saved = match &url {
        Some(url) => Some(pipelines.savepoint(url, false).await?),
        None => None,
    };
    let kind = saved.as_ref().filter(|_| args.kind.is_empty()).map_or(&args.kind, |saved| &saved.kind);
    let name = args.name.as_ref().or(saved.as_ref().map(|saved| &saved.pipeline)).unwrap_or(kind);
    let reads_files = FILE_KINDS.contains(&kind.as_str());
    let keeps_arguments = saved.is_some() && args.args.is_none() && arguments(args, name, false)?.is_null();
    let given = if keeps_arguments { None } else { Some(arguments(args, name, reads_files)?) };
    let existed = pipelines.list().await?.iter().any(|info| info.name == *name);
    let (pipeline, arguments) = match url {
        Some(url) => {
            let (kind, may_drop) = (Some(kind.clone()), args.allow_non_restored_state);
            let restore = Restore { url, name: Some(name.clone()), kind, arguments: given, may_drop };
            savepoint::with_progress(pipelines).restore(&restore).await?;
            (pipelines.get(name), pipelines.get(name).info().await?.arguments)
        }
        None => (pipelines.launch_as(name, kind, &given).await?, given.unwrap_or_default()),
    };
    if existed {
        note(&format!("{name} was launched before. To start over: keystead pipeline cancel {name}"));
    }
    let is_watching = reads_files && !arguments["files"]["watch_ms"].is_null();
    let mut waits = args.wait || (reads_files && !is_watching);
    let is_enough = |report: &PipelineReport, elapsed| {
        waits |= !is_watching && report.stages.iter().any(|stage| stage.progress.is_some());
        args.detach || (!waits && elapsed >= PROBATION)
    };
    let report = match follow(&pipeline, is_enough).await {
        Ok(report) => report,
        Err(error) => return Err(after_failure(&pipeline, reads_files && !existed, error).await),
    };
    if args.connection.json {
        return print_json(out, &show::report_json(&report));
    }
    summary(&report, args, reads_files).iter().try_for_each(|line| print_line(out, line))
}

/// Removes a new pipeline that failed before it committed an event, so that the corrected command can use the name.
/// Otherwise the error also says how to resume.
async fn after_failure(pipeline: &RunningPipeline, may_remove: bool, mut error: Error) -> Error {
    let Some(report) = pipeline.show().await.ok().filter(|report| report.info.state == PipelineState::Failed) else {
        return error;
    };
    // This kind sets the file source's option `columns` itself.
    if report.info.kind == "rolling-total" && error.remedy.contains("`columns`") {
        error.remedy = "name the columns with --key, --time and --amount".to_owned();
    }
    let is_untouched = report.missing_partitions.is_empty() && report.stages.iter().all(|stage| stage.events_out == 0);
    if may_remove && is_untouched && pipeline.cancel().await.is_ok() {
        return error;
    }
    let name = pipeline.name();
    let next = format!("`keystead pipeline resume {name}` tries again, `keystead pipeline cancel {name}` removes it");
    let remedy = if error.remedy.is_empty() { next } else { format!("{}; {next}", error.remedy) };
    error.remedy(remedy)
}

fn usage(what: impl Into<String>, remedy: &str) -> Error {
    Error::new(Code::InvalidConfig, what).remedy(remedy)
}

/// `--args`, with the other options laid over it.
fn arguments(args: &RunArgs, name: &str, reads_files: bool) -> Result<Value> {
    let given = args.args.as_deref().map_or(Ok(Value::Null), serde_json::from_str).map_err(|error| {
        usage(format!("--args is not JSON: {error}"), r#"quote it for the shell: --args '{"limit": 500}'"#)
    })?;
    let mut options: Map<String, Value> = serde_json::from_value(json!(args.options)).unwrap_or_default();
    options.retain(|_, value| !value.is_null());
    if let Some(files) = file_options(args, &given)? {
        options.insert("files".to_owned(), json!(files));
    }
    if let Some(input) = &args.input {
        options.insert("input".to_owned(), absolute(input)?.into());
    }
    if options.is_empty() && !reads_files {
        return Ok(given);
    }
    let mut fields = match given {
        Value::Null => Map::new(),
        Value::Object(fields) => fields,
        _ => return Err(usage("--args is not a JSON object", "pass an object, or leave the other options out")),
    };
    fields.extend(options);
    if reads_files {
        if !fields.contains_key("input") {
            let remedy = format!("name a file, a directory or a glob: keystead pipeline run {} FILE", args.kind);
            return Err(usage(format!("{} needs input", args.kind), &remedy));
        }
        fields.entry("map").or_insert_with(|| name.into());
        for field in ["input", "output"] {
            if let Some(Value::String(path)) = fields.get_mut(field) {
                *path = absolute(Path::new(path))?;
            }
        }
    }
    Ok(fields.into())
}

/// The argument `files`, if options change it.
fn file_options(args: &RunArgs, given: &Value) -> Result<Option<FileOptions>> {
    if !args.options.watch && args.options.file_options.is_empty() {
        return Ok(None);
    }
    let remedy = "`keystead pipeline run --help` lists the options";
    let files = Option::<FileOptions>::deserialize(&given["files"]);
    let mut files = files.map_err(|error| usage(format!("--args: files: {error}"), remedy))?.unwrap_or_default();
    if args.options.watch {
        files.watch_ms.get_or_insert(WATCH_MS);
    }
    set_file_options(&mut files, &args.options.file_options, remedy).map(|()| Some(files))
}

/// Applies each `--option`.
pub(super) fn set_file_options(files: &mut FileOptions, options: &[String], remedy: &str) -> Result<()> {
    for option in options {
        let pair = option.split_once('=');
        let (name, value) = pair.ok_or_else(|| usage(format!("--option {option:?} is not NAME=VALUE"), remedy))?;
        files.set(name, value).map_err(|error| usage(error.to_string(), remedy))?;
    }
    Ok(())
}

/// Peers have working directories of their own.
pub(super) fn absolute(path: &Path) -> Result<String> {
    let unusable = |why: String| usage(format!("the path {path:?} cannot be used: {why}"), "name another path");
    let absolute = std::path::absolute(path).map_err(|error| unusable(error.to_string()))?;
    absolute.into_os_string().into_string().map_err(|_| unusable("it is not UTF-8".to_owned()))
}

fn summary(report: &PipelineReport, args: &RunArgs, reads_files: bool) -> Vec<String> {
    let (info, name) = (&report.info, &report.info.name);
    let mut lines = vec![match (info.state, info.finished_ms, report.stages.first()) {
        (PipelineState::Finished, Some(end), Some(source)) => {
            let took = show::duration(end.saturating_sub(info.launched_ms));
            format!("{name} has finished: {} events from source {} in {took}.", source.events_in, source.uid)
        }
        _ => format!("{name} is {}.", info.state.name()),
    }];
    let mut commands = Vec::new();
    if reads_files {
        let skipped = report.stages.iter().filter_map(|stage| stage.counters.get("rows_without_key"));
        lines.extend(skipped.map(|rows| format!("Rows skipped because they have no key: {rows}.")));
        lines.extend(info.arguments["output"].as_str().map(|dir| format!("Every row's total is written to {dir}.")));
        if let Some(map) = info.arguments["map"].as_str() {
            commands.extend([format!("top-k {map}"), format!("get {map} KEY")]);
        }
    }
    let late: u64 = report.stages.iter().map(|stage| stage.late).sum();
    if late > 0 {
        let remedy = if reads_files { " Sort the input by time, or raise --disorder." } else { "" };
        lines.push(format!("Events left out because they arrived too late: {late}.{remedy}"));
    }
    let dead: u64 = report.stages.iter().map(|stage| stage.dead_letters).sum();
    if dead > 0 {
        lines.push(format!("Events set aside in the map {name}.dead-letters: {dead}."));
        commands.push(format!("scan {name}.dead-letters"));
    }
    for stage in &report.stages {
        let states = stage.states.iter().map(|state| show::state_name(stage, state));
        commands.extend(states.map(|state| format!("pipeline state {name} {state}")));
    }
    commands.push(format!("pipeline show {name}"));
    let endpoint = match crate::config::address_list(&args.connection.endpoint).join(",") {
        default if default == "127.0.0.1:7401" => String::new(),
        other => format!(" --endpoint {other}"),
    };
    lines.push("Query it with:".to_owned());
    lines.extend(commands.iter().map(|command| format!("  keystead {command}{endpoint}")));
    lines
}
