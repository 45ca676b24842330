//! The configuration of the servers of one world. Sizes and times are so small that runs often meet every edge
//! case.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_broker::{
    ActivityConfig, ArchiveConfig, BrokerConfig, ClusterConfig, CursorsConfig, GroupTimeouts, ProducerLimits,
    ScrubConfig, SyncRules,
};
use liftbridge_commitlog::{KeyRing, LogOptions, MasterKey, SyncPolicy};
use liftbridge_dice::Dice;
use liftbridge_kafka::{GroupRules, KafkaConfig, ListenerAddresses, TopicDefaults};
use liftbridge_mqtt::{ConnectionConfig, IfRefused, MqttConfig, Overlaps};
use liftbridge_transactions::Rules;
use liftbridge_types::{AckPolicy, BrokerId, HostPort, StreamName, StreamSettings, TopicConfigs};

use super::bucket::{Bucket, URL};
use super::checkers::PublishedActivity;
use super::defaults::Defaults;
use super::member::SESSION;
use super::mqtt::DEFAULT_STREAM;
use super::watched_volume::WatchedVolume;
use super::words::server;

/// How long an in-sync replica may lag.
pub(super) const LAG_MAX: Duration = Duration::from_secs(3);
/// How long the cluster may take to fence a dead server, also if that was the controller.
pub(super) const FENCING_MAX: Duration = Duration::from_secs(4);
/// How long a sync may take in the worlds with racks.
pub(super) const DISK_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a server is dead before its replicas are rebuilt.
pub(super) const BALANCING_DELAY: Duration = Duration::from_secs(4);
/// How long tombstones stay in the streams that remove them.
pub(super) const DELETE_RETENTION: Duration = Duration::from_secs(2);
/// How long a consumer may be silent, and how long the report about its coordinator counts.
pub(super) const GROUP_TIMEOUTS: GroupTimeouts =
    GroupTimeouts { consumer: Duration::from_secs(1), coordinator: Duration::from_secs(5) };
/// After how many commands a snapshot is taken. This is low, so that servers that lag behind get the whole state.
const SNAPSHOT_THRESHOLD: u64 = 25;
/// How many transactional names a coordinator has room for. Each takes more than 512 bytes.
pub(super) const NAMES_MAX: u64 = 8;

/// The configuration of a server. Those of one world differ only in `defaults` and `has_kafka_listener`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Settings {
    pub(super) sync: SyncPolicy,
    log_options: LogOptions,
    pub(super) segment_bytes_max: u64,
    /// The usual limit on the messages of a partition.
    pub(super) messages_kept: Option<u64>,
    /// `None` = the usual ones.
    pub(super) defaults: Option<Defaults>,
    pub(super) has_kafka_listener: bool,
    pub(super) cleaner_interval: Duration,
    park_after: Duration,
    batch_messages_max: usize,
    window_bytes: usize,
    syncs: SyncRules,
    voters_max: Option<usize>,
    publishes_activity: bool,
    scrub_interval: Option<Duration>,
    pub(super) repeating: Repeating,
    pub(super) racks: Option<Racks>,
    pub(super) has_mqtt: bool,
    pub(super) has_jetstream: bool,
    pub(super) has_tables: bool,
}

/// The racks of a world, and how many of its servers vote.
#[derive(Clone, Copy, Debug)]
pub(super) struct Racks {
    /// One letter for each server.
    names: &'static str,
    voter_count: usize,
}

impl Racks {
    /// Three seeds in seven have racks. Mostly the first servers share one, so the order of arrival places badly.
    pub(super) fn of_seed(seed: u64) -> Option<Self> {
        let mut dice = Dice::new(seed.rotate_left(40));
        let names = ["aabcb", "aaabc", "aabbc", "abcab", "aaabb"][dice.index(5)];
        matches!(seed % 7, 2..=4).then(|| Self { names, voter_count: if dice.percent(60) { 3 } else { 5 } })
    }

    fn cluster_config(self, id: &BrokerId) -> ClusterConfig {
        let rack = (1..).zip(self.names.chars()).find(|(number, _)| *number == server(id));
        ClusterConfig {
            rack: rack.map(|(_, name)| name.to_string()),
            voters: Some(self.voter_count),
            disk_timeout: DISK_TIMEOUT,
            ..ClusterConfig::default()
        }
    }
}

/// What a world does about repeated messages.
#[derive(Clone, Copy, Debug)]
pub(super) struct Repeating {
    kind: RepeatingKind,
    pub(super) limits: ProducerLimits,
    pub(super) id_window: Duration,
    /// Whether streams have optimistic concurrency control. Only without it do messages share a proposal.
    pub(super) expects_offsets: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RepeatingKind {
    /// No client repeats a message.
    Off,
    /// Partitions have room for all producers and ids, and no clock is so wrong that a producer expires.
    Remembered,
    /// There is room for a few only, and in some worlds producers expire soon.
    Forgotten,
}

impl Repeating {
    fn off() -> Self {
        let id_window = StreamSettings::default().duplicate_window;
        Self { kind: RepeatingKind::Off, limits: ProducerLimits::default(), id_window, expects_offsets: true }
    }

    /// Only half of the seeds have clients that repeat messages, so the others keep the runs that once found bugs.
    pub(super) fn of_seed(seed: u64) -> Self {
        if !matches!(seed % 4, 1 | 2) {
            return Self::off();
        }
        let limits = ProducerLimits::default();
        let mut dice = Dice::new(seed.rotate_left(32));
        let (kind, limits) = if dice.percent(25) {
            let expire_after =
                if dice.percent(40) { Duration::from_secs(2 + dice.below(8)) } else { limits.expire_after };
            let (producers_bytes_max, ids_bytes_max) = (1500 + dice.index(4000), 800 + dice.index(3000));
            (RepeatingKind::Forgotten, ProducerLimits { producers_bytes_max, ids_bytes_max, expire_after })
        } else {
            (RepeatingKind::Remembered, ProducerLimits { expire_after: Duration::from_hours(24 * 365 * 50), ..limits })
        };
        let id_window = Duration::from_secs([2, 10, 120, 120][dice.index(4)]);
        Self { kind, limits, id_window, expects_offsets: dice.percent(30) }
    }

    /// Whether clients repeat messages.
    pub(super) fn is_on(&self) -> bool {
        self.kind != RepeatingKind::Off
    }

    /// Whether producers expire while their clients still repeat messages.
    pub(super) fn expires_soon(&self) -> bool {
        self.limits.expire_after < ProducerLimits::default().expire_after
    }

    /// Whether partitions may forget a producer or an id at any time.
    pub(super) fn forgets(&self) -> bool {
        self.kind == RepeatingKind::Forgotten
    }
}

impl Settings {
    /// A random configuration.
    pub(super) fn roll(dice: &mut Dice, repeating: Repeating) -> Self {
        let log_options = LogOptions {
            index_interval_bytes: 100 + u32::try_from(dice.below(400)).expect("it is small"),
            checkpoint_interval_bytes: 200 + dice.below(8000),
            tail_bytes_max: dice.index(3000),
            ..LogOptions::default()
        };
        Self {
            sync: match dice.below(10) {
                0 => SyncPolicy::Never,
                1 => SyncPolicy::Interval(Duration::from_millis(10 + dice.below(1000))),
                _ => SyncPolicy::Commit,
            },
            log_options,
            segment_bytes_max: 500 + dice.below(4000),
            messages_kept: dice.percent(30).then_some(60),
            cleaner_interval: Duration::from_millis(100 + dice.below(4000)),
            park_after: Duration::from_millis(500 + dice.below(10_000)),
            batch_messages_max: 1 + dice.index(8),
            window_bytes: 500 + dice.index(3000),
            syncs: Self::roll_syncs(dice),
            voters_max: dice.percent(30).then_some(3),
            publishes_activity: dice.percent(40),
            scrub_interval: dice.percent(30).then(|| Duration::from_secs(5 + dice.below(20))),
            repeating,
            defaults: None,
            has_kafka_listener: true,
            racks: None,
            has_mqtt: false,
            has_jetstream: false,
            has_tables: false,
        }
    }

    /// Some worlds sync only their smaller batches through the journal. Its ring has a few files of a few rounds each.
    fn roll_syncs(dice: &mut Dice) -> SyncRules {
        let mut syncs = SyncRules::default();
        syncs.journal.entry_bytes_max = [150, 300, 300, 600, u64::MAX][dice.index(5)];
        syncs.ring_bytes_max = [16, 48, 48, 64, 64][dice.index(5)] * 1024;
        syncs.journal.settle_bytes = 500 + dice.below(16_000);
        syncs.journal.log_sync_bytes = syncs.journal.settle_bytes / 4;
        syncs.journal.round_share_bytes = syncs.journal.settle_bytes / 16;
        syncs
    }

    /// Gives the servers a listener for MQTT, and the usual memory for the message ids of QoS 2 and wills.
    pub(super) fn enable_mqtt(&mut self) {
        self.has_mqtt = true;
        // The topics get few messages, and retention must still overtake some sessions.
        self.messages_kept = self.messages_kept.and(Some(10));
        self.repeating = Repeating { expects_offsets: false, ..Repeating::off() };
    }

    /// Gives the servers a NATS endpoint, and the usual memory for message ids.
    pub(super) fn enable_jetstream(&mut self) {
        self.has_jetstream = true;
        self.repeating = Repeating { expects_offsets: false, ..Repeating::off() };
    }

    /// The configuration of the listener for MQTT, if there is one.
    pub(super) fn mqtt_config(&self) -> Option<MqttConfig> {
        self.has_mqtt.then(|| MqttConfig {
            address: HostPort { host: "server".to_owned(), port: 1883 },
            default_stream: StreamName::new(DEFAULT_STREAM).expect("a legal name"),
            // Sessions must outlast a clock that is years ahead.
            session_expiry_max: Duration::from_secs(u32::MAX.into()),
            filters_max: 1000,
            connection: ConnectionConfig {
                if_refused: IfRefused::Close,
                overlaps: Overlaps::CopyForEachId,
                filters_max: 1000,
                shared_filters_max: 32,
                in_flight_max: 100,
            },
        })
    }

    /// Whether a server may lose acknowledged records when its power fails. Then other replicas must have them.
    pub(super) fn is_lossy(&self) -> bool {
        self.sync != SyncPolicy::Commit
    }

    /// The configuration of one server. `boot` is the number of its machine's boot.
    pub(super) fn of_server(&self, id: BrokerId, volume: WatchedVolume, boot: u64) -> BrokerConfig {
        let mut config = BrokerConfig {
            has_kafka_listener: self.has_kafka_listener,
            keys: keys(),
            stream_defaults: StreamSettings {
                cleaner_interval: self.cleaner_interval,
                segment_max_bytes: self.segment_bytes_max,
                optimistic_concurrency_control: self.repeating.expects_offsets,
                duplicate_window: self.repeating.id_window,
                sync: self.sync,
                ..StreamSettings::default()
            },
            log_options: self.log_options,
            boot_id: Some(format!("boot {boot}")),
            batch_messages_max: self.batch_messages_max,
            park_after: self.park_after,
            syncs: self.syncs,
            producers: self.repeating.limits,
            replica_window_bytes: self.window_bytes,
            snapshot_threshold: SNAPSHOT_THRESHOLD,
            group_timeouts: GROUP_TIMEOUTS,
            kafka_groups: group_rules(),
            transactions: Rules { bytes_max: NAMES_MAX * 512, expiry_min: Duration::from_secs(1), ..Rules::default() },
            cursors: CursorsConfig { partitions: 2, replicas: 3 },
            activity: self.publishes_activity.then_some(ActivityConfig {
                publish_timeout: Duration::from_secs(2),
                ack_policy: AckPolicy::All,
                encode: PublishedActivity::encode,
            }),
            // A rest between two reads would never end, because no time passes while a server works.
            scrub: self.scrub_interval.map(|interval| ScrubConfig { bytes_per_second: u64::MAX, interval }),
            cluster: ClusterConfig {
                replica_lag_max: LAG_MAX,
                voters_max: self.voters_max,
                balancing_delay: BALANCING_DELAY,
                ..self.racks.map(|racks| racks.cluster_config(&id)).unwrap_or_default()
            },
            ..BrokerConfig::new(Arc::new(volume), id)
        };
        self.defaults.unwrap_or(Defaults::usual(self.messages_kept)).configure(&mut config);
        config
    }
}

/// The topic configs of a compacted stream that removes its tombstones, and is compacted after each change.
pub(super) fn removing_tombstones() -> TopicConfigs {
    let mut configs = TopicConfigs::default();
    configs.set(TopicConfigs::DELETE_RETENTION, &DELETE_RETENTION.as_millis().to_string());
    configs.set(TopicConfigs::REMOVES_TOMBSTONES, "true");
    configs.set(TopicConfigs::DIRTY_RATIO_MIN, "0");
    configs
}

pub(super) fn keys() -> KeyRing {
    let key = MasterKey::new("simulated", &[7; 32]).expect("32 bytes are a key");
    KeyRing::new(vec![key]).expect("there is one")
}

pub(super) fn archive_config(bucket: Bucket) -> ArchiveConfig {
    let (stores, url, interval) = (Arc::new(bucket), Some(URL.to_owned()), Duration::from_secs(2));
    ArchiveConfig { stores, url, interval, ..ArchiveConfig::default() }
}

fn group_rules() -> GroupRules {
    GroupRules {
        consumer_session_timeout_ms: SESSION.as_millis().try_into().expect("it is short"),
        // Offsets must outlast the cuts of a federation, and a wrong clock before an upgrade.
        offsets_retention_ms: i64::MAX,
        ..GroupRules::default()
    }
}

/// The configuration of a server's listener for Kafka's clients. Its port is the number of the server.
pub(super) fn kafka_config(server: u64) -> KafkaConfig {
    let address = HostPort { host: "server".to_owned(), port: server.try_into().expect("there are few") };
    KafkaConfig {
        listeners: vec![ListenerAddresses { bind: address.clone(), advertised: address }],
        connections_max: 1000,
        request_bytes_max: 1024 * 1024,
        topics: TopicDefaults { is_auto_created: false, partitions: 1, replicas: 3 },
        groups: group_rules(),
    }
}
