//! The client's spans, by the program's global OpenTelemetry tracer. Outside of a trace, a publish begins none.

use std::collections::HashMap;
use std::fmt::Display;

use bytes::Bytes;
use liftbridge_types::span_attributes as names;
use liftbridge_types::{TRACEPARENT, TRACESTATE, TraceContext, is_traceparent};
use opentelemetry::trace::{SpanBuilder, SpanKind, Status, TraceContextExt as _};
use opentelemetry::{Context, KeyValue, global};

/// The headers of a message that is about to be published.
type Headers = HashMap<String, Bytes>;

pub(crate) fn builder(
    (name, kind_of_operation): (&'static str, &'static str),
    kind: SpanKind,
    stream: Option<&str>,
    more: Vec<KeyValue>,
) -> SpanBuilder {
    let own =
        [(names::SYSTEM, "liftbridge"), (names::OPERATION_NAME, name), (names::OPERATION_TYPE, kind_of_operation)];
    let own = own.map(|(name, value)| KeyValue::new(name, value));
    let of_stream = stream.map(|stream| KeyValue::new(names::STREAM, stream.to_owned()));
    let name = stream.map_or_else(|| name.to_owned(), |stream| format!("{name} {stream}"));
    SpanBuilder::from_name(name).with_kind(kind).with_attributes(own.into_iter().chain(of_stream).chain(more))
}

pub(crate) fn begin(builder: SpanBuilder, parent: &Context) -> Context {
    parent.with_span(builder.start_with_context(&global::tracer("liftbridge-client"), parent))
}

/// The current context, if it is part of a trace.
fn current() -> Option<Context> {
    Context::map_current(|context| {
        (context.has_active_span() && context.span().span_context().is_valid()).then(|| context.clone())
    })
}

/// Begins the span of a publish, and puts its context into the message.
pub(crate) fn begin_publish(stream: &str, headers: &mut Headers) -> Option<Context> {
    let parent = current()?;
    let context = begin(builder(("publish", "send"), SpanKind::Producer, Some(stream), Vec::new()), &parent);
    carry(&context, headers);
    Some(context)
}

/// Puts the current context into a message that is one of many, and gets no span of its own.
pub(crate) fn carry_current(headers: &mut Headers) {
    current().inspect(|context| carry(context, headers));
}

/// Begins the span of a commit.
pub(crate) fn begin_commit(streams: &[String], consumer: &str) -> Option<Context> {
    let (parent, stream) = (current()?, streams.first().filter(|_| streams.len() == 1).map(String::as_str));
    let more = vec![KeyValue::new(names::CLIENT, consumer.to_owned())];
    Some(begin(builder(("commit", "settle"), SpanKind::Client, stream, more), &parent))
}

/// Ends a span with the outcome of its work.
pub(crate) fn end<T, E: Display>(context: Option<Context>, outcome: Result<T, E>) -> Result<T, E> {
    if let Some((context, error)) = context.as_ref().zip(outcome.as_ref().err()) {
        context.span().set_status(Status::error(error.to_string()));
    }
    outcome
}

/// A context that the program has set itself stays.
fn carry(context: &Context, headers: &mut Headers) {
    if headers.keys().any(|name| is_traceparent(name.as_bytes())) {
        return;
    }
    let span = context.span();
    let own = span.span_context();
    let written =
        TraceContext { trace: own.trace_id().to_bytes(), span: own.span_id().to_bytes(), is_sampled: own.is_sampled() };
    let added = [(TRACEPARENT, written.to_string()), (TRACESTATE, own.trace_state().header())];
    headers.extend(
        added.into_iter().filter(|(_, value)| !value.is_empty()).map(|(name, value)| (name.to_owned(), value.into())),
    );
}
