//! Moves and deletes groups without members.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::SystemTime;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use liftbridge_auth::{Action, Resource};
use liftbridge_broker::{
    Broker, CommittedOffsets, CursorName, Fetch, FetchGoal, Isolation, KafkaMove, MoveKafkaGroup, SetCursor,
    StartPosition,
};
use liftbridge_gate::Need;
use liftbridge_types::{GroupId, Offset, PartitionId, StreamId, StreamName, cursor_of_group, parse_time};
use serde::Deserialize;
use serde_json::{Value, json};

use super::groups::{Group, unknown_positions};
use crate::context::Caller;
use crate::parameters::Parameters;
use crate::refusal::{Code, Refusal};

/// The cursor of a group names its last message. These two values name none.
const NO_POSITION: i64 = -1;
const BEFORE_THE_FIRST: i64 = -2;
/// How many partitions are asked at once.
const AT_ONCE: usize = 32;

/// Where a group or a queue goes on in one stream.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Target {
    pub(crate) stream: String,
    /// `None` = all partitions.
    partition: Option<u32>,
    /// `start`, `end`, an offset or a time.
    to: Value,
    #[serde(default)]
    pub(crate) preview: bool,
}

/// The new position in each partition of a stream.
pub(crate) struct Targets {
    stream: StreamName,
    stream_id: StreamId,
    pub(crate) offsets: BTreeMap<PartitionId, Offset>,
    committed: BTreeMap<PartitionId, CommittedOffsets>,
}

impl Target {
    fn start(&self) -> Result<StartPosition, Refusal> {
        let text = self.to.as_str().map_or_else(|| self.to.to_string(), |text| text.trim().to_owned());
        let wrong = || {
            Refusal::new(
                Code::BadBody,
                "`to` is `start`, `end`, an offset, or a time such as 2026-12-24T10:00:00Z or -1h",
            )
        };
        Ok(match &*text {
            "start" | "earliest" => StartPosition::Earliest,
            "end" | "new" => StartPosition::NewOnly,
            _ if text.bytes().all(|byte| byte.is_ascii_digit()) => {
                StartPosition::Offset(text.parse().map_err(|_| wrong())?)
            }
            _ if !self.to.is_string() => return Err(wrong()),
            _ => StartPosition::Timestamp(parse_time(&text, SystemTime::now().into()).map_err(|_| wrong())?.time),
        })
    }
}

/// An offset outside of a partition becomes its start or its end. `before` has the present positions.
pub(crate) async fn targets(
    Caller { broker, gate }: &Caller,
    target: &Target,
    before: &BTreeMap<PartitionId, Offset>,
) -> Result<Targets, Refusal> {
    let (start, question) = (target.start()?, gate.ask(Need::on(Action::Subscribe, &target.stream))?);
    let stream =
        broker.kafka().awaited_stream(&target.stream).await.ok_or_else(|| Refusal::no_stream(&target.stream))?;
    let chosen =
        Vec::from_iter(stream.numbered_partitions().filter(|(id, _)| target.partition.is_none_or(|it| it == id.get())));
    if let (Some(partition), []) = (target.partition, &chosen[..]) {
        return Err(Refusal::no_partition(partition, stream.partitions.len().try_into().unwrap_or(u32::MAX)));
    }
    // Looking up a time resumes a partition, and a preview must change nothing.
    if matches!(start, StartPosition::Timestamp(_)) && target.preview && chosen.iter().any(|(_, it)| it.paused) {
        return Err(Refusal::new(
            Code::Conflict,
            "the stream is paused: a read resumes it, and then a time can be found",
        ));
    }
    let committed = broker.admin().committed_offsets(&question, &stream).await;
    let find = async |partition: PartitionId| {
        let silent = || Refusal::unavailable(format!("partition {partition} has no leader that answers"));
        let offsets = committed.get(&partition).ok_or_else(silent)?;
        let first = offsets.start;
        // The position may be past the newest message already, behind markers and aborted messages.
        let present = before.get(&partition).copied().filter(|present| *present <= offsets.high_watermark);
        let end = offsets.message_end.max(present.unwrap_or_default());
        let offset = match start {
            StartPosition::Earliest => first,
            StartPosition::Offset(offset) => Offset::new(offset.unsigned_abs()),
            StartPosition::Timestamp(_) => {
                let isolation = Isolation::ReadUncommitted;
                let goal = FetchGoal::Position;
                let fetch =
                    Fetch { stream: stream.name.clone(), stream_id: stream.id, partition, start, isolation, goal };
                broker
                    .reading()
                    .fetch(gate.admit(fetch)?)
                    .await
                    .map_err(|it| Refusal::of_stream(&target.stream, &it))?
                    .start
            }
            _ => end,
        };
        Ok::<_, Refusal>((partition, offset.min(end).max(first)))
    };
    let offsets =
        stream::iter(Vec::from_iter(chosen.iter().map(|(id, _)| find(*id)))).buffered(AT_ONCE).try_collect().await?;
    Ok(Targets { stream: stream.name.clone(), stream_id: stream.id, offsets, committed })
}

impl Targets {
    /// The answer to a move from these positions. It says how many offsets the move skips, and how many it repeats.
    pub(crate) fn shown(&self, broker: &Broker, before: &BTreeMap<PartitionId, Offset>) -> Value {
        let (mut skipped, mut repeated, mut rows) = (0_u64, 0_u64, Vec::new());
        for (partition, to) in &self.offsets {
            let from = before.get(partition);
            let committed = self.committed.get(partition).copied().unwrap_or_default();
            let messages = committed.messages();
            let among_messages = |offset: Offset| offset.min(messages.end).max(messages.start);
            let old = among_messages(from.copied().unwrap_or_default());
            let new = among_messages(*to);
            let count_of = |offsets: &Range<Offset>| broker.admin().count_of(self.stream.as_str(), *partition, offsets);
            let count = |offsets| count_of(&offsets).saturating_sub(count_of(&committed.markers_in(&offsets)));
            skipped = skipped.saturating_add(count(old.min(new)..new));
            repeated = repeated.saturating_add(count(old.min(new)..old));
            rows.push(json!({ "partition": partition.get(), "from": from.map(|it| it.get()), "to": to.get() }));
        }
        json!({ "partitions": rows, "skipped": skipped, "repeated": repeated })
    }
}

pub(super) async fn move_group(
    caller: &Caller,
    id: &str,
    mut parameters: Parameters,
    target: Target,
) -> Result<Value, Refusal> {
    caller.gate.confirm(&Need::on(Action::JoinConsumerGroup, id))?;
    let group = Group::find(caller, id, &mut parameters).await?;
    check_is_idle(&group)?;
    let own = group.lags().filter(|lag| lag.stream.as_str() == target.stream);
    let before = own.filter_map(|lag| Some((lag.partition, lag.position?))).collect();
    let targets = targets(caller, &target, &before).await?;
    let mut answer = targets.shown(&caller.broker, &before);
    if !target.preview {
        let moves = targets.offsets.iter().map(|(partition, to)| KafkaMove {
            stream: target.stream.clone(),
            partition: partition.to_wire(),
            offset: Some(*to),
        });
        carry_out(caller, &group, Some(targets.stream_id), moves.collect()).await?;
    }
    answer["protocol"] = group.protocol().into();
    answer["is_new"] = (!group.exists()).into();
    Ok(answer)
}

/// Deletes its positions in all streams.
pub(super) async fn delete(caller: &Caller, id: &str, mut parameters: Parameters) -> Result<(), Refusal> {
    let group = Group::find(caller, id, &mut parameters).await?;
    group.check_exists()?;
    check_is_idle(&group)?;
    // The gate's refusal would name the stream.
    if !group.places.iter().all(|it| caller.gate.sees(Resource::stream(&it.stream))) {
        return Err(Refusal::new(Code::Forbidden, "the group has a position in a stream that you may not read"));
    }
    let moves =
        group.places.iter().map(|it| KafkaMove { stream: it.stream.clone(), partition: it.partition, offset: None });
    carry_out(caller, &group, None, moves.collect()).await
}

/// The coordinator of the positions checks the members again. This check gives a preview the same answer.
fn check_is_idle(group: &Group) -> Result<(), Refusal> {
    match group.members.len() {
        0 if group.is_complete => Ok(()),
        0 => Err(unknown_positions()),
        count => Err(Refusal::new(Code::Conflict, format!("the group has members: stop all {count} of them first"))),
    }
}

/// The rights for all moves are checked before the first one.
async fn carry_out(
    Caller { broker, gate }: &Caller,
    group: &Group,
    stream_id: Option<StreamId>,
    moves: Vec<KafkaMove>,
) -> Result<(), Refusal> {
    let id = &group.name.id;
    if group.name.is_kafka {
        let request = MoveKafkaGroup { group: id.clone(), moves };
        return gate
            .change(request, |request| broker.kafka().move_group(request))
            .await?
            .map_err(|error| Refusal::of_change(&error));
    }
    GroupId::new(id).map_err(|error| Refusal::bad_parameter(format!("the id of the group: {error}")))?;
    let cursor = |KafkaMove { stream, partition, offset }| {
        let last = |next: Offset| next.previous().map_or(BEFORE_THE_FIRST, |last| last.get().cast_signed());
        SetCursor {
            name: CursorName { cursor: cursor_of_group(id), stream, partition },
            position: offset.map_or(NO_POSITION, last),
            stream: stream_id,
            reset: true,
            member: None,
            connection_id: None,
            owner: None,
            transaction: None,
            copy: None,
        }
    };
    gate.reset_group(broker, id, moves.into_iter().map(cursor).collect())
        .await?
        .map_err(|error| Refusal::of_change(&error))
}
