//! Consumer groups with their lag, and moving a group.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use liftbridge_auth::Action;
use liftbridge_broker::{
    CursorName, Fetch, FetchCursor, FetchGoal, Isolation, KafkaMove, MoveKafkaGroup, SetCursor, StartPosition,
};
use liftbridge_gate::Need;
use liftbridge_types::{Offset, PartitionId, StreamId, cursor_of_group, parse_time};
use serde::Deserialize;
use serde_json::{Value, json};

use super::call::{Call, ROWS_MAX, failed, is_found};
use crate::refusal::Refusal;

/// The position of a group that begins with the first message. -1 would delete the position.
const BEFORE_THE_FIRST: i64 = -2;
/// The most partitions in which a page moves a group at once.
const MOVED_PARTITIONS_MAX: u32 = 1024;

/// One group, over all its partitions.
#[derive(Default)]
struct Summary {
    members: usize,
    messages: u64,
    behind_for: Duration,
}

pub(super) async fn list(call: &Call<'_>) -> Result<Value, Refusal> {
    let question = call.ask(Action::DescribeConsumerGroups)?;
    let (reports, missing) = call.reports(&question).await;
    let is_wanted =
        |id: &str| is_found(id, call.text("find")) && call.caller.may(Need::on(Action::DescribeConsumerGroups, id));
    let with_members = call.broker.groups().describe_groups(&question, is_wanted, usize::MAX);
    let mut groups: BTreeMap<(&str, &str), Summary> = BTreeMap::new();
    for group in &with_members {
        groups.entry((group.id.as_str(), "liftbridge")).or_default().members = group.member_count;
    }
    for group in reports.iter().flat_map(|report| &report.kafka_groups).filter(|group| is_wanted(&group.id)) {
        groups.entry((&group.id, "kafka")).or_default().members = group.member_count;
    }
    for lag in reports.iter().flat_map(|report| &report.lags).filter(|lag| is_wanted(&lag.group)) {
        let summary = groups.entry((&lag.group, lag.protocol())).or_default();
        summary.messages += lag.messages();
        summary.behind_for = summary.behind_for.max(lag.behind_for);
    }
    let rows = call.page(&groups)?.map(|((id, protocol), summary)| {
        let (lag, seconds) = (summary.messages.to_string(), summary.behind_for.as_secs());
        json!({ "id": id, "protocol": protocol, "members": summary.members, "lag": lag, "seconds": seconds })
    });
    Ok(json!({ "count": groups.len(), "rows": Vec::from_iter(rows), "missing": missing }))
}

pub(super) async fn describe(call: &Call<'_>) -> Result<Value, Refusal> {
    let (id, is_kafka) = (call.text("group"), call.text("protocol") == "kafka");
    let question = call.caller.ask(Need::on(Action::DescribeConsumerGroups, id))?;
    let (reports, missing) = call.reports(&question).await;
    let mut lags: Vec<_> =
        reports.iter().flat_map(|it| &it.lags).filter(|lag| lag.group == id && lag.is_kafka == is_kafka).collect();
    lags.sort_by_key(|lag| (&lag.stream, lag.partition));
    let rows = call.page(&lags)?.map(|lag| {
        let [end, messages] = [lag.end.get(), lag.messages()].map(|it| it.to_string());
        json!({
            "stream": lag.stream.as_str(),
            "partition": lag.partition.get(),
            "position": lag.position.map(|it| it.to_string()),
            "end": end,
            "lag": messages,
            "seconds": lag.behind_for.as_secs(),
        })
    });
    let members =
        call.broker.groups().describe_members(&question, id).filter(|_| !is_kafka).map(|(_, members)| members);
    let member_count = match is_kafka {
        true => reports.iter().flat_map(|it| &it.kafka_groups).find(|it| it.id == id).map_or(0, |it| it.member_count),
        false => members.as_ref().map_or(0, Vec::len),
    };
    let members = members.iter().flatten().take(ROWS_MAX).map(|member| {
        let reads =
            member.partitions.iter().flat_map(|(stream, ids)| ids.iter().map(move |id| format!("{stream}/{id}")));
        json!({ "id": member.id.as_str(), "reads": Vec::from_iter(reads.take(ROWS_MAX)) })
    });
    let may_move = call.caller.may(Need::on(Action::JoinConsumerGroup, id));
    Ok(json!({
        "count": lags.len(),
        "rows": Vec::from_iter(rows),
        "members": Vec::from_iter(members),
        "member_count": member_count,
        "may_move": may_move,
        "missing": missing,
    }))
}

/// Moves a group without members, in all partitions of one stream.
#[derive(Deserialize)]
pub(super) struct Move {
    group: String,
    /// `kafka` for a group of Kafka's clients.
    protocol: Option<String>,
    stream: String,
    /// `start`, `end`, an offset or a time.
    to: String,
    preview: bool,
}

pub(super) async fn move_group(call: &Call<'_>, wanted: Move) -> Result<Value, Refusal> {
    let Call { broker, caller, .. } = call;
    let start = match wanted.to.trim() {
        "start" => StartPosition::Earliest,
        "end" => StartPosition::NewOnly,
        other => match other.parse::<u64>().ok().and_then(|offset| offset.try_into().ok()) {
            Some(offset) => StartPosition::Offset(offset),
            None => StartPosition::Timestamp(parse_time(other, SystemTime::now().into()).map_err(failed)?.time),
        },
    };
    let question = caller.ask(Need::on(Action::Subscribe, &wanted.stream))?;
    let stream = broker
        .reading()
        .outline(&question, &wanted.stream)
        .await
        .map_err(|error| Refusal::of_stream(&wanted.stream, &error))?;
    if stream.partition_count > MOVED_PARTITIONS_MAX {
        return Err(failed("the stream has too many partitions for the console: use `liftbridge-admin groups seek`"));
    }
    // Finding a position resumes a partition, and a preview must change nothing.
    if broker
        .admin()
        .describe_stream(&question, &wanted.stream)
        .is_some_and(|it| it.partitions.iter().any(|it| it.paused))
    {
        return Err(failed("the stream is paused: resume it by a search in its messages, and try again"));
    }
    let mut targets = BTreeMap::new();
    for partition in (0..stream.partition_count).filter_map(PartitionId::new) {
        let fetch = Fetch {
            stream: stream.name.clone(),
            stream_id: stream.id,
            partition,
            start,
            goal: FetchGoal::Position,
            isolation: Isolation::ReadCommitted,
        };
        targets.insert(partition, broker.reading().fetch(caller.admit(fetch)?).await.map_err(failed)?.start);
    }
    let before = match wanted.protocol.as_deref() {
        Some("kafka") => move_kafka_group(call, &wanted, &targets).await?,
        _ => move_own_group(call, &wanted, stream.id, &targets).await?,
    };
    let rows = targets.iter().map(|(partition, to)| {
        let from = before.get(partition).map(Offset::to_string);
        json!({ "partition": partition.get(), "from": from, "to": to.to_string() })
    });
    Ok(json!({ "rows": Vec::from_iter(rows) }))
}

/// The next message of a group in each partition of one stream.
type Positions = BTreeMap<PartitionId, Offset>;

/// Returns the positions before the move.
async fn move_own_group(
    Call { broker, caller, .. }: &Call<'_>,
    wanted: &Move,
    stream: StreamId,
    targets: &Positions,
) -> Result<Positions, Refusal> {
    let (mut moves, mut before) = (Vec::new(), Positions::new());
    for (partition, to) in targets {
        let name = CursorName {
            cursor: cursor_of_group(&wanted.group),
            stream: wanted.stream.clone(),
            partition: partition.to_wire(),
        };
        let cursor = caller.admit(FetchCursor { name: name.clone(), reader: None, connection_id: None })?;
        let last = broker.cursors().fetch_cursor(cursor).await.map_err(failed)?.position;
        before.extend((last != -1).then(|| (*partition, Offset::new(last.saturating_add(1).max(0).cast_unsigned()))));
        let position = to.previous().map_or(BEFORE_THE_FIRST, |last| last.get().cast_signed());
        moves.push(SetCursor {
            name,
            position,
            stream: Some(stream),
            reset: true,
            member: None,
            connection_id: None,
            owner: None,
            transaction: None,
            copy: None,
        });
    }
    for set in moves.into_iter().filter(|_| !wanted.preview) {
        broker.cursors().set_cursor(caller.admit(set)?).await.map_err(failed)?;
    }
    Ok(before)
}

/// Returns the positions before the move, as the group's page shows them.
async fn move_kafka_group(call: &Call<'_>, wanted: &Move, targets: &Positions) -> Result<Positions, Refusal> {
    let moves = targets.iter().map(|(partition, to)| KafkaMove {
        stream: wanted.stream.clone(),
        partition: partition.to_wire(),
        offset: Some(*to),
    });
    let request = call.caller.admit(MoveKafkaGroup { group: wanted.group.clone(), moves: moves.collect() })?;
    let (reports, _) = call.reports(&call.caller.ask(Need::on(Action::DescribeConsumerGroups, &wanted.group))?).await;
    if !wanted.preview {
        call.broker.kafka().move_group(request).await.map_err(failed)?;
    }
    let lags = reports.iter().flat_map(|report| &report.lags);
    let own = lags.filter(|lag| lag.is_kafka && lag.group == wanted.group && lag.stream.as_str() == wanted.stream);
    Ok(own.filter_map(|lag| Some((lag.partition, lag.position?))).collect())
}
