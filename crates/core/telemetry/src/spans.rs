//! The spans of requests, their sampling, and W3C trace context.
//!
//! Sampling happens before a span is created, so a request that is not traced costs one atomic load while no subscriber
//! wants the level `DEBUG`, and a few more instructions otherwise. Functions return a disabled span in that case.

use opentelemetry::Context;
use opentelemetry::trace::{SpanContext, SpanId, TraceContextExt, TraceFlags, TraceId, TraceState};
use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tracing::field::Empty;
use tracing::level_filters::LevelFilter;
use tracing::{Level, Span};
use tracing_opentelemetry::OpenTelemetrySpanExt;

/// The `tracing` target of all spans.
pub const TARGET: &str = "keystead::request";
/// Their level.
pub const LEVEL: Level = Level::DEBUG;

/// The sampled share of requests, out of `u64::MAX`. An embedding program gets every span and samples them itself.
static THRESHOLD: AtomicU64 = AtomicU64::new(u64::MAX);

/// Sets the share of requests without a `traceparent` that this process traces, from 0 to 1.
pub fn set_ratio(ratio: f64) {
    THRESHOLD.store((ratio * u64::MAX as f64) as u64, Relaxed);
}

/// Whether some subscriber may want the spans.
#[inline]
pub fn enabled() -> bool {
    LEVEL <= LevelFilter::current()
}

/// Whether to trace a request that has no `traceparent`.
#[inline]
pub fn sample() -> bool {
    enabled() && next_below(THRESHOLD.load(Relaxed))
}

/// Steps by the golden ratio, which needs no random numbers and, unlike a counter, does not fall into step with a
/// client that repeats a short pattern of requests.
fn next_below(threshold: u64) -> bool {
    thread_local!(static POINT: Cell<u64> = const { Cell::new(0) });
    let point = POINT.get().wrapping_add(0x9E37_79B9_7F4A_7C15);
    POINT.set(point);
    point < threshold
}

/// A span's role in a call, as OpenTelemetry defines it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Kind {
    /// Handles a remote call.
    Server,
    /// Makes a remote call.
    Client,
    /// Stays within the peer.
    Internal,
}

fn create(name: &str, kind: Kind, parent: Option<tracing::Id>) -> Span {
    let kind = match kind {
        Kind::Server => "server",
        Kind::Client => "client",
        Kind::Internal => "internal",
    };
    tracing::span!(
        target: TARGET,
        parent: parent,
        LEVEL,
        "request",
        otel.name = name,
        otel.kind = kind,
        otel.status_code = Empty,
        "error.type" = Empty,
        db.operation.name = Empty,
        db.collection.name = Empty,
        rpc.grpc.status_code = Empty,
        http.response.status_code = Empty,
        keystead.partition = Empty,
        keystead.peer = Empty,
    )
}

/// Starts a trace, for a request that [`sample`] has chosen.
pub fn root(name: &str) -> Span {
    create(name, Kind::Server, None)
}

/// The span of a call that arrives with this `traceparent`. A valid one decides whether the call is traced; otherwise
/// the ratio does.
pub fn incoming(name: impl FnOnce() -> String, traceparent: Option<&str>) -> Span {
    match traceparent.and_then(parse) {
        Some(parent) => continued(name, parent),
        None if sample() => root(&name()),
        None => Span::none(),
    }
}

/// The span of a call from another peer, which is traced only as a part of that peer's trace.
pub fn forwarded(name: &str, traceparent: Option<&str>) -> Span {
    traceparent.and_then(parse).map_or_else(Span::none, |parent| continued(|| name.to_owned(), parent))
}

fn continued(name: impl FnOnce() -> String, parent: SpanContext) -> Span {
    if !enabled() || !parent.is_sampled() {
        return Span::none();
    }
    let span = root(&name());
    // This fails if the subscriber has no OpenTelemetry layer, and so no use for the parent.
    drop(span.set_parent(Context::new().with_remote_span_context(parent)));
    span
}

/// A span inside the current one, if that belongs to a traced request.
#[inline]
pub fn child(name: &str, kind: Kind) -> Span {
    if !enabled() {
        return Span::none();
    }
    let parent = Span::current();
    match parent.metadata() {
        Some(metadata) if metadata.target() == TARGET => create(name, kind, parent.id()),
        _ => Span::none(),
    }
}

/// Marks a span as failed. It takes a code, because error messages may quote keys.
pub fn fail(span: &Span, code: &str) {
    span.record("otel.status_code", "error").record("error.type", code);
}

/// The `traceparent` that makes a remote span a child of this one; `None` if this one is not exported.
pub fn traceparent(span: &Span) -> Option<String> {
    if span.is_disabled() {
        return None;
    }
    let context = span.context();
    let exported = context.span();
    let ids = exported.span_context();
    (ids.is_valid() && ids.is_sampled()).then(|| format!("00-{}-{}-01", ids.trace_id(), ids.span_id()))
}

/// Reads `VERSION-TRACE-PARENT-FLAGS`. Versions after 00 may append fields.
fn parse(traceparent: &str) -> Option<SpanContext> {
    let mut fields = traceparent.split('-');
    let mut hex = |digits: usize| {
        let is_hex =
            |field: &&str| field.len() == digits && field.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
        u128::from_str_radix(fields.next().filter(is_hex)?, 16).ok()
    };
    let (version, trace, parent, flags) = (hex(2)?, hex(32)?, hex(16)?, hex(2)?);
    if version == 0xff || (version == 0 && fields.next().is_some()) {
        return None;
    }
    let flags = TraceFlags::new(flags as u8) & TraceFlags::SAMPLED;
    let context = SpanContext::new(TraceId::from(trace), SpanId::from(parent as u64), flags, true, TraceState::NONE);
    context.is_valid().then_some(context)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_well_formed_traceparent_is_used() {
        let (trace, span) = ("0123456789abcdef0123456789abcdef", "00000000000000a1");
        let read = parse(&format!("00-{trace}-{span}-03")).expect("valid");
        assert_eq!((read.trace_id().to_string(), read.span_id().to_string()), (trace.to_owned(), span.to_owned()));
        assert!(read.is_sampled());
        assert!(!parse(&format!("00-{trace}-{span}-02")).expect("valid").is_sampled());
        assert!(parse(&format!("01-{trace}-{span}-01-later")).is_some());
        for bad in [
            String::new(),
            format!("00-{trace}-{span}"),
            format!("00-{trace}-{span}-01-more"),
            format!("ff-{trace}-{span}-01"),
            format!("00-{}-{span}-01", trace.to_uppercase()),
            format!("00-{}-{span}-01", "0".repeat(32)),
            format!("00-{trace}-{}-01", "0".repeat(16)),
            format!("00-{trace}-a1-01"),
            format!("00-{trace}-{span}-+1"),
            format!("00-{trace}-{span}-é"),
        ] {
            assert!(parse(&bad).is_none(), "{bad}");
        }
    }

    #[test]
    fn each_request_of_a_repeating_pattern_is_sampled_at_the_ratio() {
        for period in [1, 2, 10, 100] {
            let mut sampled = vec![0; period];
            for request in 0..period * 10_000 {
                sampled[request % period] += usize::from(next_below(u64::MAX / 100));
            }
            assert!(sampled.iter().all(|count| (80..=120).contains(count)), "{sampled:?}");
        }
        assert!((0..1000).all(|_| next_below(u64::MAX) && !next_below(0)));
    }
}
