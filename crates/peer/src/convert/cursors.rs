//! Converts requests for cursors between servers. A server that does not keep a cursor forwards the client's request
//! to the server that does.

use liftbridge_auth::Owner;
use liftbridge_broker::{CopiedPosition, OutputIds, PositionCopy};
use liftbridge_broker::{
    CursorError, CursorName, FetchCursor, FoundCursor, GroupReader, InTransaction, LogIndex, MetadataUnavailable,
    PublishError, QueuedOutcome, SetCursor,
};
use liftbridge_proto::v1::cursor_refusal::Reason;
use liftbridge_proto::v1::fetch_cursor_answer::Answer as WireFetched;
use liftbridge_proto::v1::forwarded_outcome::Outcome;
use liftbridge_proto::v1::publish_refusal::Reason as NotStored;
use liftbridge_proto::v1::set_cursor_answer::Answer as WireSet;
use liftbridge_proto::{api, v1};
use liftbridge_types::{ConsumerId, GroupEpoch, GroupId, Offset, PartitionId, StreamId};

use super::publish::{Routes, outcome};
use super::{Malformed, transactions};

const REQUEST: Malformed = Malformed { field: "request" };

const NOTHING: v1::Empty = v1::Empty {};
const ANSWER: Malformed = Malformed { field: "answer" };

/// The wire form of a request to set a cursor. `known` is the id of the stream that has the name now.
pub(crate) fn wire_set_cursor(set: SetCursor, known: Option<StreamId>) -> v1::ForwardedSetCursor {
    let SetCursor { name, position, stream, reset, member, connection_id: _, owner, transaction, copy } = set;
    let request = api::SetCursorRequest {
        stream: name.stream,
        partition: name.partition,
        cursor_id: name.cursor,
        offset: position,
        stream_id: stream.map_or(0, StreamId::get),
        reset,
        consumer: member.as_ref().map(consumer),
        first_offset: transaction.and_then(|it| it.first_offset).map(Offset::get),
        producer: transaction.map(|it| it.producer).map(|it| api::ProducerStamp {
            id: it.id.get(),
            epoch: it.epoch.get().into(),
            ..Default::default()
        }),
    };
    let owner = owner.as_ref().map_or("", Owner::as_str).to_owned();
    v1::ForwardedSetCursor {
        request: Some(request),
        known_stream_id: known.map_or(0, StreamId::get),
        owner,
        copy_replaces_own: copy.as_ref().map(|it| it.terms.replaces_own),
        copy_outputs: copy.and_then(|it| it.outputs.encode()),
    }
}

/// Reads a request to set a cursor.
pub(crate) fn set_cursor(wire: v1::ForwardedSetCursor) -> Result<(SetCursor, Option<StreamId>), Malformed> {
    let request = wire.request.ok_or(REQUEST)?;
    let producer = request.producer.map(|it| v1::TransactionalProducer { id: it.id, epoch: it.epoch });
    let producer = producer.map(Some).map(transactions::producer).transpose()?;
    let first_offset = request.first_offset.map(Offset::new);
    let set = SetCursor {
        name: cursor_name(request.cursor_id, request.stream, request.partition)?,
        position: request.offset,
        stream: stream_id(request.stream_id),
        reset: request.reset,
        member: group_reader(request.consumer)?,
        connection_id: None,
        owner: Owner::parse(&wire.owner),
        transaction: producer.map(|producer| InTransaction { producer, first_offset }),
        copy: wire.copy_replaces_own.map(|replaces_own| CopiedPosition {
            terms: PositionCopy { replaces_own },
            outputs: OutputIds::decode(wire.copy_outputs.as_deref()),
        }),
    };
    Ok((set, stream_id(wire.known_stream_id)))
}

/// The wire form of a request to fetch a cursor. `known` is the id of the stream that has the name now.
pub(crate) fn wire_fetch_cursor(fetch: FetchCursor, known: Option<StreamId>) -> v1::ForwardedFetchCursor {
    let FetchCursor { name, reader, connection_id: _ } = fetch;
    let request = api::FetchCursorRequest {
        stream: name.stream,
        partition: name.partition,
        cursor_id: name.cursor,
        consumer: reader.as_ref().map(consumer),
    };
    v1::ForwardedFetchCursor { request: Some(request), known_stream_id: known.map_or(0, StreamId::get) }
}

/// Reads a request to fetch a cursor.
pub(crate) fn fetch_cursor(wire: v1::ForwardedFetchCursor) -> Result<(FetchCursor, Option<StreamId>), Malformed> {
    let request = wire.request.ok_or(REQUEST)?;
    let name = cursor_name(request.cursor_id, request.stream, request.partition)?;
    let fetch = FetchCursor { name, reader: group_reader(request.consumer)?, connection_id: None };
    Ok((fetch, stream_id(wire.known_stream_id)))
}

fn cursor_name(cursor: String, stream: String, partition: i32) -> Result<CursorName, Malformed> {
    CursorName { cursor, stream, partition }.checked().map_err(|_| REQUEST)
}

fn group_reader(wire: Option<api::Consumer>) -> Result<Option<GroupReader>, Malformed> {
    let Some(wire) = wire.filter(|consumer| !consumer.group_id.is_empty()) else { return Ok(None) };
    Ok(Some(GroupReader {
        group: GroupId::new(&wire.group_id).map_err(|_| REQUEST)?,
        consumer: ConsumerId::new(&wire.consumer_id).map_err(|_| REQUEST)?,
        epoch: GroupEpoch::new(wire.group_epoch),
    }))
}

/// The wire form of the result of setting a cursor.
pub(crate) fn wire_set_cursor_answer(outcome: Result<(), CursorError>) -> v1::SetCursorAnswer {
    let answer = match outcome {
        Ok(()) => WireSet::Set(NOTHING),
        Err(error) => WireSet::Refused(cursor_refusal(error)),
    };
    v1::SetCursorAnswer { answer: Some(answer) }
}

/// Reads the result of setting a cursor.
pub(crate) fn set_cursor_answer(wire: v1::SetCursorAnswer) -> Result<Result<(), CursorError>, Malformed> {
    match wire.answer.ok_or(ANSWER)? {
        WireSet::Set(_) => Ok(Ok(())),
        WireSet::Refused(refusal) => Ok(Err(cursor_error(refusal).ok_or(ANSWER)?)),
    }
}

/// The wire form of a cursor's position.
pub(crate) fn wire_fetch_cursor_answer(outcome: Result<FoundCursor, CursorError>) -> v1::FetchCursorAnswer {
    let answer = match outcome {
        Ok(FoundCursor { position: offset, stream }) => {
            WireFetched::Found(api::FetchCursorResponse { offset, stream_id: stream.map_or(0, StreamId::get) })
        }
        Err(error) => WireFetched::Refused(cursor_refusal(error)),
    };
    v1::FetchCursorAnswer { answer: Some(answer) }
}

/// Reads a cursor's position.
pub(crate) fn fetch_cursor_answer(wire: v1::FetchCursorAnswer) -> Result<Result<FoundCursor, CursorError>, Malformed> {
    match wire.answer.ok_or(ANSWER)? {
        WireFetched::Found(found) => Ok(Ok(FoundCursor { position: found.offset, stream: stream_id(found.stream_id) })),
        WireFetched::Refused(refusal) => Ok(Err(cursor_error(refusal).ok_or(ANSWER)?)),
    }
}

fn consumer(member: &GroupReader) -> api::Consumer {
    api::Consumer {
        group_id: member.group.as_str().to_owned(),
        group_epoch: member.epoch.get(),
        consumer_id: member.consumer.as_str().to_owned(),
    }
}

fn stream_id(wire: u64) -> Option<StreamId> {
    Some(wire).filter(|id| *id != 0).map(StreamId::new)
}

fn cursor_refusal(error: CursorError) -> v1::CursorRefusal {
    let (partition, reason) = match error {
        CursorError::NoStream => (None, Reason::NoStream(NOTHING)),
        CursorError::NotLeader { partition } => (Some(partition), Reason::NotLeader(NOTHING)),
        // This server does not forward the request again.
        CursorError::Late { partition } | CursorError::NoAnswer { partition } => {
            (Some(partition), Reason::Late(NOTHING))
        }
        CursorError::Resume(reason) => (None, Reason::NotResumed(not_resumed(reason))),
        CursorError::Unreadable { partition, reason } => (Some(partition), Reason::Unreadable(reason)),
        CursorError::DataLoss { partition } => (Some(partition), Reason::DataLoss(NOTHING)),
        CursorError::Full { partition } => (Some(partition), Reason::Full(NOTHING)),
        CursorError::GroupHasMembers { group } => (None, Reason::GroupHasMembers(group)),
        CursorError::GroupStays { group } => (None, Reason::GroupStays(group)),
        CursorError::FromBeforeMove { group } => (None, Reason::FromBeforeMove(group)),
        CursorError::NotGiven { group, next, given } => {
            let given = Some(v1::GivenOffsets { start: given.start.get(), end: given.end.get() });
            (None, Reason::NotGiven(v1::CursorNotGiven { group, next: next.get(), given }))
        }
        CursorError::NotInGroup { consumer, group } => {
            let consumer = consumer.as_str().to_owned();
            (None, Reason::NotInGroup(v1::CursorNotInGroup { group, consumer }))
        }
        CursorError::Behind { named, agreed } => {
            (None, Reason::Behind(v1::OutOfBounds { found: named.get(), limit: agreed.get() }))
        }
        // The server that the client has asked refuses this itself.
        CursorError::NoPartition { .. } => (None, Reason::BeyondEnd(v1::OutOfBounds::default())),
        CursorError::BeyondEnd { offset, log_end } => {
            (None, Reason::BeyondEnd(v1::OutOfBounds { found: offset.get(), limit: log_end.get() }))
        }
        CursorError::Publish(error) => (None, Reason::NotStored(publish_refusal(error))),
        CursorError::ShuttingDown => (None, Reason::ShuttingDown(NOTHING)),
    };
    v1::CursorRefusal { partition: partition.map_or(0, PartitionId::get), reason: Some(reason) }
}

/// Reads the reason of a refusal. `None` = it is invalid, or a later version has sent a reason that this version does
/// not know.
fn cursor_error(wire: v1::CursorRefusal) -> Option<CursorError> {
    let partition = PartitionId::new(wire.partition)?;
    Some(match wire.reason? {
        Reason::NoStream(_) => CursorError::NoStream,
        Reason::NotLeader(_) => CursorError::NotLeader { partition },
        Reason::Late(_) => CursorError::Late { partition },
        Reason::NotResumed(not_resumed) => CursorError::Resume(unavailable(not_resumed)?),
        Reason::Unreadable(reason) => CursorError::Unreadable { partition, reason },
        Reason::DataLoss(_) => CursorError::DataLoss { partition },
        Reason::Full(_) => CursorError::Full { partition },
        Reason::GroupHasMembers(group) => CursorError::GroupHasMembers { group },
        Reason::GroupStays(group) => CursorError::GroupStays { group },
        Reason::FromBeforeMove(group) => CursorError::FromBeforeMove { group },
        Reason::NotGiven(v1::CursorNotGiven { group, next, given }) => {
            let given = given?;
            let given = Offset::new(given.start)..Offset::new(given.end);
            CursorError::NotGiven { group, next: Offset::new(next), given }
        }
        Reason::NotInGroup(v1::CursorNotInGroup { group, consumer }) => {
            CursorError::NotInGroup { consumer: ConsumerId::new(&consumer).ok()?, group }
        }
        Reason::Behind(v1::OutOfBounds { found, limit }) => {
            CursorError::Behind { named: LogIndex::new(found), agreed: LogIndex::new(limit) }
        }
        Reason::BeyondEnd(v1::OutOfBounds { found, limit }) => {
            CursorError::BeyondEnd { offset: Offset::new(found), log_end: Offset::new(limit) }
        }
        Reason::NotStored(refused) => CursorError::Publish(not_stored(refused)?),
        Reason::ShuttingDown(_) => CursorError::ShuttingDown,
    })
}

/// A cursor is stored as a message. So the reasons of a refusal are the same as for a forwarded message.
fn publish_refusal(error: PublishError) -> v1::PublishRefusal {
    match outcome(QueuedOutcome { ticket: 0, outcome: Err(error) }).outcome {
        Some(Outcome::Refused(refusal)) => refusal,
        Some(Outcome::Acked(_)) | None => v1::PublishRefusal::default(),
    }
}

fn not_stored(refusal: v1::PublishRefusal) -> Option<PublishError> {
    Routes::default().outcome(Some(Outcome::Refused(refusal))).err()
}

fn not_resumed(reason: MetadataUnavailable) -> v1::NotResumed {
    match publish_refusal(PublishError::Resume(reason)).reason {
        Some(NotStored::NotResumed(not_resumed)) => not_resumed,
        _ => v1::NotResumed::default(),
    }
}

fn unavailable(not_resumed: v1::NotResumed) -> Option<MetadataUnavailable> {
    match not_stored(v1::PublishRefusal { reason: Some(NotStored::NotResumed(not_resumed)) })? {
        PublishError::Resume(reason) => Some(reason),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_broker::CursorName;
    use liftbridge_types::{GroupEpoch, GroupId};

    use super::*;

    #[test]
    fn requests_come_out_as_they_went_in() {
        let name = CursorName { cursor: "c".to_owned(), stream: "s".to_owned(), partition: 3 };
        let (group, consumer) = (GroupId::new("g").unwrap(), ConsumerId::new("a").unwrap());
        let member = GroupReader { group, consumer, epoch: GroupEpoch::new(5) };
        for (id, member) in [(None, None), (Some(StreamId::new(7)), Some(member))] {
            let (name, connection_id, reset) = (name.clone(), None, member.is_some());
            let fetch = FetchCursor { name: name.clone(), reader: member.clone(), connection_id: None };
            let owner = reset.then(|| Owner::user("ada"));
            let producer = transactions::producer(reset.then_some(v1::TransactionalProducer { id: 9, epoch: 2 })).ok();
            let transaction = producer.map(|producer| InTransaction { producer, first_offset: Some(Offset::new(4)) });
            let set = SetCursor {
                name,
                position: -2,
                stream: id,
                reset,
                member,
                connection_id,
                owner,
                transaction,
                copy: reset
                    .then_some(CopiedPosition { terms: PositionCopy { replaces_own: true }, outputs: OutputIds::Any }),
            };
            let arrived = set_cursor(wire_set_cursor(set.clone(), id)).unwrap();
            assert_eq!(format!("{arrived:?}"), format!("{:?}", (set, id)));
            let arrived = fetch_cursor(wire_fetch_cursor(fetch.clone(), id)).unwrap();
            assert_eq!(format!("{arrived:?}"), format!("{:?}", (fetch, id)));
        }
        let nameless = v1::ForwardedSetCursor { request: Some(api::SetCursorRequest::default()), ..Default::default() };
        assert_eq!(set_cursor(nameless).unwrap_err(), Malformed { field: "request" });
        assert_eq!(fetch_cursor(v1::ForwardedFetchCursor::default()).unwrap_err(), Malformed { field: "request" });
    }

    #[test]
    fn answers_come_out_as_they_went_in() {
        assert_eq!(set_cursor_answer(wire_set_cursor_answer(Ok(()))), Ok(Ok(())));
        for stream in [None, Some(StreamId::new(7))] {
            let found = Ok(FoundCursor { position: -1, stream });
            assert_eq!(fetch_cursor_answer(wire_fetch_cursor_answer(found.clone())), Ok(found));
        }
        let (partition, group) = (PartitionId::new(4).unwrap(), "g".to_owned());
        let [next, end] = [8, 9].map(Offset::new);
        let refusals = [
            CursorError::NoStream,
            CursorError::NotLeader { partition },
            CursorError::Late { partition },
            CursorError::Resume(MetadataUnavailable::ShuttingDown),
            CursorError::Unreadable { partition, reason: "r".to_owned() },
            CursorError::DataLoss { partition },
            CursorError::Full { partition },
            CursorError::GroupHasMembers { group: group.clone() },
            CursorError::GroupStays { group: group.clone() },
            CursorError::FromBeforeMove { group: group.clone() },
            CursorError::NotGiven { group: group.clone(), next, given: next..end },
            CursorError::NotInGroup { consumer: ConsumerId::new("a").unwrap(), group },
            CursorError::Behind { named: LogIndex::new(3), agreed: LogIndex::new(2) },
            CursorError::BeyondEnd { offset: end, log_end: next },
            CursorError::Publish(PublishError::DiskFull),
            CursorError::ShuttingDown,
        ];
        for refusal in refusals {
            assert_eq!(set_cursor_answer(wire_set_cursor_answer(Err(refusal.clone()))), Ok(Err(refusal.clone())));
            assert_eq!(fetch_cursor_answer(wire_fetch_cursor_answer(Err(refusal.clone()))), Ok(Err(refusal)));
        }
        let unknown = v1::SetCursorAnswer { answer: Some(WireSet::Refused(v1::CursorRefusal::default())) };
        assert_eq!(set_cursor_answer(unknown), Err(ANSWER));
        assert_eq!(fetch_cursor_answer(v1::FetchCursorAnswer::default()), Err(ANSWER));
    }
}
