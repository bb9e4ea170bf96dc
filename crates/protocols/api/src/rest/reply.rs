//! Responses: JSON, and errors with their HTTP status.

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use http::{HeaderValue, StatusCode, header};
use keystead_base::error::{Class, Code, Error, Retry};
use keystead_node::access::{Denial, DenialKind};
use keystead_web::guard::Refusal;
use keystead_web::input::Invalid;
use keystead_wire as wire;
use serde::Serialize;
use serde_json::{Value, json};

pub(super) type Reply = Result<Response, Failure>;

pub(super) fn content(content_type: &'static str, body: impl Into<Body>) -> Response {
    ([(header::CONTENT_TYPE, content_type)], body.into()).into_response()
}

pub(super) fn json(value: &impl Serialize) -> Reply {
    let mut bytes = serde_json::to_vec(value).map_err(|error| Error::internal(error.to_string()))?;
    bytes.push(b'\n');
    Ok(content("application/json", bytes))
}

pub(super) fn invalid(what: impl Into<String>) -> Error {
    Error::new(Code::InvalidRequest, what).remedy("correct the request; /api/v1/openapi.json describes its form")
}

pub(super) fn error_json(error: &Error) -> Value {
    let (class, retry, usual_remedy) = error.code.facts();
    // The usual remedies of these refer to session stamps, which an HTTP client does not have.
    let remedy = match class {
        Class::OutcomeUnknown => "the change may have been applied: read the current state before repeating it",
        Class::DeadlineExceeded if error.remedy == usual_remedy => "try again",
        _ => &error.remedy,
    };
    let some = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    json!({
        "code": error.code.to_string(),
        "what": error.what,
        "place": some(&error.place),
        "remedy": some(remedy),
        "retry": retry != Retry::Never && class != Class::OutcomeUnknown,
    })
}

/// An error with its HTTP status.
pub(super) struct Failure {
    status: StatusCode,
    error: Box<Error>,
}

impl Failure {
    pub(super) fn new(status: StatusCode, error: Error) -> Self {
        Failure { status, error: Box::new(error) }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let status = match (error.code.facts().0, error.code) {
            (_, Code::TooLarge) => StatusCode::PAYLOAD_TOO_LARGE,
            (_, Code::ResendFrom) | (Class::Conflict, _) => StatusCode::CONFLICT,
            (Class::BadRequest, _) => StatusCode::BAD_REQUEST,
            (Class::NotFound, _) => StatusCode::NOT_FOUND,
            (Class::Unavailable, _) => StatusCode::SERVICE_UNAVAILABLE,
            (Class::OutcomeUnknown | Class::DeadlineExceeded, _) => StatusCode::GATEWAY_TIMEOUT,
            (Class::Exhausted, code) if code.retry() == Retry::SamePeer => StatusCode::TOO_MANY_REQUESTS,
            (Class::Exhausted, _) => StatusCode::INSUFFICIENT_STORAGE,
            (Class::UserCode, _) => StatusCode::UNPROCESSABLE_ENTITY,
            (Class::Denied, _) => StatusCode::FORBIDDEN,
            (Class::DataLoss | Class::Internal, _) => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Failure::new(status, error)
    }
}

impl From<Denial> for Failure {
    fn from(Denial { kind, error }: Denial) -> Self {
        match kind {
            DenialKind::Unauthenticated => Failure { status: StatusCode::UNAUTHORIZED, error },
            DenialKind::RateLimited => Failure { status: StatusCode::TOO_MANY_REQUESTS, error },
            DenialKind::Forbidden | DenialKind::Failed => (*error).into(),
        }
    }
}

impl From<tonic::Status> for Failure {
    fn from(status: tonic::Status) -> Self {
        let error = wire::error_from_status(&status);
        match status.code() {
            tonic::Code::Unauthenticated => Failure::new(StatusCode::UNAUTHORIZED, error),
            _ => error.into(),
        }
    }
}

impl From<Invalid> for Failure {
    fn from(Invalid(what): Invalid) -> Self {
        invalid(what).into()
    }
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        let code = if refusal == Refusal::NotJson { Code::InvalidRequest } else { Code::Unauthorized };
        Failure::new(refusal.status(), Error::new(code, refusal.what()).remedy(refusal.remedy()))
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let body = format!("{}\n", json!({ "error": error_json(&self.error) }));
        let mut response = (self.status, content("application/json", body)).into_response();
        if self.status == StatusCode::UNAUTHORIZED {
            // Not `Basic`, for which a browser would show its own dialog and then repeat the password unasked.
            response.headers_mut().insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        response
    }
}
