//! The settings of a queue. Commands, requests and the metadata all carry them as names with texts.

use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

use thiserror::Error;

use crate::log_position::LogPosition;
use crate::{Offset, StreamName, Subject, TimeText, Timestamp, duration_text, parse_duration, parse_time};

const LOCKS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_hours(12);
/// JetStream's clients choose from a wider range.
const JETSTREAM_LOCKS: RangeInclusive<Duration> = Duration::from_millis(1)..=Duration::from_hours(3650 * 24);
const DELAYS_MAX: usize = 16;
const UNLIMITED: &str = "unlimited";
/// How much of a refused text an error repeats.
const SHOWN_BYTES_MAX: usize = 200;

/// How a queue delivers its messages, and what becomes of those that fail.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueSettings {
    /// `lock`: how long a worker may keep a message without an answer.
    pub lock: Duration,
    /// `tries`: how often a message is delivered at most.
    pub tries: u16,
    /// `retry`: the delay after each failed attempt. The last one repeats.
    pub retry: Vec<Duration>,
    /// `start`: where the queue begins in a stream that is added to it.
    pub start: QueueStart,
    /// `isolation`: whether it leaves out the messages of open and aborted transactions.
    pub reads_committed: bool,
    /// `open-max`: the most messages of one partition that were delivered and are not done.
    pub open_max: u32,
    /// `dead-letter`: the stream for messages that have failed for good. `None` = they are dropped and counted.
    pub dead_letter: Option<StreamName>,
    /// `dead-letter-body`: whether a dead letter has the key, the value and the headers of its message.
    pub dead_letter_body: bool,
    /// `reports`: whether ordinary subscribers report their failures to the queue. Then it has no workers.
    pub reports: bool,
    /// `origin`: whether it leaves out the messages that were merged from other clusters.
    pub is_local: bool,
    /// `order`: which messages wait for each other.
    pub order: QueueOrder,
    /// `paused`: whether it delivers nothing. Workers can still settle the messages that they hold.
    pub is_paused: bool,
    /// `api`: whose rules it follows. Only JetStream's API sets this and the settings after it.
    pub api: QueueApi,
    /// `backoff`: the lock of each attempt, instead of `lock`. The last one repeats.
    pub backoff: Vec<Duration>,
    /// `subjects`: it delivers only messages whose keys match one of these. Without any, it delivers all.
    pub subjects: Vec<Subject>,
    /// `paused-until`: it delivers nothing before this time.
    pub paused_until: Option<Timestamp>,
    /// `keeps-exhausted`: whether a message that has had its last attempt and gets no dead letter stays unfinished.
    pub keeps_exhausted: bool,
    /// `last-per-subject-before`: of the messages before this offset, it delivers only the last one of each subject.
    pub last_per_subject_before: Option<Offset>,
}

/// The API that has created a queue, and whose rules it follows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum QueueApi {
    /// A verdict needs the ticket of the newest attempt. Kafka's share groups are such queues, too.
    #[default]
    Liftbridge,
    /// It is a JetStream consumer. A verdict names only its message, and no message becomes a suspect.
    JetStream,
}

/// Which messages of a queue wait for each other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum QueueOrder {
    /// No message waits for another one.
    #[default]
    None,
    /// A message waits until the earlier messages with its key in its partition are done.
    Key,
}

/// Where a queue begins in a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum QueueStart {
    /// At the oldest message.
    Earliest,
    /// After the newest message.
    New,
    /// At the first message that was stored at this time or later.
    Time(Timestamp),
    /// The same for a time that lies this long before the moment when the stream is added.
    Ago(Duration),
}

/// A queue has no such setting, or the setting does not take this value.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum InvalidQueueSetting {
    /// The name is not known.
    #[error("a queue has no setting `{}`", .name.escape_debug())]
    Unknown {
        /// The name.
        name: String,
    },
    /// The value is wrong.
    #[error("`{name}` cannot be `{}`: it takes {expected}", .value.escape_debug())]
    Value {
        /// The name of the setting.
        name: String,
        /// The value.
        value: String,
        /// What it takes.
        expected: &'static str,
    },
}

impl Default for QueueSettings {
    fn default() -> Self {
        Self {
            lock: Duration::from_secs(30),
            tries: 5,
            retry: [1, 10, 60, 600].map(Duration::from_secs).into(),
            start: QueueStart::Earliest,
            reads_committed: true,
            open_max: Self::OPEN_MAX,
            dead_letter: None,
            dead_letter_body: true,
            reports: false,
            is_local: false,
            order: QueueOrder::None,
            is_paused: false,
            api: QueueApi::Liftbridge,
            backoff: Vec::new(),
            subjects: Vec::new(),
            paused_until: None,
            keeps_exhausted: false,
            last_per_subject_before: None,
        }
    }
}

impl QueueSettings {
    /// The limit of `open-max`.
    pub const OPEN_MAX: u32 = 100_000;
    /// The value of `tries` that sets no limit. Only a JetStream consumer can have it.
    pub const TRIES_UNLIMITED: u16 = u16::MAX;
    /// The longest delay before a retry.
    pub const DELAY_MAX: Duration = Duration::from_hours(7 * 24);

    /// The defaults of a queue that a Kafka client makes. They are those of Kafka's share groups.
    pub fn of_share_group() -> Self {
        Self {
            retry: vec![Duration::ZERO],
            start: QueueStart::New,
            reads_committed: false,
            open_max: 2000,
            dead_letter_body: false,
            ..Self::default()
        }
    }

    /// Changes one setting. The metadata log has such texts, so a text that was taken once must always be taken.
    ///
    /// # Errors
    /// See [`InvalidQueueSetting`].
    pub fn set(&mut self, name: &str, text: &str) -> Result<(), InvalidQueueSetting> {
        let shown = |text: &str| text[..text.floor_char_boundary(SHOWN_BYTES_MAX)].to_owned();
        let takes = |expected| InvalidQueueSetting::Value { name: name.to_owned(), value: shown(text), expected };
        let switch = || text.parse().map_err(|_| takes("`true` or `false`"));
        if self.api == QueueApi::JetStream
            && let Some(result) = self.set_for_jetstream(name, text)
        {
            return result.map_err(takes);
        }
        match name {
            // Its name comes before all others in the alphabet, so the stored texts are read under its rules.
            "api" if text == "jetstream" => self.api = QueueApi::JetStream,
            "lock" => {
                let lock = parse_duration(text).ok().filter(|lock| LOCKS.contains(lock));
                self.lock = lock.ok_or_else(|| takes("a duration from 1s to 12h"))?;
            }
            "tries" => {
                let tries = text.parse().ok().filter(|tries| (1..=1000).contains(tries));
                self.tries = tries.ok_or_else(|| takes("a number from 1 to 1000"))?;
            }
            "retry" => {
                self.retry = delays(text).ok_or_else(|| takes("1 to 16 durations of at most 7d, such as 1s,10s,1m"))?;
            }
            "start" => {
                let expected = "`earliest`, `new`, a time such as 2026-12-24T10:00:00Z, or one such as -1h";
                self.start = QueueStart::parse(text).ok_or_else(|| takes(expected))?;
            }
            "isolation" if text == isolation(true) || text == isolation(false) => {
                self.reads_committed = text == isolation(true);
            }
            "isolation" => return Err(takes("`read_committed` or `read_uncommitted`")),
            "open-max" => {
                let count = text.parse().ok().filter(|count| (1..=Self::OPEN_MAX).contains(count));
                self.open_max = count.ok_or_else(|| takes("a number from 1 to 100000"))?;
            }
            "dead-letter" if text == "drop" => self.dead_letter = None,
            "dead-letter" => {
                self.dead_letter = Some(StreamName::new(text).map_err(|_| takes("the name of a stream, or `drop`"))?);
            }
            "dead-letter-body" => self.dead_letter_body = switch()?,
            "reports" => self.reports = switch()?,
            "origin" if text == "local" || text == "any" => self.is_local = text == "local",
            "origin" => return Err(takes("`local` or `any`")),
            "order" if text == "none" => self.order = QueueOrder::None,
            "order" if text == "key" => self.order = QueueOrder::Key,
            "order" => return Err(takes("`none` or `key`")),
            "paused" => self.is_paused = switch()?,
            _ => return Err(InvalidQueueSetting::Unknown { name: shown(name) }),
        }
        Ok(())
    }

    /// Changes a setting that only a JetStream consumer has, or that has a wider range there. `None` for any other
    /// setting. The error is what the setting takes.
    fn set_for_jetstream(&mut self, name: &str, text: &str) -> Option<Result<(), &'static str>> {
        const LOCK: &str = "a duration from 1ms to 3650d";
        let lock = |text| parse_duration(text).ok().filter(|lock| JETSTREAM_LOCKS.contains(lock)).ok_or(LOCK);
        Some(match name {
            "lock" => lock(text).map(|lock| self.lock = lock),
            "backoff" => text.split(',').map(lock).collect::<Result<_, _>>().map(|locks| self.backoff = locks),
            "tries" => {
                let tries = if text == UNLIMITED { Some(Self::TRIES_UNLIMITED) } else { text.parse().ok() };
                let tries = tries.filter(|tries| *tries > 0).ok_or("a number from 1 to 65535, or `unlimited`");
                tries.map(|tries| self.tries = tries)
            }
            "subjects" => {
                let subjects = text.split(' ').map(Subject::new).collect::<Result<_, _>>();
                subjects.map(|subjects| self.subjects = subjects).map_err(|_| "subjects with spaces between them")
            }
            "paused-until" => {
                let time = parse_time(text, Timestamp::EPOCH).map_err(|_| "a time such as 2026-12-24T10:00:00Z");
                time.map(|written| self.paused_until = Some(written.time))
            }
            "keeps-exhausted" => {
                text.parse().map(|keeps| self.keeps_exhausted = keeps).map_err(|_| "`true` or `false`")
            }
            "last-per-subject-before" => {
                let offset = text.parse().map(Offset::new).map_err(|_| "an offset");
                offset.map(|offset| self.last_per_subject_before = Some(offset))
            }
            _ => return None,
        })
    }

    /// The lock of an attempt. The first one has the number 1.
    pub fn lock_of(&self, attempt: u16) -> Duration {
        let position = usize::from(attempt.saturating_sub(1));
        self.backoff.get(position).or(self.backoff.last()).copied().unwrap_or(self.lock)
    }

    /// Whether a message may be delivered again after this many attempts.
    pub fn allows_attempt_after(&self, tries: u16) -> bool {
        tries < self.tries || self.tries == Self::TRIES_UNLIMITED
    }

    /// Each setting with the text that [`Self::set`] takes for it. `origin`, `order` and `paused` are left out while
    /// they have their defaults, because older servers would refuse them.
    pub fn texts(&self) -> Vec<(&'static str, String)> {
        let list = |durations: &[Duration]| Vec::from_iter(durations.iter().copied().map(duration_text)).join(",");
        let subjects = || Vec::from_iter(self.subjects.iter().map(Subject::as_str)).join(" ");
        let always = [
            ("lock", duration_text(self.lock)),
            ("tries", if self.tries == Self::TRIES_UNLIMITED { UNLIMITED.to_owned() } else { self.tries.to_string() }),
            ("retry", list(&self.retry)),
            ("start", self.start.to_string()),
            ("isolation", isolation(self.reads_committed).to_owned()),
            ("open-max", self.open_max.to_string()),
            ("dead-letter", self.dead_letter.as_ref().map_or("drop", StreamName::as_str).to_owned()),
            ("dead-letter-body", self.dead_letter_body.to_string()),
            ("reports", self.reports.to_string()),
        ];
        let api = (self.api == QueueApi::JetStream).then(|| ("api", "jetstream".to_owned()));
        api.into_iter()
            .chain(always)
            .chain(self.is_local.then(|| ("origin", "local".to_owned())))
            .chain((self.order == QueueOrder::Key).then(|| ("order", "key".to_owned())))
            .chain(self.is_paused.then(|| ("paused", "true".to_owned())))
            .chain((!self.backoff.is_empty()).then(|| ("backoff", list(&self.backoff))))
            .chain((!self.subjects.is_empty()).then(|| ("subjects", subjects())))
            .chain(self.paused_until.map(|time| ("paused-until", QueueStart::Time(time).to_string())))
            .chain(self.keeps_exhausted.then(|| ("keeps-exhausted", "true".to_owned())))
            .chain(self.last_per_subject_before.map(|offset| ("last-per-subject-before", offset.to_string())))
            .collect()
    }
}

fn isolation(reads_committed: bool) -> &'static str {
    if reads_committed { "read_committed" } else { "read_uncommitted" }
}

fn delays(text: &str) -> Option<Vec<Duration>> {
    let delay = |text| parse_duration(text).ok().filter(|delay| *delay <= QueueSettings::DELAY_MAX);
    let delays: Vec<_> = text.split(',').take(DELAYS_MAX + 1).map(delay).collect::<Option<_>>()?;
    (delays.len() <= DELAYS_MAX).then_some(delays)
}

impl QueueStart {
    /// Reads a [`LogPosition`] that means the same in every stream: all but `latest` and offsets. So a number alone is
    /// a Unix time here, and `-1h` counts from the moment at which the queue gets a stream.
    pub fn parse(text: &str) -> Option<Self> {
        if let Some(ago) = text.strip_prefix('-') {
            return parse_duration(ago).ok().map(Self::Ago);
        }
        let position_at = |now| match parse_time(text, now) {
            Ok(written) => Some(LogPosition::Time(written.time)),
            Err(_) => LogPosition::parse(text, now).ok().map(|written| written.position),
        };
        match position_at(Timestamp::EPOCH)? {
            // Every server must read a stored text in the same way, whatever the time is.
            position if Some(position) != position_at(Timestamp::MAX) => None,
            LogPosition::Earliest => Some(Self::Earliest),
            LogPosition::End => Some(Self::New),
            LogPosition::Time(time) => Some(Self::Time(time)),
            LogPosition::Latest | LogPosition::Offset(_) => None,
        }
    }

    /// The position that it means at this moment.
    pub fn position_at(self, now: Timestamp) -> LogPosition {
        match self {
            Self::Earliest => LogPosition::Earliest,
            Self::New => LogPosition::End,
            Self::Time(time) => LogPosition::Time(time),
            Self::Ago(ago) => LogPosition::Time(now.minus(ago)),
        }
    }
}

impl fmt::Display for QueueStart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Earliest => f.write_str("earliest"),
            Self::New => f.write_str("new"),
            Self::Time(time) => f.write_str(&String::from_utf8_lossy(TimeText::from(time).as_bytes())),
            Self::Ago(ago) => write!(f, "-{}", duration_text(ago)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_setting_is_read_back_from_its_text() {
        let mut settings = QueueSettings { order: QueueOrder::Key, is_paused: true, ..QueueSettings::of_share_group() };
        for start in ["-90m", "2026-12-24 10:00", "new"] {
            for (name, text) in [("lock", "1500ms"), ("retry", "0,7d"), ("start", start), ("dead-letter", "a.dead")] {
                settings.set(name, text).unwrap();
            }
            let mut read = QueueSettings::default();
            settings.texts().iter().for_each(|(name, text)| read.set(name, text).unwrap());
            assert_eq!(read, settings);
        }
    }

    #[test]
    fn a_refusal_names_the_setting_and_changes_nothing() {
        let many = ["1s"; 17].join(",");
        let wrong = [
            ("lock", "999ms"),
            ("lock", "30"),
            ("tries", "0"),
            ("tries", "1001"),
            ("retry", ""),
            ("retry", "8d"),
            ("retry", &many),
            ("start", "+1h"),
            ("isolation", "committed"),
            ("open-max", "100001"),
            ("dead-letter", "a b"),
            ("reports", "yes"),
            ("order", "fifo"),
            ("paused", "1"),
            ("locks", "1s"),
        ];
        for (name, text) in wrong {
            let mut settings = QueueSettings::default();
            assert!(settings.set(name, text).unwrap_err().to_string().contains(&format!("`{name}`")), "{name}");
            assert_eq!(settings, QueueSettings::default());
        }
    }
}
