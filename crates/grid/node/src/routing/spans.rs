//! The spans of a request on its way to a partition's leader. They name the operation and the map, never a key, a value
//! or an error's message.

use keystead_base::error::Result;
use keystead_base::types::{GroupId, Request};
use keystead_telemetry::spans::{self, Kind};
use tracing::Span;

fn describe(span: &Span, request: &Request) {
    let footprint = request.op.footprint();
    span.record("db.operation.name", footprint.name).record("db.collection.name", footprint.map);
}

/// The span of a request on an `Exchange` stream. A stream outlives any trace, so each request is sampled by itself.
#[inline]
pub fn streamed(request: &Request) -> Span {
    if !spans::sample() {
        return Span::none();
    }
    let span = spans::root(&format!("exchange {}", request.op.footprint().name));
    describe(&span, request);
    span
}

/// The span of one attempt within the current request.
pub(super) fn attempt(name: &str, kind: Kind, group: GroupId, request: &Request) -> Span {
    let span = spans::child(name, kind);
    if !span.is_disabled() {
        describe(&span, request);
        place(&span, group);
    }
    span
}

/// Records the partition. The meta group has no number.
#[inline]
pub fn place(span: &Span, group: GroupId) {
    if !span.is_disabled() {
        span.record("keystead.partition", group.partition().map(|partition| i64::from(partition.0)));
    }
}

/// Records a failure, and passes the outcome on.
#[inline]
pub fn finish<T>(span: &Span, outcome: Result<T>) -> Result<T> {
    if let Err(error) = &outcome
        && !span.is_disabled()
    {
        spans::fail(span, &error.code.to_string());
    }
    outcome
}
