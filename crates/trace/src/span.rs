//! A span while it runs, and after it has ended.

use std::sync::Arc;
use std::time::SystemTime;

use liftbridge_types::TraceContext;
use liftbridge_types::span_attributes::ERROR_TYPE;
use parking_lot::Mutex;

use crate::carried::Carried;

/// The most links of one span. OpenTelemetry's libraries have the same limit.
const LINKS_MAX: usize = 128;
/// The most finished spans that wait to be sent.
const WAITING_MAX: usize = 16_384;

/// Whether a span answers a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// It does.
    Server,
    /// It is work inside the server.
    Internal,
}

/// The value of an attribute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// A text.
    Text(String),
    /// A whole number.
    Number(u64),
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

impl From<u64> for Value {
    fn from(number: u64) -> Self {
        Self::Number(number)
    }
}

/// Everything that is known about a span.
#[derive(Clone, Debug)]
pub struct FinishedSpan {
    /// Its ids.
    pub context: TraceContext,
    /// The id of its parent. `None` if it begins its trace.
    pub parent: Option<[u8; 8]>,
    /// The `tracestate` of its parent.
    pub state: String,
    /// Its name.
    pub name: String,
    /// Its kind.
    pub kind: Kind,
    /// When it began.
    pub began: SystemTime,
    /// When it ended.
    pub ended: SystemTime,
    /// Its attributes.
    pub attributes: Vec<(&'static str, Value)>,
    /// What happened in it, and when.
    pub events: Vec<(&'static str, SystemTime)>,
    /// The spans that it works for.
    pub links: Vec<TraceContext>,
    /// How many further links were left out.
    pub links_dropped: u32,
    /// Why it failed.
    pub error: Option<String>,
}

/// The finished spans that wait to be sent.
pub(crate) struct Outbox {
    pub(crate) spans: Mutex<Vec<FinishedSpan>>,
    pub(crate) dropped: metrics::Counter,
}

/// A span that runs. It ends when it is dropped.
pub struct Span {
    context: TraceContext,
    /// Taken when the span ends.
    data: Option<Box<FinishedSpan>>,
    outbox: Arc<Outbox>,
}

impl Span {
    pub(crate) fn begin(name: String, kind: Kind, parent: Option<Carried<'_>>, outbox: Arc<Outbox>) -> Self {
        let trace = parent.map_or_else(|| rand::random_range(1..=u128::MAX).to_be_bytes(), |it| it.context.trace);
        let context = TraceContext { trace, span: rand::random_range(1..=u64::MAX).to_be_bytes(), is_sampled: true };
        let now = SystemTime::now();
        let data = FinishedSpan {
            context,
            parent: parent.map(|parent| parent.context.span),
            state: parent.map(|parent| parent.state.to_owned()).unwrap_or_default(),
            name,
            kind,
            began: now,
            ended: now,
            attributes: Vec::new(),
            events: Vec::new(),
            links: Vec::new(),
            links_dropped: 0,
            error: None,
        };
        Self { context, data: Some(Box::new(data)), outbox }
    }

    /// Its ids, for its children.
    pub fn context(&self) -> TraceContext {
        self.context
    }

    /// Adds an attribute. Keys, values and headers of messages must never become one.
    pub fn set(&mut self, name: &'static str, value: impl Into<Value>) {
        self.change(|data| data.attributes.push((name, value.into())));
    }

    /// Notes that this has happened now.
    pub fn event(&mut self, name: &'static str) {
        self.change(|data| data.events.push((name, SystemTime::now())));
    }

    /// Links it to a span that it works for.
    pub fn link(&mut self, other: TraceContext) {
        self.change(|data| match data.links.len() < LINKS_MAX {
            true => data.links.push(other),
            false => data.links_dropped += 1,
        });
    }

    /// Marks it as failed.
    pub fn fail(&mut self, kind: &str, reason: String) {
        self.set(ERROR_TYPE, kind);
        self.change(|data| data.error = Some(reason));
    }

    fn change(&mut self, change: impl FnOnce(&mut FinishedSpan)) {
        self.data.as_deref_mut().map(change);
    }
}

impl Drop for Span {
    fn drop(&mut self) {
        let Some(data) = self.data.take() else { return };
        let finished = FinishedSpan { ended: SystemTime::now().max(data.began), ..*data };
        let mut spans = self.outbox.spans.lock();
        if spans.len() < WAITING_MAX { spans.push(finished) } else { self.outbox.dropped.increment(1) }
    }
}

impl std::fmt::Debug for Span {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Span({})", self.context)
    }
}
