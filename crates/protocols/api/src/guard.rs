//! Admission control for gRPC calls: checks the grid id, limits the calls in flight, and applies access control.
//!
//! Also gives error codes to the failures that tonic raises itself (an oversized or undecodable message). A call counts
//! until its last reply is sent, so a stream counts while it is open. Message contents are never inspected.

use super::details::Form;
use super::{access, wire};
use axum::body::{Body, HttpBody};
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use bytes::Bytes;
use futures::future::OptionFuture;
use http::request::Parts;
use hyper::body::{Frame, SizeHint};
use keystead_base::config::Limits;
use keystead_base::error::{Code, Error};
use keystead_net::Seat;
use keystead_node::GridService;
use keystead_node::access::Access;
use keystead_wire::GRID_METADATA;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;
use tracing::Instrument;

/// Limits concurrent calls and rejects calls meant for another grid.
#[derive(Clone)]
pub(super) struct Guard {
    service: Arc<dyn GridService>,
    access: Option<Arc<Access>>,
    permits: Arc<Semaphore>,
    /// Once users exist, health checks count apart, so that callers without a login cannot use up `permits`.
    health_permits: Arc<Semaphore>,
    probe_permits: Arc<Semaphore>,
    most: usize,
}

impl Guard {
    pub(super) fn new(service: Arc<dyn GridService>, limits: &Limits) -> Self {
        Guard {
            access: service.access(),
            service,
            permits: Arc::new(Semaphore::new(limits.max_calls)),
            health_permits: Arc::new(Semaphore::new(limits.max_calls)),
            probe_permits: Arc::new(Semaphore::new(limits.max_calls)),
            most: limits.max_calls,
        }
    }
}

/// Rejects a call whose grid id differs from this peer's.
fn check_grid(service: &dyn GridService, request: &Request) -> Result<(), Error> {
    let Some(named) = request.headers().get(GRID_METADATA) else { return Ok(()) };
    match service.grid() {
        Some(here) if named.as_bytes() != here.to_string().as_bytes() => {
            let what = format!("this peer belongs to grid {here}, and the call is meant for another");
            Err(Error::new(Code::ForeignGrid, what).remedy("reconnect with an address of the intended grid"))
        }
        _ => Ok(()),
    }
}

/// The error for a request that exceeds a limit of this peer.
pub(super) fn overloaded(most: usize, what: &str) -> Error {
    Error::new(Code::Overloaded, format!("this peer has {most} {what}, its limit"))
        .remedy("close unused streams and calls, use another peer, or raise the limit in the [limits] table")
}

/// Admits or rejects a call.
pub(super) async fn admit(State(guard): State<Guard>, request: Request, next: Next) -> Response {
    let form = Form::of_request(request.headers());
    let span = super::trace::grpc_span(&request);
    let mut response = respond(guard, form, request, next).instrument(span.clone()).await;
    form.convert(response.headers_mut());
    super::trace::finish(span, response)
}

async fn respond(guard: Guard, form: Form, request: Request, next: Next) -> Response {
    if let Err(error) = check_grid(&*guard.service, &request) {
        return wire::status(&error).into_http();
    }
    let (mut head, body) = request.into_parts();
    let permit = match permit(&guard, &mut head).await {
        Ok(permit) => permit,
        Err(refusal) => return refusal.into_http(),
    };
    let response = next.run(Request::from_parts(head, body)).await;
    let refused = Status::from_header_map(response.headers()).and_then(|status| transport_error(&status));
    match refused {
        Some(error) => wire::status(&error).into_http(),
        None => response.map(|body| Body::new(Counted { body, form, _permit: permit })),
    }
}

/// Checks a call's caller, and returns what the call holds while it runs. Until its connection has logged in, a call
/// counts only against that connection's few.
async fn permit(guard: &Guard, head: &mut Parts) -> Result<OwnedSemaphorePermit, Status> {
    let is_health = head.uri.path().starts_with("/grpc.health.v1.");
    let counts_apart = is_health && guard.access.as_ref().is_some_and(|access| access.has_sign_of_users());
    let permits = match counts_apart {
        // Strangers' watches must not make the peer fail its probes.
        true if head.uri.path().ends_with("/Check") => &guard.probe_permits,
        true => &guard.health_permits,
        false => &guard.permits,
    };
    let take = || permits.clone().try_acquire_owned();
    let refusal = |_| wire::status(&overloaded(guard.most, "calls in flight"));
    let seat = head.extensions.get::<Arc<Seat>>().filter(|_| !is_health).cloned();
    let of_stranger = OptionFuture::from(seat.as_deref().map(Seat::call)).await.flatten();
    let is_stranger = of_stranger.is_some();
    let permit = of_stranger.map_or_else(take, Ok).map_err(refusal)?;
    access::admit(guard.access.as_ref(), head).await.map_err(|denial| match denial.is_failed_login() {
        true => wire::failed_login_status(&denial.error),
        false => wire::status(&denial.error),
    })?;
    let Some(seat) = seat.filter(|_| is_stranger) else { return Ok(permit) };
    // A stream is let in while the users are not known.
    if guard.access.as_ref().is_none_or(|access| access.is_known()) {
        seat.logged_in();
    }
    take().map_err(refusal)
}

/// Converts a status that tonic generated itself to a coded error; `None` for any other status.
pub(super) fn transport_error(status: &Status) -> Option<Error> {
    if !status.details().is_empty() {
        return None;
    }
    let text = status.message();
    if text.contains("message length too large") {
        let numbers: Vec<&str> = text.split(|c: char| !c.is_ascii_digit()).filter(|part| !part.is_empty()).collect();
        let [found, limit] = numbers[..] else { return Some(Error::new(Code::TooLarge, text)) };
        let what = format!("the message has {found} bytes; the limit is {limit}");
        return Some(Error::new(Code::TooLarge, what).remedy(
            "send fewer entries per message; the limit is max_message_bytes in the [limits] table of the \
             configuration file",
        ));
    }
    let unreadable = status.code() == tonic::Code::Internal && text.to_ascii_lowercase().contains("protobuf");
    unreadable.then(|| {
        let short: String = text.chars().take(200).collect();
        Error::new(Code::InvalidRequest, format!("the message cannot be read: {short}"))
            .remedy("generate the client from this version's .proto files, which gRPC reflection serves")
    })
}

/// A response body that holds its call's permit until it ends.
struct Counted {
    body: Body,
    /// For a stream that ends with an error.
    form: Form,
    _permit: OwnedSemaphorePermit,
}

impl HttpBody for Counted {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let form = self.form;
        Pin::new(&mut self.body).poll_frame(context).map_ok(|frame| match frame.into_trailers() {
            Ok(mut trailers) => {
                form.convert(&mut trailers);
                Frame::trailers(trailers)
            }
            Err(data) => data,
        })
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
