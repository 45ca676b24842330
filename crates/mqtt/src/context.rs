//! What all connections of the listener share.

use std::sync::Arc;

use liftbridge_broker::Broker;
use liftbridge_gate::Caller;
use liftbridge_mqtt_state::{RoutedMessage, SessionKey, TopicMessage, TopicStreams};
use liftbridge_pool::Pool;
use tokio_util::sync::CancellationToken;

use crate::config::MqttConfig;
use crate::delivery::Router;
use crate::metrics::Metrics;

pub(crate) struct Context {
    pub(crate) config: MqttConfig,
    pub(crate) broker: Broker,
    pub(crate) streams: TopicStreams,
    pub(crate) router: Arc<Router>,
    /// One place for each topic filter. Reads count as the broker's subscriptions, so filters must not use those up.
    pub(crate) filters: Pool,
    pub(crate) metrics: Metrics,
    pub(crate) stopping: CancellationToken,
}

impl Context {
    /// A client's will or retained message, for its table.
    pub(crate) fn routed(&self, caller: &Caller, key: &SessionKey, message: TopicMessage) -> RoutedMessage {
        RoutedMessage {
            message,
            streams: self.streams.clone(),
            publisher: key.clone(),
            owner: Some(caller.owner().clone()),
        }
    }

    /// The expiry interval that a session gets.
    pub(crate) fn granted_expiry(&self, wanted_seconds: u32) -> u32 {
        let longest = self.broker.mqtt().session_expiry_max().unwrap_or(self.config.session_expiry_max);
        wanted_seconds.min(longest.as_secs().try_into().unwrap_or(u32::MAX))
    }
}
