//! Apps and their workers.

#![allow(missing_docs, reason = "workers.proto describes the fields")]

use serde::{Deserialize, Serialize};

/// The largest file that can be deployed.
pub const MAX_APP_BYTES: usize = 32 << 20;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct AppList {
    pub apps: Vec<AppInfo>,
    pub workers: Vec<WorkerInfo>,
    pub silent_peers: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct AppInfo {
    pub name: String,
    pub active_version: u32,
    pub tasks: Vec<String>,
    pub versions: Vec<AppVersionInfo>,
    pub functions: Vec<FunctionInfo>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct FunctionInfo {
    pub name: String,
    pub kind: String,
    pub parameters: Vec<FunctionFieldInfo>,
    pub results: Vec<FunctionFieldInfo>,
    pub retracts: bool,
    pub concurrency: u32,
    pub timeout_ms: u32,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct FunctionFieldInfo {
    pub name: String,
    pub sql_type: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct AppVersionInfo {
    pub number: u32,
    pub file_name: String,
    pub bytes: u64,
    pub sha256: String,
    pub deployed_ms: u64,
}

/// An app on one peer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct WorkerInfo {
    pub app: String,
    pub peer: String,
    pub version: Option<u32>,
    pub problem: String,
    pub calls: u64,
    pub failures: u64,
    pub call_micros: u64,
    pub restarts: u64,
    pub log: Vec<String>,
}
