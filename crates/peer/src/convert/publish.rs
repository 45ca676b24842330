//! Converts messages that a server forwards to the leader of their partition, and their outcomes.

use std::sync::Arc;

use liftbridge_auth::Owner;
use liftbridge_broker::{
    Acked, Classified, Copies, Duplicate, JetStreamRefusal, MetadataUnavailable, PartitionRoute, Publish, PublishError,
    PublishOutcome, QueuedOutcome,
};
use liftbridge_proto::v1;
use liftbridge_proto::v1::forwarded_outcome::Outcome;
use liftbridge_proto::v1::not_resumed;
use liftbridge_proto::v1::publish_refusal::Reason;
use liftbridge_types::{
    AckPolicy, Compression, Header, InvalidMessageId, InvalidTimeToLive, LeaderEpoch, Message, Offset, PartitionId,
    ProducerEpoch, ProducerId, Sequence, Stamp, StreamName, Subject, Timestamp,
};

use super::transactions;

/// Reads the headers of a message or a record.
pub(super) fn headers(wire: Vec<v1::ForwardedHeader>) -> Vec<Header> {
    wire.into_iter().map(|v1::ForwardedHeader { name, value }| Header { name, value }).collect()
}

/// The wire form of headers.
pub(super) fn wire_headers(headers: Vec<Header>) -> Vec<v1::ForwardedHeader> {
    headers.into_iter().map(|Header { name, value }| v1::ForwardedHeader { name, value }).collect()
}

/// Reads a message that another server forwards for its client.
pub(crate) fn publish(wire: v1::ForwardedPublish) -> Publish {
    let ack_policy = match wire.ack_policy() {
        v1::ForwardedAckPolicy::Leader => AckPolicy::Leader,
        v1::ForwardedAckPolicy::All => AckPolicy::All,
        v1::ForwardedAckPolicy::None => AckPolicy::None,
    };
    Publish {
        message: Message { key: wire.key, value: wire.value, headers: headers(wire.headers) },
        // An invalid subject is treated like a missing one, because the message itself is valid.
        arrived_on: wire.arrived_on.and_then(|text| Subject::new(&text).ok()).filter(|subject| !subject.has_wildcard()),
        reply_subject: wire.reply_subject,
        compression: wire.compression.parse().unwrap_or_default(),
        stream: wire.stream.into(),
        partition: wire.partition,
        ack_policy,
        expected_offset: wire.expected_offset,
        owner: wire.stamp.as_ref().and_then(|stamp| Owner::parse(&stamp.owner)),
        stamp: wire.stamp.as_ref().map(stamp),
        is_transactional: false,
        rest: (!wire.rest.is_empty()).then(|| wire.rest.into_iter().map(further_message).collect()),
        forwarded_to: wire.leader_epoch.map(LeaderEpoch::new),
        is_from_server: wire.is_from_server,
    }
}

fn further_message(wire: v1::ForwardedMessage) -> Message {
    Message { key: wire.key, value: wire.value, headers: headers(wire.headers) }
}

/// The other server has checked the numbers.
fn stamp(wire: &v1::ForwardedStamp) -> Stamp {
    let sequence = |number: u32| Sequence::wrapping(number.into());
    Stamp {
        producer: ProducerId::new(wire.producer).unwrap_or_default(),
        epoch: ProducerEpoch::new(wire.epoch).unwrap_or_default(),
        sequence: sequence(wire.sequence),
        after: wire.after.map(sequence),
    }
}

fn wire_stamp(Stamp { producer, epoch, sequence, after }: Stamp, owner: Option<&Owner>) -> v1::ForwardedStamp {
    let (epoch, after) = (epoch.get().into(), after.map(Sequence::get));
    let owner = owner.map(|owner| owner.as_str().to_owned()).unwrap_or_default();
    v1::ForwardedStamp { producer: producer.get(), epoch, sequence: sequence.get(), after, owner }
}

fn wire_message(Message { key, value, headers }: Message) -> v1::ForwardedMessage {
    v1::ForwardedMessage { key, value, headers: wire_headers(headers) }
}

/// The wire form of a message for another server. The answer repeats `correlation`.
pub(crate) fn forwarded(publish: Publish, correlation: u64) -> v1::ForwardedPublish {
    let Publish {
        stream,
        partition,
        message,
        arrived_on,
        reply_subject,
        compression,
        ack_policy,
        expected_offset,
        stamp,
        // Only the leader takes such a message, so the broker forwards none.
        is_transactional: _,
        owner,
        rest,
        forwarded_to,
        is_from_server,
    } = publish;
    let ack_policy = match ack_policy {
        AckPolicy::Leader => v1::ForwardedAckPolicy::Leader,
        AckPolicy::All => v1::ForwardedAckPolicy::All,
        AckPolicy::None => v1::ForwardedAckPolicy::None,
    };
    v1::ForwardedPublish {
        correlation,
        stream: stream.to_string(),
        partition,
        ack_policy: ack_policy.into(),
        expected_offset,
        key: message.key,
        headers: wire_headers(message.headers),
        arrived_on: arrived_on.map(|subject| subject.as_str().to_owned()),
        reply_subject,
        compression: if compression == Compression::NONE { String::new() } else { compression.to_string() },
        stamp: stamp.map(|stamp| wire_stamp(stamp, owner.as_ref())),
        rest: rest.iter().flat_map(|rest| rest.iter().cloned()).map(wire_message).collect(),
        leader_epoch: forwarded_to.map(LeaderEpoch::get),
        is_from_server,
        value: message.value,
    }
}

/// The wire form of the outcome of a message. The broker identifies the message by its ticket.
pub(crate) fn outcome(queued: QueuedOutcome) -> v1::ForwardedOutcome {
    let outcome = match queued.outcome {
        Ok(acked) => Outcome::Acked(ack(&acked)),
        Err(error) => Outcome::Refused(refusal(error)),
    };
    v1::ForwardedOutcome { correlation: queued.ticket as u64, outcome: Some(outcome) }
}

fn ack(acked: &Acked) -> v1::ForwardedAck {
    let route = v1::ForwardedRoute {
        stream: acked.route.stream.as_str().to_owned(),
        partition: acked.route.partition.get(),
        stream_subject: acked.route.stream_subject.as_str().to_owned(),
        partition_subject: acked.route.partition_subject.as_str().to_owned(),
    };
    let duplicate = match acked.duplicate {
        None => v1::ForwardedDuplicate::None,
        Some(Duplicate::Stamp) => v1::ForwardedDuplicate::Stamp,
        Some(Duplicate::Id) => v1::ForwardedDuplicate::Id,
        Some(Duplicate::RefusedId) => v1::ForwardedDuplicate::RefusedId,
    };
    v1::ForwardedAck {
        duplicate: duplicate.into(),
        offset: acked.offset.get(),
        received_at: acked.received_at.as_nanos(),
        acked_at: acked.acked_at.as_nanos(),
        route: Some(route),
    }
}

/// The route of the last ack. Most acks have the same route as the one before, so it is created only once.
#[derive(Debug, Default)]
pub(crate) struct Routes {
    latest: Option<Arc<PartitionRoute>>,
}

impl Routes {
    /// Reads the outcome of a message. If the answer is invalid, the outcome is unknown.
    pub(crate) fn outcome(&mut self, wire: Option<Outcome>) -> PublishOutcome {
        match wire {
            Some(Outcome::Acked(ack)) => self.acked(ack).ok_or(PublishError::Closed),
            Some(Outcome::Refused(v1::PublishRefusal { reason: Some(reason) })) => Err(error(reason)),
            Some(Outcome::Refused(v1::PublishRefusal { reason: None })) | None => Err(PublishError::Closed),
        }
    }

    fn acked(&mut self, ack: v1::ForwardedAck) -> Option<Acked> {
        let duplicate = match ack.duplicate() {
            v1::ForwardedDuplicate::None => None,
            v1::ForwardedDuplicate::Stamp => Some(Duplicate::Stamp),
            v1::ForwardedDuplicate::Id => Some(Duplicate::Id),
            v1::ForwardedDuplicate::RefusedId => Some(Duplicate::RefusedId),
        };
        let wire = ack.route?;
        let is_latest = |latest: &Arc<PartitionRoute>| {
            latest.stream.as_str() == wire.stream
                && latest.partition.get() == wire.partition
                && latest.stream_subject.as_str() == wire.stream_subject
                && latest.partition_subject.as_str() == wire.partition_subject
        };
        let route = match self.latest.take().filter(is_latest) {
            Some(latest) => latest,
            None => Arc::new(PartitionRoute {
                stream: StreamName::new(&wire.stream).ok()?,
                partition: PartitionId::new(wire.partition)?,
                stream_subject: Subject::new(&wire.stream_subject).ok()?,
                partition_subject: Subject::new(&wire.partition_subject).ok()?,
            }),
        };
        self.latest = Some(Arc::clone(&route));
        Some(Acked {
            route,
            offset: Offset::new(ack.offset),
            received_at: Timestamp::from_nanos(ack.received_at),
            acked_at: Timestamp::from_nanos(ack.acked_at),
            copies: Copies::default(),
            duplicate,
        })
    }
}

const NOTHING: v1::Empty = v1::Empty {};

fn refusal(error: PublishError) -> v1::PublishRefusal {
    let reason = match error {
        PublishError::NoStream => Reason::NoStream(NOTHING),
        PublishError::StreamNotFound { stream } => Reason::StreamNotFound(stream),
        PublishError::PartitionNotFound { partition } => Reason::PartitionNotFound(partition),
        PublishError::InvalidSubject => Reason::InvalidSubject(NOTHING),
        PublishError::Readonly { partition } | PublishError::Mirrored { partition, .. } => {
            Reason::Readonly(partition.get())
        }
        // Every release tries again after this, and then gives its publisher an error that passes.
        PublishError::Switching => Reason::NotLeader(NOTHING),
        PublishError::AckPolicyRequired => Reason::AckPolicyRequired(NOTHING),
        PublishError::Resume(reason) => Reason::NotResumed(v1::NotResumed { reason: Some(not_resumed(reason)) }),
        PublishError::IncorrectOffset { expected, next } => {
            Reason::IncorrectOffset(v1::IncorrectOffset { expected, next: next.get() })
        }
        PublishError::TooLarge { bytes, limit } => Reason::TooLarge(out_of_bounds(bytes, limit)),
        PublishError::TooManyHeaders { headers, limit } => Reason::TooManyHeaders(out_of_bounds(headers, limit)),
        PublishError::InvalidTimeToLive(InvalidTimeToLive) => Reason::InvalidTimeToLive(NOTHING),
        PublishError::InvalidMessageId(InvalidMessageId) => Reason::InvalidMessageId(NOTHING),
        PublishError::OutOfSequence { last } => Reason::OutOfSequence(last.get()),
        PublishError::SequenceForgotten { last } => Reason::SequenceForgotten(last.get()),
        PublishError::StampNeedsAll => Reason::StampNeedsAll(NOTHING),
        PublishError::Fenced => Reason::Fenced(NOTHING),
        // The server that has the client checks these, before it forwards a message.
        PublishError::ProducerOfAnother | PublishError::EpochNotGiven | PublishError::EpochAhead => {
            Reason::Fenced(NOTHING)
        }
        PublishError::UnknownProducer => Reason::UnknownProducer(NOTHING),
        PublishError::TooManyProducers => Reason::TooManyProducers(NOTHING),
        PublishError::StampsLost => Reason::StampsLost(NOTHING),
        PublishError::JetStream(refusal) => Reason::Jetstream(refusal.class().reason.to_owned()),
        PublishError::PartlyStored => Reason::PartlyStored(NOTHING),
        PublishError::Transaction(error) => Reason::Transaction(transactions::wire_refusal(error)),
        PublishError::NotCommitted => Reason::NotCommitted(NOTHING),
        PublishError::DiskFull => Reason::DiskFull(NOTHING),
        PublishError::FilesExhausted => Reason::FilesExhausted(NOTHING),
        PublishError::Offline { reason } => Reason::Offline(reason),
        PublishError::TooFewInSync { in_sync_count, minimum } => {
            Reason::TooFewInSync(out_of_bounds(in_sync_count, minimum))
        }
        PublishError::Overloaded { waiting_bytes } => Reason::OverloadedBytes(waiting_bytes as u64),
        // The forwarding server finds out by itself which servers are missing.
        PublishError::NotLeader | PublishError::NoMajority(_) => Reason::NotLeader(NOTHING),
        // Batches are not forwarded, and the forwarding server checks schemas and delays.
        PublishError::AfterRefused
        | PublishError::InvalidDelay(_)
        | PublishError::Schema { .. }
        | PublishError::SchemaUnknown { .. } => Reason::NotLeader(NOTHING),
        PublishError::LeadershipMoved => Reason::LeadershipMoved(NOTHING),
        // This server does not forward the message again, and the message is for one stream only. So only `Closed`
        // occurs here.
        PublishError::Closed | PublishError::LeaderLost | PublishError::OthersReached { .. } => Reason::Closed(NOTHING),
        PublishError::WentOffline { reason } => Reason::WentOffline(reason),
        PublishError::Stopped => Reason::Stopped(NOTHING),
        PublishError::ShuttingDown => Reason::ShuttingDown(NOTHING),
    };
    v1::PublishRefusal { reason: Some(reason) }
}

fn error(reason: Reason) -> PublishError {
    match reason {
        Reason::NoStream(_) => PublishError::NoStream,
        Reason::StreamNotFound(stream) => PublishError::StreamNotFound { stream },
        Reason::PartitionNotFound(partition) => PublishError::PartitionNotFound { partition },
        Reason::InvalidSubject(_) => PublishError::InvalidSubject,
        Reason::Readonly(partition) => {
            PartitionId::new(partition).map_or(PublishError::Closed, |partition| PublishError::Readonly { partition })
        }
        Reason::AckPolicyRequired(_) => PublishError::AckPolicyRequired,
        Reason::NotResumed(not_resumed) => {
            not_resumed.reason.map_or(PublishError::Closed, |reason| PublishError::Resume(unavailable(reason)))
        }
        Reason::IncorrectOffset(v1::IncorrectOffset { expected, next }) => {
            PublishError::IncorrectOffset { expected, next: Offset::new(next) }
        }
        Reason::TooLarge(bounds) => PublishError::TooLarge { bytes: size(bounds.found), limit: size(bounds.limit) },
        Reason::TooManyHeaders(bounds) => {
            PublishError::TooManyHeaders { headers: size(bounds.found), limit: size(bounds.limit) }
        }
        Reason::InvalidTimeToLive(_) => PublishError::InvalidTimeToLive(InvalidTimeToLive),
        Reason::InvalidMessageId(_) => PublishError::InvalidMessageId(InvalidMessageId),
        Reason::OutOfSequence(last) => PublishError::OutOfSequence { last: Sequence::wrapping(last.into()) },
        Reason::SequenceForgotten(last) => PublishError::SequenceForgotten { last: Sequence::wrapping(last.into()) },
        Reason::StampNeedsAll(_) => PublishError::StampNeedsAll,
        Reason::Fenced(_) => PublishError::Fenced,
        Reason::UnknownProducer(_) => PublishError::UnknownProducer,
        Reason::TooManyProducers(_) => PublishError::TooManyProducers,
        Reason::StampsLost(_) => PublishError::StampsLost,
        Reason::Jetstream(reason) => JetStreamRefusal::with_reason(&reason).map_or(PublishError::Closed, Into::into),
        Reason::PartlyStored(_) => PublishError::PartlyStored,
        Reason::Transaction(reason) => PublishError::Transaction(transactions::refusal(&reason)),
        Reason::NotCommitted(_) => PublishError::NotCommitted,
        Reason::DiskFull(_) => PublishError::DiskFull,
        Reason::FilesExhausted(_) => PublishError::FilesExhausted,
        Reason::Offline(reason) => PublishError::Offline { reason },
        Reason::TooFewInSync(bounds) => {
            PublishError::TooFewInSync { in_sync_count: size(bounds.found), minimum: size(bounds.limit) }
        }
        Reason::OverloadedBytes(bytes) => PublishError::Overloaded { waiting_bytes: size(bytes) },
        Reason::NotLeader(_) => PublishError::NotLeader,
        Reason::LeadershipMoved(_) => PublishError::LeadershipMoved,
        Reason::Closed(_) => PublishError::Closed,
        Reason::WentOffline(reason) => PublishError::WentOffline { reason },
        Reason::Stopped(_) => PublishError::Stopped,
        Reason::ShuttingDown(_) => PublishError::ShuttingDown,
    }
}

fn not_resumed(reason: MetadataUnavailable) -> not_resumed::Reason {
    match reason {
        MetadataUnavailable::NoLeader { .. } => not_resumed::Reason::NoLeader(NOTHING),
        MetadataUnavailable::LogFailed { reason } => not_resumed::Reason::LogFailed(reason),
        MetadataUnavailable::TooLarge { bytes, limit } => not_resumed::Reason::TooLarge(out_of_bounds(bytes, limit)),
        MetadataUnavailable::ShuttingDown => not_resumed::Reason::ShuttingDown(NOTHING),
    }
}

fn unavailable(reason: not_resumed::Reason) -> MetadataUnavailable {
    match reason {
        not_resumed::Reason::NoLeader(_) => MetadataUnavailable::NoLeader { why: None },
        not_resumed::Reason::LogFailed(reason) => MetadataUnavailable::LogFailed { reason },
        not_resumed::Reason::TooLarge(bounds) => {
            MetadataUnavailable::TooLarge { bytes: size(bounds.found), limit: size(bounds.limit) }
        }
        not_resumed::Reason::ShuttingDown(_) => MetadataUnavailable::ShuttingDown,
    }
}

fn out_of_bounds(found: usize, limit: usize) -> v1::OutOfBounds {
    v1::OutOfBounds { found: found as u64, limit: limit as u64 }
}

fn size(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queued(outcome: PublishOutcome) -> QueuedOutcome {
        QueuedOutcome { ticket: 7, outcome }
    }

    #[test]
    fn a_message_comes_out_as_it_went_in() {
        let header = |name: &'static str, value: &'static str| Header { name: name.into(), value: value.into() };
        for key in [None, Some("".into()), Some("k".into())] {
            for ack_policy in [AckPolicy::Leader, AckPolicy::All, AckPolicy::None] {
                for (arrived_on, compression) in [(None, "none"), (Some(Subject::new("a.b").unwrap()), "zstd:1")] {
                    let message = Message { key: key.clone(), value: "v".into(), headers: vec![header("a", "1")] };
                    let sent = Publish {
                        stream: "s".into(),
                        partition: 3,
                        message,
                        arrived_on,
                        reply_subject: "inbox".into(),
                        compression: compression.parse().unwrap(),
                        ack_policy,
                        expected_offset: -1,
                        is_transactional: false,
                        stamp: Stamp::from_wire((7, 2, 9), Some(5), false).ok().filter(|_| key.is_some()),
                        owner: key.as_ref().map(|_| Owner::user("ada")),
                        rest: key.clone().map(|value| [Message { value, ..Message::default() }].into()),
                        forwarded_to: key.as_ref().map(|_| LeaderEpoch::new(4)),
                        is_from_server: key.is_some(),
                    };
                    let arrived = publish(forwarded(sent.clone(), 7));
                    assert_eq!(
                        (arrived.forwarded_to, arrived.is_from_server),
                        (sent.forwarded_to, sent.is_from_server)
                    );
                    assert_eq!((arrived.stamp, arrived.owner, arrived.rest), (sent.stamp, sent.owner, sent.rest));
                    assert_eq!((arrived.stream, arrived.partition), (sent.stream, sent.partition));
                    assert_eq!((arrived.message, arrived.ack_policy), (sent.message, sent.ack_policy));
                    assert_eq!((arrived.arrived_on, arrived.reply_subject), (sent.arrived_on, sent.reply_subject));
                    assert_eq!(
                        (arrived.expected_offset, arrived.compression),
                        (sent.expected_offset, sent.compression)
                    );
                }
            }
        }
    }

    #[test]
    fn a_subject_nothing_can_be_published_to_is_left_out() {
        for text in ["", "a b", "a.*", "a.>"] {
            let wire = v1::ForwardedPublish { arrived_on: Some(text.to_owned()), ..v1::ForwardedPublish::default() };
            assert_eq!(publish(wire).arrived_on, None, "{text}");
        }
    }

    #[test]
    fn every_refusal_comes_out_as_it_went_in() {
        let limit = 9;
        let errors = [
            PublishError::NoStream,
            PublishError::StreamNotFound { stream: "s".into() },
            PublishError::PartitionNotFound { partition: -7 },
            PublishError::InvalidSubject,
            PublishError::Readonly { partition: PartitionId::new(2).unwrap() },
            PublishError::AckPolicyRequired,
            PublishError::InvalidMessageId(InvalidMessageId),
            PublishError::OutOfSequence { last: Sequence::wrapping(7) },
            PublishError::SequenceForgotten { last: Sequence::wrapping(7) },
            PublishError::StampNeedsAll,
            PublishError::Fenced,
            PublishError::UnknownProducer,
            PublishError::TooManyProducers,
            PublishError::StampsLost,
            JetStreamRefusal::BytesFull.into(),
            PublishError::PartlyStored,
            PublishError::Transaction(liftbridge_transactions::TransactionError::StillOpen),
            PublishError::NotCommitted,
            PublishError::Resume(MetadataUnavailable::NoLeader { why: None }),
            PublishError::Resume(MetadataUnavailable::LogFailed { reason: "r".into() }),
            PublishError::Resume(MetadataUnavailable::TooLarge { bytes: 10, limit }),
            PublishError::Resume(MetadataUnavailable::ShuttingDown),
            PublishError::IncorrectOffset { expected: 4, next: Offset::new(5) },
            PublishError::TooLarge { bytes: 10, limit },
            PublishError::TooManyHeaders { headers: 10, limit },
            PublishError::InvalidTimeToLive(InvalidTimeToLive),
            PublishError::DiskFull,
            PublishError::FilesExhausted,
            PublishError::Offline { reason: "r".into() },
            PublishError::TooFewInSync { in_sync_count: 1, minimum: 2 },
            PublishError::Overloaded { waiting_bytes: 1 },
            PublishError::NotLeader,
            PublishError::LeadershipMoved,
            PublishError::Closed,
            PublishError::WentOffline { reason: "r".into() },
            PublishError::Stopped,
            PublishError::ShuttingDown,
        ];
        for sent in errors {
            let wire = outcome(queued(Err(sent.clone())));
            assert_eq!(wire.correlation, 7);
            assert_eq!(Routes::default().outcome(wire.outcome).unwrap_err(), sent);
        }
    }

    #[test]
    fn an_ack_comes_out_as_it_went_in_and_routes_are_made_once() {
        let route = |partition| {
            let subject = Subject::new("subject").unwrap();
            let partition = PartitionId::new(partition).unwrap();
            let partition_subject = subject.of_partition(partition);
            let stream = StreamName::new("s").unwrap();
            Arc::new(PartitionRoute { stream, partition, stream_subject: subject, partition_subject })
        };
        let acked = |route: &Arc<PartitionRoute>, offset| Acked {
            route: Arc::clone(route),
            offset: Offset::new(offset),
            received_at: Timestamp::from_nanos(-1),
            acked_at: Timestamp::from_nanos(2),
            copies: Copies::default(),
            duplicate: (offset > 0).then_some(Duplicate::RefusedId),
        };
        let mut routes = Routes::default();
        let mut pass = |sent: &Acked| {
            let arrived = routes.outcome(outcome(queued(Ok(sent.clone()))).outcome).unwrap();
            assert_eq!((&arrived.route, arrived.offset), (&sent.route, sent.offset));
            assert_eq!((arrived.received_at, arrived.acked_at), (sent.received_at, sent.acked_at));
            assert_eq!(arrived.duplicate, sent.duplicate);
            arrived.route
        };
        let (zero, one) = (route(0), route(1));
        let first = pass(&acked(&zero, 0));
        assert!(Arc::ptr_eq(&first, &pass(&acked(&zero, 1))));
        assert!(!Arc::ptr_eq(&first, &pass(&acked(&one, 0))));
    }

    #[test]
    fn an_answer_that_makes_no_sense_leaves_the_outcome_unknown() {
        let odd_route = v1::ForwardedRoute { stream: "a/b".into(), ..v1::ForwardedRoute::default() };
        let answers = [
            None,
            Some(Outcome::Refused(v1::PublishRefusal { reason: None })),
            Some(Outcome::Acked(v1::ForwardedAck::default())),
            Some(Outcome::Acked(v1::ForwardedAck { route: Some(odd_route), ..v1::ForwardedAck::default() })),
            Some(Outcome::Refused(v1::PublishRefusal { reason: Some(Reason::Readonly(u32::MAX)) })),
        ];
        for answer in answers {
            assert_eq!(Routes::default().outcome(answer).unwrap_err(), PublishError::Closed);
        }
    }
}
