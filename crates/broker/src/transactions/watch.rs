//! Keeps transactions moving without a request: loads the coordinators of this server, so that their time-outs run, and
//! asks about each transaction that stays open in a partition. So one that hangs repairs itself.

use std::collections::BTreeSet;
use std::sync::Weak;
use std::time::Duration;

use futures_util::StreamExt as _;
use liftbridge_coordinator::CoordinatorRuntime;
use liftbridge_groups::KeepsPositions;
use liftbridge_partition::PublishError;
use liftbridge_transactions::{AskOutcome, Participant, Producer, partition_of_id};
use tokio::task::JoinSet;

use super::participating::TIMEOUT;
use crate::broker::{Broker, TransactionCalls};
use crate::node::Node;
use crate::publish::producer_of;
use crate::streams::{CURSORS, GROUPS_OF_KAFKA, InternalStream};

const TICK: Duration = Duration::from_millis(500);
/// The ticks between two looks at the partitions. A transaction is asked about from the second look that finds it.
const LOOK_TICKS: u64 = 10;
const QUESTIONS_AT_ONCE: usize = 64;

/// A transaction that is open in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Found {
    participant: Participant,
    producer: Producer,
    /// Tells it from the producer's next one: its first offset, or the serial of its positions.
    number: u64,
    has_positions: bool,
}

pub(crate) async fn watch_transactions(node: Weak<Node>) {
    super::metrics::describe();
    let (mut before, mut asking) = (BTreeSet::new(), JoinSet::new());
    for tick in 1.. {
        let Some(broker) = Node::after(&node, TICK).await.map(Broker::of) else { return };
        for partition in broker.transactions().coordinated() {
            // The next tick tries again.
            let _ = broker.transactions().coordinator(partition).await;
        }
        if tick % LOOK_TICKS != 0 || broker.transactions().stream().is_none() {
            continue;
        }
        let found = broker.transactions().find_open();
        let lasting = Vec::from_iter(found.intersection(&before).copied());
        before = found;
        asking.try_join_next();
        if asking.is_empty() && !lasting.is_empty() {
            let questions = futures_util::stream::iter(lasting);
            asking.spawn(async move {
                questions.for_each_concurrent(QUESTIONS_AT_ONCE, |it| broker.transactions().repair(it)).await
            });
        }
    }
}

impl TransactionCalls<'_> {
    fn find_open(self) -> BTreeSet<Found> {
        let mut found = BTreeSet::new();
        for stream in self.node.replicas.streams.all() {
            for replica in stream.partitions.iter().filter_map(|partition| partition.leading_replica()) {
                replica.joins().sweep(|id| replica.transaction_of(id).is_some());
                let participant = Participant { stream: stream.id, partition: replica.route().partition };
                found.extend(replica.open_transactions().iter().map(|open| Found {
                    participant,
                    producer: producer_of(open),
                    number: open.first_offset.get(),
                    has_positions: false,
                }));
            }
        }
        self.find_positions(&self.node.coordinators.cursors, CURSORS, &mut found);
        self.find_positions(&self.node.coordinators.kafka_groups, GROUPS_OF_KAFKA, &mut found);
        found
    }

    /// A pending position holds up no client before its machine is loaded.
    fn find_positions<M: KeepsPositions>(
        self,
        coordinator: &CoordinatorRuntime<M>,
        table: InternalStream,
        found: &mut BTreeSet<Found>,
    ) {
        let Some(stream) = self.node.replicas.streams.get(table.name) else { return };
        for (partition, pending) in coordinator.look(M::open_transactions) {
            let participant = Participant { stream: stream.id, partition };
            found.extend(pending.iter().map(|it| Found {
                participant,
                producer: it.producer,
                number: it.serial,
                has_positions: true,
            }));
        }
    }

    async fn repair(self, Found { participant, producer, has_positions, .. }: Found) {
        let repairing = async {
            if !has_positions {
                let target = self.target_of(participant).ok_or(PublishError::NotLeader)?;
                return self.broker.publishing().settle(&target, producer.id).await;
            }
            let outcome_of =
                self.node.ask_coordinator(partition_of_id(producer.id), AskOutcome { producer, participant });
            let Some(marker) = outcome_of.await? else { return Ok(false) };
            self.write_marker(participant, marker, None).await.map(|()| true)
        };
        if let Ok(Ok(true)) = tokio::time::timeout(TIMEOUT, repairing).await {
            tracing::info!(stream_id = %participant.stream, partition = %participant.partition, producer = %producer.id,
                "a leader has ended a transaction whose marker did not come");
            super::metrics::repairs().increment(1);
        }
    }
}
