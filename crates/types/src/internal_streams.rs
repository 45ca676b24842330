//! The table of the streams that belong to the servers. Clients can neither create nor delete them, and only a rule
//! with the full name gives a right to one.

use std::time::Duration;

use crate::names::KAFKA_GROUPS;
use crate::stream_settings::SettingOverrides;
use crate::sync_policy::SyncPolicy;

/// A stream of the servers, as it is created. Changing a row changes no stream that exists.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct InternalStream {
    /// Its name.
    pub name: &'static str,
    /// In a table, this number decides which server keeps a key.
    pub partitions: u32,
    /// In a smaller cluster, every server has a replica.
    pub replicas: u32,
    /// Which records it keeps.
    pub keeps: Keeps,
    /// Whether earlier releases let clients create a stream with this name. Then such a stream may be a user's.
    /// Only the two streams of the Go server were never free. They also keep its weaker guards: a client can pause
    /// them, and can publish to them while no rules are enforced.
    pub was_free: bool,
    /// `None` = the server's policy. Some streams must sync before they commit: if a power cut took a record back, a
    /// transaction would be torn, a job repeated, or a schema's id given twice.
    pub sync: Option<SyncPolicy>,
}

/// Which records a stream keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Keeps {
    /// The newest value of each key for ever, whatever the server's defaults are.
    Table,
    /// All records, for as long as the server's defaults say.
    Events,
    /// All records, within limits of its own.
    EventsWithin {
        /// The greatest age.
        age: Duration,
        /// The greatest size.
        bytes: u64,
    },
}

/// Declares the rows and their list together, so that no stream lacks the guards that go by the list.
macro_rules! rows {
    ($($(#[$doc:meta])* $row:ident = $stream:expr;)*) => {
        $($(#[$doc])* pub const $row: InternalStream = $stream;)*

        /// All streams of the servers.
        pub const ALL: &[InternalStream] = &[$($row),*];
    };
}

rows! {
    /// What happens to streams, groups and brokers.
    ACTIVITY = InternalStream {
        name: "__activity",
        partitions: 1,
        replicas: 3,
        keeps: Keeps::Events,
        was_free: false,
        sync: None,
    };
    /// Its size has a limit, because clients without a login can cause records and must not fill the disks.
    AUDIT = InternalStream {
        name: "__audit",
        partitions: 1,
        replicas: 3,
        keeps: Keeps::EventsWithin { age: Duration::from_hours(30 * 24), bytes: 4 << 30 },
        was_free: true,
        sync: None,
    };
    /// The server's settings replace both numbers.
    CURSORS = InternalStream {
        name: "__cursors",
        partitions: 1,
        replicas: 3,
        keeps: Keeps::Table,
        was_free: false,
        sync: None,
    };
    /// The members and offsets of Kafka's groups.
    GROUPS_OF_KAFKA = InternalStream {
        name: KAFKA_GROUPS,
        partitions: 8,
        replicas: 3,
        keeps: Keeps::Table,
        was_free: true,
        sync: None,
    };
    /// The transactional names, each with its newest transaction. The ids of producers depend on the 8.
    TRANSACTIONS = InternalStream {
        name: "__transactions",
        partitions: 8,
        replicas: 3,
        keeps: Keeps::Table,
        was_free: true,
        sync: Some(SyncPolicy::Commit),
    };
    /// Which messages each queue has done, and which are open.
    QUEUES = InternalStream {
        name: "__queues",
        partitions: 8,
        replicas: 3,
        keeps: Keeps::Table,
        was_free: true,
        sync: Some(SyncPolicy::Commit),
    };
    /// The registry of schemas.
    SCHEMAS = InternalStream {
        name: "__schemas",
        partitions: 1,
        replicas: 3,
        keeps: Keeps::Table,
        was_free: true,
        sync: Some(SyncPolicy::Commit),
    };

    /// The sessions of MQTT's clients.
    MQTT_SESSIONS = InternalStream {
        name: "__mqtt",
        partitions: 8,
        replicas: 3,
        keeps: Keeps::Table,
        was_free: true,
        sync: Some(SyncPolicy::Commit),
    };

    /// MQTT's retained messages. They are in one partition, because a topic filter can match any of them.
    MQTT_RETAINED = InternalStream {
        name: "__mqtt_retained",
        partitions: 1,
        replicas: 3,
        keeps: Keeps::Table,
        was_free: true,
        sync: Some(SyncPolicy::Commit),
    };
}

/// The row with this name.
#[inline]
pub fn named(name: &str) -> Option<&'static InternalStream> {
    ALL.iter().find(|stream| stream.name == name)
}

/// Whether earlier releases let clients create a stream with this reserved name.
#[inline]
pub fn was_free(name: &str) -> bool {
    named(name).is_some_and(|stream| stream.was_free)
}

/// Whether a name belongs to the servers.
#[inline]
pub fn is_reserved(name: &str) -> bool {
    named(name).is_some()
}

/// Whether a name begins like those of the servers, and so may belong to them now or in a later release. Users may have
/// such streams, but no stream gets such a name as a side effect of a setting, a queue or a link.
#[inline]
pub fn has_reserved_prefix(name: &str) -> bool {
    name.starts_with("__")
}

/// Whether a stream is bookkeeping, ours or that of a tool such as Debezium. Lists, patterns and traces pass over it
/// unless a user asks for it.
#[inline]
pub fn is_bookkeeping(name: &str) -> bool {
    has_reserved_prefix(name)
}

/// Segments of a table are small, because a new leader reads the whole partition, and only sealed segments are
/// compacted.
const TABLE_SEGMENT_BYTES: u64 = 16 * 1024 * 1024;

impl Keeps {
    /// The settings of such a stream.
    pub fn settings(self) -> SettingOverrides {
        let events = SettingOverrides {
            compact_enabled: Some(false),
            // A pause is an event of `__activity`, and publishing that event would resume that stream.
            auto_pause_time: Some(Duration::ZERO),
            optimistic_concurrency_control: Some(false),
            ..SettingOverrides::default()
        };
        let within = |age, bytes| SettingOverrides {
            retention_max_age: Some(age),
            retention_max_bytes: Some(bytes),
            retention_max_messages: Some(0),
            ..events.clone()
        };
        match self {
            Self::Events => events,
            Self::EventsWithin { age, bytes } => within(age, bytes),
            // 0 = no limit.
            Self::Table => SettingOverrides {
                segment_max_bytes: Some(TABLE_SEGMENT_BYTES),
                compact_enabled: Some(true),
                ..within(Duration::ZERO, 0)
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::StreamSettings;

    #[test]
    fn each_stream_of_the_servers_has_the_prefix_that_the_guards_look_for() {
        assert!(ALL.iter().all(|stream| has_reserved_prefix(stream.name) && is_bookkeeping(stream.name)));
        assert!(has_reserved_prefix("__debezium-heartbeat") && !is_reserved("__debezium-heartbeat"));
        assert!(!has_reserved_prefix("_schemas") && !is_bookkeeping("orders__eu"));
    }

    #[test]
    fn no_default_of_the_server_removes_a_key_from_a_table_or_pauses_a_stream() {
        let harsh = StreamSettings::default().with_overrides(&SettingOverrides {
            retention_max_age: Some(Duration::from_secs(1)),
            retention_max_bytes: Some(1),
            retention_max_messages: Some(1),
            auto_pause_time: Some(Duration::from_secs(1)),
            optimistic_concurrency_control: Some(true),
            ..SettingOverrides::default()
        });
        for stream in ALL {
            let overrides = stream.keeps.settings();
            let settings = harsh.with_overrides(&overrides);
            assert!(settings.auto_pause_time.is_none() && !settings.optimistic_concurrency_control, "{stream:?}");
            if matches!(stream.keeps, Keeps::Table) {
                assert_eq!(settings, StreamSettings::default().with_overrides(&overrides), "{stream:?}");
            }
        }
    }
}
