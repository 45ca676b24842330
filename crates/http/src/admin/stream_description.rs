//! `GET /v1/streams/{stream}`.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use liftbridge_auth::{Action, Kind, Resource};
use liftbridge_broker::{PartitionDescription, PartitionUse, RATE_INTERVAL, ReportTopic, named_streams};
use liftbridge_gate::Need;
use liftbridge_ingest_formats::time_text;
use liftbridge_types::BrokerId;
use serde::Serialize;

use super::queues::QueueSurvey;
use super::settings::SettingRow;
use super::survey::{LagTime, Survey, TotalLag, summed};
use super::{Page, allowed};
use crate::context::Caller;
use crate::parameters::Parameters;
use crate::refusal::Refusal;

/// The most groups in the description of a stream, those with the most lag first.
const GROUPS_MAX: usize = 1000;
/// The most queues there. Each is asked for its backlog.
const QUEUES_MAX: usize = 16;

#[derive(Serialize)]
pub(super) struct DescribedStream {
    name: String,
    subject: String,
    created: String,
    replicas: u32,
    messages: u64,
    /// The offsets that wait for the end of a transaction.
    held_back: u64,
    bytes: u64,
    /// Messages per second, the newest interval first.
    rates: Vec<f64>,
    /// The length of an interval.
    rate_seconds: u64,
    paused: bool,
    readonly: bool,
    /// Whether only the servers or the bridge write to it.
    copy: bool,
    partition_count: usize,
    partitions: Vec<PartitionRow>,
    groups: Vec<ReaderRow>,
    settings: Vec<SettingRow>,
    allowed: Vec<&'static str>,
    missing: Vec<String>,
}

/// Its figures are `None` if its leader has not reported them.
#[derive(Serialize)]
struct PartitionRow {
    partition: u32,
    leader: Option<String>,
    replicas: Vec<String>,
    in_sync: Vec<String>,
    state: &'static str,
    start: Option<u64>,
    end: Option<u64>,
    messages: Option<u64>,
    bytes: Option<u64>,
}

/// A group or a queue that reads the stream.
#[derive(Serialize)]
struct ReaderRow {
    id: String,
    protocol: &'static str,
    /// `None` if it is not known.
    lag: Option<u64>,
    #[serde(flatten)]
    lag_time: LagTime,
}

pub(super) async fn describe(
    caller: &Caller,
    name: &str,
    mut parameters: Parameters,
) -> Result<DescribedStream, Refusal> {
    let Caller { broker, gate } = caller;
    let page = Page::of(&mut parameters)?;
    let question = gate.ask(Need::on_cluster(Action::FetchMetadata))?;
    // A hidden stream gets the answer of a missing one, so that its name stays secret.
    if !gate.sees_figures(Resource::stream(name)) {
        return Err(Refusal::no_stream(name));
    }
    let agreed = broker.kafka().awaited_stream(name).await.ok_or_else(|| Refusal::no_stream(name))?;
    let stream = broker.admin().describe_stream(&question, name).ok_or_else(|| Refusal::no_stream(name))?;
    let (mut survey, queues) =
        tokio::join!(Survey::take(broker, &question, ReportTopic::Stream(agreed.id)), queues(caller, name));

    let details = || survey.each().filter_map(|report| report.stream.as_ref());
    let rates = summed(details().map(|of_server| of_server.rates.iter().copied()));
    let reported = details().flat_map(|of_server| &of_server.partitions);
    let uses = BTreeMap::from_iter(reported.map(|used| (used.partition, used.clone())));
    survey.note_uncounted(stream.partitions.len().saturating_sub(uses.len()));
    let groups = groups(&survey, caller, name);
    if groups.iter().any(|group| group.lag.is_none()) {
        survey.note_group_beyond_end();
    }
    if queues.iter().any(|queue| queue.lag.is_none()) {
        survey.note_unmeasured_queues();
    }

    let settings = if gate.may(Need::on(Action::FetchMetadata, name)) {
        broker.admin().stream_settings(&question, name).unwrap_or_default()
    } else {
        Vec::new()
    };
    Ok(DescribedStream {
        name: name.to_owned(),
        subject: stream.subject.as_str().to_owned(),
        created: time_text(stream.created_at),
        replicas: agreed.replica_count,
        messages: uses.values().map(|used| used.messages).fold(0, u64::saturating_add),
        held_back: uses.values().map(|used| used.held_back).fold(0, u64::saturating_add),
        bytes: uses.values().map(|used| used.stored_bytes).sum(),
        rates,
        rate_seconds: RATE_INTERVAL.as_secs(),
        paused: stream.partitions.iter().any(|partition| partition.paused),
        readonly: stream.partitions.iter().any(|partition| partition.readonly),
        copy: agreed.overrides.topic_configs.is_mirror(),
        partition_count: stream.partitions.len(),
        partitions: page.rows(&stream.partitions, |partition| partition_row(partition, uses.get(&partition.id))),
        groups: groups.into_iter().chain(queues).collect(),
        settings: settings.into_iter().map(SettingRow::from).collect(),
        allowed: allowed(caller, Kind::Stream, name),
        missing: survey.missing,
    })
}

/// The most urgent thing that is unusual about a partition.
pub(super) fn unusual_state(partition: &PartitionDescription) -> Option<&'static str> {
    if partition.leader.is_none() {
        Some("no leader")
    } else if partition.isr.len() < partition.replicas.len() {
        Some("lacks replicas")
    } else if partition.paused {
        Some("paused")
    } else if partition.readonly {
        Some("read-only")
    } else {
        None
    }
}

fn partition_row(partition: &PartitionDescription, used: Option<&PartitionUse>) -> PartitionRow {
    PartitionRow {
        partition: partition.id.get(),
        leader: partition.leader.as_ref().map(BrokerId::to_string),
        replicas: partition.replicas.iter().map(BrokerId::to_string).collect(),
        in_sync: partition.isr.iter().map(BrokerId::to_string).collect(),
        state: unusual_state(partition).unwrap_or("ok"),
        start: used.map(|used| used.offsets.start.get()),
        end: used.map(|used| used.offsets.end.get()),
        messages: used.map(|used| used.messages),
        bytes: used.map(|used| used.stored_bytes),
    }
}

fn groups(survey: &Survey, caller: &Caller, stream: &str) -> Vec<ReaderRow> {
    let totals = TotalLag::by_group(survey.lags(&caller.gate).filter(|lag| lag.stream.as_str() == stream));
    let mut rows = Vec::from_iter(totals.into_iter().map(|(group, lag)| ReaderRow {
        id: group.id.to_owned(),
        protocol: group.protocol,
        lag: lag.messages(),
        lag_time: lag.time,
    }));
    // A group that is beyond the end needs attention first.
    rows.sort_by_key(|row| Reverse(row.lag.unwrap_or(u64::MAX)));
    rows.truncate(GROUPS_MAX);
    rows
}

async fn queues(caller: &Caller, stream: &str) -> Vec<ReaderRow> {
    let mut queues = caller.gate.list_queues(&caller.broker).unwrap_or_default();
    queues.retain(|queue| named_streams(queue).any(|name| name == stream));
    queues.truncate(QUEUES_MAX);
    let survey = QueueSurvey::take(caller, &queues).await;
    let rows = queues.iter().map(|queue| {
        let figures = survey.figures(queue, stream);
        ReaderRow {
            id: queue.name.to_string(),
            protocol: "queue",
            lag: figures.lag(),
            lag_time: LagTime::of_backlog(figures.backlog_seconds),
        }
    });
    rows.collect()
}
