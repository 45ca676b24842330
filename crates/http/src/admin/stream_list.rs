//! `GET /v1/streams`.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};

use liftbridge_auth::{Action, Authorized, Resource};
use liftbridge_broker::{Broker, GroupLag, ReportTopic, StreamDescription, StreamSize, named_streams};
use liftbridge_gate::Need;
use liftbridge_types::internal_streams::is_bookkeeping;
use liftbridge_types::{DescribedSetting, StreamSetting};
use serde::Serialize;

use super::queues::QueueSurvey;
use super::stream_description::unusual_state;
use super::survey::{Survey, TotalLag};
use super::{Page, is_found};
use crate::context::Caller;
use crate::parameters::Parameters;
use crate::refusal::Refusal;

#[derive(Serialize)]
pub(super) struct StreamList {
    /// How many streams there are on all pages.
    count: usize,
    streams: Vec<ListedStream>,
    missing: Vec<String>,
}

#[derive(Serialize)]
struct ListedStream {
    name: String,
    partition_count: usize,
    messages: u64,
    bytes: u64,
    #[serde(flatten)]
    figures: Figures,
    retention: Vec<String>,
    states: BTreeSet<&'static str>,
}

/// What the servers report of one stream.
#[derive(Clone, Copy, Default, Serialize)]
struct Figures {
    #[serde(skip)]
    size: StreamSize,
    /// Messages per second.
    rate: f64,
    /// Queues count as groups.
    group_count: usize,
    /// The worst lag of a group. `None` if the stream has no group whose lag is known.
    lag: Option<u64>,
    /// Whether the lag of one of its groups is unknown.
    #[serde(skip)]
    lacks_lag: bool,
}

impl Figures {
    fn add_group(&mut self, lag: Option<u64>) {
        self.group_count += 1;
        self.lacks_lag |= lag.is_none();
        // Any other lag is a lower bound, but 0 would say that all groups are up to date.
        self.lag = self.lag.max(lag).filter(|worst| *worst > 0 || !self.lacks_lag);
    }
}

/// A stream while the list is sorted.
struct Row<'a> {
    stream: &'a StreamDescription,
    figures: Figures,
}

/// The order of the list. Figures come with the greatest first.
#[derive(Clone, Copy)]
enum Order {
    Name,
    Messages,
    Size,
    Rate,
    Lag,
}

impl Order {
    const ALLOWED: &str = "one of `name`, `messages`, `size`, `rate`, `lag`";

    fn parse(text: &str) -> Option<Self> {
        match text {
            "name" => Some(Self::Name),
            "messages" => Some(Self::Messages),
            "size" => Some(Self::Size),
            "rate" => Some(Self::Rate),
            "lag" => Some(Self::Lag),
            _ => None,
        }
    }
}

pub(super) async fn list(caller: &Caller, mut parameters: Parameters) -> Result<StreamList, Refusal> {
    let Caller { broker, gate } = caller;
    let page = Page::of(&mut parameters)?;
    let find = parameters.text("find").unwrap_or_default();
    let order = parameters.value("sort", Order::ALLOWED, Order::parse)?.unwrap_or(Order::Name);
    let wants_internal = parameters.is("internal", "true", "false")?;
    let question = gate.ask(Need::on_cluster(Action::FetchMetadata))?;
    let mut survey = Survey::take(broker, &question, ReportTopic::Streams).await;

    let mut streams = broker.admin().describe_all_streams(&question);
    streams.retain(|stream| {
        let name = stream.name.as_str();
        is_found(name, &find) && (wants_internal || !is_bookkeeping(name)) && gate.sees_figures(Resource::stream(name))
    });
    let partitions = streams.iter().flat_map(|stream| &stream.partitions);
    survey.note_uncounted(partitions.filter(|partition| partition.leader.is_none() && !partition.paused).count());

    let figures = figures_by_stream(&survey, caller);
    let mut rows = Vec::from_iter(
        streams
            .iter()
            .map(|stream| Row { stream, figures: figures.get(stream.name.as_str()).copied().unwrap_or_default() }),
    );
    match order {
        // The broker lists them so.
        Order::Name => {}
        Order::Messages => rows.sort_by_key(|row| Reverse(row.figures.size.messages)),
        Order::Size => rows.sort_by_key(|row| Reverse(row.figures.size.bytes)),
        Order::Rate => rows.sort_by(|one, other| other.figures.rate.total_cmp(&one.figures.rate)),
        Order::Lag => {
            add_queues(caller, &mut rows, &mut survey).await?;
            rows.sort_by_key(|row| Reverse(row.figures.lag));
        }
    }
    let mut rows = page.rows(rows, |row| row);
    if survey.lags(gate).any(|lag| lag.is_beyond_end) {
        survey.note_group_beyond_end();
    }
    // Each queue has to be asked, so the other orders ask only those of the page.
    if !matches!(order, Order::Lag) {
        add_queues(caller, &mut rows, &mut survey).await?;
    }
    let shown = rows.iter().map(|row| listed(broker, &question, row.stream, row.figures)).collect();
    Ok(StreamList { count: streams.len(), streams: shown, missing: survey.missing })
}

/// Counts the queues that read these streams among their groups.
async fn add_queues(caller: &Caller, rows: &mut [Row<'_>], survey: &mut Survey) -> Result<(), Refusal> {
    let mut by_stream = HashMap::new();
    for row in rows {
        by_stream.insert(row.stream.name.as_str(), &mut row.figures);
    }
    let mut queues = caller.gate.list_queues(&caller.broker)?;
    queues.retain(|queue| named_streams(queue).any(|stream| by_stream.contains_key(stream)));
    let described = QueueSurvey::take(caller, &queues).await;
    let mut lacks_lags = false;
    for queue in &queues {
        for stream in named_streams(queue) {
            let Some(figures) = by_stream.get_mut(stream) else { continue };
            let lag = described.figures(queue, stream).lag();
            figures.add_group(lag);
            lacks_lags |= lag.is_none();
        }
    }
    if lacks_lags {
        survey.note_unmeasured_queues();
    }
    Ok(())
}

/// Adds up the reports. Each partition counts once, because only its leader reports it.
fn figures_by_stream<'a>(survey: &'a Survey, caller: &'a Caller) -> HashMap<&'a str, Figures> {
    let mut by_stream: HashMap<&str, Figures> = HashMap::new();
    for reported in survey.each().flat_map(|report| &report.streams) {
        let figures = by_stream.entry(reported.stream.as_str()).or_default();
        figures.size.include(reported);
        figures.rate += reported.messages_per_second;
    }

    let mut lags: HashMap<&str, Vec<&GroupLag>> = HashMap::new();
    for lag in survey.lags(&caller.gate) {
        lags.entry(lag.stream.as_str()).or_default().push(lag);
    }
    for (stream, lags) in lags {
        let figures = by_stream.entry(stream).or_default();
        for total in TotalLag::by_group(lags).values() {
            figures.add_group(total.messages());
        }
    }
    by_stream
}

fn listed(broker: &Broker, question: &Authorized<()>, stream: &StreamDescription, figures: Figures) -> ListedStream {
    let name = stream.name.as_str();
    let settings = broker.admin().stream_settings(question, name).unwrap_or_default();
    let mut states: BTreeSet<_> = stream.partitions.iter().filter_map(unusual_state).collect();
    if broker.kafka().stream(name).is_some_and(|agreed| agreed.overrides.topic_configs.is_mirror()) {
        states.insert("copy");
    }
    ListedStream {
        name: name.to_owned(),
        partition_count: stream.partitions.len(),
        messages: figures.size.messages,
        bytes: figures.size.bytes,
        figures,
        retention: settings.iter().filter_map(retention).collect(),
        states,
    }
}

/// A few words for a setting that removes messages.
fn retention(setting: &DescribedSetting) -> Option<String> {
    match setting.definition.field()? {
        _ if setting.value == "0" => None,
        StreamSetting::RetentionMaxAge | StreamSetting::RetentionMaxBytes => Some(setting.readable()),
        StreamSetting::RetentionMaxMessages => Some(format!("{} messages", setting.value)),
        StreamSetting::CompactEnabled if setting.value == "true" => Some("compacted".to_owned()),
        _ => None,
    }
}
