//! Creates the streams of the servers, and tells them from streams of users that have the same names.

use liftbridge_metadata_raft::{CreateStream, ReplicaCount};
use liftbridge_types::internal_streams::{InternalStream, named};
use liftbridge_types::{StreamName, Subject, Timestamp};

use crate::cluster::ClusterMember;

/// The command that creates a stream. The stream does not listen on its subject, so a caller may name another one.
pub(crate) fn definition_of(stream: InternalStream, at: Timestamp) -> CreateStream {
    CreateStream {
        name: StreamName::new(stream.name).expect("the table has legal names"),
        subject: Subject::new(stream.name).expect("the table's names are legal subjects"),
        group: None,
        partitions: stream.partitions,
        replicas: ReplicaCount::UpTo(stream.replicas),
        overrides: stream.keeps.settings(),
        at,
    }
}

impl ClusterMember {
    /// Whether a stream belongs to the servers, or will when they create it.
    pub(crate) fn owns(&self, name: &str) -> bool {
        named(name).is_some_and(|stream| !stream.was_free || self.is_stream_own(name) != Some(false))
    }

    /// `None` if there is no such stream.
    pub(crate) fn is_stream_own(&self, name: &str) -> Option<bool> {
        self.metadata.state().streams().get(name).map(|stream| matches!(stream.replicas, ReplicaCount::UpTo(_)))
    }
}
