//! What every gRPC call passes first: whether it is meant for this grid, a limit on calls under way, and words for
//! what tonic refuses by itself (a message over the limit, one that cannot be read).
//!
//! In: calls of clients. Out: the same, or a status with a code. A call counts until its last reply
//! is out, so that streams count as long as they are open. Never looks into a message.

use super::details::Form;
use super::wire;
use crate::config::Limits;
use crate::error::{Code, Error};
use crate::node::GridService;
use axum::body::{Body, HttpBody};
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;

/// The metadata in which a client names its grid, if it knows it: 32 hex digits.
pub const GRID_METADATA: &str = "keystead-grid";

/// Lets so many calls in at once, and those for other grids not at all.
#[derive(Clone)]
pub(super) struct Guard {
    service: Arc<dyn GridService>,
    places: Arc<Semaphore>,
    most: usize,
}

impl Guard {
    pub(super) fn new(service: Arc<dyn GridService>, limits: &Limits) -> Self {
        Guard { service, places: Arc::new(Semaphore::new(limits.max_calls)), most: limits.max_calls }
    }
}

/// Refuses a call that names another grid than the peer's.
fn check_grid(service: &dyn GridService, request: &Request) -> Result<(), Error> {
    let Some(named) = request.headers().get(GRID_METADATA) else { return Ok(()) };
    match service.grid() {
        Some(here) if named.as_bytes() != here.to_string().as_bytes() => {
            let what = format!("this peer belongs to grid {here}, and the call is meant for another");
            Err(Error::new(Code::ForeignGrid, what).remedy("connect anew, with an address of the grid that is meant"))
        }
        _ => Ok(()),
    }
}

/// The refusal of what goes over a limit of this peer.
pub(super) fn overloaded(most: usize, what: &str) -> Error {
    Error::new(Code::Overloaded, format!("this peer has {most} {what}, its limit"))
        .remedy("close what is not needed, ask another peer, or raise the limit in the [limits] table")
}

/// Lets a call in, or refuses it.
pub(super) async fn admit(State(guard): State<Guard>, request: Request, next: Next) -> Response {
    let form = Form::of_request(request.headers());
    let mut response = respond(guard, form, request, next).await;
    form.convert(response.headers_mut());
    response
}

async fn respond(guard: Guard, form: Form, request: Request, next: Next) -> Response {
    if let Err(error) = check_grid(&*guard.service, &request) {
        return wire::status(&error).into_http();
    }
    let Ok(place) = guard.places.clone().try_acquire_owned() else {
        return wire::status(&overloaded(guard.most, "calls under way")).into_http();
    };
    let response = next.run(request).await;
    let refused = Status::from_header_map(response.headers()).and_then(|status| said_by_transport(&status));
    match refused {
        Some(error) => wire::status(&error).into_http(),
        None => response.map(|body| Body::new(Counted { body, form, _place: place })),
    }
}

/// The error behind a status that tonic made itself; `None` for any other.
pub(super) fn said_by_transport(status: &Status) -> Option<Error> {
    if !status.details().is_empty() {
        return None;
    }
    let text = status.message();
    if text.contains("message length too large") {
        let numbers: Vec<&str> = text.split(|c: char| !c.is_ascii_digit()).filter(|part| !part.is_empty()).collect();
        let [found, limit] = numbers[..] else { return Some(Error::new(Code::TooLarge, text)) };
        let what = format!("the message has {found} bytes; the limit is {limit}");
        return Some(Error::new(Code::TooLarge, what).remedy(
            "send fewer entries at once; the bound is max_message_bytes in the [limits] table of the configuration file",
        ));
    }
    let unreadable = status.code() == tonic::Code::Internal && text.to_ascii_lowercase().contains("protobuf");
    unreadable.then(|| {
        let short: String = text.chars().take(200).collect();
        Error::new(Code::InvalidRequest, format!("the message cannot be read: {short}"))
            .remedy("make the client from the .proto files of this version; reflection serves them")
    })
}

/// A body that keeps its call's place until it ends.
struct Counted {
    body: Body,
    /// For a stream that ends with an error.
    form: Form,
    _place: OwnedSemaphorePermit,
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
