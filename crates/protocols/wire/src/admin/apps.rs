//! The messages of the service `Apps`.

use crate::report::{AppInfo, AppList, AppVersionInfo, FunctionFieldInfo, FunctionInfo, WorkerInfo};
use grid_proto::keystead::v1;
use keystead_meta::apps::{App, Function, Functions, Version};

pub fn function_to_wire(name: &str, function: &Function) -> v1::FunctionDeclaration {
    let Function { kind, parameters, results, retracts, concurrency, timeout_ms, .. } = function.clone();
    let field = |(name, sql_type)| v1::FunctionField { name, sql_type };
    let [parameters, results] = [parameters, results].map(|fields| fields.into_iter().map(field).collect());
    v1::FunctionDeclaration { name: name.to_owned(), kind, parameters, results, retracts, concurrency, timeout_ms }
}

pub fn functions_from_wire(declared: Vec<v1::FunctionDeclaration>) -> Functions {
    let function = |v1::FunctionDeclaration { name, kind, parameters, results, retracts, concurrency, timeout_ms }| {
        let field = |field: v1::FunctionField| (field.name, field.sql_type);
        let [parameters, results] = [parameters, results].map(|fields| fields.into_iter().map(field).collect());
        let extra = Default::default();
        (name.to_lowercase(), Function { kind, parameters, results, retracts, concurrency, timeout_ms, extra })
    };
    declared.into_iter().map(function).collect()
}

fn function_info(function: v1::FunctionDeclaration) -> FunctionInfo {
    let kind = function.kind().as_str_name().trim_start_matches("FUNCTION_KIND_").to_lowercase();
    let v1::FunctionDeclaration { name, parameters, results, retracts, concurrency, timeout_ms, .. } = function;
    let field = |v1::FunctionField { name, sql_type }| FunctionFieldInfo { name, sql_type };
    let [parameters, results] = [parameters, results].map(|fields| fields.into_iter().map(field).collect());
    FunctionInfo { name, kind, parameters, results, retracts, concurrency, timeout_ms }
}

pub fn app_to_wire(name: &str, app: &App) -> v1::AppInfo {
    let version = |Version { number, file_name, bytes, sha256, deployed_ms, .. }| v1::AppVersionInfo {
        number,
        file_name,
        bytes,
        sha256,
        deployed_ms,
    };
    v1::AppInfo {
        name: name.to_owned(),
        active_version: app.active,
        tasks: app.tasks.iter().cloned().collect(),
        versions: app.versions.iter().cloned().map(version).collect(),
        functions: app.functions.iter().map(|(name, function)| function_to_wire(name, function)).collect(),
    }
}

pub fn app_from_wire(v1::AppInfo { name, active_version, tasks, versions, functions }: v1::AppInfo) -> AppInfo {
    let version = |v1::AppVersionInfo { number, file_name, bytes, sha256, deployed_ms }| AppVersionInfo {
        number,
        file_name,
        bytes,
        sha256,
        deployed_ms,
    };
    let functions = functions.into_iter().map(function_info).collect();
    AppInfo { name, active_version, tasks, functions, versions: versions.into_iter().map(version).collect() }
}

pub fn worker_to_wire(worker: WorkerInfo) -> v1::WorkerInfo {
    let WorkerInfo { app, peer, version, problem, calls, failures, call_micros, restarts, log } = worker;
    v1::WorkerInfo { app, peer, version, problem, calls, failures, call_micros, restarts, log }
}

fn worker_from_wire(worker: v1::WorkerInfo) -> WorkerInfo {
    let v1::WorkerInfo { app, peer, version, problem, calls, failures, call_micros, restarts, log } = worker;
    WorkerInfo { app, peer, version, problem, calls, failures, call_micros, restarts, log }
}

pub fn app_list_from_wire(reply: v1::ListAppsReply) -> AppList {
    AppList {
        apps: reply.apps.into_iter().map(app_from_wire).collect(),
        workers: reply.workers.into_iter().map(worker_from_wire).collect(),
        silent_peers: reply.silent_peers,
    }
}
