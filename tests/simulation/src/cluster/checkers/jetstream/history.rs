//! What JetStream's clients have sent and got in a run, and what the stream has committed.

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};
use std::time::Duration;

use super::removals::Removals;
use crate::cluster::jetstream::{Durable, matches};

#[derive(Debug, Default)]
pub(in crate::cluster) struct History {
    /// The messages of publishers, by their numbers. Each payload begins with its number.
    pub(in crate::cluster) messages: BTreeMap<u64, Message>,
    /// The number of the committed message at each sequence.
    pub(in crate::cluster) log: BTreeMap<u64, u64>,
    /// The highest sequence in an ack.
    pub(in crate::cluster) acked_sequence: u64,
    pub(in crate::cluster) removals: Removals,
    pub(in crate::cluster) gets: Vec<Get>,
    pub(in crate::cluster) descriptions: Vec<Description>,
    pub(in crate::cluster) deliveries: BTreeMap<Durable, Vec<Delivery>>,
    /// When the ack of a sequence was first confirmed.
    pub(in crate::cluster) confirmed_at: BTreeMap<(Durable, u64), Duration>,
    pub(in crate::cluster) readings: Vec<Reading>,
    /// A time in which no server has started, no leader has changed, and no client has reconnected.
    pub(in crate::cluster) calm: Range<Duration>,
    /// When all servers were killed together at the end of the run.
    pub(in crate::cluster) restarted_at: Option<Duration>,
}

/// All of a NATS message but its reply subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::cluster) struct Content {
    pub(in crate::cluster) subject: String,
    /// The whole header block, or nothing.
    pub(in crate::cluster) headers: String,
    pub(in crate::cluster) payload: String,
}

#[derive(Debug)]
pub(in crate::cluster) struct Message {
    pub(in crate::cluster) content: Content,
    /// The sequence that it expects of the stream's last message.
    pub(in crate::cluster) expected_sequence: Option<u64>,
    pub(in crate::cluster) attempt_count: u64,
    pub(in crate::cluster) refusal_count: u64,
    pub(in crate::cluster) acked_sequences: Vec<u64>,
}

/// The answer to a request for the message with an acknowledged sequence.
#[derive(Debug)]
pub(in crate::cluster) struct Get {
    pub(in crate::cluster) sequence: u64,
    pub(in crate::cluster) found: Option<Content>,
    pub(in crate::cluster) removable_sequence: u64,
}

/// What a server says about the stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::cluster) struct StreamState {
    pub(in crate::cluster) first_sequence: u64,
    pub(in crate::cluster) last_sequence: u64,
    pub(in crate::cluster) count: u64,
    pub(in crate::cluster) bytes: u64,
    pub(in crate::cluster) subjects: BTreeMap<String, u64>,
}

#[derive(Debug)]
pub(in crate::cluster) struct Description {
    pub(in crate::cluster) state: StreamState,
    /// The highest sequence that was acknowledged before the request.
    pub(in crate::cluster) acked_sequence: u64,
    /// The last sequence that must be gone, and the last one that may be.
    pub(in crate::cluster) removed_sequence: u64,
    pub(in crate::cluster) removable_sequence: u64,
}

#[derive(Debug)]
pub(in crate::cluster) struct Delivery {
    pub(in crate::cluster) sequence: u64,
    pub(in crate::cluster) consumer_sequence: u64,
    pub(in crate::cluster) attempt: u64,
    /// How many messages the server says remain for the consumer.
    pub(in crate::cluster) pending: u64,
    pub(in crate::cluster) content: Content,
    /// When its client has opened the connection.
    pub(in crate::cluster) connected_at: Duration,
    pub(in crate::cluster) arrived_at: Duration,
    /// The figures of [`Removals`] at its arrival.
    pub(in crate::cluster) committed_sequence: u64,
    pub(in crate::cluster) removable_sequence: u64,
}

/// What one connection has got from its ordered consumer.
#[derive(Debug)]
pub(in crate::cluster) struct Reading {
    pub(in crate::cluster) filter: &'static str,
    /// The first sequence that it wants.
    pub(in crate::cluster) start: u64,
    /// The highest sequence that was acknowledged before its consumer was created.
    pub(in crate::cluster) acked_sequence: u64,
    pub(in crate::cluster) deliveries: Vec<Delivery>,
    pub(in crate::cluster) is_open: bool,
}

impl History {
    pub(in crate::cluster) fn message(&mut self, number: u64) -> &mut Message {
        self.messages.get_mut(&number).expect("the world has made it")
    }

    pub(in crate::cluster) fn on_acked(&mut self, number: u64, sequence: u64) {
        self.message(number).acked_sequences.push(sequence);
        self.acked_sequence = self.acked_sequence.max(sequence);
    }

    /// How many of these sequences are committed, although the world could not read their records.
    pub(super) fn unseen_count(&self, sequences: RangeInclusive<u64>) -> u64 {
        sequences.filter(|it| *it <= self.removals.committed_sequence && !self.log.contains_key(it)).count() as u64
    }

    /// What was published as the committed message with this sequence.
    pub(super) fn content_at(&self, sequence: u64) -> Option<&Content> {
        Some(&self.messages.get(self.log.get(&sequence)?)?.content)
    }

    /// The committed sequences after `after` whose messages match a filter.
    pub(super) fn matching(&self, filter: &str, after: u64) -> impl Iterator<Item = u64> {
        let sequences = self.log.range(after + 1..).map(|(sequence, _)| *sequence);
        sequences.filter(move |sequence| self.content_at(*sequence).is_some_and(|it| matches(filter, &it.subject)))
    }
}

impl Content {
    pub(in crate::cluster) fn without_headers(subject: &str, payload: &str) -> Self {
        Self { subject: subject.to_owned(), headers: String::new(), payload: payload.to_owned() }
    }
}

impl Message {
    pub(in crate::cluster) fn new(content: Content, expected_sequence: Option<u64>) -> Self {
        Self { content, expected_sequence, attempt_count: 0, refusal_count: 0, acked_sequences: Vec::new() }
    }

    pub(in crate::cluster) fn has_id(&self) -> bool {
        self.content.headers.contains("Nats-Msg-Id")
    }
}
