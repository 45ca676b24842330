//! Requests on the server of their coordinator, and the first phase of a commit.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use liftbridge_auth::Owner;
use liftbridge_coordinator::{CoordinatorError, Shard};
use liftbridge_transactions::{
    AskOutcome, ChangeName, Coordinator, Dialect, EndTransaction, Ended, JoinTransaction, ListNames, Marker, Name,
    OpenName, Participant, Producer, Serial, TransactionError, Woken, partition_of_id, partition_of_name,
};
use liftbridge_types::{BrokerId, PartitionId, ProducerId};

use crate::broker::TransactionCalls;
use crate::peers::calls::Prepare;
use crate::publish::new_unnamed_id;
use crate::streams::TRANSACTIONS;

type Answer<T> = Result<T, TransactionError>;

/// Each request can be repeated, so its client need not know more.
pub(super) fn unavailable(error: CoordinatorError) -> TransactionError {
    tracing::debug!(%error, "a request about a transaction has no answer");
    TransactionError::Unavailable
}

impl TransactionCalls<'_> {
    /// The coordinator of a partition that this server leads.
    pub(crate) async fn coordinator(self, partition: PartitionId) -> Answer<Arc<Shard<Coordinator>>> {
        let kept = self.broker.own_streams().kept(&self.node.coordinators.transactions, TRANSACTIONS, partition).await;
        kept.inspect(|shard| self.keep_sending_markers(partition, shard)).map_err(unavailable)
    }

    pub(crate) async fn open_here(self, request: OpenName) -> Answer<Producer> {
        let partition = partition_of_name(&request.name);
        let (shard, spare) = (self.coordinator(partition).await?, spare_id(request.client.as_ref(), partition));
        after_markers(&shard, |it| id_of(it, &request.name), |it| it.open(&request, spare)).await
    }

    pub(crate) async fn join_here(self, request: JoinTransaction) -> Answer<Serial> {
        let shard = self.coordinator(partition_of_id(request.producer.id)).await?;
        after_markers(&shard, |_| Some(request.producer.id), |it| it.join(&request)).await
    }

    pub(crate) async fn end_here(self, request: EndTransaction) -> Answer<Ended> {
        let partition = partition_of_name(&request.name);
        let (shard, spare) = (self.coordinator(partition).await?, spare_id(request.client.as_ref(), partition));
        let (needs_votes, _) = shard.apply(|it| it.needs_votes(&request)).await.map_err(unavailable)?;
        let is_whole = !needs_votes || self.collect_votes(&request).await?;
        let id = Some(request.producer.id);
        let mut ended = after_markers(&shard, |_| id, |it| it.end(&request, is_whole, spare)).await?;
        if request.dialect == Dialect::Native && !ended.is_complete {
            let woken = shard.apply_deferred(|it, ticket| it.await_markers(id, ticket)).await;
            ended.is_complete = matches!(woken, Ok((Woken::Complete, _)));
        }
        Ok(ended)
    }

    pub(crate) async fn outcome_here(self, request: AskOutcome) -> Answer<Option<Marker>> {
        let shard = self.coordinator(partition_of_id(request.producer.id)).await?;
        shard.with(|it| it.outcome_of(request)).await.map_err(unavailable)
    }

    pub(crate) async fn list_here(self, request: ListNames) -> Answer<Vec<Name>> {
        self.coordinator(request.partition).await?.with(|it| it.list(&request)).await.map_err(unavailable)
    }

    pub(crate) async fn change_here(self, request: ChangeName) -> Answer<()> {
        let shard = self.coordinator(partition_of_name(&request.name)).await?;
        after_markers(&shard, |it| id_of(it, &request.name), |it| it.change(&request)).await
    }

    /// Whether each leader has the last message of the transaction, and so all before it.
    async fn collect_votes(self, request: &EndTransaction) -> Answer<bool> {
        let mut by_leader = BTreeMap::<BrokerId, Vec<_>>::new();
        for last in &request.last_messages {
            let find = || self.broker.agreed_partition(&last.stream, last.partition.to_wire());
            self.node.replicas.hear_until(|| find().is_some()).await;
            let Some((name, agreed)) = find() else { return Ok(false) };
            let participant = Participant { stream: name.stream_id, partition: last.partition };
            by_leader
                .entry(agreed.leader.ok_or(TransactionError::Unavailable)?)
                .or_default()
                .push((participant, last.sequence));
        }
        let votes = by_leader.into_iter().map(|(leader, last_messages)| async move {
            let vote = self.node.member.ask(&leader, Prepare { producer: request.producer, last_messages }).await;
            vote.unwrap_or(Err(TransactionError::Unavailable))
        });
        join_all(votes).await.into_iter().try_fold(true, |all, vote| Ok(vote? && all))
    }
}

/// Makes a request, and repeats it if it had to wait for the markers of a producer. A client would pause far longer.
async fn after_markers<T>(
    shard: &Shard<Coordinator>,
    producer: impl Fn(&Coordinator) -> Option<ProducerId>,
    request: impl Fn(&mut Coordinator) -> Answer<T>,
) -> Answer<T> {
    let ask = |it: &mut Coordinator| (request(it), producer(it).is_some_and(|id| it.is_stored(id)));
    let mut asked = shard.apply(ask).await.map_err(unavailable)?;
    if matches!(asked, ((Err(TransactionError::Ending), _), _)) {
        drop(shard.apply_deferred(|it, ticket| it.await_markers(producer(it), ticket)).await.map_err(unavailable)?);
        asked = shard.apply(ask).await.map_err(unavailable)?;
    }
    // An answer about one name does not wait for the records of others.
    let ((answer, is_stored), commit) = asked;
    if is_stored { commit.skip() } else { commit.wait().await }.map_err(unavailable).and(answer)
}

fn id_of(coordinator: &Coordinator, name: &str) -> Option<ProducerId> {
    coordinator.named(name).map(|name| name.producer.id)
}

/// One of eight new ids leads to the right coordinator.
fn spare_id(client: Option<&Owner>, partition: PartitionId) -> ProducerId {
    loop {
        let id = new_unnamed_id(client.and_then(Owner::user_name));
        if partition_of_id(id) == partition {
            return id;
        }
    }
}
