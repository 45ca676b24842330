//! What the metadata log says about a partition, as far as this partition has applied it.

use liftbridge_replication::{Assignment, BrokerLife, Role};
use liftbridge_types::{BrokerId, BrokerIncarnation, Offset, StreamSettings};

use crate::context::PartitionContext;

/// What the metadata log says about a partition.
#[derive(Debug)]
pub(crate) struct PartitionMetadata {
    /// The partition's replicas, as committed to the metadata log. Its `in_sync_min` is the upper limit for the
    /// stream's setting.
    pub(crate) assignment: Assignment,
    /// The incarnation of this broker, once the metadata log has assigned it.
    pub(crate) incarnation: Option<BrokerIncarnation>,
    /// The settings of its stream.
    pub(crate) settings: StreamSettings,
    /// Whether publishes are refused. A pause does not change this.
    pub(crate) readonly: bool,
    /// Whether the partition is paused. A paused partition is open only for its replicas, if at all.
    pub(crate) is_paused: bool,
}

impl PartitionMetadata {
    /// The replicas with the stream's own minimum of in-sync replicas, which cannot exceed the assignment's
    /// `in_sync_min`.
    pub(crate) fn assignment_as_set(&self) -> Assignment {
        let limit = self.assignment.in_sync_min.unwrap_or(u32::MAX);
        let in_sync_min = self.settings.min_isr.map(|minimum| minimum.min(limit));
        Assignment { in_sync_min, ..self.assignment.clone() }
    }

    /// The role that the metadata log gives this broker. In a partition with several replicas, the broker waits
    /// until it knows its incarnation.
    pub(crate) fn role_of(&self, broker: &BrokerId) -> Role {
        match self.incarnation {
            None if self.assignment.replicas.len() > 1 => Role::Waiting,
            incarnation => {
                let (id, incarnation) = (broker.clone(), incarnation.unwrap_or_default());
                self.assignment.role_of(&BrokerLife { id, incarnation })
            }
        }
    }

    /// This replica's incarnation: that of the process, or a later one that began when this broker got the
    /// partition.
    pub(crate) fn life_of(&self, broker: &BrokerId) -> BrokerLife {
        let incarnation = self.incarnation.max(joined(&self.assignment, broker)).unwrap_or_default();
        BrokerLife { id: broker.clone(), incarnation }
    }

    /// The offset at which a log with this end has to begin at least. An only replica that has lost archived records
    /// continues after them. Otherwise it would give their offsets to other records. A leader of several replicas first
    /// asks the others, which may have committed records after the archived ones.
    pub(crate) fn start_min(&self, context: &PartitionContext, log_end: Offset) -> Offset {
        let archived_end = context.published_state.archived_end();
        let lacks_archived = !self.is_replicated() && self.is_led_by(&context.broker_id) && log_end < archived_end;
        if lacks_archived { archived_end.max(self.assignment.trimmed_to) } else { self.assignment.trimmed_to }
    }

    /// Whether this broker leads the partition.
    pub(crate) fn is_led_by(&self, broker: &BrokerId) -> bool {
        self.assignment.leader.as_ref() == Some(broker)
    }

    /// Whether the partition has several replicas.
    pub(crate) fn is_replicated(&self) -> bool {
        self.assignment.replicas.len() > 1
    }
}

/// The incarnation in which a broker got the partition.
pub(crate) fn joined(assignment: &Assignment, broker: &BrokerId) -> Option<BrokerIncarnation> {
    assignment.joined.iter().find(|life| life.id == *broker).map(|life| life.incarnation)
}
