//! `GET /v1/streams` and `GET /v1/streams/{stream}`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};

use futures_util::future::join_all;
use liftbridge_auth::{Action, Kind, Resource};
use liftbridge_broker::{
    GroupLag, PartitionDescription, PartitionUse, RATE_INTERVAL, ReportTopic, StreamDescription, named_streams,
};
use liftbridge_gate::Need;
use liftbridge_ingest_formats::time_text;
use liftbridge_types::{BrokerId, DescribedSetting, StreamSetting};
use serde_json::{Value, json};

use super::survey::{Survey, TotalLag, summed};
use super::{Page, allowed, is_found, settings};
use crate::context::Caller;
use crate::parameters::Parameters;
use crate::refusal::Refusal;

/// The most groups in the description of a stream, those with the most lag first.
const GROUPS_MAX: usize = 1000;
/// The most queues there. Each is asked for its backlog.
const QUEUES_MAX: usize = 16;
const ORDERS: [&str; 5] = ["name", "messages", "size", "rate", "lag"];

/// What the servers report of one stream.
#[derive(Default)]
struct Use<'a> {
    messages: u64,
    bytes: u64,
    rate: f64,
    lags: Vec<&'a GroupLag>,
}

/// A stream in the list.
struct Row<'a> {
    stream: &'a StreamDescription,
    used: Use<'a>,
    group_count: usize,
    worst_lag: Option<u64>,
}

pub(super) async fn list(Caller { broker, gate }: &Caller, mut parameters: Parameters) -> Result<Value, Refusal> {
    let (page, find) = (Page::of(&mut parameters)?, parameters.text("find").unwrap_or_default());
    let allowed_orders = format!("one of `{}`", ORDERS.join("`, `"));
    let order = parameters.value("sort", &allowed_orders, |text| ORDERS.into_iter().find(|it| *it == text))?;
    let wants_internal = parameters.is("internal", "true", "false")?;
    let question = gate.ask(Need::on_cluster(Action::FetchMetadata))?;
    let survey = Survey::take(broker, &question, ReportTopic::Streams).await;
    let mut uses: HashMap<&str, Use<'_>> = HashMap::new();
    for reported in survey.each().flat_map(|report| &report.streams) {
        let used = uses.entry(reported.stream.as_str()).or_default();
        used.messages = used.messages.saturating_add(reported.messages.unwrap_or_default());
        (used.bytes, used.rate) = (used.bytes + reported.stored_bytes, used.rate + reported.messages_per_second);
    }
    survey.lags(gate).for_each(|lag| uses.entry(lag.stream.as_str()).or_default().lags.push(lag));
    let is_wanted = |name: &str| {
        is_found(name, &find) && (wants_internal || !name.starts_with("__")) && gate.sees(Resource::stream(name))
    };
    let all = broker.admin().describe_all_streams(&question);
    let mut rows = Vec::from_iter(all.iter().filter(|it| is_wanted(it.name.as_str())).map(|stream| {
        let used = uses.remove(stream.name.as_str()).unwrap_or_default();
        let groups = TotalLag::by_group(used.lags.iter().copied());
        Row { stream, group_count: groups.len(), worst_lag: groups.values().map(|it| it.messages).max(), used }
    }));
    match order {
        Some("messages") => rows.sort_by_key(|row| Reverse(row.used.messages)),
        Some("size") => rows.sort_by_key(|row| Reverse(row.used.bytes)),
        Some("rate") => rows.sort_by(|one, other| other.used.rate.total_cmp(&one.used.rate)),
        Some("lag") => rows.sort_by_key(|row| Reverse(row.worst_lag)),
        _ => {}
    }
    let streams = page.rows(&rows, |Row { stream, used, group_count, worst_lag }| {
        let settings = broker.admin().stream_settings(&question, stream.name.as_str()).unwrap_or_default();
        let is_copy =
            broker.kafka().stream(stream.name.as_str()).is_some_and(|it| it.overrides.topic_configs.is_mirror());
        json!({
            "name": stream.name.as_str(),
            "partition_count": stream.partitions.len(),
            "messages": used.messages,
            "bytes": used.bytes,
            "rate": used.rate,
            "retention": Vec::from_iter(settings.iter().filter_map(retention)),
            "group_count": group_count,
            "lag": worst_lag,
            "states": BTreeSet::from_iter(stream.partitions.iter().filter_map(state).chain(is_copy.then_some("copy"))),
        })
    });
    let unled =
        rows.iter().flat_map(|row| &row.stream.partitions).filter(|it| it.leader.is_none() && !it.paused).count();
    let missing = Vec::from_iter(survey.missing.iter().cloned().chain(uncounted(unled)));
    Ok(json!({ "count": rows.len(), "streams": streams, "missing": missing }))
}

fn uncounted(partitions: usize) -> Option<String> {
    (partitions > 0).then(|| format!("Partitions that are not counted, for lack of a leader: {partitions}."))
}

fn retention(applied: &DescribedSetting) -> Option<String> {
    match applied.definition.field()? {
        _ if applied.value == "0" => None,
        StreamSetting::RetentionMaxAge | StreamSetting::RetentionMaxBytes => Some(applied.readable()),
        StreamSetting::RetentionMaxMessages => Some(format!("{} messages", applied.value)),
        StreamSetting::CompactEnabled if applied.value == "true" => Some("compacted".to_owned()),
        _ => None,
    }
}

fn state(partition: &PartitionDescription) -> Option<&'static str> {
    match () {
        () if partition.leader.is_none() => Some("no leader"),
        () if partition.isr.len() < partition.replicas.len() => Some("lacks replicas"),
        () if partition.paused => Some("paused"),
        () => partition.readonly.then_some("read-only"),
    }
}

pub(super) async fn describe(caller: &Caller, name: &str, mut parameters: Parameters) -> Result<Value, Refusal> {
    let (Caller { broker, gate }, page) = (caller, Page::of(&mut parameters)?);
    let question = gate.ask(Need::on_cluster(Action::FetchMetadata))?;
    let agreed = if gate.sees(Resource::stream(name)) { broker.kafka().awaited_stream(name).await } else { None };
    let found = agreed.zip(broker.admin().describe_stream(&question, name));
    let (agreed, stream) = found.ok_or_else(|| Refusal::no_stream(name))?;
    let (mut survey, queues) =
        tokio::join!(Survey::take(broker, &question, ReportTopic::Stream(agreed.id)), queues(caller, name));
    let details = || survey.each().filter_map(|report| report.stream.as_ref());
    let uses = BTreeMap::from_iter(details().flat_map(|it| &it.partitions).map(|it| (it.partition, it)));
    let rates = summed(details().map(|it| it.rates.iter().copied()));
    let mut groups = Vec::from_iter(TotalLag::by_group(survey.lags(gate).filter(|lag| lag.stream == stream.name)));
    groups.sort_by_key(|(_, lag)| Reverse(lag.messages));
    let groups = groups.into_iter().take(GROUPS_MAX).map(|((id, protocol), lag)| {
        json!({ "id": id, "protocol": protocol, "lag": lag.messages, "lag_seconds": lag.behind_for.as_secs() })
    });
    let applied =
        broker.admin().stream_settings(&question, name).filter(|_| gate.may(Need::on(Action::FetchMetadata, name)));
    let mut description = json!({
        "name": name,
        "subject": stream.subject.as_str(),
        "created": time_text(stream.created_at),
        "replicas": agreed.replica_count,
        "messages": uses.values().map(|it| it.messages).fold(0, u64::saturating_add),
        "held_back": uses.values().map(|it| it.held_back).fold(0, u64::saturating_add),
        "bytes": uses.values().map(|it| it.stored_bytes).sum::<u64>(),
        "rates": rates,
        "rate_seconds": RATE_INTERVAL.as_secs(),
        "paused": stream.partitions.iter().any(|it| it.paused),
        "readonly": stream.partitions.iter().any(|it| it.readonly),
        "copy": agreed.overrides.topic_configs.is_mirror(),
        "partition_count": stream.partitions.len(),
        "partitions": page.rows(&stream.partitions, |it| partition(it, uses.get(&it.id).copied())),
        "groups": Vec::from_iter(groups.chain(queues)),
        "settings": Vec::from_iter(applied.into_iter().flatten().map(settings::SettingRow::from)),
        "allowed": allowed(caller, Kind::Stream, name),
    });
    survey.missing.extend(uncounted(stream.partitions.len().saturating_sub(uses.len())));
    description["missing"] = survey.missing.into();
    Ok(description)
}

fn partition(partition: &PartitionDescription, used: Option<&PartitionUse>) -> Value {
    let ids = |ids: &[BrokerId]| Vec::from_iter(ids.iter().map(BrokerId::to_string));
    json!({
        "partition": partition.id.get(),
        "leader": partition.leader.as_ref().map(BrokerId::as_str),
        "replicas": ids(&partition.replicas),
        "in_sync": ids(&partition.isr),
        "state": state(partition).unwrap_or("ok"),
        "start": used.map(|it| it.offsets.start.get()),
        "end": used.map(|it| it.offsets.end.get()),
        "messages": used.map(|it| it.messages),
        "bytes": used.map(|it| it.stored_bytes),
    })
}

/// The queues that read the stream, in the form of groups. Their lag is the messages that are not done.
async fn queues(Caller { broker, gate }: &Caller, stream: &str) -> Vec<Value> {
    let mut queues = gate.list_queues(broker).unwrap_or_default();
    queues.retain(|queue| named_streams(queue).any(|name| name == stream));
    let describe = async |name: &str| {
        let described = gate.describe_queue(broker, name).await.ok();
        let own = || described.iter().flat_map(|it| &it.partitions).filter(|it| it.stream.as_str() == stream);
        let lag: Option<u64> = own().map(|it| Some(it.backlog?.saturating_add(it.progress.pending_count()))).sum();
        let seconds = own().map(|it| it.pending_for.as_secs()).max().unwrap_or_default();
        json!({ "id": name, "protocol": "queue", "lag": described.as_ref().and(lag), "lag_seconds": seconds })
    };
    join_all(Vec::from_iter(queues.iter().take(QUEUES_MAX).map(|queue| describe(queue.name.as_str())))).await
}
