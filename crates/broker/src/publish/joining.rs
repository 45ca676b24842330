//! A partition's leader and the coordinator of a transaction. The leader joins before the first batch, so the
//! coordinator knows each partition that needs a marker.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::Owner;
use liftbridge_boxed::boxed;
use liftbridge_commitlog::OpenTransaction;
use liftbridge_metadata_raft::TRANSACTIONS_LEVEL;
use liftbridge_partition::{Handover, Partition, PublishError, PublishReply};
use liftbridge_transactions::{
    AskOutcome, Grants, JoinTransaction, Marker, Participant, Producer, TransactionError, partition_of_id,
};
use liftbridge_types::{PartitionId, ProducerEpoch, ProducerId};
use tokio::time::{Instant, sleep};

use crate::broker::PublishCalls;
use crate::node::Node;
use crate::peers::calls::PeerCall;
use crate::streams::{Purpose, TRANSACTIONS, Target};

/// How long a request looks for its coordinator, and the pause between two attempts. Then its client asks again.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(1);
const SEARCH_PAUSE: Duration = Duration::from_millis(25);

impl Node {
    /// Makes a call to the leader of a partition of `__transactions`.
    pub(crate) async fn ask_coordinator<T, C>(&self, partition: PartitionId, call: C) -> Result<T, TransactionError>
    where
        C: PeerCall<Answer = Result<T, TransactionError>> + Clone,
    {
        let end = Instant::now() + SEARCH_TIMEOUT;
        while Instant::now() < end && self.member.lifecycle.is_running() {
            let stream = self.replicas.streams.get(TRANSACTIONS.name);
            if let Some(leader) = stream.and_then(|stream| stream.partition(partition)?.leader()) {
                match self.member.ask(&leader, call.clone()).await {
                    Ok(Err(TransactionError::Unavailable)) | Err(_) => {}
                    Ok(answer) => return answer,
                }
            }
            sleep(SEARCH_PAUSE).await;
        }
        Err(TransactionError::Unavailable)
    }
}

impl Target {
    /// Whether the client may write in the producer's transaction without a question to its coordinator.
    pub(super) fn has_joined(&self, producer: Producer, client: Option<&Owner>) -> bool {
        let replica = self.partition.replica_for(Purpose::Publish).filter(|replica| !replica.is_paused());
        replica.is_some_and(|replica| replica.joins().has_joined(producer, client))
    }

    fn participant(&self) -> Participant {
        Participant { stream: self.stream.id, partition: self.id }
    }
}

impl PublishCalls<'_> {
    /// Makes sure that the partition is in the producer's open transaction, and that the client may write in it.
    pub(super) async fn join(
        self,
        target: &Target,
        producer: Producer,
        client: Option<&Owner>,
        grants: Option<&Grants>,
        only_checks: bool,
    ) -> Result<(), PublishError> {
        if target.has_joined(producer, client) {
            return Ok(());
        }
        self.ask_to_join(target, producer, client, grants, only_checks).await
    }

    #[boxed]
    async fn ask_to_join(
        self,
        target: &Target,
        producer: Producer,
        client: Option<&Owner>,
        grants: Option<&Grants>,
        only_checks: bool,
    ) -> Result<(), PublishError> {
        if self.broker.check_level(TRANSACTIONS_LEVEL).is_err() {
            return Err(TransactionError::LevelNotReached.into());
        }
        if !target.stream.policy.takes_transactions() || self.broker.is_servers_stream(target.stream.name.as_str()) {
            return Err(TransactionError::Unsupported.into());
        }
        // It would get a marker for a batch that it refuses.
        if target.partition.is_readonly() {
            return Err(PublishError::Readonly { partition: target.id });
        }
        // A producer that has moved here from another cluster would otherwise wait for a coordinator in vain.
        let has_links = self.node.member.metadata.state().links().streams.contains_key(&target.stream.name);
        if has_links && self.broker.transactions().stream().is_none() {
            self.broker.transactions().make_stream().await?;
        }
        let replica = self.certain_leader(target).await?;
        let ticket = replica.joins().ticket();
        let join = JoinTransaction {
            producer,
            client: client.cloned(),
            grants: grants.cloned(),
            participants: vec![target.participant()],
            only_checks,
        };
        let serial = self.node.ask_coordinator(partition_of_id(producer.id), join).await?;
        // The log has lost a marker. The next one must not decide about those batches.
        if replica.transaction_of(producer.id).is_some_and(|open| open.epoch < producer.epoch.get()) {
            self.settle(target, producer.id).await?.then_some(()).ok_or(TransactionError::NotJoined)?;
        }
        Ok(replica.joins().join(ticket, producer, serial, client.cloned())?)
    }

    /// Returns when the partition has committed the marker, or a later one.
    pub(crate) async fn write_marker(self, target: &Target, marker: Marker) -> Result<(), PublishError> {
        match self.append_marker(target, marker).await {
            // An earlier leader has opened a transaction of this producer. It may be a later one than the marker's.
            Err(refusal @ PublishError::Transaction(TransactionError::NotJoined)) => {
                self.settle(target, marker.producer.id).await?.then_some(()).ok_or(refusal)
            }
            Err(PublishError::Transaction(TransactionError::Over)) => Ok(()),
            appended => appended,
        }
    }

    /// Asks the coordinator about the producer's open transaction, and ends it if it is over. Returns whether it was.
    pub(crate) async fn settle(self, target: &Target, id: ProducerId) -> Result<bool, PublishError> {
        let replica = self.certain_leader(target).await?;
        let ticket = replica.joins().ticket();
        let Some(open) = replica.transaction_of(id) else { return Ok(false) };
        let outcome_of = AskOutcome { producer: producer_of(&open), participant: target.participant() };
        let Some(marker) = self.node.ask_coordinator(partition_of_id(id), outcome_of).await? else { return Ok(false) };
        if replica.transaction_of(id).is_none_or(|still| still.first_offset != open.first_offset) {
            return Ok(false);
        }
        replica.joins().expect(ticket, &marker);
        self.append_marker(target, marker).await.map(|()| true)
    }

    async fn append_marker(self, target: &Target, marker: Marker) -> Result<(), PublishError> {
        let (replica, (reply, outcome)) = (self.certain_leader(target).await?, PublishReply::one());
        if replica.publish_marker(marker, reply) == Handover::Held {
            self.resume_for_held(Arc::clone(&target.partition)).await;
        }
        outcome.await.unwrap_or(Err(PublishError::Closed)).map(drop)
    }

    /// The replica, if it leads and has all committed records. Resumes the partition if it is paused.
    pub(crate) async fn certain_leader(self, target: &Target) -> Result<&Arc<Partition>, PublishError> {
        if target.partition.leading_replica().ok_or(PublishError::NotLeader)?.is_pausing() {
            self.resume_again(&target.partition).await?;
        }
        target.partition.wait_for_certain_replica().await;
        target.partition.replica_for(Purpose::Answer).ok_or(PublishError::NotLeader)
    }
}

/// No leader stores numbers outside their ranges.
pub(crate) fn producer_of(open: &OpenTransaction) -> Producer {
    let epoch = ProducerEpoch::new(open.epoch.into()).unwrap_or_default();
    Producer { id: ProducerId::new(open.producer).unwrap_or_default(), epoch }
}
