//! Reaches the groups of a request. The broker keeps them, in the partitions of `__kafka_groups` that it leads.

use liftbridge_broker::CoordinatorError;
use liftbridge_groups::Transaction;
use liftbridge_groups::kafka::{Deferred, Group, Groups};
use liftbridge_kafka_codec::ErrorCode;

use crate::context::Context;

fn code(error: CoordinatorError) -> ErrorCode {
    match error {
        CoordinatorError::NotLeader | CoordinatorError::Write(_) => ErrorCode::NOT_COORDINATOR,
        CoordinatorError::Loading => ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
        CoordinatorError::Late | CoordinatorError::Unreadable(_) => ErrorCode::COORDINATOR_NOT_AVAILABLE,
    }
}

impl Context {
    /// Applies `change` to the groups among which this one is. Returns when the result is durable.
    pub(crate) async fn with_groups<T>(&self, id: &str, change: impl FnOnce(&mut Groups) -> T) -> Result<T, ErrorCode> {
        self.until_stop(async { self.broker.kafka().groups_with(id).await?.with(change).await }).await
    }

    /// Like [`Self::with_groups`], for a request that waits for other members.
    pub(crate) async fn deferred(
        &self,
        id: &str,
        change: impl FnOnce(&mut Groups, u64),
    ) -> Result<Deferred, ErrorCode> {
        self.until_stop(async { self.broker.kafka().groups_with(id).await?.deferred(change).await }).await
    }

    /// Like [`Self::with_groups`], after `joining` has put the groups' partition into a transaction.
    pub(crate) async fn with_joined_groups<T>(
        &self,
        id: &str,
        joining: impl Future<Output = Result<Transaction, ErrorCode>>,
        change: impl FnOnce(&mut Groups, Transaction) -> T,
    ) -> Result<T, ErrorCode> {
        // Both visits go to the same machine, because the next one would not know the markers between them.
        let shard = self.until_stop(self.broker.kafka().groups_with(id)).await?;
        let (ticket, _) = self.until_stop(shard.apply(Groups::join_ticket)).await?;
        let transaction = joining.await?;
        let checked =
            |groups: &mut Groups| groups.check_not_ended(ticket, transaction).map(|()| change(groups, transaction));
        self.until_stop(shard.with(checked)).await?
    }

    /// Reads a state that may not be durable yet. It must not reach a client.
    pub(crate) async fn peek_at_groups<T>(&self, id: &str, look: impl FnOnce(&Groups) -> T) -> Result<T, ErrorCode> {
        self.until_stop(async { Ok(self.broker.kafka().groups_with(id).await?.apply(|groups| look(groups)).await?.0) })
            .await
    }

    /// Calls `visit` with every group that this server coordinates.
    pub(crate) async fn visit_groups(&self, mut visit: impl FnMut(&Group)) -> Result<(), ErrorCode> {
        for partition in self.broker.kafka().led_group_partitions() {
            let visiting = async {
                let groups = self.broker.kafka().groups_in(partition).await?;
                groups.with(|groups| groups.iter().for_each(&mut visit)).await
            };
            self.until_stop(visiting).await.map_err(|_| ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)?;
        }
        Ok(())
    }

    /// Members look for the next coordinator as soon as the listener stops.
    async fn until_stop<T>(&self, request: impl Future<Output = Result<T, CoordinatorError>>) -> Result<T, ErrorCode> {
        self.stopping.run_until_cancelled(request).await.unwrap_or(Err(CoordinatorError::NotLeader)).map_err(code)
    }
}
