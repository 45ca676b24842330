//! The list of streams, one stream, and the explanation of a partition.

use std::collections::{BTreeMap, HashMap};

use liftbridge_auth::{Action, Resource};
use liftbridge_broker::{ExplainError, PartitionDescription, StreamDescription};
use liftbridge_gate::Need;
use liftbridge_types::{BrokerId, StreamSetting};
use serde_json::{Value, json};

use super::call::{Call, failed, is_found};
use crate::refusal::{Code, Refusal, quoted};

/// What the servers report of one stream.
#[derive(Default)]
struct Use<'a> {
    bytes: u64,
    rate: f64,
    /// The lag of each group.
    lags: BTreeMap<(&'a str, bool), u64>,
}

impl Use<'_> {
    fn worst_lag(&self) -> Option<u64> {
        self.lags.values().copied().max()
    }
}

pub(super) async fn list(call: &Call<'_>) -> Result<Value, Refusal> {
    let question = call.ask(Action::FetchMetadata)?;
    let (reports, missing) = call.reports(&question).await;
    let mut uses: HashMap<&str, Use<'_>> = HashMap::new();
    for reported in reports.iter().flat_map(|report| &report.streams) {
        let known = uses.entry(reported.stream.as_str()).or_default();
        (known.bytes, known.rate) = (known.bytes + reported.stored_bytes, known.rate + reported.messages_per_second);
    }
    let lags = reports.iter().flat_map(|report| &report.lags);
    for lag in lags.filter(|lag| call.caller.may(Need::on(Action::DescribeConsumerGroups, &lag.group))) {
        *uses.entry(lag.stream.as_str()).or_default().lags.entry((&lag.group, lag.is_kafka)).or_default() +=
            lag.messages();
    }
    let (all, find, unused) = (call.broker.admin().describe_all_streams(&question), call.text("find"), Use::default());
    // The servers' own streams would fill the top of the list.
    let is_wanted = |name: &str| is_found(name, find) && (!name.starts_with("__") || find.starts_with('_'));
    let wanted =
        all.iter().filter(|it| is_wanted(it.name.as_str()) && call.caller.sees(Resource::stream(it.name.as_str())));
    let mut rows: Vec<_> = wanted.map(|stream| (stream, uses.get(stream.name.as_str()).unwrap_or(&unused))).collect();
    match call.text("sort") {
        "rate" => rows.sort_by(|one, other| other.1.rate.total_cmp(&one.1.rate)),
        "size" => rows.sort_by_key(|(_, known)| std::cmp::Reverse(known.bytes)),
        "lag" => rows.sort_by_key(|(_, known)| std::cmp::Reverse(known.worst_lag())),
        _ => {}
    }
    let row = |(stream, known): &(&StreamDescription, &Use<'_>)| {
        let settings = call.broker.admin().stream_settings(&question, stream.name.as_str()).unwrap_or_default();
        let limits =
            [StreamSetting::RetentionMaxAge, StreamSetting::RetentionMaxBytes, StreamSetting::RetentionMaxMessages];
        let retention =
            settings.iter().filter(|it| limits.contains(&it.setting) && it.value != "0").map(|it| &it.value);
        let mut states: Vec<&str> = stream.partitions.iter().filter_map(state).collect();
        states.sort_unstable();
        states.dedup();
        json!({
            "name": stream.name.as_str(),
            "partitions": stream.partitions.len(),
            "rate": known.rate,
            "bytes": known.bytes,
            "retention": Vec::from_iter(retention),
            "groups": known.lags.len(),
            "lag": known.worst_lag().map(|it| it.to_string()),
            "states": states,
        })
    };
    Ok(json!({ "count": rows.len(), "rows": Vec::from_iter(call.page(&rows)?.map(row)), "missing": missing }))
}

fn state(partition: &PartitionDescription) -> Option<&'static str> {
    match () {
        () if partition.leader.is_none() => Some("no leader"),
        () if partition.isr.len() < partition.replicas.len() => Some("lacks replicas"),
        () if partition.paused => Some("paused"),
        () => partition.readonly.then_some("read-only"),
    }
}

pub(super) fn describe(call: &Call<'_>) -> Result<Value, Refusal> {
    let name = call.text("stream");
    let question = call.ask(Action::FetchMetadata)?;
    let stream =
        call.broker.admin().describe_stream(&question, name).filter(|_| call.caller.sees(Resource::stream(name)));
    let stream = stream.ok_or_else(|| Refusal::new(Code::NotFound, format!("there is no stream {}", quoted(name))))?;
    let may = |action: &Action| call.caller.may(Need::on(*action, name));
    let settings = call
        .broker
        .admin()
        .stream_settings(&question, name)
        .filter(|_| may(&Action::FetchMetadata))
        .unwrap_or_default();
    let ids = |ids: &[BrokerId]| Vec::from_iter(ids.iter().map(BrokerId::to_string));
    let partition = |it: &PartitionDescription| {
        let leader = it.leader.as_ref().map(BrokerId::as_str);
        json!({
            "id": it.id.get(),
            "leader": leader,
            "replicas": ids(&it.replicas),
            "in_sync": ids(&it.isr),
            "state": state(it),
        })
    };
    Ok(json!({
        "subject": stream.subject.as_str(),
        "count": stream.partitions.len(),
        "rows": Vec::from_iter(call.page(&stream.partitions)?.map(partition)),
        "paused": stream.partitions.iter().any(|it| it.paused),
        "readonly": stream.partitions.iter().any(|it| it.readonly),
        "settings": Vec::from_iter(settings.iter().map(|it| json!({
            "name": it.setting.name(),
            "value": it.value,
            "own": it.is_own,
        }))),
        "may": Vec::from_iter(Action::ALL.iter().filter(|action| may(action)).map(|action| action.name())),
    }))
}

/// Why a partition commits or does not. Only its leader knows all of it.
pub(super) async fn explain(call: &Call<'_>) -> Result<Value, Refusal> {
    let (name, partition) = (call.text("stream"), call.number("partition")?.unwrap_or_default().cast_signed());
    let (question, admin) = (call.caller.ask(Need::on(Action::ExplainPartition, name))?, call.broker.admin());
    let explained = match admin.explain_partition(&question, name, partition, false).await {
        Err(ExplainError::NotFound) => Err(ExplainError::NotFound),
        Err(_) => admin.explain_partition(&question, name, partition, true).await,
        explained => explained,
    };
    let explained = explained.map_err(failed)?;
    let mut lines = vec![format!("A commit needs {} in-sync replicas.", explained.in_sync_min)];
    lines.extend(explained.obstacles.iter().map(|obstacle| format!("It waits: {obstacle}.")));
    lines.extend(explained.log.map(|log| {
        format!(
            "The log has the offsets from {} to {}, and is committed up to {}.",
            log.log_start, log.log_end, log.high_watermark
        )
    }));
    for replica in &explained.replicas {
        let end = replica.durable_end.map(|end| format!(" Its disk has the log up to {end}.")).unwrap_or_default();
        lines.push(format!("Server {} is {} sync.{end}", replica.id, if replica.is_in_sync { "in" } else { "out of" }));
    }
    if let Some(leader) = explained.leader.filter(|leader| leader != call.broker.id()) {
        lines.push(format!("Its leader {leader} knows more: liftbridge-admin partitions explain {name} {partition}"));
    }
    Ok(json!({ "lines": lines }))
}
