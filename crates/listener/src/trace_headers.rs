//! The context of a trace in the headers of a request, for gRPC and HTTP alike.

use bytes::Bytes;
use http::HeaderMap;
use liftbridge_trace::Carried;
use liftbridge_types::{Header, Message, TRACEPARENT, TRACESTATE, is_traceparent};

/// The context that the client has sent.
pub fn carried(headers: &HeaderMap) -> Option<Carried<'_>> {
    Carried::by(
        [TRACEPARENT, TRACESTATE].into_iter().filter_map(|name| Some((name.as_bytes(), headers.get(name)?.as_bytes()))),
    )
}

/// The headers that messages of this request get if they have no context. Many clients trace their calls and know
/// nothing of message headers. Without these, the trace would end at the server.
#[derive(Clone, Debug, Default)]
pub struct StoredContext(Vec<Header>);

impl StoredContext {
    /// The context in the headers of this request, if the tracer stores it.
    pub fn of(headers: &HeaderMap) -> Self {
        let wanted =
            liftbridge_trace::tracer().and_then(|tracer| carried(headers).filter(|it| tracer.stores(it.context)));
        let Some(Carried { context, state }) = wanted else { return Self::default() };
        let header = |(name, value): (&'static str, String)| {
            (!value.is_empty()).then(|| Header { name: Bytes::from_static(name.as_bytes()), value: value.into() })
        };
        Self(
            [(TRACEPARENT, context.to_string()), (TRACESTATE, state.to_owned())]
                .into_iter()
                .filter_map(header)
                .collect(),
        )
    }

    /// Adds the headers, unless that would make the message larger than `bytes_max`. Tracing refuses no message.
    #[inline]
    pub fn add_to(&self, message: &mut Message, bytes_max: usize) {
        if self.0.is_empty() || message.headers.iter().any(|header| is_traceparent(&header.name)) {
            return;
        }
        let count = message.headers.len();
        message.headers.extend(self.0.iter().cloned());
        if message.payload_bytes() > bytes_max || message.headers.len() > liftbridge_types::HEADER_COUNT_MAX {
            message.headers.truncate(count);
        }
    }
}
