//! The reply subject of a delivered message, and the acks that clients send there.

use std::time::Duration;

use liftbridge_types::{Offset, Timestamp, parse_duration};
use serde::Deserialize;

use super::calls::ConsumerName;
use super::consumer_config::duration_of;

const PREFIX: &str = "$JS.ACK.";

/// What a reply subject such as `$JS.ACK.ORDERS.billing.1.7.5.1799433456715175909.4` says about its message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AckSubject<'a> {
    pub(crate) consumer: ConsumerName<'a>,
    /// How often the message has been delivered.
    pub(crate) deliveries: u64,
    pub(crate) offset: Offset,
    pub(crate) consumer_seq: u64,
    pub(crate) time: Timestamp,
    /// How many messages the consumer has not delivered yet.
    pub(crate) pending: u64,
}

impl<'a> AckSubject<'a> {
    pub(crate) fn is_one(subject: &str) -> bool {
        subject.starts_with(PREFIX)
    }

    pub(crate) fn parse(subject: &'a str) -> Option<Self> {
        let mut tokens = subject.strip_prefix(PREFIX)?.split('.');
        let parsed = Self {
            consumer: ConsumerName { stream: tokens.next()?, name: tokens.next()? },
            deliveries: tokens.next()?.parse().ok()?,
            offset: Offset::new(tokens.next()?.parse::<u64>().ok()?.checked_sub(1)?),
            consumer_seq: tokens.next()?.parse().ok()?,
            time: Timestamp::from_nanos(tokens.next()?.parse().ok()?),
            pending: tokens.next()?.parse().ok()?,
        };
        tokens.next().is_none().then_some(parsed)
    }

    /// Replaces the text in `into`.
    pub(crate) fn write(&self, into: &mut String) {
        into.clear();
        into.extend([PREFIX, self.consumer.stream, ".", self.consumer.name]);
        // Clients cannot read a time before 1970, which a publisher of another protocol may have set.
        let time = self.time.as_nanos().max(0).unsigned_abs();
        let mut digits = itoa::Buffer::new();
        for number in [self.deliveries, self.offset.next().get(), self.consumer_seq, time, self.pending] {
            into.push('.');
            into.push_str(digits.format(number));
        }
    }
}

/// What a client says about a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ack<'a> {
    /// It is done.
    Done,
    /// It is done, and the client pulls with this request.
    DoneAndPull(&'a [u8]),
    /// It is to be delivered again after this delay.
    Retry(Duration),
    /// The client still works on it.
    InProgress,
    /// It is never to be delivered again, for this reason.
    Terminate(&'a [u8]),
}

impl<'a> Ack<'a> {
    /// `None` for a payload that is no ack.
    pub(crate) fn parse(payload: &'a [u8]) -> Option<Self> {
        let behind = |word: &[u8]| payload.strip_prefix(word).map(<[u8]>::trim_ascii);
        match payload {
            b"" | b"+ACK" | b"+OK" => Some(Self::Done),
            b"+WPI" => Some(Self::InProgress),
            _ => (behind(b"-NAK").map(|delay| Self::Retry(delay_of(delay).unwrap_or_default())))
                .or_else(|| behind(b"+TERM").map(Self::Terminate))
                .or_else(|| behind(b"+NXT").map(Self::DoneAndPull)),
        }
    }
}

/// Reads `{"delay":1000000000}` or `1s`.
fn delay_of(text: &[u8]) -> Option<Duration> {
    #[derive(Deserialize)]
    struct Written {
        delay: f64,
    }
    match serde_json::from_slice::<Written>(text) {
        #[expect(clippy::cast_possible_truncation, reason = "the cast saturates, and nanoseconds have no parts")]
        Ok(written) => duration_of(written.delay as i64),
        Err(_) => parse_duration(str::from_utf8(text).ok()?).ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_subject_is_that_of_nats_server() {
        let text = "$JS.ACK.A.d.1.3.2.1799433457068757307.4";
        let subject = AckSubject::parse(text).unwrap();
        assert_eq!((subject.offset, subject.consumer_seq, subject.pending), (Offset::new(2), 2, 4));
        let mut written = "earlier".to_owned();
        subject.write(&mut written);
        assert_eq!(written, text);
        for broken in ["$JS.ACK.A.d.1.0.2.1.4", "$JS.ACK.A.d.1.3.2.1", "$JS.ACK.A.d.1.3.2.1.4.5", "$JS.ACK.A.d.x"] {
            assert_eq!(AckSubject::parse(broken), None, "{broken}");
        }
    }

    #[test]
    fn a_nak_has_its_delay_in_either_form() {
        for (payload, millis) in [("-NAK", 0), (r#"-NAK {"delay": 2000000}"#, 2), ("-NAK 1.5s", 1500), ("-NAK x", 0)] {
            assert_eq!(Ack::parse(payload.as_bytes()), Some(Ack::Retry(Duration::from_millis(millis))), "{payload}");
        }
        assert_eq!(Ack::parse(b"+TERM too old"), Some(Ack::Terminate(b"too old")));
        assert_eq!(Ack::parse(b"thanks"), None);
    }
}
