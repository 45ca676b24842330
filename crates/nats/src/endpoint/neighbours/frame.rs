//! The frames that endpoints send each other, and their encoding.

use bytes::Bytes;
use liftbridge_proto::v1;
use liftbridge_proto::v1::endpoint_frame::Frame;
use prost::Message as _;

use crate::endpoint::message::Message;
use crate::endpoint::neighbours::{Interest, Relayed};

/// The interest of clients. A frame has either changes, or a part of the whole interest. The first frame of the
/// whole interest has `begins` set, and the last one has `ends` set. The first one also has the address at which
/// clients find this endpoint.
pub(crate) fn interest<'a>(
    begins: bool,
    ends: bool,
    client_address: Option<&str>,
    listeners: impl IntoIterator<Item = (&'a Interest, u32)>,
) -> Bytes {
    let listeners = listeners.into_iter().map(|(interest, count)| v1::EndpointListeners {
        subject: interest.subject.as_ref().to_owned(),
        queue: interest.queue.as_deref().map(str::to_owned),
        // The count matters only for queue groups, where other servers choose by it.
        count: if interest.queue.is_some() { count } else { count.min(1) },
    });
    encode(Frame::Interest(v1::EndpointInterest {
        begins,
        ends,
        listeners: listeners.collect(),
        client_address: client_address.filter(|_| begins).map(str::to_owned),
    }))
}

/// A message for the clients of another server.
pub(crate) fn message(relayed: &Relayed<'_>, message: &Message<'_>) -> Bytes {
    encode(Frame::Message(v1::EndpointMessage {
        subject: message.subject.to_owned(),
        reply: message.reply.map(str::to_owned),
        headers: message.headers.map(Bytes::copy_from_slice),
        to_everybody: relayed.to_ungrouped,
        queues: relayed.queues.iter().map(|name| (*name).to_owned()).collect(),
        tried: relayed.tried.iter().map(|server| server.as_str().to_owned()).collect(),
        returned: false,
        payload: Bytes::copy_from_slice(message.payload),
    }))
}

/// A message that goes back to the server that sent it, because no member of these queue groups has taken it.
pub(super) fn returned(message: &v1::EndpointMessage, queues: Vec<String>) -> Bytes {
    encode(Frame::Message(v1::EndpointMessage { to_everybody: false, queues, returned: true, ..message.clone() }))
}

/// Decodes a frame; `None` = this server does not understand it.
pub(crate) fn read(frame: Bytes) -> Option<Frame> {
    v1::EndpointFrame::decode(frame).ok()?.frame
}

fn encode(frame: Frame) -> Bytes {
    v1::EndpointFrame { frame: Some(frame) }.encode_to_vec().into()
}

#[cfg(test)]
mod tests {
    use liftbridge_types::BrokerId;

    use super::*;

    #[test]
    fn interest_comes_out_as_it_went_in() {
        let plain = Interest { subject: "a.*".into(), queue: None };
        let queue = Interest { subject: "a.>".into(), queue: Some("workers".into()) };
        let told = interest(true, false, Some("here:1"), [(&plain, 7), (&queue, 7), (&plain, 0)]);
        let listeners = [("a.*", None, 1), ("a.>", Some("workers"), 7), ("a.*", None, 0)];
        let listeners = listeners.map(|(subject, queue, count)| v1::EndpointListeners {
            subject: subject.to_owned(),
            queue: queue.map(str::to_owned),
            count,
        });
        let client_address = Some("here:1".to_owned());
        let expected =
            v1::EndpointInterest { begins: true, ends: false, listeners: listeners.to_vec(), client_address };
        assert_eq!(read(told), Some(Frame::Interest(expected)));
    }

    #[test]
    fn a_message_keeps_whether_it_has_headers() {
        let server = BrokerId::new("other").unwrap();
        let relayed =
            Relayed { server: &server, to_ungrouped: true, queues: vec!["q"], tried: std::slice::from_ref(&server) };
        for headers in [None, Some(&b""[..]), Some(b"NATS/1.0\r\n\r\n")] {
            let sent = Message { subject: "a", reply: Some("b"), headers, payload: b"payload" };
            let Some(Frame::Message(read)) = read(message(&relayed, &sent)) else { panic!("it is a message") };
            assert_eq!(
                (read.subject.as_str(), read.reply.as_deref(), &read.payload[..]),
                ("a", Some("b"), &b"payload"[..])
            );
            assert_eq!(
                (read.headers.as_deref(), read.to_everybody, read.queues, read.tried),
                (headers, true, vec!["q".to_owned()], vec!["other".to_owned()])
            );
        }
    }

    #[test]
    fn bytes_that_mean_nothing_are_nothing() {
        assert_eq!(read(Bytes::from_static(b"\xff\xff")), None);
        assert_eq!(read(Bytes::new()), None);
    }
}
