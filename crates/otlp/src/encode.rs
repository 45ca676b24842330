//! Turns spans into OTLP's messages.

use std::time::{SystemTime, UNIX_EPOCH};

use liftbridge_trace::{FinishedSpan, Kind, Value};
use liftbridge_types::TraceContext;
use liftbridge_types::span_attributes::SCHEMA_URL;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::{AnyValue, InstrumentationScope, KeyValue, any_value};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::span::{Event, Link, SpanKind};
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span, Status};

/// The flag of a sampled span.
const SAMPLED: u32 = 1;

pub(crate) fn request(resource: &[(String, String)], spans: Vec<FinishedSpan>) -> ExportTraceServiceRequest {
    let attributes = resource.iter().map(|(name, value)| attribute(name, value.as_str().into())).collect();
    let scope = InstrumentationScope { name: "liftbridge".to_owned(), ..InstrumentationScope::default() };
    let (spans, schema_url) = (spans.into_iter().map(span).collect(), SCHEMA_URL.to_owned());
    let spans = ResourceSpans {
        resource: Some(Resource { attributes, ..Resource::default() }),
        scope_spans: vec![ScopeSpans { scope: Some(scope), spans, schema_url }],
        ..ResourceSpans::default()
    };
    ExportTraceServiceRequest { resource_spans: vec![spans] }
}

fn span(span: FinishedSpan) -> Span {
    let event =
        |(name, time): (&str, _)| Event { name: name.to_owned(), time_unix_nano: nanos(time), ..Event::default() };
    let link =
        |TraceContext { trace, span, .. }| Link { trace_id: trace.into(), span_id: span.into(), ..Link::default() };
    let kind = match span.kind {
        Kind::Server => SpanKind::Server,
        Kind::Internal => SpanKind::Internal,
    };
    Span {
        trace_id: span.context.trace.into(),
        span_id: span.context.span.into(),
        trace_state: span.state,
        parent_span_id: span.parent.map(Vec::from).unwrap_or_default(),
        flags: SAMPLED,
        name: span.name,
        kind: kind.into(),
        start_time_unix_nano: nanos(span.began),
        end_time_unix_nano: nanos(span.ended),
        attributes: span.attributes.into_iter().map(|(name, value)| attribute(name, value)).collect(),
        events: span.events.into_iter().map(event).collect(),
        links: span.links.into_iter().map(link).collect(),
        dropped_links_count: span.links_dropped,
        status: span.error.map(|message| Status { message, code: StatusCode::Error.into() }),
        ..Span::default()
    }
}

fn attribute(name: &str, value: Value) -> KeyValue {
    let value = match value {
        Value::Text(text) => any_value::Value::StringValue(text),
        Value::Number(number) => any_value::Value::IntValue(number.try_into().unwrap_or(i64::MAX)),
    };
    KeyValue { key: name.to_owned(), value: Some(AnyValue { value: Some(value) }), ..KeyValue::default() }
}

fn nanos(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos().try_into().unwrap_or(u64::MAX)
}
