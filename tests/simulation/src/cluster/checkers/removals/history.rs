//! The calls of a run with their answers, and what the streams have committed. Calls are known by their numbers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::cluster::checkers::jetstream::{Content, StreamState};

/// That of a put of the kind [`PutKind::Expiring`].
pub(in crate::cluster) const TIME_TO_LIVE: Duration = Duration::from_secs(10);

/// No consumer has the subjects `JOBS.c` and `EVENTS.c`.
pub(in crate::cluster) const CONSUMERS: [Consumer; 4] = [
    Consumer { stream: Stream::Jobs, name: "first", subjects: &["JOBS.a"] },
    Consumer { stream: Stream::Jobs, name: "second", subjects: &["JOBS.b"] },
    Consumer { stream: Stream::Events, name: "narrow", subjects: &["EVENTS.a"] },
    Consumer { stream: Stream::Events, name: "wide", subjects: &["EVENTS.a", "EVENTS.b"] },
];

/// The subjects of a stream are like `JOBS.a`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::cluster) enum Stream {
    /// It is used like a bucket, but single messages are also deleted.
    Store,
    /// It has work-queue retention.
    Jobs,
    /// It has interest retention.
    Events,
}

impl Stream {
    pub(in crate::cluster) const ALL: [Self; 3] = [Self::Store, Self::Jobs, Self::Events];

    pub(in crate::cluster) fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|stream| stream.name() == name)
    }

    pub(in crate::cluster) fn name(self) -> &'static str {
        match self {
            Self::Store => "STORE",
            Self::Jobs => "JOBS",
            Self::Events => "EVENTS",
        }
    }
}

/// A durable pull consumer with explicit acks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cluster) struct Consumer {
    pub(in crate::cluster) stream: Stream,
    pub(in crate::cluster) name: &'static str,
    pub(in crate::cluster) subjects: &'static [&'static str],
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::cluster) struct Put {
    pub(in crate::cluster) stream: Stream,
    pub(in crate::cluster) subject: String,
    /// The sequence that it expects of its subject's last message.
    pub(in crate::cluster) expected_sequence: Option<u64>,
    pub(in crate::cluster) kind: PutKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cluster) enum PutKind {
    Plain,
    Rollup,
    Expiring,
}

impl Put {
    /// Its payload begins with the number of its call.
    pub(in crate::cluster) fn content(&self, number: usize) -> Content {
        let mut lines = match self.kind {
            PutKind::Plain => String::new(),
            PutKind::Rollup => "Nats-Rollup: sub\r\n".to_owned(),
            PutKind::Expiring => format!("Nats-TTL: {}\r\n", TIME_TO_LIVE.as_secs()),
        };
        lines.extend(self.expected_sequence.map(|it| format!("Nats-Expected-Last-Subject-Sequence: {it}\r\n")));
        Content {
            subject: self.subject.clone(),
            headers: if lines.is_empty() { lines } else { format!("NATS/1.0\r\n{lines}\r\n") },
            payload: format!("{number}{}", ".".repeat(number % 90)),
        }
    }

    /// The consumers that have its subject.
    pub(super) fn consumers(&self) -> impl Iterator<Item = Consumer> {
        CONSUMERS.into_iter().filter(|consumer| consumer.subjects.contains(&self.subject.as_str()))
    }
}

/// A request. One without a stream is for [`Stream::Store`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::cluster) enum Call {
    /// Without a limit for each subject, the store takes no rollups either, and its index has less detail.
    CreateStore {
        subject_limit: Option<u64>,
    },
    SetSubjectLimit(u64),
    /// At the limit, `JOBS` refuses new messages of a subject, and `EVENTS` discards its oldest messages.
    CreateWithRetention {
        stream: Stream,
        limit: Option<usize>,
    },
    CreateConsumer(Consumer),
    Put(Put),
    GetLast {
        subject: String,
    },
    Delete {
        sequence: u64,
    },
    /// Removes the messages before a sequence: those of a subject, or all.
    Purge {
        subject: Option<String>,
        sequence: u64,
    },
    Describe(Stream),
    /// Creates a consumer of the last message of each subject, and of all that follow.
    Watch,
    Pull(Consumer),
    Ack {
        consumer: Consumer,
        sequence: u64,
        subject: String,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::cluster) enum Answer {
    Done,
    /// It may have had its effect all the same.
    Failed,
    Stored(u64),
    /// The put is refused, because its subject is at its limit.
    Full,
    /// The last sequence of a subject, or 0. A conditional put with this answer is refused.
    Last(u64),
    Described(Description),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::cluster) struct Description {
    pub(in crate::cluster) state: StreamState,
    pub(in crate::cluster) deleted: BTreeSet<u64>,
}

impl Description {
    pub(super) fn has(&self, sequence: u64) -> bool {
        (self.state.first_sequence..=self.state.last_sequence).contains(&sequence) && !self.deleted.contains(&sequence)
    }

    /// Those of its messages.
    pub(in crate::cluster) fn sequences(&self) -> impl Iterator<Item = u64> {
        (self.state.first_sequence..=self.state.last_sequence).filter(|sequence| self.has(*sequence))
    }
}

#[derive(Debug)]
pub(in crate::cluster) struct Operation {
    pub(in crate::cluster) call: Call,
    pub(in crate::cluster) sent_at: Duration,
    pub(in crate::cluster) answered: Option<Answered>,
}

#[derive(Debug)]
pub(in crate::cluster) struct Answered {
    pub(in crate::cluster) at: Duration,
    pub(in crate::cluster) answer: Answer,
}

impl Operation {
    pub(in crate::cluster) fn answer(&self) -> Option<&Answer> {
        self.answered.as_ref().map(|answered| &answered.answer)
    }

    /// When it was confirmed, or else the end of time.
    pub(super) fn confirmed_at(&self) -> Duration {
        let confirmed = self.answered.as_ref().filter(|it| matches!(it.answer, Answer::Done | Answer::Stored(_)));
        confirmed.map_or(Duration::MAX, |answered| answered.at)
    }
}

/// A message for a pull or a watcher.
#[derive(Debug)]
pub(in crate::cluster) struct Delivery {
    /// The call that has asked for it.
    pub(in crate::cluster) number: usize,
    pub(in crate::cluster) sequence: u64,
    /// How many more the server says there are.
    pub(in crate::cluster) pending: u64,
    pub(in crate::cluster) arrived_at: Duration,
}

/// What a log has at one sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cluster) enum Record {
    Message(usize),
    Removal,
}

#[derive(Debug, Default)]
pub(in crate::cluster) struct History {
    pub(in crate::cluster) operations: Vec<Operation>,
    pub(in crate::cluster) deliveries: Vec<Delivery>,
    /// The committed records of each stream, by their sequences.
    pub(in crate::cluster) logs: BTreeMap<Stream, BTreeMap<u64, Record>>,
    /// The watchers whose connections are still open.
    pub(in crate::cluster) open_watches: BTreeSet<usize>,
}

impl History {
    /// `None` if the world could not read it.
    pub(super) fn record(&self, stream: Stream, sequence: u64) -> Option<Record> {
        self.logs.get(&stream)?.get(&sequence).copied()
    }

    /// The sequence of each committed message, with the number of its put.
    pub(super) fn messages(&self, stream: Stream) -> impl Iterator<Item = (u64, usize)> {
        self.logs.get(&stream).into_iter().flatten().filter_map(|(sequence, record)| match record {
            Record::Message(number) => Some((*sequence, *number)),
            Record::Removal => None,
        })
    }

    pub(super) fn put(&self, number: usize) -> &Put {
        match &self.operations[number].call {
            Call::Put(put) => put,
            other => panic!("only a put has its number in a payload, and not {other:?}"),
        }
    }

    /// See [`Call::CreateWithRetention`].
    pub(super) fn limit_of(&self, wanted: Stream) -> Option<usize> {
        self.operations.iter().find_map(|operation| match operation.call {
            Call::CreateWithRetention { stream, limit } if stream == wanted => limit,
            _ => None,
        })
    }

    /// The newest sequence of the store that a call has shown for this subject, or for any. 0 if there is none.
    pub(in crate::cluster) fn known_sequence(&self, subject: Option<&str>) -> u64 {
        let shown = |operation: &Operation| {
            let its_subject = match &operation.call {
                Call::Put(Put { stream: Stream::Store, subject, .. }) | Call::GetLast { subject } => subject,
                _ => return None,
            };
            let (Answer::Stored(sequence) | Answer::Last(sequence)) = operation.answer()? else { return None };
            subject.is_none_or(|subject| subject == its_subject).then_some(*sequence)
        };
        self.operations.iter().rev().find_map(shown).unwrap_or(0)
    }
}
