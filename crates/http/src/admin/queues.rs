//! `GET /v1/queues` and `GET /v1/queues/{queue}`, and the lag of queues in the answers about streams.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use liftbridge_broker::{DescribedQueue, Queue, QueuePartition, named_streams};
use serde::Serialize;
use tokio::time::sleep;

use super::{Page, is_found};
use crate::context::Caller;
use crate::parameters::Parameters;
use crate::refusal::Refusal;

/// How many queues of a list are described at once, and how long all of them may take.
const DESCRIBED_AT_ONCE: usize = 16;
const SURVEY_TIME_MAX: Duration = Duration::from_secs(3);
/// The most workers and troubles in the description of a queue.
const WORKERS_MAX: usize = 1000;
const TROUBLES_MAX: usize = 100;

#[derive(Serialize)]
pub(super) struct QueueList {
    /// How many queues there are on all pages.
    count: usize,
    queues: Vec<Summary>,
}

/// A queue in all its partitions.
#[derive(Serialize)]
struct Summary {
    name: String,
    streams: Vec<String>,
    paused: bool,
    /// Whether it takes reports, and no workers.
    reports: bool,
    member_count: Option<usize>,
    #[serde(flatten)]
    figures: Figures,
    troubles: Vec<String>,
}

/// The figures of some partitions. `None` = unknown.
#[derive(Clone, Copy, Default, Serialize)]
pub(super) struct Figures {
    backlog: Option<u64>,
    pub(super) backlog_seconds: Option<u64>,
    delayed: Option<u64>,
    blocked: Option<u64>,
    open: Option<u64>,
    open_seconds: Option<u64>,
    given: Option<u64>,
    waiting: Option<u64>,
    leaving: Option<u64>,
    acked: Option<u64>,
    dead: Option<u64>,
    dropped: Option<u64>,
    missed: Option<u64>,
}

#[derive(Serialize)]
pub(super) struct QueueDetails {
    #[serde(flatten)]
    summary: Summary,
    owner: Option<String>,
    settings: BTreeMap<&'static str, String>,
    members: Vec<String>,
    partition_count: usize,
    partitions: Vec<PartitionRow>,
    /// Whether the client has the rights of a worker, which each change needs.
    may_change: bool,
}

#[derive(Serialize)]
struct PartitionRow {
    stream: String,
    partition: u32,
    oldest: u64,
    #[serde(flatten)]
    figures: Figures,
}

/// The descriptions of several queues by their ids, or why one has none. Those that have taken too long are absent.
pub(super) struct QueueSurvey(HashMap<u64, Result<DescribedQueue, String>>);

impl QueueSurvey {
    pub(super) async fn take(Caller { broker, gate }: &Caller, queues: &[Arc<Queue>]) -> Self {
        let answers = stream::iter(0..queues.len()).map(|index| async move {
            let queue = &queues[index];
            let described = gate.describe_queue(broker, queue.name.as_str()).await;
            (queue.id, described.map_err(|refusal| refusal.to_string()))
        });
        Self(answers.buffer_unordered(DESCRIBED_AT_ONCE).take_until(sleep(SURVEY_TIME_MAX)).collect().await)
    }

    /// The figures of a queue in one of its streams.
    pub(super) fn figures(&self, queue: &Queue, stream: &str) -> Figures {
        let Some(Ok(described)) = self.0.get(&queue.id) else { return Figures::default() };
        Figures::of(described.partitions.iter().filter(|partition| partition.stream.as_str() == stream))
    }

    fn summary(&self, queue: &Queue) -> Summary {
        let trouble = match self.0.get(&queue.id) {
            Some(Ok(described)) => return Summary::of(described),
            Some(Err(refusal)) => refusal.clone(),
            None => "its figures have not come in time".to_owned(),
        };
        Summary { troubles: vec![trouble], ..Summary::without_figures(queue) }
    }
}

impl Figures {
    fn of<'a>(partitions: impl IntoIterator<Item = &'a QueuePartition>) -> Self {
        let partitions = Vec::from_iter(partitions);
        let each = || partitions.iter().copied();
        let sum = |count: fn(&QueuePartition) -> u64| Some(each().map(count).fold(0, u64::saturating_add));
        // Delivering writes nothing, so the stored state lacks the messages that workers have.
        let is_current = each().all(|partition| partition.is_current);
        Self {
            backlog: each().try_fold(0, |total: u64, it| Some(total.saturating_add(it.backlog?))),
            backlog_seconds: each().try_fold(0, |oldest: u64, it| Some(oldest.max(it.backlog_age?.as_secs()))),
            delayed: sum(|it| it.progress.delayed),
            blocked: sum(|it| it.progress.blocked),
            open: sum(|it| it.progress.pending_count()).filter(|_| is_current),
            open_seconds: is_current.then(|| each().map(|it| it.pending_for.as_secs()).max().unwrap_or(0)),
            given: sum(|it| it.progress.in_flight).filter(|_| is_current),
            waiting: sum(|it| it.progress.waiting),
            leaving: sum(|it| it.progress.dead_lettering),
            acked: sum(|it| it.progress.head.totals.acked),
            dead: sum(|it| it.progress.head.totals.dead.iter().sum()),
            dropped: sum(|it| it.progress.head.totals.dropped),
            missed: sum(|it| it.progress.head.totals.missed),
        }
    }

    /// The lag of a queue is the messages that are due and not done.
    pub(super) fn lag(&self) -> Option<u64> {
        Some(self.backlog?.saturating_add(self.open?))
    }
}

impl Summary {
    fn without_figures(queue: &Queue) -> Self {
        Self {
            name: queue.name.to_string(),
            streams: named_streams(queue).map(str::to_owned).collect(),
            paused: queue.settings().is_paused,
            reports: queue.settings().reports,
            member_count: None,
            figures: Figures::default(),
            troubles: Vec::new(),
        }
    }

    fn of(described: &DescribedQueue) -> Self {
        let of_partitions = BTreeSet::from_iter(described.partitions.iter().filter_map(|partition| {
            let trouble = partition.progress.trouble.as_ref()?;
            Some(format!("{}/{}: {trouble}", partition.stream, number_of(partition)))
        }));
        Self {
            member_count: (!described.lacks_workers).then_some(described.workers.len()),
            figures: Figures::of(&described.partitions),
            troubles: described.troubles.iter().cloned().chain(of_partitions).take(TROUBLES_MAX).collect(),
            ..Self::without_figures(&described.queue)
        }
    }
}

fn number_of(partition: &QueuePartition) -> u32 {
    partition.progress.head.id.stream_partition.partition.get()
}

pub(super) async fn list(caller: &Caller, mut parameters: Parameters) -> Result<QueueList, Refusal> {
    let page = Page::of(&mut parameters)?;
    let find = parameters.text("find").unwrap_or_default();
    let mut queues = caller.gate.list_queues(&caller.broker)?;
    queues.retain(|queue| is_found(queue.name.as_str(), &find));
    let shown = page.rows(&queues, Arc::clone);
    let survey = QueueSurvey::take(caller, &shown).await;
    Ok(QueueList { count: queues.len(), queues: shown.iter().map(|queue| survey.summary(queue)).collect() })
}

pub(super) async fn describe(caller: &Caller, name: &str, mut parameters: Parameters) -> Result<QueueDetails, Refusal> {
    let page = Page::of(&mut parameters)?;
    let described = caller.gate.describe_queue(&caller.broker, name).await?;
    let partitions = page.rows(&described.partitions, |partition| PartitionRow {
        stream: partition.stream.to_string(),
        partition: number_of(partition),
        oldest: partition.progress.oldest.get(),
        figures: Figures::of([partition]),
    });
    Ok(QueueDetails {
        summary: Summary::of(&described),
        owner: described.queue.owner().map(|owner| owner.name().to_owned()),
        settings: settings_of(&described.queue),
        members: described.workers.iter().take(WORKERS_MAX).cloned().collect(),
        partition_count: described.partitions.len(),
        partitions,
        may_change: caller.gate.may_use_queue(&described.queue),
    })
}

/// All settings of a queue, by name.
pub(super) fn settings_of(queue: &Queue) -> BTreeMap<&'static str, String> {
    let mut settings = BTreeMap::from_iter(queue.settings().texts());
    // The texts leave these defaults out, because older releases do not know the names.
    for (name, default) in [("origin", "any"), ("order", "none"), ("paused", "false")] {
        settings.entry(name).or_insert_with(|| default.to_owned());
    }
    settings
}
