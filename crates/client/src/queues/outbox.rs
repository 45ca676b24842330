//! Outcomes on their way to a server: gathers them into requests, and gives each job its result.

use std::collections::VecDeque;
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_proto::v1::{self, QueueOutcome};
use liftbridge_types::Offset;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::error::QueueError;

/// The most outcomes of one request, and their most messages.
const OUTCOMES_MAX: usize = 1000;
const OUTCOME_MESSAGES_MAX: u64 = 100_000;
/// For how long an outcome is sent again. It covers the restart of a server.
pub(super) const CONFIRMATION_TIMEOUT: Duration = Duration::from_mins(1);

/// With an offset, this is a ticket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct HandoutId {
    pub(super) stream_id: u64,
    pub(super) partition: u32,
    pub(super) serial: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Outcome {
    pub(super) kind: QueueOutcome,
    /// Not an empty text for none, because comparing two of those takes long on some processors.
    pub(super) error: Option<String>,
    pub(super) delay_ms: Option<u64>,
}

impl Outcome {
    pub(super) fn plain(kind: QueueOutcome) -> Self {
        Self { kind, error: None, delay_ms: None }
    }
}

/// Requests that wait to be sent.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    pub(super) requests: VecDeque<Request>,
}

impl Outbox {
    /// Adds an outcome, to the one before if they are the same for neighbours.
    pub(super) fn push(&mut self, id: HandoutId, offsets: Range<u64>, outcome: Outcome) -> Receipt {
        if !self.requests.back().is_some_and(Request::has_room) {
            self.requests.push_back(Request::new());
        }
        let request = self.requests.back_mut().expect("one was added if there was none");
        request.message_count += offsets.end - offsets.start;
        let position = request.entries.len();
        match request.entries.last_mut() {
            Some(last) if last.id == id && last.offsets.end == offsets.start && last.outcome == outcome => {
                last.offsets.end = offsets.end;
            }
            _ => request.entries.push(Entry { id, offsets, outcome, position }),
        }
        Receipt { answer: Arc::clone(&request.answer), position: request.entries.len() - 1 }
    }
}

/// Outcomes that are sent together. Those that have no result when it is dropped are in doubt.
#[derive(Debug)]
pub(super) struct Request {
    /// Those without a result.
    entries: Vec<Entry>,
    message_count: u64,
    answer: Arc<Answer>,
    deadline: Instant,
    send_count: u32,
    /// The server that got it last.
    pub(super) sent_to: Option<Arc<str>>,
}

#[derive(Debug)]
struct Entry {
    id: HandoutId,
    offsets: Range<u64>,
    outcome: Outcome,
    /// Where its result goes.
    position: usize,
}

impl Request {
    fn new() -> Self {
        Self {
            entries: Vec::new(),
            message_count: 0,
            answer: Arc::default(),
            deadline: Instant::now() + CONFIRMATION_TIMEOUT,
            send_count: 0,
            sent_to: None,
        }
    }

    fn has_room(&self) -> bool {
        self.send_count == 0 && self.entries.len() < OUTCOMES_MAX && self.message_count < OUTCOME_MESSAGES_MAX
    }

    pub(super) fn is_overdue(&self, now: Instant) -> bool {
        now >= self.deadline
    }

    /// Lets outcomes that come later begin a request of their own, so that they get their full time.
    pub(super) fn seal(&mut self) {
        self.message_count = OUTCOME_MESSAGES_MAX;
    }

    pub(super) fn is_confirmed(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn has_only_releases(&self) -> bool {
        self.entries.iter().all(|entry| entry.outcome.kind == QueueOutcome::Release)
    }

    /// The handout of each outcome, in their order.
    pub(super) fn handouts(&self) -> impl Iterator<Item = HandoutId> {
        self.entries.iter().map(|entry| entry.id)
    }

    pub(super) fn send_to(&mut self, server: &Arc<str>) -> Vec<v1::RangeOutcome> {
        self.send_count += 1;
        self.sent_to = Some(Arc::clone(server));
        let wire = |Entry { id, offsets, outcome, .. }: &Entry| v1::RangeOutcome {
            stream_id: id.stream_id,
            partition: id.partition,
            serial: id.serial,
            offsets: Some(v1::OffsetSpan { start: offsets.start, end: offsets.end }),
            outcome: outcome.kind.into(),
            error: outcome.error.clone().unwrap_or_default(),
            delay_ms: outcome.delay_ms,
        };
        self.entries.iter().map(wire).collect()
    }

    /// Gives the jobs their results, and keeps the outcomes that are in doubt.
    pub(super) fn on_answer(&mut self, results: Vec<v1::RangeResult>) {
        let mut results = results.into_iter();
        let mut known = self.answer.results.lock();
        if known.by_position.is_empty() {
            known.by_position.resize_with(self.entries.len(), || None);
        }
        for entry in std::mem::take(&mut self.entries) {
            match results.next() {
                Some(v1::RangeResult { over, is_in_doubt: false }) => {
                    known.by_position[entry.position] = Some(Confirmation { over, is_repeated: self.send_count > 1 });
                }
                _ => self.entries.push(entry),
            }
        }
        drop(known);
        self.answer.has_changed.notify_waiters();
    }
}

impl Drop for Request {
    fn drop(&mut self) {
        self.answer.results.lock().is_final = true;
        self.answer.has_changed.notify_waiters();
    }
}

#[derive(Debug, Default)]
struct Answer {
    results: Mutex<Results>,
    has_changed: Notify,
}

#[derive(Debug, Default)]
struct Results {
    by_position: Vec<Option<Confirmation>>,
    is_final: bool,
}

#[derive(Debug)]
struct Confirmation {
    over: Vec<v1::OffsetSpan>,
    is_repeated: bool,
}

/// Where the result of an outcome will be.
#[derive(Debug)]
pub(super) struct Receipt {
    answer: Arc<Answer>,
    position: usize,
}

impl Receipt {
    /// For an outcome that will never be sent.
    pub(super) fn in_doubt() -> Self {
        let answer = Answer::default();
        answer.results.lock().is_final = true;
        Self { answer: Arc::new(answer), position: 0 }
    }

    pub(super) async fn result(self, offset: Offset) -> Result<(), QueueError> {
        loop {
            let has_changed = pin!(self.answer.has_changed.notified());
            if let Some(result) = self.known_result(offset) {
                return result;
            }
            has_changed.await;
        }
    }

    fn known_result(&self, offset: Offset) -> Option<Result<(), QueueError>> {
        let results = self.answer.results.lock();
        let Some(Some(confirmation)) = results.by_position.get(self.position) else {
            return results.is_final.then_some(Err(QueueError::InDoubt));
        };
        if !covers(&confirmation.over, offset.get()) {
            return Some(Ok(()));
        }
        // An earlier copy of this very outcome may have ended the ticket.
        Some(Err(if confirmation.is_repeated { QueueError::InDoubt } else { QueueError::TicketOver }))
    }
}

pub(super) fn covers(spans: &[v1::OffsetSpan], offset: u64) -> bool {
    spans.iter().any(|span| (span.start..span.end).contains(&offset))
}
