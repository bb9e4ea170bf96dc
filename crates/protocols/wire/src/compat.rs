//! Released conversions of a [`Request`]. Each calls the conversion of a [`Command`].

use super::replies::{Kind, kv_outcome_to_wire};
use super::requests::{kv_command_from_wire, kv_command_to_wire, task_command_from_wire, task_command_to_wire};
use super::values::bad;
use grid_proto::keystead::v1;
use keystead_base::config::Limits;
use keystead_base::error::{Error, Result};
use keystead_base::types::{Command, Op, Reply, Request};

fn unsupported() -> Error {
    bad("the operation cannot be expressed as a `Request`")
}

/// Checks a request to the `Kv` service.
///
/// # Errors
/// `InvalidRequest`, `InvalidName`, `TooLarge`, `WrongCodec`.
pub fn kv_request_from_wire(op: Option<v1::kv_request::Op>, limits: &Limits) -> Result<(Kind, Request)> {
    let request = kv_command_from_wire(op, limits)?.1.into_request().ok_or_else(unsupported)?;
    let kind = match request.op {
        Op::Get { .. } => Kind::Get,
        Op::Put { .. } => Kind::Put,
        Op::Touch { .. } => Kind::Touch,
        Op::Delete { .. } => Kind::Delete,
        Op::Increment { .. } => Kind::Increment,
        Op::GetMany { .. } => Kind::GetMany,
        Op::PutMany { .. } => Kind::PutMany,
        Op::Transact { .. } => Kind::Transact,
        Op::Scan { .. } => Kind::Scan,
        Op::Size { .. } => Kind::Size,
        Op::Clear { .. } => Kind::Clear,
        Op::Task { .. } | Op::PartitionTask { .. } | Op::Barrier { .. } | Op::Job { .. } | Op::Forget { .. } => {
            return Err(unsupported());
        }
    };
    Ok((kind, request))
}

/// Checks a request to the `Tasks` service.
///
/// # Errors
/// `InvalidRequest`, `InvalidName`, `TooLarge`, `TaskCodec`.
pub fn task_request_from_wire(submit: Option<v1::SubmitRequest>, limits: &Limits) -> Result<Request> {
    task_command_from_wire(submit, limits)?.into_request().ok_or_else(unsupported)
}

/// Converts a request for the `Kv` service to protobuf; `None` for a task.
pub fn kv_request_to_wire(request: Request) -> Option<v1::kv_request::Op> {
    kv_command_to_wire(Command::from(request))
}

/// Converts a task for the `Tasks` service to protobuf; `None` for any other operation.
pub fn task_request_to_wire(request: Request) -> Option<v1::SubmitRequest> {
    task_command_to_wire(Command::from(request))
}

/// Converts the outcome of a `Kv` request to a stream reply.
pub fn kv_reply_to_wire(kind: Kind, outcome: Result<Reply>) -> v1::kv_reply::Result {
    kv_outcome_to_wire(kind.encoder(), outcome)
}
