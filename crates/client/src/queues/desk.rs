//! What a worker holds, and what it has to tell each server. No I/O happens here.
//!
//! `taking` asks for messages, `settling` gets their outcomes confirmed, and `extending` keeps their locks. A job does
//! not depend on the call that has delivered it, because any server forwards outcomes to the leader.

mod extending;
mod settling;
mod taking;

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use liftbridge_commitlog::Batch;
use liftbridge_proto::v1;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::outbox::{HandoutId, Outbox, Request};
use crate::error::{CallError, QueueError};
use crate::subscribe::Envelope;

/// While so many requests wait for their answers, further outcomes gather in one.
const UNANSWERED_MAX: usize = 8;
/// Extensions pass the outcomes that gather, so that slow writes let no lock expire. A server reads no more requests.
const UNANSWERED_WITH_EXTENSIONS_MAX: usize = 64;

/// What the builder has set.
#[derive(Clone, Debug)]
pub(super) struct Options {
    pub(super) queue: String,
    pub(super) member: String,
    pub(super) at_once: usize,
    pub(super) extension_time: Duration,
    pub(super) has_independent_jobs: bool,
}

#[derive(Debug)]
pub(super) struct Shared {
    pub(super) options: Options,
    pub(super) desk: Mutex<Desk>,
    /// For all that wait: a delivery has come, or the worker is open or over.
    pub(super) news: Notify,
}

impl Shared {
    pub(super) fn new(options: Options) -> Self {
        let desk = Desk { at_once: options.at_once, extension_time: options.extension_time, ..Desk::default() };
        Self { options, desk: Mutex::new(desk), news: Notify::new() }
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

    /// Ends the worker.
    pub(super) fn fail(&self, error: QueueError) {
        let mut desk = self.desk.lock();
        desk.failure.get_or_insert(error);
        desk.finish();
        self.news.notify_waiters();
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Stage {
    #[default]
    Working,
    /// It takes no more messages. It keeps its calls for the jobs that run, and for unconfirmed outcomes.
    Closing,
    Finished,
}

#[derive(Debug, Default)]
pub(super) struct Desk {
    at_once: usize,
    /// The messages that are not begun, and the jobs that are not settled.
    unbegun_count: usize,
    begun_count: usize,
    deliveries: VecDeque<Delivery>,
    /// The handouts that have messages which are not begun, in their order, and those that have none.
    unbegun: VecDeque<Held>,
    begun: Vec<Held>,
    suspects: Option<Suspects>,

    /// By the id of their server.
    pub(super) links: BTreeMap<Arc<str>, Link>,
    /// Tells which link has waited longest for places.
    ask_count: u64,
    /// The outcomes that go by any server.
    detoured: Outbox,
    /// They are sent again after the next tick.
    in_doubt: Vec<Request>,

    /// For how long the locks of a handout are extended, how often, and when next.
    extension_time: Duration,
    extension_interval: Duration,
    extend_at: Option<Instant>,
    extension_count: usize,

    pub(super) is_open: bool,
    pub(super) stage: Stage,
    /// For the task that keeps the links.
    pub(super) has_finished: Arc<Notify>,
    /// Why the worker is over.
    pub(super) failure: Option<QueueError>,
    /// Why the last call has ended.
    pub(super) last_trouble: Option<CallError>,
}

/// The suspects that the worker holds. They are all from one server.
#[derive(Debug)]
struct Suspects {
    server: Arc<str>,
    count: usize,
}

#[derive(Debug)]
pub(super) struct Delivery {
    pub(super) handout: Arc<Handout>,
    pub(super) envelope: Envelope,
    pub(super) batch: Batch,
}

/// Messages that a server has delivered together, as their jobs see them.
#[derive(Debug)]
pub(super) struct Handout {
    shared: Weak<Shared>,
    source: Source,
    pub(super) tries: u32,
    /// The messages whose extension was refused.
    over: Mutex<Vec<v1::OffsetSpan>>,
    has_more_over: Notify,
}

#[derive(Clone, Debug)]
struct Source {
    server: Arc<str>,
    id: HandoutId,
    is_suspect: bool,
}

/// What the desk knows of a handout.
#[derive(Debug)]
struct Held {
    source: Source,
    /// Gone when all its jobs are settled.
    handout: Weak<Handout>,
    offsets: Vec<Range<u64>>,
    /// These are its last messages.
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
    /// The ask that has no delivery yet.
    ask: Option<v1::WorkAsk>,
    is_ask_sent: bool,
    asked_as: u64,
    /// Suspects that cannot run now. They are kept only while the server is asked for the messages behind them.
    declined: Vec<Held>,
    /// It has nothing but such suspects, so it is not asked.
    paused_until: Option<Instant>,
    outcomes: Outbox,
    extensions: Outbox,
    unanswered: VecDeque<Sent>,
}

/// A request that waits for its answer.
#[derive(Debug)]
enum Sent {
    Outcomes(Request),
    Extensions(Request),
    /// It only keeps its place, because answers come in the order of their requests.
    Overdue,
}

impl Link {
    /// Whether the server owes something that it should give soon.
    pub(super) fn is_owed(&self) -> bool {
        !self.unanswered.is_empty() || self.ask.is_some_and(|ask| !ask.waits)
    }
}

impl Desk {
    pub(super) fn connected_count(&self) -> usize {
        self.links.values().filter(|link| link.is_connected).count()
    }

    /// Call it after each change.
    fn plan(&mut self) {
        match self.stage {
            Stage::Working => self.plan_asks(),
            Stage::Closing if self.begun_count == 0 && !self.has_unconfirmed_outcomes() => self.finish(),
            Stage::Closing | Stage::Finished => {}
        }
    }

    fn finish(&mut self) {
        self.stage = Stage::Finished;
        self.detoured.requests.clear();
        self.in_doubt.clear();
        self.has_finished.notify_one();
        self.wake_links();
    }

    fn wake_links(&self) {
        for link in self.links.values() {
            link.has_work.notify_one();
        }
    }

    /// The next request for a server, if there is one.
    pub(super) fn next_request(&mut self, server: &Arc<str>) -> Option<v1::WorkRequest> {
        let mut request = v1::WorkRequest::default();
        if self.stage == Stage::Finished {
            return Some(v1::WorkRequest { closes: true, ..request });
        }
        let detoured = self.next_detoured(server);
        let link = self.links.get_mut(server)?;
        if !link.is_ask_sent {
            request.ask = link.ask;
            link.is_ask_sent = true;
        }
        if link.unanswered.len() < UNANSWERED_WITH_EXTENSIONS_MAX
            && let Some(mut next) = link.extensions.requests.pop_front()
        {
            request.outcomes = next.send_to(server);
            link.unanswered.push_back(Sent::Extensions(next));
        } else if link.unanswered.len() < UNANSWERED_MAX
            && let Some(mut next) =
                link.outcomes.requests.pop_front().or_else(|| self.detoured.requests.remove(detoured?))
        {
            request.outcomes = next.send_to(server);
            link.unanswered.push_back(Sent::Outcomes(next));
        }
        (request.ask.is_some() || !request.outcomes.is_empty()).then_some(request)
    }

    pub(super) fn on_connected(&mut self, server: &str) {
        let Some(link) = self.links.get_mut(server) else { return };
        link.is_connected = true;
        self.is_open = true;
        // After a restart, the locks may have little time left.
        self.extend(Instant::now());
        self.plan();
    }

    pub(super) fn on_answer(&mut self, server: &str, answer: v1::WorkAnswer) {
        match self.links.get_mut(server).and_then(|link| link.unanswered.pop_front()) {
            Some(Sent::Outcomes(mut request)) => {
                request.on_answer(answer.results);
                if !request.is_confirmed() && self.stage != Stage::Finished {
                    self.in_doubt.push(request);
                }
            }
            Some(Sent::Extensions(request)) => self.on_extended(&request, answer.results),
            Some(Sent::Overdue) | None => {}
        }
        self.plan();
    }

    /// The call to a server has ended. Its jobs go on, and its other messages are released.
    pub(super) fn on_end(&mut self, server: &str) {
        let Some(link) = self.links.get_mut(server).filter(|link| link.is_connected) else { return };
        let unconnected = Link { has_work: Arc::clone(&link.has_work), ..Link::default() };
        let ended = std::mem::replace(link, unconnected);
        if self.stage == Stage::Finished {
            return;
        }
        for sent in ended.unanswered {
            if let Sent::Outcomes(request) = sent {
                self.detoured.requests.push_back(request);
            }
        }
        self.detoured.requests.extend(ended.outcomes.requests);
        for mut held in ended.declined {
            self.release(&mut held);
        }
        self.release_unbegun(|held| *held.source.server == *server);
        self.extend(Instant::now());
        self.wake_links();
        self.plan();
    }

    /// Does what depends on time. Call it several times a second.
    pub(super) fn on_tick(&mut self, now: Instant) {
        if self.extend_at.is_some_and(|time| time <= now) {
            self.extend(now);
        }
        self.repeat_outcomes(now);
        for link in self.links.values_mut() {
            link.paused_until.take_if(|time| *time <= now);
        }
        self.plan();
    }

    /// Asks for no more messages, and releases those that are not begun.
    pub(super) fn close(&mut self) {
        if self.stage == Stage::Working {
            self.stage = Stage::Closing;
        }
        self.release_unbegun(|_| true);
        self.deliveries.clear();
        self.plan();
    }
}
