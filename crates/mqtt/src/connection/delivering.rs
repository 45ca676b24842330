//! The messages for a client, from their PUBLISH to its acks.
//!
//! Messages that an earlier connection has left in flight come first, and then those that the client has missed while
//! it was away. Retained messages come before all newer ones. So the last message of a topic is its newest.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use futures_util::future::OptionFuture;
use liftbridge_auth::{Action, Limit};
use liftbridge_gate::{Caller, Delay, Meter, Need};
use liftbridge_mqtt_state::{
    DeliveryTerms, Filter, InFlight, LogPlace, PacketId, Positions, Qos, RetainedPage, Source,
};
use liftbridge_pool::Claim;
use liftbridge_queues::Verdict;
use liftbridge_types::Timestamp;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::Instant;

use super::Connection;
use super::saving::SaveCause;
use crate::delivery::{Delivery, LoggedMessage, Surprise, sleep_until};
use crate::metrics::Skipped;
use crate::packet::{Ack, Attempt, FIRST_FAILURE_CODE, Outgoing};
use crate::refusal::{Reason, Refusal};
use crate::share::Locked;

/// The pause after a message could not be read again, or was too large for a member of a shared subscription.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// For how long messages are looked for before the client's packets get their turn.
const DELIVERIES_IN_A_ROW_TIME: Duration = Duration::from_millis(20);

pub(super) struct Deliveries {
    pub(super) receive_max: u16,
    /// The ends of the partitions at CONNECT. Earlier messages with QoS 0 were published while the client was away.
    connected_at: Positions,
    meter: Meter,
    /// The quota's pause before the next message.
    delay: Option<Delay>,
    paused_until: Option<Instant>,
    /// Why the next message in flight cannot be read again.
    pub(super) trouble: Option<String>,
    /// The subscriptions before this one are owed no retained messages.
    retained_for: usize,
    page: Option<Page>,
    members: Option<Members>,
    /// The messages of shared subscriptions that are not sent yet, and those in flight.
    locked: VecDeque<Box<Locked>>,
    locked_in_flight: BTreeMap<PacketId, Box<Locked>>,
}

/// Retained messages that are read and not sent yet. The next one is the last.
struct Page {
    rest: RetainedPage,
    read_at: Timestamp,
    _memory: Claim,
}

struct Members {
    sender: UnboundedSender<Box<Locked>>,
    receiver: UnboundedReceiver<Box<Locked>>,
}

impl Deliveries {
    pub(super) fn new(caller: &Caller, receive_max: u16, connected_at: Positions) -> Self {
        let mut meter = caller.meter(Limit::Fetch);
        Self {
            receive_max,
            connected_at,
            delay: meter.settle(),
            meter,
            paused_until: None,
            trouble: None,
            retained_for: 0,
            page: None,
            members: None,
            locked: VecDeque::new(),
            locked_in_flight: BTreeMap::new(),
        }
    }

    pub(super) fn spend_quota(&mut self, bytes: usize) {
        self.delay = self.meter.spend(bytes as u64).or(self.delay.take());
    }

    pub(super) fn on_filters_changed(&mut self) {
        self.retained_for = 0;
        self.page = None;
    }

    pub(super) fn sender_for_members(&mut self) -> UnboundedSender<Box<Locked>> {
        let members = self.members.get_or_insert_with(|| {
            let (sender, receiver) = unbounded_channel();
            Members { sender, receiver }
        });
        members.sender.clone()
    }

    /// Waits for a message of a shared subscription, or for the end of a pause. Cancel safe.
    pub(super) async fn progress(&mut self) {
        let locked = async { self.members.as_mut()?.receiver.recv().await };
        tokio::select! {
            Some(locked) = locked => self.locked.push_back(locked),
            Some(()) = OptionFuture::from(self.delay.as_mut()) => self.delay = None,
            () = sleep_until(self.paused_until) => self.paused_until = None,
        }
    }
}

impl Connection {
    /// Sends messages while the client has room for them.
    pub(super) async fn deliver(&mut self) -> Result<(), Refusal> {
        let began = Instant::now();
        while self.has_room_for_message() {
            if let Some(in_flight) = self.state.window.next_to_repeat().cloned() {
                self.deliveries.trouble = Box::pin(self.repeat(in_flight)).await.err();
                self.deliveries.paused_until = self.deliveries.trouble.is_some().then(|| Instant::now() + RETRY_PAUSE);
            } else if self.is_turn_of_retained() {
                Box::pin(self.send_retained()).await?;
            } else if let Some(locked) = self.deliveries.locked.pop_front() {
                self.send_locked(locked);
            } else if let Some(logged) = self.subscriber.pop() {
                self.send_logged(&logged);
            } else {
                break;
            }
            self.save_soon();
            // A pause that is over already ends this round, and begins the next one at once.
            if began.elapsed() > DELIVERIES_IN_A_ROW_TIME {
                self.deliveries.paused_until.get_or_insert(began);
            }
        }
        Ok(())
    }

    pub(super) fn on_progress(&mut self, surprise: Option<Surprise>) {
        match surprise {
            None => {}
            Some(Surprise::Missed(count)) => self.count_missed(count),
            Some(Surprise::ChangedFrom(end)) => self.cut_at(end),
        }
        if !self.state.subscriptions.is_empty() {
            self.save_soon();
        }
    }

    /// Forgets what the connection knows about one partition from this offset on.
    pub(super) fn cut_at(&mut self, end: LogPlace) {
        self.state.cut_at(end);
        self.deliveries.connected_at.entry(end.partition).and_modify(|offset| *offset = end.offset.min(*offset));
    }

    /// Takes a PUBACK, a PUBCOMP, or a PUBREC that refuses its message.
    pub(super) fn on_last_ack(&mut self, id: PacketId, code: u8) {
        self.state.window.on_completed(id);
        if let Some(locked) = self.deliveries.locked_in_flight.remove(&id) {
            locked.settle(match code {
                ..FIRST_FAILURE_CODE => Verdict::Ack,
                _ => Verdict::Reject {
                    error: format!("the subscriber has answered with the reason code {code:#04x}"),
                    reason: liftbridge_queues::Reason::Rejected,
                },
            });
        }
        self.save_soon();
    }

    pub(super) fn on_pubrec(&mut self, id: PacketId, code: u8) {
        if code >= FIRST_FAILURE_CODE {
            return self.on_last_ack(id, code);
        }
        // Acks pass the pause of a quota, so repeating one must not cost a save.
        if self.state.window.awaits_receipt(id) {
            self.save_before_output(SaveCause::Delivery);
        }
        let is_known = self.state.window.on_received(id);
        let refusal = (!is_known).then(|| Reason::UnknownPacketId.because("no such message is in flight"));
        self.output.packets.ack(Ack::Released, id, refusal.as_ref());
    }

    fn is_turn_of_retained(&self) -> bool {
        let Deliveries { retained_for, page, connected_at, .. } = &self.deliveries;
        *retained_for < self.state.subscriptions.len() && (page.is_some() || !self.subscriber.is_before(connected_at))
    }

    fn has_room_for_message(&self) -> bool {
        let Deliveries { delay, paused_until, receive_max, .. } = &self.deliveries;
        delay.is_none()
            && paused_until.is_none()
            && self.output.takes_deliveries()
            && self.state.window.has_room(*receive_max)
    }

    /// The error says why the session waits.
    async fn repeat(&mut self, InFlight { packet_id, source, terms, .. }: InFlight) -> Result<(), String> {
        let write = |this: &mut Self, delivery: &Delivery, source: &Source| {
            this.write(delivery, source, &terms, packet_id, Attempt::Repeated).is_ok()
        };
        let is_sent = match &source {
            None => {
                self.output.packets.ack(Ack::Released, packet_id, None);
                true
            }
            Some(source @ Source::Log(place)) => {
                let logged = self.subscriber.message_at(*place).await?;
                self.count_missed(logged.is_none().into());
                logged.is_some_and(|logged| write(self, &logged.delivery, source))
            }
            Some(source @ Source::Retained(topic)) => {
                let mqtt = self.context.broker.mqtt();
                let page = match Filter::try_from(topic.clone()) {
                    Ok(filter) => {
                        mqtt.retained(&self.admitted, filter, String::new()).await.map_err(|it| it.to_string())?
                    }
                    Err(_) => RetainedPage::default(),
                };
                let delivery = page.messages.into_iter().find_map(|routed| Delivery::new(routed.message, mqtt.now()));
                delivery.is_some_and(|delivery| write(self, &delivery, source))
            }
            Some(Source::Shared) => false,
        };
        match is_sent {
            true => self.state.window.on_repeated(),
            false => self.state.window.give_up_repeating(),
        }
        Ok(())
    }

    /// One step: reads a page, sends a message of it, or goes on to the next subscription.
    async fn send_retained(&mut self) -> Result<(), Refusal> {
        let subscription = &mut self.state.subscriptions[self.deliveries.retained_for];
        let Some(after) = &mut subscription.retained_after else {
            self.deliveries.retained_for += 1;
            return Ok(());
        };
        let Some(page) = &mut self.deliveries.page else {
            let mqtt = self.context.broker.mqtt();
            let mut rest = mqtt.retained(&self.admitted, subscription.filter.clone(), after.clone()).await?;
            rest.messages.reverse();
            let mut memory = self.output.claim.another();
            memory.force(rest.messages.iter().map(|routed| routed.message.memory_bytes()).sum());
            self.deliveries.page = Some(Page { rest, read_at: mqtt.now(), _memory: memory });
            return Ok(());
        };
        let Some(routed) = page.rest.messages.pop() else {
            subscription.retained_after = page.rest.continues_after.take();
            self.deliveries.page = None;
            return Ok(());
        };
        after.clone_from(&routed.message.topic);
        let source = Source::Retained(after.clone());
        let terms = DeliveryTerms { retain: true, ..subscription.options.terms_for(&routed.message) };
        let is_left_out = subscription.options.leaves_out(routed.publisher == self.key);
        if let Some(delivery) = Delivery::new(routed.message, page.read_at).filter(|_| !is_left_out) {
            // A skipped message is counted already.
            let _ = self.send(&delivery, terms, source);
        }
        Ok(())
    }

    /// A message that this function drops goes back to its queue.
    fn send_locked(&mut self, locked: Box<Locked>) {
        let Some(subscription) = self.state.subscriptions.iter().find(|it| it.filter == locked.filter) else { return };
        let terms = subscription.options.terms_for(&locked.delivery.message);
        match self.send(&locked.delivery, terms, Source::Shared) {
            Ok(Some(id)) => drop(self.deliveries.locked_in_flight.insert(id, locked)),
            Ok(None) | Err(Skipped::Expired) => locked.settle(Verdict::Ack),
            Err(Skipped::TooLarge) => {
                let error = "the message is larger than the subscriber's Maximum Packet Size".to_owned();
                locked.settle(Verdict::Retry { error, delay: Some(RETRY_PAUSE) });
            }
            // A rule has changed since the take.
            Err(Skipped::Denied) => {}
        }
    }

    fn send_logged(&mut self, LoggedMessage { delivery, place, publisher, .. }: &LoggedMessage) {
        let is_own = publisher.as_ref() == Some(&self.key);
        let terms = self.state.terms_for(&delivery.message, *place, is_own);
        let was_away = self.deliveries.connected_at.get(&place.partition).is_some_and(|end| place.offset < *end);
        if let Some(terms) =
            terms.filter(|terms| !was_away || terms.qos != Qos::AtMostOnce || self.was_kept(&delivery.message, is_own))
        {
            // A skipped message is counted already.
            let _ = self.send(delivery, terms, Source::Log(*place));
        }
    }

    /// Sends a new message, and returns its packet id if it needs an ack.
    fn send(&mut self, delivery: &Delivery, terms: DeliveryTerms, source: Source) -> Result<Option<PacketId>, Skipped> {
        if terms.qos == Qos::AtMostOnce {
            return self.write(delivery, &source, &terms, 0, Attempt::First).map(|()| None);
        }
        let id = self.state.window.free_id();
        self.write(delivery, &source, &terms, id, Attempt::First)?;
        if terms.qos == Qos::ExactlyOnce {
            self.save_before_output(SaveCause::Delivery);
        }
        self.state.window.push(id, source, terms);
        Ok(Some(id))
    }

    /// Every message passes here. So a changed rule also holds for stored filters and for retained messages.
    fn write(
        &mut self,
        delivery: &Delivery,
        source: &Source,
        terms: &DeliveryTerms,
        id: PacketId,
        attempt: Attempt,
    ) -> Result<(), Skipped> {
        let Delivery { message, subject, stored_at } = delivery;
        let age = message.lifetime().map(|_| self.context.broker.mqtt().now().since(*stored_at));
        let seconds_left = age.and_then(|age| message.seconds_left(age));
        let skipped = if attempt == Attempt::First && age.is_some() && age >= message.lifetime() {
            Skipped::Expired
        } else if !self.caller.may(Need::on(Action::SubscribeToSubject, subject)) {
            Skipped::Denied
        } else if !self.output.packets.publish(&Outgoing { message, terms, id, attempt, seconds_left }) {
            Skipped::TooLarge
        } else {
            self.context.metrics.delivered.increment(1);
            self.deliveries.spend_quota(message.topic.len() + message.payload.len());
            return Ok(());
        };
        self.context.metrics.on_skipped(skipped);
        // The client has accepted an expiry and a size limit, but it does not know that a rule withholds a message.
        // A shared message is not missed, because its queue keeps it.
        if matches!(skipped, Skipped::Denied) && *source != Source::Shared {
            self.count_missed(1);
            self.context.metrics.on_withheld(&self.key.client_id, subject);
        }
        Err(skipped)
    }

    fn count_missed(&mut self, count: u64) {
        self.state.missed += count;
        self.context.metrics.missed.increment(count);
    }
}
