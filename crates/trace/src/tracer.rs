//! Decides which requests get a span, and keeps the finished spans until they are sent.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use arc_swap::ArcSwapOption;
use liftbridge_types::TraceContext;
use parking_lot::Mutex;

use crate::carried::Carried;
use crate::span::{FinishedSpan, Kind, Outbox, Span};

const SPANS: &str = "liftbridge_trace_spans_total";

static IS_ON: AtomicBool = AtomicBool::new(false);
static INSTALLED: ArcSwapOption<Shared> = ArcSwapOption::const_empty();

/// The tracer of this process. `None` while tracing is off.
#[inline]
pub fn tracer() -> Option<Tracer> {
    if IS_ON.load(Ordering::Relaxed) { INSTALLED.load_full().map(Tracer) } else { None }
}

/// Which requests get a span.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sampling {
    /// How many of a billion messages without a context begin a trace.
    pub parts_per_billion: u32,
    /// The most spans that begin in one second.
    pub spans_per_second: u64,
    /// Whether a message without a context gets that of its request as a header.
    pub stores_context: bool,
}

/// What became of spans, for the metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The collector has them.
    Sent,
    /// There were too many.
    Dropped,
    /// The collector did not take them.
    Failed,
}

impl Outcome {
    /// The counter of spans with this outcome.
    pub fn counter(self) -> metrics::Counter {
        let outcome = match self {
            Self::Sent => "sent",
            Self::Dropped => "dropped",
            Self::Failed => "failed",
        };
        metrics::counter!(SPANS, "outcome" => outcome)
    }
}

/// Begins spans. Cheap to clone.
#[derive(Clone)]
pub struct Tracer(Arc<Shared>);

struct Shared {
    sampling: Sampling,
    outbox: Arc<Outbox>,
    /// When the present second began, and how many spans have begun in it.
    second: Mutex<(Instant, u64)>,
}

impl Tracer {
    /// A tracer that no request uses yet.
    pub fn new(sampling: Sampling) -> Self {
        metrics::describe_counter!(SPANS, "Spans by outcome: sent, dropped because there were too many, or failed.");
        let outbox = Arc::new(Outbox { spans: Mutex::default(), dropped: Outcome::Dropped.counter() });
        Self(Arc::new(Shared { sampling, outbox, second: Mutex::new((Instant::now(), 0)) }))
    }

    /// Makes this the tracer of the process. `None` turns tracing off.
    pub fn install(tracer: Option<&Self>) {
        INSTALLED.store(tracer.map(|tracer| Arc::clone(&tracer.0)));
        IS_ON.store(tracer.is_some(), Ordering::Relaxed);
    }

    /// Whether messages get this context of their request. A context that is not sampled is needed only to keep chance
    /// from beginning a trace. See [`Sampling::stores_context`].
    pub fn stores(&self, context: TraceContext) -> bool {
        self.0.sampling.stores_context && (context.is_sampled || self.begins_traces())
    }

    /// Whether chance can begin a trace for a request without a context.
    #[inline]
    pub fn begins_traces(&self) -> bool {
        self.0.sampling.parts_per_billion > 0
    }

    /// Begins a span if its parent is sampled. Without a parent, chance decides.
    pub fn begin(&self, parent: Option<Carried<'_>>, kind: Kind, name: impl FnOnce() -> String) -> Option<Span> {
        let parts = self.0.sampling.parts_per_billion;
        let by_chance = || parts > 0 && rand::random_range(0..1_000_000_000) < parts;
        if !parent.map_or_else(by_chance, |parent| parent.context.is_sampled) {
            return None;
        }
        if !self.has_room(Instant::now()) {
            self.0.outbox.dropped.increment(1);
            return None;
        }
        Some(Span::begin(name(), kind, parent, Arc::clone(&self.0.outbox)))
    }

    /// Takes the spans that have ended since the last call.
    pub fn take_finished(&self) -> Vec<FinishedSpan> {
        std::mem::take(&mut self.0.outbox.spans.lock())
    }

    fn has_room(&self, now: Instant) -> bool {
        let (began, count) = &mut *self.0.second.lock();
        if now.duration_since(*began) >= Duration::from_secs(1) {
            (*began, *count) = (now, 0);
        }
        *count += 1;
        *count <= self.0.sampling.spans_per_second
    }
}

impl std::fmt::Debug for Tracer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.sampling.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tracer_with(parts_per_billion: u32) -> Tracer {
        Tracer::new(Sampling { parts_per_billion, spans_per_second: 2, stores_context: true })
    }

    fn parent(flags: &str) -> Option<Carried<'static>> {
        let text = format!("00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-{flags}");
        Carried::by([(&b"TraceParent"[..], text.as_bytes())]).map(|carried| carried.context.into())
    }

    #[test]
    fn the_parent_decides_and_without_one_the_ratio() {
        let begins = |parts, parent| tracer_with(parts).begin(parent, Kind::Server, String::new).is_some();
        assert!(begins(0, parent("01")) && begins(1_000_000_000, None));
        assert!(!begins(1_000_000_000, parent("00")) && !begins(0, None));
    }

    #[test]
    fn a_span_ends_when_it_is_dropped_and_keeps_its_first_links() {
        let (tracer, parent) = (tracer_with(0), parent("01").unwrap());
        let mut span = tracer.begin(Some(parent), Kind::Internal, || "append".to_owned()).unwrap();
        (0..130).for_each(|_| span.link(parent.context));
        assert!(tracer.take_finished().is_empty());
        drop(span);
        let [span] = &tracer.take_finished()[..] else { panic!("one span has ended") };
        assert_eq!((span.context.trace, span.parent), (parent.context.trace, Some(parent.context.span)));
        assert_eq!((span.links.len(), span.links_dropped), (128, 2));
    }

    #[test]
    fn each_second_has_room_for_only_so_many_spans() {
        let (tracer, now) = (tracer_with(0), Instant::now() + Duration::from_secs(5));
        let room = [0, 1, 999, 1000].map(|millis| tracer.has_room(now + Duration::from_millis(millis)));
        assert_eq!(room, [true, true, false, true]);
    }
}
