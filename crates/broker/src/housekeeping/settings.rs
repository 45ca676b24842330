//! Declares this server's settings to its cluster, and follows what the cluster agrees on.

use std::sync::{Arc, Weak};
use std::time::Duration;

use liftbridge_metadata_raft::{AgreedSettings, Command, DeclareSettings, HOUSEKEEPING_LEVEL};

use crate::node::Node;

const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Declares the settings, unless the metadata has them. Returns whether it has them now.
pub(crate) async fn declare_settings(node: &Node) -> bool {
    let settings = node.replicas.defaults.declared();
    {
        let state = node.member.metadata.state();
        let declared = state.brokers().get(&node.member.id).and_then(|broker| broker.settings.as_deref());
        if declared == Some(&settings) || state.feature_level() < HOUSEKEEPING_LEVEL {
            return declared.is_some();
        }
    }
    let command = Command::DeclareSettings(DeclareSettings { broker: node.member.broker_life(), settings });
    let agreed = node.member.agreement.agree(command).await;
    agreed.inspect_err(|error| tracing::debug!(%error, "the settings of this server are not declared yet")).is_ok()
}

/// Declares the settings as soon as the feature level and the controller allow it.
pub(crate) async fn keep_settings_declared(node: Weak<Node>) {
    while let Some(node) = Node::after(&node, RETRY_PAUSE).await {
        if declare_settings(&node).await {
            return;
        }
    }
}

impl Node {
    /// Goes by these settings from now on. The caller has to pass them on to the streams that are open.
    pub(crate) fn follow_defaults(&self, agreed: Option<Arc<AgreedSettings>>) {
        let defaults = &self.replicas.defaults;
        let before = defaults.applied();
        defaults.follow(agreed);
        let after = defaults.applied();
        self.replicas.host.set_producers_expiry(after.producers_expiry);
        if before.offsets_retention != after.offsets_retention {
            self.coordinators.kafka_groups.reload();
        }
        if before.transactions_expiry != after.transactions_expiry {
            self.coordinators.transactions.reload();
        }
        defaults.differences().iter().for_each(|difference| tracing::warn!("{difference}"));
    }
}
