//! What needs an operator's attention, and the rules that decide it. `docs/console.md` lists them.

use std::time::Duration;

use liftbridge_types::readable_size;

/// A group, a queue or a link is behind once its oldest waiting message has this age.
pub(crate) const BEHIND_AFTER: Duration = Duration::from_mins(1);
/// A disk is filling if it will be full within this time.
const FULL_WITHIN: Duration = Duration::from_hours(24);

/// The list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Attention {
    /// The first [`Self::ITEMS_MAX`], by kind and name.
    pub items: Vec<AttentionItem>,
    /// The number of all.
    pub count: u64,
    /// Whether more may need attention, because a server or a partition has not answered.
    pub is_partial: bool,
}

impl Attention {
    /// The most items of an answer.
    pub const ITEMS_MAX: usize = 1000;
}

/// One thing that needs attention.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AttentionItem {
    /// What it is about.
    pub kind: AttentionKind,
    /// The server, link, queue, group or table. Empty for the other kinds.
    pub name: String,
    /// What is wrong, as a whole sentence.
    pub text: String,
}

/// What an item is about, the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AttentionKind {
    /// The cluster as a whole.
    Cluster,
    /// One server, or its certificates.
    Server,
    /// The disk of a server.
    Disk,
    /// A link to another cluster.
    Link,
    /// A queue.
    Queue,
    /// The dead letters of a queue.
    DeadLetters,
    /// A group of Liftbridge's clients.
    Group,
    /// A group of Kafka's clients.
    KafkaGroup,
    /// The sessions of MQTT's clients.
    Mqtt,
    /// An Iceberg table.
    Table,
}

impl AttentionKind {
    const ALL: [Self; 10] = [
        Self::Cluster,
        Self::Server,
        Self::Disk,
        Self::Link,
        Self::Queue,
        Self::DeadLetters,
        Self::Group,
        Self::KafkaGroup,
        Self::Mqtt,
        Self::Table,
    ];

    /// Its name in answers. Never change one.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Cluster => "cluster",
            Self::Server => "server",
            Self::Disk => "disk",
            Self::Link => "link",
            Self::Queue => "queue",
            Self::DeadLetters => "dead-letters",
            Self::Group => "group",
            Self::KafkaGroup => "kafka-group",
            Self::Mqtt => "mqtt",
            Self::Table => "table",
        }
    }

    /// The kind with this name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }

    pub(crate) fn item(self, name: &(impl ToString + ?Sized), text: String) -> AttentionItem {
        AttentionItem { kind: self, name: name.to_string(), text }
    }
}

/// A group or a queue in all its partitions.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ReaderState {
    /// The messages that are known to wait.
    pub(crate) waiting: u64,
    /// For how long the oldest of them is known to have waited.
    pub(crate) waited: Duration,
    /// Whether no member or worker is connected, and none has done a message lately. Flink and workers that use HTTP
    /// are never connected, and show only by what they do.
    pub(crate) is_deserted: bool,
    pub(crate) is_beyond_end: bool,
    /// The offsets that were removed before it got to them.
    pub(crate) missed: u64,
}

impl ReaderState {
    /// What is wrong, to follow the name. `readers` is `members` or `workers`.
    pub(crate) fn complaint(&self, readers: &str) -> Option<String> {
        let waiting =
            if self.waiting == 1 { "1 message waits".to_owned() } else { format!("{} messages wait", self.waiting) };
        let state = if self.is_beyond_end {
            Some("is beyond the end of a partition, and may skip messages".to_owned())
        } else if self.waiting == 0 {
            None
        } else if self.is_deserted {
            Some(format!("has no {readers}, and {waiting}"))
        } else {
            (self.waited >= BEHIND_AFTER).then(|| format!("is {} behind: {waiting}", rough_time(self.waited)))
        };
        let loss = (self.missed > 0).then(|| format!("has missed messages that were removed: up to {}", self.missed));
        loss.into_iter().chain(state).reduce(|loss, state| format!("{loss}. It {state}"))
    }
}

/// How many dead letters wait in a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LetterCount {
    Exactly(u64),
    /// Not all were read.
    AtLeast(u64),
}

impl LetterCount {
    /// What is wrong, to follow the name of the queue.
    pub(crate) fn complaint(self) -> Option<String> {
        Some(match self {
            Self::Exactly(0) => return None,
            Self::Exactly(1) => "has 1 dead letter".to_owned(),
            Self::Exactly(count) => format!("has {count} dead letters"),
            Self::AtLeast(0) => "may have dead letters: their stream was not read to its end".to_owned(),
            Self::AtLeast(count) => format!("has {count} or more dead letters"),
        })
    }
}

/// What is wrong with a disk, to follow its name. These are the limits of the alert `LiftbridgeDiskFills`: a forecast
/// counts only for a disk that is half full, or each import into a new server would look like an emergency.
pub(crate) fn disk_complaint(free_bytes: u64, size_bytes: u64, until_full: Option<Duration>) -> Option<String> {
    let free = format!("{} of {} are free", readable_size(free_bytes), readable_size(size_bytes));
    match until_full.filter(|time| *time < FULL_WITHIN && free_bytes < size_bytes / 2) {
        Some(time) => Some(format!("will be full in about {}: {free}", rough_time(time))),
        None => (free_bytes < size_bytes / 10).then(|| format!("is nearly full: {free}")),
    }
}

pub(crate) fn rough_time(time: Duration) -> String {
    match time.as_secs() {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7200 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3600),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_needs_attention_only_while_messages_wait_for_it() {
        let complaint = |waiting, seconds, is_deserted| {
            let waited = Duration::from_secs(seconds);
            ReaderState { waiting, waited, is_deserted, ..ReaderState::default() }.complaint("members")
        };
        assert_eq!(complaint(0, 0, true), None);
        assert_eq!(complaint(5000, 59, false), None);
        assert_eq!(complaint(1, 0, true).unwrap(), "has no members, and 1 message waits");
        assert_eq!(complaint(2813, 400, false).unwrap(), "is 6 min behind: 2813 messages wait");
        assert!(ReaderState { is_beyond_end: true, ..ReaderState::default() }.complaint("members").is_some());
    }

    #[test]
    fn a_loss_is_named_even_if_nothing_waits() {
        let lost = ReaderState { missed: 20, is_deserted: true, ..ReaderState::default() };
        assert_eq!(lost.complaint("workers").unwrap(), "has missed messages that were removed: up to 20");
        let complaint = ReaderState { waiting: 2, ..lost }.complaint("workers").unwrap();
        assert!(complaint.ends_with("up to 20. It has no workers, and 2 messages wait"));
    }

    #[test]
    fn a_forecast_counts_only_for_a_disk_that_is_half_full() {
        let complaint = |free, hours: Option<u64>| disk_complaint(free, 1000, hours.map(Duration::from_hours));
        assert_eq!([complaint(600, Some(3)), complaint(400, Some(30)), complaint(100, None)], [None, None, None]);
        assert!(complaint(400, Some(3)).unwrap().starts_with("will be full in about 3 h: "));
        assert!(complaint(99, None).unwrap().starts_with("is nearly full: "));
    }

    #[test]
    fn each_kind_is_found_by_its_name() {
        assert_eq!(AttentionKind::ALL.map(|kind| AttentionKind::named(kind.name())), AttentionKind::ALL.map(Some));
    }
}
