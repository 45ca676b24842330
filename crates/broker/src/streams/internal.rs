//! The table of the streams that belong to the servers. Clients can neither create nor delete them.

use std::time::Duration;

use liftbridge_metadata_raft::{CreateStream, ReplicaCount};
use liftbridge_types::{KAFKA_GROUPS, SettingOverrides, StreamName, Subject, Timestamp};

use crate::cluster::ClusterMember;

/// A stream of the servers, as it is created. Changing a row changes no stream that exists.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InternalStream {
    pub(crate) name: &'static str,
    /// In a table, this number decides which server keeps a key.
    pub(crate) partitions: u32,
    /// In a smaller cluster, every server has a replica.
    pub(crate) replicas: u32,
    pub(crate) keeps: Keeps,
    /// Whether earlier releases let clients create a stream with this name. Then such a stream may be a user's.
    pub(crate) was_free: bool,
}

/// Which records a stream keeps.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Keeps {
    /// The newest value of each key for ever, whatever the server's defaults are.
    Table,
    /// All records, for as long as the server's defaults say.
    Events,
    /// All records, up to this age and this size.
    EventsWithin { age: Duration, bytes: u64 },
}

pub(crate) const ACTIVITY: InternalStream =
    InternalStream { name: "__activity", partitions: 1, replicas: 3, keeps: Keeps::Events, was_free: false };

/// Its size has a limit, because clients without a login can cause records and must not fill the disks.
pub(crate) const AUDIT: InternalStream = InternalStream {
    name: "__audit",
    partitions: 1,
    replicas: 3,
    keeps: Keeps::EventsWithin { age: Duration::from_hours(30 * 24), bytes: 4 << 30 },
    was_free: true,
};

/// The server's settings replace both numbers.
pub(crate) const CURSORS: InternalStream =
    InternalStream { name: "__cursors", partitions: 1, replicas: 3, keeps: Keeps::Table, was_free: false };

pub(crate) const GROUPS_OF_KAFKA: InternalStream =
    InternalStream { name: KAFKA_GROUPS, partitions: 8, replicas: 3, keeps: Keeps::Table, was_free: true };

const ALL: [InternalStream; 4] = [ACTIVITY, AUDIT, CURSORS, GROUPS_OF_KAFKA];

/// Segments of a table are small, because a new leader reads the whole partition, and only sealed segments are
/// compacted.
const TABLE_SEGMENT_BYTES: u64 = 16 * 1024 * 1024;

impl InternalStream {
    /// The command that creates it. The stream does not listen on its subject, so a caller may name another one.
    pub(crate) fn definition(self, at: Timestamp) -> CreateStream {
        CreateStream {
            name: StreamName::new(self.name).expect("the table has legal names"),
            subject: Subject::new(self.name).expect("the table's names are legal subjects"),
            group: None,
            partitions: self.partitions,
            replicas: ReplicaCount::UpTo(self.replicas),
            overrides: self.keeps.settings(),
            at,
        }
    }
}

impl Keeps {
    fn settings(self) -> SettingOverrides {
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

impl ClusterMember {
    /// Whether a stream belongs to the servers, or will when they create it.
    pub(crate) fn owns(&self, name: &str) -> bool {
        is_reserved(name) && (!was_free(name) || self.is_stream_own(name) != Some(false))
    }

    /// `None` if there is no such stream.
    pub(crate) fn is_stream_own(&self, name: &str) -> Option<bool> {
        self.metadata.state().streams().get(name).map(|stream| matches!(stream.replicas, ReplicaCount::UpTo(_)))
    }
}

/// Whether a name belongs to the servers.
pub(crate) fn is_reserved(name: &str) -> bool {
    ALL.iter().any(|stream| stream.name == name)
}

/// Whether earlier releases let clients create a stream with this reserved name.
pub(crate) fn was_free(name: &str) -> bool {
    ALL.iter().any(|stream| stream.was_free && stream.name == name)
}

#[cfg(test)]
mod tests {
    use liftbridge_types::StreamSettings;

    use super::*;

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
            let overrides = stream.definition(Timestamp::EPOCH).overrides;
            let settings = harsh.with_overrides(&overrides);
            assert!(settings.auto_pause_time.is_none() && !settings.optimistic_concurrency_control, "{stream:?}");
            if matches!(stream.keeps, Keeps::Table) {
                assert_eq!(settings, StreamSettings::default().with_overrides(&overrides), "{stream:?}");
            }
        }
    }
}
