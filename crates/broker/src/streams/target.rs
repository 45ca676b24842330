//! The partition that a request names.

use std::sync::Arc;

use liftbridge_partition::{Publish, PublishError, Writer};
use liftbridge_types::{AckPolicy, PartitionId};

use super::inflow::source_of_mirror;
use crate::streams::{LocalPartition, LocalStream};

/// The partition that a message goes to, with its stream.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    pub(crate) stream: Arc<LocalStream>,
    pub(crate) id: PartitionId,
    pub(crate) partition: Arc<LocalPartition>,
}

impl Target {
    /// Refuses a message that the partition cannot store in its present state.
    pub(crate) fn admits(&self, writer: Writer, ack_policy: AckPolicy) -> Result<(), PublishError> {
        if self.partition.is_readonly() {
            return Err(PublishError::Readonly { partition: self.id });
        }
        self.stream.policy.admits(writer, ack_policy, self.id).map_err(|refusal| {
            match (refusal, source_of_mirror(&self.stream.settings.topic_configs)) {
                (PublishError::Readonly { partition }, Some(origin)) => PublishError::Mirrored { partition, origin },
                (refusal, _) => refusal,
            }
        })
    }

    /// The same for a publisher's message, which may come again during a switch.
    pub(crate) fn admits_message(&self, request: &Publish) -> Result<(), PublishError> {
        if !request.is_transactional {
            self.stream.policy.check_not_switching()?;
        }
        self.admits(Writer::Client, request.ack_policy)
    }

    /// Whether a message is for this stream and partition.
    pub(crate) fn is_of(&self, request: &Publish) -> bool {
        self.id.to_wire() == request.partition && self.stream.name.as_str() == &*request.stream
    }
}
