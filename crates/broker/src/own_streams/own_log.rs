//! The partitions of internal streams that this server leads, as the coordinators use them.

use std::sync::{Arc, Weak};

use futures_util::future::BoxFuture;
use liftbridge_coordinator::{CoordinatorError, CoordinatorRuntime, LedLog, Machine, Shard};
use liftbridge_partition::{Partition, Publish, PublishError, PublishOutcome, PublishReply};
use liftbridge_types::{AckPolicy, BrokerId, LeaderEpoch, Message, PartitionId, Timestamp};
use tokio::sync::oneshot;

use crate::broker::{Broker, OwnStreamCalls};
use crate::node::Node;
use crate::publish::Burst;
use crate::schemas::Checked;
use crate::streams::forwarding_queue::Origin;
use crate::streams::{CURSORS, InternalStream, LocalPartition, LocalStream};

impl OwnStreamCalls<'_> {
    /// The server that has the machine of a partition of `table`, as far as this server knows.
    pub(crate) fn coordinator_of(self, table: InternalStream, id: PartitionId) -> Option<BrokerId> {
        self.stream_of(table)?.partition(id)?.leader()
    }

    fn stream_of(self, table: InternalStream) -> Option<Arc<LocalStream>> {
        self.node.replicas.streams.get(table.name).filter(|_| self.node.member.owns(table.name))
    }

    /// The machine of a partition of `table`, if this server leads it. Resumes the partition if it is paused.
    pub(crate) async fn kept<M: Machine>(
        self,
        coordinator: &CoordinatorRuntime<M>,
        table: InternalStream,
        id: PartitionId,
    ) -> Result<Arc<Shard<M>>, CoordinatorError> {
        let stream =
            self.stream_of(table).filter(|_| self.node.member.has_opened()).ok_or(CoordinatorError::NotLeader)?;
        let log = stream.partition(id).and_then(|it| OwnLog::of(self.node, it)).filter(OwnLog::is_led);
        let log = log.ok_or(CoordinatorError::NotLeader)?;
        if log.replica.is_pausing() {
            let resumed = self.broker.streams().resume(&stream, id).await;
            resumed.map_err(|error| CoordinatorError::Write(error.translate(PublishError::Resume, |_| None)))?;
        }
        Ok(coordinator.shard(log))
    }
}

/// Begins to load a partition of `__cursors` that this server leads or is about to lead. Then the first request for a
/// cursor does not have to wait for that.
pub(crate) fn read_ahead(node: &Arc<Node>, stream: &LocalStream, partition: &Arc<LocalPartition>) {
    if stream.name.as_str() == CURSORS.name
        && let Some(log) = OwnLog::of(node, partition).filter(|log| !log.replica.is_paused())
    {
        node.coordinators.cursors.shard(log);
    }
}

/// A partition of an internal stream, for one leadership. Such a stream is never deleted.
#[derive(Debug)]
struct OwnLog {
    node: Weak<Node>,
    partition: Arc<LocalPartition>,
    replica: Arc<Partition>,
    epoch: LeaderEpoch,
}

impl OwnLog {
    fn of(node: &Arc<Node>, partition: &Arc<LocalPartition>) -> Option<Self> {
        let (epoch, replica) = (partition.leadership_here()?, Arc::clone(partition.leading_replica()?));
        Some(Self { node: Arc::downgrade(node), partition: Arc::clone(partition), replica, epoch })
    }
}

impl LedLog for OwnLog {
    fn replica(&self) -> &Arc<Partition> {
        &self.replica
    }

    fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    fn lasts(&self) -> bool {
        self.node.upgrade().is_some_and(|node| node.member.lifecycle.is_running())
            && self.partition.is_led_here_under(self.epoch)
    }

    fn now(&self) -> Timestamp {
        self.node.upgrade().map_or(Timestamp::EPOCH, |node| node.replicas.cluster_clock.time_for_expiry())
    }

    fn is_clock_confirmed(&self) -> bool {
        self.node.upgrade().is_some_and(|node| node.replicas.clock.is_confirmed())
    }

    fn append(&self, messages: Vec<Message>) -> BoxFuture<'_, Vec<oneshot::Receiver<PublishOutcome>>> {
        Box::pin(async move {
            let (route, mut outcomes) = (self.partition.route(), Vec::with_capacity(messages.len()));
            let (stream, mut messages) = (Arc::<str>::from(route.stream.as_str()), messages.into_iter().peekable());
            while messages.peek().is_some() {
                let mut burst = Burst::default();
                while !burst.is_full()
                    && let Some(message) = messages.next()
                {
                    let (reply, outcome) = PublishReply::one();
                    outcomes.push(outcome);
                    burst.push(
                        Checked::exempt(Publish::new(
                            Arc::clone(&stream),
                            route.partition.to_wire(),
                            message,
                            AckPolicy::All,
                        )),
                        reply,
                    );
                }
                // Without a broker, the dropped replies tell of an unknown outcome.
                if let Some(node) = self.node.upgrade() {
                    burst.hand_over(&Broker::of(node), &self.partition, Origin::Coordinator(self.epoch)).await;
                }
            }
            outcomes
        })
    }

    fn append_together(&self, messages: Vec<Message>) -> BoxFuture<'_, Result<(), PublishError>> {
        Box::pin(async move {
            let (route, mut messages) = (self.partition.route(), messages.into_iter());
            let Some(first) = messages.next() else { return Ok(()) };
            let request = Publish::new(route.stream.as_str().into(), route.partition.to_wire(), first, AckPolicy::All);
            let rest = (messages.len() > 0).then(|| messages.collect());
            let (broker, (reply, outcome)) = (self.node.upgrade().map(Broker::of), PublishReply::one());
            let burst = Burst::of(None, Checked::exempt(Publish { rest, is_from_server: true, ..request }), reply);
            burst
                .hand_over(&broker.ok_or(PublishError::Closed)?, &self.partition, Origin::Coordinator(self.epoch))
                .await;
            outcome.await.unwrap_or(Err(PublishError::Closed)).map(drop)
        })
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_auth::Authorized;
    use liftbridge_commitlog::MemoryVolume;
    use liftbridge_types::BrokerId;

    use std::time::Duration;

    use super::*;
    use crate::config::BrokerConfig;
    use crate::config::CursorsConfig;
    use crate::requests::Shutdown;
    use liftbridge_groups::cursors::{CursorName, SetCursor};

    const TIMEOUT: Duration = Duration::from_secs(5);

    async fn start(volume: &MemoryVolume) -> Broker {
        let config = BrokerConfig::new(Arc::new(volume.clone()), BrokerId::new("a").unwrap());
        let cursors = CursorsConfig { partitions: 1, replicas: 1 };
        Broker::start(BrokerConfig { cursors, ..config }).await.unwrap()
    }

    #[tokio::test]
    async fn a_broker_that_begins_to_lead_reads_the_stored_cursors_without_being_asked() {
        let volume = MemoryVolume::new();
        let broker = start(&volume).await;
        let name = CursorName { cursor: "c".to_owned(), stream: "orders".to_owned(), partition: 0 };
        let ada = liftbridge_auth::Owner::user("ada");
        broker
            .cursors()
            .set_cursor(Authorized::by_gate(
                SetCursor {
                    name,
                    position: 7,
                    stream: None,
                    reset: false,
                    member: None,
                    connection_id: None,
                    owner: None,
                    transaction: None,
                    copy: None,
                },
                &ada,
            ))
            .await
            .unwrap();
        broker.shutdown(Shutdown::Graceful(TIMEOUT)).await;
        let broker = start(&volume).await;
        let owners = || Vec::from_iter(broker.node.coordinators.cursors.table_uses().into_iter().map(|it| it.owner));
        let is_read = async {
            while owners().is_empty() {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(TIMEOUT, is_read).await.expect("it is read ahead");
        assert_eq!(owners(), [Some(ada)]);
        broker.shutdown(Shutdown::Fast).await;
    }
}
