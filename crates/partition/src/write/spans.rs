//! The spans of a partition. Every listener publishes through it, so every listener gets them.
//!
//! | span | parent | ends |
//! |---|---|---|
//! | `publish`, for each sampled message | the context in the message | with the answer |
//! | `append`, for each batch with such messages | the first of them; it links to all | with the commit |
//! | `replicate`, at each follower | `append` | when the batch is durable there |

use std::collections::VecDeque;
use std::ops::Range;

use liftbridge_commitlog::EncodedBatch;
use liftbridge_trace::{Carried, Kind, Span, Tracer};
use liftbridge_types::internal_streams::is_bookkeeping;
use liftbridge_types::span_attributes as names;
use liftbridge_types::{LeaderEpoch, Message, Offset, TraceContext};

use crate::requests::{Duplicate, PartitionRoute};
use crate::write::publish_reply::{PublishOutcome, PublishReply};

/// The most spans of uncommitted batches. A further one ends at once.
const OPEN_MAX: usize = 256;
/// The most `publish` spans for one batch of a client.
const PUBLISHES_MAX: usize = 128;

/// Begins the spans of one partition.
#[derive(Debug)]
pub(crate) struct PartitionTracer<'a> {
    tracer: Tracer,
    /// Whether a message without a context can begin a trace.
    begins_traces: bool,
    route: &'a PartitionRoute,
}

impl<'a> PartitionTracer<'a> {
    /// `None` while tracing is off, and for the servers' own streams.
    #[inline]
    pub(crate) fn of(route: &'a PartitionRoute) -> Option<Self> {
        let tracer = liftbridge_trace::tracer().filter(|_| !is_bookkeeping(route.stream.as_str()))?;
        Some(Self { begins_traces: tracer.begins_traces(), tracer, route })
    }

    /// Begins the span of a message if it is sampled, and makes `reply` end it.
    #[inline]
    pub(crate) fn publish(&self, message: &Message, reply: &mut PublishReply) -> Option<TraceContext> {
        // Most messages have no headers. A call for each of them would cost 2 % of a publish.
        if message.headers.is_empty() && !self.begins_traces {
            return None;
        }
        self.sample(message, reply)
    }

    #[inline(never)]
    fn sample(&self, message: &Message, reply: &mut PublishReply) -> Option<TraceContext> {
        let span = self.begin("publish", Kind::Server, Carried::by(message.header_pairs()))?;
        end_with(reply, vec![(0, span)]).pop()
    }

    /// The same for the messages of a batch. Without any context, the batch counts as one message.
    pub(crate) fn publish_batch(&self, batch: &EncodedBatch, reply: &mut PublishReply) -> Vec<TraceContext> {
        let begin = |parent| self.begin("publish", Kind::Server, parent);
        let spans: Vec<(u64, Span)> = match batch.has_trace_contexts() {
            true => {
                let batch = batch.open();
                let spans = batch.records().filter_map(|record| {
                    let span = begin(Some(Carried::by(record.headers())?))?;
                    Some((record.offset.since(batch.header().base_offset), span))
                });
                spans.take(PUBLISHES_MAX).collect()
            }
            false => begin(None).map(|span| (0, span)).into_iter().collect(),
        };
        if spans.is_empty() { Vec::new() } else { end_with(reply, spans) }
    }

    /// Begins the span of a batch with these sampled messages.
    pub(crate) fn append(&self, publishes: &[TraceContext]) -> Option<Span> {
        let mut span = self.begin("append", Kind::Internal, Some((*publishes.first()?).into()))?;
        publishes.iter().for_each(|publish| span.link(*publish));
        Some(span)
    }

    /// Begins a follower's span of the batch that has the span `append` at the leader.
    pub(crate) fn replicate(&self, append: TraceContext) -> Option<Span> {
        self.begin("replicate", Kind::Internal, Some(append.into()))
    }

    fn begin(&self, operation: &str, kind: Kind, parent: Option<Carried<'_>>) -> Option<Span> {
        let PartitionRoute { stream, partition, .. } = self.route;
        let mut span = self.tracer.begin(parent, kind, || format!("{operation} {stream}"))?;
        span.set(names::SYSTEM, "liftbridge");
        span.set(names::OPERATION_NAME, operation);
        span.set(names::STREAM, stream.as_str());
        span.set(names::PARTITION, partition.to_string().as_str());
        Some(span)
    }
}

/// Makes `reply` end the spans. Each has the number of offsets between the first message and its own.
fn end_with(reply: &mut PublishReply, spans: Vec<(u64, Span)>) -> Vec<TraceContext> {
    let contexts = spans.iter().map(|(_, span)| span.context()).collect();
    let inner = std::mem::replace(reply, PublishReply::unheard());
    *reply = PublishReply::calling(move |outcome| {
        spans.into_iter().for_each(|(place, span)| end(span, place, &outcome));
        inner.answer(outcome);
    });
    contexts
}

fn end(mut span: Span, place: u64, outcome: &PublishOutcome) {
    match outcome {
        Ok(acked) => {
            span.set(names::OFFSET, acked.offset.plus(place).get());
            if let Some(duplicate) = acked.duplicate {
                span.set(names::DUPLICATE, if duplicate == Duplicate::Stamp { "stamp" } else { "id" });
            }
        }
        Err(error) => span.fail(if error.may_be_stored() { "unknown_outcome" } else { "refused" }, error.to_string()),
    }
}

/// The spans of batches that are in the log, oldest first.
#[derive(Debug, Default)]
pub(crate) struct BatchSpans(VecDeque<BatchSpan>);

#[derive(Debug)]
struct BatchSpan {
    end: Offset,
    span: Span,
    is_synced: bool,
}

impl BatchSpans {
    /// The leader has appended the batch of this span.
    pub(crate) fn on_appended(&mut self, mut span: Span, offsets: &Range<Offset>, epoch: LeaderEpoch) {
        span.set(names::OFFSET, offsets.start.get());
        span.set(names::MESSAGE_COUNT, offsets.end.since(offsets.start));
        span.set(names::LEADER_EPOCH, epoch.get());
        self.keep(span, offsets.end);
    }

    /// Keeps the span of a batch that was just appended and ends at `end`.
    pub(crate) fn keep(&mut self, mut span: Span, end: Offset) {
        span.event("appended");
        if self.0.len() < OPEN_MAX {
            self.0.push_back(BatchSpan { end, span, is_synced: false });
        }
    }

    /// The records before `end` are on the medium.
    pub(crate) fn on_synced(&mut self, end: Offset) {
        for open in self.0.iter_mut().filter(|open| open.end <= end && !open.is_synced) {
            open.span.event("synced");
            open.is_synced = true;
        }
    }

    /// Ends the spans of the batches before `end`, after this last event.
    pub(crate) fn end_before(&mut self, end: Offset, event: Option<&'static str>) {
        while let Some(mut open) = self.0.pop_front_if(|open| open.end <= end) {
            event.inspect(|event| open.span.event(event));
        }
    }

    /// The spans of the batches from `start` on, for a follower.
    pub(crate) fn starting_at(&self, start: Offset) -> Vec<(Offset, TraceContext)> {
        self.0.iter().filter(|open| open.end > start).map(|open| (open.end, open.span.context())).collect()
    }
}
