//! What a client remembers across its connections: packet ids, and the unfinished exchanges of QoS 1 and 2.

use std::collections::BTreeSet;

use crate::client_packet::{ClientPacket, Connect};
use crate::message::{Ack, AckKind, Message, Publish, Qos};
use crate::server_packet::{ProtocolError, ServerPacket};

const FIRST_ERROR_CODE: u8 = 0x80;

/// What a packet from the server means for the application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The server has accepted the connection.
    Connected {
        /// Whether it has resumed a session.
        session_present: bool,
    },
    /// The server has refused the connection, or has sent DISCONNECT.
    Closed {
        /// The reason code.
        reason: u8,
    },
    /// The server has answered a SUBSCRIBE.
    Subscribed {
        /// The granted QoS, or an error from 0x80 on.
        reason: u8,
    },
    /// A published message has got its PUBACK or PUBREC.
    Acknowledged(Message),
    /// A published message has got an error in its PUBACK or PUBREC.
    Refused {
        /// The message, which is not sent again.
        message: Message,
        /// The reason code.
        reason: u8,
    },
    /// A message has arrived. A repeated PUBLISH with QoS 2 is not reported again before its PUBREL.
    Received(Message),
}

/// A published message whose exchange is unfinished.
#[derive(Debug)]
struct InFlight {
    publish: Publish,
    awaited: AckKind,
}

impl InFlight {
    fn next_packet(&mut self) -> ClientPacket {
        if self.awaited == AckKind::PubComp {
            return success(AckKind::PubRel, self.publish.packet_id);
        }
        let packet = ClientPacket::Publish(self.publish.clone());
        self.publish.duplicate = true;
        packet
    }
}

/// The client's side of a session. After each call, the caller sends the packets of [`Self::take_output`].
#[derive(Debug, Default)]
pub struct Session {
    is_connected: bool,
    /// In the order of publishing, which repetitions must keep.
    in_flight: Vec<InFlight>,
    /// The packet ids of received QoS 2 messages that wait for PUBREL.
    unreleased: BTreeSet<u16>,
    /// The packet ids of SUBSCRIBE packets that wait for SUBACK.
    subscribing: BTreeSet<u16>,
    output: Vec<ClientPacket>,
}

impl Session {
    /// Begins a new connection. Unfinished publishes are repeated after its CONNACK.
    pub fn connect(&mut self, connect: Connect) {
        self.is_connected = false;
        self.subscribing.clear();
        self.output = vec![ClientPacket::Connect(connect)];
    }

    /// Whether the server has accepted the latest connection, and has not sent DISCONNECT.
    pub fn is_connected(&self) -> bool {
        self.is_connected
    }

    /// How many published messages wait for PUBACK, PUBREC or PUBCOMP.
    pub fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// Publishes a message. With QoS 1 or 2, it waits for a connection, and is repeated until it is acknowledged.
    pub fn publish(&mut self, message: Message) {
        let awaited = match message.qos {
            Qos::AtMostOnce => {
                return self.output.push(ClientPacket::Publish(Publish { message, packet_id: 0, duplicate: false }));
            }
            Qos::AtLeastOnce => AckKind::PubAck,
            Qos::ExactlyOnce => AckKind::PubRec,
        };
        let publish = Publish { message, packet_id: self.free_packet_id(), duplicate: false };
        let mut exchange = InFlight { publish, awaited };
        if self.is_connected {
            self.output.push(exchange.next_packet());
        }
        self.in_flight.push(exchange);
    }

    /// Subscribes to one filter. This is not repeated on a later connection.
    pub fn subscribe(&mut self, filter: &str, qos: Qos) {
        let packet_id = self.free_packet_id();
        self.subscribing.insert(packet_id);
        self.output.push(ClientPacket::Subscribe { packet_id, filter: filter.to_owned(), qos });
    }

    /// The packets to send, in their order.
    pub fn take_output(&mut self) -> Vec<ClientPacket> {
        std::mem::take(&mut self.output)
    }

    /// Handles a packet of the latest connection.
    ///
    /// # Errors
    /// If the packet acknowledges something that does not wait for it.
    pub fn receive(&mut self, packet: ServerPacket) -> Result<Option<Event>, ProtocolError> {
        Ok(match packet {
            ServerPacket::ConnAck { session_present, reason: 0 } => {
                if !session_present {
                    self.unreleased.clear();
                }
                self.is_connected = true;
                self.output.extend(self.in_flight.iter_mut().map(InFlight::next_packet));
                Some(Event::Connected { session_present })
            }
            ServerPacket::ConnAck { reason, .. } | ServerPacket::Disconnect { reason } => {
                self.is_connected = false;
                Some(Event::Closed { reason })
            }
            ServerPacket::SubAck { packet_id, reason } => {
                if !self.subscribing.remove(&packet_id) {
                    return Err(ProtocolError(format!("no SUBSCRIBE has the packet id {packet_id}")));
                }
                Some(Event::Subscribed { reason })
            }
            ServerPacket::Publish(publish) => self.on_publish(publish),
            ServerPacket::Ack(Ack { kind: AckKind::PubRel, packet_id, .. }) => {
                self.unreleased.remove(&packet_id);
                self.output.push(success(AckKind::PubComp, packet_id));
                None
            }
            ServerPacket::Ack(ack) => self.on_ack(ack)?,
            ServerPacket::PingResp => None,
        })
    }

    fn on_publish(&mut self, publish: Publish) -> Option<Event> {
        match publish.message.qos {
            Qos::AtMostOnce => {}
            Qos::AtLeastOnce => self.output.push(success(AckKind::PubAck, publish.packet_id)),
            Qos::ExactlyOnce => {
                self.output.push(success(AckKind::PubRec, publish.packet_id));
                if !self.unreleased.insert(publish.packet_id) {
                    return None;
                }
            }
        }
        Some(Event::Received(publish.message))
    }

    fn on_ack(&mut self, ack: Ack) -> Result<Option<Event>, ProtocolError> {
        let awaits_it =
            |exchange: &InFlight| exchange.publish.packet_id == ack.packet_id && exchange.awaited == ack.kind;
        let Some(index) = self.in_flight.iter().position(awaits_it) else {
            return Err(ProtocolError(format!("no message waits for {ack:?}")));
        };
        if ack.kind == AckKind::PubRec && ack.reason < FIRST_ERROR_CODE {
            let exchange = &mut self.in_flight[index];
            exchange.awaited = AckKind::PubComp;
            self.output.push(exchange.next_packet());
            return Ok(Some(Event::Acknowledged(exchange.publish.message.clone())));
        }
        let message = self.in_flight.remove(index).publish.message;
        Ok(match ack.kind {
            AckKind::PubComp => None,
            _ if ack.reason < FIRST_ERROR_CODE => Some(Event::Acknowledged(message)),
            _ => Some(Event::Refused { message, reason: ack.reason }),
        })
    }

    /// The lowest free id. Early reuse shows whether a server takes a new message for a repetition.
    fn free_packet_id(&self) -> u16 {
        let is_in_flight = |id: u16| self.in_flight.iter().any(|exchange| exchange.publish.packet_id == id);
        (1..=u16::MAX)
            .find(|id| !is_in_flight(*id) && !self.subscribing.contains(id))
            .expect("fewer than 65,535 packets are in flight")
    }
}

fn success(kind: AckKind, packet_id: u16) -> ClientPacket {
    ClientPacket::Ack(Ack { kind, packet_id, reason: 0 })
}
