//! What a worker holds, and what it has to tell each server. No I/O happens here.
//!
//! A worker never holds more than `at_once` messages, however many servers it has. A server that has more messages is
//! asked for the worker's free places. Each other server has a waiting ask for one message, which takes no place. If
//! that message comes while no place is free, it is released.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::pin::pin;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use liftbridge_commitlog::Batch;
use liftbridge_proto::v1::{self, QueueOutcome};
use liftbridge_types::{Offset, PartitionId};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::job::Settled;
use crate::error::{CallError, QueueError};
use crate::subscribe::Envelope;

/// For how long the locks of a delivery are extended.
const EXTENSION_TIME_MAX: Duration = Duration::from_hours(1);
/// The most outcomes of one request, and their most messages.
const OUTCOMES_MAX: usize = 1000;
const OUTCOME_MESSAGES_MAX: u64 = 100_000;
/// While so many requests wait for their answers, further outcomes gather in one.
const UNANSWERED_MAX: usize = 8;

#[derive(Debug)]
pub(super) struct Shared {
    pub(super) queue: String,
    pub(super) member: String,
    pub(super) desk: Mutex<Desk>,
    /// For all that wait: a delivery has come, or the worker is open, over or closing.
    pub(super) news: Notify,
}

impl Shared {
    pub(super) fn new(queue: String, member: String, at_once: usize) -> Self {
        Self { queue, member, desk: Mutex::new(Desk { at_once, ..Desk::default() }), news: Notify::new() }
    }

    pub(super) async fn until<T>(&self, look: impl Fn(&Desk) -> Option<T>) -> T {
        loop {
            let news = pin!(self.news.notified());
            if let Some(found) = look(&self.desk.lock()) {
                return found;
            }
            news.await;
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Desk {
    at_once: usize,
    /// The messages that are not begun, and the jobs that are not settled.
    unbegun_count: usize,
    begun_count: usize,
    deliveries: VecDeque<Delivery>,
    /// By the id of their server.
    pub(super) links: BTreeMap<Arc<str>, Link>,
    /// Tells which link has waited longest for places.
    ask_count: u64,
    pub(super) is_open: bool,
    pub(super) is_closing: bool,
    /// Why the worker is over.
    pub(super) failure: Option<QueueError>,
    /// Why the last call has ended.
    pub(super) last_trouble: Option<CallError>,
}

#[derive(Debug)]
pub(super) struct Delivery {
    pub(super) handout: Arc<Handout>,
    pub(super) envelope: Envelope,
    pub(super) batch: Batch,
}

/// Messages that a server has delivered together.
#[derive(Debug)]
pub(super) struct Handout {
    shared: Weak<Shared>,
    server: Arc<str>,
    id: HandoutId,
    pub(super) tries: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct HandoutId {
    stream_id: u64,
    partition: u32,
    serial: u64,
}

/// What a link knows of a delivery.
#[derive(Debug)]
struct Held {
    id: HandoutId,
    /// Gone when all its jobs are settled.
    handout: Weak<Handout>,
    offsets: Vec<Range<u64>>,
    unbegun_count: usize,
    came_at: Instant,
}

/// One server.
#[derive(Debug, Default)]
pub(super) struct Link {
    /// For its task: there is something to send.
    pub(super) has_work: Arc<Notify>,
    pub(super) is_connected: bool,
    has_more: bool,
    /// The ask that has no delivery yet, and whether it is sent.
    ask: Option<(v1::WorkAsk, bool)>,
    asked_as: u64,
    /// The handouts that have messages which are not begun, in their order, and those that have none.
    unbegun: VecDeque<Held>,
    begun: Vec<Held>,
    unsent: VecDeque<Request>,
    unanswered: VecDeque<Request>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Outcome {
    pub(super) kind: QueueOutcome,
    pub(super) error: String,
    pub(super) delay_ms: Option<u64>,
}

impl Outcome {
    pub(super) fn plain(kind: QueueOutcome) -> Self {
        Self { kind, error: String::new(), delay_ms: None }
    }
}

/// The outcomes of one request. If it is dropped without its answer, they are in doubt.
#[derive(Debug, Default)]
struct Request {
    outcomes: Vec<v1::RangeOutcome>,
    message_count: u64,
    answer: Arc<Answer>,
}

#[derive(Debug, Default)]
pub(super) struct Answer {
    pub(super) results: OnceLock<Vec<v1::RangeResult>>,
    pub(super) has_come: Notify,
}

impl Drop for Request {
    fn drop(&mut self) {
        self.answer.results.get_or_init(Vec::new);
        self.answer.has_come.notify_waiters();
    }
}

impl Handout {
    pub(super) fn settle(&self, offset: Offset, outcome: Outcome) -> Settled {
        let shared = self.shared.upgrade();
        let mut desk = shared.as_ref().map(|shared| shared.desk.lock());
        let (offsets, mut lost) = (offset.get()..offset.next().get(), None);
        // Without a link, the outcome is dropped at once, and so is in doubt.
        let link = desk.as_mut().and_then(|desk| desk.links.get_mut(&self.server));
        let (answer, position) = link.unwrap_or_else(|| lost.insert(Link::default())).push(self.id, offsets, outcome);
        if let Some(desk) = &mut desk {
            desk.begun_count -= 1;
            desk.plan_asks();
        }
        Settled { answer, position, offset }
    }
}

impl Link {
    /// Adds an outcome, to the one before if they are the same for neighbours. Returns where its result will be.
    fn push(&mut self, id: HandoutId, offsets: Range<u64>, outcome: Outcome) -> (Arc<Answer>, usize) {
        let is_full = |it: &Request| it.outcomes.len() >= OUTCOMES_MAX || it.message_count >= OUTCOME_MESSAGES_MAX;
        if self.unsent.back().is_none_or(is_full) {
            self.unsent.push_back(Request::default());
            self.has_work.notify_one();
        }
        let request = self.unsent.back_mut().expect("one was added if there was none");
        let (HandoutId { stream_id, partition, serial }, Outcome { kind, error, delay_ms }) = (id, outcome);
        let before = request.outcomes.last_mut().filter(|it| {
            (it.serial, it.stream_id, it.partition, it.outcome()) == (serial, stream_id, partition, kind)
                && (&it.error, it.delay_ms) == (&error, delay_ms)
        });
        match before.and_then(|before| before.offsets.as_mut()).filter(|span| span.end == offsets.start) {
            Some(span) => span.end = offsets.end,
            None => request.outcomes.push(v1::RangeOutcome {
                stream_id,
                partition,
                serial,
                offsets: Some(v1::OffsetSpan { start: offsets.start, end: offsets.end }),
                outcome: kind.into(),
                error,
                delay_ms,
            }),
        }
        request.message_count += offsets.end - offsets.start;
        (Arc::clone(&request.answer), request.outcomes.len() - 1)
    }

    /// Releases the messages of a delivery that are not begun, which are its last ones.
    fn release(&mut self, held: &mut Held) {
        let mut left = std::mem::take(&mut held.unbegun_count) as u64;
        for range in held.offsets.iter().rev() {
            let start = range.end - left.min(range.end - range.start);
            left -= range.end - start;
            if start < range.end {
                self.push(held.id, start..range.end, Outcome::plain(QueueOutcome::Release));
            }
        }
    }

    /// Begins the locks of all its handouts anew. The server passes over the messages that are settled.
    pub(super) fn extend(&mut self) {
        let is_extended = |it: &&Held| it.handout.strong_count() > 0 && it.came_at.elapsed() < EXTENSION_TIME_MAX;
        let held = std::mem::take(&mut self.begun);
        let unbegun = std::mem::take(&mut self.unbegun);
        for Held { id, offsets, .. } in held.iter().chain(&unbegun).filter(is_extended) {
            offsets.iter().for_each(|range| drop(self.push(*id, range.clone(), Outcome::plain(QueueOutcome::Extend))));
        }
        (self.begun, self.unbegun) = (held, unbegun);
    }

    /// Whether the server owes something that it should give soon.
    pub(super) fn is_owed(&self) -> bool {
        !self.unanswered.is_empty() || self.ask.is_some_and(|(ask, _)| !ask.waits)
    }

    pub(super) fn on_answer(&mut self, answer: v1::WorkAnswer) {
        self.unanswered.pop_front().map(|request| request.answer.results.set(answer.results));
    }
}

impl Desk {
    fn free_count(&self) -> usize {
        let asked = self.links.values().filter_map(|link| link.ask).filter(|(ask, _)| !ask.waits);
        let asked_count: usize = asked.map(|(ask, _)| ask.limit as usize).sum();
        self.at_once.saturating_sub(self.unbegun_count + self.begun_count + asked_count)
    }

    /// Decides which servers are asked for messages. Call it after each change.
    pub(super) fn plan_asks(&mut self) {
        if self.is_closing && self.begun_count == 0 {
            return self.links.values().for_each(|link| link.has_work.notify_one());
        }
        // With half of the places full of messages, an ask can wait until it gets more.
        if self.is_closing || self.unbegun_count >= self.at_once.div_ceil(2) {
            return;
        }
        let Some(free_count) = u32::try_from(self.free_count()).ok().filter(|count| *count > 0) else { return };
        let can_ask = |link: &&mut Link| link.is_connected && link.ask.is_none();
        for link in self.links.values_mut().filter(can_ask).filter(|link| !link.has_more) {
            link.ask = Some((v1::WorkAsk { limit: 1, waits: true }, false));
            link.has_work.notify_one();
        }
        if let Some(link) = self.links.values_mut().filter(can_ask).min_by_key(|link| link.asked_as) {
            self.ask_count += 1;
            (link.ask, link.asked_as) =
                (Some((v1::WorkAsk { limit: free_count, waits: false }, false)), self.ask_count);
            link.has_work.notify_one();
        }
    }

    /// The next request for a server, if there is one.
    pub(super) fn next_request(&mut self, server: &str) -> Option<v1::WorkRequest> {
        let is_done = self.is_closing && self.begun_count == 0;
        let link = self.links.get_mut(server)?;
        let ask = link.ask.as_mut().and_then(|(ask, is_sent)| (!std::mem::replace(is_sent, true)).then_some(*ask));
        let mut request = v1::WorkRequest { ask, ..v1::WorkRequest::default() };
        if link.unanswered.len() < UNANSWERED_MAX
            && let Some(mut next) = link.unsent.pop_front()
        {
            request.outcomes = std::mem::take(&mut next.outcomes);
            link.unanswered.push_back(next);
        }
        request.closes = is_done && link.unsent.is_empty();
        (request.ask.is_some() || !request.outcomes.is_empty() || request.closes).then_some(request)
    }

    pub(super) fn on_delivery(
        &mut self,
        shared: &Arc<Shared>,
        server: &Arc<str>,
        wire: v1::WorkDelivery,
    ) -> Option<()> {
        let link = self.links.get_mut(server)?;
        (link.ask, link.has_more) = (None, wire.has_more);
        for v1::WorkHandout { stream, stream_id, partition, subject, serial, tries, batch } in wire.handouts {
            let (batch, id) = (Batch::verify(&batch).ok()?, HandoutId { stream_id, partition, serial });
            let handout = Arc::new(Handout { shared: Arc::downgrade(shared), server: Arc::clone(server), id, tries });
            let (offsets, unbegun_count) = (offsets_in(&batch)?, batch.header().record_count as usize);
            let mut held =
                Held { id, handout: Arc::downgrade(&handout), offsets, unbegun_count, came_at: Instant::now() };
            let has_room = !self.is_closing && unbegun_count <= self.free_count();
            let link = self.links.get_mut(server)?;
            if has_room {
                link.unbegun.push_back(held);
                self.unbegun_count += unbegun_count;
                let envelope = Envelope::new(stream, PartitionId::new(partition)?, subject.into());
                self.deliveries.push_back(Delivery { handout, envelope, batch });
            } else {
                link.release(&mut held);
                link.has_more = true;
            }
        }
        self.plan_asks();
        Some(())
    }

    pub(super) fn next_delivery(&mut self) -> Result<Option<Delivery>, QueueError> {
        self.failure.clone().map_or_else(|| Ok(self.deliveries.pop_front()), Err)
    }

    /// Makes a job of the next message of a delivery. `false` if its server has taken the rest of it back.
    pub(super) fn begin(&mut self, handout: &Handout) -> bool {
        let Some(link) = self.links.get_mut(&handout.server) else { return false };
        let Some(held) = link.unbegun.front_mut().filter(|held| held.id == handout.id) else { return false };
        held.unbegun_count -= 1;
        if held.unbegun_count == 0 {
            // Without this, the list would grow until the next extension.
            if link.begun.len() == link.begun.capacity() {
                link.begun.retain(|held| held.handout.strong_count() > 0);
            }
            link.begun.extend(link.unbegun.pop_front());
        }
        (self.unbegun_count, self.begun_count) = (self.unbegun_count - 1, self.begun_count + 1);
        self.plan_asks();
        true
    }

    /// The call to a server has ended, so its messages are available again. Outcomes of running jobs go with the next
    /// call: a late ack counts until its message is redelivered.
    pub(super) fn on_end(&mut self, server: &str) {
        let Some(link) = self.links.get_mut(server) else { return };
        if !std::mem::take(&mut link.is_connected) {
            link.unsent.clear();
        }
        self.unbegun_count -= link.unbegun.drain(..).map(|held| held.unbegun_count).sum::<usize>();
        (link.ask, link.has_more, link.begun, link.unanswered) = Default::default();
        self.plan_asks();
    }

    /// Asks for no more messages, and releases those that are not begun.
    pub(super) fn close(&mut self) {
        for link in self.links.values_mut() {
            for mut held in std::mem::take(&mut link.unbegun) {
                link.release(&mut held);
                link.begun.push(held);
            }
        }
        (self.is_closing, self.unbegun_count, self.deliveries) = (true, 0, VecDeque::new());
        self.plan_asks();
    }
}

/// The offsets of the messages in a batch.
fn offsets_in(batch: &Batch) -> Option<Vec<Range<u64>>> {
    let (header, mut ranges) = (batch.header(), Vec::<Range<u64>>::new());
    let span = header.base_offset.get()..header.end_offset().get();
    if span.end - span.start == u64::from(header.record_count) {
        return Some(vec![span]);
    }
    let add = |offset: Offset, _: Option<&[u8]>| match ranges.last_mut() {
        Some(last) if last.end == offset.get() => last.end += 1,
        _ => ranges.push(offset.get()..offset.get() + 1),
    };
    batch.visit_keys(add).ok()?;
    (!ranges.is_empty()).then_some(ranges)
}
