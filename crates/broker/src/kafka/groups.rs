//! Lets operators see Kafka's groups through the other listeners.

use std::sync::Arc;

use liftbridge_auth::Authorized;

use crate::broker::KafkaCalls;
use crate::kafka_groups::{KafkaGroup, KafkaGroupQuery, KafkaGroups, KafkaGroupsError};

impl KafkaCalls<'_> {
    /// Makes the coordinator known. It must not keep the broker alive.
    pub fn attach_groups(self, groups: Arc<dyn KafkaGroups>) {
        self.node.kafka_groups.get_or_init(|| groups);
    }

    /// Groups in this partition of `__kafka_groups`, by id.
    ///
    /// # Errors
    /// See [`KafkaGroupsError`].
    pub async fn describe_groups(
        self,
        _request: &Authorized<()>,
        partition: i32,
        query: KafkaGroupQuery,
    ) -> Result<Vec<KafkaGroup>, KafkaGroupsError> {
        self.group_log(partition).map_err(|_| KafkaGroupsError::NotLeader)?;
        self.node.kafka_groups.get().ok_or(KafkaGroupsError::NoListener)?.describe(partition, query).await
    }
}
