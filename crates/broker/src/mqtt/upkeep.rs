//! What sessions need without a request: wills, the connections of dead servers, and calls that were lost.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use liftbridge_auth::Authorized;
use liftbridge_coordinator::{CoordinatorError, Shard};
use liftbridge_mqtt_state::{
    ConnectionId, DueWill, Eviction, MqttAnswer, MqttError, RoutedMessage, SessionRequest, Sessions, subject_of,
};
use liftbridge_partition::{PublishError, PublishReply};
use liftbridge_types::PartitionId;
use liftbridge_types::internal_streams::MQTT_SESSIONS;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::retaining::report_candidates;
use super::searching::search_candidates;
use super::topics::TopicError;
use crate::broker::{Broker, MqttCalls};
use crate::node::Node;

const TICK: Duration = Duration::from_millis(500);
/// The ticks between two comparisons of the connections with their sessions.
const COMPARISON_TICKS: u64 = 10;
/// How often a table looks for work, and how many wills a partition of `__mqtt` publishes at a time.
const SHARED_TICK: Duration = Duration::from_millis(100);
const WILLS_AT_ONCE_MAX: usize = 1024;
const WILLS_REFUSED: &str = "liftbridge_mqtt_wills_refused_total";

/// Runs until the node stops.
pub(crate) async fn maintain_sessions(node: Weak<Node>) {
    metrics::describe_counter!(WILLS_REFUSED, "Wills of MQTT's clients that their stream or a table has refused.");
    let mut comparing = JoinSet::new();
    let mut reporting = JoinSet::new();
    let began = Instant::now();
    // Otherwise the first tick would hide a pause before it.
    if let Some(running) = node.upgrade() {
        running.mqtt_connections.pauses.write().on_tick(began);
        reporting.spawn(report_candidates(Weak::clone(&node), Arc::clone(&running.mqtt_connections.candidates)));
    }
    for tick in 1.. {
        let Some(broker) = Node::after(&node, TICK).await.map(Broker::of) else { return };
        broker.node.mqtt_connections.pauses.write().on_tick(Instant::now());
        if !broker.mqtt().has_tables() {
            continue;
        }
        // The others will publish the wills of these clients. So the clients must connect again, and say "online".
        if broker.mqtt().lacks_contact() {
            broker.node.mqtt_connections.evict_all(Eviction::CutOff);
        }
        for partition in (0..MQTT_SESSIONS.partitions).filter_map(PartitionId::new) {
            if let Ok(shard) = broker.mqtt().sessions_here(partition).await {
                let task = || publish_wills(Weak::clone(&node), Arc::clone(&shard), began);
                broker.node.coordinators.mqtt_sessions.run_beside(partition, &shard, task);
            }
        }
        if let Ok(shard) = broker.mqtt().retained_here().await {
            let task = || search_candidates(Weak::clone(&node), Arc::clone(&shard), began);
            broker.node.coordinators.mqtt_retained.run_beside(PartitionId::default(), &shard, task);
        }
        comparing.try_join_next();
        if tick % COMPARISON_TICKS == 0 && comparing.is_empty() {
            comparing.spawn(async move { broker.mqtt().compare_all().await });
        }
    }
}

/// Runs until the machine fails. The next tick starts it again.
async fn publish_wills(node: Weak<Node>, shard: Arc<Shard<Sessions>>, ticks_began: Instant) {
    let mut begun = BTreeSet::new();
    let mut publishing = JoinSet::new();
    while let Some(broker) = Node::after(&node, until_shared_tick(ticks_began)).await.map(Broker::of) {
        while let Some(Ok(connection)) = publishing.try_join_next() {
            begun.remove(&connection);
        }
        let Ok(wills) = broker.mqtt().next_wills(&shard, &begun).await else { return };
        for due in wills {
            begun.insert(due.connection.clone());
            let broker = broker.clone();
            let shard = Arc::clone(&shard);
            publishing.spawn(async move {
                broker.mqtt().settle_will(&shard, &due).await;
                due.connection
            });
        }
    }
}

/// All tables look for work at the same moments, so that an idle server wakes up once for all of them.
pub(super) fn until_shared_tick(ticks_began: Instant) -> Duration {
    let since_tick = Duration::from_nanos_u128(ticks_began.elapsed().as_nanos() % SHARED_TICK.as_nanos());
    SHARED_TICK.saturating_sub(since_tick)
}

/// An operator makes a stream read-only for a while. A mirror, which has another error, stays so.
fn is_read_only(error: &TopicError) -> bool {
    matches!(error, TopicError::Stream(PublishError::Readonly { .. }))
}

fn is_transient(error: &TopicError) -> bool {
    // Either another leader has dealt with a fenced will, and this one stops soon, or an earlier leader has answered.
    error.kind().passes() || is_read_only(error) || matches!(error, TopicError::Table(MqttError::Fenced))
}

impl MqttCalls<'_> {
    async fn next_wills(
        self,
        shard: &Shard<Sessions>,
        begun: &BTreeSet<ConnectionId>,
    ) -> Result<Vec<DueWill>, CoordinatorError> {
        let (mut lost, _) = shard.apply(|sessions| sessions.servers()).await?;
        lost.retain(|server| self.is_lost(server));
        let due = shard.with(|sessions| {
            lost.iter().for_each(|server| sessions.on_server_lost(server));
            sessions.next_wills(WILLS_AT_ONCE_MAX - begun.len(), begun)
        });
        due.await
    }

    /// A will that is not marked as done here is due again in the next round.
    async fn settle_will(self, shard: &Shard<Sessions>, due: &DueWill) {
        let result = self.publish_will(due).await;
        // A stream can be read-only for days. An earlier attempt may still commit, but ahead of the next "online".
        let makes_way = result.as_ref().is_err_and(is_read_only)
            && matches!(shard.apply(|sessions| sessions.keeps_client_out(due)).await, Ok((true, _)));
        match result {
            Ok(()) => {}
            Err(error) if is_transient(&error) && !makes_way => {
                tracing::debug!(client_id = due.will.publisher.client_id, %error, "the will of an MQTT client waits");
                return sleep(TICK).await;
            }
            Err(error) => {
                metrics::counter!(WILLS_REFUSED).increment(1);
                tracing::warn!(client_id = due.will.publisher.client_id, %error, "the will of an MQTT client is refused");
            }
        }
        let _ = shard.with(|sessions| sessions.on_will_done(due)).await;
    }

    async fn publish_will(self, DueWill { connection, will }: &DueWill) -> Result<(), TopicError> {
        let RoutedMessage { message, streams, publisher, .. } = will;
        let stored = message.to_stored(publisher, Some(&format!("{connection}-will")));
        // The listener has checked the client's right at its CONNECT.
        let request = Authorized::internal(self.route(streams, &message.topic, None, stored));
        // Present subscribers get the will even if the table has no room for it.
        let mut prepared = match message.retain {
            true => self.prepare_retained(&request, connection, will.clone()).await,
            false => Ok(None),
        };
        match &mut prepared {
            Err(error) if is_transient(error) => return prepared.map(drop),
            Ok(Some(candidate)) => candidate.on_appending(),
            _ => {}
        }
        let (reply, outcome) = PublishReply::one();
        self.broker.publishing().publish(request, reply).await;
        let outcome = outcome.await.unwrap_or(Err(PublishError::Closed));
        let retained = prepared.map(|candidate| candidate.into_iter().for_each(|it| it.on_outcome(&outcome)));
        let acked = outcome?;
        if let Some(subject) = subject_of(&message.topic).ok().filter(|_| acked.duplicate.is_none()) {
            self.announce(&subject, message.payload.clone());
        }
        retained
    }

    /// The next round repeats what fails.
    async fn compare_all(self) {
        if self.node.mqtt_connections.has_had_any() {
            join_all((0..MQTT_SESSIONS.partitions).map(|partition| self.compare_connections(partition))).await;
        }
        if self.node.member.controller().as_ref() == Some(self.broker.id()) {
            let _ = self.end_unused_shares(self.broker.queues().all()).await;
        }
    }

    /// Ends the connections that have lost their session, and frees the sessions that have lost their connection.
    async fn compare_connections(self, partition: u32) {
        let connections = &self.node.mqtt_connections;
        // This comes before the question, because the answer lacks a connection that opens meanwhile.
        let opened = connections.opened_in(partition);
        let answer = self.ask_sessions(partition, SessionRequest::ConnectionsOf(self.this_server())).await;
        let Ok(MqttAnswer::Connections(holders)) = answer else { return };
        for number in opened.difference(&holders) {
            connections.evict(*number, Eviction::CutOff);
        }
        // Only the few holders outside `opened` are looked up, because they may have opened meanwhile.
        let gone = holders.difference(&opened).copied().filter(|number| !connections.contains(*number));
        let gone = Vec::from_iter(gone.map(|number| ConnectionId { server: self.this_server(), number }));
        if !gone.is_empty() {
            let _ = self.ask_sessions(partition, SessionRequest::Abandon(gone)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_partition_that_begins_late_joins_the_ticks_of_the_others() {
        let began = Instant::now();
        assert_eq!(until_shared_tick(began), SHARED_TICK);
        tokio::time::advance(SHARED_TICK * 3 + SHARED_TICK / 4).await;
        assert_eq!(until_shared_tick(began), SHARED_TICK * 3 / 4);
    }
}
