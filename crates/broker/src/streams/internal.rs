//! Creates the streams of the servers, and tells them from streams of users that have the same names.

use liftbridge_metadata_raft::{CreateStream, ReplicaCount};
use liftbridge_types::internal_streams::{InternalStream, SCHEMAS, is_reserved};
use liftbridge_types::{SettingOverrides, StreamName, Subject, Timestamp};

use crate::cluster::ClusterMember;

/// The command that creates a stream. The stream does not listen on its subject, so a caller may name another one.
pub(crate) fn definition_of(stream: InternalStream, at: Timestamp) -> CreateStream {
    CreateStream {
        name: StreamName::new(stream.name).expect("the table has legal names"),
        subject: Subject::new(stream.name).expect("the table's names are legal subjects"),
        group: None,
        partitions: stream.partitions,
        replicas: ReplicaCount::UpTo(stream.replicas),
        overrides: settings_of(stream),
        at,
    }
}

fn settings_of(stream: InternalStream) -> SettingOverrides {
    let mut settings = SettingOverrides { sync: stream.sync, ..stream.keeps.settings() };
    // The registry has no coordinator. Each server appends a change at the offset at which it has decided on it.
    if stream.name == SCHEMAS.name {
        settings.optimistic_concurrency_control = Some(true);
    }
    settings
}

impl ClusterMember {
    /// Whether a stream belongs to the servers, or will when they create it.
    pub(crate) fn owns(&self, name: &str) -> bool {
        is_reserved(name) && self.is_stream_own(name) != Some(false)
    }

    /// `None` if there is no such stream.
    pub(crate) fn is_stream_own(&self, name: &str) -> Option<bool> {
        self.metadata.state().streams().get(name).map(|stream| stream.is_internal)
    }
}
