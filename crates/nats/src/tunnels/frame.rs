//! The frames about tunnels that servers send each other, and their encoding.

use bytes::Bytes;
use liftbridge_proto::v1;
use liftbridge_proto::v1::endpoint_frame::Frame;
use liftbridge_proto::v1::nats_tunnel::Step as WireStep;
use prost::Message as _;

/// The first byte of each encoded frame about tunnels: the number and type of its only field. It tells these frames
/// from those of endpoints, which are many, without decoding them.
const TUNNEL_TAG: u8 = 3 << 3 | 2;

/// The content of a frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Whether the sender offers connections to other servers from now on.
    Offer(bool),
    /// Asks for a connection.
    Open,
    /// Data of the connection.
    Data(Bytes),
    /// The connection has ended.
    Close,
    /// Asks to publish a message at the NATS servers.
    Publish { subject: String, payload: Bytes },
}

/// Encodes a step of the connection with this number. For a step without a connection the number is 0.
pub(super) fn write(connection: u64, step: Step) -> Bytes {
    let step = match step {
        Step::Offer(is_offered) => WireStep::Offer(is_offered),
        Step::Open => WireStep::Open(true),
        Step::Data(data) => WireStep::Data(data),
        Step::Close => WireStep::Close(true),
        Step::Publish { subject, payload } => WireStep::Publish(v1::NatsPublish { subject, payload }),
    };
    let tunnel = v1::NatsTunnel { connection, step: Some(step) };
    v1::EndpointFrame { frame: Some(Frame::Tunnel(tunnel)) }.encode_to_vec().into()
}

/// Whether a frame is about tunnels.
pub(super) fn is_about_tunnels(frame: &[u8]) -> bool {
    frame.first() == Some(&TUNNEL_TAG)
}

/// Decodes a frame; `None` = this server does not understand it.
pub(super) fn read(frame: Bytes) -> Option<(u64, Step)> {
    let Frame::Tunnel(v1::NatsTunnel { connection, step }) = v1::EndpointFrame::decode(frame).ok()?.frame? else {
        return None;
    };
    let step = match step? {
        WireStep::Offer(is_offered) => Step::Offer(is_offered),
        WireStep::Open(_) => Step::Open,
        WireStep::Data(data) => Step::Data(data),
        WireStep::Close(_) => Step::Close,
        WireStep::Publish(v1::NatsPublish { subject, payload }) => Step::Publish { subject, payload },
    };
    Some((connection, step))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_come_out_as_they_went_in() {
        let publish = Step::Publish { subject: "inbox".to_owned(), payload: "ack".into() };
        for step in [Step::Offer(false), Step::Offer(true), Step::Open, Step::Data("PING".into()), Step::Close, publish]
        {
            let frame = write(7, step.clone());
            assert!(is_about_tunnels(&frame), "{step:?}");
            assert_eq!(read(frame), Some((7, step)));
        }
    }

    #[test]
    fn frames_of_endpoints_are_told_apart_and_odd_bytes_are_nothing() {
        let message = Frame::Message(v1::EndpointMessage::default());
        let message = v1::EndpointFrame { frame: Some(message) }.encode_to_vec();
        assert!(!is_about_tunnels(&message) && read(message.into()).is_none());
        for odd in [&b""[..], b"\x1a", b"\x1a\x00", b"\x1a\x02\x08\x01", b"\xff\xff"] {
            assert_eq!(read(Bytes::from_static(odd)), None, "{odd:?}");
        }
    }
}
