//! What all connections share.

use liftbridge_broker::Broker;
use liftbridge_gate::Gate;
use tokio_util::sync::CancellationToken;

use crate::calls::SessionBytes;
use crate::config::KafkaConfig;
use crate::metrics::Metrics;
use crate::share_groups::ShareGroups;
use crate::topic_ids::TopicIds;

#[derive(Debug)]
pub(crate) struct Context {
    pub(crate) config: KafkaConfig,
    pub(crate) broker: Broker,
    pub(crate) gate: Gate,
    pub(crate) topic_ids: TopicIds,
    pub(crate) fetch_sessions: SessionBytes,
    pub(crate) metrics: Metrics,
    pub(crate) share_groups: ShareGroups,
    /// Cancelled when connections have to take no more requests.
    pub(crate) stopping: CancellationToken,
}
