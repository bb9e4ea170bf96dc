//! Pipelines that need an operator.

use crate::admin::doctor::observations::GridObservations;
use keystead_wire::report::{Finding, Severity};

/// A pipeline has stopped in front of an error.
pub fn failed(observations: &GridObservations) -> Vec<Finding> {
    let finding = |(name, error): &(String, String)| {
        let what = format!("the pipeline {name} has failed, so its maps, views and sinks are out of date");
        Finding::new(Severity::Warning, "pipeline_failed", what, "correct the cause and resume it, or cancel it")
            .shown_by(error)
            .run(format!("keystead pipeline resume {name}"))
    };
    observations.failed_pipelines.iter().map(finding).collect()
}

/// A map keeps its changes for a pipeline that does not take them.
pub fn journal_grows(observations: &GridObservations) -> Vec<Finding> {
    let finding = |(name, map): &(String, String)| {
        let what = format!("the journal of the map {map} grows, because the pipeline {name} is not running");
        Finding::new(
            Severity::Warning,
            "journal_grows",
            what,
            "resume or cancel it before writes to the map have to wait",
        )
        .run(format!("keystead pipeline resume {name}"))
    };
    observations.halted_followers.iter().map(finding).collect()
}

/// A database keeps much of its log for a pipeline, or has lost what the pipeline needs.
pub fn source_log(observations: &GridObservations) -> Vec<Finding> {
    let finding = |(name, what, remedy): &(String, String, String)| {
        Finding::new(Severity::Warning, "source_log", format!("the pipeline {name}: {what}"), remedy.as_str())
            .run(format!("keystead pipeline show {name}"))
    };
    observations.source_warnings.iter().map(finding).collect()
}
