//! The span in which a program processes a message.

use liftbridge_types::{TRACEPARENT, TRACESTATE, TraceContext, span_attributes as names};
use opentelemetry::trace::{
    Link, SpanBuilder, SpanContext, SpanId, SpanKind, TraceContextExt as _, TraceFlags, TraceId,
};
use opentelemetry::{Context, KeyValue};

use super::ReceivedMessage;
use crate::spans::{begin, builder};

impl ReceivedMessage {
    /// Begins the span `process STREAM` in a new trace, with a link to the span that has published the message. It ends
    /// when the returned context is dropped. Run the work in that context.
    pub fn process_span(&self, group: Option<&str>) -> Context {
        let links = self.publisher_span().map(Link::with_context).into_iter().collect();
        begin(self.processing(group).with_links(links), &Context::new())
    }

    /// Like [`Self::process_span`], but the span goes on in the publisher's trace.
    pub fn process_span_in_trace(&self, group: Option<&str>) -> Context {
        let parent =
            self.publisher_span().map_or_else(Context::new, |span| Context::new().with_remote_span_context(span));
        begin(self.processing(group), &parent)
    }

    fn processing(&self, group: Option<&str>) -> SpanBuilder {
        let offset = KeyValue::new(names::OFFSET, self.offset.get().cast_signed());
        let mut more = vec![KeyValue::new(names::PARTITION, self.partition.to_string()), offset];
        more.extend(group.map(|group| KeyValue::new(names::GROUP, group.to_owned())));
        builder(("process", "process"), SpanKind::Consumer, Some(&self.stream), more)
    }

    fn publisher_span(&self) -> Option<SpanContext> {
        let header =
            |wanted: &str| self.headers.iter().find(|(name, _)| name.eq_ignore_ascii_case(wanted)).map(|(_, it)| it);
        let TraceContext { trace, span, is_sampled } = TraceContext::parse(header(TRACEPARENT)?)?;
        let state =
            header(TRACESTATE).and_then(|state| std::str::from_utf8(state).ok()?.parse().ok()).unwrap_or_default();
        let flags = TraceFlags::default().with_sampled(is_sampled);
        Some(SpanContext::new(TraceId::from_bytes(trace), SpanId::from_bytes(span), flags, true, state))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use liftbridge_types::{Offset, PartitionId, Timestamp};
    use opentelemetry::global;
    use opentelemetry_sdk::error::OTelSdkResult;
    use opentelemetry_sdk::trace::{SdkTracerProvider, SpanData, SpanExporter};
    use parking_lot::Mutex;

    use super::*;
    use crate::Outgoing;
    use crate::spans::begin_publish;

    #[derive(Clone, Debug, Default)]
    struct Ended(Arc<Mutex<Vec<SpanData>>>);

    impl SpanExporter for Ended {
        async fn export(&self, spans: Vec<SpanData>) -> OTelSdkResult {
            self.0.lock().extend(spans);
            Ok(())
        }
    }

    #[test]
    fn a_consumer_links_to_the_span_that_has_published_its_message() {
        let ended = Ended::default();
        global::set_tracer_provider(SdkTracerProvider::builder().with_simple_exporter(ended.clone()).build());
        let mut message = Outgoing::new("a");
        assert!(begin_publish("orders", &mut message.headers).is_none() && message.headers.is_empty());
        let request = begin(SpanBuilder::from_name("request"), &Context::new()).attach();
        drop((begin_publish("orders", &mut message.headers), request));
        let received = ReceivedMessage {
            stream: "orders".to_owned(),
            partition: PartitionId::default(),
            offset: Offset::ZERO,
            time: Timestamp::default(),
            key: None,
            value: Bytes::new(),
            headers: message.headers,
            subject: String::new(),
            reply_subject: String::new(),
        };
        drop((received.process_span(Some("billing")), received.process_span_in_trace(None)));
        let [publish, request, linked, continued] = &ended.0.lock()[..] else { panic!("four spans have ended") };
        let id = |span: &SpanData| span.span_context.span_id();
        assert_eq!((&*publish.name, publish.parent_span_id), ("publish orders", id(request)));
        assert_eq!((&*linked.name, linked.links[0].span_context.span_id()), ("process orders", id(publish)));
        assert_ne!(linked.span_context.trace_id(), publish.span_context.trace_id());
        assert_eq!(continued.parent_span_id, id(publish));
    }
}
