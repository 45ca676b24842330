//! The defaults in which the servers of one cluster differ. They delete data or weaken durability, so a server must go
//! by the cluster's values instead of its own.

use std::time::Duration;

use liftbridge_broker::BrokerConfig;
use liftbridge_dice::Dice;

/// The servers up to this number get no harmful values. At most one server is removed at a time, so one of them is
/// always a member, and the cluster never agrees on such a value.
pub(super) const CAREFUL_SERVERS: u64 = 2;
/// Longer than a run, and shorter than the error of a wrong clock.
pub(super) const LONGER_THAN_RUN: Duration = Duration::from_mins(40);
const SECOND: Duration = Duration::from_secs(1);

/// How much the servers of a world differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Variety {
    /// Only in the limit on messages. Before an upgrade, each server goes by its own values.
    BeforeUpgrade,
    /// The careful servers have the usual limits, which transactions, queues and MQTT's clients count on.
    CarefulAlike,
    /// All have limits of their own, so the agreed ones rise and fall.
    All,
}

/// Limits of retention. `None` = no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Retention {
    pub(super) bytes: Option<u64>,
    pub(super) messages: Option<u64>,
    pub(super) age: Option<Duration>,
}

impl Retention {
    /// The lower value of each limit.
    pub(super) fn tighter(self, other: Self) -> Self {
        Self {
            bytes: self.bytes.into_iter().chain(other.bytes).min(),
            messages: self.messages.into_iter().chain(other.messages).min(),
            age: self.age.into_iter().chain(other.age).min(),
        }
    }

    /// The higher value of each limit.
    pub(super) fn looser(self, other: Self) -> Self {
        Self {
            bytes: self.bytes.zip(other.bytes).map(|(one, other)| one.max(other)),
            messages: self.messages.zip(other.messages).map(|(one, other)| one.max(other)),
            age: self.age.zip(other.age).map(|(one, other)| one.max(other)),
        }
    }
}

/// Settings that would break a rule if a server went by them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Harmful {
    Compaction,
    OneInSync,
    UncleanElections,
    ShortLivedOffsets,
    ShortLivedNames,
    NoDuplicateWindow,
    All,
}

/// The defaults of one server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Defaults {
    pub(super) retention: Retention,
    /// `None` = the offsets of Kafka's groups stay for ever.
    offsets_retention: Option<Duration>,
    harmful: Option<Harmful>,
}

fn one_of<T: Copy, const N: usize>(dice: &mut Dice, values: [T; N]) -> T {
    values[dice.index(N)]
}

impl Defaults {
    /// Those of a server that limits nothing but the number of messages.
    pub(super) fn usual(messages: Option<u64>) -> Self {
        Self { retention: Retention { messages, ..Retention::default() }, ..Self::default() }
    }

    /// Those of a server that would destroy nearly everything.
    pub(super) fn worst() -> Self {
        let retention = Retention { bytes: Some(500), messages: Some(2), age: Some(SECOND) };
        Self { retention, offsets_retention: None, harmful: Some(Harmful::All) }
    }

    /// Random ones for the server `number`. `messages` is the usual limit of its world.
    pub(super) fn roll(dice: &mut Dice, number: u64, variety: Variety, messages: Option<u64>) -> Self {
        let is_careful = number <= CAREFUL_SERVERS;
        let retention = match variety {
            Variety::BeforeUpgrade => return Self::usual(one_of(dice, [messages, messages, None, Some(60)])),
            Variety::CarefulAlike if is_careful => Self::usual(messages).retention,
            Variety::All if is_careful => Retention {
                bytes: one_of(dice, [None, Some(3000), Some(8000)]),
                messages: one_of(dice, [None, Some(30), Some(60)]),
                age: one_of(dice, [None, Some(LONGER_THAN_RUN), Some(8 * SECOND)]),
            },
            Variety::CarefulAlike | Variety::All => Retention {
                bytes: one_of(dice, [None, Some(1000), Some(3000)]),
                messages: one_of(dice, [None, messages, Some(5)]),
                age: one_of(dice, [None, Some(SECOND), Some(8 * SECOND)]),
            },
        };
        let harmful = [
            Harmful::Compaction,
            Harmful::OneInSync,
            Harmful::UncleanElections,
            Harmful::ShortLivedOffsets,
            Harmful::ShortLivedNames,
            Harmful::NoDuplicateWindow,
            Harmful::All,
        ];
        let harmful = (!is_careful).then(|| one_of(dice, harmful));
        Self { retention, offsets_retention: Some(LONGER_THAN_RUN), harmful }
    }

    /// Puts them into the configuration of a server.
    pub(super) fn configure(&self, config: &mut BrokerConfig) {
        let has = |harmful| self.harmful == Some(harmful) || self.harmful == Some(Harmful::All);
        let streams = &mut config.stream_defaults;
        streams.retention_max_bytes = self.retention.bytes;
        streams.retention_max_messages = self.retention.messages;
        streams.retention_max_age = self.retention.age;
        streams.compact_enabled = has(Harmful::Compaction);
        streams.min_isr = has(Harmful::OneInSync).then_some(1);
        if has(Harmful::NoDuplicateWindow) {
            streams.duplicate_window = Duration::from_millis(1);
        }
        if has(Harmful::ShortLivedNames) {
            config.transactions.expiry = SECOND;
        }
        config.cluster.unclean_elections = has(Harmful::UncleanElections);
        let offsets_retention = if has(Harmful::ShortLivedOffsets) { Some(SECOND) } else { self.offsets_retention };
        // As on a real server, this setting belongs to the listener.
        if let Some(time) = offsets_retention.filter(|_| config.has_kafka_listener) {
            config.kafka_groups.offsets_retention_ms = time.as_millis().try_into().expect("it is short");
        }
    }
}
