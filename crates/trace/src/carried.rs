//! Finds the context of a trace among headers.

use liftbridge_types::{TRACESTATE, TraceContext, is_traceparent};

/// The standard lets a longer `tracestate` be dropped.
const STATE_BYTES_MAX: usize = 512;

/// What a message or a request says about its trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Carried<'a> {
    /// The span of the sender.
    pub context: TraceContext,
    /// The data of tracing vendors. Empty if there is none.
    pub state: &'a str,
}

impl<'a> Carried<'a> {
    /// The context in these headers. A malformed one counts as none.
    pub fn by(headers: impl IntoIterator<Item = (&'a [u8], &'a [u8])>) -> Option<Self> {
        let (mut context, mut state) = (None, "");
        for (name, value) in headers {
            if is_traceparent(name) {
                context = TraceContext::parse(value);
            } else if name.eq_ignore_ascii_case(TRACESTATE.as_bytes()) && value.len() <= STATE_BYTES_MAX {
                state = std::str::from_utf8(value).unwrap_or_default();
            }
        }
        Some(Self { context: context?, state })
    }
}

impl From<TraceContext> for Carried<'_> {
    fn from(context: TraceContext) -> Self {
        Self { context, state: "" }
    }
}
