//! A stream to create, with the choices of its creator.

use liftbridge_types::SettingOverrides;

/// How many servers keep each partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicationFactor {
    /// This many.
    Count(u32),
    /// Every server of the cluster.
    EveryServer,
}

/// A stream to create. By default it has one partition with one replica, is attached to the subject with its own
/// name, and uses the settings of the server.
#[derive(Clone, Debug)]
#[must_use]
pub struct NewStream {
    pub(crate) name: String,
    pub(crate) subject: Option<String>,
    pub(crate) group: String,
    pub(crate) partition_count: u32,
    pub(crate) replication_factor: ReplicationFactor,
    pub(crate) settings: SettingOverrides,
}

impl NewStream {
    /// A stream with this name.
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            subject: None,
            group: String::new(),
            partition_count: 1,
            replication_factor: ReplicationFactor::Count(1),
            settings: SettingOverrides::default(),
        }
    }

    /// Attaches the stream to this subject. In a subject `*` stands for one token, and a final `>` for one or more.
    pub fn subject(mut self, subject: impl Into<String>) -> Self {
        self.subject = Some(subject.into());
        self
    }

    /// Adds the stream to a group that shares the messages of the subject. Each message reaches one stream of the
    /// group.
    pub fn group(mut self, group: impl Into<String>) -> Self {
        self.group = group.into();
        self
    }

    /// Sets the number of partitions.
    pub fn partitions(mut self, count: u32) -> Self {
        self.partition_count = count;
        self
    }

    /// Sets how many servers keep each partition.
    pub fn replication_factor(mut self, factor: ReplicationFactor) -> Self {
        self.replication_factor = factor;
        self
    }

    /// Sets the settings that differ from those of the server.
    pub fn settings(mut self, settings: SettingOverrides) -> Self {
        self.settings = settings;
        self
    }
}
