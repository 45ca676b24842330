//! One MQTT client. It stays at a server for some seconds, and then leaves, whatever is in flight.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_dice::Dice;
use liftbridge_test_mqtt_client::{ClientPacket, Connect, Event, Message, Qos, Session};
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep_until, timeout};

use super::{FILTER, MqttWork, identify, qos_of, topic_of};
use crate::cluster_test::message_id::MessageId;
use crate::cluster_test::workload::{ACK_MAX, Load, every};
use crate::mqtt::MqttConnection;

/// A publisher sends so many messages at a time, and so often, unless too many are in flight.
const BURST: usize = 3;
const BURST_INTERVAL: Duration = Duration::from_millis(500);
const IN_FLIGHT_MAX: usize = 9;
/// The longest stay at one server. This also ends the wait for a server that is frozen or cut off.
const STAY_MS_MAX: u64 = 8_000;
/// The longest absence after a DISCONNECT. With tiered storage, a subscriber's backlog can reach the archive meanwhile.
const ABSENCE_MS_MAX: u64 = 4_000;
/// The share of stays that end with DISCONNECT.
const DISCONNECT_PERCENT: u64 = 30;
/// The share of the other stays whose connection is left open, so that the next one has to take the session over.
const TAKEOVER_PERCENT: u64 = 50;
const RECONNECT_INTERVAL: Duration = Duration::from_millis(200);
const SESSION_EXPIRY_SECONDS: u32 = 3600;
/// Server unavailable, server busy, server shutting down, and session taken over. The last one comes when a server
/// thaws and finds an old CONNECT.
const REASONS_OF_FAULTS: [u8; 4] = [0x88, 0x89, 0x8B, 0x8E];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Publisher,
    Subscriber,
}

pub(super) struct Device {
    number: u16,
    role: Role,
    load: Load,
    work: Arc<Mutex<MqttWork>>,
    session: Session,
    has_had_connack: bool,
    next_sequence: u32,
    /// When the last ack or message has arrived.
    last_progress: Instant,
}

impl Device {
    pub(super) fn new(number: u16, role: Role, load: Load, work: Arc<Mutex<MqttWork>>) -> Self {
        let session = Session::default();
        Self {
            number,
            role,
            load,
            work,
            session,
            has_had_connack: false,
            next_sequence: 0,
            last_progress: Instant::now(),
        }
    }

    /// Moves from server to server until its task is aborted.
    pub(super) async fn run(mut self, mut dice: Dice) {
        let mut attempts = every(RECONNECT_INTERVAL);
        let mut left_open = None;
        loop {
            attempts.tick().await;
            let server = self.load.mqtt_servers[dice.index(self.load.mqtt_servers.len())];
            let end = Instant::now() + Duration::from_millis(dice.below(STAY_MS_MAX));
            let outcome = self.stay(server, end).await;
            drop(left_open.take());
            self.work.lock().on_connection_ended(self.number);
            match outcome {
                Ok(mut connection) if dice.percent(DISCONNECT_PERCENT) => {
                    // The server may be gone already.
                    let _ = timeout(ACK_MAX, connection.send(&[ClientPacket::Disconnect])).await;
                    drop(connection);
                    sleep_until(end + Duration::from_millis(dice.below(ABSENCE_MS_MAX))).await;
                }
                Ok(connection) => left_open = dice.percent(TAKEOVER_PERCENT).then_some(connection),
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    let time = self.load.ledger.now();
                    let example = format!("MQTT client {} at {server} after {time:.1?}: {error}", self.number);
                    self.work.lock().wrong_answers.push(example);
                }
                Err(error) => self.load.ledger.failed(&format!("MQTT: {error}")),
            }
        }
    }

    /// Connects, and works until `end`. An error of the kind `InvalidData` is an answer that no fault excuses.
    async fn stay(&mut self, server: SocketAddr, end: Instant) -> io::Result<MqttConnection<TcpStream>> {
        let socket = timeout(ACK_MAX, TcpStream::connect(server)).await??;
        socket.set_nodelay(true)?;
        let mut connection = MqttConnection::new(socket);
        self.session.connect(Connect {
            client_id: format!("device-{}", self.number),
            session_expiry_seconds: SESSION_EXPIRY_SECONDS,
            ..Connect::default()
        });
        let mut bursts = every(BURST_INTERVAL);
        loop {
            tokio::select! {
                event = connection.next_event(&mut self.session) => self.on_event(event?)?,
                _ = bursts.tick(), if self.role == Role::Publisher => self.publish(),
                () = sleep_until(end) => return Ok(connection),
            }
        }
    }

    fn publish(&mut self) {
        // With the lock held, no message can begin after the run has found that all are complete.
        let mut work = self.work.lock();
        if self.load.is_over() || self.session.in_flight() + BURST > IN_FLIGHT_MAX {
            return;
        }
        for _ in 0..BURST {
            let id = MessageId { publisher: self.number, sequence: self.next_sequence, attempt: 0 };
            self.next_sequence += 1;
            work.unacked.insert(id);
            self.session.publish(Message::new(topic_of(self.number), id.value(), qos_of(self.number)));
        }
    }

    fn on_event(&mut self, event: Event) -> io::Result<()> {
        let unexpected = || io::Error::new(io::ErrorKind::InvalidData, format!("unexpected {event:x?}"));
        let id_of = |message: &Message| identify(message.topic.as_bytes(), &message.payload).ok_or_else(unexpected);
        let qos = qos_of(self.number);
        let mut work = self.work.lock();
        match &event {
            Event::Connected { session_present } if *session_present || !self.has_had_connack => {
                self.has_had_connack = true;
                work.counts.resumed += u64::from(*session_present);
                // A second SUBSCRIBE would hide that the session has lost its filter.
                if self.role == Role::Subscriber && !work.received.contains_key(&self.number) {
                    self.session.subscribe(FILTER, qos);
                }
            }
            Event::Subscribed { reason } if *reason == qos as u8 => drop(work.received.insert(self.number, Vec::new())),
            Event::Acknowledged(message) => {
                let id = id_of(message)?;
                work.unacked.remove(&id);
                work.acked.insert(id);
                work.counts.acked_qos_1 += u64::from(qos == Qos::AtLeastOnce);
                work.counts.acked_qos_2 += u64::from(qos == Qos::ExactlyOnce);
            }
            Event::Received(message) if message.qos == qos.min(qos_of(id_of(message)?.publisher)) => {
                work.received.get_mut(&self.number).ok_or_else(unexpected)?.push(id_of(message)?);
                work.counts.delivered += 1;
            }
            Event::Closed { reason } if REASONS_OF_FAULTS.contains(reason) => {
                return Err(io::Error::other(format!("closed with the reason code {reason:#04X}")));
            }
            _ => return Err(unexpected()),
        }
        if matches!(event, Event::Acknowledged(_) | Event::Received(_)) {
            work.counts.silence = work.counts.silence.max(self.last_progress.elapsed());
            self.last_progress = Instant::now();
        }
        Ok(())
    }
}
