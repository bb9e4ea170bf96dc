//! The messages of the service `Apps`.

use crate::report::{AppInfo, AppList, AppVersionInfo, WorkerInfo};
use grid_proto::keystead::v1;
use keystead_meta::apps::{App, Version};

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
    }
}

pub fn app_from_wire(v1::AppInfo { name, active_version, tasks, versions }: v1::AppInfo) -> AppInfo {
    let version = |v1::AppVersionInfo { number, file_name, bytes, sha256, deployed_ms }| AppVersionInfo {
        number,
        file_name,
        bytes,
        sha256,
        deployed_ms,
    };
    AppInfo { name, active_version, tasks, versions: versions.into_iter().map(version).collect() }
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
