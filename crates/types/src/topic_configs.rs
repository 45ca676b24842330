//! The settings of a stream that are stored as text, under the names that Kafka's clients use.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

/// Kafka's default.
const DELETE_RETENTION_DEFAULT: Duration = Duration::from_hours(24);

/// Topic configs by name. Their values are checked already. In a change, an empty value removes its config.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicConfigs(BTreeMap<String, String>);

impl TopicConfigs {
    /// `false` if the stream takes no messages from its subject. Stored in the metadata.
    pub const LISTENS: &str = "liftbridge.listens";
    /// `jetstream` if an ordinary stream answers NATS requests with JetStream's ack.
    pub const NATS_ACKS: &str = "liftbridge.nats.acks";
    /// `true` while the stream is a copy of a topic in another cluster. Only the bridge writes to it.
    pub const MIRROR: &str = "liftbridge.mirror";
    /// Why the servers themselves write to a mirror: a restore, an import, a mount or a link. Stored in the metadata.
    pub const INFLOW: &str = "liftbridge.inflow";
    /// The shortest time before compaction removes a message.
    pub const COMPACTION_LAG_MIN: &str = "min.compaction.lag.ms";
    /// The longest time before compaction removes a replaced message.
    pub const COMPACTION_LAG_MAX: &str = "max.compaction.lag.ms";
    /// The part of a log that must be new before it is compacted again.
    pub const DIRTY_RATIO_MIN: &str = "min.cleanable.dirty.ratio";

    /// The most archived bytes of a partition on a local disk. A negative number = no limit.
    pub const LOCAL_RETENTION_BYTES: &str = "local.retention.bytes";
    /// How long compaction keeps a tombstone after it has removed the values of its key.
    pub const DELETE_RETENTION: &str = "delete.retention.ms";
    /// `true` if [`Self::DELETE_RETENTION`] has an effect. Release 0.1.3 stored that config and ignored it.
    pub const REMOVES_TOMBSTONES: &str = "liftbridge.removes.tombstones";
    /// What the limit on bytes means: [`Self::AT_MOST`] or [`Self::AT_LEAST`]. Limits of release 0.1.3 have no rule.
    pub const BYTES_RULE: &str = "liftbridge.retention.bytes.rule";
    /// The same for the limit on messages.
    pub const MESSAGES_RULE: &str = "liftbridge.retention.messages.rule";
    /// The rule of a limit that a partition stays within.
    pub const AT_MOST: &str = "at-most";
    /// The rule of a limit that a partition keeps at least, as in Kafka.
    pub const AT_LEAST: &str = "at-least";

    /// The value of a config, if it is set and has this type.
    pub fn get<T: FromStr>(&self, name: &str) -> Option<T> {
        self.text(name)?.parse().ok()
    }

    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Sets a config.
    pub fn set(&mut self, name: &str, value: &str) {
        self.0.insert(name.to_owned(), value.to_owned());
    }

    /// Whether no config is set.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Names and values, by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// Whether the stream takes messages from its subject.
    pub fn listens(&self) -> bool {
        self.get(Self::LISTENS).unwrap_or(true)
    }

    /// Whether the stream answers each NATS message with a reply subject, with JetStream's ack.
    pub fn answers_nats_requests(&self) -> bool {
        self.text(Self::NATS_ACKS) == Some("jetstream")
    }

    /// Whether the stream takes only copies of Kafka's batches, each at the offset that it has in its source.
    pub fn is_mirror(&self) -> bool {
        self.get(Self::MIRROR).unwrap_or(false) || self.has_inflow()
    }

    /// Whether only the servers write to the stream, because it is mounted, linked, or being restored or imported.
    pub fn has_inflow(&self) -> bool {
        self.0.get(Self::INFLOW).is_some_and(|inflow| !inflow.is_empty())
    }

    /// How long tombstones stay after the values of their keys are gone. `None` = for ever.
    pub fn delete_retention(&self) -> Option<Duration> {
        let is_on = self.get(Self::REMOVES_TOMBSTONES).unwrap_or(false);
        is_on.then(|| self.duration(Self::DELETE_RETENTION).unwrap_or(DELETE_RETENTION_DEFAULT))
    }

    pub(crate) fn duration(&self, name: &str) -> Option<Duration> {
        self.get(name).map(Duration::from_millis)
    }

    pub(crate) fn retain(&mut self, keeps: impl Fn(&str) -> bool) {
        self.0.retain(|name, _| keeps(name));
    }

    pub(crate) fn changed_by(&self, changes: &Self) -> Self {
        let mut changed = self.0.clone();
        changed.extend(changes.0.clone());
        changed.retain(|_, value| !value.is_empty());
        Self(changed)
    }
}

impl FromIterator<(String, String)> for TopicConfigs {
    fn from_iter<I: IntoIterator<Item = (String, String)>>(configs: I) -> Self {
        Self(configs.into_iter().collect())
    }
}
