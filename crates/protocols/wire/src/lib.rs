//! Converts between the generated protobuf types and the grid's requests, replies and errors.
//!
//! Messages of `keystead.v1` are untrusted, so every field is checked against the limits. The conversions are pure and
//! never panic on any message.

#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used, clippy::expect_used)]
#![allow(missing_docs, reason = "most public items serve only the crates above")]

mod admin;
mod cluster;
mod compute;
mod errors;
#[cfg(test)]
mod fuzz;
mod in_process;
mod jobs;
mod msgpack_json;
mod options;
pub mod pipelines;
mod replies;
#[warn(missing_docs)]
pub mod report;
mod requests;
pub mod savepoints;
mod scans;
mod sql;
mod stamper;
mod transactions;
mod values;
pub mod view;
mod watch;

pub use admin::apps::{
    app_from_wire, app_list_from_wire, app_to_wire, function_to_wire, functions_from_wire, worker_to_wire,
};
pub use admin::doctor::{checkup_from_wire, checkup_to_wire};
pub use admin::movement::{pause_from_wire, pause_to_wire, rebalance_from_wire, rebalance_to_wire};
pub use admin::partitioning::{partitioning_from_wire, partitioning_to_wire};
pub use admin::preview::{preview_from_wire, preview_to_wire, what_if_from_wire, what_if_to_wire};
pub use admin::recovery::{recovery_from_wire, recovery_to_wire};
pub use cluster::{
    explanation_from_wire, explanation_to_wire, map_from_wire, map_spec_from_wire, map_spec_to_wire, map_to_wire,
    member_from_wire, member_to_wire, node_id, partition_from_wire, partition_to_wire, placement_from_wire,
    placement_to_wire,
};
pub use compute::{
    broadcast_from_wire, broadcast_to_wire, partition_answer_from_wire, partition_answer_to_wire,
    scatter_event_from_wire, scatter_event_to_wire, scatter_from_wire, scatter_to_wire,
};
pub use errors::ERROR_TYPE_URL;
pub use errors::{
    CODE_METADATA, LOGIN_FAILED, error_from_status, error_from_wire, error_to_wire, failed_login_status, status,
};
pub use in_process::{LocalPeer, Replies};
pub use jobs::{job_from_wire, job_to_wire, start_job_from_wire, start_job_to_wire};
pub use msgpack_json::msgpack_as_json;
pub use replies::delete_reply;
pub use replies::get_many_reply;
pub use replies::get_reply;
pub use replies::increment_reply;
pub use replies::put_many_reply;
pub use replies::put_reply;
pub use replies::submit_reply;
pub use replies::touch_reply;
pub use replies::{Kind, kv_reply_from_wire, kv_reply_to_wire, task_reply_from_wire, task_reply_to_wire};
pub use requests::{kv_request_from_wire, kv_request_to_wire, task_request_from_wire, task_request_to_wire};
pub use scans::clear_reply;
pub use scans::scan_reply;
pub use scans::size_reply;
pub use scans::transact_reply;
pub use sql::subscribe_statement;
pub use stamper::{Stamped, Stamper};
pub use transactions::{
    commit_from_wire, commit_reply, commit_to_wire, transaction_reply_from_wire, transaction_reply_to_wire,
};
pub use values::{
    ack_level_name, check_key, check_name, key_codec_from_wire, key_codec_to_wire, value_codec_from_wire,
    value_codec_to_wire,
};
pub use values::{
    check_size, new_value, payload_from_wire, payload_to_wire, stored_from_wire, stored_to_wire, value_to_wire,
};
pub use watch::{
    local_entry_from_wire, local_entry_to_wire, watch_message_from_wire, watch_message_to_wire,
    watch_request_from_wire, watch_request_to_wire,
};

/// The metadata key under which a client sends its grid id, if known: 32 hex digits.
pub const GRID_METADATA: &str = "keystead-grid";

#[cfg(test)]
mod tests;
