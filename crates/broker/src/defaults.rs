//! The server's settings that delete data or weaken durability. Each server declares how it is configured, and goes by
//! the values that the cluster [agrees on](AgreedSettings). A new such setting is a row in [`ROWS`].

use std::sync::Arc;
use std::time::Duration;

use liftbridge_metadata_raft::{
    AgreedSettings, IN_SYNC_MIN_SETTING, KAFKA_LISTENER_SETTING, RankedSettings, UNCLEAN_ELECTIONS_SETTING,
    in_sync_min_of_rank, rank_of_in_sync_min,
};
use liftbridge_types::{
    SettingOverrides, StreamId, StreamSettings, SyncPolicy, TopicConfigs, duration_text, size_text,
};
use parking_lot::RwLock;

use crate::config::BrokerConfig;

const BYTES_SETTING: &str = "streams.retention.max.bytes";
const MESSAGES_SETTING: &str = "streams.retention.max.messages";
/// The rank of no limit.
const UNLIMITED: u64 = u64::MAX;

/// The values that apply where a stream or a client has chosen none.
#[derive(Clone, Debug)]
pub(crate) struct Defaults {
    pub(crate) streams: StreamSettings,
    /// `None` on a server without a Kafka listener, which lets no offsets expire.
    pub(crate) offsets_retention: Option<Duration>,
    pub(crate) transactions_expiry: Duration,
    pub(crate) producers_expiry: Duration,
    /// `None` on a server without an MQTT listener.
    pub(crate) session_expiry_max: Option<Duration>,
    unclean_elections: bool,
    agreed: Option<Arc<AgreedSettings>>,
}

/// One setting.
struct Row {
    /// Its key in the configuration. It is stored in the metadata.
    name: &'static str,
    /// Its value as a number. A higher one keeps more. `None` if this server has no such value.
    rank: fn(&Defaults) -> Option<u64>,
    /// The value of a rank, for operators.
    text: fn(u64) -> String,
    effect: Effect,
}

/// What the agreed value of a setting does on a server that is configured otherwise.
enum Effect {
    /// It replaces the server's own.
    Replaces(fn(&mut Defaults, u64)),
    /// The metadata goes by it.
    DecidesInMetadata,
    /// Nothing, because the value belongs to the server's disks or listeners. Health still names the difference.
    None,
}

const ROWS: &[Row] = &[
    Row {
        name: BYTES_SETTING,
        rank: |it| Some(it.streams.retention_max_bytes.unwrap_or(UNLIMITED)),
        text: |rank| size_text(limit(rank).unwrap_or(0)),
        effect: Effect::Replaces(|it, rank| it.streams.retention_max_bytes = limit(rank)),
    },
    Row {
        name: MESSAGES_SETTING,
        rank: |it| Some(it.streams.retention_max_messages.unwrap_or(UNLIMITED)),
        text: |rank| limit(rank).unwrap_or(0).to_string(),
        effect: Effect::Replaces(|it, rank| it.streams.retention_max_messages = limit(rank)),
    },
    Row {
        name: "streams.retention.max.age",
        rank: |it| Some(it.streams.retention_max_age.map_or(UNLIMITED, rank_of_time)),
        text: time_text,
        effect: Effect::Replaces(|it, rank| it.streams.retention_max_age = limit(rank).map(time_of)),
    },
    Row {
        // A size limit from before release 0.1.4 keeps more with smaller segments.
        name: "streams.segment.max.bytes",
        rank: |it| Some(UNLIMITED - it.streams.segment_max_bytes),
        text: |rank| size_text(UNLIMITED - rank),
        effect: Effect::Replaces(|it, rank| it.streams.segment_max_bytes = UNLIMITED - rank),
    },
    Row {
        name: "streams.compact.enabled",
        rank: |it| Some((!it.streams.compact_enabled).into()),
        text: |rank| (rank == 0).to_string(),
        effect: Effect::Replaces(|it, rank| it.streams.compact_enabled = rank == 0),
    },
    Row {
        name: "streams.compact.min.lag",
        rank: |it| Some(rank_of_time(it.streams.compact_lag_min)),
        text: time_text,
        effect: Effect::Replaces(|it, rank| it.streams.compact_lag_min = time_of(rank)),
    },
    Row {
        name: "streams.compact.max.lag",
        rank: |it| Some(it.streams.compact_lag_max.map_or(UNLIMITED, rank_of_time)),
        text: time_text,
        effect: Effect::Replaces(|it, rank| it.streams.compact_lag_max = limit(rank).map(time_of)),
    },
    Row {
        name: "streams.duplicate.window",
        rank: |it| Some(rank_of_time(it.streams.duplicate_window)),
        text: time_text,
        effect: Effect::Replaces(|it, rank| it.streams.duplicate_window = time_of(rank)),
    },
    Row {
        name: IN_SYNC_MIN_SETTING,
        rank: |it| Some(rank_of_in_sync_min(it.streams.min_isr)),
        text: |rank| in_sync_min_of_rank(rank).map_or_else(|| "a majority".to_owned(), |count| count.to_string()),
        effect: Effect::Replaces(|it, rank| it.streams.min_isr = in_sync_min_of_rank(rank)),
    },
    Row {
        name: "log.sync",
        rank: |it| Some(rank_of_sync(it.streams.sync)),
        text: |rank| sync_of(rank).to_string(),
        // After a crash, a server goes by its configuration to tell which logs may be short. So it never syncs less.
        effect: Effect::Replaces(|it, rank| it.streams.sync = sync_of(rank.max(rank_of_sync(it.streams.sync)))),
    },
    Row {
        name: "kafka.groups.offsets.retention",
        rank: |it| it.offsets_retention.map(rank_of_time),
        text: time_text,
        effect: Effect::Replaces(|it, rank| it.offsets_retention = it.offsets_retention.and(Some(time_of(rank)))),
    },
    Row {
        name: "transactions.expire.after",
        rank: |it| Some(rank_of_time(it.transactions_expiry)),
        text: time_text,
        effect: Effect::Replaces(|it, rank| it.transactions_expiry = time_of(rank)),
    },
    Row {
        name: "producers.expire.after",
        rank: |it| Some(rank_of_time(it.producers_expiry)),
        text: time_text,
        effect: Effect::Replaces(|it, rank| it.producers_expiry = time_of(rank)),
    },
    Row {
        name: "mqtt.session.expiry.max",
        rank: |it| it.session_expiry_max.map(rank_of_time),
        text: time_text,
        effect: Effect::Replaces(|it, rank| it.session_expiry_max = it.session_expiry_max.and(Some(time_of(rank)))),
    },
    Row {
        name: UNCLEAN_ELECTIONS_SETTING,
        rank: |it| Some((!it.unclean_elections).into()),
        text: |rank| (rank == 0).to_string(),
        effect: Effect::DecidesInMetadata,
    },
    Row {
        name: KAFKA_LISTENER_SETTING,
        rank: |it| Some(it.offsets_retention.is_some().into()),
        text: |rank| if rank == 0 { "unset" } else { "set" }.to_owned(),
        effect: Effect::None,
    },
    Row {
        name: "storage.tiered.enabled",
        rank: |it| Some(it.streams.tiered.into()),
        text: |rank| (rank > 0).to_string(),
        effect: Effect::None,
    },
    Row {
        name: "streams.encryption",
        rank: |it| Some(it.streams.encryption.into()),
        text: |rank| (rank > 0).to_string(),
        effect: Effect::None,
    },
];

fn limit(rank: u64) -> Option<u64> {
    (rank != UNLIMITED).then_some(rank)
}

/// Milliseconds, rounded up.
fn rank_of_time(time: Duration) -> u64 {
    u64::try_from(time.as_nanos().div_ceil(1_000_000)).unwrap_or(UNLIMITED).min(UNLIMITED - 1)
}

fn time_of(rank: u64) -> Duration {
    Duration::from_millis(rank)
}

fn time_text(rank: u64) -> String {
    limit(rank).map_or_else(|| "unlimited".to_owned(), |rank| duration_text(time_of(rank)))
}

fn rank_of_sync(policy: SyncPolicy) -> u64 {
    match policy {
        SyncPolicy::Commit => UNLIMITED,
        SyncPolicy::Interval(interval) => (UNLIMITED - 1 - rank_of_time(interval)).max(1),
        SyncPolicy::Never => 0,
    }
}

fn sync_of(rank: u64) -> SyncPolicy {
    match rank {
        UNLIMITED => SyncPolicy::Commit,
        0 => SyncPolicy::Never,
        _ => SyncPolicy::Interval(time_of(UNLIMITED - 1 - rank)),
    }
}

impl Defaults {
    /// The settings that apply to a stream.
    pub(crate) fn settings_of(&self, id: StreamId, overrides: &SettingOverrides) -> StreamSettings {
        let mut settings = self.streams.with_overrides(overrides);
        // A stream from before an upgrade keeps the rule of its limit, until the default is changed.
        let has_new_rule =
            |name| self.agreed.as_ref().is_some_and(|it| id.get() > it.first_index.get() || it.changed.contains(name));
        if overrides.retention_max_bytes.is_none()
            && settings.retention_max_bytes.is_some()
            && has_new_rule(BYTES_SETTING)
        {
            settings.topic_configs.set(TopicConfigs::BYTES_RULE, TopicConfigs::AT_MOST);
        }
        if overrides.retention_max_messages.is_none()
            && settings.retention_max_messages.is_some()
            && has_new_rule(MESSAGES_SETTING)
        {
            settings.topic_configs.set(TopicConfigs::MESSAGES_RULE, TopicConfigs::AT_MOST);
        }
        settings
    }
}

/// The defaults as this server is configured, and as they apply now.
#[derive(Debug)]
pub(crate) struct ServerDefaults {
    pub(crate) configured: Defaults,
    applied: RwLock<Arc<Defaults>>,
}

impl ServerDefaults {
    /// Until the cluster agrees on its settings, the configured ones apply.
    pub(crate) fn new(config: &BrokerConfig) -> Self {
        let offsets_retention = Duration::from_millis(config.kafka_groups.offsets_retention_ms.unsigned_abs());
        let configured = Defaults {
            streams: config.stream_defaults.clone(),
            offsets_retention: config.has_kafka_listener.then_some(offsets_retention),
            transactions_expiry: config.transactions.expiry,
            producers_expiry: config.producers.expire_after,
            session_expiry_max: config.mqtt_session_expiry_max,
            unclean_elections: config.cluster.unclean_elections,
            agreed: None,
        };
        Self { applied: RwLock::new(Arc::new(configured.clone())), configured }
    }

    /// The defaults that apply.
    pub(crate) fn applied(&self) -> Arc<Defaults> {
        Arc::clone(&self.applied.read())
    }

    /// What this server declares to its cluster.
    pub(crate) fn declared(&self) -> RankedSettings {
        ROWS.iter().filter_map(|row| Some((row.name.to_owned(), (row.rank)(&self.configured)?))).collect()
    }

    /// Goes by an agreement from now on.
    pub(crate) fn follow(&self, agreed: Option<Arc<AgreedSettings>>) {
        let mut applied = self.configured.clone();
        for row in ROWS {
            let other =
                agreed.as_ref().and_then(|it| it.rank_of(row.name)).filter(|it| Some(*it) != (row.rank)(&applied));
            if let (Effect::Replaces(replace), Some(rank)) = (&row.effect, other) {
                replace(&mut applied, rank);
            }
        }
        *self.applied.write() = Arc::new(Defaults { agreed, ..applied });
    }

    /// A sentence for each setting that this server has configured differently from its cluster.
    pub(crate) fn differences(&self) -> Vec<String> {
        let applied = self.applied();
        let describe = |row: &Row| {
            let agreed = applied.agreed.as_ref()?.rank_of(row.name)?;
            let own = (row.rank)(&self.configured).filter(|own| *own != agreed)?;
            let is_own_used = (row.rank)(&applied) == Some(own) && !matches!(row.effect, Effect::DecidesInMetadata);
            let others = if is_own_used { "on other servers it is" } else { "the cluster goes by" };
            Some(format!(
                "`{}` is {} here, but {others} {}: configure all servers alike",
                row.name,
                (row.text)(own),
                (row.text)(agreed)
            ))
        };
        ROWS.iter().filter_map(describe).collect()
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_commitlog::MemoryVolume;
    use liftbridge_metadata_raft::LogIndex;
    use liftbridge_types::BrokerId;

    use super::*;

    fn defaults_with(streams: StreamSettings) -> ServerDefaults {
        let config = BrokerConfig::new(Arc::new(MemoryVolume::new()), BrokerId::new("a").unwrap());
        ServerDefaults::new(&BrokerConfig { stream_defaults: streams, ..config })
    }

    fn agreed_with(other: &ServerDefaults) -> Option<Arc<AgreedSettings>> {
        let ranks = other.declared();
        Some(Arc::new(AgreedSettings { ranks, first_index: LogIndex::new(10), changed: Default::default() }))
    }

    #[test]
    fn a_server_goes_by_the_agreed_values_and_names_its_own() {
        let unusual = StreamSettings {
            retention_max_bytes: Some(4096),
            retention_max_messages: Some(7),
            retention_max_age: None,
            segment_max_bytes: 100,
            compact_enabled: true,
            compact_lag_min: Duration::from_secs(2),
            compact_lag_max: Some(Duration::from_secs(3)),
            duplicate_window: Duration::ZERO,
            min_isr: Some(1),
            ..StreamSettings::default()
        };
        let here = defaults_with(StreamSettings::default());
        here.follow(agreed_with(&defaults_with(unusual.clone())));
        assert_eq!(here.applied().streams, unusual);
        assert_eq!(here.differences().len(), 9);
        assert!(
            here.differences()[2].starts_with("`streams.retention.max.age` is 168h here, but the cluster goes by unl")
        );
    }

    #[test]
    fn a_server_syncs_at_least_as_often_as_it_is_configured_to() {
        let with_sync = |sync| defaults_with(StreamSettings { sync, ..StreamSettings::default() });
        let [often, seldom] = [1, 2].map(|seconds| SyncPolicy::Interval(Duration::from_secs(seconds)));
        for (safer, weaker) in [(SyncPolicy::Commit, often), (often, seldom), (seldom, SyncPolicy::Never)] {
            for (own, agreed) in [(safer, weaker), (weaker, safer)] {
                let here = with_sync(own);
                here.follow(agreed_with(&with_sync(agreed)));
                assert_eq!(here.applied().streams.sync, safer);
            }
        }
    }

    #[test]
    fn a_default_limit_has_the_new_rule_only_for_streams_from_after_the_upgrade() {
        let here = defaults_with(StreamSettings { retention_max_bytes: Some(4096), ..StreamSettings::default() });
        here.follow(agreed_with(&here));
        let rule_of = |id| {
            let settings = here.applied().settings_of(StreamId::new(id), &SettingOverrides::default());
            settings.topic_configs.get::<String>(TopicConfigs::BYTES_RULE)
        };
        assert_eq!([rule_of(9), rule_of(11)], [None, Some(TopicConfigs::AT_MOST.to_owned())]);
    }
}
