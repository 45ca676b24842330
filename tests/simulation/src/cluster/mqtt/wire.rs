//! The client's end of a connection in memory. The world polls it, so a client can outlive its server and its runtime.

use std::collections::{BTreeMap, VecDeque};

use futures_util::FutureExt as _;
use liftbridge_test_mqtt_client::{Ack, AckKind, ClientPacket, Message, ProtocolError, Publish, Qos, ServerPacket};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};

use super::{DATA_STREAM, MqttFault, stream_of_topic};

/// A connection. Dropping it closes it, after the bytes that were written.
#[derive(Debug)]
pub(in crate::cluster) struct Wire {
    pub(super) server: u64,
    /// Whether the server has closed its end.
    pub(super) is_closed: bool,
    has_resumed_session: bool,
    pipe: DuplexStream,
    unwritten: Vec<u8>,
    undecoded: Vec<u8>,
    arrived: VecDeque<ServerPacket>,
    fault: Option<MqttFault>,
    /// The last delivery of each topic, for [`MqttFault::ValueGoesBack`].
    last_deliveries: BTreeMap<String, Message>,
}

impl Wire {
    pub(in crate::cluster) fn new(server: u64, pipe: DuplexStream, fault: Option<MqttFault>) -> Self {
        Self {
            server,
            is_closed: false,
            has_resumed_session: false,
            pipe,
            unwritten: Vec::new(),
            undecoded: Vec::new(),
            arrived: VecDeque::new(),
            fault,
            last_deliveries: BTreeMap::new(),
        }
    }

    /// Writes as much as the pipe takes. The rest waits for the next call.
    pub(super) fn send(&mut self, mut packets: Vec<ClientPacket>) {
        if self.fault == Some(MqttFault::Reordering) {
            packets.reverse();
        }
        packets.into_iter().for_each(|packet| self.pass_to_server(packet));
        if !self.unwritten.is_empty()
            && let Some(Ok(count)) = self.pipe.write(&self.unwritten).now_or_never()
        {
            self.unwritten.drain(..count);
        }
    }

    pub(super) fn has_written_all(&self) -> bool {
        self.unwritten.is_empty()
    }

    /// The packets that have arrived.
    pub(super) fn receive(&mut self) -> Result<VecDeque<ServerPacket>, ProtocolError> {
        while !self.is_closed
            && let Some(read) = self.pipe.read_buf(&mut self.undecoded).now_or_never()
        {
            self.is_closed = !matches!(read, Ok(1..));
        }
        while let Some(packet) = ServerPacket::take_from(&mut self.undecoded)? {
            self.pass_to_client(packet);
        }
        Ok(std::mem::take(&mut self.arrived))
    }

    fn pass_to_server(&mut self, mut packet: ClientPacket) {
        let mut copy = None;
        match (self.fault, &mut packet) {
            (Some(MqttFault::FalseAck), ClientPacket::Publish(publish)) if publish.message.qos == Qos::AtLeastOnce => {
                return self.arrived.push_back(ServerPacket::Ack(puback(publish)));
            }
            (Some(MqttFault::DoublePublish), ClientPacket::Publish(publish))
                if publish.message.qos == Qos::ExactlyOnce =>
            {
                copy = Some(copy_without_ack(&publish.message));
            }
            (Some(MqttFault::LostRetain), ClientPacket::Publish(publish)) => publish.message.retain = false,
            (Some(MqttFault::StaleRetain), ClientPacket::Publish(publish)) if self.has_resumed_session => {
                publish.message.retain = false;
            }
            (Some(MqttFault::LostWill), ClientPacket::Connect(connect)) => connect.will = None,
            (Some(MqttFault::DoubleWill), ClientPacket::Connect(connect)) => {
                copy = connect.will.as_ref().map(copy_without_ack);
            }
            (Some(MqttFault::LeakedSession), ClientPacket::Connect(connect)) => {
                connect.session_expiry_seconds = u32::MAX
            }
            (Some(MqttFault::LostDisconnect), ClientPacket::Disconnect) => return,
            _ => {}
        }
        for packet in [packet].into_iter().chain(copy.map(ClientPacket::Publish)) {
            self.unwritten.extend(packet.encode());
        }
    }

    fn pass_to_client(&mut self, mut packet: ServerPacket) {
        self.has_resumed_session |= matches!(packet, ServerPacket::ConnAck { session_present: true, .. });
        if let ServerPacket::Publish(publish) = &mut packet {
            match (self.fault, publish.message.qos) {
                (Some(MqttFault::LostDelivery), Qos::AtLeastOnce)
                    if stream_of_topic(&publish.message.topic) == DATA_STREAM =>
                {
                    return self.pass_to_server(ClientPacket::Ack(puback(publish)));
                }
                (Some(MqttFault::DoubleDelivery), Qos::ExactlyOnce) => {
                    self.arrived.push_back(ServerPacket::Publish(copy_without_ack(&publish.message)));
                }
                (Some(MqttFault::ValueGoesBack), Qos::AtLeastOnce) if !publish.message.retain => {
                    let message = &publish.message;
                    if let Some(earlier) = self.last_deliveries.insert(message.topic.clone(), message.clone()) {
                        let copies = [Message { retain: true, ..message.clone() }, earlier];
                        self.arrived.extend(copies.iter().map(copy_without_ack).map(ServerPacket::Publish));
                    }
                }
                (Some(MqttFault::OldDelivery), _) => publish.message.retain = false,
                _ => {}
            }
        }
        self.arrived.push_back(packet);
    }
}

fn puback(publish: &Publish) -> Ack {
    Ack { kind: AckKind::PubAck, packet_id: publish.packet_id, reason: 0 }
}

fn copy_without_ack(message: &Message) -> Publish {
    Publish { message: Message { qos: Qos::AtMostOnce, ..message.clone() }, packet_id: 0, duplicate: false }
}
