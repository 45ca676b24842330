//! Reads a NATS message as a message for streams. It tells enveloped messages from plain ones and finds out whether
//! the sender wants an acknowledgement.
//!
//! An envelope holds everything, as in the Go server: key, value, headers, ack policy and ack inbox. Any other
//! message is stored whole, with its NATS headers. The server acknowledges it only if it has the header
//! [`ACK_HEADER`]. A reply subject alone is not enough: it belongs to the service that responds to the request.

use bytes::Bytes;
use liftbridge_broker::SubjectMessage;
use liftbridge_proto::api;
use liftbridge_types::{AckPolicy, Header, Message};
use prost::Message as _;
use thiserror::Error;

use crate::ack_policy;
use crate::acks::{AckForm, Recipient};
use crate::envelope::{self, EnvelopeKind};
use crate::headers;

/// The header by which a plain message asks for an acknowledgement on its reply subject. Its value is `all` or
/// `leader`. A second word `text` asks for a plain text answer instead of JSON.
pub const ACK_HEADER: &str = "Liftbridge-Ack";

/// The expected offset of a plain message.
const EXPECTED_OFFSET_OF_PLAIN: i64 = 0;

/// A message as streams take it, and the address for its acknowledgement.
#[derive(Debug)]
pub(crate) struct Arrival<'a> {
    pub(crate) message: SubjectMessage<'a>,
    pub(crate) recipient: Option<Recipient>,
}

/// What becomes of a message that has a reply subject, and asks for no acknowledgement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Requests {
    /// It is left to the service that responds to it.
    Left,
    /// It is taken for a JetStream publish, because its stream has `nats-acks: jetstream`.
    Answered,
}

impl Requests {
    pub(crate) fn apply<'a>(self, mut arrival: Arrival<'a>, reply: Option<&str>) -> Arrival<'a> {
        if let Some(reply) = reply.filter(|_| self == Self::Answered && arrival.recipient.is_none()) {
            arrival.message.ack_policy = AckPolicy::All;
            // The inbox is of no use to readers once it has got the ack.
            arrival.message.reply_subject = Bytes::new();
            arrival.recipient = Some(Recipient::new(reply.to_owned(), "", AckPolicy::All, AckForm::JetStream));
        }
        arrival
    }
}

/// The header asks for an unknown kind of acknowledgement. The message is not stored, because its sender would
/// never learn that it was.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("`{ACK_HEADER}` must be `all` or `leader`, and may have `text` behind it: publish again with one of these")]
pub(crate) struct UnknownAck;

/// The fast path for most messages: a payload without headers, and no acknowledgement. Returns the payload as an
/// error if it is an envelope, which [`read`] has to open.
#[inline]
pub(crate) fn bare<'a>(subject: &'a str, reply: Option<&str>, payload: Bytes) -> Result<SubjectMessage<'a>, Bytes> {
    if envelope::is_enveloped(&payload) {
        return Err(payload);
    }
    let message = Message { key: None, value: payload, headers: Vec::new() };
    let (ack_policy, expected_offset) = (AckPolicy::Leader, EXPECTED_OFFSET_OF_PLAIN);
    Ok(SubjectMessage { subject, message, reply_subject: bytes_of(reply), ack_policy, expected_offset, rest: None })
}

/// Reads a message. An error comes with the address that has to be told.
pub(crate) fn read<'a>(
    subject: &'a str,
    reply: Option<&str>,
    headers: Vec<Header>,
    payload: Bytes,
) -> Result<Arrival<'a>, (UnknownAck, Recipient)> {
    if envelope::is_enveloped(&payload)
        && let Ok(content) = envelope::open(EnvelopeKind::Publish, &payload)
        && let Ok(enveloped) = api::Message::decode(content)
    {
        return Ok(read_enveloped(subject, reply, enveloped));
    }
    read_plain(subject, reply, headers, payload)
}

fn read_enveloped<'a>(subject: &'a str, reply: Option<&str>, enveloped: api::Message) -> Arrival<'a> {
    let ack_policy = ack_policy::from_wire(enveloped.ack_policy());
    let api::Message { key, value, headers, ack_inbox, correlation_id, offset: expected_offset, .. } = enveloped;
    let recipient = (!ack_inbox.is_empty())
        .then(|| Recipient::new(ack_inbox, subject, ack_policy, AckForm::Envelope { correlation_id }));
    let named = |(name, value): (String, Bytes)| Header { name: name.into(), value };
    let headers = headers::joined(headers.into_iter().map(named).collect());
    // The envelope cannot tell a missing key from an empty one.
    let message = Message { key: Some(key).filter(|key| !key.is_empty()), value, headers };
    let reply_subject = bytes_of(reply);
    Arrival {
        message: SubjectMessage { subject, message, reply_subject, ack_policy, expected_offset, rest: None },
        recipient,
    }
}

fn read_plain<'a>(
    subject: &'a str,
    reply: Option<&str>,
    mut headers: Vec<Header>,
    value: Bytes,
) -> Result<Arrival<'a>, (UnknownAck, Recipient)> {
    let (mut ack_policy, mut recipient) = (AckPolicy::Leader, None);
    if let Some(position) = headers.iter().position(|header| header.name.eq_ignore_ascii_case(ACK_HEADER.as_bytes())) {
        let asked = headers.remove(position).value;
        if let Some(reply) = reply {
            let to = |policy, form| Recipient::new(reply.to_owned(), subject, policy, form);
            let Some((policy, form)) = asked_for(&asked) else {
                return Err((UnknownAck, to(AckPolicy::Leader, AckForm::Json)));
            };
            (ack_policy, recipient) = (policy, Some(to(policy, form)));
        }
    }
    let (message, reply_subject) = (Message { key: None, value, headers }, bytes_of(reply));
    let expected_offset = EXPECTED_OFFSET_OF_PLAIN;
    Ok(Arrival {
        message: SubjectMessage { subject, message, reply_subject, ack_policy, expected_offset, rest: None },
        recipient,
    })
}

/// Parses the value of the header.
fn asked_for(value: &[u8]) -> Option<(AckPolicy, AckForm)> {
    let value = std::str::from_utf8(value).ok()?.to_ascii_lowercase();
    let mut words = value.split_ascii_whitespace();
    let policy = match words.next()? {
        "all" => AckPolicy::All,
        "leader" => AckPolicy::Leader,
        _ => return None,
    };
    let form = match words.next() {
        None => AckForm::Json,
        Some("text") => AckForm::Text,
        Some(_) => return None,
    };
    words.next().is_none().then_some((policy, form))
}

fn bytes_of(reply: Option<&str>) -> Bytes {
    reply.map(|reply| Bytes::copy_from_slice(reply.as_bytes())).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header(name: &'static str, value: &'static str) -> Header {
        Header { name: name.into(), value: value.into() }
    }

    fn plain(reply: Option<&str>, headers: &[Header]) -> Result<Arrival<'static>, (UnknownAck, Recipient)> {
        read("a.b", reply, headers.to_vec(), Bytes::from_static(b"value"))
    }

    #[test]
    fn a_plain_message_is_stored_whole_and_answered_only_if_it_asks_for_that() {
        let headers = [header("a", "1"), header("b", "2")];
        let arrival = plain(Some("inbox"), &headers).unwrap();
        assert!(arrival.recipient.is_none());
        assert_eq!((arrival.message.ack_policy, arrival.message.expected_offset), (AckPolicy::Leader, 0));
        assert_eq!(arrival.message.reply_subject, "inbox");
        assert_eq!(arrival.message.message, Message { key: None, value: "value".into(), headers: headers.to_vec() });

        for (asked, policy, form) in
            [("all", AckPolicy::All, AckForm::Json), ("Leader text", AckPolicy::Leader, AckForm::Text)]
        {
            let asking = [header("liftbridge-ack", asked), header("b", "2")];
            let arrival = plain(Some("inbox"), &asking).unwrap();
            assert_eq!(arrival.message.ack_policy, policy);
            assert_eq!(arrival.recipient, Some(Recipient::new("inbox".to_owned(), "a.b", policy, form)));
            assert_eq!(arrival.message.message.headers, [header("b", "2")], "a header for the server is not stored");
            assert!(plain(None, &asking).unwrap().recipient.is_none(), "there is no inbox for an answer");
        }
    }

    #[test]
    fn an_unknown_policy_is_refused_and_not_guessed() {
        for asked in ["", "none", "all json", "all text please"] {
            let (error, _) = plain(Some("inbox"), &[header("Liftbridge-Ack", asked)]).unwrap_err();
            assert!(error.to_string().contains("`all` or `leader`"), "{asked}");
            assert!(plain(None, &[header("Liftbridge-Ack", asked)]).is_ok(), "there is no inbox for a refusal");
        }
    }

    #[test]
    fn an_envelope_says_everything_itself() {
        let enveloped = api::Message {
            offset: 7,
            key: "k".into(),
            value: "v".into(),
            stream: "ignored".into(),
            headers: [("h".to_owned(), Bytes::from_static(b"1"))].into(),
            ack_inbox: "acks".into(),
            correlation_id: "c".into(),
            ack_policy: api::AckPolicy::All.into(),
            ..api::Message::default()
        };
        let data = envelope::encode(EnvelopeKind::Publish, &enveloped);
        let arrival = read("a.b", None, vec![header("nats", "x")], data).unwrap();
        let message = Message { key: Some("k".into()), value: "v".into(), headers: vec![header("h", "1")] };
        assert_eq!(arrival.message.message, message);
        assert_eq!((arrival.message.ack_policy, arrival.message.expected_offset), (AckPolicy::All, 7));
        let form = AckForm::Envelope { correlation_id: "c".to_owned() };
        assert_eq!(arrival.recipient, Some(Recipient::new("acks".to_owned(), "a.b", AckPolicy::All, form)));
    }

    #[test]
    fn a_message_that_only_looks_like_an_envelope_is_stored_whole() {
        for data in [
            &b"\xb9\x0e\x43\xb4"[..],
            b"\xb9\x0e\x43\xb4\x00\xff\x00\x00content",
            b"\xb9\x0e\x43\xb4\x00\x08\x00\x01ack",
            b"\xb9\x0e\x43\xb4\x00\x08\x00\x00no protobuf",
        ] {
            let arrival = read("a.b", None, Vec::new(), Bytes::from_static(data)).unwrap();
            assert_eq!(arrival.message.message.value, data);
        }
    }
}
