//! Brings the machine of a connection its messages: from streams, from queues, and from the table of retained ones.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, OptionFuture};
use liftbridge_auth::Limit;
use liftbridge_gate::{Caller, Delay, Meter};
use liftbridge_mqtt_state::{Filter, MqttError, PacketId, Positions, ReadRetained, RetainedPage, SessionState, Window};
use liftbridge_queues::Verdict;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::Instant;

use super::Connection;
use super::resources::Resources;
use crate::delivery::{Unreadable, sleep_until};
use crate::machine::{DeliveryStep, Server, SharedOutcome, Stale};
use crate::message::Delivery;
use crate::packet::FIRST_FAILURE_CODE;
use crate::refusal::Refusal;
use crate::share::{Inbox, Lock, Taken};

/// The pause after a message could not be read again, or was too large for a member of a shared subscription.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// For how long messages are looked for before the client's packets and other clients get their turn.
const DELIVERIES_IN_A_ROW_TIME: Duration = Duration::from_millis(2);

/// The outcome of a read for the machine.
pub(super) enum Read {
    Retained(Result<RetainedPage, MqttError>),
    Again(Result<Option<Box<Delivery>>, Unreadable>),
}

pub(super) struct Deliveries {
    meter: Meter,
    /// The quota's pause before the next message.
    delay: Option<Delay>,
    paused_until: Option<Instant>,
    /// Set when a round has run out of time.
    has_more: bool,
    pub(super) has_ended: bool,
    /// Why the next message in flight cannot be read again.
    pub(super) trouble: Option<String>,
    reading: Option<BoxFuture<'static, Read>>,
    shared: Option<Box<Shared>>,
}

/// The messages of shared subscriptions.
struct Shared {
    inbox: Inbox,
    receiver: UnboundedReceiver<Box<Taken>>,
    unsent: VecDeque<Box<Taken>>,
    in_flight: BTreeMap<PacketId, Lock>,
}

impl Deliveries {
    pub(super) fn new(caller: &Caller) -> Self {
        let mut meter = caller.meter(Limit::Fetch);
        Self {
            delay: meter.settle(),
            meter,
            paused_until: None,
            has_more: false,
            has_ended: false,
            trouble: None,
            reading: None,
            shared: None,
        }
    }

    pub(super) fn is_paused(&self) -> bool {
        self.has_ended || self.waits_for_quota() || self.paused_until.is_some()
    }

    pub(super) fn waits_for_quota(&self) -> bool {
        self.delay.is_some()
    }

    pub(super) fn spend_quota(&mut self, bytes: usize) {
        self.delay = self.meter.spend(bytes as u64).or(self.delay.take());
    }

    /// Where the members of the connection put their messages.
    pub(super) fn inbox(&mut self, caller: &Caller) -> Inbox {
        let shared = self.shared.get_or_insert_with(|| {
            let (inbox, receiver) = Inbox::new(caller.claim_for_deliveries());
            Box::new(Shared { inbox, receiver, unsent: VecDeque::new(), in_flight: BTreeMap::new() })
        });
        shared.inbox.clone()
    }

    pub(super) fn settle(&mut self, id: PacketId, code: u8) {
        let Some(lock) = self.shared.as_mut().and_then(|shared| shared.in_flight.remove(&id)) else { return };
        lock.settle(match code {
            ..FIRST_FAILURE_CODE => Verdict::Ack,
            // No other member may get it [MQTT-4.8.2-6].
            _ => Verdict::Reject {
                error: format!("the subscriber has answered with the reason code {code:#04x}"),
                reason: liftbridge_queues::Reason::Rejected,
            },
        });
    }

    /// Waits for a read, for a message of a shared subscription, or for the end of a pause. Cancel safe.
    pub(super) async fn progress(&mut self) -> Option<Read> {
        if self.has_more {
            tokio::task::yield_now().await;
            return None;
        }
        let taken = async {
            let shared = self.shared.as_mut()?;
            shared.unsent.push_back(shared.receiver.recv().await?);
            Some(())
        };
        tokio::select! {
            Some(read) = OptionFuture::from(self.reading.as_mut()) => {
                self.reading = None;
                return Some(read);
            }
            Some(()) = taken => {}
            Some(()) = OptionFuture::from(self.delay.as_mut()) => self.delay = None,
            () = sleep_until(self.paused_until) => self.paused_until = None,
        }
        None
    }

    fn next_taken(&mut self) -> Option<Box<Taken>> {
        let shared = self.shared.as_mut()?;
        shared.unsent.pop_front().or_else(|| shared.receiver.try_recv().ok())
    }

    fn on_shared_sent(&mut self, lock: Lock, outcome: SharedOutcome) {
        match outcome {
            SharedOutcome::InFlight(id) => _ = self.shared.as_mut().map(|shared| shared.in_flight.insert(id, lock)),
            SharedOutcome::Done => lock.settle(Verdict::Ack),
            SharedOutcome::TooLarge => {
                let error = "the message is larger than the subscriber's Maximum Packet Size".to_owned();
                lock.settle(Verdict::Retry { error, delay: Some(RETRY_PAUSE) });
            }
            SharedOutcome::NotTaken => lock.settle(Verdict::Release),
        }
    }
}

impl Resources {
    pub(super) fn read_retained(&mut self, filter: Filter, after: String, state: &SessionState) {
        let starts = state.subscriptions.get(&filter).map(|subscription| subscription.starts.clone());
        let reading = self.retained_page(filter, after, &starts.unwrap_or_default(), &state.window);
        self.deliveries.reading = Some(Box::pin(async move { Read::Retained(reading.await) }));
    }

    pub(super) fn read_again(&mut self, stale: Stale, state: &SessionState) {
        self.deliveries.reading = Some(match stale {
            Stale::Logged(place) => {
                let reading = self.subscriber.message_at(place);
                Box::pin(async move { Read::Again(reading.await.map(|it| it.map(|it| Box::new(it.delivery.clone())))) })
            }
            Stale::Retained(topic) => {
                let reading = self.retained_page(topic, String::new(), &state.furthest_offsets(), &state.window);
                let now = self.now();
                let first =
                    move |mut page: RetainedPage| Delivery::new(page.messages.pop()?.message, now).map(Box::new);
                Box::pin(async move { Read::Again(reading.await.map(first).map_err(Unreadable::because)) })
            }
        });
    }

    /// A new filter gets nothing from the streams before its `starts`, even if the session is not there yet. And
    /// the messages that the window has yet to repeat come later, although the positions are past them.
    fn retained_page(
        &self,
        filter: Filter,
        after: String,
        starts: &Positions,
        window: &Window,
    ) -> impl Future<Output = Result<RetainedPage, MqttError>> + Send + use<> {
        let mut positions = self.subscriber.positions_with_epochs();
        for (key, position) in &mut positions {
            position.offset = position.offset.max(starts.get(key).copied().unwrap_or_default());
        }
        for place in window.unsent_places() {
            positions.entry(place.partition).and_modify(|position| position.offset = position.offset.min(place.offset));
        }
        let read = ReadRetained { filter, after, positions };
        let context = Arc::clone(&self.context);
        let admitted = Arc::clone(&self.admitted);
        async move { context.broker.mqtt().retained(&admitted, read).await }
    }
}

impl Connection {
    /// Sends messages while the client has room for them.
    pub(super) async fn deliver(&mut self) -> Result<(), Refusal> {
        let began = Instant::now();
        self.resources.deliveries.has_more = false;
        while self.resources.can_deliver() {
            match self.machine.deliver(&self.resources) {
                DeliveryStep::Made => {}
                DeliveryStep::Blocked => break,
                DeliveryStep::WantsMessage => {
                    if let Some(taken) = self.resources.deliveries.next_taken() {
                        let outcome = self.machine.send_shared(&taken.filter, &taken.delivery, &self.resources);
                        self.resources.deliveries.on_shared_sent(taken.lock, outcome);
                    } else if let Some(logged) = self.resources.subscriber.pop() {
                        self.machine.send_logged(logged, &self.resources);
                    } else {
                        break;
                    }
                }
            }
            self.carry_out_effects().await?;
            if began.elapsed() > DELIVERIES_IN_A_ROW_TIME {
                self.resources.deliveries.has_more = true;
                break;
            }
        }
        Ok(())
    }

    pub(super) fn on_read(&mut self, read: Option<Read>) -> Result<(), Refusal> {
        match read {
            None => {}
            Some(Read::Retained(page)) => self.machine.on_retained_read(page?, self.resources.now()),
            Some(Read::Again(Ok(delivery))) => {
                self.resources.deliveries.trouble = None;
                self.machine.on_read_again(delivery.as_deref(), &self.resources);
            }
            Some(Read::Again(Err(trouble))) => {
                self.resources.deliveries.trouble = Some(trouble.to_string());
                self.resources.deliveries.paused_until = Some(Instant::now() + RETRY_PAUSE);
                self.machine.on_read_failed();
                self.machine.on_progress();
            }
        }
        Ok(())
    }
}
