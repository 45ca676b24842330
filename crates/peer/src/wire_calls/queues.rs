//! The wire form of each call about queues. Heads and pages travel as they are stored.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use liftbridge_auth::Owner;
use liftbridge_broker::{Batch, Classified as _};
use liftbridge_proto::v1::{self, QueueAnswer, QueueStoreAction};
use liftbridge_queues::{
    AskProgress, ChangePartition, DelayedMessages, Delivery, Head, LeaderProgress, OriginalMessage, Page,
    PartitionChange, PartitionChanged, Progress, QueueError, RangeResult, SettleTickets, Settlement, State,
    StoreAction, StoreAnswer, StoreCall, StreamPartition, Take, Verdict,
};
use liftbridge_types::{BrokerId, Offset, PartitionId, StreamId, Timestamp};

use super::{Queue, Share, WireCall, wire};
use crate::convert::Malformed;

const ACTIONS: [(StoreAction, QueueStoreAction); 4] = [
    (StoreAction::Describe, QueueStoreAction::Describe),
    (StoreAction::Read, QueueStoreAction::Read),
    (StoreAction::Load, QueueStoreAction::Load),
    (StoreAction::Save, QueueStoreAction::Save),
];

impl WireCall for StoreCall {
    wire! { QueueStoreRequest -> QueueAnswer;
        |Self { queue, action, states }| {
            let action = ACTIONS.iter().find(|(own, _)| *own == action).map_or(0, |(_, wire)| (*wire).into());
            v1::QueueStoreRequest { queue, action, states: states.iter().map(wire_state).collect() }
        };
        |answer| answer.map_or_else(refused, |StoreAnswer { states, progress, is_full }| QueueAnswer {
            states: states.iter().map(wire_state).collect(),
            progress: progress.into_iter().map(wire_progress).collect(),
            is_full,
            ..QueueAnswer::default()
        });
        |_, wire| {
            let known = ACTIONS.iter().find(|(_, action)| i32::from(*action) == wire.action);
            let action = known.ok_or(Malformed { field: "action" })?.0;
            Ok(Self { queue: wire.queue, action, states: all(wire.states, state)? })
        };
        |wire| unless_refused(wire, |QueueAnswer { states, progress: wires, is_full, .. }| {
            Ok(StoreAnswer { states: all(states, state)?, progress: all(wires, progress)?, is_full })
        });
    }

    fn share(&self) -> Share<'_, Self::Answer> {
        Share::Clients(Queue::Decisions)
    }
}

impl WireCall for Take {
    const IS_LONG: bool = true;

    wire! { QueueTakeRequest -> QueueAnswer;
        |Self { queue, version, owner, limit, bytes_max, wait, holds_others }| {
            let owner = owner.map(|owner| owner.as_str().to_owned());
            let bytes_max = bytes_max as u64;
            v1::QueueTakeRequest { queue, version, owner, limit, bytes_max, wait_ms: millis(wait), holds_others }
        };
        |answer| answer.map_or_else(refused, |handouts| QueueAnswer {
            handouts: handouts.into_iter().map(wire_delivery).collect(),
            ..QueueAnswer::default()
        });
        |_, v1::QueueTakeRequest { queue, version, owner, limit, bytes_max, wait_ms, holds_others }| {
            let owner = owner.as_deref().and_then(Owner::parse);
            let bytes_max = bytes_max.try_into().unwrap_or(usize::MAX);
            Ok(Self { queue, version, owner, limit, bytes_max, wait: Duration::from_millis(wait_ms), holds_others })
        };
        |wire| unless_refused(wire, |wire| all(wire.handouts, delivery));
    }

    fn share(&self) -> Share<'_, Self::Answer> {
        Share::Reads(self.owner.as_ref(), |full| Err(QueueError::unavailable(full)))
    }
}

impl WireCall for SettleTickets {
    wire! { QueueSettleRequest -> QueueAnswer;
        |Self { queue, settlements }| {
            v1::QueueSettleRequest { queue, settlements: settlements.into_iter().map(wire_settlement).collect() }
        };
        |outcomes| {
            let result = |RangeResult { expired, is_in_doubt }| {
                v1::RangeResult { over: wire_spans(expired), is_in_doubt }
            };
            QueueAnswer { results: outcomes.into_iter().map(result).collect(), ..QueueAnswer::default() }
        };
        |_, wire| Ok(Self { queue: wire.queue, settlements: all(wire.settlements, settlement)? });
        |wire| all(wire.results, |it| Ok(RangeResult { expired: spans(it.over), is_in_doubt: it.is_in_doubt }));
    }

    fn share(&self) -> Share<'_, Self::Answer> {
        Share::Clients(Queue::Requests)
    }
}

impl WireCall for AskProgress {
    wire! { QueueProgressRequest -> QueueAnswer;
        |Self { queue, activates }| v1::QueueProgressRequest { queue, wakes: activates };
        |LeaderProgress { partitions, workers, trouble }| {
            let progress = partitions.into_iter().map(wire_progress).collect();
            QueueAnswer { progress, members: workers, trouble, ..QueueAnswer::default() }
        };
        |_, v1::QueueProgressRequest { queue, wakes: activates }| Ok(Self { queue, activates });
        |wire| {
            let partitions = all(wire.progress, progress)?;
            Ok(LeaderProgress { partitions, workers: wire.members, trouble: wire.trouble })
        };
    }

    fn share(&self) -> Share<'_, Self::Answer> {
        Share::Clients(Queue::Decisions)
    }
}

impl WireCall for ChangePartition {
    wire! { QueueChangeRequest -> QueueAnswer;
        |Self { queue, version, stream_partition, change }| {
            let keeps_delayed = matches!(change, PartitionChange::Seek(_, DelayedMessages::Keep));
            let (seek, originals) = match change {
                PartitionChange::Seek(offset, _) => (Some(offset.get()), Vec::new()),
                PartitionChange::Redeliver(originals) => (None, wire_originals(originals)),
            };
            let stream_id = stream_partition.stream.get();
            let partition = stream_partition.partition.get();
            v1::QueueChangeRequest { queue, version, stream_id, partition, seek, originals, keeps_delayed }
        };
        |answer| answer.map_or_else(refused, |changed| QueueAnswer {
            gone: wire_originals(changed.gone),
            ..QueueAnswer::default()
        });
        |_, wire| {
            let delayed = if wire.keeps_delayed { DelayedMessages::Keep } else { DelayedMessages::Skip };
            let change = match wire.seek {
                Some(offset) => PartitionChange::Seek(Offset::new(offset), delayed),
                None => PartitionChange::Redeliver(originals(wire.originals)),
            };
            let stream_partition = stream_partition(wire.stream_id, wire.partition)?;
            Ok(Self { queue: wire.queue, version: wire.version, stream_partition, change })
        };
        |wire| unless_refused(wire, |wire| Ok(PartitionChanged { gone: originals(wire.gone) }));
    }

    fn share(&self) -> Share<'_, Self::Answer> {
        Share::Clients(Queue::Requests)
    }
}

fn refused(error: QueueError) -> QueueAnswer {
    let refusal = v1::QueueRefusal { reason: error.class().reason.to_owned(), text: error.to_string() };
    QueueAnswer { refusal: Some(refusal), ..QueueAnswer::default() }
}

/// For any other reason, the client asks again. Its own server then finds out what is wrong.
fn unless_refused<T>(
    mut wire: QueueAnswer,
    read: impl FnOnce(QueueAnswer) -> Result<T, Malformed>,
) -> Result<Result<T, QueueError>, Malformed> {
    let Some(v1::QueueRefusal { reason, text }) = wire.refusal.take() else { return read(wire).map(Ok) };
    let known =
        [QueueError::HasWorkers, QueueError::Full(text.clone())].into_iter().find(|it| it.class().reason == reason);
    Ok(Err(known.unwrap_or(QueueError::Unavailable(text))))
}

fn all<W, T>(wires: Vec<W>, read: impl Fn(W) -> Result<T, Malformed>) -> Result<Vec<T>, Malformed> {
    wires.into_iter().map(read).collect()
}

fn millis(duration: Duration) -> u64 {
    duration.as_millis().try_into().unwrap_or(u64::MAX)
}

fn stream_partition(stream: u64, partition: u32) -> Result<StreamPartition, Malformed> {
    let partition = PartitionId::new(partition).ok_or(Malformed { field: "partition" })?;
    Ok(StreamPartition { stream: StreamId::new(stream), partition })
}

fn head(bytes: &[u8]) -> Result<Head, Malformed> {
    Head::decode(bytes).map_err(|error| Malformed { field: error.field })
}

fn wire_state(State { head, pages }: &State) -> v1::QueueStateChange {
    v1::QueueStateChange { head: head.encode().into(), pages: pages.iter().map(|it| it.encode().into()).collect() }
}

fn state(wire: v1::QueueStateChange) -> Result<State, Malformed> {
    let page = |bytes: Bytes| Page::decode(&bytes).map_err(|error| Malformed { field: error.field });
    Ok(State { head: head(&wire.head)?, pages: all(wire.pages, page)? })
}

fn wire_progress(progress: Progress) -> v1::QueueProgress {
    v1::QueueProgress {
        head: progress.head.encode().into(),
        oldest: progress.oldest.get(),
        given: progress.in_flight,
        waiting: progress.waiting,
        leaving: progress.dead_lettering,
        open_since: progress.pending_since,
        delayed: progress.delayed,
        due: progress.due,
        due_since: progress.due_since,
        blocked: progress.blocked,
        first_blocked: progress.first_blocked.map(Offset::get),
        has_unsaved_changes: progress.has_unsaved_changes,
        redelivered: progress.redelivered,
        released: progress.released,
        trouble: progress.trouble,
    }
}

fn progress(wire: v1::QueueProgress) -> Result<Progress, Malformed> {
    Ok(Progress {
        head: head(&wire.head)?,
        oldest: Offset::new(wire.oldest),
        in_flight: wire.given,
        waiting: wire.waiting,
        dead_lettering: wire.leaving,
        pending_since: wire.open_since,
        delayed: wire.delayed,
        due: wire.due,
        due_since: wire.due_since,
        blocked: wire.blocked,
        first_blocked: wire.first_blocked.map(Offset::new),
        has_unsaved_changes: wire.has_unsaved_changes,
        redelivered: wire.redelivered,
        released: wire.released,
        trouble: wire.trouble,
    })
}

fn wire_spans(ranges: Vec<Range<Offset>>) -> Vec<v1::OffsetSpan> {
    ranges.into_iter().map(|range| v1::OffsetSpan { start: range.start.get(), end: range.end.get() }).collect()
}

fn spans(wires: Vec<v1::OffsetSpan>) -> Vec<Range<Offset>> {
    wires.into_iter().map(|span| Offset::new(span.start)..Offset::new(span.end)).collect()
}

fn wire_delivery(
    Delivery { stream_partition, batch, offsets, tries, serial, is_suspect }: Delivery,
) -> v1::QueueHandout {
    let stream_id = stream_partition.stream.get();
    let partition = stream_partition.partition.get();
    let batch = batch.bytes().clone();
    v1::QueueHandout {
        stream_id,
        partition,
        offsets: wire_spans(offsets),
        tries: tries.into(),
        serial,
        is_alone: is_suspect,
        batch,
    }
}

fn delivery(wire: v1::QueueHandout) -> Result<Delivery, Malformed> {
    Ok(Delivery {
        stream_partition: stream_partition(wire.stream_id, wire.partition)?,
        batch: Batch::verify(&wire.batch).map_err(|_| Malformed { field: "batch" })?,
        offsets: spans(wire.offsets),
        tries: wire.tries.try_into().map_err(|_| Malformed { field: "tries" })?,
        serial: wire.serial,
        is_suspect: wire.is_alone,
    })
}

fn wire_settlement(Settlement { stream_partition, offsets, serial, verdict }: Settlement) -> v1::QueueSettlement {
    let name = verdict.name().to_owned();
    let (error, delay) = match verdict {
        Verdict::Retry { error, delay } => (error, delay),
        Verdict::Reject { error, .. } => (error, None),
        Verdict::Ack | Verdict::Extend | Verdict::Release => (String::new(), None),
    };
    let stream_id = stream_partition.stream.get();
    let partition = stream_partition.partition.get();
    let start = offsets.start.get();
    let end = offsets.end.get();
    let delay_ms = delay.map(millis);
    v1::QueueSettlement { stream_id, partition, start, end, serial, verdict: name, error, delay_ms }
}

fn settlement(wire: v1::QueueSettlement) -> Result<Settlement, Malformed> {
    let verdict = Verdict::named(&wire.verdict, &wire.error, wire.delay_ms.map(Duration::from_millis));
    Ok(Settlement {
        stream_partition: stream_partition(wire.stream_id, wire.partition)?,
        offsets: Offset::new(wire.start)..Offset::new(wire.end),
        serial: wire.serial,
        verdict: verdict.map_err(|_| Malformed { field: "verdict" })?,
    })
}

fn wire_originals(originals: Vec<OriginalMessage>) -> Vec<v1::QueueOriginal> {
    originals
        .into_iter()
        .map(|original| v1::QueueOriginal { offset: original.offset.get(), time: original.time.as_nanos() })
        .collect()
}

fn originals(wires: Vec<v1::QueueOriginal>) -> Vec<OriginalMessage> {
    wires
        .into_iter()
        .map(|original| OriginalMessage {
            offset: Offset::new(original.offset),
            time: Timestamp::from_nanos(original.time),
        })
        .collect()
}
