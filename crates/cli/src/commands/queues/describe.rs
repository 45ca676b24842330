//! `queues list` and `queues describe`.

use std::collections::BTreeMap;
use std::time::Duration;

use liftbridge_client::{QueueDefinition, QueueInfo, QueuePartitionInfo};
use liftbridge_types::readable_duration;
use serde::Serialize;

use crate::failure::Failure;
use crate::output::{Output, printable, table};

/// The most workers that the text names.
const NAMED_WORKERS_MAX: usize = 10;
const COLUMNS: [&str; 15] = [
    "STREAM",
    "PARTITION",
    "BACKLOG",
    "IN-FLIGHT",
    "RETRYING",
    "DEAD-LETTERING",
    "OLDEST",
    "PENDING-FOR",
    "ACKED",
    "DEAD",
    "DROPPED",
    "MISSED",
    "DELAYED",
    "BLOCKED",
    "BACKLOG-AGE",
];

#[derive(Debug, Serialize)]
pub(super) struct DefinitionView {
    queue: String,
    streams: Vec<String>,
    settings: BTreeMap<&'static str, String>,
    owner: Option<String>,
}

#[derive(Debug, Serialize)]
struct QueueView {
    #[serde(flatten)]
    definition: DefinitionView,
    members: Vec<String>,
    lacks_members: bool,
    partitions: Vec<PartitionView>,
    troubles: Vec<String>,
    /// Only after a seek.
    #[serde(skip_serializing_if = "Option::is_none")]
    skipped_jobs: Option<u64>,
}

#[derive(Debug, Serialize)]
struct PartitionView {
    stream: String,
    partition: u32,
    backlog: Option<u64>,
    /// For how long the oldest message of the backlog has been due.
    backlog_age_seconds: Option<u64>,
    /// The messages that are not due yet.
    delayed: u64,
    /// The part of the backlog that waits for an earlier message with the same key.
    blocked: u64,
    /// The messages in flight.
    given: u64,
    waiting: u64,
    /// The messages that are being dead-lettered.
    leaving: u64,
    /// The first offset that is not done.
    oldest: u64,
    open_for_seconds: u64,
    acked: u64,
    dead: u64,
    dropped: u64,
    missed: u64,
    trouble: Option<String>,
}

fn line(topic: &str, text: &str) -> String {
    format!("{topic:<18}{}\n", printable(text))
}

impl DefinitionView {
    pub(super) fn of(QueueDefinition { name, streams, settings, owner, .. }: &QueueDefinition) -> Self {
        Self {
            queue: name.clone(),
            streams: streams.clone(),
            settings: settings.texts().into_iter().collect(),
            owner: owner.clone(),
        }
    }

    pub(super) fn text(&self) -> String {
        let settings = self.settings.iter().map(|(name, text)| match (*name, text.as_str()) {
            ("reports", "true") => line(name, &format!("to `{0}.failed`; retries are in `{0}.retry`", self.queue)),
            ("reports", _) => String::new(),
            _ => line(name, text),
        });
        let owner = self.owner.as_deref().map(|owner| line("owner", owner));
        std::iter::once(line("streams", &self.streams.join(", "))).chain(owner).chain(settings).collect()
    }
}

pub(super) fn list(queues: &[QueueDefinition], output: &mut Output) -> Result<(), Failure> {
    let views = Vec::from_iter(queues.iter().map(DefinitionView::of));
    let row = |DefinitionView { queue, streams, settings, .. }: &DefinitionView| {
        let streams = if streams.is_empty() { "-".to_owned() } else { streams.join(",") };
        let shown =
            ["lock", "tries", "retry", "dead-letter"].map(|name| settings.get(name).cloned().unwrap_or_default());
        [queue.clone(), streams].into_iter().chain(shown).collect()
    };
    output
        .result(&views, || table(&["QUEUE", "STREAMS", "LOCK", "TRIES", "RETRY", "DEAD-LETTER"], views.iter().map(row)))
}

pub(super) fn describe(info: QueueInfo, output: &mut Output) -> Result<(), Failure> {
    let QueueInfo { definition, members, lacks_members, partitions, troubles, skipped_jobs, .. } = info;
    let partitions = partitions.into_iter().map(PartitionView::of).collect();
    let view = QueueView {
        definition: DefinitionView::of(&definition),
        members,
        lacks_members,
        partitions,
        troubles,
        skipped_jobs,
    };
    output.result(&view, || view.text())
}

impl QueueView {
    fn text(&self) -> String {
        let at_least = if self.lacks_members { "at least " } else { "" };
        let members = match self.members.len() {
            0 if self.lacks_members => "unknown".to_owned(),
            0 => "none".to_owned(),
            count if count > NAMED_WORKERS_MAX => {
                format!("{at_least}{count}: {}, ...", self.members[..NAMED_WORKERS_MAX].join(", "))
            }
            count => format!("{at_least}{count}: {}", self.members.join(", ")),
        };
        let of_partitions = self.partitions.iter().filter_map(|view| {
            view.trouble.as_ref().map(|trouble| format!("partition {} of `{}`: {trouble}", view.partition, view.stream))
        });
        let troubles = self.troubles.iter().cloned().chain(of_partitions).map(|trouble| line("trouble", &trouble));
        let skipped = self.skipped_jobs.map(|count| line("skipped jobs", &count.to_string())).unwrap_or_default();
        let head = [line("queue", &self.definition.queue), self.definition.text(), line("workers", &members), skipped]
            .concat();
        format!(
            "{head}{}\n{}",
            String::from_iter(troubles),
            table(&COLUMNS, self.partitions.iter().map(PartitionView::cells))
        )
    }
}

impl PartitionView {
    fn of(info: QueuePartitionInfo) -> Self {
        Self {
            stream: info.stream,
            partition: info.partition.get(),
            backlog: info.backlog,
            backlog_age_seconds: info.backlog_age.map(|age| age.as_secs()),
            delayed: info.delayed,
            blocked: info.blocked,
            given: info.given,
            waiting: info.waiting,
            leaving: info.leaving,
            oldest: info.oldest.get(),
            open_for_seconds: info.open_for.as_secs(),
            acked: info.acked,
            dead: info.dead,
            dropped: info.dropped,
            missed: info.missed,
            trouble: info.trouble,
        }
    }

    fn cells(&self) -> Vec<String> {
        let has_pending = self.given + self.waiting + self.leaving > 0;
        let open_for =
            if has_pending { readable_duration(Duration::from_secs(self.open_for_seconds)) } else { "-".to_owned() };
        // Only the leader knows what the workers have. An unknown backlog with another cause comes with a trouble.
        let is_leader_silent = self.backlog.is_none() && self.trouble.is_none();
        let of_leader = |figure: String| if is_leader_silent { "?".to_owned() } else { figure };
        let backlog = self.backlog.map_or_else(|| "?".to_owned(), |backlog| backlog.to_string());
        let backlog_age = match self.backlog_age_seconds {
            _ if self.backlog == Some(0) => "-".to_owned(),
            Some(seconds) => readable_duration(Duration::from_secs(seconds)),
            None => "?".to_owned(),
        };
        let pending = [self.waiting, self.leaving, self.oldest].map(|number| number.to_string());
        let done = [self.acked, self.dead, self.dropped, self.missed].map(|number| number.to_string());
        [self.stream.clone(), self.partition.to_string(), backlog, of_leader(self.given.to_string())]
            .into_iter()
            .chain(pending)
            .chain([of_leader(open_for)])
            .chain(done)
            .chain([self.delayed.to_string(), self.blocked.to_string(), backlog_age])
            .collect()
    }
}
