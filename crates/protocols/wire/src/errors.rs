//! Converts errors: to messages on streams, and to a status with details in unary calls.

use grid_proto::keystead::v1;
use keystead_base::error::{Code, Error, Retry};
use prost::Message;
use tonic::Status;
use tonic::metadata::{MetadataMap, MetadataValue};

/// The metadata key that carries a unary call's `KSnnnn` code.
pub use keystead_net::grpc::CODE_METADATA;

/// Names our error among the details of a `google.rpc.Status`.
pub const ERROR_TYPE_URL: &str = "type.googleapis.com/keystead.v1.Error";

/// The details of a `google.rpc.Status`. Its other fields repeat the call's status.
#[derive(Clone, PartialEq, Message)]
struct RpcDetails {
    #[prost(message, repeated, tag = "3")]
    details: Vec<prost_types::Any>,
}

/// Reads an error that is bare or wrapped. A proxy that changes the user agent makes a peer wrap it.
fn error_in_details(bytes: &[u8]) -> Option<v1::Error> {
    let decode = |bytes: &[u8]| v1::Error::decode(bytes).ok().filter(|error| !error.code.is_empty());
    decode(bytes).or_else(|| {
        let details = RpcDetails::decode(bytes).ok()?.details;
        decode(&details.iter().find(|any| any.type_url == ERROR_TYPE_URL)?.value)
    })
}

/// Converts an error to protobuf, for a stream or the details of a status.
pub fn error_to_wire(error: &Error) -> v1::Error {
    let retry = match error.code.retry() {
        Retry::Never => v1::Retry::Never,
        Retry::SamePeer => v1::Retry::SamePeer,
        Retry::OtherPeer => v1::Retry::OtherPeer,
    };
    v1::Error {
        code: error.code.to_string(),
        what: error.what.clone(),
        place: error.place.clone(),
        remedy: error.remedy.clone(),
        retry: retry.into(),
        leader: error.leader.clone().unwrap_or_default(),
        resend_from: error.resend_from.unwrap_or(0),
    }
}

/// The error that a message carries. A code that this version does not know keeps its retry
/// advice: `Overloaded` and `PeerUnreachable` stand for "same peer" and "other peer".
pub fn error_from_wire(error: v1::Error) -> Error {
    let number = error.code.strip_prefix("KS").and_then(|number| number.parse().ok());
    let known = number.and_then(Code::from_number);
    let code = known.unwrap_or(match v1::Retry::try_from(error.retry) {
        Ok(v1::Retry::SamePeer) => Code::Overloaded,
        Ok(v1::Retry::OtherPeer) => Code::PeerUnreachable,
        _ => Code::Internal,
    });
    let what = if known.is_some() { error.what } else { format!("{}: {}", error.code, error.what) };
    Error {
        code,
        what,
        place: error.place,
        remedy: error.remedy,
        leader: Some(error.leader).filter(|leader| !leader.is_empty()),
        resend_from: Some(error.resend_from).filter(|number| *number != 0),
    }
}

/// How the message of a failed login begins.
pub const LOGIN_FAILED: &str = "authentication failed: ";

/// The status of a unary call that failed.
pub fn status(error: &Error) -> Status {
    // The guard reports failed logins by their type. Credentials can also be revoked during a call, and that refusal
    // arrives as an `Error`, whose code is that of a missing grant too.
    if error.code == Code::Unauthorized && error.what.starts_with(LOGIN_FAILED) {
        return failed_login_status(error);
    }
    status_with(error.code.grpc().into(), error)
}

/// The status of a call whose credentials are missing or not valid.
pub fn failed_login_status(error: &Error) -> Status {
    status_with(tonic::Code::Unauthenticated, error)
}

fn status_with(code: tonic::Code, error: &Error) -> Status {
    let mut metadata = MetadataMap::new();
    if let Ok(code) = MetadataValue::try_from(error.code.to_string()) {
        metadata.insert(CODE_METADATA, code);
    }
    let details = error_to_wire(error).encode_to_vec().into();
    Status::with_details_and_metadata(code, error.to_string(), details, metadata)
}

/// The error of a status: the one in its details, else the nearest to its gRPC code.
pub fn error_from_status(status: &Status) -> Error {
    if let Some(error) = error_in_details(status.details()) {
        return error_from_wire(error);
    }
    // A rejected connection has no details: the code is in the metadata and the text in the message.
    let named = status.metadata().get(CODE_METADATA).and_then(|code| code.to_str().ok());
    let known = named.and_then(|code| code.strip_prefix("KS")?.parse().ok()).and_then(Code::from_number);
    if let (Some(named), Some(code)) = (named, known) {
        let said = status.message();
        let what = said.strip_prefix(named).and_then(|rest| rest.strip_prefix(": ")).unwrap_or(said);
        return Error::new(code, what).remedy("");
    }
    let code = match status.code() {
        tonic::Code::DeadlineExceeded => Code::DeadlineExceeded,
        tonic::Code::ResourceExhausted => Code::Overloaded,
        tonic::Code::OutOfRange => Code::TooLarge,
        tonic::Code::InvalidArgument => Code::InvalidRequest,
        tonic::Code::Unimplemented => Code::ProtocolMismatch,
        tonic::Code::PermissionDenied | tonic::Code::Unauthenticated => Code::Unauthorized,
        // tonic reports a broken connection with one of these codes.
        tonic::Code::Unavailable | tonic::Code::Cancelled | tonic::Code::Unknown | tonic::Code::Internal => {
            Code::PeerUnreachable
        }
        _ => Code::Internal,
    };
    Error::new(code, status.message().to_owned())
}
