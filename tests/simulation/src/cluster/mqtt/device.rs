//! One MQTT client. It notes all that it sends and gets in the history.

use std::time::Duration;

use liftbridge_dice::Dice;
use liftbridge_test_mqtt_client::{ClientPacket, Connect, Event, Message, Publish, Qos, Session};

use super::Wire;
use crate::cluster::checkers::Verdict;
use crate::cluster::checkers::mqtt::{Delivery, Ending, History, Subscription, Will};
use crate::cluster::parcel::number_of;

const KEEP_ALIVE_SECONDS: u16 = 2;
const PING_INTERVAL: Duration = Duration::from_secs(1);
/// After this silence of its server, a client closes the connection.
const SILENCE_MAX: Duration = Duration::from_secs(4);
const IN_FLIGHT_MAX: usize = 4;
/// A sensor has several retained topics, so that its next value does not hide a wrong one at once.
const STATE_TOPICS: u64 = 4;

/// What a client does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cluster) enum Role {
    /// Publishes below `site`. It has a retained will, and replaces that with a retained status after each CONNACK.
    Sensor(Qos),
    /// Subscribes to `site/#`, and stays until the end.
    Subscriber(Qos),
    /// The same for one connection only, with a session that is not persistent.
    Visitor,
    /// Publishes large messages below `bulk`.
    BulkPublisher,
    /// Subscribes to `bulk/#`. It has no keep-alive, so its server cannot get rid of it when it stalls.
    BulkSubscriber,
}

/// What a client needs of the world.
pub(in crate::cluster) struct Turn<'a> {
    pub(in crate::cluster) now: Duration,
    pub(in crate::cluster) dice: &'a mut Dice,
    pub(in crate::cluster) history: &'a mut History,
}

/// A client.
#[derive(Debug)]
pub(in crate::cluster) struct Device {
    pub(in crate::cluster) id: String,
    pub(in crate::cluster) role: Role,
    /// Until then it neither reads, writes nor connects.
    pub(in crate::cluster) frozen_until: Duration,
    session: Session,
    wire: Option<Wire>,
    /// The number of the will of its latest connection.
    will: Option<u64>,
    was_accepted: bool,
    awaits_suback: bool,
    heard_at: Duration,
    pinged_at: Duration,
}

impl Device {
    pub(in crate::cluster) fn new(id: String, role: Role) -> Self {
        Self {
            id,
            role,
            frozen_until: Duration::ZERO,
            session: Session::default(),
            wire: None,
            will: None,
            was_accepted: false,
            awaits_suback: false,
            heard_at: Duration::ZERO,
            pinged_at: Duration::ZERO,
        }
    }

    /// The server of its connection.
    pub(in crate::cluster) fn server(&self) -> Option<u64> {
        self.wire.as_ref().map(|wire| wire.server)
    }

    /// Whether it is connected, and waits for no answer.
    pub(in crate::cluster) fn is_idle(&self) -> bool {
        self.wire.is_some() && self.session.is_connected() && self.session.in_flight() == 0 && !self.awaits_suback
    }

    pub(in crate::cluster) fn has_left(&self) -> bool {
        self.role == Role::Visitor && self.was_accepted && self.wire.is_none()
    }

    pub(in crate::cluster) fn connect(&mut self, mut wire: Wire, turn: &mut Turn<'_>) {
        let will = self.status().map(|status| turn.history.numbered(status, turn.now));
        self.will = will.as_ref().and_then(|will| number_of(&will.payload));
        turn.history.wills.extend(self.will.map(|number| (number, Will::default())));
        self.session.connect(Connect {
            client_id: self.id.clone(),
            keep_alive_seconds: if self.role == Role::BulkSubscriber { 0 } else { KEEP_ALIVE_SECONDS },
            session_expiry_seconds: if self.role == Role::Visitor { 0 } else { u32::MAX },
            receive_maximum: turn.dice.percent(30).then_some(5),
            will,
            ..Connect::default()
        });
        wire.send(self.session.take_output());
        self.wire = Some(wire);
        self.heard_at = turn.now;
    }

    /// Gives up its connection without DISCONNECT. The server notices that when the wire is dropped.
    pub(in crate::cluster) fn abandon_connection(&mut self, history: &mut History) -> Option<Wire> {
        self.end_connection(Ending::Broken, history)
    }

    /// Sends DISCONNECT and closes its connection.
    pub(in crate::cluster) fn disconnect(&mut self, turn: &mut Turn<'_>) {
        let Some(wire) = &mut self.wire else { return };
        wire.send(vec![ClientPacket::Disconnect]);
        let ending = if wire.has_written_all() { Ending::Disconnected { at: turn.now } } else { Ending::Broken };
        self.end_connection(ending, turn.history);
    }

    /// Lets a sensor publish a retained value, or some readings.
    pub(in crate::cluster) fn measure(&mut self, turn: &mut Turn<'_>) {
        let Role::Sensor(qos) = self.role else { return };
        if self.session.in_flight() >= IN_FLIGHT_MAX {
            return;
        }
        if turn.dice.percent(40) {
            let topic = format!("site/state/{}/{}", self.id, turn.dice.below(STATE_TOPICS));
            return self.publish(Message { retain: true, ..Message::new(topic, [], qos) }, turn);
        }
        let topic = format!("site/data/{}/{}", self.id, ["heat", "wind"][turn.dice.index(2)]);
        for _ in 0..=turn.dice.below(3) {
            self.publish(Message::new(&topic, [], qos), turn);
        }
    }

    pub(in crate::cluster) fn publish(&mut self, message: Message, turn: &mut Turn<'_>) {
        self.session.publish(turn.history.numbered(message, turn.now));
    }

    /// Handles the packets that have arrived, and sends what is due.
    pub(in crate::cluster) fn exchange(&mut self, turn: &mut Turn<'_>) -> Verdict {
        let Some(wire) = &mut self.wire else { return Ok(()) };
        for packet in wire.receive().map_err(|error| error.to_string())? {
            tracing::debug!("{:?} {} gets {packet:?}", turn.now, self.id);
            self.heard_at = turn.now;
            if let Some(event) = self.session.receive(packet).map_err(|error| error.to_string())? {
                turn.history.last_event_at = turn.now;
                self.on_event(event, turn)?;
            }
        }
        let mut packets = self.session.take_output();
        if self.session.is_connected() && turn.now > self.pinged_at + PING_INTERVAL {
            self.pinged_at = turn.now;
            packets.push(ClientPacket::PingReq);
        }
        for packet in &packets {
            tracing::debug!("{:?} {} sends {packet:?}", turn.now, self.id);
            if let ClientPacket::Publish(Publish { message, duplicate: true, .. }) = packet {
                turn.history.resent.extend(number_of(&message.payload));
            }
        }
        match &mut self.wire {
            Some(wire) if !wire.is_closed && turn.now <= self.heard_at + SILENCE_MAX => wire.send(packets),
            _ => drop(self.abandon_connection(turn.history)),
        }
        Ok(())
    }

    fn on_event(&mut self, event: Event, turn: &mut Turn<'_>) -> Verdict {
        match event {
            Event::Connected { session_present: false } if self.was_accepted => {
                return Err("its session is lost".into());
            }
            Event::Connected { .. } => self.on_connected(turn),
            Event::Closed { .. } => drop(self.abandon_connection(turn.history)),
            Event::Subscribed { reason: 0..=2 } => {
                self.awaits_suback = false;
                self.subscription(turn.history)?.granted_at.get_or_insert(turn.now);
            }
            Event::Subscribed { reason } | Event::Refused { reason, .. } => {
                return Err(format!("a valid request is refused with the code {reason:#04x}"));
            }
            Event::Acknowledged(message) => {
                let number = turn.history.number_of(&message)?;
                turn.history.acked_at.insert(number, turn.now);
            }
            Event::Received(message) => {
                let number = turn.history.number_of(&message)?;
                let delivery = Delivery { number, is_retained: message.retain, at: turn.now };
                self.subscription(turn.history)?.deliveries.push(delivery);
            }
        }
        Ok(())
    }

    fn on_connected(&mut self, turn: &mut Turn<'_>) {
        self.was_accepted = true;
        self.awaits_suback = false;
        if let Some(will) = self.will.and_then(|number| turn.history.wills.get_mut(&number)) {
            will.accepted_at = Some(turn.now);
        }
        if let Some(status) = self.status() {
            self.publish(status, turn);
        }
        match self.role {
            Role::Subscriber(qos) => self.subscribe("site/", qos, turn),
            Role::Visitor => self.subscribe("site/", Qos::ExactlyOnce, turn),
            Role::BulkSubscriber => self.subscribe("bulk/", Qos::AtLeastOnce, turn),
            Role::Sensor(_) | Role::BulkPublisher => {}
        }
    }

    fn subscribe(&mut self, prefix: &'static str, qos: Qos, turn: &mut Turn<'_>) {
        let subscription = turn.history.subscriptions.entry(self.id.clone()).or_insert_with(|| Subscription {
            prefix,
            qos,
            requested_at: turn.now,
            granted_at: None,
            deliveries: Vec::new(),
        });
        // Many real clients subscribe again after each CONNACK.
        if subscription.granted_at.is_none() || turn.dice.percent(20) {
            self.session.subscribe(&format!("{prefix}#"), qos);
            self.awaits_suback = true;
        }
    }

    fn subscription<'a>(&self, history: &'a mut History) -> Result<&'a mut Subscription, String> {
        history.subscriptions.get_mut(&self.id).ok_or_else(|| "it is served without a subscription".to_owned())
    }

    fn status(&self) -> Option<Message> {
        let Role::Sensor(qos) = self.role else { return None };
        Some(Message { retain: true, ..Message::new(format!("site/status/{}", self.id), [], qos) })
    }

    fn end_connection(&mut self, ending: Ending, history: &mut History) -> Option<Wire> {
        if let Some(will) = self.will.take().and_then(|number| history.wills.get_mut(&number)) {
            will.ending = Some(ending);
        }
        self.wire.take()
    }
}
