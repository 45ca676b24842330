//! Converts the messages of the service for queues.

use std::collections::HashMap;
use std::time::Duration;

use liftbridge_broker::{
    DeadLetterCursor, DeadLetterFilter, DeadLetters, DescribedQueue, IfGone, PartitionRoute, Queue, QueuePartition,
    Record, SettleResult, StoredDeadLetter, TakenMessage, UnfinishedJobs, named_streams,
};
use liftbridge_gate::Caller;
use liftbridge_proto::{api, v1};
use liftbridge_queues::{QueueError, RangeResult, Reason, Settlement, StreamPartition, Verdict};
use liftbridge_types::{Offset, PartitionId, REPLY_HEADER, SUBJECT_HEADER, StreamId, Timestamp};
use tonic::Status;

use crate::grpc::convert::{inclusive, milliseconds};
use crate::grpc::status;

pub(super) fn verdict(outcome: v1::QueueOutcome, error: &str, delay_ms: Option<u64>) -> Result<Verdict, QueueError> {
    let name = match outcome {
        v1::QueueOutcome::Unspecified => "",
        v1::QueueOutcome::Ack => "ack",
        v1::QueueOutcome::Retry => "retry",
        v1::QueueOutcome::Reject => "reject",
        v1::QueueOutcome::Extend => "extend",
        v1::QueueOutcome::Release => "release",
    };
    Verdict::named(name, error, delay_ms.map(Duration::from_millis))
}

pub(super) fn settlement(wire: &v1::RangeOutcome) -> Result<Settlement, QueueError> {
    let partition = PartitionId::new(wire.partition).zip(wire.offsets);
    let (partition, span) = partition.ok_or_else(|| QueueError::Invalid("an outcome names no message".to_owned()))?;
    Ok(Settlement {
        stream_partition: StreamPartition { stream: StreamId::new(wire.stream_id), partition },
        offsets: Offset::new(span.start)..Offset::new(span.end),
        serial: wire.serial,
        verdict: verdict(wire.outcome(), &wire.error, wire.delay_ms)?,
    })
}

pub(super) fn range_result(RangeResult { expired, is_in_doubt }: RangeResult) -> v1::RangeResult {
    let over = expired.into_iter().map(|range| v1::OffsetSpan { start: range.start.get(), end: range.end.get() });
    v1::RangeResult { over: over.collect(), is_in_doubt }
}

pub(super) fn settle_result(result: SettleResult) -> i32 {
    i32::from(match result {
        SettleResult::Ok => v1::SettleResult::Ok,
        SettleResult::Expired => v1::SettleResult::TicketOver,
        SettleResult::Unavailable => v1::SettleResult::Unavailable,
    })
}

/// A message as a subscriber gets it.
fn message(route: &PartitionRoute, Record { offset, time, key, value, headers }: Record) -> api::Message {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let mut headers = HashMap::from_iter(headers.into_iter().map(|header| (text(&header.name), header.value)));
    let own_subject = || route.partition_subject.to_string().into();
    api::Message {
        offset: inclusive(offset),
        key: key.unwrap_or_default(),
        value,
        timestamp: time.as_nanos(),
        stream: route.stream.to_string(),
        partition: route.partition.to_wire(),
        subject: text(headers.entry(text(SUBJECT_HEADER)).or_insert_with(own_subject)),
        reply_subject: text(headers.entry(text(REPLY_HEADER)).or_default()),
        headers,
        ..api::Message::default()
    }
}

pub(super) fn taken(TakenMessage { ticket, tries, route, record }: TakenMessage) -> v1::TakenMessage {
    v1::TakenMessage { ticket: ticket.to_string(), tries: tries.into(), message: Some(message(&route, record)) }
}

pub(super) fn definition(queue: &Queue) -> v1::QueueDefinition {
    v1::QueueDefinition {
        name: queue.name.to_string(),
        owner: queue.owner().map(|owner| owner.name().to_owned()),
        streams: named_streams(queue).map(str::to_owned).collect(),
        settings: queue.settings().texts().into_iter().map(|(name, text)| (name.to_owned(), text)).collect(),
    }
}

pub(super) fn described(described: DescribedQueue) -> v1::DescribedQueue {
    let DescribedQueue { queue, workers, lacks_workers, partitions, troubles } = described;
    let partition = |QueuePartition { stream, progress, backlog, backlog_age, pending_for, .. }| v1::QueuePartition {
        stream: stream.to_string(),
        partition: progress.head.id.stream_partition.partition.to_wire(),
        oldest: progress.oldest.get(),
        backlog,
        backlog_age_ms: backlog_age.map(milliseconds),
        delayed: progress.delayed,
        blocked: progress.blocked,
        given: progress.in_flight,
        waiting: progress.waiting,
        leaving: progress.dead_lettering,
        open_for_ms: milliseconds(pending_for),
        acked: progress.head.totals.acked,
        dead: progress.head.totals.dead.iter().sum(),
        dropped: progress.head.totals.dropped,
        missed: progress.head.totals.missed,
        trouble: progress.trouble.unwrap_or_default(),
    };
    let partitions = partitions.into_iter().map(partition).collect();
    v1::DescribedQueue {
        definition: Some(definition(&queue)),
        members: workers,
        lacks_members: lacks_workers,
        partitions,
        troubles,
        skipped_jobs: None,
    }
}

pub(super) fn unfinished_jobs(caller: &Caller, count: &UnfinishedJobs) -> v1::UnfinishedJobs {
    let UnfinishedJobs { queue, stream, is_ordered, jobs, skipped_by_seek } = count;
    v1::UnfinishedJobs {
        queue: if caller.may_name_queue(queue) { queue.name.to_string() } else { String::new() },
        stream: stream.to_string(),
        is_ordered: *is_ordered,
        unread: jobs.unread,
        pending: jobs.pending,
        blocked: jobs.blocked,
        delayed: jobs.delayed,
        skipped_by_seek: *skipped_by_seek,
    }
}

pub(super) fn filter(wire: &v1::DeadLettersRequest) -> Result<DeadLetterFilter, Status> {
    let unknown = || status::invalid(&"the reason of a dead letter is `tries`, `rejected` or `report`");
    Ok(DeadLetterFilter {
        reason: (!wire.reason.is_empty()).then(|| Reason::named(&wire.reason).ok_or_else(unknown)).transpose()?,
        since: wire.since.map(Timestamp::from_nanos),
        partition: wire.partition,
        offset: wire.offset.map(Offset::new),
        with_replayed: wire.with_replayed,
    })
}

pub(super) fn if_gone(wire: &v1::DeadLettersRequest) -> IfGone {
    if !wire.publishes {
        IfGone::Keep
    } else if wire.overwrites {
        IfGone::Overwrite
    } else {
        IfGone::Publish
    }
}

pub(super) fn dead_letter_cursor(wire: Option<v1::DeadLettersPlace>) -> Result<DeadLetterCursor, Status> {
    let v1::DeadLettersPlace { partition, offset, end } = wire.unwrap_or_default();
    let partition = PartitionId::from_wire(partition).ok_or_else(|| status::invalid(&"`from` is no partition"))?;
    Ok(DeadLetterCursor { partition, offset: Offset::new(offset), end: end.map(Offset::new) })
}

pub(super) fn dead_letters(found: DeadLetters) -> v1::DeadLettersResponse {
    let DeadLetters { letters, replayed_count, published_count, discarded_count, next } = found;
    let letter = |StoredDeadLetter { route, record, letter, is_replayed, obstacle }| v1::DescribedDeadLetter {
        message: Some(message(&route, record)),
        stream: letter.origin.stream,
        partition: letter.origin.partition.to_wire(),
        offset: letter.origin.offset.get(),
        tries: letter.tries.into(),
        reason: letter.reason.name().to_owned(),
        error: letter.error,
        obstacle: obstacle.map(|obstacle| obstacle.to_string()).unwrap_or_default(),
        is_replayed,
    };
    let cursor = |DeadLetterCursor { partition, offset, end }| v1::DeadLettersPlace {
        partition: partition.to_wire(),
        offset: offset.get(),
        end: end.map(Offset::get),
    };
    let letters = letters.into_iter().map(letter).collect();
    v1::DeadLettersResponse { letters, replayed_count, published_count, discarded_count, next: next.map(cursor) }
}
