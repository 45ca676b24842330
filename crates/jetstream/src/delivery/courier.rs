//! Writes the messages of a consumer to the clients on this server.

use liftbridge_nats::{NatsMessage, Outlet, Receivers, Subscribers, write_header_block};

use super::feed::Outgoing;
use super::subject_of;
use crate::consumers::Consumer;
use crate::protocol::acks::AckSubject;
use crate::protocol::status::Sequences;

pub(super) struct Courier {
    pub(super) outlet: Outlet,
    /// The last message that it has sent, for the heartbeats.
    pub(super) last: Sequences,
    reply: String,
    headers: Vec<u8>,
}

/// A message that is ready to be sent.
pub(super) struct Prepared<'a> {
    outlet: &'a mut Outlet,
    last: &'a mut Sequences,
    sequences: Sequences,
    message: NatsMessage<'a>,
}

impl Courier {
    pub(super) fn new(subscribers: &Subscribers) -> Self {
        let outlet = subscribers.outlet(rand::random());
        Self { outlet, last: Sequences::default(), reply: String::new(), headers: Vec::new() }
    }

    pub(super) fn prepare<'a>(&'a mut self, consumer: &'a Consumer, outgoing: &'a Outgoing) -> Prepared<'a> {
        let Outgoing { ref record, deliveries, consumer_seq, pending } = *outgoing;
        let reply = AckSubject {
            consumer: consumer.name(),
            deliveries: deliveries.into(),
            offset: record.offset,
            consumer_seq,
            time: record.time,
            pending,
        };
        reply.write(&mut self.reply);
        self.headers.clear();
        let payload: &[u8] = if consumer.config.headers_only {
            let mut size = itoa::Buffer::new();
            let added = [("Nats-Msg-Size", size.format(record.value.len()))];
            write_header_block(&record.headers, &added, &mut self.headers);
            b""
        } else {
            write_header_block(&record.headers, &[], &mut self.headers);
            &record.value
        };
        let subject = subject_of(record, &consumer.stream);
        Prepared {
            outlet: &mut self.outlet,
            last: &mut self.last,
            sequences: Sequences { consumer_seq, stream_seq: record.offset.next().get() },
            message: NatsMessage { subject, reply: Some(&self.reply), headers: Some(&self.headers), payload },
        }
    }
}

impl Prepared<'_> {
    /// Its size as clients count it.
    pub(super) fn bytes(&self) -> usize {
        let NatsMessage { subject, reply, headers, payload } = self.message;
        subject.len() + reply.map_or(0, str::len) + headers.map_or(0, <[u8]>::len) + payload.len()
    }

    /// Returns whether a client has got it.
    pub(super) fn send(self, to: &Receivers) -> bool {
        let is_sent = self.outlet.send(to, &self.message);
        if is_sent {
            *self.last = self.sequences;
        }
        is_sent
    }
}
