//! Consumer groups with their lag, and moving a group.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use liftbridge_auth::Action;
use liftbridge_broker::{CursorName, Fetch, FetchCursor, FetchGoal, SetCursor, StartPosition};
use liftbridge_gate::Need;
use liftbridge_types::{PartitionId, cursor_of_group, parse_time};
use serde::Deserialize;
use serde_json::{Value, json};

use super::call::{Call, ROWS_MAX, failed, is_found};
use crate::http::refusal::Refusal;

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
    for lag in reports.iter().flat_map(|report| &report.lags).filter(|lag| is_wanted(&lag.group)) {
        let summary = groups.entry((&lag.group, lag.protocol())).or_default();
        summary.messages += lag.messages();
        summary.behind_for = summary.behind_for.max(lag.behind_for);
    }
    let rows = call.page(&groups)?.map(|((id, protocol), summary)| {
        // Only the coordinator of a Kafka group knows its members.
        let members = (*protocol != "kafka").then_some(summary.members);
        let (lag, seconds) = (summary.messages.to_string(), summary.behind_for.as_secs());
        json!({ "id": id, "protocol": protocol, "members": members, "lag": lag, "seconds": seconds })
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
        let [position, end, messages] = [lag.position.get(), lag.end.get(), lag.messages()].map(|it| it.to_string());
        json!({
            "stream": lag.stream.as_str(),
            "partition": lag.partition.get(),
            "position": position,
            "end": end,
            "lag": messages,
            "seconds": lag.behind_for.as_secs(),
        })
    });
    let members =
        call.broker.groups().describe_members(&question, id).filter(|_| !is_kafka).map(|(_, members)| members);
    let members = members.iter().flatten().take(ROWS_MAX).map(|member| {
        let reads =
            member.partitions.iter().flat_map(|(stream, ids)| ids.iter().map(move |id| format!("{stream}/{id}")));
        json!({ "id": member.id.as_str(), "reads": Vec::from_iter(reads.take(ROWS_MAX)) })
    });
    let may_move = !is_kafka && call.caller.may(Need::on(Action::JoinConsumerGroup, id));
    Ok(json!({
        "count": lags.len(),
        "rows": Vec::from_iter(rows),
        "members": Vec::from_iter(members),
        "may_move": may_move,
        "missing": missing,
    }))
}

/// Moves a group without members, in all partitions of one stream.
#[derive(Deserialize)]
pub(super) struct Move {
    group: String,
    stream: String,
    /// `start`, `end`, an offset or a time.
    to: String,
    preview: bool,
}

pub(super) async fn move_group(Call { broker, caller, .. }: &Call<'_>, wanted: Move) -> Result<Value, Refusal> {
    let start = match wanted.to.trim() {
        "start" => StartPosition::Earliest,
        "end" => StartPosition::NewOnly,
        other => match other.parse::<u64>().ok().and_then(|offset| offset.try_into().ok()) {
            Some(offset) => StartPosition::Offset(offset),
            None => StartPosition::Timestamp(parse_time(other, SystemTime::now().into()).map_err(failed)?.time),
        },
    };
    let question = caller.ask(Need::on(Action::Subscribe, &wanted.stream))?;
    let stream =
        broker.outline(&question, &wanted.stream).await.map_err(|error| Refusal::of_stream(&wanted.stream, &error))?;
    if stream.partition_count > MOVED_PARTITIONS_MAX {
        return Err(failed("the stream has too many partitions for the console: use `liftbridge-admin groups seek`"));
    }
    // Finding a position resumes a partition, and a preview must change nothing.
    if broker.describe_stream(&question, &wanted.stream).is_some_and(|it| it.partitions.iter().any(|it| it.paused)) {
        return Err(failed("the stream is paused: resume it by a search in its messages, and try again"));
    }
    let (mut moves, mut rows) = (Vec::new(), Vec::new());
    for partition in (0..stream.partition_count).filter_map(PartitionId::new) {
        let name = CursorName {
            cursor: cursor_of_group(&wanted.group),
            stream: wanted.stream.clone(),
            partition: partition.to_wire(),
        };
        let cursor = caller.admit(FetchCursor { name: name.clone(), reader: None, connection_id: None })?;
        let from = broker.cursors().fetch_cursor(cursor).await.map_err(failed)?.position;
        let fetch =
            Fetch { stream: stream.name.clone(), stream_id: stream.id, partition, start, goal: FetchGoal::Position };
        let to = broker.fetch(caller.admit(fetch)?).await.map_err(failed)?.start;
        let from = (from != -1).then(|| from.saturating_add(1).max(0).to_string());
        rows.push(json!({ "partition": partition.get(), "from": from, "to": to.to_string() }));
        let position = to.previous().map_or(BEFORE_THE_FIRST, |last| last.get().cast_signed());
        moves.push(SetCursor {
            name,
            position,
            stream: Some(stream.id),
            reset: true,
            member: None,
            connection_id: None,
        });
    }
    for set in moves.into_iter().filter(|_| !wanted.preview) {
        broker.cursors().set_cursor(caller.admit(set)?).await.map_err(failed)?;
    }
    Ok(json!({ "rows": rows }))
}
